// ForeignFormat: guesses the format of a file that isn't JSON5, so that a user who passes the wrong file gets that hint
// instead of a syntax error.

enum ForeignFormat: String {
    case haproxy = "a haproxy configuration"
    case keepalived = "a keepalived configuration"
    case nginx = "an nginx configuration"
    case caddy = "a Caddyfile"
    case yaml = "YAML"
    case toml = "TOML"
    case ini = "an INI file"
    case xml = "XML"
    case markdown = "Markdown"

    /// nil if the text looks like JSON5 or like no known format.
    init?(_ text: String) {
        let lines = text.split(maxSplits: Self.linesMax, whereSeparator: \.isNewline).prefix(Self.linesMax)
            .map(\.trimmed).filter { line in !line.isEmpty && !["#", ";", "!"].contains { line.hasPrefix($0) } }
        // A Caddyfile may begin with a brace too, for its global options.
        if lines.contains(where: Self.isCaddyDirective), !Self.hasJSON5Key(lines) {
            self = .caddy
            return
        }
        guard let first = lines.first, !["{", "//", "/*"].contains(where: { first.hasPrefix($0) }) else { return nil }
        for line in lines {
            guard let format = Self.format(of: line) else { continue }
            self = format
            return
        }
        return nil
    }

    /// The error message.
    var advice: String {
        let example = "{ cluster: \"web\", nodes: [ … ], … }"
        let source =
            switch self {
            case .haproxy: "`triad import FILE` converts it"
            case .keepalived: "`triad import` converts it, together with haproxy.cfg"
            case .caddy, .nginx: "the manual's page caddy-nginx.md shows how to write each directive"
            case .markdown: "keep only what is between the lines with ```"
            default: "`triad import` converts haproxy.cfg and keepalived.conf"
            }
        return "this is \(rawValue), but Triad reads JSON5: \(example); \(source)"
    }

    private static let linesMax = 100

    /// The format that one line indicates; nil if it is inconclusive.
    private static func format(of line: Substring) -> ForeignFormat? {
        let words = line.split(whereSeparator: \.isWhitespace)
        guard let word = words.first else { return nil }
        switch word {
        case "global", "defaults", "frontend", "backend", "listen": return .haproxy
        case "global_defs", "vrrp_instance", "vrrp_script", "vrrp_sync_group", "virtual_server": return .keepalived
        case "http", "server", "upstream", "events", "worker_processes":
            return line.hasSuffix("{") || line.hasSuffix(";") ? .nginx : nil
        case "---": return .yaml
        default: break
        }
        if line.hasPrefix("```") { return .markdown }
        if line.hasPrefix("<") { return .xml }
        if line.hasPrefix("[["), line.hasSuffix("]]") { return .toml }
        if let equals = line.firstIndex(of: "="), isKey(line.prefix(upTo: equals).trimmed) {
            let value = line.suffix(from: line.index(after: equals)).trimmed
            let isTyped = ["\"", "'", "[", "{"].contains { value.hasPrefix($0) } || value == "true" || value == "false"
            return isTyped ? .toml : .ini
        }
        if line.hasPrefix("- ") { return .yaml }
        guard let colon = line.firstIndex(of: ":"), isKey(line.prefix(upTo: colon)) else { return nil }
        let value = line.suffix(from: line.index(after: colon))
        // A JSON5 file without its outer braces has commas.
        return (value.isEmpty || value.first == " ") && !line.hasSuffix(",") ? .yaml : nil
    }

    private static func isCaddyDirective(_ line: Substring) -> Bool {
        let directives: [Substring] = [
            "reverse_proxy", "file_server", "php_fastcgi", "respond", "redir", "handle_path",
        ]
        // A site may stand on one line: `example.com { reverse_proxy :3000 }`.
        return line.split(separator: "{").contains { part in
            part.split(whereSeparator: \.isWhitespace).first.map(directives.contains) ?? false
        }
    }

    /// A JSON5 file may quote a Caddyfile in a comment.
    private static func hasJSON5Key(_ lines: [Substring]) -> Bool {
        lines.contains { $0.contains("cluster:") || $0.contains("\"cluster\":") }
    }

    private static func isKey(_ text: Substring) -> Bool {
        !text.isEmpty && text.allSatisfy { $0.isLetter || $0.isNumber || "_-.\"'".contains($0) }
    }
}
