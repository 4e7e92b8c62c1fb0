// Patterns: the regular expressions of a rule's conditions, and the captures that refer to their groups.

import NodeSupport
package import Proxy

extension Configuration.Conditions {
    /// The regular expressions for one header, of which one must match.
    package struct HeaderPatterns: Sendable, Equatable {
        package var name: String
        package var expressions: [RegularExpression]

        package init(name: String, expressions: [RegularExpression]) {
            (self.name, self.expressions) = (name, expressions)
        }
    }

    static let patternKeys = ["pathMatches", "hostMatches", "headerMatches"]

    /// The conditions with regular expressions, in the order in which a capture looks for its group.
    var patternSettings: [RuleCondition] {
        let targets: [(RequestPart, [RegularExpression])] =
            [(.path, pathPatterns), (.host, hostPatterns)] + headerPatterns.map { (.field($0.name), $0.expressions) }
        return targets.filter { !$0.1.isEmpty }.map { .expression($0.0, $0.1) }
    }
}

extension Form where Value == [RegularExpression] {
    static func patterns(ignoresCase: Bool = false) -> Form {
        Form(.oneOrList("REGEX"), digested: { .list($0.map(\.text)) }) { $1.patterns($0, ignoresCase: ignoresCase) }
    }
}

extension Form where Value == [Configuration.Conditions.HeaderPatterns] {
    static var headerPatterns: Form {
        Form(
            .map("NAME", .oneOrList("REGEX")),
            digested: { .named($0.map { ($0.name, $0.expressions.map(\.text).joined(separator: "\n")) }) },
            read: { $1.headerPatterns($0) })
    }
}

extension ConfigurationReader {
    fileprivate mutating func headerPatterns(_ setting: Setting) -> [Configuration.Conditions.HeaderPatterns]? {
        let example = "{ \"User-Agent\": \"(?i)bot|crawler\" }"
        guard case .object(let members) = setting.value.content, !members.isEmpty else {
            report.add(setting, "expected header names and regular expressions: \(example), found \(setting.shown)")
            return nil
        }
        return members.compactMap { member in
            let value = Setting(value: member.value, path: "\(setting.path).\(member.key.printable)")
            guard token(member.key[...]) != nil else {
                report.add(member.keyPosition, value.path, "isn't a valid name; write it as in \(example)")
                return nil
            }
            refuseVariables(in: value, of: member.key)
            return patterns(value, ignoresCase: false).map { .init(name: member.key, expressions: $0) }
        }
    }

    fileprivate mutating func patterns(_ setting: Setting, ignoresCase: Bool) -> [RegularExpression]? {
        var elements = [setting]
        if case .array = setting.value.content { elements = setting.elements("a list", &report) ?? [] }
        if elements.isEmpty { report.add(setting, "is empty, so no request would match; remove it") }
        return elements.compactMap { pattern($0, ignoresCase: ignoresCase) }
    }

    mutating func pattern(_ setting: Setting, ignoresCase: Bool) -> RegularExpression? {
        guard !setting.value.losesBackslash else {
            report.add(setting, #"has a single backslash, which JSON5 removes; write two, as in "\\d" or "\\.""#)
            return nil
        }
        guard let text = setting.string("a regular expression, such as \"^/u/([0-9]+)$\"", &report),
            isShort(setting, text, bytesMax: RegularExpression.bytesMax)
        else { return nil }
        do {
            return try RegularExpression(text, ignoresCase: ignoresCase)
        } catch {
            switch error {
            case .library(let reason):
                report.add(
                    setting,
                    "regular expressions need PCRE2, which can't be loaded (\(reason)); "
                        + "install the package libpcre2-8-0 (Debian, Ubuntu, SUSE) or pcre2")
            case .syntax(let reason, let offset):
                report.add(
                    setting,
                    "isn't a valid regular expression: \(reason), at offset \(offset); the syntax is PCRE2's (man pcre2syntax)"
                )
            }
            return nil
        }
    }

    /// Reports the captures that refer to no group of the rule's regular expressions.
    mutating func checkCaptures(_ rule: RequestRule, _ fields: Fields) {
        var texts: [(key: String, text: RuleText?)] = [("replacePath", rule.path?.template)]
        if case .redirection(let redirection) = rule.answer { texts.append(("redirect", redirection.target)) }
        for (side, changes) in [("Request", rule.requestFields), ("Response", rule.responseFields)] {
            texts += changes.map { ("\($0.kind == .add ? "add" : "set")\(side)Headers", $0.value) }
        }
        let hasPatterns = Configuration.Conditions.patternKeys.contains { fields.optional($0) != nil }
        for (key, text) in texts {
            if hasPatterns, let foreign = ["$1", "\\1"].first(where: { text?.description.contains($0) == true }) {
                report.add(fields.optional(key) ?? fields.setting, "has \(foreign), but a group is written as {1}")
            }
            guard let name = text?.captures.first(where: { rule.group($0) == nil }) else { continue }
            report.add(
                fields.optional(key) ?? fields.setting,
                "{\(name)} refers to no group of this rule's regular expressions; put that part in parentheses, as in "
                    + "\"^/u/([0-9]+)$\" for {1}, or \"^/u/(?<id>[0-9]+)$\" for {id}")
        }
    }
}

extension RuleText {
    /// Parses a text with placeholders such as `{host}`.
    /// - Parameter hasCaptures: other names and numbers are captures. Otherwise a number is plain text.
    /// - Parameter unknown: is called for a name that is no valid placeholder.
    init(_ text: String, values: [Value], hasCaptures: Bool, unknown: (String) -> Void = { _ in }) {
        var (pieces, rest, plain) = ([Piece](), text[...], "")
        while let character = rest.first {
            guard character == "{" else {
                plain.append(rest.removeFirst())
                continue
            }
            let name = rest.dropFirst().prefix {
                $0.isASCII && ($0.isLetter || hasCaptures && ($0.isNumber || $0 == "_"))
            }
            guard !name.isEmpty, rest.dropFirst(name.count + 1).first == "}" else {
                plain.append(rest.removeFirst())
                continue
            }
            if !plain.isEmpty { pieces.append(.text(plain)) }
            let value = Value(rawValue: String(name))
            if let value, values.contains(value) {
                pieces.append(.value(value))
            } else if hasCaptures, value == nil || values.isEmpty {
                pieces.append(.capture(String(name)))
            } else {
                unknown(String(name))
            }
            (plain, rest) = ("", rest.dropFirst(name.count + 2))
        }
        if !plain.isEmpty { pieces.append(.text(plain)) }
        self.init(pieces)
    }

    /// The text in configuration syntax.
    package var description: String {
        pieces.map {
            switch $0 {
            case .text(let text): text
            case .value(let value): "{\(value.rawValue)}"
            case .capture(let name): "{\(name)}"
            }
        }.joined()
    }
}
