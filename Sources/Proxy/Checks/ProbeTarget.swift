// ProbeTarget: the settings, targets and results of health checks. Plain values.

/// How to probe one server.
public struct ProbeSettings: Sendable, Equatable {
    public enum Kind: Sendable, Equatable {
        /// Passes if the server accepts a connection.
        case tcp
        /// Passes if an HTTP/1.1 request gets the expected response. Status 503 with the header `X-Triad-State: drain`
        /// means that the server wants no new requests.
        case http(HTTPCheck)
        /// Passes if the service responds in its own protocol.
        case service(ServiceCheck)
        /// Passes if the machine replies to an ICMP echo request. The server's port is ignored.
        case icmp
        /// Always passes, and sends nothing.
        case disabled

        /// Passes if the TLS handshake completes.
        public static let handshake = Kind.service(ServiceCheck(.tls))

        var usesUDP: Bool {
            if case .service(let check) = self { check.service == .dns && !check.usesTCP } else { false }
        }
    }

    /// The settings of a server without a health check.
    public static let disabled = ProbeSettings(kind: .disabled, rise: 1)

    public var kind: Kind
    public var interval: Duration
    /// The timeout of the whole probe: connecting, sending and reading the response. It may exceed `interval`.
    public var timeout: Duration
    /// Passes in a row that take a server from down to up.
    public var rise: Int
    /// Failures in a row that take a server from up to down.
    public var fall: Int
    /// The PROXY protocol version that the server expects. The header carries no client address, and is sent only to
    /// the server's own port.
    public var greeting: ProxyVersion?
    /// Override the server's port and address for the check; nil: no override. The port in `address` is ignored.
    public var port: UInt16?
    public var address: SocketAddress?
    /// nil: the check uses cleartext. Ignored for ICMP.
    public var tls: TLSClientSettings?

    public init(
        kind: Kind = .tcp, interval: Duration = .seconds(1), timeout: Duration = .milliseconds(500), rise: Int = 2,
        fall: Int = 2, greeting: ProxyVersion? = nil, port: UInt16? = nil, address: SocketAddress? = nil
    ) {
        self.kind = kind
        self.interval = interval
        self.timeout = timeout
        self.rise = rise
        self.fall = fall
        self.greeting = greeting
        self.port = port
        self.address = address
    }

    var pacing: CheckPacing { CheckPacing(interval: interval, timeout: timeout, rise: rise, fall: fall) }
}

/// One server to be probed.
public struct ProbeTarget: Sendable, Equatable {
    /// The ID in `ProbeChange`, such as `api/api_1`.
    public let id: String
    public let address: SocketAddress
    public let settings: ProbeSettings
    public let names: ServerNames

    public init(id: String, address: SocketAddress, settings: ProbeSettings, names: ServerNames = ServerNames()) {
        self.id = id
        self.address = address
        self.settings = settings
        self.names = names
    }

    /// The address that the checks connect to.
    var destination: SocketAddress {
        var destination = settings.address ?? address
        destination.port = settings.port ?? address.port
        return destination
    }

    /// Whether a passing check shows that the server's own port accepts TCP connections.
    public var connectsToOwnPort: Bool {
        destination == address && settings.kind != .icmp && settings.kind != .disabled && !settings.kind.usesUDP
    }

    /// A suffix for failure reasons that names the destination, if it differs from the server's address.
    var destinationSuffix: String {
        let destination = destination
        if destination == address { return "" }
        return " (checked at \(settings.kind == .icmp ? destination.host : destination.description))"
    }
}

/// A server's health changed, or its `ProbeView.isUnavailable`.
public struct ProbeChange: Sendable, Equatable {
    public let id: String
    /// Never `unknown`.
    public let verdict: CheckVerdict
    /// `HTTP 200 in 1 ms`, `connection refused`, …
    public let reason: String

    public init(id: String, verdict: CheckVerdict, reason: String) {
        self.id = id
        self.verdict = verdict
        self.reason = reason
    }
}

/// A server's check state, for status and metrics, and for a prober that takes over from another one.
public struct ProbeView: Sendable, Equatable {
    /// The ID and address of the `ProbeTarget`.
    public var id: String
    public var address: SocketAddress
    public var verdict = CheckVerdict.unknown
    /// The reason from the last finished probe; empty before the first.
    public var reason = ""
    /// Why that probe failed.
    public var cause = FailureCause.other
    /// Duration of the last finished probe.
    public var latencyNs: UInt64 = 0
    /// When the last probe finished; 0 before the first.
    public var checkedNs: UInt64 = 0
    /// When the latest probe began that passed, got an error response or had its TCP connection accepted; 0: none.
    public var reachedNs: UInt64 = 0
    public var passes: UInt64 = 0
    public var failures: UInt64 = 0
    /// A bit for each of the latest probes, which is set if it failed. The lowest is the last probe's.
    public var failureBits: UInt64 = 0
    /// The failures among them to which the server responded, which proves that the path to it works.
    public var errorResponseBits: UInt64 = 0
    /// The errno if the last probe couldn't start, because this machine lacks ports, descriptors or memory; else 0.
    public var shortage = 0

    public var isUnavailable: Bool { verdict == .down && cause == .unavailable }

    public init(id: String, address: SocketAddress) {
        self.id = id
        self.address = address
    }
}
