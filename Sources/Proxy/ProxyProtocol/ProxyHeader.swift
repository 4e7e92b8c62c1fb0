// ProxyHeader: parses the PROXY protocol header in which a proxy in front of Triad passes on the client's address.
// Pure.
//
// Versions 1 and 2 are supported (Willy Tarreau, "The PROXY protocol", 2020). The header is read once, at the start of
// a connection, and only from configured sources, because its sender can claim any address. Parsing is strict. Version
// 1 needs single spaces and canonical decimal numbers. Version 2 needs a known version, command and family, a length
// that covers the addresses, and well-formed extensions (TLVs). The only extension used is PP2_TYPE_SSL, which says
// whether the client used TLS.
//
// A header without client addresses (LOCAL, UNKNOWN, Unix sockets, datagrams) leaves the connection's own addresses in
// effect.

/// A complete header.
struct ProxyHeader: BitwiseCopyable, Equatable {
    struct Addresses: BitwiseCopyable, Equatable {
        /// The client.
        let source: SocketAddress
        /// The address that the client connected to.
        let destination: SocketAddress
    }

    /// The length of the header. The payload follows it.
    let count: Int
    /// nil if the connection is the sender's own, such as a health check.
    let addresses: Addresses?
    /// The client came over TLS.
    var isSecure = false

    enum Outcome: Equatable {
        case needMore
        case complete(ProxyHeader)
        case malformed
    }

    /// The longest version 1 line, including CR LF.
    static let textBytesMax = 107
    /// The longest version 2 header accepted: more than the known extensions need, and less than the smallest buffer.
    static let binaryBytesMax = 2_048

    /// `\r\n\r\n\0\r\nQUIT\n`: no request of a protocol in use begins so.
    static let signature: [UInt8] = [13, 10, 13, 10, 0, 13, 10, 0x51, 0x55, 0x49, 0x54, 10]
    static let textStart: [UInt8] = [0x50, 0x52, 0x4f, 0x58, 0x59, 0x20]

    /// - Parameter bytes: the connection's bytes from the first on.
    static func parse(_ bytes: Span<UInt8>) -> Outcome {
        if bytes.isEmpty { return .needMore }
        let start = bytes[0] == signature[0] ? signature : textStart
        // Reject at the first wrong byte, rather than wait for more of something that isn't a header.
        for index in 0..<min(start.count, bytes.count) where bytes[index] != start[index] { return .malformed }
        guard bytes.count >= start.count else { return .needMore }
        return start.count == signature.count ? binary(bytes) : text(bytes)
    }

    // MARK: version 1

    private static func text(_ bytes: Span<UInt8>) -> Outcome {
        var end = textStart.count
        while end < bytes.count, end < textBytesMax - 1, bytes[end] >= 0x20, bytes[end] < 0x7f { end += 1 }
        guard end < bytes.count else { return .needMore }
        guard end < textBytesMax - 1, bytes[end] == Bytes.cr else { return .malformed }
        guard end + 1 < bytes.count else { return .needMore }
        guard bytes[end + 1] == Bytes.lf else { return .malformed }

        var line = ProxyLine(at: textStart.count, end: end)
        let family = line.word(bytes)
        if matches(bytes, family, "UNKNOWN") { return .complete(ProxyHeader(count: end + 2, addresses: nil)) }
        let isIPv6 = matches(bytes, family, "TCP6")
        guard isIPv6 || matches(bytes, family, "TCP4") else { return .malformed }
        let words = (line.word(bytes), line.word(bytes), line.word(bytes), line.word(bytes))
        guard line.isDone,
            var from = isIPv6 ? AddressText.ipv6(bytes, words.0) : AddressText.ipv4(bytes, words.0),
            var to = isIPv6 ? AddressText.ipv6(bytes, words.1) : AddressText.ipv4(bytes, words.1),
            let fromPort = port(bytes, words.2), let toPort = port(bytes, words.3)
        else { return .malformed }
        from.port = fromPort
        to.port = toPort
        return .complete(ProxyHeader(count: end + 2, addresses: Addresses(source: from, destination: to)))
    }

    /// Parses a decimal port without leading zeros.
    private static func port(_ bytes: Span<UInt8>, _ range: Range<Int>) -> UInt16? {
        guard 1...5 ~= range.count, range.count == 1 || bytes[range.lowerBound] != UInt8(ascii: "0") else { return nil }
        var value = 0
        for index in range {
            guard Bytes.isDigit(bytes[index]) else { return nil }
            value = value *| 10 + Int(clamping: bytes[index] - 0x30)
        }
        return UInt16(exactly: value)
    }

    private static func matches(_ bytes: Span<UInt8>, _ range: Range<Int>, _ text: StaticString) -> Bool {
        guard range.count == text.utf8CodeUnitCount else { return false }
        return text.withUTF8Buffer { text in
            for index in 0..<range.count where bytes[range.lowerBound +| index] != text[index] { return false }
            return true
        }
    }

    // MARK: version 2

    private static func binary(_ bytes: Span<UInt8>) -> Outcome {
        // Validate the version and command, the family and the length, each as soon as it arrives.
        let at = signature.count
        guard bytes.count > at else { return .needMore }
        let command = bytes[at]
        guard command == 0x20 || command == 0x21 else { return .malformed }
        guard bytes.count > at + 1 else { return .needMore }
        let family = bytes[at + 1]
        guard family >> 4 <= 3, family & 0xf <= 2 else { return .malformed }
        guard bytes.count > at + 3 else { return .needMore }
        let count = at + 4 +| number(bytes, at + 2, 2)
        guard count <= binaryBytesMax else { return .malformed }
        guard bytes.count >= count else { return .needMore }
        // The addresses of a LOCAL header must be ignored.
        if command == 0x20 { return .complete(ProxyHeader(count: count, addresses: nil)) }

        let first = at + 4
        let addressBytes = [0, 12, 36, 216][Int(clamping: family >> 4)]
        guard first +| addressBytes <= count else { return .malformed }
        var isSecure = false
        if addressBytes > 0, !readExtensions(bytes, first +| addressBytes..<count, &isSecure) { return .malformed }
        guard family == 0x11 || family == 0x21 else {
            return .complete(ProxyHeader(count: count, addresses: nil, isSecure: isSecure))
        }
        let isIPv6 = family == 0x21
        let (width, both) = isIPv6 ? (16, 32) : (4, 8)
        let addresses = Addresses(
            source: address(bytes, first, port: first +| both, isIPv6),
            destination: address(bytes, first +| width, port: first +| both + 2, isIPv6))
        return .complete(ProxyHeader(count: count, addresses: addresses, isSecure: isSecure))
    }

    private static func address(_ bytes: Span<UInt8>, _ at: Int, port: Int, _ isIPv6: Bool) -> SocketAddress {
        let port: UInt16 = number(bytes, port, 2)
        if isIPv6 { return plain(number(bytes, at, 8), number(bytes, at + 8, 8), port) }
        return SocketAddress(high: number(bytes, at, 4) << 32, low: 0, port: port, isIPv6: false)
    }

    /// Reads a big-endian number of `width` bytes.
    private static func number<Number: FixedWidthInteger>(_ bytes: Span<UInt8>, _ at: Int, _ width: Int) -> Number {
        (0..<width).reduce(0) { $0 << 8 | Number(truncatingIfNeeded: bytes[at +| $1]) }
    }

    private static let typeOfTLS: UInt8 = 0x20
    private static let clientUsesTLS: UInt8 = 1

    /// Parses the TLVs. Returns false unless they fill the range exactly.
    private static func readExtensions(_ bytes: Span<UInt8>, _ range: Range<Int>, _ isSecure: inout Bool) -> Bool {
        var at = range.lowerBound
        while at < range.upperBound {
            guard at + 3 <= range.upperBound else { return false }
            let end = at + 3 +| number(bytes, at + 1, 2)
            guard end <= range.upperBound else { return false }
            // One byte of flags, then whether the client's certificate was verified, then more extensions.
            if bytes[at] == typeOfTLS, end > at + 3 { isSecure = bytes[at + 3] & clientUsesTLS != 0 }
            at = end
        }
        return true
    }

    /// Converts an IPv4-mapped address (::ffff:a.b.c.d) to IPv4, as for accepted connections.
    private static func plain(_ high: UInt64, _ low: UInt64, _ port: UInt16) -> SocketAddress {
        let isMapped = high == 0 && low >> 32 == 0xffff
        return isMapped
            ? SocketAddress(high: low << 32, low: 0, port: port, isIPv6: false)
            : SocketAddress(high: high, low: low, port: port, isIPv6: true)
    }
}

/// Splits a line into words that are separated by exactly one space.
private struct ProxyLine {
    var at: Int
    let end: Int
    /// Whether all words have been read and nothing follows the last.
    var isDone: Bool { at == end + 1 }

    /// The next word; empty when there is none, or more than one space before it.
    mutating func word(_ bytes: Span<UInt8>) -> Range<Int> {
        guard at <= end else { return end..<end }
        let start = at
        while at < end, bytes[at] != 0x20 { at += 1 }
        defer { at += 1 }
        return start..<at
    }
}
