// TLSSettings: the settings of TLS servers and clients, and limits on everything that a peer could make grow. Plain
// values.

/// The supported versions. Older ones are insecure (RFC 8996).
public enum TLSVersion: Int32, BitwiseCopyable, Comparable, Sendable, CustomStringConvertible {
    case v12 = 0x303
    case v13 = 0x304

    public static func < (left: TLSVersion, right: TLSVersion) -> Bool { left.rawValue < right.rawValue }

    /// The spelling that other proxies use in logs.
    public var description: String { self == .v12 ? "TLSv1.2" : "TLSv1.3" }
}

/// Cipher suites in order of preference, by OpenSSL's names. The defaults are all that Triad supports.
public struct TLSCiphers: Sendable, Equatable {
    /// Only ECDHE, for forward secrecy, with authenticated encryption.
    public var v12 = [
        "ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-RSA-AES128-GCM-SHA256", "ECDHE-ECDSA-AES256-GCM-SHA384",
        "ECDHE-RSA-AES256-GCM-SHA384", "ECDHE-ECDSA-CHACHA20-POLY1305", "ECDHE-RSA-CHACHA20-POLY1305",
    ]
    public var v13 = ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"]

    public init() {}
}

/// A frontend's TLS settings: its certificates and what it requires of clients.
public struct TLSServerSettings: Sendable, Equatable {
    /// A client gets the first certificate that matches its server name and has a key type that it supports.
    public var certificates: [TLSCertificate]
    /// For server names that no certificate matches, one per key type. If empty, such clients are refused.
    public var defaultCertificates: [TLSCertificate] = []
    /// Refuse clients without SNI. Otherwise they get the default certificate, or else that of `firstHost`.
    public var refusesUnnamed = false
    /// The host whose certificate clients without SNI get; nil: the first certificate.
    public var firstHost: String?
    /// Records the server names that clients request.
    public var askedNames: TLSAskedNames?
    public var versionMin = TLSVersion.v12
    public var ciphers = TLSCiphers()
    /// ALPN protocols (RFC 7301) in order of preference: `h2`, `http/1.1`, `http/1.0`. A client that offers only others
    /// is refused. If empty, the client's offer is ignored.
    public var protocols: [String] = []
    public var clientCertificates = ClientCertificates.ignored
    /// HTTP servers get the client's whole certificate, besides its subject and fingerprint.
    public var forwardsCertificate = false
    /// The session ticket keys; nil: every connection needs a full handshake.
    public var tickets: TLSTicketRing?
    /// The certificates for tls-alpn-01 challenges.
    public var challenges: TLSChallenges?

    /// Whether clients must present certificates, and which CAs must have issued them.
    public enum ClientCertificates: Sendable, Equatable {
        case ignored
        /// A client may present no certificate, but not an invalid one.
        case optional(CABundle)
        case required(CABundle)

        public var caBundle: CABundle? {
            switch self {
            case .ignored: nil
            case .optional(let caBundle), .required(let caBundle): caBundle
            }
        }
    }

    public init(certificates: [TLSCertificate]) { self.certificates = certificates }
}

/// The TLS settings for connections to backend servers.
public struct TLSClientSettings: Sendable, Equatable {
    /// Which server certificates are accepted.
    public enum Trust: Sendable, Equatable {
        /// Certificates from the CAs in the system's trust store.
        case system
        case bundle(CABundle)
        /// Any certificate: the connection is encrypted, but open to a man in the middle.
        case anyone
    }

    public var trust = Trust.system
    /// The host name or address that a server's certificate must have; nil: the server's own name, or else its address.
    /// A host name is also sent as SNI.
    public var name: String?
    /// The client certificate, for servers that request one.
    public var certificate: TLSCertificate?
    public var versionMin = TLSVersion.v12
    /// The ALPN protocols to offer, in order of preference. If empty, ALPN isn't used.
    public var protocols: [String] = []

    /// Keeps the context that `prepare` has built, so that no worker has to. It is no setting, and isn't compared.
    private var prepared = Prepared()

    private struct Prepared: Sendable, Equatable {
        var context: TLSClientTemplate?

        static func == (_: Prepared, _: Prepared) -> Bool { true }
    }

    public init(name: String? = nil) { self.name = name }

    /// Loads the CAs and the certificate, unless other settings have.
    public mutating func prepare() throws(TLSError) { prepared.context = try TLSClient(self).context }
}

/// The secret of one relay port.
public struct RelayKey: Sendable, Equatable, BitwiseCopyable {
    public var high: UInt64
    public var low: UInt64

    public init(high: UInt64, low: UInt64) { (self.high, self.low) = (high, low) }
}

/// What identifies a backend server besides its address.
public struct ServerNames: Sendable, Equatable {
    public var host: String?
    /// The name that its certificate must have. Overrides `host` and `TLSClientSettings.name`.
    public var certificate: String?
    /// The server is behind a relay, and each connection begins with a `RelayHandshake`.
    public var relayKey: RelayKey?

    public init(host: String? = nil, certificate: String? = nil, relayKey: RelayKey? = nil) {
        (self.host, self.certificate, self.relayKey) = (host, certificate, relayKey)
    }
}

/// Limits on the resources that a peer can use. The caller enforces timeouts.
enum TLSLimits {
    /// Received before a handshake is complete: hello, certificates, signatures.
    static let handshakeBytesMax = 64 << 10
    /// The size of the first handshake message. A typical ClientHello with a ticket has 2 KB.
    static let helloBytesMax = 16 << 10
    /// OpenSSL state transitions allowed after the handshake for messages other than data, plus one for each MiB
    /// received. A ticket takes one, a key update with its reply five. Normal peers update keys only after many GB.
    static let stepsMax = 64
    /// Records that one `receive` decrypts. A peer may put a single byte into each.
    static let recordsPerReceiveMax = 256
    /// Bytes encrypted before each write to the socket. After a short write the session encrypts one record at a time,
    /// because unsent ciphertext must be buffered.
    static let sendBytesMax = 64 << 10
    static let recordBytesMax = 16 << 10
    /// Ciphertext that waits for a peer that reads nothing.
    static let unsentBytesMax = 256 << 10
    /// The size of a certificate or key file.
    static let fileBytesMax = 4 << 20
    /// A ticket's lifetime in seconds. Its key may be rotated out earlier.
    static let ticketSeconds = 7_200
    /// Servers whose sessions one `TLSClient` keeps.
    static let keptSessionsMax = 4_096
}
