// Roster: who belongs to the cluster. It stands in the log, and the nodes' files only propose it (Member+Roster.swift).
//
// A member has a seat for as long as it belongs to the cluster; the seat's number is its `MemberID`. Who votes changes in two
// entries (Ongaro's dissertation, 4.3). From the first one on, whatever is decided takes a majority of the present voters and one of
// the coming ones; from the second one on, one of the latter. So no two majorities miss each other, however many nodes come and go at
// once, and an even number of nodes never decides.
//
//             seated             all that come have the log              both sets agreed
//   no member ──────▶ it learns ────────────────────────────▶ changing ──────────────────▶ it votes
//       ▲                 ▲                                                                  │
//       └── its seat ─────┴────────────────── a change without it ───────────────────────────┘
//
// In the log it is a document that is never finished, `members`: versions that know nothing of rosters keep it and pass it on, and can
// still read the disk.

/// How long a leader relies on an answer to one of its rounds. It says so with each round, and who answers keeps to it.
public struct LeaseTerms: Equatable, Sendable {
    /// What a file may ask for is less.
    static let longest = Duration.seconds(120)

    /// So long after the round the leader may own the VIP.
    public var lease: Duration
    /// So long after the answer neither is a vote given nor a campaign begun.
    public var promise: Duration

    public init(lease: Duration, promise: Duration) { (self.lease, self.promise) = (lease, promise) }

    /// How long after the lease a new leader waits for an old owner behind a gate: `Timing.lineGrace`, the kernel's clock ticks, and
    /// clocks that run at different rates. `lease ≤ ¾ promise` makes it free: nobody votes sooner.
    var gateTail: Duration { promise / 4 }

    func covers(_ other: LeaseTerms) -> Bool { lease >= other.lease && promise >= other.promise }

    /// What covers both.
    func joined(with other: LeaseTerms) -> LeaseTerms { LeaseTerms(lease: max(lease, other.lease), promise: max(promise, other.promise)) }
}

public struct Roster: Equatable, Sendable {
    /// A node as files name it.
    public struct Node: Equatable, Sendable {
        public let name: String
        /// How to reach it. That is the shell's business.
        public let address: [UInt8]

        public init(name: String, address: [UInt8] = []) { (self.name, self.address) = (name, address) }
    }

    private struct Seat: Equatable, Sendable {
        /// Without a name the seat is free.
        var node = Node(name: "")
        /// It counts where a majority is needed: now, and when the change under way is done.
        var votes = false
        var willVote = false
    }

    /// How long answers may bind: a member promises no more than that, since it is what it knows when it starts again.
    public internal(set) var bond: LeaseTerms
    /// By `MemberID`.
    private var seats: [Seat] = []
    /// All who have a seat.
    public private(set) var members: [MemberID] = []
    private var present: [MemberID] = []
    private var coming: [MemberID] = []
    /// Who counts, now or when the change under way is done.
    public private(set) var voters: [MemberID] = []

    /// - Parameter nodes: all vote, in this order.
    public init(founding nodes: [Node], bond: LeaseTerms) {
        self.bond = bond
        seats = nodes.map { Seat(node: $0, votes: true, willVote: true) }
        sort()
    }

    private mutating func sort() {
        while let last = seats.last, last.node.name.isEmpty { seats.removeLast() }
        members = seats.indices.filter { !seats[$0].node.name.isEmpty }.map { MemberID($0) }
        present = members.filter { seats[$0.index].votes }
        coming = members.filter { seats[$0.index].willVote }
        voters = members.filter { seats[$0.index].votes || seats[$0.index].willVote }
    }

    // MARK: Who is who

    /// The highest number of a seat that is taken, and one more.
    public var count: Int { seats.count }
    /// Two sets of voters have to agree.
    public var isChanging: Bool { present != coming }

    /// Nobody's is empty.
    public func name(_ member: MemberID) -> String {
        seats.indices.contains(member.index) ? seats[member.index].node.name : ""
    }

    public func address(_ member: MemberID) -> [UInt8] {
        seats.indices.contains(member.index) ? seats[member.index].node.address : []
    }

    public func member(named name: String) -> MemberID? { members.first { seats[$0.index].node.name == name } }

    public func votes(_ member: MemberID) -> Bool { voters.contains(member) }

    /// Who votes when the change under way is done, as files name them: sorted by name.
    public var nodes: [Node] { coming.map { seats[$0.index].node }.sorted { $0.name < $1.name } }

    // MARK: Majorities

    /// Whether those for whom it holds are a majority, of both sets while there are two.
    public func isMajority(_ holds: (MemberID) -> Bool) -> Bool {
        present.count(where: holds) * 2 > present.count
            && (!isChanging || coming.count(where: holds) * 2 > coming.count)
    }

    /// The highest value that a majority has or exceeds; nil: too few have one. A handful of members, asked for at every step:
    /// counting allocates nothing, sorting would.
    package func agreed<Value: Comparable>(_ value: (MemberID) -> Value?) -> Value? {
        var highest: Value?
        for voter in voters {
            guard let candidate = value(voter), highest.map({ candidate > $0 }) ?? true else { continue }
            if isMajority({ value($0).map { $0 >= candidate } ?? false }) { highest = candidate }
        }
        return highest
    }

    // MARK: Changes, each of which makes a new entry

    /// Nodes without a seat get one and learn, as many as there is room for; nodes that have moved get their new address.
    mutating func seat(_ nodes: [Node]) {
        for node in nodes {
            if let member = member(named: node.name) {
                seats[member.index].node = node
            } else if let free = seats.firstIndex(where: \.node.name.isEmpty) {
                seats[free] = Seat(node: node)
            } else if seats.count < Limits.seatsMax - 1 {
                seats.append(Seat(node: node))
            }
            sort()
        }
    }

    /// These are to vote, and nobody else.
    mutating func beginChange(to nodes: [Node]) {
        for member in members {
            seats[member.index].willVote = nodes.contains { $0.name == seats[member.index].node.name }
        }
        sort()
    }

    mutating func endChange() {
        for member in members { seats[member.index].votes = seats[member.index].willVote }
        sort()
    }

    /// It is no member any more.
    mutating func free(_ member: MemberID) {
        seats[member.index] = Seat()
        sort()
    }

    // MARK: A node and its own seat

    /// What a node goes by that starts now, and its seat. One that isn't a member takes a free one, which nobody else knows of.
    /// - Parameters:
    ///   - recovered: what its disk says.
    ///   - wanted: by its file, sorted by name; counts as long as nothing is agreed on.
    public static func atStart(
        _ recovered: RecoveredState, of name: String, wanted: [Node], timing: Timing
    ) -> (roster: Roster, me: MemberID) {
        let isRecovering = recovered.votesFromTerm == nil
        // Who has taken part in a term may be needed by those that remember it.
        var roster =
            recovered.roster ?? (isRecovering && recovered.term == 0 ? nil : recovered.lastRoster)
            ?? Roster(founding: wanted, bond: timing.bond)
        if recovered.roster == nil { roster.bond = roster.bond.joined(with: timing.bond) }
        let me = roster.member(named: name) ?? MemberID(roster.freeSeat)
        return (roster.with(name, at: me, guests: isRecovering ? wanted : []) ?? roster, me)
    }

    private var freeSeat: Int { seats.firstIndex { $0.node.name.isEmpty } ?? seats.count }

    /// The roster as one node goes by it; nil when its seat is another's, or it has another one.
    /// - Parameter guests: those that it has to hear as well, since what it knows of the members may be old.
    func with(_ name: String, at seat: MemberID, guests: [Node] = []) -> Roster? {
        guard (member(named: name) ?? seat) == seat, self.name(seat).isEmpty || self.name(seat) == name else {
            return nil
        }
        var roster = self
        if self.name(seat).isEmpty { roster.host(Node(name: name), at: seat.index) }
        for guest in guests where roster.member(named: guest.name) == nil && roster.freeSeat < Limits.seatsMax {
            roster.host(guest, at: roster.freeSeat)
        }
        return roster
    }

    private mutating func host(_ node: Node, at seat: Int) {
        while seats.count <= seat { seats.append(Seat()) }
        seats[seat] = Seat(node: node)
        sort()
    }

    /// All vote, and their numbers are their places among their sorted names: so files without anything agreed on count them.
    public var isPlain: Bool {
        present.count == seats.count && !isChanging
            && zip(seats, seats.dropFirst()).allSatisfy { $0.node.name < $1.node.name }
    }

    /// Whether somebody has another seat than there.
    func moves(from other: Roster) -> Bool {
        members.contains { member in other.member(named: name(member)).map { $0 != member } ?? false }
    }
}

// MARK: - Bytes

extension Roster {
    static let document = "members"

    /// What puts it into the log.
    var command: Command { .stage(DocumentPiece(name: Self.document, upload: 1, offset: 0, bytes: encode())) }

    /// Whether one entry holds it: very long names may need too much room.
    var fits: Bool { encode().count <= Limits.pieceBytesMax }

    package func encode() -> [UInt8] {
        var writer = ByteWriter()
        bond.write(to: &writer)
        writer.list(seats) {
            $0.string($1.node.name)
            $0.block($1.node.address)
            $0.byte(($1.votes ? 1 : 0) | ($1.willVote ? 2 : 0))
        }
        return writer.bytes
    }

    /// nil when the bytes aren't exactly one well-formed roster.
    package init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        bond = LeaseTerms(from: &reader)
        seats = reader.list {
            let name = $0.string(limit: Limits.nameBytesMax)
            let address = $0.block(limit: Limits.addressBytesMax)
            let standing = $0.byte()
            return Seat(node: Node(name: name, address: address), votes: standing & 1 != 0, willVote: standing & 2 != 0)
        }
        sort()
        guard reader.finished, seats.count < Limits.seatsMax, !present.isEmpty, !coming.isEmpty,
            members.allSatisfy({ Limits.isName(name($0)) && member(named: name($0)) == $0 })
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
    /// Who belongs to the cluster, by the last word on this disk; nil: it doesn't say.
    public var roster: Roster? {
        entries.last { $0.command.roster != nil }?.command.roster
            ?? snapshot.flatMap { BackendTable.decode($0.bytes)?.documents.roster }
    }
}

extension Command {
    /// What it says about who belongs to the cluster; nil: nothing.
    package var roster: Roster? {
        guard case .stage(let piece) = self, piece.name == Roster.document else { return nil }
        return Roster(piece.bytes)
    }
}

extension DocumentTable {
    /// Who belongs to the cluster, by what was applied; nil: that was never agreed on.
    var roster: Roster? { bytes(ofUnfinished: Roster.document).flatMap { Roster($0) } }
}
