// Hexadecimal: formats and parses bytes as two hexadecimal digits each.

extension Sequence<UInt8> {
    public func hexadecimal(separator: String = "") -> String {
        map { "\($0 < 16 ? "0" : "")\(String($0, radix: 16))" }.joined(separator: separator)
    }
}

extension [UInt8] {
    /// nil unless the text consists of pairs of hexadecimal digits.
    public init?(hexadecimal text: String) {
        let digits = text.compactMap { $0.isASCII ? $0.hexDigitValue : nil }
        guard digits.count == text.count, digits.count.isMultiple(of: 2) else { return nil }
        self = stride(from: 0, to: digits.count, by: 2).map { UInt8(clamping: digits[$0] << 4 | digits[$0 + 1]) }
    }
}
