// Message: the messages between members, and their encoding.
//
// One datagram carries one message, signed by Envelope.swift. Fields are varints, and every list has a limit. A message
// with any invalid or trailing byte is rejected entirely. Raft's messages keep Raft's names (Ongaro's dissertation,
// figures 3.1, 3.10 and 5.3).

/// AppendEntries and heartbeat in one: a numbered round of the leader.
public struct Append: Equatable, Sendable {
    public var term: UInt64
    /// Increases with every round of this leader. Acknowledging it renews the lease.
    public var round: UInt64
    public var previousIndex: UInt64
    public var previousTerm: UInt64
    public var commit: UInt64
    /// The leader's node has the VIP.
    public var ownsVIP: Bool
    /// A gate (nftables rules that expire with the lease) enforces the leader's ownership.
    public var isGated: Bool
    public var entries: [Entry]
    /// The lease terms that an acknowledgement accepts.
    public var leaseTerms: LeaseTerms
    /// The envelope shows that sender and receiver number the members identically.
    public var countsAlike = true
}

public struct AppendReply: Equatable, Sendable {
    public var term: UInt64
    /// The acknowledged round, which is a promise not to vote or campaign for electionTimeoutMin. 0 for none.
    public var round: UInt64
    /// The log matched at `previousIndex`.
    public var accepted: Bool
    /// If accepted, the index up to which the log is durable and matches the leader's. Otherwise the commit index.
    public var match: UInt64
    /// The term up to which the sender has released the VIP that it owned as leader; 0 for none.
    public var released: UInt64
}

public struct VoteRequest: Equatable, Sendable {
    /// The term campaigned for; with `isPreVote` nobody moves to it yet (dissertation, 9.6).
    public var term: UInt64
    public var lastIndex: UInt64
    public var lastTerm: UInt64
    public var isPreVote: Bool
    /// The old leader requested this election (dissertation, 3.10). Promises to it are void, but its lease still holds.
    public var isTransfer: Bool
    /// For each member, the term up to which the candidate knows that it has released the VIP.
    public var released: [UInt64]
}

/// A leader whose heartbeats a voter acknowledged, the term, and the time since the last acknowledgement.
public struct RecentAnswer: Equatable, Sendable {
    /// nil: the voter started `age` ago and may have forgotten an acknowledgement to any leader.
    public var leader: MemberID?
    public var term: UInt64
    /// That leader's ownership is enforced by a gate.
    public var isGated: Bool
    public var age: Duration
    /// The lease terms of the acknowledgement.
    public var leaseTerms: LeaseTerms
}

public struct VoteReply: Equatable, Sendable {
    public var term: UInt64
    public var isPreVote: Bool
    public var granted: Bool
    /// The leaders that may still own the VIP. The new leader must wait for them.
    public var answers: [RecentAnswer]
}

/// A periodic digest of a member's state, from which a peer can tell what to send it.
public struct Summary: Equatable, Sendable {
    public struct Known: Equatable, Sendable {
        /// The member's boot id; 0 if it has never been seen.
        public var boot: UInt64
        /// The sender has the member's view up to this version.
        public var version: UInt64
        /// Time since that member was last heard of, directly or through a peer; nil when never.
        public var age: Duration?
    }

    /// How fit a member is to lead; ordered from the least to the fittest.
    public struct Condition: Equatable, Comparable, Sendable {
        /// The member can serve clients: `ip`, `nft`, the workers and the listeners all work.
        public var answersClients: Bool
        public var reachesGateway: Bool
        /// The servers that the member reaches, out of those that any member reaches: 0 none, 1 under half, 2 at least
        /// half.
        public var reach: Int
        /// The member's fence has a gate. This doesn't affect fitness.
        public var hasGate: Bool
        /// The VIP's subnet isn't on the member's interface, so clients couldn't reach it. A leader sends false.
        public var isOffLink = false
        /// The member's disk is writable. A leader always sends true.
        public var canWrite = true
        /// The member fails a leadership check, or has yet to run one.
        public var failsChecks = false
        /// The member can't use the agreed revision, so it serves an outdated configuration.
        public var lacksRevision = false
        /// This isn't sent, because every member knows it from the log.
        var isEvacuated = false

        /// The member can serve clients, passes its checks and reaches at least one server.
        public var serves: Bool { answersClients && !failsChecks && reach > 0 }

        public static func < (left: Condition, right: Condition) -> Bool { left.rank < right.rank }
    }

    public var term: UInt64
    public var role: Role
    /// The leader whose heartbeats the sender receives directly.
    public var leader: MemberID?
    /// The member that the sender believes to have the VIP.
    public var owner: MemberID?
    public var applied: UInt64
    public var configuration: UInt64
    /// Digests of the configuration's sections.
    public var sections: [UInt32]
    public var condition: Condition
    /// The sender started with an empty disk and hasn't been synced since.
    public var isRecovering: Bool
    /// The term whose connections the sender still serves after giving up the VIP; 0 for none.
    public var drainedTerm: UInt64
    public var released: UInt64
    /// For measuring the round trip: the sender's clock in µs, the receiver's last stamp, and the time since it
    /// arrived.
    public var stamp: UInt64
    public var echo: UInt64
    public var echoAge: Duration
    /// One for each member, in order.
    public var known: [Known]
}

/// The changes to the health view of member `origin` in the versions `after + 1` to `upTo`.
public struct ViewDelta: Equatable, Sendable {
    public var origin: MemberID
    public var boot: UInt64
    public var after: UInt64
    public var upTo: UInt64
    public var entries: [ViewEntry]
}

/// Committed entries that a follower sends to a peer that can't reach the leader.
public struct Committed: Equatable, Sendable {
    public var entries: [Entry]
}

/// Uncommitted entries for a candidate, from a voter that refused only because the candidate's log is behind.
public struct Offer: Equatable, Sendable {
    public var previousIndex: UInt64
    public var previousTerm: UInt64
    /// Contiguous, from right after `previousIndex`.
    public var entries: [Entry]
}

public struct SnapshotChunk: Equatable, Sendable {
    public var term: UInt64
    public var lastIndex: UInt64
    public var lastTerm: UInt64
    public var offset: Int
    public var total: Int
    public var bytes: [UInt8]
}

public enum Message: Equatable, Sendable {
    case append(Append)
    case appendReply(AppendReply)
    case voteRequest(VoteRequest)
    case voteReply(VoteReply)
    /// Campaign at once: the leader hands over (dissertation, 3.10).
    /// - Parameters:
    ///   - keepsFlows: the leader keeps serving its existing connections, and the successor forwards their packets.
    ///   - isAutomatic: no operator requested the handover.
    ///   - drained: by member, the term whose connections it drains as far as the sender knows, or 0. May be empty.
    case timeoutNow(term: UInt64, keepsFlows: Bool, isAutomatic: Bool, drained: [UInt64])
    /// The sender released the VIP and will not own it again in this term or an earlier one. Sent by an old leader,
    /// or by its fence when its main process died.
    case released(term: UInt64)
    case summary(Summary)
    case views(ViewDelta)
    /// A connection to this server failed while forwarding: probe it now.
    case suspect(ServerID)
    /// An operator's change on its way to the leader.
    case request(RequestID, Command, hops: Int)
    case committed(Committed)
    case snapshot(SnapshotChunk)
    /// That many bytes of the snapshot up to `lastIndex` have arrived; all of them when `received == total`.
    case snapshotReply(term: UInt64, lastIndex: UInt64, received: Int)
    /// An operator wants the leader to hand over, to this member or to the fittest.
    case handoverRequest(to: MemberID?)
    case offer(Offer)
    /// The candidate has stored or buffered the offered entries up to this index, and requests the next ones.
    case offerWanted(after: UInt64)
    /// The sender's configuration lists these nodes, which differ from the members.
    case wanted([Roster.Node])
    /// An operator bootstraps the new cluster without its unreachable nodes.
    case begin
    /// To the leader: the selections with this digest are in effect in the sender's data plane.
    /// - Parameter stamp: the sender's clock in µs.
    case selectionReport(digest: UInt64, stamp: UInt64)
    /// The leader's reply to the report with this stamp, which renews the receiver's session lease.
    case sessionLease(stamp: UInt64)
    /// The leader has failed its leadership checks for this long, and asks whether the receiver passes them now.
    case checkRequest(stamp: UInt64, failingFor: Duration)
    /// The sender has passed its checks since the request with this stamp.
    case checkReply(stamp: UInt64)
    /// The sender's cluster has forgotten the receiver.
    case forgotten

    /// Bytes for Envelope.seal. Fits `Limits.datagramBytesMax` because senders cut lists to `payloadBytesMax`.
    public func encode() -> [UInt8] {
        var writer = ByteWriter()
        write(to: &writer)
        return writer.bytes
    }

    /// The message without its member indices, for a receiver whose roster currently numbers the members differently.
    /// nil if nothing usable remains. The omitted data is resent later or counts as unknown.
    public var withoutNumbers: Message? {
        switch self {
        case .append(var body):
            body.countsAlike = false
            return .append(body)
        case .voteRequest(var body):
            body.released = []
            return .voteRequest(body)
        case .voteReply(var body):
            for position in body.answers.indices { body.answers[position].leader = nil }
            return .voteReply(body)
        case .timeoutNow(let term, let keepsFlows, let isAutomatic, _):
            return .timeoutNow(term: term, keepsFlows: keepsFlows, isAutomatic: isAutomatic, drained: [])
        case .summary(var body):
            (body.leader, body.owner, body.known) = (nil, nil, [])
            return .summary(body)
        case .views, .request, .handoverRequest(to: .some): return nil
        default: return self
        }
    }

    /// nil when the bytes aren't exactly one well-formed message.
    public static func decode(_ bytes: [UInt8]) -> Message? {
        var reader = ByteReader(bytes)
        let message = Message(from: &reader)
        return reader.finished ? message : nil
    }
}

extension Message {
    private func write(to writer: inout ByteWriter) {
        switch self {
        case .append(let body):
            writer.byte(1)
            body.write(to: &writer)
        case .appendReply(let body):
            writer.byte(2)
            body.write(to: &writer)
        case .voteRequest(let body):
            writer.byte(3)
            body.write(to: &writer)
        case .voteReply(let body):
            writer.byte(4)
            body.write(to: &writer)
        case .timeoutNow(let term, let keepsFlows, let isAutomatic, let drained):
            writer.byte(5)
            writer.varint(term)
            writer.flag(keepsFlows)
            writer.flag(isAutomatic)
            writer.list(drained) { $0.varint($1) }
        case .released(let term): writer.message(6, term)
        case .summary(let body):
            writer.byte(7)
            body.write(to: &writer)
        case .views(let body):
            writer.byte(8)
            body.write(to: &writer)
        case .suspect(let id):
            writer.byte(9)
            id.write(to: &writer)
        case .request(let request, let command, let hops):
            writer.byte(10)
            request.write(to: &writer)
            command.write(to: &writer)
            writer.varint(hops)
        case .committed(let body):
            writer.byte(11)
            writer.list(body.entries) { $1.write(to: &$0) }
        case .snapshot(let body):
            writer.byte(12)
            body.write(to: &writer)
        case .snapshotReply(let term, let lastIndex, let received):
            writer.byte(13)
            writer.varint(term)
            writer.varint(lastIndex)
            writer.varint(received)
        case .handoverRequest(let target):
            writer.byte(14)
            writer.member(target)
        case .offer(let body):
            writer.byte(15)
            body.write(to: &writer)
        case .offerWanted(let index): writer.message(16, index)
        case .wanted(let nodes):
            writer.byte(17)
            writer.list(nodes) { $1.write(to: &$0) }
        case .begin: writer.byte(18)
        case .selectionReport(let digest, let stamp):
            writer.byte(19)
            writer.fixed64(digest)
            writer.varint(stamp)
        case .sessionLease(let stamp): writer.message(20, stamp)
        case .checkRequest(let stamp, let failingFor):
            writer.byte(21)
            writer.varint(stamp)
            writer.span(failingFor)
        case .checkReply(let stamp): writer.message(22, stamp)
        case .forgotten: writer.byte(23)
        }
    }

    private init(from reader: inout ByteReader) {
        switch reader.byte() {
        case 1: self = .append(Append(from: &reader))
        case 2: self = .appendReply(AppendReply(from: &reader))
        case 3: self = .voteRequest(VoteRequest(from: &reader))
        case 4: self = .voteReply(VoteReply(from: &reader))
        case 5:
            self = .timeoutNow(
                term: reader.ordinal(), keepsFlows: reader.flag(), isAutomatic: reader.flag(),
                drained: reader.list { $0.ordinal() })
        case 6: self = .released(term: reader.ordinal())
        case 7: self = .summary(Summary(from: &reader))
        case 8: self = .views(ViewDelta(from: &reader))
        case 9: self = .suspect(ServerID(from: &reader))
        case 10:
            let request = RequestID(from: &reader)
            let command = Command(from: &reader)
            self = .request(request, command, hops: reader.count(limit: 3))
        case 11: self = .committed(Committed(entries: reader.list { Entry(from: &$0) }))
        case 12: self = .snapshot(SnapshotChunk(from: &reader))
        case 13:
            let (term, lastIndex) = (reader.ordinal(), reader.ordinal())
            self = .snapshotReply(
                term: term, lastIndex: lastIndex, received: reader.count(limit: Limits.snapshotBytesMax))
        case 14: self = .handoverRequest(to: reader.member())
        case 15: self = .offer(Offer(from: &reader))
        case 16: self = .offerWanted(after: reader.ordinal())
        case 17: self = .wanted(reader.list { Roster.Node(from: &$0) })
        case 18: self = .begin
        case 19: self = .selectionReport(digest: reader.fixed64(), stamp: reader.ordinal())
        case 20: self = .sessionLease(stamp: reader.ordinal())
        case 21: self = .checkRequest(stamp: reader.ordinal(), failingFor: reader.span())
        case 22: self = .checkReply(stamp: reader.ordinal())
        case 23: self = .forgotten
        default:
            reader.fail()
            self = .released(term: 0)
        }
    }
}

extension Append {
    fileprivate func write(to writer: inout ByteWriter) {
        for value in [term, round, previousIndex, previousTerm, commit] { writer.varint(value) }
        writer.flag(ownsVIP)
        writer.flag(isGated)
        writer.list(entries) { $1.write(to: &$0) }
        leaseTerms.write(to: &writer)
    }

    fileprivate init(from reader: inout ByteReader) {
        term = reader.ordinal()
        round = reader.ordinal()
        previousIndex = reader.ordinal()
        previousTerm = reader.ordinal()
        commit = reader.ordinal()
        ownsVIP = reader.flag()
        isGated = reader.flag()
        entries = reader.list { Entry(from: &$0) }
        if !entries.areContiguous(after: previousIndex) { reader.fail() }
        leaseTerms = LeaseTerms(from: &reader)
    }
}

extension Offer {
    fileprivate func write(to writer: inout ByteWriter) {
        writer.varint(previousIndex)
        writer.varint(previousTerm)
        writer.list(entries) { $1.write(to: &$0) }
    }

    fileprivate init(from reader: inout ByteReader) {
        previousIndex = reader.ordinal()
        previousTerm = reader.ordinal()
        entries = reader.list { Entry(from: &$0) }
        if !entries.areContiguous(after: previousIndex) { reader.fail() }
    }
}

extension [Entry] {
    /// Whether the entries are contiguous and start right after `index`.
    fileprivate func areContiguous(after index: UInt64) -> Bool {
        zip((index &+ 1)..., self).allSatisfy { $0 == $1.index }
    }
}

extension AppendReply {
    fileprivate func write(to writer: inout ByteWriter) {
        for value in [term, round, match, released] { writer.varint(value) }
        writer.flag(accepted)
    }

    fileprivate init(from reader: inout ByteReader) {
        term = reader.ordinal()
        round = reader.ordinal()
        match = reader.ordinal()
        released = reader.ordinal()
        accepted = reader.flag()
    }
}

extension VoteRequest {
    fileprivate func write(to writer: inout ByteWriter) {
        for value in [term, lastIndex, lastTerm] { writer.varint(value) }
        writer.flag(isPreVote)
        writer.flag(isTransfer)
        writer.list(released) { $0.varint($1) }
    }

    fileprivate init(from reader: inout ByteReader) {
        term = reader.ordinal()
        lastIndex = reader.ordinal()
        lastTerm = reader.ordinal()
        isPreVote = reader.flag()
        isTransfer = reader.flag()
        released = reader.list { $0.ordinal() }
    }
}

extension VoteReply {
    fileprivate func write(to writer: inout ByteWriter) {
        writer.varint(term)
        writer.flag(isPreVote)
        writer.flag(granted)
        writer.list(answers) {
            $0.member($1.leader)
            $0.varint($1.term)
            $0.flag($1.isGated)
            $0.span($1.age)
        }
        for answer in answers { answer.leaseTerms.write(to: &writer) }
    }

    fileprivate init(from reader: inout ByteReader) {
        term = reader.ordinal()
        isPreVote = reader.flag()
        granted = reader.flag()
        let fields = reader.list { ($0.member(), $0.ordinal(), $0.flag(), $0.span()) }
        answers = fields.map {
            RecentAnswer(leader: $0, term: $1, isGated: $2, age: $3, leaseTerms: LeaseTerms(from: &reader))
        }
    }
}

extension Summary {
    private static var offLinkBit: UInt8 { 0x10 }
    private static var noDiskBit: UInt8 { 0x20 }
    private static var failsChecksBit: UInt8 { 0x40 }
    private static var lacksRevisionBit: UInt8 { 0x80 }

    fileprivate func write(to writer: inout ByteWriter) {
        writer.varint(term)
        let bits = (condition.isOffLink ? Self.offLinkBit : 0) | (condition.canWrite ? 0 : Self.noDiskBit)
        let later =
            (condition.failsChecks ? Self.failsChecksBit : 0) | (condition.lacksRevision ? Self.lacksRevisionBit : 0)
        writer.byte(role.code | (role == .leader ? 0 : bits) | later)
        writer.member(leader)
        writer.member(owner)
        writer.varint(applied)
        writer.fixed64(configuration)
        writer.list(sections) { $0.varint(UInt64(clamping: $1)) }
        condition.write(to: &writer)
        writer.flag(isRecovering)
        writer.varint(drainedTerm)
        for value in [released, stamp, echo] { writer.varint(value) }
        writer.span(echoAge)
        writer.list(known) {
            $0.varint($1.boot)
            $0.varint($1.version)
            $0.flag($1.age != nil)
            if let age = $1.age { $0.span(age) }
        }
    }

    fileprivate init(from reader: inout ByteReader) {
        term = reader.ordinal()
        let standing = reader.byte()
        role =
            Role(code: standing & ~(Self.offLinkBit | Self.noDiskBit | Self.failsChecksBit | Self.lacksRevisionBit))
            ?? .follower
        leader = reader.member()
        owner = reader.member()
        applied = reader.ordinal()
        configuration = reader.fixed64()
        sections = reader.list { UInt32(truncatingIfNeeded: $0.varint()) }
        condition = Condition(from: &reader)
        condition.isOffLink = role != .leader && standing & Self.offLinkBit != 0
        condition.canWrite = role == .leader || standing & Self.noDiskBit == 0
        condition.failsChecks = standing & Self.failsChecksBit != 0
        condition.lacksRevision = standing & Self.lacksRevisionBit != 0
        isRecovering = reader.flag()
        drainedTerm = reader.ordinal()
        released = reader.ordinal()
        stamp = reader.ordinal()
        echo = reader.ordinal()
        echoAge = reader.span()
        known = reader.list {
            let (boot, version) = ($0.ordinal(), $0.ordinal())
            return Known(boot: boot, version: version, age: $0.flag() ? $0.span() : nil)
        }
    }
}

extension Summary.Condition {
    fileprivate func write(to writer: inout ByteWriter) {
        writer.flag(answersClients)
        writer.flag(reachesGateway)
        writer.varint(reach)
        writer.flag(hasGate)
    }

    fileprivate init(from reader: inout ByteReader) {
        answersClients = reader.flag()
        reachesGateway = reader.flag()
        reach = reader.count(limit: 2)
        hasGate = reader.flag()
    }
}

extension ViewDelta {
    fileprivate func write(to writer: inout ByteWriter) {
        writer.varint(origin.index)
        for value in [boot, after, upTo] { writer.varint(value) }
        writer.list(entries) { $1.write(to: &$0) }
    }

    fileprivate init(from reader: inout ByteReader) {
        origin = MemberID(from: &reader)
        boot = reader.ordinal()
        after = reader.ordinal()
        upTo = reader.ordinal()
        entries = reader.list { ViewEntry(from: &$0) }
        if upTo < after { reader.fail() }
    }
}

extension SnapshotChunk {
    fileprivate func write(to writer: inout ByteWriter) {
        for value in [term, lastIndex, lastTerm] { writer.varint(value) }
        writer.varint(offset)
        writer.varint(total)
        writer.block(bytes)
    }

    fileprivate init(from reader: inout ByteReader) {
        term = reader.ordinal()
        lastIndex = reader.ordinal()
        lastTerm = reader.ordinal()
        offset = reader.count(limit: Limits.snapshotBytesMax)
        total = reader.count(limit: Limits.snapshotBytesMax)
        bytes = reader.block(limit: Limits.datagramBytesMax)
        if offset &+ bytes.count > total { reader.fail() }
    }
}

extension ByteWriter {
    /// A message that consists of one number.
    fileprivate mutating func message(_ kind: UInt8, _ number: UInt64) {
        byte(kind)
        varint(number)
    }
}
