// RuleRole: whether a rule takes part in access control, which decides whether changing it needs consent. Pure.

enum RuleRole: Sendable {
    /// A guard: the rule refuses requests, or demands a password, a login or a rate.
    case denies
    /// The rule gives a backend only to clients with certain addresses, or with a header that the next guard lacks.
    case admits
    case other

    /// - Parameter precedesGuard: a later rule of the list is a guard.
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
        let lastGuard = rules.lastIndex { RuleRole(of: $0) == .denies } ?? 0
        return rules.enumerated().map { RuleRole(of: $1, precedesGuard: $0 < lastGuard) }
    }

    /// 410 retires a page, and 5xx announces maintenance. Neither protects anything.
    static func isDenial(_ status: KeyValue) -> Bool {
        status.number.map { (400..<500).contains($0) && $0 != 410 } ?? false
    }

    /// false only if the hosts, the methods or the paths of two rules exclude each other.
    static func mayOverlap(_ first: KeyValue, _ second: KeyValue) -> Bool {
        func areApart(_ keys: [String], unless meet: (String, String) -> Bool) -> Bool {
            let sides = [first, second].map { rule in
                keys.flatMap { rule[$0].values }.compactMap { $0.text?.lowercased() }
            }
            if sides.contains(where: { $0.isEmpty || $0.contains { $0.contains("*") } }) { return false }
            return !sides[0].contains { one in sides[1].contains { meet(one, $0) } }
        }
        return !areApart(["host", "sni"], unless: ==) && !areApart(["method"], unless: ==)
            && !areApart(["path", "pathIs"]) { $0.hasPrefix($1) || $1.hasPrefix($0) }
    }
}
