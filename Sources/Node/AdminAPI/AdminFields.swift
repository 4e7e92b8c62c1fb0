// AdminFields: reads the JSON body of an admin request strictly. A field of the wrong type and an unknown field are errors, because
// ignoring one would carry out another change than the operator meant. A null counts as a missing field.

import NodeConfiguration
package import NodeSupport

package struct AdminFields {
    private var members: [JSON5.Member]

    /// An empty body counts as `{}`.
    package init(_ body: [UInt8]) throws(AdminRequest.ParseError) {
        let parsed = JSON5.parse(body.isEmpty ? Array("{}".utf8) : body, bytesMax: ChangeRequest.bytesMax)
        if let problem = parsed.problems.first { throw AdminRequest.ParseError(text: "body: \(problem.text)") }
        try self.init(object: parsed.value, "the body")
    }

    package init(object: JSON5?, _ name: String) throws(AdminRequest.ParseError) {
        guard case .object(let members) = object?.content else {
            throw AdminRequest.ParseError(text: "\(name) must be a JSON object")
        }
        self.members = members
    }

    package mutating func text(_ key: String) throws(AdminRequest.ParseError) -> String? {
        guard let value = remove(key) else { return nil }
        guard case .string(let text) = value else { throw Self.mistyped(key, "a string") }
        return text
    }

    mutating func textOrNumber(_ key: String) throws(AdminRequest.ParseError) -> String? {
        switch remove(key) {
        case nil: return nil
        case .string(let text): return text
        case .integer(let number): return String(number)
        default: throw Self.mistyped(key, "a string or a whole number")
        }
    }

    package mutating func requiredText(_ key: String) throws(AdminRequest.ParseError) -> String {
        guard let text = try text(key) else { throw AdminRequest.ParseError(text: "\"\(key)\" is missing") }
        return text
    }

    package mutating func flag(_ key: String) throws(AdminRequest.ParseError) -> Bool {
        guard case .boolean(let flag) = remove(key) ?? .boolean(false) else {
            throw Self.mistyped(key, "true or false")
        }
        return flag
    }

    package mutating func integer(_ key: String, in range: ClosedRange<Int>) throws(AdminRequest.ParseError) -> Int? {
        switch remove(key) {
        case nil: return nil
        case .integer(let number) where range.contains(number): return number
        case .number(let real): if let number = Int(exactly: real), range.contains(number) { return number }
        default: break
        }
        throw Self.mistyped(key, "a whole number from \(range.lowerBound) to \(range.upperBound)")
    }

    package mutating func list(_ key: String) throws(AdminRequest.ParseError) -> [JSON5] {
        guard case .array(let elements) = remove(key) ?? .array([]) else { throw Self.mistyped(key, "a list") }
        return elements
    }

    /// - Throws: if the body has a field that nobody has read.
    package func finish() throws(AdminRequest.ParseError) {
        if let extra = members.first {
            throw AdminRequest.ParseError(text: WireText.unknownField(extra.key.printable))
        }
    }

    private mutating func remove(_ key: String) -> JSON5.Content? {
        guard let index = members.firstIndex(where: { $0.key == key }) else { return nil }
        let content = members.remove(at: index).value.content
        return content == .null ? nil : content
    }

    private static func mistyped(_ key: String, _ expected: String) -> AdminRequest.ParseError {
        AdminRequest.ParseError(text: "\"\(key)\" must be \(expected)")
    }
}
