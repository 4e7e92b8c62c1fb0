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
        var object = conditions(rule.match.conditions, isTCP: isTCP, keepsCase: rule.effect.controlsAccess)
        object.add(["unless": rule.match.unless.map { conditions($0) }.oneOrMore])
        object.members += isTCP && !rule.members.isEmpty ? ["reject: true"] : rule.members
        object.add(["backend": rule.backend])
        for key in rule.fields.map(\.key).unique {
            let fields = rule.fields.filter { $0.key == key }
            let values = ImportObject(quoting: fields.compactMap { field in field.value.map { (field.name, $0) } })
            object.add([key: values.members.isEmpty ? fields.map(\.name) : values])
        }
        return "\(rule.isWaiting ? "// " : "")\(object.json5),"
            + comment(rule.question.map { "DECIDE: \($0)" } ?? rule.label)
    }

    private static func text(_ route: ImportDraft.Route, isTCP: Bool) -> String {
        let object = ImportObject([isTCP ? "sni" : "host": route.host, "path": route.path, "backend": route.backend])
        return "\(object.json5)," + comment(route.label)
    }

    /// - Parameter keepsCase: the conditions are a guard's, whose `pathMatches` would also match in another case.
    private static func conditions(
        _ all: Configuration.Conditions, isTCP: Bool = false, keepsCase: Bool = false
    ) -> ImportObject {
        func path(_ pattern: String) -> String {
            // An option such as `(*UTF)` must come first.
            let isSettled = ["(?i)", "(?-i)", "(*"].contains(where: pattern.hasPrefix)
            return keepsCase && !isSettled && pattern.contains(where: \.isLetter) ? "(?-i)\(pattern)" : pattern
        }
        func choices(_ all: [(name: String, texts: [String])]) -> ImportObject? {
            ImportObject(quoting: all.map { ($0.name, $0.texts.oneOrMore ?? true) }).unlessEmpty
        }
        return ImportObject([
            isTCP ? "sni" : "host": all.hosts.oneOrMore, "path": all.paths.oneOrMore,
            "pathIs": all.exactPaths.oneOrMore, "pathEnds": all.pathEnds.oneOrMore, "method": all.methods.oneOrMore,
            "alpn": isTCP ? all.headers.flatMap(\.texts).oneOrMore : nil,
            "header": isTCP ? nil : choices(all.headers.map { ($0.name, $0.texts) }),
            "query": choices(all.parameters.map { ($0.name, $0.texts) }),
            "pathMatches": all.pathPatterns.map { path($0.text) }.oneOrMore,
            "hostMatches": all.hostPatterns.map(\.text).oneOrMore,
            "scheme": all.scheme?.rawValue,
            "headerMatches": choices(all.headerPatterns.map { ($0.name, $0.expressions.map(\.text)) }),
            "fromFile": all.fromFiles.map(\.name).oneOrMore, "notFromFile": all.notFromFiles.map(\.name).oneOrMore,
            "from": all.from.map(\.description).unlessEmpty, "notFrom": all.notFrom.map(\.description).unlessEmpty,
        ])
    }
}
