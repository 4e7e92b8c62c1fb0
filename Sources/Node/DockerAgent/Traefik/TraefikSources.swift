// TraefikSources: finds Traefik's static and dynamic configuration as Traefik 2 and 3 do. The static one comes from a
// file, or else from the arguments, or else from the environment; Traefik never combines them.

import NodeSupport

struct TraefikSources {
    /// The first parts of the static options. Traefik ignores other `TRAEFIK_` variables.
    private static let sections: Set<Substring> = [
        "accesslog", "api", "certificatesresolvers", "core", "entrypoints", "experimental", "global", "hostresolver",
        "log", "metrics", "ocsp", "ping", "providers", "serverstransport", "spiffe", "tcpserverstransport", "tracing",
    ]
    /// Repeating one of these arguments adds to its list.
    private static let lists = ["middlewares", "trustedips", "sans", "resolvers"]
    private static let endings = [".toml", ".yaml", ".yml"]
    private static let foldersMax = 8

    private let container: TraefikContainer
    /// The static configuration; nil if it can't be read.
    private(set) var options: OptionTree?
    /// The dynamic configuration, in Traefik's order.
    private(set) var files: [(path: String, options: OptionTree)] = []
    private(set) var losses: [SwitchLoss] = []

    init(_ container: TraefikContainer) {
        self.container = container
        options = readStatic()
        let filename = options?.text("providers.file.filename")
        if let path = options?.text("providers.file.directory") ?? filename { readDynamic(path, depth: 0) }
    }

    private mutating func readStatic() -> OptionTree? {
        guard let words = container.arguments, let arguments = Self.options(inArguments: words) else {
            let text = "it has more than Traefik's options; start Traefik directly, or convert its options by hand"
            losses.append(SwitchLoss(.unread, "the command of \(container.name)", text))
            return nil
        }
        let environment = container.environment
        let variables = Self.options(inEnvironment: environment)
        let named = arguments.text("configfile")
        let home = environment["HOME"] ?? "/root"
        let folders = ["/etc/traefik", environment["XDG_CONFIG_HOME"] ?? "", "\(home)/.config", "."]
        let usual = folders.flatMap { folder in Self.endings.map { "\(folder)/traefik\($0)" } }
        for path in [named].compactMap(\.self) + usual {
            do {
                guard case .file(let text) = try container.entry(at: path) else { continue }
                noteIgnored(arguments.takeUnread() + variables.takeUnread(), because: path)
                return try Self.parse(text, at: path)
            } catch {
                losses.append(SwitchLoss(.unread, path, error.text))
                return nil
            }
        }
        if let named { losses.append(SwitchLoss(.unread, named, missing.text)) }
        if words.isEmpty { return variables }
        noteIgnored(variables.takeUnread(), because: "its arguments")
        return arguments
    }

    private var missing: UnreadableOptions {
        UnreadableOptions("\(container.name) has no such file; restore it, or remove the option that names it")
    }

    private mutating func noteIgnored(_ keys: [String], because source: String) {
        if keys.isEmpty { return }
        losses.append(SwitchLoss(.note, keys.listed(atMost: 3), "not converted, because Traefik reads only \(source)"))
    }

    private mutating func readDynamic(_ path: String, depth: Int) {
        let isWanted = depth == 0 || Self.endings.contains(where: path.lowercased().hasSuffix)
        do throws(UnreadableOptions) {
            switch try container.entry(at: path) {
            case .directory(let names):
                guard depth < Self.foldersMax else { throw UnreadableOptions("it is nested too deeply; move it up") }
                for name in names.sorted() { readDynamic(container.absolute("\(path)/\(name)"), depth: depth + 1) }
            case .file(let text) where isWanted:
                files.append((path, try Self.parse(try Self.expanded(text, container.environment), at: path)))
            // Traefik starts without it. A mounted one may have vanished after Traefik read it.
            case nil where depth == 0 && container.hostPath(of: path) == nil:
                losses.append(SwitchLoss(.note, path, "\(container.name) has no such file, so nothing is read from it"))
            case nil where isWanted: throw missing
            default: break
            }
        } catch { losses.append(SwitchLoss(.unread, path, error.text)) }
    }

    private static func parse(_ text: String, at path: String) throws(UnreadableOptions) -> OptionTree {
        if path.lowercased().hasSuffix(".toml"), !text.allSatisfy(\.isWhitespace) {
            throw UnreadableOptions("Triad doesn't read TOML; give Traefik this file as YAML, or convert it by hand")
        }
        return try YAMLDocument.parse(text)
    }

    /// A dynamic file is a Go template. Only `{{ env "NAME" }}` is evaluated.
    private static func expanded(_ text: String, _ environment: [String: String]) throws(UnreadableOptions) -> String {
        let expanded = replacingActions(in: text) { words in
            guard words.count == 2, words[0] == "env", words[1].hasPrefix("\"") else { return nil }
            return environment[words[1].filter { $0 != "\"" }] ?? ""
        }
        if let expanded { return expanded }
        throw UnreadableOptions("it is a Go template with more than {{ env \"NAME\" }}; write its values out")
    }

    /// Replaces each `{{ … }}` by the value for its words; nil if one has no value.
    static func replacingActions(in template: String, by value: ([String]) -> String?) -> String? {
        let pieces = template.split(separator: "{{", omittingEmptySubsequences: false)
        var result = String(pieces.first ?? "")
        for piece in pieces.dropFirst() {
            guard let end = piece.firstRange(of: "}}") else { return nil }
            let words = piece.prefix(upTo: end.lowerBound).split(separator: " ")
            guard let text = value(words.map { String($0).replacing("`", with: "\"") }) else { return nil }
            result += text + piece.suffix(from: end.upperBound)
        }
        return result
    }

    /// nil if a word is neither an option nor its value.
    private static func options(inArguments words: [String]) -> OptionTree? {
        let options = OptionTree()
        var rest = words[...]
        while let word = rest.popFirst() {
            guard word.hasPrefix("-") else { return nil }
            let option = options.insert(word.drop { $0 == "-" }.prefix { $0 != "=" })
            var value = "true"
            if word.contains("=") {
                value = String(word.drop { $0 != "=" }.dropFirst())
            } else if rest.first?.hasPrefix("-") == false {
                value = rest.removeFirst()
            }
            if let earlier = option.value, lists.contains(option.key.lowercased()) { value = "\(earlier),\(value)" }
            option.value = value
        }
        return options
    }

    private static func options(inEnvironment environment: [String: String]) -> OptionTree {
        let options = OptionTree()
        for (name, value) in environment.sorted(by: <) where name.hasPrefix("TRAEFIK_") {
            let path = name.lowercased().split(separator: "_").dropFirst()
            if sections.contains(path.first ?? "") { options.insert(path.joined(separator: ".")).value = value }
        }
        return options
    }
}
