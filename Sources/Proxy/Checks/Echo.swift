// Echo: encodes an ICMP echo request and recognizes its reply. Pure. Used by "icmp" health checks and the gateway
// probe.
//
// A reply repeats the request's identifier, sequence number and data (RFC 792; RFC 4443, 4.1 and 4.2). The data is a
// random token, so only a recipient of the request can reply, and neither a duplicate nor a reply to another process
// matches.

/// The parameters that all echo requests of one socket share.
public struct EchoForm: Equatable, Sendable {
    public let isIPv6: Bool
    /// A raw IPv4 socket also receives the IP header, and leaves the checksum to us.
    public let isRaw: Bool
    public let identifier: UInt16

    public init(isIPv6: Bool, isRaw: Bool, identifier: UInt16) {
        self.isIPv6 = isIPv6
        self.isRaw = isRaw
        self.identifier = identifier
    }
}

public struct Echo: Equatable, Sendable {
    /// The length of `bytes`.
    public static let byteCount = 16

    public let form: EchoForm
    public let sequence: UInt16
    public let token: UInt64

    /// - Parameter token: must be unpredictable, so use a random value for each request.
    public init(_ form: EchoForm, sequence: UInt16, token: UInt64) {
        self.form = form
        self.sequence = sequence
        self.token = token
    }

    /// The encoded request.
    public var bytes: [UInt8] {
        var bytes: [UInt8] = [form.isIPv6 ? 128 : 8, 0, 0, 0]
        bytes.append(contentsOf: repeated)
        // The kernel computes the checksum for ping sockets, and for ICMPv6, where it covers the addresses.
        guard form.isRaw, !form.isIPv6 else { return bytes }
        bytes.replaceSubrange(2..<4, with: InternetChecksum.of(bytes).bytes)
        return bytes
    }

    /// Whether a datagram, as read from the socket, is the reply to this request.
    public func isAnswered(by datagram: [UInt8]) -> Bool {
        var message = datagram[...]
        if form.isRaw, !form.isIPv6 {
            guard let first = message.first, first >> 4 == 4, first & 0x0f >= 5 else { return false }
            message = message.dropFirst(4 &* Int(truncatingIfNeeded: first & 0x0f))
            // Raw sockets get a datagram before the kernel has verified its ICMP checksum.
            guard InternetChecksum.of(Array(message)) == 0 else { return false }
        }
        return message.prefix(2) == [form.isIPv6 ? 129 : 0, 0] && message.dropFirst(4) == repeated[...]
    }

    /// The bytes that the reply must repeat: everything after the checksum.
    private var repeated: [UInt8] {
        [form.identifier.bytes, sequence.bytes, token.bytes].flatMap(\.self)
    }
}

extension FixedWidthInteger {
    /// The big-endian bytes of the number.
    fileprivate var bytes: [UInt8] {
        stride(from: Self.bitWidth - 8, through: 0, by: -8).map { UInt8(truncatingIfNeeded: self >> $0) }
    }
}
