// Completion: shell completion, derived from the table of commands. The shell scripts (CompletionsCommand.swift) run
// `triad complete WORD…`, where the last word is the one being typed, and offer its output. So an installed script
// always matches the installed binary.

import NodeAdminAPI
import NodeCommands
import NodeStatus
import NodeSupport

enum Completion {
    /// The hidden command that the scripts call.
    static let word = "complete"
    /// The output that tells the shell to complete file names itself.
    static let files = ":files"
    /// Short, because a user is waiting at the prompt.
    private static let timeoutMs = 500

    struct Candidate: Equatable, Sendable {
        var text: String
        /// A short description; may be empty.
        var summary = ""
    }

    /// The completions for the last of `words`, which are the words after `triad`.
    /// - Parameter report: fetches the status of the node at the given `--url`, or at the default URL.
    static func candidates(
        _ words: [String], report: (String?) -> StatusReport? = { Self.report($0) }
    ) -> [Candidate] {
        let begun = words.last ?? ""
        if words.count <= 1 {
            let commands = begun.hasPrefix("-") ? aliases : commands
            return commands.filter { $0.text.hasPrefix(begun) }
        }
        guard let command = Commands.listed.first(where: { $0.name == words[0] }) else { return [] }
        let cursor = Cursor(command, Array(words.dropFirst()))
        var found: [Candidate]
        switch cursor.next {
        case .value(let values, let prefix):
            let url = cursor.values["url"]
            found = candidates(values) { report(url) }
            if found == [Candidate(text: files)] { return found }
            if !prefix.isEmpty { found = found.map { Candidate(text: prefix + $0.text, summary: $0.summary) } }
        case .option: found = options(command, without: cursor.given)
        }
        return found.filter { $0.text.hasPrefix(begun == "=" ? "" : begun) }
    }

    /// The output for the scripts: one candidate per line, with a tab before the summary.
    static func lines(_ candidates: [Candidate]) -> String {
        candidates.map { $0.summary.isEmpty ? "\($0.text)\n" : "\($0.text)\t\($0.summary)\n" }.joined()
    }

    private static var commands: [Candidate] {
        Commands.listed.map { Candidate(text: $0.name, summary: $0.summary) }
    }

    private static var aliases: [Candidate] {
        Commands.aliases.sorted { $0.key < $1.key }.map { Candidate(text: $0.key, summary: "alias for \($0.value)") }
    }

    private static func options(_ command: Subcommand, without given: Set<String>) -> [Candidate] {
        let left = command.options.filter { !given.contains($0.name) }
        return left.map { Candidate(text: "--\($0.name)", summary: $0.summary) }
            + [Candidate(text: "--help", summary: "show help for this command")]
    }

    private static func candidates(_ values: Subcommand.Values, _ report: () -> StatusReport?) -> [Candidate] {
        switch values {
        case .any: return []
        case .file: return [Candidate(text: files)]
        case .words(let words), .suggested(let words): return words.map { Candidate(text: $0) }
        case .command: return commands
        case .node: return report()?.nodes.map { Candidate(text: $0.id, summary: $0.role) } ?? []
        case .server:
            return report()?.backends.flatMap { backend in
                backend.servers.map {
                    Candidate(text: "\(backend.name)/\($0.id)", summary: "\($0.address), \($0.health), \($0.admin)")
                }
            } ?? []
        }
    }

    /// nil if no node responds in time.
    private static func report(_ url: String?) -> StatusReport? {
        let given = url ?? StatusCommand.urlOption.variable.flatMap { Environment.variable($0) }
        guard let cluster = try? ClusterClient(given, probeMs: timeoutMs) else { return nil }
        return try? StatusCommand.fetch(cluster, timeoutMs: timeoutMs, token: .ifLocalOrNamed).0
    }
}

extension Completion {
    /// Determines what kind of argument the last word is, by scanning the words as `Subcommand.parse` does.
    private struct Cursor {
        enum Next {
            /// A value, and the part of the word before it, such as `--fencing=`.
            case value(Subcommand.Values, prefix: String)
            case option
        }

        var next = Next.option
        /// The names and values of the preceding options.
        var given: Set<String> = []
        var values: [String: String] = [:]

        init(_ command: Subcommand, _ words: [String]) {
            var waiting: Subcommand.Option?
            var places = 0
            var optionsEnded = false
            func option(_ word: some StringProtocol) -> Subcommand.Option? {
                command.options.first { "--\($0.name)" == word }
            }
            // bash breaks `--name=value` into three words, the equals sign being one of them.
            for word in words.dropLast() where word != "=" {
                if let option = waiting {
                    values[option.name] = word
                    waiting = nil
                } else if optionsEnded || !Subcommand.looksLikeOption(word) {
                    places += 1
                } else if word == "--" {
                    optionsEnded = true
                } else {
                    let parts = word.split(separator: "=", maxSplits: 1)
                    guard let found = option(parts[0]) else { continue }
                    given.insert(found.name)
                    if parts.count > 1 {
                        values[found.name] = String(parts[1])
                    } else if found.value != nil {
                        waiting = found
                    }
                }
            }
            let begun = words.last ?? ""
            if let option = waiting {
                next = .value(option.values, prefix: "")
            } else if begun.hasPrefix("-"), !optionsEnded {
                if let equals = begun.firstIndex(of: "="), let found = option(begun[..<equals]) {
                    next = .value(found.values, prefix: String(begun[...equals]))
                }
            } else if places < command.positionals.count {
                next = .value(command.positionals[places].values, prefix: "")
            } else if optionsEnded {
                next = .value(.any, prefix: "")
            }
        }
    }
}
