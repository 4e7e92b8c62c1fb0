// MirrorMessage: the datagrams with which nodes replicate the flows that the kernel forwards (`FlowMirror` in NodeForwarding).

/// A TCP connection or a UDP flow that the kernel forwards to a server.
public struct KernelFlow: Equatable, Sendable {
    /// The part of a flow that many flows share.
    public struct Path: Hashable, Sendable {
        public let vip: FlowRecord.Endpoint
        public let server: FlowRecord.Endpoint
        public let isIPv6: Bool
        public let isUDP: Bool

        public init(vip: FlowRecord.Endpoint, server: FlowRecord.Endpoint, isIPv6: Bool, isUDP: Bool) {
            self.vip = vip
            self.server = server
            self.isIPv6 = isIPv6
            self.isUDP = isUDP
        }
    }

    /// When the flow began, in milliseconds since 1970.
    public var startMs: UInt64
    public let client: FlowRecord.Endpoint
    /// The VIP and port that the server sees as its client.
    public let source: FlowRecord.Endpoint
    public let path: Path

    public init(client: FlowRecord.Endpoint, source: FlowRecord.Endpoint, path: Path, startMs: UInt64) {
        self.client = client
        self.source = source
        self.path = path
        self.startMs = startMs
    }

    /// Both flows need the same conntrack entry.
    public func hasSameEntry(as other: KernelFlow) -> Bool {
        client == other.client && source == other.source && path == other.path
    }
}

extension KernelFlow: SlotRecord {
    public var bytesMax: Int { path.isIPv6 ? 83 : 35 }

    public var bytes: [UInt8] {
        var writer = ByteWriter(reserving: bytesMax)
        writer.byte((path.isIPv6 ? 1 : 0) | (path.isUDP ? 2 : 0))
        for end in [client, path.vip, source, path.server] {
            if path.isIPv6 {
                writer.fixed64(end.high)
                writer.fixed64(end.low)
            } else {
                writer.integer(end.high >> 32, bytes: 4)
            }
            writer.integer(UInt64(truncatingIfNeeded: end.port), bytes: 2)
        }
        writer.varint(startMs)
        return writer.bytes
    }

    public init?(bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        let kind = reader.byte()
        let isIPv6 = kind & 1 != 0
        func endpoint() -> FlowRecord.Endpoint {
            let (high, low) = isIPv6 ? (reader.fixed64(), reader.fixed64()) : (reader.integer(bytes: 4) << 32, 0)
            return FlowRecord.Endpoint(high: high, low: low, port: UInt16(truncatingIfNeeded: reader.integer(bytes: 2)))
        }
        let (client, vip, source, server) = (endpoint(), endpoint(), endpoint(), endpoint())
        let path = Path(vip: vip, server: server, isIPv6: isIPv6, isUDP: kind & 2 != 0)
        self.init(client: client, source: source, path: path, startMs: reader.ordinal())
        if reader.failed || kind > 3 { return nil }
    }
}

/// A position in the log that a node sends while it owns the VIP in a term.
public struct MirrorPosition: Equatable, Sendable {
    public let term: UInt64
    public let version: UInt64

    public init(term: UInt64 = 0, version: UInt64 = 0) { (self.term, self.version) = (term, version) }
}

/// How many of the cluster's flows a node has.
public struct MirrorState: Equatable, Sendable {
    /// The node owns the VIP or has just lost it, so it sends its log.
    public var isSending = false
    /// The end of its own log if `isSending`, or else its position in the owner's.
    public var position = MirrorPosition()
    /// It has had all flows of that term at some time.
    public var isComplete = false
    /// It has enough flows to take over in a planned move.
    public var isFit = false
    /// Its rules, its settings or its firewall keep it from forwarding.
    public var isBlocked = false
    public var count = 0
    /// How long it has been missing changes.
    public var lag = Duration.zero

    public init() {}

    /// Orders nodes by how well informed they are.
    public var rank: (UInt64, UInt64) { isComplete ? (position.term, position.version) : (0, UInt64(clamping: count)) }
}

/// The members that would keep more or fewer connections alive than this node, as the VIP's next owner.
public struct FlowRanking: Equatable, Sendable {
    public let better: [MemberID]
    public let worse: [MemberID]

    public init(better: [MemberID] = [], worse: [MemberID] = []) { (self.better, self.worse) = (better, worse) }
}

public struct MirrorMessage: Equatable, Sendable {
    public let state: MirrorState
    /// The sender's position in the recipient's log.
    public let acknowledged: MirrorPosition
    public let delta: SlotDelta<KernelFlow>?

    public init(state: MirrorState, acknowledged: MirrorPosition, delta: SlotDelta<KernelFlow>?) {
        (self.state, self.acknowledged, self.delta) = (state, acknowledged, delta)
    }
}

extension MirrorMessage {
    public var bytes: [UInt8] {
        var writer = ByteWriter(reserving: Limits.datagramBytesMax)
        for flag in [state.isSending, state.isComplete, state.isFit, state.isBlocked] { writer.flag(flag) }
        for position in [state.position, acknowledged] {
            writer.varint(position.term)
            writer.varint(position.version)
        }
        writer.varint(state.count)
        writer.span(state.lag)
        writer.flag(delta != nil)
        delta?.write(to: &writer)
        return writer.bytes
    }

    /// nil unless the bytes begin with a well-formed message. A later version may append fields.
    public init?(bytes: [UInt8]) {
        var (reader, state) = (ByteReader(bytes), MirrorState())
        (state.isSending, state.isComplete, state.isFit) = (reader.flag(), reader.flag(), reader.flag())
        state.isBlocked = reader.flag()
        state.position = MirrorPosition(term: reader.ordinal(), version: reader.ordinal())
        let acknowledged = MirrorPosition(term: reader.ordinal(), version: reader.ordinal())
        (state.count, state.lag) = (reader.count(limit: Limits.flowsMax), reader.span())
        self.init(state: state, acknowledged: acknowledged, delta: reader.flag() ? SlotDelta(from: &reader) : nil)
        if reader.failed { return nil }
    }
}

extension ByteWriter {
    /// Writes the low bytes of a number, big-endian.
    fileprivate mutating func integer(_ value: UInt64, bytes: Int) {
        for index in (0..<bytes).reversed() { byte(UInt8(truncatingIfNeeded: value >> (8 &* index))) }
    }
}

extension ByteReader {
    fileprivate mutating func integer(bytes: Int) -> UInt64 {
        var value: UInt64 = 0
        for _ in 0..<bytes { value = value << 8 | UInt64(truncatingIfNeeded: byte()) }
        return value
    }
}
