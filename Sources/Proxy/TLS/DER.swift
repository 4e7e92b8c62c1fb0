// DER: writes the subset of ASN.1 (X.690) that certificate signing requests need. Pure.

enum DER {
    static func element(_ tag: UInt8, _ content: [UInt8]) -> [UInt8] {
        var length: [UInt8] = []
        var rest = content.count
        repeat {
            length.insert(UInt8(truncatingIfNeeded: rest), at: 0)
            rest >>= 8
        } while rest > 0
        if content.count >= 0x80 { length.insert(0x80 | UInt8(clamping: length.count), at: 0) }
        return [[tag], length, content].flatMap(\.self)
    }

    static func sequence(_ parts: [UInt8]...) -> [UInt8] { element(0x30, parts.flatMap { $0 }) }
    static func set(_ parts: [UInt8]...) -> [UInt8] { element(0x31, parts.flatMap { $0 }) }
    static func octets(_ bytes: [UInt8]) -> [UInt8] { element(0x04, bytes) }
    static func bits(_ bytes: [UInt8]) -> [UInt8] { element(0x03, [[0], bytes].flatMap(\.self)) }
    /// - Parameter value: below 128.
    static func integer(_ value: UInt8) -> [UInt8] { element(0x02, [value]) }
    static let yes: [UInt8] = [0x01, 0x01, 0xff]

    /// Encodes an object identifier such as `1.2.840`.
    static func identifier(_ text: String) -> [UInt8] {
        var numbers = text.split(separator: ".").compactMap { UInt($0) ?? 0 }
        // The first two components, both small, are encoded as one number.
        if numbers.count > 1 { numbers.replaceSubrange(0...1, with: [numbers[0] *| 40 +| numbers[1]]) }
        return element(
            0x06,
            numbers.flatMap { number in
                var digits = [UInt8(truncatingIfNeeded: number & 0x7f)]
                var rest = number >> 7
                while rest > 0 {
                    digits.insert(UInt8(truncatingIfNeeded: rest & 0x7f) | 0x80, at: 0)
                    rest >>= 7
                }
                return digits
            })
    }

    /// Converts a DER ECDSA signature to the JOSE form: r and s, `size` bytes each (RFC 7518, 3.4). Returns nil for
    /// invalid input.
    static func numbers(ofSignature signature: [UInt8], size: Int) -> [UInt8]? {
        var numbers: [UInt8] = []
        // Skip the SEQUENCE tag and its length, which is one byte for a 256-bit key.
        var at = 2
        for _ in 0..<2 {
            guard signature.byte(at) == 0x02, let length = signature.byte(at + 1).map({ Int(clamping: $0) }) else {
                return nil
            }
            let number = signature.part(at + 2, count: length)
            let digits = number.drop { $0 == 0 }
            guard number.count == length, digits.count <= size else { return nil }
            numbers.append(contentsOf: repeatElement(0, count: size -| digits.count))
            numbers.append(contentsOf: digits)
            at = number.endIndex
        }
        return numbers
    }
}
