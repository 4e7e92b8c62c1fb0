// RuleRole: whether a rule takes part in access control, which decides whether changing it needs consent. Pure.

import Proxy

enum RuleRole: Sendable {
    /// The rule's `RuleEffect` controls access. So do a TCP rule with `reject`, and a redirect of some clients.
    case denies
    /// The rule gives a backend only to clients with certain addresses, or with a header that spares them a denial.
    case admits
    case other

    /// - Parameter precedesGuard: a later rule of the list denies, and yields to this one.
    init(of rule: KeyValue, precedesGuard: Bool = false) {
        func has(_ keys: String...) -> Bool { keys.contains { rule[$0].isSet } }
        let isBySource = has("from", "notFrom", "fromFile", "notFromFile")
        let isByCredential = has("header", "headerMatches", "query", "unless")
        if has("users", "forwardAuth", "rateLimit", "reject") || Self.isDenial(rule["answer"])
            || has("redirect") && (isBySource || rule["unless"].values.contains { $0["header"].isSet })
        {
            self = .denies
        } else {
            self = has("backend") && (isBySource || isByCredential && precedesGuard) ? .admits : .other
        }
    }

    static func roles(of rules: [KeyValue]) -> [RuleRole] {
        let lastGuard = rules.lastIndex { RuleRole(of: $0) == .denies && yields($0) } ?? 0
        return rules.enumerated().map { RuleRole(of: $1, precedesGuard: $0 < lastGuard) }
    }

    /// Whether an earlier rule with `backend` can take requests from this one. It can't take them from a guard, but it
    /// overrides the backend of one.
    static func yields(_ rule: KeyValue) -> Bool {
        if ["reject", "redirect", "backend"].contains(where: { rule[$0].isSet }) { return true }
        let conditions = Configuration.Conditions.keyTable.names + ["unless"]
        return rule["answer"].isSet && !conditions.contains { rule[$0].isSet }
    }

    static func isDenial(_ status: KeyValue) -> Bool {
        status.number.flatMap { Int(exactly: $0) }.map { RuleEffect(status: $0) == .denies } ?? false
    }

    /// false only if the hosts, the methods or the paths of two rules exclude each other.
    static func mayOverlap(_ first: KeyValue, _ second: KeyValue) -> Bool {
        func overlap(in keys: [String], as pattern: (String) -> TextPattern) -> Bool {
            let sides = [first, second].map { rule in keys.flatMap { rule[$0].values }.compactMap(\.text).map(pattern) }
            return sides.contains(where: \.isEmpty) || sides[0].contains { sides[1].contains(where: $0.overlaps) }
        }
        // Guards match paths in any case, and an exact path also with a trailing slash.
        func paths(_ text: String) -> TextPattern {
            var pattern = Configuration.Conditions.pathPattern(text)
            pattern.text = pattern.text.lowercased()
            return pattern
        }
        return overlap(in: ["host", "sni"]) { TextPattern(host: $0.lowercased()) }
            && overlap(in: ["method"]) { TextPattern($0.lowercased()) } && overlap(in: ["path", "pathIs"], as: paths)
    }
}
