// ProxyHeader+Writing: writes the PROXY protocol header that gives a server the client's address. Pure except for the
// buffer.
// Version 1 is a line of text, version 2 is binary (Willy Tarreau, "The PROXY protocol", 2020, 2.1 and 2.2).

/// Which PROXY header a backend's servers get on every connection.
public enum ProxyVersion: String, Sendable, CaseIterable, BitwiseCopyable {
    case v1, v2
    /// Version 2 with the extensions that describe the client's TLS connection.
    case v2WithTLS = "v2-ssl"

    /// The header for Triad's own connections, such as health checks. It carries no client address.
    var ownGreeting: [UInt8] {
        switch self {
        case .v1: Array("PROXY UNKNOWN\r\n".utf8)
        case .v2, .v2WithTLS: ProxyHeader.signature + [0x20, 0, 0, 0]
        }
    }
}

extension ProxyHeader {
    /// The maximum length of a written header for a client without a TLS session on this node.
    static let writtenBytesMax = textBytesMax

    static func append(
        _ version: ProxyVersion, _ addresses: Addresses, _ pool: borrowing BufferPool, to writer: inout HeadWriter
    ) {
        var source = addresses.source
        var destination = addresses.destination
        // Both addresses must have the same family.
        if source.isIPv6 != destination.isIPv6 {
            source = source.asIPv6
            destination = destination.asIPv6
        }
        switch version {
        case .v1:
            writer.append(pool, source.isIPv6 ? "PROXY TCP6 " : "PROXY TCP4 ")
            writer.append(pool, source)
            writer.append(pool, " ")
            writer.append(pool, destination)
            writer.append(pool, " ")
            writer.append(pool, decimal: source.port)
            writer.append(pool, " ")
            writer.append(pool, decimal: destination.port)
            writer.append(pool, "\r\n")
        case .v2, .v2WithTLS:
            writer.append(pool, "\r\n\r\n\0\r\nQUIT\n")
            writer.append(pool, byte: 0x21)
            writer.append(pool, byte: source.isIPv6 ? 0x21 : 0x11)
            writer.append(pool, number: source.isIPv6 ? 36 : 12, bytes: 2)
            writer.append(pool, binary: source)
            writer.append(pool, binary: destination)
            writer.append(pool, number: UInt64(source.port), bytes: 2)
            writer.append(pool, number: UInt64(destination.port), bytes: 2)
        }
    }

    /// Adds the TLS extensions (2.2.5) to the version 2 header that begins at `start` and has just been written.
    /// - Parameters:
    ///   - isSecure: the client uses TLS, to this node or to a proxy in front of it.
    ///   - commonName: from the client's verified certificate; nil if it presented none.
    static func appendTLS(
        isSecure: Bool, _ session: TLSSession?, commonName: ContiguousArray<UInt8>?, _ pool: borrowing BufferPool,
        to writer: inout HeadWriter, from start: Int
    ) {
        let ssl = writer.beginExtension(pool, Extension.ssl)
        var flags: UInt8 = isSecure ? 1 : 0
        // The certificate belongs to the session (4). It was sent on this connection (2) unless the session is resumed.
        if commonName != nil { flags |= session?.isResumed == true ? 4 : 6 }
        writer.append(pool, byte: flags)
        // Zero means that the client has a verified certificate.
        writer.append(pool, number: commonName == nil ? 1 : 0, bytes: 4)
        if let session {
            writer.append(pool, Extension.version, session.version == .v12 ? "TLSv1.2" : "TLSv1.3")
            writer.append(pool, Extension.cipher, TLSCipher.name(session.cipherNumber))
        }
        if let commonName, 1...nameBytesMax ~= commonName.count {
            let name = writer.beginExtension(pool, Extension.commonName)
            writer.append(pool, commonName)
            writer.setLength(pool, before: name)
        }
        writer.setLength(pool, before: ssl)
        session?.withServerName { name in
            guard 1...nameBytesMax ~= name.count else { return }
            let authority = writer.beginExtension(pool, Extension.authority)
            for at in name.indices { writer.append(pool, byte: name[at]) }
            writer.setLength(pool, before: authority)
        }
        // The header's own length ends its 16 fixed bytes.
        writer.setLength(pool, before: start + 16)
    }

    /// A longer name is omitted, because a part of it could identify someone else.
    private static var nameBytesMax: Int { 256 }

    private enum Extension {
        static let authority: UInt8 = 0x02
        static let ssl: UInt8 = 0x20
        static let version: UInt8 = 0x21
        static let commonName: UInt8 = 0x22
        static let cipher: UInt8 = 0x23
    }
}

extension SocketAddress {
    /// An IPv4 address as `::ffff:a.b.c.d` (RFC 4291, 2.5.5.2).
    fileprivate var asIPv6: SocketAddress {
        isIPv6 ? self : SocketAddress(high: 0, low: 0xffff << 32 | high >> 32, port: port, isIPv6: true)
    }
}

extension HeadWriter {
    /// Writes an extension's type and room for its length. Returns the offset of its value.
    fileprivate mutating func beginExtension(_ pool: borrowing BufferPool, _ type: UInt8) -> Int {
        append(pool, byte: type)
        append(pool, number: 0, bytes: 2)
        return at
    }

    /// Stores the number of bytes written from `start` on in the two bytes before it.
    fileprivate func setLength(_ pool: borrowing BufferPool, before start: Int) {
        guard !overflowed else { return }
        pool.store(UInt8(truncatingIfNeeded: (at - start) >> 8), buffer, start - 2)
        pool.store(UInt8(truncatingIfNeeded: at - start), buffer, start - 1)
    }

    fileprivate mutating func append(_ pool: borrowing BufferPool, _ type: UInt8, _ text: StaticString) {
        let value = beginExtension(pool, type)
        append(pool, text)
        setLength(pool, before: value)
    }

    fileprivate mutating func append(_ pool: borrowing BufferPool, number: UInt64, bytes: Int) {
        for position in (0..<bytes).reversed() { append(pool, byte: UInt8(number >> UInt64(8 * position) & 0xff)) }
    }

    fileprivate mutating func append(_ pool: borrowing BufferPool, binary address: SocketAddress) {
        if address.isIPv6 {
            append(pool, number: address.high, bytes: 8)
            append(pool, number: address.low, bytes: 8)
        } else {
            append(pool, number: address.high >> 32, bytes: 4)
        }
    }

    fileprivate mutating func append(_ pool: borrowing BufferPool, decimal port: UInt16) {
        var divisor: UInt16 = 10_000
        while divisor > 1, port < divisor { divisor /= 10 }
        while divisor > 0 {
            append(pool, byte: UInt8(port / divisor % 10) + 0x30)
            divisor /= 10
        }
    }
}
