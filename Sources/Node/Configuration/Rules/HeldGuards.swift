// HeldGuards: names the guards that apply to requests which an earlier rule sends to a backend, with the `unless` that
// would exempt them. `RuleScope` decides which those are.

package import NodeSupport
import Proxy

extension ConfigurationReader {
    /// The most rules that one warning names.
    private static let namedRoutesMax = 8

    /// The warnings that `triad check` gives about such guards, for a valid text whose files needn't be on this machine.
    package static func heldGuards(in root: JSON5, file: String) -> [ConfigurationError] {
        var reader = ConfigurationReader(file: file) { _ in nil }
        for frontend in reader.elements(Setting(value: root, path: "").member("frontends"))
        where frontend.value["mode"].text ?? "http" == "http" {
            let origins = reader.elements(frontend.member("rules"))
            let held = RuleScope.heldRoutes(in: origins.map { reader.outline($0) })
            for index in origins.indices { reader.warn(ofGuard: index, holding: held[index], origins) }
        }
        return reader.report.warnings
    }

    mutating func warn(ofGuard index: Int, holding held: RuleIndexes, _ origins: [Setting]) {
        if held.isEmpty { return }
        let routes = (0..<index).filter(held.contains)
        let names = routes.map { "rules[\($0)]" }.listed(atMost: Self.namedRoutesMax)
        let exceptions = routes.prefix(Self.namedRoutesMax).compactMap { Self.exception(for: origins[$0]) }
        let list = exceptions.count == 1 ? exceptions[0] : "[\(exceptions.joined(separator: ", "))]"
        let exemption =
            exceptions.count == min(routes.count, Self.namedRoutesMax)
            ? "add unless: \(list)" : "describe them in unless"
        // Above an exemption, the guard would apply to that rule's requests too.
        let hasExemption = (routes[0]..<index).contains { !held.contains($0) && Self.serves(origins[$0]) }
        let move = hasExemption ? "" : "if that is intended, move it above rules[\(routes[0])]; "
        report.warn(
            origins[index],
            "also applies to requests whose backend is chosen by \(names); \(move)to exempt them, \(exemption)")
    }

    private static func serves(_ rule: Setting) -> Bool {
        rule.member("backend") != nil || rule.member("redirect") != nil
            || 200..<400 ~= rule.value["answer"].integer
    }

    /// A rule's conditions as an object for `unless`; nil if that can't express them.
    private static func exception(for rule: Setting) -> String? {
        guard ["unless", "notFrom", "notFromFile"].allSatisfy({ rule.member($0) == nil }) else { return nil }
        let conditions = rule.value.keeping(Configuration.Conditions.keyNames.contains)
        return conditions.content == .object([]) ? nil : conditions.oneLine
    }

    /// As much of a rule as `RuleScope` needs.
    private mutating func outline(_ element: Setting) -> RequestRule {
        var rule = Configuration.RequestRule()
        rule.conditions = outline(conditions: element)
        if let unless = element.member("unless") {
            let isList = if case .array = unless.value.content { true } else { false }
            rule.unless = (isList ? elements(unless) : [unless]).map { outline(conditions: $0) }
        }
        if element.member("backend") != nil { rule.backend = 0 }
        if element.member("answer") != nil { rule.answer = element.value["answer"].integer }
        if ["users", "forwardAuth", "rateLimit"].contains(where: { element.member($0) != nil }) { rule.answer = 403 }
        return rule.settings
    }

    /// Address lists aren't read: it only matters that the rule has one.
    private mutating func outline(conditions element: Setting) -> Configuration.Conditions {
        let plain = element.value.keeping { Configuration.Conditions.keyNames.contains($0) && !$0.hasSuffix("File") }
        let found = object(Setting(value: plain, path: element.path), Configuration.Conditions.keyTable)
        var conditions = found?.value ?? Configuration.Conditions()
        let standIn = [Network("192.0.2.0/24")].compactMap(\.self)
        if element.member("fromFile") != nil { conditions.from += standIn }
        if element.member("notFromFile") != nil { conditions.notFrom += standIn }
        return conditions
    }
}

extension Configuration.Conditions {
    fileprivate static let keyNames = Set(keyTable.names)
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
        func quoted(_ text: String) -> String {
            "\"\(text.replacing("\\", with: "\\\\").replacing("\"", with: "\\\"").printable)\""
        }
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
