// Forwarding: determines a request's client address from trusted proxies, and which forwarding headers servers get.
// Pure. RFC 7239 (Forwarded); X-Forwarded-For, -Proto and -Host by convention.
//
// A client can forge these headers, so they are removed and rewritten unless a trusted proxy wrote them. In that case
// they are kept and extended, and the client is the rightmost untrusted address in them. A proxy that writes one of the
// headers passes the others on as its own client sent them, so each is trusted separately (`ProxyFields`).

/// Which fields tell servers about the client.
public enum ForwardedStyle: String, Sendable, BitwiseCopyable, CaseIterable {
    /// X-Forwarded-For, X-Forwarded-Proto and X-Forwarded-Host.
    case x = "x-forwarded"
    /// Forwarded.
    case rfc7239 = "forwarded"
    case both
    case none = "off"

    @inline(__always) var writesX: Bool { self == .x || self == .both }
    @inline(__always) var writesForwarded: Bool { self == .rfc7239 || self == .both }
}

/// The forwarding headers that a proxy in front writes itself. All others come from its clients.
public struct ProxyFields: OptionSet, Sendable, BitwiseCopyable {
    public let rawValue: UInt8

    public init(rawValue: UInt8) { self.rawValue = rawValue }

    public static let xFor = ProxyFields(rawValue: 1)
    public static let xProto = ProxyFields(rawValue: 2)
    public static let xHost = ProxyFields(rawValue: 4)
    public static let forwarded = ProxyFields(rawValue: 8)
    /// X-Forwarded-Port and the like.
    public static let others = ProxyFields(rawValue: 16)
    public static let realIP = ProxyFields(rawValue: 32)

    /// Infers from a request which headers its proxy wrote.
    /// - Parameters:
    ///   - found: which of X-Forwarded-For and Forwarded the request has.
    ///   - host: the value of the Host header.
    init(of found: ProxyFields, style: ForwardedStyle, _ bytes: Span<UInt8>, host: Range<Int>) {
        self = [.xFor, .xProto, .others, .forwarded, .realIP]
        // A proxy writes only one of the two. Assume that it is the one that the frontend is configured to read.
        if found == [.xFor, .forwarded] { remove(style == .rfc7239 ? .xFor : .forwarded) }
        // A fully qualified Host is the name that the client requested. Otherwise the proxy replaced it with Triad's
        // address, and may have saved the original in X-Forwarded-Host.
        if !Self.isFullName(bytes, RouteTable.name(bytes, host)) { insert(.xHost) }
    }

    /// A name with a dot in it, not an address.
    private static func isFullName(_ bytes: Span<UInt8>, _ name: Range<Int>) -> Bool {
        guard let last = name.last, !Bytes.isDigit(bytes[last]) else { return false }
        for at in name where bytes[at] == UInt8(ascii: ".") { return true }
        return false
    }
}

/// Response headers that are hidden from clients.
public struct HiddenFields: OptionSet, Sendable, BitwiseCopyable {
    public let rawValue: UInt8

    public init(rawValue: UInt8) { self.rawValue = rawValue }

    public static let server = HiddenFields(rawValue: 1)
    public static let poweredBy = HiddenFields(rawValue: 2)
    public static let via = HiddenFields(rawValue: 4)
    public static let all: HiddenFields = [.server, .poweredBy, .via]
}

/// How forwarding headers are handled on one client connection.
struct FieldPolicy: BitwiseCopyable {
    var style = ForwardedStyle.x
    /// The connection comes from a trusted proxy.
    var trustsPeer = false
    /// A trusted proxy sent a PROXY header. Its scheme and host headers are trusted, and the client's address comes
    /// from the PROXY header.
    var trustsSender = false
    /// The forwarding headers that are trusted for this request.
    var believed: ProxyFields = []
    /// Rules test the connection's address, whichever client a trusted proxy names.
    var rulesTestPeer = false
    /// The client came over TLS, as far as the connection or the configuration says.
    var isSecure = false
    /// Write a new X-Request-Id, because the request has no acceptable one.
    var writesID = false

    /// Sets `believed` for a request from a trusted proxy, and returns the client that the proxy names.
    /// - Parameter written: the fields that the proxy writes itself, if the configuration lists them.
    @inline(__always) mutating func believe(
        _ bytes: Span<UInt8>, _ head: RequestHead, _ fields: FieldTable, peer: SocketAddress, written: ProxyFields?,
        isTrusted: (SocketAddress) -> Bool
    ) -> SocketAddress {
        let readsForwarded = style == .rfc7239
        var chain = ForwardedChain()
        var found: ProxyFields = []
        for index in 0..<fields.count {
            let field = fields[index]
            if field.name == .forwarded {
                found.insert(.forwarded)
                if readsForwarded { chain.addForwarded(bytes, field.value, isTrusted: isTrusted) }
            } else if field.name == .xForwardedFor {
                found.insert(.xFor)
                if !readsForwarded { chain.addX(bytes, field.value, isTrusted: isTrusted) }
            }
        }
        believed =
            written
            ?? ProxyFields(of: found, style: style, bytes, host: head.authority.isEmpty ? head.host : head.authority)
        if trustsPeer { return chain.client ?? peer }
        // The PROXY header supplies the address, and its sender passes on the addresses that the client claims.
        believed.subtract([.xFor, .forwarded, .realIP])
        return peer
    }

    /// Whether the client came over TLS, according to a trusted proxy or else to the connection.
    @inline(__always) func isClientSecure(_ bytes: Span<UInt8>, _ fields: FieldTable) -> Bool {
        guard believed.contains(.xProto) else { return isSecure }
        for index in 0..<fields.count where fields[index].name == .xForwardedProto && fields.isLast(index) {
            return Bytes.equal(bytes, fields[index].value, "https")
        }
        return isSecure
    }
}

/// Reads the addresses that a request came through, from the field's first line to its last.
struct ForwardedChain {
    /// The rightmost address that isn't trusted; when all are, the leftmost. nil: there is none.
    private(set) var client: SocketAddress?

    /// Stands for an unparsable address. It is in no network, so it is never trusted.
    static let unknown = SocketAddress(high: 0, low: 0, port: 0, isIPv6: false)

    /// Adds the next address. nil stands for any other value (`unknown`, an obfuscated name), and invalidates all
    /// addresses to its left.
    private mutating func add(_ address: SocketAddress?, isTrusted: (SocketAddress) -> Bool) {
        guard let address else {
            client = Self.unknown
            return
        }
        if client == nil || !isTrusted(address) { client = address }
    }

    /// A line of X-Forwarded-For: a list of addresses, perhaps with ports.
    mutating func addX(_ bytes: Span<UInt8>, _ value: Range<Int>, isTrusted: (SocketAddress) -> Bool) {
        var cursor = value.lowerBound
        while let element = Bytes.nextElement(bytes, &cursor, value.upperBound) {
            add(AddressText.parse(bytes, element), isTrusted: isTrusted)
        }
    }

    /// A line of Forwarded: a list of `for=192.0.2.60;proto=http`.
    mutating func addForwarded(_ bytes: Span<UInt8>, _ value: Range<Int>, isTrusted: (SocketAddress) -> Bool) {
        var address: SocketAddress?
        var at = value.lowerBound
        while at < value.upperBound {
            // One pair: up to `;` or `,` outside of quotes.
            let start = at
            var equals = -1
            var isQuoted = false
            while at < value.upperBound {
                let byte = bytes[at]
                if isQuoted, byte == UInt8(ascii: "\\") {
                    at += 1
                } else if byte == UInt8(ascii: "\"") {
                    isQuoted.toggle()
                } else if !isQuoted, byte == UInt8(ascii: ";") || byte == Bytes.comma {
                    break
                } else if equals < 0, byte == UInt8(ascii: "=") {
                    equals = at
                }
                at += 1
            }
            at = min(at, value.upperBound)
            if isQuoted {
                client = Self.unknown
                return
            }
            if equals >= 0, Bytes.equal(bytes, Bytes.trimmed(bytes, start..<equals), "for") {
                address = AddressText.parse(bytes, Self.unquoted(bytes, Bytes.trimmed(bytes, equals + 1..<at)))
            }
            let isEnd = at == value.upperBound || bytes[at] == Bytes.comma
            if isEnd {
                if !Bytes.trimmed(bytes, start..<at).isEmpty { add(address, isTrusted: isTrusted) }
                address = nil
            }
            at += 1
        }
    }

    private static func unquoted(_ bytes: Span<UInt8>, _ range: Range<Int>) -> Range<Int> {
        let quote = UInt8(ascii: "\"")
        let isQuoted = range.count >= 2 && bytes[range.lowerBound] == quote && bytes[range.upperBound - 1] == quote
        return isQuoted ? range.lowerBound + 1..<range.upperBound - 1 : range
    }
}
