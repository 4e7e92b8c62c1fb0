// HeldGuards: warns where the order of a list suggests something that doesn't happen. A guard also applies to the requests
// of an earlier rule with `backend`, and to those that a rewrite leads into it. A default answer applies to neither.

package import NodeSupport
import Proxy

extension ConfigurationReader {
    /// The most rules that one warning names.
    private static let namedRulesMax = 8

    /// The warnings that `triad check` gives about such rules, for a valid text whose files needn't be on this machine.
    package static func heldGuards(in root: JSON5, file: String) -> [ConfigurationError] {
        var reader = ConfigurationReader(file: file) { _ in nil }
        let root = Setting(value: root, path: "")
        let frontends = reader.elements(root.member("frontends")).filter { $0.value["mode"].text ?? "http" == "http" }
        var lists = (frontends + reader.elements(root.member("backends"))).compactMap { $0.member("rules") }
        if let policies = root.member("docker")?.member("policies"), case .object(let members) = policies.value.content
        {
            lists += members.compactMap { policies.member($0.key) }
        }
        for list in lists {
            guard case .array = list.value.content else { continue }
            let origins = reader.elements(list)
            reader.warnOfHeldGuards(origins.map { reader.outline($0) }, origins)
        }
        return reader.report.warnings
    }

    /// - Parameter origins: those of the first rules. The file doesn't spell out the others.
    mutating func warnOfHeldGuards(_ rules: [RequestRule], _ origins: [Setting]) {
        let rules = Array(rules.prefix(origins.count))
        warnOfGuardsBelowRoutes(rules, origins)
        warnOfRewritesIntoGuards(rules, origins)
        guard let answer = rules.firstIndex(where: \.isDefaultAnswer),
            let route = rules[..<answer].firstIndex(where: \.routesAllPaths)
        else { return }
        report.warnWithoutLimit(
            origins[answer],
            "responds to no request, because rules[\(route)] sends them all to a backend; "
                + "to refuse them, give it path: \"/\"; otherwise remove it")
    }

    private mutating func warnOfGuardsBelowRoutes(_ rules: [RequestRule], _ origins: [Setting]) {
        guard let first = rules.firstIndex(where: { $0.backend != nil }), let last = rules.lastIndex(where: \.isGuard),
            first < last
        else { return }
        let routes = rules[..<last].map { $0.backend == nil ? nil : RuleScope($0) }
        let index = RuleScopeIndex(
            routes.indices.compactMap { rule in routes[rule].map { (rule, $0.hosts, $0.paths) } })
        for number in first + 1...last where rules[number].isGuard {
            let scope = RuleScope(rules[number])
            let held = index.rules(near: scope, limit: Self.namedRulesMax + 1) {
                $0 < number && routes[$0].map(scope.mayMatch) == true
            }
            guard let top = held.count > Self.namedRulesMax ? first : held.first else { continue }
            report.warnWithoutLimit(
                origins[number],
                "also applies to requests whose backend is chosen by \(Self.names(held)); if that is intended, "
                    + "move it above rules[\(top)]; "
                    + Self.exempting(held, from: origins[number]) { Self.exception(for: origins[$0]) })
        }
    }

    private mutating func warnOfRewritesIntoGuards(_ rules: [RequestRule], _ origins: [Setting]) {
        let guards = rules.indices.filter { rules[$0].isGuard && rules[$0].conditions.contains(where: \.isOnPath) }
        if guards.isEmpty { return }
        let rewrites = rules.map { rule in rule.path.map { RewriteScope(RuleScope(rule), $0) } }
        let filed = rewrites.indices.compactMap { rule in
            rewrites[rule].map { (rule: rule, hosts: $0.source.hosts, paths: PrefixSet(paths: [$0.result])) }
        }
        if filed.isEmpty { return }
        let all = RuleScopeIndex(filed)
        let lengthening = RuleScopeIndex(filed.filter { rewrites[$0.rule]?.onlyShortens == false })
        let irreversible = RuleScopeIndex(filed.filter { rewrites[$0.rule]?.isReversible == false })
        let newPrefixes = Set(filed.compactMap { rewrites[$0.rule]?.result.text }).map { "\($0)/\n" }.joined()
        for number in guards {
            let scope = RuleScope(rules[number])
            // WHY not a repeated prefix: a guard for `/app/admin` would lead to the advice to list `/app/app/admin`, and so on.
            func entrance(_ rewrite: RewriteScope) -> TextPattern? {
                rewrite.entrances(into: scope).first { !rewrite.repeatsPrefix(in: $0) }
            }
            // The index can't narrow the rewrites down for a suffix or a part, so one search tells whether any prefix has it.
            let paths = scope.guardedPaths
            let index =
                !paths.allSatisfy(\.isUnanchored)
                ? all
                : paths.contains { TextPattern($0.text, .within).matches(newPrefixes) } ? lengthening : irreversible
            let held = index.rules(near: scope, limit: Self.namedRulesMax + 1) { rewrites[$0].flatMap(entrance) != nil }
            guard let first = held.first, let rewrite = rewrites[first] else { continue }
            let isListable = rewrite.isReversible && rules[number].pathPattern == nil
            let listed = isListable ? entrance(rewrite) : nil
            let intended = listed.map { "if that is intended, list \(quoted($0.text)) in it too; " } ?? ""
            report.warnWithoutLimit(
                origins[number],
                "also applies to requests whose path is rewritten by \(Self.names(held)); \(intended)"
                    + Self.exempting(held, from: origins[number]) {
                        rewrites[$0]?.exemption(from: scope)?.pathsInOneLine
                    })
        }
    }

    private static func names(_ rules: [Int]) -> String {
        let names = rules.prefix(namedRulesMax).map { "rules[\($0)]" }
        return (rules.count > namedRulesMax ? names + ["others"] : names).listed
    }

    /// The advice for exempting the requests of these rules.
    private static func exempting(_ rules: [Int], from guarding: Setting, by exception: (Int) -> String?) -> String {
        var exceptions: [String] = []
        for rule in rules {
            guard rules.count <= namedRulesMax, let text = exception(rule) else {
                return "to exempt them, describe them in unless"
            }
            if !exceptions.contains(text) { exceptions.append(text) }
        }
        let list = exceptions.count == 1 ? exceptions[0] : "[\(exceptions.joined(separator: ", "))]"
        return "to exempt them, \(guarding.member("unless") == nil ? "add unless:" : "add to its unless:") \(list)"
    }

    /// A rule's conditions as an object for `unless`; nil if that can't express them, or if they may hold a secret.
    private static func exception(for rule: Setting) -> String? {
        let unprintable = ["unless", "notFrom", "notFromFile", "header", "headerMatches", "query"]
        guard unprintable.allSatisfy({ rule.member($0) == nil }) else { return nil }
        let conditions = rule.value.keeping(Configuration.Conditions.keyNames.contains)
        return conditions.content == .object([]) ? nil : conditions.oneLine
    }

    /// As much of a rule as these warnings need.
    private mutating func outline(_ element: Setting) -> RequestRule {
        var rule = Configuration.RequestRule()
        rule.conditions = outline(conditions: element)
        if let unless = element.member("unless") {
            let isList = if case .array = unless.value.content { true } else { false }
            rule.unless = (isList ? elements(unless) : [unless]).map { outline(conditions: $0) }
        }
        if element.member("backend") != nil { rule.backend = 0 }
        if element.member("answer") != nil { rule.answer = element.value["answer"].integer }
        rule.strippedPath = element.value["stripPath"].text
        rule.newPath = element.value["replacePath"].text
        var settings = rule.settings
        if ["users", "forwardAuth", "rateLimit"].contains(where: { element.member($0) != nil }) {
            settings.users = UserList(realm: "", hashes: [:])
        }
        return settings
    }

    /// Address lists aren't read: only their names matter.
    private mutating func outline(conditions element: Setting) -> Configuration.Conditions {
        let plain = element.value.keeping { Configuration.Conditions.keyNames.contains($0) && !$0.hasSuffix("File") }
        let found = object(Setting(value: plain, path: element.path), Configuration.Conditions.keyTable)
        var conditions = found?.value ?? Configuration.Conditions()
        conditions.fromFiles = texts(element.member("fromFile")).map { AddressList(name: $1, .empty) }
        conditions.notFromFiles = texts(element.member("notFromFile")).map { AddressList(name: $1, .empty) }
        return conditions
    }
}

extension RequestRule {
    fileprivate var routesAllPaths: Bool {
        guard backend != nil, exceptions.isEmpty else { return false }
        return conditions.allSatisfy { condition in
            guard case .expression(_, let expressions) = condition else {
                return RuleCondition.text(.path, [RequestSet.anyPath]).implies(condition)
            }
            return expressions.contains { Self.catchAlls.contains($0.text.filter { !"^()".contains($0) }) }
        }
    }

    /// The usual regular expressions for any path or host, without `^` and parentheses.
    private static let catchAlls: Set = ["", "/", ".", ".*", ".+", "/.*", ".*$", ".+$", "/.*$"]
}

extension Configuration.Conditions {
    fileprivate static let keyNames = Set(keyTable.names)

    /// The result of `RewriteScope.exemption`, as an object for `unless`.
    fileprivate var pathsInOneLine: String {
        let values = (paths + pathPatterns.map(\.text)).map(quoted)
        let value = values.count == 1 ? values[0] : "[\(values.joined(separator: ", "))]"
        return "{ \(paths.isEmpty ? "pathMatches" : "path"): \(value) }"
    }
}

private func quoted(_ text: String) -> String {
    "\"\(text.replacing("\\", with: "\\\\").replacing("\"", with: "\\\"").printable)\""
}

extension JSON5 {
    /// An object with only some of its members.
    fileprivate func keeping(_ isKept: (String) -> Bool) -> JSON5 {
        guard case .object(let members) = content else { return self }
        var kept = self
        kept.content = .object(members.filter { isKept($0.key) })
        return kept
    }

    fileprivate var oneLine: String {
        func member(_ member: Member) -> String {
            "\(member.key.allSatisfy(\.isLetter) ? member.key : quoted(member.key)): \(member.value.oneLine)"
        }
        return switch content {
        case .null: "null"
        case .boolean(let flag): String(flag)
        case .integer(let number): String(number)
        case .number(let number): String(number)
        case .string(let text): quoted(text)
        case .array(let elements): "[\(elements.map(\.oneLine).joined(separator: ", "))]"
        case .object(let members): "{ \(members.map(member).joined(separator: ", ")) }"
        }
    }
}
