// ClusterFence: the model of a node's fence process and of its kernel, which alone decide who answers for the VIP.
//
//   process   runs ── frozen ── runs         killed ── main notices, starts another: it sweeps, says `gate`, goes on
//   kernel    silent ──line that opens──▶ answers ──line that closes, element's or address's end, sweep──▶ silent
//
// The fence receives orders through a pipe and writes command lines to `nft` or `ip`. Lines execute in order, within
// `lineGrace`; after that the child is killed. A gate's timeout starts when its line executes, so it expires by
// `until + lineGrace + 4 ms`. Without a gate, an address that isn't renewed stays until its lifetime expires. The
// kernel keeps running while processes are frozen. Ownership means that the kernel answers for the VIP, whatever
// members and fences believe.

import Gossip

enum FenceCommand {
    case hold(until: Instant, term: UInt64, order: UInt64)
    case drop(order: UInt64)
    case yield(order: UInt64)
    case forward(to: FlowRoute?)
    case link(LinkOrder)
    /// Frames have arrived on the VIP's link.
    case heard(LinkReport)
    /// The connections kept after a yield are over.
    case drained
    /// A hold may have expired.
    case expire
    /// The main process is gone: close, then tell the peers.
    case orphaned
    /// Repeats the lease release, in case of packet loss.
    case tellReleased(rest: Int)
    /// A new fence has removed what an earlier one left.
    case swept(hasGate: Bool)
}

/// What `nft`, `ip` and the kernel do, whether or not any process of the node runs.
enum KernelCommand {
    /// Starts or renews ownership of the VIP.
    case open(until: UInt64, writtenAt: UInt64, order: UInt64)
    /// Ends ownership of the VIP.
    case close(order: UInt64)
    /// The element's timeout or the address's lifetime may be over.
    case end
}

struct FenceModel {
    /// It answers for the VIP: what the network sees as its owner.
    fileprivate(set) var isPresent = false
    /// The kernel's gate enforces every hold.
    fileprivate(set) var hasGate = false
    /// It serves connections that it kept in a planned move.
    fileprivate(set) var isYielding = false
    /// Where packets go that belong to no connection of this node.
    fileprivate(set) var route: FlowRoute?
    fileprivate(set) var until: Instant?
    fileprivate(set) var term: UInt64 = 0
    /// The last order received.
    fileprivate var order: UInt64 = 0
    fileprivate(set) var isFrozen = false
    /// The process has ended.
    fileprivate(set) var isDead = true
    fileprivate(set) var isOrphaned = false
    /// The main process has heard whether it has a gate.
    fileprivate var hasReported = false
    /// Incremented at each fence start and exit, to invalidate scheduled actions.
    fileprivate(set) var generation = 0
    fileprivate var backlog: [FenceCommand] = []
    /// Commands through one pipe are carried out in order, as are lines; and reports come back in order.
    fileprivate var busyUntil: UInt64 = 0
    fileprivate var lineUntil: UInt64 = 0
    fileprivate var reportsUntil: UInt64 = 0
    fileprivate var expiryPlannedAt: UInt64 = 0
    /// When the VIP expires in the kernel; `.max` while a running fence renews the address.
    fileprivate var endsAt: UInt64 = .max
    fileprivate var endPlannedAt: UInt64 = 0
    /// What the last fence knew, kept for when its main process is gone.
    fileprivate var boots: [UInt64] = []
    fileprivate var boot: UInt64 = 0
    fileprivate var envelope: Envelope?
    fileprivate var slots: [Int?] = []
    /// The main process's state, which outlives a fence restart.
    fileprivate var wantedRoute: FlowRoute?
    fileprivate var lastOrder: UInt64 = 0
    fileprivate var lostOrder: UInt64?
}

extension ClusterWorld {
    // MARK: the process

    /// Starts a fence, which cleans up and reports its gate support before it holds the VIP.
    func startFence(_ node: Int) {
        nodes[node].fence.generation += 1
        nodes[node].fence.isDead = false
        nodes[node].fence.hasReported = !settings.fencing.allowsGate
        nodes[node].fence.isFrozen = false
        nodes[node].fence.isOrphaned = false
        nodes[node].fence.isYielding = false
        nodes[node].fence.backlog = []
        nodes[node].fence.until = nil
        nodes[node].fence.term = 0
        nodes[node].fence.order = 0
        nodes[node].fence.lineUntil = 0
        nodes[node].fence.reportsUntil = 0
        nodes[node].fence.expiryPlannedAt = 0
        let hasGate =
            settings.fencing.allowsGate && settings.gated.indices.contains(node) && settings.gated[node]
            && !losesGate[node]
        let at = now + random.within(settings.fenceNs)
        nodes[node].fence.busyUntil = at
        planFence(node, .swept(hasGate: hasGate), at: at)
        if let route = nodes[node].fence.wantedRoute { planFence(node, .forward(to: route), at: at) }
    }

    private func planFence(_ node: Int, _ command: FenceCommand, at time: UInt64) {
        plan(.fence(node: node, generation: nodes[node].fence.generation, command), at: time)
    }

    func recordFenceMessage(_ node: Int) { nodes[node].fence.hasReported = true }

    /// Sends a command to the node's fence.
    func commandFence(_ node: Int, _ command: FenceCommand) {
        mark(node, 4)
        if logsMessages { logEvent("n\(node) to its fence: \(command)") }
        nodes[node].fence.boots = nodes[node].knownBoots
        nodes[node].fence.boot = nodes[node].boot
        nodes[node].fence.slots = nodes[node].slots
        if let envelope = nodes[node].envelope { nodes[node].fence.boots = envelope.knownBoots }
        switch command {
        case .hold(let until, _, let order):
            checkHold(node, until: until)
            nodes[node].fence.lastOrder = order
            if nodes[node].fence.isDead { nodes[node].fence.lostOrder = order }
            // The lease may assume a gate, so wait for the fence's report.
            if !nodes[node].fence.hasReported { return }
        case .drop(let order), .yield(let order):
            nodes[node].fence.lastOrder = order
            if nodes[node].fence.isDead { nodes[node].fence.lostOrder = order }
        case .forward(let route): nodes[node].fence.wantedRoute = route
        default: break
        }
        guard !nodes[node].fence.isDead else { return }
        let at = max(nodes[node].fence.busyUntil, now + random.within(settings.fenceNs))
        nodes[node].fence.busyUntil = at
        planFence(node, command, at: at)
    }

    func performFence(_ node: Int, _ command: FenceCommand) {
        if nodes[node].fence.isFrozen {
            if case .expire = command { return }
            // Holds are dropped when the pipe is full.
            if case .hold = command, nodes[node].fence.backlog.count > 30 { return }
            return nodes[node].fence.backlog.append(command)
        }
        switch command {
        case .hold(let until, let term, let order):
            nodes[node].fence.order = order
            nodes[node].fence.isYielding = false
            hold(node, until: until, term: term)
        case .drop(let order):
            nodes[node].fence.order = order
            nodes[node].fence.isYielding = false
            close(node)
        case .yield(let order):
            nodes[node].fence.order = order
            nodes[node].fence.isYielding = true
            close(node)
            planFence(node, .drained, at: now + random.within(settings.drainNs))
        case .drained: if nodes[node].fence.isYielding { step(node, .drained) }
        case .forward(let route): forward(node, to: route)
        case .link(let order): performLink(node, order)
        case .heard(let news): report(node, .link(news))
        case .expire: expire(node)
        case .orphaned:
            nodes[node].fence.isYielding = false
            close(node)
            planFence(node, .tellReleased(rest: 3), at: nodes[node].fence.lineUntil)
        case .tellReleased(let rest): tellReleased(node, rest: rest)
        case .swept(let hasGate): swept(node, hasGate: hasGate)
        }
    }

    private func hold(_ node: Int, until: Instant, term: UInt64) {
        // The hold has expired, but the reply must still name the order.
        guard local(node) < until else { return close(node) }
        nodes[node].fence.until = until
        nodes[node].fence.term = term
        if nodes[node].fence.isPresent, nodes[node].fence.lineUntil < now, !random.happens(3) {
            // Renew immediately: a short delay would only affect the expiry time.
            renew(node, until: world(node, until), writtenAt: now)
        } else {
            let late = random.happens(20) ? random.within(0...lineGraceNs(node)) : random.within(settings.lineNs)
            planLine(
                node, .open(until: world(node, until), writtenAt: now, order: nodes[node].fence.order), after: late)
        }
        let end = world(node, until)
        // A change of the voters can shorten a hold. The real fence's timer follows the latest one, too.
        let plannedAt = nodes[node].fence.expiryPlannedAt
        guard plannedAt <= now || end < plannedAt else { return }
        nodes[node].fence.expiryPlannedAt = end
        planFence(node, .expire, at: end)
    }

    private func expire(_ node: Int) {
        nodes[node].fence.expiryPlannedAt = 0
        guard let until = nodes[node].fence.until else { return }
        if local(node) >= until { return close(node) }
        nodes[node].fence.expiryPlannedAt = world(node, until)
        planFence(node, .expire, at: nodes[node].fence.expiryPlannedAt)
    }

    /// Writes a line that closes.
    private func close(_ node: Int) {
        nodes[node].fence.until = nil
        planLine(node, .close(order: nodes[node].fence.order), after: random.within(settings.lineNs))
    }

    private func planLine(_ node: Int, _ command: KernelCommand, after late: UInt64) {
        let at = max(nodes[node].fence.lineUntil, now + late)
        nodes[node].fence.lineUntil = at
        plan(.kernel(node: node, generation: nodes[node].fence.generation, command), at: at)
    }

    private func report(_ node: Int, _ report: FenceReport) {
        guard !nodes[node].fence.isOrphaned, !nodes[node].fence.isDead else { return }
        let at = max(nodes[node].fence.reportsUntil, now + random.within(settings.fenceNs))
        nodes[node].fence.reportsUntil = at
        plan(.event(node: node, incarnation: nodes[node].incarnation, .fence(report)), at: at)
    }

    private func swept(_ node: Int, hasGate: Bool) {
        setPresent(node, false)
        nodes[node].fence.endsAt = .max
        nodes[node].fence.hasGate = hasGate
        // Cleanup deletes all rules. The next command restores forwarding.
        forward(node, to: nil)
        if settings.fencing.allowsGate { report(node, .gate(isUsable: hasGate)) }
        if let lost = nodes[node].fence.lostOrder { report(node, .dropped(order: lost)) }
        nodes[node].fence.lostOrder = nil
    }

    private func forward(_ node: Int, to route: FlowRoute?) {
        guard nodes[node].fence.route != route else { return }
        nodes[node].fence.route = route
        logEvent("n\(node) forwards what it doesn't know to \(route.map { "n\($0.next.index)" } ?? "nobody")")
        checkForwarding(node)
    }

    private func tellReleased(_ node: Int, rest: Int) {
        let fence = nodes[node].fence
        guard rest > 0, fence.term > 0, fence.isOrphaned else { return }
        checks.recordReleased(node, fence.term)
        let payload = Message.released(term: fence.term).encode()
        for peer in nodes.indices where peer != node {
            guard let slot = fence.slots.firstIndex(of: peer) else { continue }
            if settings.sealed {
                guard let bytes = nodes[node].fence.envelope?.seal(payload, to: MemberID(slot)) else { continue }
                transmit(Datagram(from: node, to: peer, content: .sealed(bytes)))
            } else {
                let content = Datagram.Content.plain(payload: payload, boot: fence.boot, named: fence.boots[peer])
                transmit(Datagram(from: node, to: peer, content: content, slots: fence.slots))
            }
        }
        planFence(node, .tellReleased(rest: rest - 1), at: now + 5_000_000)
    }

    // MARK: the kernel and its tools

    private func lineGraceNs(_ node: Int) -> UInt64 {
        // Without a gate, the shorter delay of `ip` applies.
        nodes[node].fence.hasGate ? UInt64(nodes[node].timing.lineGrace.nanoseconds) : 31_000_000
    }

    func performKernel(_ node: Int, generation: Int, _ command: KernelCommand) {
        if nodes[node].isStalled { return nodes[node].stalledKernel.append((generation, command)) }
        switch command {
        case .open(let until, let writtenAt, let order):
            // Late lines are killed with their `nft` or `ip`.
            guard nodes[node].fence.generation == generation, now <= writtenAt + lineGraceNs(node) else { return }
            let isNew = !nodes[node].fence.isPresent
            renew(node, until: until, writtenAt: writtenAt)
            if nodes[node].fence.isFrozen, !nodes[node].fence.hasGate {
                nodes[node].fence.endsAt = now + random.within(1_000_000_000...1_260_000_000)
                planEnd(node)
            }
            if isNew {
                setPresent(node, true)
                if !nodes[node].fence.isFrozen { report(node, .held) }
            }
            mark(node, 6, more: order)
        case .close(let order):
            guard nodes[node].fence.generation == generation else { return }
            setPresent(node, false)
            report(node, .dropped(order: order))
        case .end:
            nodes[node].fence.endPlannedAt = 0
            guard nodes[node].fence.endsAt <= now else { return planEnd(node) }
            nodes[node].fence.endsAt = .max
            setPresent(node, false)
        }
    }

    /// Sets the gate's timeout to the lease time that remained when the line was written.
    private func renew(_ node: Int, until: UInt64, writtenAt: UInt64) {
        guard nodes[node].fence.hasGate else { return }
        #if TRIAD_BREAKAGES
            let end = until + (isBroken(.gateOutlivesLease) ? UInt64(nodes[node].timing.lease.nanoseconds) : 0)
        #else
            let end = until
        #endif
        // The timeout is rounded down by as much as the kernel's ticks may overshoot.
        let timeout = end > writtenAt + 4_000_000 ? end - writtenAt - 4_000_000 : 0
        nodes[node].fence.endsAt = now + timeout + random.within(0...4_000_000)
        planEnd(node)
    }

    private func planEnd(_ node: Int) {
        let end = nodes[node].fence.endsAt
        guard end < .max, nodes[node].fence.endPlannedAt == 0 || nodes[node].fence.endPlannedAt > end else { return }
        nodes[node].fence.endPlannedAt = end
        plan(.kernel(node: node, generation: nodes[node].fence.generation, .end), at: end)
    }

    private func setPresent(_ node: Int, _ present: Bool) {
        guard nodes[node].fence.isPresent != present else { return }
        nodes[node].fence.isPresent = present
        ownership.append((now, node, present))
        mark(node, 6)
        logEvent("n\(node) \(present ? "answers for the VIP" : "is silent about the VIP")")
        checkOwners()
        checkOwnership(node)
        if present { beginAnnouncements(node) }
    }

    // MARK: what happens to it

    /// The pipe closed: the fence notices, closes and says so, unless it is frozen with the rest.
    func fenceLosesMain(_ node: Int) {
        guard !nodes[node].fence.isDead else { return }
        nodes[node].fence.isOrphaned = true
        if settings.sealed, nodes[node].fence.boot > 0, let me = member(node, of: node), let roster = nodes[node].roster
        {
            nodes[node].fence.envelope = Envelope(
                Self.naming(roster), me: me,
                memberCount: settings.spares > 0 ? Limits.memberSlotsMax : settings.members,
                boot: nodes[node].fence.boot, keys: Self.keys, sequenceStart: Envelope.fenceSequenceBit | now,
                knownBoots: nodes[node].fence.boots)
        }
        let at = max(nodes[node].fence.busyUntil, now + random.within(settings.fenceNs))
        planFence(node, .orphaned, at: at)
    }

    /// Ends the fence process. The kernel keeps the VIP until it expires.
    func loseFence(_ node: Int) {
        guard !nodes[node].fence.isDead else { return }
        // A frozen fence has already stopped renewing.
        if !nodes[node].fence.isFrozen { leaveToKernel(node) }
        nodes[node].fence.generation += 1
        nodes[node].fence.isDead = true
        nodes[node].fence.isFrozen = false
        nodes[node].fence.isYielding = false
        nodes[node].fence.backlog = []
        nodes[node].fence.expiryPlannedAt = 0
        nodes[node].fence.lostOrder = nodes[node].fence.lastOrder
    }

    /// The fence alone is killed; its main process starts another.
    func killFence(_ node: Int, after pause: UInt64) {
        // `trust` doesn't wait for an orphaned address to expire.
        guard nodes[node].member != nil, !nodes[node].fence.isDead, !nodes[node].fence.isFrozen,
            settings.fencing != .trust
        else { return }
        logEvent("n\(node)'s fence is killed")
        loseFence(node)
        let incarnation = nodes[node].incarnation
        after(.nanoseconds(Int64(pause))) { world in
            guard world.nodes[node].incarnation == incarnation, world.nodes[node].fence.isDead else { return }
            world.logEvent("n\(node) starts another fence")
            world.startFence(node)
        }
    }

    /// Without power there is neither process nor kernel.
    func cutPower(_ node: Int) {
        nodes[node].fence.generation += 1
        nodes[node].fence.isDead = true
        nodes[node].fence.isFrozen = false
        nodes[node].fence.isYielding = false
        nodes[node].fence.endsAt = .max
        nodes[node].fence.endPlannedAt = 0
        nodes[node].fence.expiryPlannedAt = 0
        forgetFence(node)
        setPresent(node, false)
    }

    /// Clears the main process's fence state.
    /// - Parameter returns: the new process knows that an earlier fence existed.
    func forgetFence(_ node: Int, returns: Bool = false) {
        nodes[node].fence.route = nil
        nodes[node].fence.wantedRoute = nil
        nodes[node].fence.lastOrder = 0
        nodes[node].fence.lostOrder = returns ? 0 : nil
    }

    func freezeFence(_ node: Int) {
        guard !nodes[node].fence.isDead, !nodes[node].fence.isFrozen else { return }
        nodes[node].fence.isFrozen = true
        nodes[node].fence.expiryPlannedAt = 0
        if let until = nodes[node].fence.until, local(node) < until, random.happens(500) {
            // The child still executes a line written just before the freeze.
            let late = random.within(0...lineGraceNs(node))
            planLine(
                node, .open(until: world(node, until), writtenAt: now, order: nodes[node].fence.order), after: late)
        }
        leaveToKernel(node)
    }

    func thawFence(_ node: Int) {
        guard nodes[node].fence.isFrozen else { return }
        nodes[node].fence.isFrozen = false
        if !nodes[node].fence.hasGate { nodes[node].fence.endsAt = .max }
        expire(node)
        // Report changes made during the freeze.
        if nodes[node].fence.isPresent { report(node, .held) }
        let backlog = nodes[node].fence.backlog
        nodes[node].fence.backlog = []
        for command in backlog { performFence(node, command) }
    }

    private func leaveToKernel(_ node: Int) {
        guard !nodes[node].fence.hasGate else { return }
        // Renewed up to 300 ms ago, for 1.00 to 1.26 s.
        nodes[node].fence.endsAt = now + random.within(700_000_000...1_260_000_000)
        planEnd(node)
    }
}
