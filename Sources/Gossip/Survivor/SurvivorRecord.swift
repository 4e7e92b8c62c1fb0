// SurvivorRecord: what a node must remember across a restart to know whether it may serve alone. Pure. The runtime stores
// it in a file of its own, so earlier versions ignore it.

/// A member's latest test of whether it hears the VIPs' owner on their links. The raw values are a wire format.
public enum LinkTest: UInt8, Sendable {
    /// Also the result of a member that has an earlier version, or lacks the key.
    case untested
    case passed
    case failed
    /// The member has owned the VIPs itself, and the others have tested it.
    case exempt
}

/// Why a node doesn't serve alone.
public enum LoneObstacle: Equatable, Sendable {
    case keyIsMissing
    /// The node can't serve clients, or fails a leadership check.
    case unfit
    /// The node hasn't been part of a serving cluster within the last hour.
    case outdated
    /// These nodes didn't hear the owner in their latest test.
    case hidden(from: [String])
    /// These nodes have yet to complete a test.
    case untested(by: [String])
}

public struct SurvivorRecord: Equatable, Sendable {
    struct Test: Equatable, Sendable {
        var node: String
        var result: LinkTest
    }

    public static let bytesMax = 4_096
    private static let format: UInt8 = 1
    private static let ageMsMax: UInt64 = 3_600_000
    /// How far the stored times may be behind. That only shortens the hour.
    private static let lagMsMax: UInt64 = 60_000

    /// When this node last had all of a leader's state, in milliseconds since 1970; 0 for never.
    public internal(set) var agreedAtMs: Int64 = 0
    /// The same, or when it last served alone if that is later.
    var activeAtMs: Int64 = 0
    /// The node has repeatedly met an owner that it can't exchange gossip with.
    var isLeftBehind = false
    var tests: [Test] = []

    public init() {}

    /// A damaged file gives the empty record, with which a node doesn't serve alone.
    public init(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        guard reader.byte() == Self.format else { return }
        agreedAtMs = Int64(clamping: reader.varint())
        activeAtMs = Int64(clamping: reader.varint())
        isLeftBehind = reader.flag()
        tests = reader.list(limit: Limits.memberSlotsMax) {
            Test(node: $0.string(limit: Limits.nameBytesMax), result: LinkTest(rawValue: $0.byte()) ?? .untested)
        }
        if !reader.finished { self = SurvivorRecord() }
    }

    public var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.byte(Self.format)
        writer.varint(UInt64(clamping: agreedAtMs))
        writer.varint(UInt64(clamping: activeAtMs))
        writer.flag(isLeftBehind)
        writer.list(tests) { writer, test in
            writer.string(test.node)
            writer.byte(test.result.rawValue)
        }
        return writer.bytes
    }

    public func needsWrite(over stored: SurvivorRecord) -> Bool {
        isLeftBehind != stored.isLeftBehind || tests != stored.tests
            || Self.distance(activeAtMs, stored.activeAtMs) >= Self.lagMsMax
    }

    /// nil if the node has never reported a result.
    public func test(of node: String) -> LinkTest? { tests.first { $0.node == node }?.result }

    /// - Parameter nodes: those that may own the VIPs. The results of all others are dropped.
    mutating func record(_ result: LinkTest, of node: String, among nodes: [String]) {
        tests = nodes.compactMap { name in
            (name == node ? result : test(of: name)).map { Test(node: name, result: $0) }
        }
    }

    /// A clock that is behind by more than the hour says nothing about the record's age either.
    func isRecent(wallMs: Int64) -> Bool { activeAtMs > 0 && Self.distance(wallMs, activeAtMs) < Self.ageMsMax }

    /// Why the tests don't prove that `node` would hear another owner; nil if they do.
    /// - Parameter nodes: those that may own the VIPs. One that has never been heard doesn't count.
    func doubt(of node: String, among nodes: [String]) -> LoneObstacle? {
        let failed = nodes.filter { test(of: $0) == .failed }
        if !failed.isEmpty { return .hidden(from: failed) }
        let untested = nodes.filter { test(of: $0) == .untested || $0 == node && test(of: $0) == nil }
        if !untested.isEmpty { return .untested(by: untested) }
        return nodes.contains { test(of: $0) == .passed } ? nil : .untested(by: nodes.filter { $0 != node })
    }

    private static func distance(_ one: Int64, _ other: Int64) -> UInt64 {
        one.subtractingReportingOverflow(other).partialValue.magnitude
    }
}
