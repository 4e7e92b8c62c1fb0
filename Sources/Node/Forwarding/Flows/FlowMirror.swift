// FlowMirror: keeps every node's kernel supplied with the flows that the VIP's owner forwards. Pure.
//
//              takes the VIP             loses it             the next owner has its whole log, or 3 s pass
//     standby ───────────────▶ owner ─────────────▶ former ────────────────────────────────────────────────▶ standby
//     copies the log with      sends its log; for   sends the rest of its log,
//     the highest term         3 s it also copies   and copies nothing
//                              its predecessor's
//
// An owner's log has all of its flows, including those that it copied as a standby. So a standby starts from the beginning in
// each term, and when it reaches the end, it deletes the flows that the log didn't contain. That repairs whatever an earlier
// crash or partition left behind. No decision here affects the safety of the VIP.

import Gossip

struct FlowMirror: Sendable {
    enum Event: Sendable {
        /// The VIP's owner as far as the cluster core knows, and the core's term.
        case owner(MemberID?, term: UInt64)
        case members([MemberID])
        /// How long the cluster core may name an owner that it no longer hears.
        case ownerTimeout(Duration)
        /// The server has accepted a TCP connection, and the client hasn't confirmed it yet.
        case opening(KernelFlow)
        /// This node's kernel has the flow.
        case present(KernelFlow)
        /// A TCP connection was closed or reset, or the owner removed the flow.
        case closed(KernelFlow)
        /// This node's kernel no longer has the entry.
        case missing(KernelFlow)
        case message(MirrorMessage, from: MemberID, boot: UInt64)
        /// Sends what is due. Step it after a batch of other events, so that their changes share datagrams.
        case tick
    }

    enum Effect: Equatable, Sendable {
        case send(MirrorMessage, to: MemberID)
        /// Creates a conntrack entry, in place of any that conflict with it.
        case write(KernelFlow)
        case delete(KernelFlow)
        /// This node's kernel has begun to forward a flow.
        case began(KernelFlow)
    }

    private enum Role: Equatable {
        case standby
        case owner(since: Instant), former(since: Instant)
    }

    /// The VIP's owner as far as the cluster core knows.
    private struct Owner {
        var member: MemberID?
        var since: Instant
        var timeout = Timing.silence
    }

    /// The part of a peer's log that has arrived.
    private struct Stream {
        let number: UInt32
        let sender: MemberID
        let boot: UInt64
        let term: UInt64
        var lastContactAt: Instant
        var sequence = DeltaSequence<KernelFlow>()
        /// The key of the flow in each slot; 0 for none.
        var keys: [UInt64] = []
        var isComplete = false
    }

    private struct Peer {
        let boot: UInt64
        var state: MirrorState
        var lastContactAt: Instant
        var sender = FlowSender(timeout: Timing.resend)
        /// It reads this node's log.
        var isReading = false
        /// The highest version that it has acknowledged, and since when it reports only lower ones.
        var acknowledged: UInt64 = 0
        var regressedAt: Instant?

        mutating func rewind() { (sender, acknowledged, regressedAt) = (FlowSender(timeout: Timing.resend), 0, nil) }

        /// One lower version is a late datagram. If it stays lower, the peer has begun to read the log again.
        mutating func acknowledge(upTo version: UInt64, now: Instant) {
            regressedAt = version < acknowledged ? regressedAt ?? now : nil
            if let regressedAt, regressedAt.duration(to: now) >= Timing.report { rewind() }
            acknowledged = max(acknowledged, version)
            sender.acknowledge(upTo: version)
        }
    }

    private enum Timing {
        /// Four attempts fit into 100 ms.
        static let resend: Duration = .milliseconds(20)
        /// The interval of messages when nothing changes.
        static let report: Duration = .milliseconds(250)
        /// A peer that is silent for this long gets no changes, and a standby that lags for this long is unfit.
        static let silence: Duration = .seconds(1)
        /// How long a standby that was fit may take to read a new owner's log.
        static let resync: Duration = .seconds(5)
        /// How long a former owner records flows, because its gate closes a little later.
        static let closing: Duration = .milliseconds(50)
        static let handover: Duration = .seconds(3)
    }

    private static let openingMax = 4_096
    /// The slots that one tick examines for flows that the owner doesn't have.
    private static let sweptPerTick = 2_048

    private(set) var table = KernelFlowTable()
    /// Only passed on to the peers.
    var isBlocked = false
    private let me: MemberID
    private var members: [MemberID] = []
    private var role = Role.standby
    /// The term in which this node last owned the VIP.
    private var term: UInt64 = 0
    private var owner: Owner
    private var stream: Stream?
    private var streamCount: UInt32 = 0
    private var peers: [MemberID: Peer] = [:]
    /// A SYN flood must not reach the peers, so these are replicated only in a move.
    private var opening: [UInt64: KernelFlow] = [:]
    private var sweep: Range<Int> = 0..<0
    /// When this node last had all flows, and since when it knows that it lacks some.
    private var syncedAt: Instant?
    private var behindSince: Instant?
    /// As the owner: when it took over, or last received a flow from its predecessor.
    private var inheritedAt: Instant
    private var isFit = false
    /// `isFit` when this node last knew an owner.
    private var wasFit = false
    private var nextReport: Instant
    private var effects: [Effect] = []
    private var nextIndex = 0

    init(me: MemberID, now: Instant) {
        self.me = me
        owner = Owner(since: now)
        inheritedAt = now
        nextReport = now
    }

    var isOwner: Bool { if case .owner = role { true } else { false } }

    /// When to step `.tick` at the latest.
    var deadline: Instant {
        guard sweep.isEmpty else { return Instant(nanoseconds: 0) }
        return role == .standby ? nextReport : peers.values.reduce(nextReport) { min($0, $1.sender.deadline ?? $0) }
    }

    mutating func nextEffect() -> Effect? {
        guard nextIndex < effects.count else {
            effects.removeAll(keepingCapacity: true)
            nextIndex = 0
            return nil
        }
        nextIndex += 1
        return effects[nextIndex - 1]
    }

    mutating func step(_ event: Event, now: Instant) {
        switch event {
        case .owner(let member, let term): setOwner(member, term: term, now: now)
        case .members(let all):
            members = all.filter { $0 != me }
            peers = peers.filter { all.contains($0.key) }
        case .ownerTimeout(let timeout): owner.timeout = timeout
        case .opening(let flow):
            if role != .standby, opening.count < Self.openingMax { opening[KernelFlowTable.key(flow)] = flow }
        case .present(let flow): recordPresent(flow)
        case .closed(let flow): if role != .standby { remove(flow) }
        case .missing(let flow):
            // A former owner's entries time out because their packets go elsewhere.
            if isOwner { return remove(flow) }
            if table.flow(like: flow) != nil { effects.append(.write(flow)) }
        case .message(let message, let sender, let boot): receive(message, from: sender, boot: boot, now: now)
        case .tick: tick(now: now)
        }
    }

    // MARK: What other parts need to know

    /// This node's own state.
    func state(now: Instant) -> MirrorState {
        var state = MirrorState()
        (state.isSending, state.isFit, state.count) = (role != .standby, isFit, table.log.count)
        state.isBlocked = isBlocked
        if state.isSending {
            (state.position, state.isComplete) = (MirrorPosition(term: term, version: table.log.version), true)
        } else {
            (state.position, state.isComplete) = (position, stream?.isComplete ?? false)
            state.lag = behindSince?.duration(to: now) ?? .zero
        }
        return state
    }

    /// The states of the peers that have been heard lately.
    func peerStates(now: Instant) -> [MemberID: MirrorState] {
        peers.filter { $0.value.lastContactAt.duration(to: now) < Timing.silence }.mapValues(\.state)
    }

    /// Compares a standby with its peers. A silent peer isn't waited for, and is no further than when it last reported.
    func ranking(now: Instant) -> FlowRanking {
        let own = state(now: now)
        return FlowRanking(
            better: peerStates(now: now).filter { !$0.value.isSending && $0.value.rank > own.rank }.keys.sorted(),
            worse: own.isSending ? [] : members.filter { (peers[$0]?.state ?? MirrorState()).rank < own.rank })
    }

    /// Copies may still arrive, so packets of unknown connections must be dropped instead of reset.
    func awaitsFlows(now: Instant) -> Bool { !isOwner || inheritedAt.duration(to: now) < Timing.silence }

    private var position: MirrorPosition {
        stream.map { MirrorPosition(term: $0.term, version: $0.sequence.version) } ?? MirrorPosition()
    }

    // MARK: This node's kernel

    private mutating func setOwner(_ member: MemberID?, term current: UInt64, now: Instant) {
        if member != owner.member { owner = Owner(member: member, since: now, timeout: owner.timeout) }
        if member == me, !isOwner || term != current {
            if term != current { for peer in peers.keys { peers[peer]?.rewind() } }
            role = .owner(since: now)
            term = current
            inheritedAt = now
            sweep = 0..<0
            nextReport = now
        } else if member != me, isOwner {
            (role, stream) = (.former(since: now), nil)
        }
    }

    private mutating func recordPresent(_ flow: KernelFlow) {
        let key = KernelFlowTable.key(flow)
        opening[key] = nil
        let known = table.flow(key)
        if known?.hasSameEntry(as: flow) == true { return }
        if role == .standby, let known { return effects.append(.write(known)) }
        if role == .standby, stream?.isComplete == true { return effects.append(.delete(flow)) }
        if table.put(flow, key: key, origin: .init()), role != .standby { effects.append(.began(flow)) }
    }

    private mutating func remove(_ flow: KernelFlow) {
        let key = KernelFlowTable.key(flow)
        opening[key] = nil
        if table.flow(like: flow) != nil { table.remove(key) }
    }

    // MARK: Receiving

    private mutating func receive(_ message: MirrorMessage, from sender: MemberID, boot: UInt64, now: Instant) {
        guard members.contains(sender) else { return }
        var peer =
            peers[sender].flatMap { $0.boot == boot ? $0 : nil }
            ?? Peer(boot: boot, state: message.state, lastContactAt: now)
        (peer.state, peer.lastContactAt) = (message.state, now)
        peer.isReading = message.acknowledged.term == term
        if peer.isReading { peer.acknowledge(upTo: message.acknowledged.version, now: now) }
        peers[sender] = peer
        endHandover(now: now)
        let end = message.state.position
        guard message.state.isSending, followsLog(of: sender, boot: boot, term: end.term, now: now) else { return }
        if let stream, end.version < position.version {
            // One lower version is a late datagram. If it stays lower, the owner's forwarder has started a new log.
            if stream.lastContactAt.duration(to: now) > Timing.report * 2 { self.stream = nil }
            return
        }
        stream?.lastContactAt = now
        if let delta = message.delta {
            for change in stream?.sequence.receive(delta) ?? [] { copy(change, now: now) }
            // The other standbys need the new position too, in case the owner dies now.
            nextReport = now
        }
        guard role == .standby else { return }
        behindSince = position.version < end.version ? behindSince ?? now : nil
        // Before the end, the log omits the slots that have changed again.
        guard position.version == end.version else { return }
        syncedAt = now
        if stream?.isComplete == false { (sweep, nextReport) = (0..<table.slotCount, now) }
        stream?.isComplete = true
    }

    /// Decides whether to copy from this log, and starts a stream for a new one.
    private mutating func followsLog(of sender: MemberID, boot: UInt64, term theirs: UInt64, now: Instant) -> Bool {
        switch role {
        case .former: return false
        case .owner(let since): guard theirs < term, since.duration(to: now) < Timing.handover else { return false }
        case .standby: break
        }
        if let stream {
            if (stream.sender, stream.boot, stream.term) == (sender, boot, theirs) { return true }
            // Terms start again in a cluster that has lost its disks. Silence alone doesn't show that: this node may
            // have been frozen, with a former owner's datagrams waiting in its socket.
            let isReplaced = owner.member == sender && stream.lastContactAt.duration(to: now) > Timing.resync
            guard theirs > stream.term || isReplaced else { return false }
        } else if role == .standby, theirs < term, owner.member != sender {
            return false
        }
        streamCount &+= 1
        stream = Stream(number: streamCount, sender: sender, boot: boot, term: theirs, lastContactAt: now)
        sweep = 0..<0
        return true
    }

    private mutating func copy(_ change: SlotChange<KernelFlow>, now: Instant) {
        let origin = KernelFlowTable.Origin(stream: streamCount, slot: UInt32(change.slot))
        while let count = stream?.keys.count, count <= change.slot { stream?.keys.append(0) }
        let (before, key) = (stream?.keys[change.slot] ?? 0, change.record.map(KernelFlowTable.key) ?? 0)
        stream?.keys[change.slot] = key
        if before != key, table.origin(before) == origin, let ended = table.remove(before) {
            effects.append(.delete(ended))
        }
        // An owner's own flow is newer than its predecessor's.
        if isOwner, let known = table.origin(key), known != origin { return }
        guard let flow = change.record else { return }
        guard table.put(flow, key: key, origin: origin) else { return }
        effects.append(.write(flow))
        inheritedAt = now
    }

    // MARK: Time

    private mutating func tick(now: Instant) {
        if case .former = role {
            for flow in opening.values { recordPresent(flow) }
            endHandover(now: now)
        }
        for slot in sweep.prefix(Self.sweptPerTick) where table.origin(ofSlot: slot).stream != streamCount {
            guard let flow = table[slot] else { continue }
            table.remove(KernelFlowTable.key(flow))
            effects.append(.delete(flow))
        }
        sweep = sweep.dropFirst(Self.sweptPerTick)
        updateFitness(now: now)
        send(now: now)
    }

    private mutating func endHandover(now: Instant) {
        guard case .former(let since) = role, since.duration(to: now) >= Timing.closing else { return }
        let successor = peers.values.filter { $0.state.isSending && $0.state.position.term > term }.max {
            $0.state.rank < $1.state.rank
        }
        let isReceived = successor.map { $0.isReading && !$0.sender.isBehind(table.log) && opening.isEmpty } ?? false
        // A successor that took over long ago, while this node was frozen, no longer reads its log.
        let timeout = successor?.isReading == false ? Timing.report * 2 : Timing.handover
        guard isReceived || since.duration(to: now) >= timeout else { return }
        (role, opening, behindSince) = (.standby, [:], nil)
        syncedAt = isReceived || successor == nil ? now : nil
    }

    private mutating func updateFitness(now: Instant) {
        let waited = owner.since.duration(to: now)
        defer { if role != .standby || owner.member != nil { wasFit = isFit } }
        guard role == .standby else { return isFit = true }
        guard let member = owner.member else {
            // Without an owner no flows begin, and the best-informed node must be able to take over. A node that is cut off
            // takes itself for that, until it hears the others again.
            isFit = wasFit || waited > Timing.report && ranking(now: now).better.isEmpty
            if isFit, syncedAt != nil { syncedAt = now }
            return
        }
        // The owner's configuration may have no kernel frontend yet.
        if peers[member] == nil, waited > Timing.silence * 2 { return (isFit, behindSince) = (true, nil) }
        isFit = syncedAt.map { $0.duration(to: now) < syncAgeMax(under: member, now: now) } ?? false
        if !isFit, behindSince == nil { behindSince = syncedAt ?? owner.since }
    }

    /// How long ago a fit standby may last have had all flows.
    private func syncAgeMax(under member: MemberID, now: Instant) -> Duration {
        guard isFit else { return Timing.silence }
        let lagMax = stream?.isComplete == true ? Timing.silence : Timing.resync
        // A silent owner may be dead. Its standbys must stay fit until the core knows, or a worse node could be elected.
        let gapMax = Timing.report * 2
        let isSilent = peers[member].map { $0.lastContactAt.duration(to: now) > gapMax } ?? false
        return isSilent ? max(lagMax, owner.timeout + gapMax) : lagMax
    }

    private mutating func send(now: Instant) {
        let (state, isDue) = (state(now: now), now >= nextReport)
        if isDue { nextReport = now.advanced(by: Timing.report) }
        for member in members {
            var deltas: [SlotDelta<KernelFlow>?] = []
            if state.isSending, let lastContactAt = peers[member]?.lastContactAt {
                if lastContactAt.duration(to: now) < Timing.silence {
                    deltas = peers[member]?.sender.deltas(of: table.log, now: now) ?? []
                } else {
                    peers[member]?.sender.pause()
                }
            }
            let acknowledged = stream?.sender == member ? position : MirrorPosition()
            for delta in deltas.isEmpty && isDue ? [nil] : deltas {
                effects.append(.send(MirrorMessage(state: state, acknowledged: acknowledged, delta: delta), to: member))
            }
        }
    }
}
