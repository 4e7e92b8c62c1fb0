// SampledRequest: a request or TCP connection as the traffic sample reports it. Plain values for any thread.

/// The facts about a request or connection that routes, rules and certificates depend on.
public struct SampledRequest: Sendable, Hashable {
    public struct Traits: OptionSet, Sendable, Hashable, BitwiseCopyable {
        public let rawValue: UInt16

        public init(rawValue: UInt16) { self.rawValue = rawValue }

        /// TLS ended at this node.
        public static let tls = Traits(rawValue: 1)
        public static let tls12 = Traits(rawValue: 2)
        public static let clientCertificate = Traits(rawValue: 4)
        /// The connection began with a PROXY header.
        public static let proxyHeader = Traits(rawValue: 8)
        /// The client used TLS, here or at the proxy that sent the PROXY header.
        public static let secure = Traits(rawValue: 16)
        public static let http2 = Traits(rawValue: 32)
        /// The frontend's mode was `tcp`.
        public static let tcp = Traits(rawValue: 64)
        /// The first request of its connection, or a TCP connection.
        public static let opensConnection = Traits(rawValue: 128)
        /// The frontend forwarded the connection without reading a server name (SNI).
        public static let unknownServerName = Traits(rawValue: 256)
        /// Some header fields did not fit into the sample.
        public static let truncated = Traits(rawValue: 512)
    }

    /// Replaces text that the sample withholds because it may be secret, or is too long.
    public static let withheld = "…"

    /// The address and port on this node that the client connected to.
    public var local: SocketAddress
    /// The source of the packets, without its port.
    public var sender: SocketAddress
    /// The client that a PROXY header named, or else `sender`.
    public var peer: SocketAddress
    public var traits: Traits
    /// The TLS server name (SNI); empty if the client sent none.
    public var serverName = ""
    /// The ALPN protocols that a TCP client offers. The sample doesn't record them.
    public var protocols: [String] = []
    /// The header lines (`Name: value`) that a dry run assumes login services or the client's certificate to supply.
    /// The sample doesn't keep them.
    public var identity: [String] = []
    /// The request line and the header lines, without line ends. Empty for a connection.
    public var head: [String] = []
    /// The status of the response that Triad made in place of a server; 0 if it forwarded the request.
    public var status = 0
    /// The backend that the request was forwarded to; empty if there was none.
    public var backend = ""
    /// Stands for a backend that was removed long ago. No backend can have this name.
    static let formerBackend = "(removed)"

    public init(local: SocketAddress, client: SocketAddress, traits: Traits = []) {
        self.local = local
        sender = client
        peer = client
        self.traits = traits
    }
}

/// A sampled request, and how much traffic it represents.
public struct SampleEntry: Sendable, Equatable {
    public var request: SampledRequest
    /// The estimated number of such requests. 0: the entry only shows that such a request occurred.
    public var weight: Int
    /// The number of such requests that were observed, which is a lower bound.
    public var hits: Int
    /// The period that `weight` covers, in milliseconds of the node's boot clock.
    public var firstMs: UInt64
    public var lastMs: UInt64

    public init(_ request: SampledRequest, weight: Int, hits: Int = 1, firstMs: UInt64 = 0, lastMs: UInt64 = 0) {
        self.request = request
        self.weight = weight
        self.hits = hits
        self.firstMs = firstMs
        self.lastMs = lastMs
    }
}
