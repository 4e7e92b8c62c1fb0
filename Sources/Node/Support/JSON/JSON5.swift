// JSON5: a value tree that records the position of each key and value, for error messages. JSON5Parser.swift builds it
// from full JSON5 (spec.json5.org, 1.0.0), within size limits.

/// One value with its position in the text.
package struct JSON5: Sendable, Equatable {
    /// 1-based; columns count Unicode scalars, a tab as one.
    package struct Position: Sendable, Equatable, Comparable {
        package var line: Int
        package var column: Int

        package init(line: Int, column: Int) { (self.line, self.column) = (line, column) }

        package static func < (left: Position, right: Position) -> Bool {
            (left.line, left.column) < (right.line, right.column)
        }
    }

    package indirect enum Content: Sendable, Equatable {
        case null
        case boolean(Bool)
        /// A whole number that was written without point or exponent.
        case integer(Int)
        case number(Double)
        case string(String)
        case array([JSON5])
        /// In the order of the text; keys are unique (the first of a duplicate is kept, and reported).
        case object([Member])
    }

    package struct Member: Sendable, Equatable {
        package var key: String
        package var keyPosition: Position
        package var value: JSON5
        /// Like `JSON5.losesBackslash`.
        var keyLosesBackslash = false

        /// The key as a string value, for objects whose keys are data.
        package var keyAsValue: JSON5 {
            JSON5(content: .string(key), position: keyPosition, losesBackslash: keyLosesBackslash)
        }
    }

    /// A syntax error and its position.
    package struct ParseError: Error, Sendable, Equatable {
        package var position: Position
        package var text: String
    }

    /// The result of parsing: the value, unless an error stopped the parser, and all errors found.
    package struct Parsed: Sendable, Equatable {
        package var value: JSON5?
        package var problems: [ParseError]
    }

    package enum Limit {
        package static let bytes = 8 << 20
        static let depth = 32
        /// The characters of a key or value without quotes.
        static let wordLength = 256
        package static let values = 1_000_000
    }

    package var content: Content
    package var position: Position
    /// The offsets of the value's first Unicode scalar and of the one after its last, for `JSON5Editor`.
    var start = 0
    var end = 0
    /// The string had a backslash before a character that needs none, as in `"\d"`. JSON5 removes such a backslash.
    package var losesBackslash = false

    /// Reads a whole text. A syntax error stops it; a duplicate key is reported and reading goes on.
    package static func parse(_ bytes: [UInt8], bytesMax: Int = Limit.bytes, valuesMax: Int = Limit.values) -> Parsed {
        guard bytes.count <= bytesMax else {
            let text = "the file has \(bytes.count) bytes; the limit is \(bytesMax)"
            return Parsed(value: nil, problems: [ParseError(position: Position(line: 1, column: 1), text: text)])
        }
        guard let text = String(validating: bytes, as: UTF8.self) else {
            return Parsed(value: nil, problems: [invalidText(bytes)])
        }
        var parser = JSON5Parser(text, valuesMax: valuesMax)
        do {
            let value = try parser.document()
            return Parsed(value: value, problems: parser.duplicates)
        } catch {
            return Parsed(value: nil, problems: parser.duplicates + [error])
        }
    }

    /// The value's type, for messages: `a string`.
    package var kind: String {
        switch content {
        case .null: "null"
        case .boolean: "a boolean"
        case .integer, .number: "a number"
        case .string: "a string"
        case .array: "a list"
        case .object: "an object"
        }
    }

    private static func invalidText(_ bytes: [UInt8]) -> ParseError {
        var position = Position(line: 1, column: 1)
        var decoder = UTF8()
        var rest = bytes.makeIterator()
        while case .scalarValue(let scalar) = decoder.decode(&rest) {
            if scalar == "\n" {
                position = Position(line: position.line + 1, column: 1)
            } else {
                position.column += 1
            }
        }
        return ParseError(position: position, text: "this is not UTF-8 text")
    }
}
