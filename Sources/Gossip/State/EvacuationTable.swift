// EvacuationTable: the machines that are out of service (`triad evacuate`). The runtime decides when a grant is safe,
// and which nodes and servers belong to a machine.
//
//   grant ──▶ draining ── no connection is left ──────────▶ out ── end ──▶ in service
//                └── drain timeout ──▶ closing ── closed ──┘
//
// Every change names the state that it was decided on, and is refused if that state has changed (compare-and-swap).

public struct Evacuation: Equatable, Sendable {
    public enum Phase: UInt8, Sendable { case draining, closing, out }

    public static let countMax = 256
    /// As many addresses as fit into one log entry.
    public static let pinsPerChangeMax = 16
    public static let drainTimeoutMax = Duration.seconds(86_400)

    /// A node's id, an IP address, or the value of `machine` keys.
    public let machine: String
    /// The machine's own IP address, which still applies if its node is removed. It may be empty.
    public var address = ""
    /// The machine's other IP addresses during its drain. They stay out even if a `machine` key changes afterwards.
    public fileprivate(set) var pinned: [String] = []
    /// The configuration file names the machine, so removing it there ends the evacuation.
    public var isConfigured = false
    public var note = ""
    /// The name of the scoped token; empty for the admin token.
    public var token = ""
    /// The time of the first grant, in milliseconds since 1970.
    public var atMs: Int64 = 0
    public var drainTimeout = Duration.zero
    /// The boots that the machine's nodes reported at the latest grant.
    public var boots: [UInt64] = []
    /// The log indices of the first and the latest grant.
    public fileprivate(set) var firstGrant: UInt64 = 0
    public fileprivate(set) var grant: UInt64 = 0
    public fileprivate(set) var phase = Phase.draining
    /// The connections that were open at the drain timeout.
    public fileprivate(set) var closed: UInt64 = 0

    public init(machine: String) { self.machine = machine }

    /// Why a token can neither repeat nor end this evacuation: a nightly job must not touch a machine that a person is
    /// working on. Nil if it can.
    public func refusal(of other: String) -> String? {
        other.isEmpty || other == token
            ? nil : "\(Self.holder(of: token)) has evacuated it" + (note.isEmpty ? "" : " for `\(note)`")
    }

    fileprivate static func holder(of token: String) -> String { token.isEmpty ? "an operator" : "token \(token)" }
}

public enum EvacuationChange: Equatable, Sendable {
    /// Takes a machine out, or repeats its drain.
    /// - Parameter basis: `BackendTable.evacuationBasis` of the state in which that was found to be safe.
    case grant(Evacuation, basis: UInt64)
    case advance(machine: String, grant: UInt64, to: Evacuation.Phase, closed: UInt64)
    case end(machine: String, grant: UInt64, reason: String)
    case pin(machine: String, grant: UInt64, addresses: [String])
    /// - Parameter token: the name of a scoped token, which can end only its own evacuation; empty for the admin token.
    case restore(machine: String, token: String)

    package var text: String {
        switch self {
        case .grant(let record, _):
            "\(record.machine) is being evacuated" + (record.note.isEmpty ? "" : " for `\(record.note)`")
                + (record.token.isEmpty ? "" : " by token \(record.token)")
        case .advance(let machine, _, .out, _): "\(machine) is out of service"
        case .advance(let machine, _, _, let closed):
            "\(machine) has reached its drain timeout; connections to close: \(closed)"
        case .end(let machine, _, let reason): "\(machine) is no longer evacuated: \(reason)"
        case .pin(let machine, _, let addresses):
            "the evacuation of \(machine) includes \(addresses.joined(separator: ", "))"
        case .restore(let machine, let token):
            "\(machine) is no longer evacuated: restored by \(Evacuation.holder(of: token))"
        }
    }
}

public struct EvacuationTable: Equatable, Sendable {
    /// Sorted by machine.
    public private(set) var records: [Evacuation] = []
    /// 0 if the table is empty.
    private(set) var digest: UInt64 = 0

    public var isEmpty: Bool { records.isEmpty }

    public subscript(machine: String) -> Evacuation? { records.first { $0.machine == machine } }

    mutating func apply(_ change: EvacuationChange, basis current: UInt64, at index: UInt64) -> Outcome {
        let outdated = Outcome.refused("the cluster's state changed at the same time")
        switch change {
        case .grant(var record, let basis):
            let former = self[record.machine]
            guard basis == current else { return outdated }
            guard former != nil || records.count < Evacuation.countMax else {
                return .refused("\(Evacuation.countMax) machines are out already")
            }
            (record.firstGrant, record.atMs) = (former?.firstGrant ?? index, former?.atMs ?? record.atMs)
            record.grant = index
            record.phase = .draining
            record.closed = 0
            record.pinned = former?.pinned ?? []
            set(record, of: record.machine)
        case .advance(let machine, let grant, let phase, let closed):
            guard var record = self[machine], record.grant == grant, record.phase.rawValue < phase.rawValue else {
                return outdated
            }
            (record.phase, record.closed) = (phase, max(record.closed, closed))
            set(record, of: machine)
        case .end(let machine, let grant, _):
            guard self[machine]?.grant == grant else { return outdated }
            set(nil, of: machine)
        case .pin(let machine, let grant, let addresses):
            guard var record = self[machine], record.grant == grant else { return outdated }
            guard records.reduce(addresses.count, { $0 &+ $1.pinned.count }) <= Limits.serversMax else {
                return .refused("\(Limits.serversMax) addresses are out already")
            }
            for address in addresses where !record.pinned.contains(address) { record.pinned.append(address) }
            set(record, of: machine)
        case .restore(let machine, let token):
            if let refusal = self[machine]?.refusal(of: token) {
                return .refused("\(machine) stays out: \(refusal). Restore it with the admin token")
            }
            set(nil, of: machine)
        }
        return .done
    }

    private mutating func set(_ record: Evacuation?, of machine: String) {
        let position = records.partitioningIndex { $0.machine < machine }
        if self[machine] != nil { digest &-= records.remove(at: position).hash }
        guard let record else { return }
        records.insert(record, at: position)
        digest &+= record.hash
    }
}

extension BackendTable {
    /// Identifies all state that a grant can depend on. Bans may change constantly, and don't matter.
    public var evacuationBasis: UInt64 { digest &- bans.digest }
}

// MARK: - Bytes

extension EvacuationTable {
    func write(to writer: inout ByteWriter) { writer.list(records) { $1.writeWithPins(to: &$0) } }

    init(from reader: inout ByteReader) {
        records = reader.list(limit: Evacuation.countMax) { reader in
            var record = Evacuation(from: &reader)
            record.pinned = reader.list(limit: Limits.serversMax) { $0.string(limit: Limits.addressBytesMax) }
            return record
        }
        if !zip(records, records.dropFirst()).allSatisfy({ $0.machine < $1.machine }) { reader.fail() }
        digest = records.reduce(0) { $0 &+ $1.hash }
    }
}

extension Evacuation {
    fileprivate var hash: UInt64 {
        var writer = ByteWriter()
        writeWithPins(to: &writer)
        return writer.bytes.fnv
    }

    fileprivate func writeWithPins(to writer: inout ByteWriter) {
        write(to: &writer)
        writer.list(pinned) { $0.string($1) }
    }

    fileprivate func write(to writer: inout ByteWriter) {
        for text in [machine, address, Limits.cut(note), token] { writer.string(text) }
        writer.flag(isConfigured)
        writer.span(drainTimeout)
        writer.list(boots) { $0.varint($1) }
        for number in [UInt64(clamping: atMs), firstGrant, grant, closed] { writer.varint(number) }
        writer.byte(phase.rawValue)
    }

    fileprivate init(from reader: inout ByteReader) {
        machine = reader.string(limit: Limits.nameBytesMax)
        address = reader.string(limit: Limits.addressBytesMax)
        note = reader.string(limit: Limits.reasonBytesMax)
        token = reader.string(limit: Limits.nameBytesMax)
        (isConfigured, drainTimeout) = (reader.flag(), reader.span())
        boots = reader.list(limit: Limits.memberSlotsMax) { $0.varint() }
        atMs = Int64(clamping: reader.ordinal())
        (firstGrant, grant, closed) = (reader.ordinal(), reader.ordinal(), reader.varint())
        phase = Phase(from: &reader)
        if drainTimeout > Self.drainTimeoutMax { reader.fail() }
    }
}

extension Evacuation.Phase {
    fileprivate init(from reader: inout ByteReader) {
        let phase = Self(rawValue: reader.byte())
        if phase == nil { reader.fail() }
        self = phase ?? .draining
    }
}

extension EvacuationChange {
    func write(to writer: inout ByteWriter) {
        switch self {
        case .grant(let record, let basis):
            writer.byte(0)
            record.write(to: &writer)
            writer.fixed64(basis)
        case .advance(let machine, let grant, let phase, let closed):
            writer.byte(1)
            writer.string(machine)
            writer.varint(grant)
            writer.byte(phase.rawValue)
            writer.varint(closed)
        case .end(let machine, let grant, let reason):
            writer.byte(2)
            writer.string(machine)
            writer.varint(grant)
            writer.string(Limits.cut(reason))
        case .pin(let machine, let grant, let addresses):
            writer.byte(3)
            writer.string(machine)
            writer.varint(grant)
            writer.list(addresses) { $0.string($1) }
        case .restore(let machine, let token):
            writer.byte(4)
            writer.string(machine)
            writer.string(token)
        }
    }

    init(from reader: inout ByteReader) {
        switch reader.count(limit: 4) {
        case 0: self = .grant(Evacuation(from: &reader), basis: reader.fixed64())
        case 1:
            self = .advance(
                machine: reader.string(limit: Limits.nameBytesMax), grant: reader.ordinal(),
                to: Evacuation.Phase(from: &reader), closed: reader.varint())
        case 2:
            self = .end(
                machine: reader.string(limit: Limits.nameBytesMax), grant: reader.ordinal(),
                reason: reader.string(limit: Limits.reasonBytesMax))
        case 3:
            self = .pin(
                machine: reader.string(limit: Limits.nameBytesMax), grant: reader.ordinal(),
                addresses: reader.list(limit: Evacuation.pinsPerChangeMax) { $0.string(limit: Limits.addressBytesMax) })
        default:
            self = .restore(
                machine: reader.string(limit: Limits.nameBytesMax), token: reader.string(limit: Limits.nameBytesMax))
        }
    }
}
