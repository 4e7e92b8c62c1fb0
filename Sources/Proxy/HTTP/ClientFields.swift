// ClientFields: recognizes the headers that tell servers a client's address, certificate and scheme. Pure.
//
// Servers trust these fields, so only Triad and its trusted proxies may write them, as headers or trailers. Many
// applications turn a field name into a variable name (CGI, WSGI, PHP), which makes `X_Real.IP` equal to `X-Real-IP`.
// Names are compared in that folded form.

enum ClientFields {
    static let realIP: StaticString = "x-real-ip"
    /// Prefixes of such names. `Forwarded` is a single name, not a prefix.
    static let forwarded: StaticString = "x-forwarded-"
    static let certificate: StaticString = "x-client-cert-"

    /// Folds a byte: letters to lower case, digits unchanged, and everything else to `-`.
    @inline(__always) static func folded(_ byte: UInt8) -> UInt8 {
        let lower = byte | 0x20
        if lower >= UInt8(ascii: "a"), lower <= UInt8(ascii: "z") { return lower }
        return Bytes.isDigit(byte) ? byte : UInt8(ascii: "-")
    }

    /// Whether a folded name begins with `literal`.
    /// - Parameter literal: in lower case, with `-`.
    static func begins(_ bytes: Span<UInt8>, _ range: Range<Int>, _ literal: StaticString) -> Bool {
        guard range.count >= literal.utf8CodeUnitCount else { return false }
        return literal.withUTF8Buffer { letters in
            var at = range.lowerBound
            for letter in letters {
                if folded(bytes[at]) != letter { return false }
                at += 1
            }
            return true
        }
    }

    /// Classifies a name that has one of the prefixes; nil for any other name.
    @inline(__always) static func name(_ bytes: Span<UInt8>, _ range: Range<Int>) -> FieldName? {
        bytes[range.lowerBound] | 0x20 == UInt8(ascii: "x") ? nameWithX(bytes, range) : nil
    }

    private static func nameWithX(_ bytes: Span<UInt8>, _ range: Range<Int>) -> FieldName? {
        @inline(__always) func isName(_ literal: StaticString) -> Bool { Bytes.equal(bytes, range, literal) }
        if isName("x-forwarded-for") { return .xForwardedFor }
        if isName("x-forwarded-proto") { return .xForwardedProto }
        if isName("x-forwarded-host") { return .xForwardedHost }
        let isCertificate = begins(bytes, range, certificate)
        guard isCertificate || begins(bytes, range, forwarded) else { return nil }
        // A name with another separator than `-` is never forwarded.
        for at in range where bytes[at] != UInt8(ascii: "-") && folded(bytes[at]) == UInt8(ascii: "-") { return .hop }
        let isOwn =
            isName("x-client-cert-subject") || isName("x-client-cert-fingerprint") || isName("x-client-cert-der")
        return isOwn ? .hop : .clientOther
    }
}
