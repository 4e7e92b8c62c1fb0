// TLSSettings: what a side of TLS is told, and the size of everything that a peer could make grow. Plain values.

/// The versions that are spoken: older ones are broken (RFC 8996).
public enum TLSVersion: Int32, BitwiseCopyable, Comparable, Sendable, CustomStringConvertible {
    case v12 = 0x303
    case v13 = 0x304

    public static func < (left: TLSVersion, right: TLSVersion) -> Bool { left.rawValue < right.rawValue }

    /// As other proxies log it.
    public var description: String { self == .v12 ? "TLSv1.2" : "TLSv1.3" }
}

/// What clients meet: certificates, and what is asked of them.
public struct TLSServerSettings: Sendable, Equatable {
    /// Each client gets one for the name that it asks for: of a kind of key that it can use, the first in this order.
    public var certificates: [TLSCertificate]
    /// For clients that name a host that no certificate has; one for each kind of key. Empty: they are refused.
    public var defaultCertificates: [TLSCertificate] = []
    /// Clients that name no host are refused, too; otherwise they get the default certificate, or else that of `firstHost`.
    public var refusesUnnamed = false
    /// nil: the first certificate's.
    public var firstHost: String?
    /// Is told for which hosts clients ask.
    public var askedNames: TLSAskedNames?
    public var versionMin = TLSVersion.v12
    /// Protocols to choose from (ALPN, RFC 7301), the best first: `h2`, `http/1.1`, `http/1.0`. A client that offers others only
    /// is refused. Empty: what clients offer is ignored.
    public var protocols: [String] = []
    public var clientCertificates = ClientCertificates.ignored
    /// What clients resume their sessions by; nil: every connection pays for a whole handshake.
    public var tickets: TLSTicketRing?
    /// What authorities are shown that ask whether a name leads here.
    public var challenges: TLSChallenges?
    /// After the handshake records are sealed and opened here where that is possible: an idle client costs less memory, and a
    /// request less time (TLSSession+Records).
    public var hasOwnRecords = false

    /// Whether clients show certificates, and who must have issued them.
    public enum ClientCertificates: Sendable, Equatable {
        case ignored
        /// A client may have none, but not a bad one.
        case optional(CABundle)
        case required(CABundle)
    }

    public init(certificates: [TLSCertificate]) { self.certificates = certificates }
}

/// How servers are connected to.
public struct TLSClientSettings: Sendable, Equatable {
    /// Whose certificates are good.
    public enum Trust: Sendable, Equatable {
        /// The authorities that this machine trusts.
        case system
        case authorities(CABundle)
        /// Anyone's: the connection is encrypted, and whoever stands between may read it.
        case anyone
    }

    public var trust = Trust.system
    /// The host name or address that a server's certificate must have; nil: the server's own name, or the address that is connected to.
    /// A host name is sent to it, too (SNI).
    public var name: String?
    /// For servers that ask for one.
    public var certificate: TLSCertificate?
    public var versionMin = TLSVersion.v12
    /// What to offer (ALPN), the best first. Empty: nothing.
    public var protocols: [String] = []

    public init(name: String? = nil) { self.name = name }
}

/// What a server is called, where that isn't its address.
public struct ServerNames: Sendable, Equatable {
    public var host: String?
    /// What its certificate has to name in place of that, and of `TLSClientSettings.name`.
    public var certificate: String?

    public init(host: String? = nil, certificate: String? = nil) { (self.host, self.certificate) = (host, certificate) }
}

/// What a peer can use at most. The time that it may take is the caller's to limit.
enum TLSLimits {
    /// Received before a handshake is complete: hello, certificates, signatures.
    static let handshakeBytesMax = 64 << 10
    /// Of them, the first message. With today's keys and a ticket it has 2 KB.
    static let helloBytesMax = 16 << 10
    /// Steps that OpenSSL takes after the handshake for what isn't data (a ticket is one, a key update with its answer five), and
    /// one more for each MiB that came. Honest peers renew their keys after many GB.
    static let stepsMax = 64
    /// Records that one `receive` opens. A peer may put a single byte into each.
    static let recordsPerReceiveMax = 256
    /// What is sealed before it is offered to the socket. One that takes less gets a record at a time from then on: what it
    /// doesn't take has to be kept.
    static let sendBytesMax = 64 << 10
    static let recordBytesMax = 16 << 10
    /// Ciphertext that waits for a peer that reads nothing.
    static let unsentBytesMax = 256 << 10
    /// A file with certificates or a key.
    static let fileBytesMax = 4 << 20
    /// How long a ticket is good for, in seconds. Its key may be gone earlier.
    static let ticketSeconds = 7_200
    /// Servers whose sessions one `TLSClient` keeps.
    static let keptSessionsMax = 4_096
}
