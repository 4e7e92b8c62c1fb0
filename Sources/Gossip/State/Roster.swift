// Roster: the cluster's membership. It is stored in the log; configuration files only propose it (Member+Roster.swift).
//
// Each member occupies a slot, whose index is its `MemberID`. The voters change in two entries (joint consensus;
// Ongaro's dissertation, 4.3). After the first, every decision needs a majority of both the old and the new voters.
// After the second, only the new voters count. So any two majorities intersect, however many nodes change at once, and
// no step in between has an even number of voters of its own.
//
//               gets a slot           all new nodes have the log           both sets agreed
//   non-member ────────────▶ learner ───────────────────────────▶ joint ──────────────────▶ voter
//       ▲                       ▲                                                             │
//       └──── slot is freed ────┴────────────────── a change removes it ──────────────────────┘
//
// In the log the roster is a document named `members` that is staged and never published. So versions without rosters
// store and replicate it, and can still read the disk.

/// How long a leader relies on an acknowledgement of a heartbeat round. Each round carries these terms, and a member
/// that acknowledges the round is bound by them.
public struct LeaseTerms: Equatable, Sendable {
    /// An upper bound for decoding. The configuration allows only shorter values.
    static let longest = Duration.seconds(120)

    /// How long after the round the leader may own the VIP.
    public var lease: Duration
    /// How long after its acknowledgement a member neither votes nor campaigns.
    public var promise: Duration

    public init(lease: Duration, promise: Duration) { (self.lease, self.promise) = (lease, promise) }

    /// How long after the lease a new leader waits for a gated old owner. Covers `Timing.lineGrace`, kernel ticks and
    /// clock drift. With `lease ≤ ¾ promise` it adds no delay, because no member votes sooner.
    var gateTail: Duration { promise / 4 }

    func covers(_ other: LeaseTerms) -> Bool { lease >= other.lease && promise >= other.promise }

    /// The shortest terms that cover both.
    func joined(with other: LeaseTerms) -> LeaseTerms {
        LeaseTerms(lease: max(lease, other.lease), promise: max(promise, other.promise))
    }
}

public struct Roster: Equatable, Sendable {
    /// A node as the configuration lists it.
    public struct Node: Equatable, Sendable {
        public let name: String
        /// The node's address, in an encoding that only the runtime interprets.
        public let address: [UInt8]

        public init(name: String, address: [UInt8] = []) { (self.name, self.address) = (name, address) }
    }

    private struct Slot: Equatable, Sendable {
        /// An empty name marks a free slot.
        var node = Node(name: "")
        /// Whether the node votes now, and whether it will once the current change completes.
        var votes = false
        var willVote = false
        /// The node is no member, but may not know that (Member+Forgetting). Earlier versions free such a slot.
        var isForgotten = false
    }

    /// The longest lease terms that a member may accept. A restarted member assumes that it promised this much.
    public internal(set) var leaseTerms: LeaseTerms
    /// By `MemberID`.
    private var slots: [Slot] = []
    /// All nodes that have a slot, except a forgotten one.
    public private(set) var members: [MemberID] = []
    /// By `MemberID`; empty for a free slot.
    private(set) var names: [String] = []
    private var present: [MemberID] = []
    private var coming: [MemberID] = []
    /// The members that vote now or will once the current change completes.
    public private(set) var voters: [MemberID] = []
    /// The voters after the current change, sorted by name as in the configuration.
    public private(set) var nodes: [Node] = []

    /// - Parameter nodes: the initial voters, in slot order.
    public init(founding nodes: [Node], leaseTerms: LeaseTerms) {
        self.leaseTerms = leaseTerms
        slots = nodes.map { Slot(node: $0, votes: true, willVote: true) }
        sort()
    }

    private mutating func sort() {
        while let last = slots.last, last.node.name.isEmpty { slots.removeLast() }
        members = slots.indices.filter { !slots[$0].node.name.isEmpty && !slots[$0].isForgotten }.map { MemberID($0) }
        names = slots.map(\.node.name)
        present = members.filter { slots[$0.index].votes }
        coming = members.filter { slots[$0.index].willVote }
        voters = members.filter { slots[$0.index].votes || slots[$0.index].willVote }
        nodes = coming.map { slots[$0.index].node }.sorted { $0.name < $1.name }
    }

    // MARK: Lookup

    /// The highest occupied slot index plus one.
    public var count: Int { slots.count }
    /// Joint consensus is in effect.
    public var isChanging: Bool { present != coming }
    /// There are two voters, so every majority is both.
    public var isPair: Bool { voters.count == 2 && !isChanging }
    /// The node that the survivor of a pair has last continued without.
    public var forgotten: MemberID? { slots.firstIndex(where: \.isForgotten).map { MemberID($0) } }

    /// Empty for a free slot.
    public func name(_ member: MemberID) -> String {
        slots.indices.contains(member.index) ? slots[member.index].node.name : ""
    }

    public func address(_ member: MemberID) -> [UInt8] {
        slots.indices.contains(member.index) ? slots[member.index].node.address : []
    }

    public func member(named name: String) -> MemberID? { members.first { slots[$0.index].node.name == name } }

    /// Also finds a forgotten node.
    private func slot(named name: String) -> MemberID? { names.firstIndex(of: name).map { MemberID($0) } }

    public func votes(_ member: MemberID) -> Bool { voters.contains(member) }

    // MARK: Majorities

    /// Whether `holds` is true for a majority of the voters, and of both sets during joint consensus.
    public func isMajority(_ holds: (MemberID) -> Bool) -> Bool {
        present.count(where: holds) * 2 > present.count
            && (!isChanging || coming.count(where: holds) * 2 > coming.count)
    }

    /// The highest value that a majority has reached; nil if too few have a value. This runs in every step over a few
    /// members, so it counts instead of sorting, which would allocate.
    package func agreed<Value: Comparable>(_ value: (MemberID) -> Value?) -> Value? {
        var highest: Value?
        for voter in voters {
            guard let candidate = value(voter), highest.map({ candidate > $0 }) ?? true else { continue }
            if isMajority({ value($0).map { $0 >= candidate } ?? false }) { highest = candidate }
        }
        return highest
    }

    // MARK: Changes (each becomes a log entry)

    /// Adds new nodes as learners while there is room, and updates the addresses of existing ones.
    mutating func addLearners(_ nodes: [Node]) {
        for node in nodes {
            if let member = slot(named: node.name) {
                slots[member.index].node = node
            } else if let free = slots.firstIndex(where: \.node.name.isEmpty) {
                slots[free] = Slot(node: node)
            } else if slots.count < Limits.memberSlotsMax - 1 {
                slots.append(Slot(node: node))
            }
            sort()
        }
    }

    /// Starts joint consensus with exactly these nodes as the new voters.
    mutating func beginChange(to nodes: [Node]) {
        for member in members {
            slots[member.index].willVote = nodes.contains { $0.name == slots[member.index].node.name }
        }
        sort()
    }

    mutating func endChange() {
        for member in members { slots[member.index].votes = slots[member.index].willVote }
        sort()
    }

    /// Removes a voter without its consent. It replaces the node that was forgotten before.
    mutating func forget(_ member: MemberID) {
        if let forgotten { slots[forgotten.index] = Slot() }
        slots[member.index] = Slot(node: slots[member.index].node, isForgotten: true)
        sort()
    }

    /// Makes a forgotten node a learner.
    mutating func readmit(_ node: MemberID) {
        slots[node.index].isForgotten = false
        sort()
    }

    /// Removes a member and frees its slot.
    mutating func free(_ member: MemberID) {
        slots[member.index] = Slot()
        sort()
    }

    // MARK: A node and its own slot

    /// The roster that a starting node uses, and its slot. A non-member takes a free slot, which only it knows of.
    /// - Parameters:
    ///   - recovered: the state on the node's disk.
    ///   - wanted: the configured nodes, sorted by name. Used if the disk has no roster.
    public static func atStart(
        _ recovered: RecoveredState, of name: String, wanted: [Node], timing: Timing
    ) -> (roster: Roster, me: MemberID) {
        let isRecovering = recovered.votesFromTerm == nil
        // A node that has taken part in a term keeps its last roster, because those peers may depend on it.
        var roster =
            recovered.roster ?? (isRecovering && recovered.term == 0 ? nil : recovered.lastRoster)
            ?? Roster(founding: wanted, leaseTerms: timing.leaseTerms)
        if recovered.roster == nil { roster.leaseTerms = roster.leaseTerms.joined(with: timing.leaseTerms) }
        let me = roster.slot(named: name) ?? MemberID(roster.freeSlot)
        return (roster.with(name, at: me, guests: isRecovering ? wanted : []) ?? roster, me)
    }

    private var freeSlot: Int { slots.firstIndex { $0.node.name.isEmpty } ?? slots.count }

    /// The roster with the named node at `slot`. nil if that slot is taken or the node has a different one.
    /// - Parameter guests: further nodes to listen to, because the roster may be stale.
    func with(_ name: String, at slot: MemberID, guests: [Node] = []) -> Roster? {
        guard (self.slot(named: name) ?? slot) == slot, self.name(slot).isEmpty || self.name(slot) == name else {
            return nil
        }
        var roster = self
        if self.name(slot).isEmpty { roster.host(Node(name: name), at: slot.index) }
        if forgotten == slot { roster.readmit(slot) }
        for guest in guests where roster.slot(named: guest.name) == nil && roster.freeSlot < Limits.memberSlotsMax {
            roster.host(guest, at: roster.freeSlot)
        }
        return roster
    }

    private mutating func host(_ node: Node, at slot: Int) {
        while slots.count <= slot { slots.append(Slot()) }
        slots[slot] = Slot(node: node)
        sort()
    }

    /// Whether any member has a different slot than in `other`.
    func moves(from other: Roster) -> Bool {
        members.contains { member in other.member(named: name(member)).map { $0 != member } ?? false }
    }
}

// MARK: - Bytes

extension Roster {
    static let document = "members"

    /// The command that writes this roster to the log.
    var command: Command { .stage(DocumentPiece(name: Self.document, upload: 1, offset: 0, bytes: encode())) }

    /// Whether the roster fits in one entry. With very long names it may not.
    var fits: Bool { encode().count <= Limits.pieceBytesMax }

    package func encode() -> [UInt8] {
        var writer = ByteWriter()
        leaseTerms.write(to: &writer)
        writer.list(slots) {
            $0.string($1.node.name)
            $0.block($1.node.address)
            $0.byte(($1.votes ? 1 : 0) | ($1.willVote ? 2 : 0) | ($1.isForgotten ? 4 : 0))
        }
        return writer.bytes
    }

    /// nil when the bytes aren't exactly one well-formed roster.
    package init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        leaseTerms = LeaseTerms(from: &reader)
        slots = reader.list {
            let name = $0.string(limit: Limits.nameBytesMax)
            let address = $0.block(limit: Limits.addressBytesMax)
            let standing = $0.byte()
            return Slot(
                node: Node(name: name, address: address), votes: standing & 1 != 0, willVote: standing & 2 != 0,
                isForgotten: standing & 4 != 0)
        }
        sort()
        guard reader.finished, slots.count < Limits.memberSlotsMax, !present.isEmpty, !coming.isEmpty,
            members.allSatisfy({ Limits.isName(name($0)) && slot(named: name($0)) == $0 }),
            forgotten.map({ Limits.isName(name($0)) && member(named: name($0)) == nil }) ?? true
        else { return nil }
    }
}

extension Roster.Node {
    func write(to writer: inout ByteWriter) {
        writer.string(name)
        writer.block(address)
    }

    init(from reader: inout ByteReader) {
        name = reader.name()
        address = reader.block(limit: Limits.addressBytesMax)
    }
}

extension LeaseTerms {
    func write(to writer: inout ByteWriter) {
        writer.span(lease)
        writer.span(promise)
    }

    init(from reader: inout ByteReader) {
        (lease, promise) = (reader.span(), reader.span())
        if lease > Self.longest || promise > Self.longest { reader.fail() }
    }
}

extension RecoveredState {
    /// The latest roster on this disk, if any.
    public var roster: Roster? {
        entries.last { $0.command.roster != nil }?.command.roster
            ?? snapshot.flatMap { BackendTable.decode($0.bytes)?.documents.roster }
    }
}

extension Command {
    /// The roster that this command writes, if any.
    package var roster: Roster? {
        guard case .stage(let piece) = self, piece.name == Roster.document else { return nil }
        return Roster(piece.bytes)
    }
}

extension DocumentTable {
    /// The latest applied roster, if any.
    var roster: Roster? { bytes(ofUnfinished: Roster.document).flatMap { Roster($0) } }
}
