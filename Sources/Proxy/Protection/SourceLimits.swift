// SourceLimits: a frontend's per-client connection and rate limits, and their exemptions. Plain values.

/// Limits per source: an IPv4 address, or an IPv6 network.
public struct SourceLimits: Sendable, Equatable {
    /// The maximum of concurrent connections; nil: unlimited. Excess connections are closed at once.
    public var connections: Int?
    /// The rate limit for new connections. Excess connections are closed at once.
    public var connectionRate: SourceRate?
    /// The rate limit for requests. Excess requests get 429.
    public var requestRate: SourceRate?
    /// The prefix length that identifies an IPv6 source, 1 ... 128.
    public var prefixV6 = 64
    /// Networks that are exempt from all limits.
    public var exempt: [Network] = []

    public init() {}
}
