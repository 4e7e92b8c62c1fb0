// ImportText+Rules: renders rules and routes as JSON5, with the comments of the lines that they came from.

import Proxy
import NodeConfiguration

extension ImportText {
    /// The members `rules` and `routes` of a frontend or backend.
    static func lines(_ rules: [ImportDraft.Rule], _ routes: [ImportDraft.Route] = [], isTCP: Bool = false) -> [String]
    {
        var shown: Set<Int> = []
        func comments(_ source: ImportLine?) -> [String] {
            guard let source, shown.insert(source.number).inserted else { return [] }
            return source.comments.map { "// \($0.printable)" }
        }
        func list(_ key: String, _ elements: [String]) -> [String] {
            elements.isEmpty ? [] : ["      \(key): ["] + elements.map { "        \($0)" } + ["      ],"]
        }
        let waiting = rules.firstIndex(where: \.isWaiting)
        let hint = "// Disabled: an earlier rule matches all requests. Uncomment these rules after you fix that one:"
        let ruleLines = rules.enumerated().flatMap { index, rule in
            (index == waiting ? [hint] : []) + comments(rule.source) + [text(rule, isTCP: isTCP)]
        }
        return list("rules", ruleLines)
            + list("routes", routes.flatMap { comments($0.source) + [text($0, isTCP: isTCP)] })
    }

    /// The comments of a section's lines, except those that stand with their rules.
    static func comments(_ commented: [ImportLine], except sources: [ImportLine?]) -> [String] {
        let shown = Set(sources.compactMap { $0?.number })
        return commented.filter { !shown.contains($0.number) }.flatMap { line in
            let count =
                ["acl", "timeout", "option", "http-request", "http-response", "use_backend"].contains(line.keyword)
                ? 2 : 1
            let subject =
                HAProxyLines.sectionKeywords.contains(line.keyword)
                ? "" : line.words.prefix(count).joined(separator: " ") + ": "
            return line.comments.map { "      // \((subject + $0).printable)" }
        }
    }

    static func text(_ rule: ImportDraft.Rule, isTCP: Bool = false) -> String {
        var members = conditions(rule.match.conditions, isTCP: isTCP)
        let unless = rule.match.unless.map { "{ \(conditions($0).joined(separator: ", ")) }" }
        if unless.count == 1 { members.append("unless: \(unless[0])") }
        if unless.count > 1 { members.append("unless: [\(unless.joined(separator: ", "))]") }
        members += isTCP && !rule.members.isEmpty ? ["reject: true"] : rule.members
        if let backend = rule.backend { members.append("backend: \(quoted(backend))") }
        var keys: [String] = []
        for field in rule.fields where !keys.contains(field.key) { keys.append(field.key) }
        for key in keys {
            let fields = rule.fields.filter { $0.key == key }
            let values = fields.compactMap { field in field.value.map { "\(quoted(field.name)): \(quoted($0))" } }
            members.append(
                values.isEmpty ? "\(key): \(list(fields.map(\.name)))" : "\(key): { \(values.joined(separator: ", ")) }"
            )
        }
        return "\(rule.isWaiting ? "// " : "")\(object(members)),"
            + comment(rule.question.map { "DECIDE: \($0)" } ?? rule.label)
    }

    private static func text(_ route: ImportDraft.Route, isTCP: Bool) -> String {
        let asked = [
            route.host.map { "\(isTCP ? "sni" : "host"): \(quoted($0))" }, route.path.map { "path: \(quoted($0))" },
        ].compactMap { $0 }
        return "\(object(asked + ["backend: \(quoted(route.backend))"]))," + comment(route.label)
    }

    private static func object(_ members: [String]) -> String { "{ \(members.joined(separator: ", ")) }" }

    private static func conditions(_ conditions: Configuration.Conditions, isTCP: Bool = false) -> [String] {
        func choices(_ all: [Configuration.Conditions.Choices]) -> String? {
            let texts = all.map { "\(quoted($0.name)): \($0.texts.isEmpty ? "true" : oneOrMore($0.texts))" }
            return all.isEmpty ? nil : "{ \(texts.joined(separator: ", ")) }"
        }
        func texts(_ all: [String]) -> String? { all.isEmpty ? nil : oneOrMore(all) }
        let patterns = conditions.headerPatterns.map { "\(quoted($0.name)): \(oneOrMore($0.expressions.map(\.text)))" }
        let members: [(String, String?)] = [
            (isTCP ? "sni" : "host", texts(conditions.hosts)), ("path", texts(conditions.paths)),
            ("pathIs", texts(conditions.wholePaths)),
            ("pathEnds", texts(conditions.pathEnds)), ("method", texts(conditions.methods)),
            isTCP ? ("alpn", texts(conditions.headers.flatMap(\.texts))) : ("header", choices(conditions.headers)),
            ("query", choices(conditions.parameters)),
            ("pathMatches", texts(conditions.pathPatterns.map(\.text))),
            ("hostMatches", texts(conditions.hostPatterns.map(\.text))),
            ("scheme", conditions.scheme.map { quoted($0.rawValue) }),
            ("headerMatches", patterns.isEmpty ? nil : object(patterns)),
            ("fromFile", texts(conditions.fromFiles.map(\.name))),
            ("notFromFile", texts(conditions.notFromFiles.map(\.name))),
            ("from", conditions.from.isEmpty ? nil : list(conditions.from.map(\.description))),
            ("notFrom", conditions.notFrom.isEmpty ? nil : list(conditions.notFrom.map(\.description))),
        ]
        return members.compactMap { name, text in text.map { "\(name): \($0)" } }
    }

    private static func oneOrMore(_ texts: [String]) -> String { texts.count == 1 ? quoted(texts[0]) : list(texts) }
}
