// ImportObject: the JSON5 values of an imported configuration, each written on one line.

protocol ImportValue { var json5: String { get } }

/// An object without the members whose value is nil.
struct ImportObject: ImportValue {
    /// A value that is JSON5 text already.
    struct Literal: ImportValue { let json5: String }

    typealias Members = KeyValuePairs<String, (any ImportValue)?>

    /// `port: 80`
    var members: [String] = []

    init(_ members: Members) { add(members) }

    /// An object whose keys are data, such as header names.
    init(quoting members: [(String, any ImportValue)]) { self.members = members.map { "\($0.json5): \($1.json5)" } }

    mutating func add(_ more: Members) {
        members += more.compactMap { key, value in value.map { "\(key): \($0.json5)" } }
    }

    var unlessEmpty: Self? { members.isEmpty ? nil : self }
    /// The members without braces.
    var text: String { members.joined(separator: ", ") }
    var json5: String { "{ \(text) }" }
}

extension Bool: ImportValue {
    var json5: String { description }
    /// For a key whose default is false.
    var ifTrue: Bool? { self ? true : nil }
}

extension Int: ImportValue { var json5: String { description } }
extension UInt16: ImportValue { var json5: String { description } }

extension Array: ImportValue where Element: ImportValue {
    var json5: String { "[\(map(\.json5).joined(separator: ", "))]" }
    var unlessEmpty: Self? { isEmpty ? nil : self }
    /// A single element without brackets; nil if there is none.
    var oneOrMore: (any ImportValue)? { count == 1 ? self[0] : unlessEmpty }
}

extension String: ImportValue {
    var literal: ImportObject.Literal { .init(json5: self) }

    var json5: String {
        var result = "\""
        for scalar in unicodeScalars {
            switch scalar {
            case "\"", "\\": result += "\\" + String(scalar)
            case "\n": result += "\\n"
            case "\r": result += "\\r"
            case _ where scalar.value < 32 || scalar.value == 127 || scalar.value == 0x2028 || scalar.value == 0x2029:
                let hex = String(scalar.value, radix: 16)
                result += "\\u" + String(repeating: "0", count: 4 - hex.count) + hex
            default: result.unicodeScalars.append(scalar)
            }
        }
        return result + "\""
    }
}
