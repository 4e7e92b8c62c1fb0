// HAProxyObsolete: translates the directives that haproxy 2.1 removed (`reqadd`, `rspidel`, `reqrep` and the like) to
// the `http-request` and `http-response` lines that replaced them.

import NodeSupport

enum HAProxyObsolete {
    /// The directives that deny a message if any of its lines matches a pattern, with their status.
    static let denials = [
        "reqdeny": 403, "reqideny": 403, "reqtarpit": 500, "reqitarpit": 500, "rspdeny": 502, "rspideny": 502,
    ]

    /// The directives that remove the headers that match a pattern.
    static let removals: Set = ["reqdel", "reqidel", "rspdel", "rspidel"]

    /// The directives that rewrite the lines of a request that match a pattern.
    static let rewrites: Set = ["reqrep", "reqirep"]

    /// Returns nil if the line has no equivalent.
    static func modern(_ line: [String]) -> [String]? {
        var words = ImportWords(ImportLine(number: 0, words: line))
        let condition = words.removeCondition()
        let (arguments, isRequest) = (words.readRest(), words.keyword.hasPrefix("req"))
        let action: [String]? =
            switch (words.keyword.dropFirst(3), arguments.count) {
            case ("add", 1): addition(arguments[0])
            case ("del", 1), ("idel", 1): removal(arguments[0])
            case ("rep", 2) where isRequest: replacement(arguments[0], arguments[1])
            default: nil
            }
        return action.map { [isRequest ? "http-request" : "http-response"] + $0 + condition }
    }

    /// `X-Scheme: https`
    private static func addition(_ header: String) -> [String]? {
        let parts = header.split(separator: ":", maxSplits: 1).map { String($0.trimmed) }
        return parts.count == 2 ? ["add-header", parts[0], parts[1].replacing("%", with: "%%")] : nil
    }

    /// `^Server:.*`. Without the colon, the pattern matches longer names too.
    private static func removal(_ pattern: String) -> [String]? {
        guard let patterns = HAProxyRegex(pattern).patterns, patterns.count == 1, patterns[0].fit == .beginning else {
            return nil
        }
        let text = patterns[0].text
        return text.hasSuffix(":") ? ["del-header", String(text.dropLast())] : ["del-header", text, "-m", "beg"]
    }

    /// A rewrite of the request line that keeps the method and the rest: `^([^ :]*) /old/(.*)` to `\1 /new/\2`.
    private static func replacement(_ pattern: String, _ text: String) -> [String]? {
        guard text.hasSuffix(#"\2"#), pattern.hasSuffix("(.*)") || pattern.hasSuffix("(.*)$") else { return nil }
        for method in ["[^ ]*", "[^ :]*", "[^ ]+", "[^ :]+"] {
            for (old, new) in [("^(\(method)) /", #"\1 /"#), ("^(\(method) /)", #"\1"#)]
            where pattern.hasPrefix(old) && text.hasPrefix(new) {
                let (from, to) = (pattern.dropFirst(old.count), text.dropFirst(new.count).dropLast(2))
                return ["replace-uri", "^/\(from)", "/\(to)\\1"]
            }
        }
        return nil
    }
}
