// ImportCommand: `triad import haproxy.cfg [keepalived.conf]` converts an existing setup to triad.json5. The result
// goes to stdout; a note for each line and the next steps go to stderr.

import Glibc
import NodeConfiguration
package import NodeSupport
import Proxy

package enum ImportCommand {
    package static let command = Subcommand(
        name: "import", summary: "convert haproxy and keepalived configurations to triad.json5",
        positionals: [
            .init(name: "HAPROXY.CFG", values: .file), .init(name: "KEEPALIVED.CONF", required: false, values: .file),
        ],
        options: [.flag("resolve", "resolve server names once and write their IP addresses")],
        details: [
            "  triad import /etc/haproxy/haproxy.cfg /etc/keepalived/keepalived.conf > triad.json5",
            "  triad import /etc/keepalived/keepalived.conf > triad.json5",
            "",
            "A keepalived.conf alone becomes a floating IP with leadership checks, and a frontend for each virtual_server.",
            "Prints triad.json5 on stdout, with a DECIDE comment wherever you must supply or review a value.",
            "Lists each directive on stderr as converted or not needed, followed by a summary of those to review:",
            "NOT CONVERTED (something that clients or security depend on is lost) and DIFFERS (it works in another way).",
            "Exits with 1 if a file can't be read or converted. See `triad manual migration` for the whole migration.",
        ]
    ) { arguments in
        run(
            haproxy: arguments.required("HAPROXY.CFG"), keepalived: arguments["KEEPALIVED.CONF"],
            resolves: arguments.has("resolve"))
    }

    /// The result of an import.
    struct Result {
        /// The text of triad.json5; nil if no frontend could be converted, and no VIP of a keepalived.conf alone.
        var text: String?
        var notes: [ImportNote]
        /// Errors that `ConfigurationReader` still finds in the text.
        var problems: [ConfigurationError]
        /// The files that the text refers to.
        var files: [String] = []
    }

    /// A file's name and content.
    typealias Source = (file: String, text: String)

    static func convert(
        haproxy: Source?, keepalived: Source? = nil, environment: @escaping HAProxyLines.Environment = { _ in nil },
        resolve: HAProxyReader.Resolver? = nil, open: @escaping HAProxyFile = { _ in nil }
    ) throws(ImportError) -> Result {
        var (draft, own, others) = (ImportDraft(), ImportNotes(file: ""), [ImportNote]())
        if let haproxy {
            let reader = try HAProxyReader(
                haproxy.text, file: haproxy.file, environment: environment, resolve: resolve, open: open)
            (draft, own) = (reader.draft, reader.notes)
        }
        var isPair = false
        if let keepalived {
            let reader = try KeepalivedReader(keepalived.text, file: keepalived.file, into: draft)
            draft = reader.draft
            others = reader.notes.sorted
            isPair = reader.makesPair
        }
        if draft.frontends.isEmpty, haproxy != nil || draft.vips.isEmpty {
            return Result(text: nil, notes: own.sorted + others, problems: [])
        }
        draft.completeNodes(isPair: isPair)
        draft.moveStatusPort()
        let sources = [haproxy?.file, keepalived?.file].compactMap { $0 }
        var text = ImportText.render(draft, sources: sources, replacesKeepalived: keepalived != nil)
        var problems = Self.problems(of: text)
        // Replace invalid rules with deny rules, so that the rest of the configuration can run.
        for _ in 0..<8 {
            guard refuse(problems, in: &draft, &own) else { break }
            text = ImportText.render(draft, sources: sources, replacesKeepalived: keepalived != nil)
            problems = Self.problems(of: text)
        }
        return Result(text: text, notes: own.sorted + others, problems: problems, files: draft.files)
    }

    /// The errors that `triad check` would report once the keys, certificates and other referenced files exist.
    private static func problems(of text: String) -> [ConfigurationError] {
        let secret = Base64.encode(RandomKey.bytes())
        let environment = ["TRIAD_GOSSIP_KEY": secret, "TRIAD_TOKEN": secret]
        var reader = ConfigurationReader(file: "triad.json5", environment: { environment[$0] })
        guard case .failure(let problems) = reader.read(Array(text.utf8)) else { return [] }
        let files = ["passwordFile", "tokenFile", "file", "keyFile", "clientCA", "caFile", "certificate"]
        let others = [".errorPages", ".fromFile", ".notFromFile", ".bodyFile", ".users"]
        let missing = problems.all.map(\.path).filter { path in
            files.contains { path.hasSuffix(".\($0)") } || others.contains { path.contains($0) }
        }
        // Missing certificates cause follow-up errors in the same `tls` object.
        func place(_ path: String) -> Substring {
            path.prefix(upTo: path.firstRange(of: ".tls")?.upperBound ?? path.endIndex)
        }
        let excused = Set(missing.map(place))
        return problems.all.filter { !excused.contains(place($0.path)) }
    }

    /// Replaces the rules that `problems` refer to with deny rules.
    /// - Returns: whether any rule was replaced.
    private static func refuse(
        _ problems: [ConfigurationError], in draft: inout ImportDraft, _ notes: inout ImportNotes
    ) -> Bool {
        var (isChanged, known) = (false, Set<[Int]>())
        for problem in problems {
            // The path is `frontends[0].rules[3].redirect`, or `backends[0].rules` for the list as a whole.
            let numbers = problem.path.split { !$0.isNumber }.prefix(2).compactMap { Int(String($0)) }
            let (isAboutAll, isFrontend) = (problem.path.hasSuffix("].rules"), problem.path.hasPrefix("frontends["))
            guard isAboutAll || problem.path.contains("].rules["), let owner = numbers.first,
                owner < (isFrontend ? draft.frontends.count : draft.backends.count),
                known.insert([isFrontend ? 0 : 1] + numbers).inserted
            else { continue }
            let list: WritableKeyPath<ImportDraft, [ImportDraft.Rule]> =
                isFrontend ? \.frontends[owner].rules : \.backends[owner].rules
            guard let rule = draft[keyPath: list].refuse(rule: isAboutAll ? nil : numbers.last, problem.text) else {
                continue
            }
            notes.add(rule.source?.number ?? 1, rule.source?.text ?? "a rule", .failingClosed(problem.text))
            isChanged = true
        }
        return isChanged
    }

    /// A file of nginx or Caddy has blocks in braces, and none of haproxy's sections.
    private static func isForeign(_ text: String) -> Bool {
        let lines = text.split(whereSeparator: \.isNewline).map { $0.split(whereSeparator: \.isWhitespace) }
        return lines.contains(["}"])
            && !lines.contains { ["global", "defaults", "frontend", "backend"].contains($0.first) }
    }

    private static func run(haproxy: String, keepalived: String?, resolves: Bool) -> Int32 {
        do {
            let main = (haproxy, try read(haproxy))
            let second = try keepalived.map { file throws(ImportError) in (file, try read(file)) }
            let isAlone = second == nil && KeepalivedReader.recognizes(main.1)
            if !isAlone, KeepalivedReader.recognizes(main.1) {
                Console.error(
                    "triad import: \(haproxy) is keepalived's, and must come last; give only one machine's keepalived.conf"
                )
                return 1
            }
            if !isAlone, isForeign(main.1) {
                Console.error(
                    "triad import: \(haproxy) isn't a file of haproxy or keepalived; start from `triad proxy --print`")
                return 1
            }
            let resolver: HAProxyReader.Resolver? = resolves ? { NameLookup.address(of: $0) } : nil
            let result = try convert(
                haproxy: isAlone ? nil : main, keepalived: isAlone ? main : second,
                environment: { name in getenv(name).map { String(cString: $0) } },
                resolve: resolver, open: { try? read(beside(haproxy, $0)) })
            for note in result.notes where !note.isLost && !note.differs { Console.error(note.description) }
            Console.error(summary(result.notes))
            guard let text = result.text else {
                let wanted =
                    isAlone ? "vrrp_instance with a virtual_ipaddress" : "frontend or listen section with a bind line"
                let lost = "no \(isAlone ? "VIP" : "frontend") could be converted; see the NOT CONVERTED lines above"
                Console.error(
                    "triad import: "
                        + (result.notes.contains(where: \.isLost) ? lost : "\(haproxy) has no active \(wanted)"))
                return 1
            }
            Console.error(nextSteps(result, text))
            guard Console.out(text) else {
                Console.error(
                    "triad import: can't write the result to stdout; check the destination and its free space")
                return 1
            }
            return result.problems.isEmpty ? 0 : 1
        } catch {
            Console.error("triad import: \(error)")
            return 1
        }
    }

    /// The counts, and the notes to review.
    static func summary(_ notes: [ImportNote]) -> String {
        let (lost, different) = (notes.filter(\.isLost), notes.filter(\.differs))
        let counts =
            "\(lost.count) NOT CONVERTED, \(different.count) different, \(notes.count(where: \.isNeedless)) not needed, "
            + "\(notes.count(where: \.isConverted)) converted."
        return (["", counts] + (lost + different).map(\.description)).joined(separator: "\n")
    }

    static func nextSteps(_ result: Result, _ text: String) -> String {
        let decisions = text.ranges(of: "DECIDE:").count
        var lines = ["", "Next steps, in the directory of triad.json5:"]
        if decisions > 0 {
            lines.append("  resolve \(decisions == 1 ? "the DECIDE comment" : "the \(decisions) DECIDE comments")")
        }
        lines.append("  triad keygen > gossip.key      use the same key on every node")
        lines.append("  triad keygen > admin.token     use the same token on every node; it grants admin access")
        if text.contains("status.password") {
            lines.append("  write a password of at least 8 characters to status.password")
        }
        if !result.files.isEmpty { lines.append("  copy to every node: \(result.files.joined(separator: ", "))") }
        lines.append("  triad check triad.json5")
        if !result.problems.isEmpty {
            lines.append("`triad check` will report these errors; fix them manually:")
            lines += result.problems.map { "  \($0)" }
        }
        return lines.joined(separator: "\n")
    }

    /// Resolves a relative `name` against the directory of `file`.
    private static func beside(_ file: String, _ name: String) -> String {
        guard !name.hasPrefix("/"), let slash = file.lastIndex(of: "/") else { return name }
        return String(file[...slash]) + name
    }

    private static func read(_ file: String) throws(ImportError) -> String {
        let bytes: [UInt8]
        do {
            bytes = try Disk().read(file, limit: HAProxyLines.Limit.bytes)
        } catch  where error.code == EFBIG {
            let remedy = "remove comments and unused sections, or split the file and import the parts"
            throw ImportError(
                file: file, line: 1,
                text: "is larger than \(HAProxyLines.Limit.size), the limit of an import; \(remedy)")
        } catch {
            throw ImportError(file: file, line: 1, text: "can't be read: \(error.readingProblem)")
        }
        do {
            return try SavedText.decode(bytes)
        } catch {
            // Tolerate comments in another encoding. `ImportError.check` validates the words themselves.
            if bytes.prefix(4).contains(0) || bytes.starts(with: [0xff]) || bytes.starts(with: [0xfe]) {
                throw ImportError(file: file, line: error.line, text: error.text)
            }
            return String(decoding: bytes, as: UTF8.self)
        }
    }
}
