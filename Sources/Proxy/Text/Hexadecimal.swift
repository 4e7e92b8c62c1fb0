// Hexadecimal: formats bytes as two hexadecimal digits each.

extension Sequence<UInt8> {
    public func hexadecimal(separator: String = "") -> String {
        map { "\($0 < 16 ? "0" : "")\(String($0, radix: 16))" }.joined(separator: separator)
    }
}
