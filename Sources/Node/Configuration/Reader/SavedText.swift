// SavedText: decodes hand-edited files: UTF-8 with or without a byte-order mark (BOM), or UTF-16. Other encodings get
// an error with the position and a remedy.

import Proxy

package enum SavedText {
    /// The text, without its BOM.
    package static func decode(_ bytes: [UInt8]) throws(SavedTextError) -> String {
        if bytes.starts(with: [0xff, 0xfe, 0, 0]) || bytes.starts(with: [0, 0, 0xfe, 0xff]) {
            throw SavedTextError(line: 1, column: 1, text: "this is UTF-32; save it as UTF-8")
        }
        if bytes.starts(with: [0xef, 0xbb, 0xbf]) { return try utf8(bytes.dropFirst(3)) }
        if bytes.starts(with: [0xff, 0xfe]) { return try utf16(bytes.dropFirst(2), isBigEndian: false) }
        if bytes.starts(with: [0xfe, 0xff]) { return try utf16(bytes.dropFirst(2), isBigEndian: true) }
        // Without a BOM, a zero byte in the first character indicates UTF-16.
        if bytes.count >= 2, (bytes[0] == 0) != (bytes[1] == 0) {
            return try utf16(bytes[...], isBigEndian: bytes[0] == 0)
        }
        return try utf8(bytes[...])
    }

    private static func utf8(_ bytes: ArraySlice<UInt8>) throws(SavedTextError) -> String {
        if let text = String(validating: bytes, as: UTF8.self) { return text }
        var valid: [Unicode.Scalar] = []
        var decoder = UTF8()
        var rest = bytes.makeIterator()
        while case .scalarValue(let scalar) = decoder.decode(&rest) { valid.append(scalar) }
        let byte = bytes.byte(valid.reduce(0) { $0 +| UTF8.width($1) }) ?? 0
        // From 0xa1 on, Latin-1 and Windows-1252 have the same characters.
        let letter = byte >= 0xa1 ? ", which is \"\(Unicode.Scalar(byte))\" in Windows-1252" : ""
        throw SavedTextError(
            after: valid,
            "this is not UTF-8 text: there is a byte 0x\(String(byte, radix: 16))\(letter); save the file as UTF-8")
    }

    private static func utf16(_ bytes: ArraySlice<UInt8>, isBigEndian: Bool) throws(SavedTextError) -> String {
        var units: [UInt16] = []
        units.reserveCapacity(bytes.count / 2)
        var index = bytes.startIndex
        while index + 1 < bytes.endIndex {
            let first = UInt16(truncatingIfNeeded: bytes[index])
            let second = UInt16(truncatingIfNeeded: bytes[index + 1])
            units.append(isBigEndian ? first << 8 | second : second << 8 | first)
            index += 2
        }
        if index == bytes.endIndex, let text = String(validating: units, as: UTF16.self) { return text }
        var valid: [Unicode.Scalar] = []
        var decoder = UTF16()
        var rest = units.makeIterator()
        while case .scalarValue(let scalar) = decoder.decode(&rest) { valid.append(scalar) }
        throw SavedTextError(
            after: valid, "the file starts as UTF-16 but is invalid at this position; save the file as UTF-8")
    }
}

/// A decoding error and its position.
package struct SavedTextError: Error, Sendable, Equatable, CustomStringConvertible {
    /// 1-based, as `column`, which counts Unicode scalars.
    package var line: Int
    var column: Int
    /// The problem and its remedy, separated by a semicolon.
    package var text: String

    package var description: String { "line \(line), column \(column): \(text)" }
}

extension SavedTextError {
    fileprivate init(after valid: [Unicode.Scalar], _ text: String) {
        let start = valid.lastIndex(of: "\n").map { $0 + 1 } ?? 0
        self.init(line: 1 + valid.count { $0 == "\n" }, column: valid.count -| start + 1, text: text)
    }
}
