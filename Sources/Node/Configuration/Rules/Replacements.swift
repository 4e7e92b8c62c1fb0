// Replacements: the key `replaceResponseHeaders` of a rule: for each header, regular expressions and their new texts.

import NodeSupport
package import Proxy

extension RuleText {
    /// Parses a text whose placeholders are all groups.
    package init(groupsIn text: String) { self.init(text, values: [], hasCaptures: true) }
}

extension Form where Value == [FieldReplacement] {
    static var replacements: Form {
        Form(
            .map("NAME", .map("REGEX", "TEXT")),
            digested: { .named($0.map { ($0.name, "\($0.text.description)\n\($0.pattern.text)") }) },
            read: { $1.replacements($0) })
    }
}

extension ConfigurationReader {
    fileprivate mutating func replacements(_ setting: Setting) -> [FieldReplacement]? {
        let example = #"{ "^(session=.*)$": "{1}; Secure" }"#
        guard case .object(let headers) = setting.value.content else {
            report.add(setting, "expected headers: { \"Set-Cookie\": \(example) }, found \(setting.value.kind)")
            return nil
        }
        return headers.flatMap { header -> [FieldReplacement] in
            let path = "\(setting.path).\(header.key.printable)"
            guard mayChange(header.key, header.keyPosition, path, .set, inResponse: true) else { return [] }
            guard case .object(let members) = header.value.content, !members.isEmpty else {
                report.add(header.value.position, path, "expected regular expressions and their new texts: \(example)")
                return []
            }
            return members.compactMap { replacement(of: header.key, $0, path: path) }
        }
    }

    private mutating func replacement(of name: String, _ member: JSON5.Member, path: String) -> FieldReplacement? {
        let setting = Setting(value: member.value, path: path)
        let isRemoval = member.value.content == .string("")
        guard let pattern = pattern(Setting(value: member.keyAsValue, path: path), ignoresCase: false),
            let text = isRemoval ? "" : setting.string("the new text, such as \"{1}; Secure\"", &report),
            isShort(setting, text)
        else { return nil }
        let replacement = FieldReplacement(name, pattern: pattern, text: RuleText(groupsIn: text))
        if !text.utf8.allSatisfy({ (32...126).contains($0) }) {
            report.add(setting, "must contain only printable ASCII characters; addResponseHeaders adds a line")
        } else if let foreign = ["$1", "\\1"].first(where: { text.contains($0) }) {
            report.add(setting, "has \(foreign), but a group is written as {1}")
        } else if let name = replacement.unknownCapture {
            report.add(setting, "{\(name)} refers to no group of the regular expression; put that part in parentheses")
        } else {
            return replacement
        }
        return nil
    }
}
