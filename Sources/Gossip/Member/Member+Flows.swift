// Member+Flows: connections that outlive a move of the VIP, planned or not.
//
//   n1 leads ──timeoutNow, keepsFlows──▶ n2 campaigns, leads: forwards to n1 what began elsewhere
//      │ n2's first heartbeat: `.yield`: n1 answers no ARP any more, serves what still reaches it
//      ▼
//   n1 drains, says so in its summaries (drainedTerm: the term it led) ── `.drained` ──▶ summary says 0, n2 stops
//      │ once everybody must have heard that: what came to n1 meanwhile may have been for an earlier owner
//      ▼
//   `.drop`
//
// Who lost the lead because it stood still for a moment, or wasn't heard, has connections as well. The new leader expects
// that, and sends it what nobody else knows from the first moment, for as long as an election may take; the old one
// says that it drains as soon as it is awake, and yields when it hears its successor. A packet on the way to one that is
// still asleep, or dead, is lost and sent again; a reset would be final.
//
// Moves may follow each other before the first one's connections are over. Then each node that has some of an earlier
// term passes on what it doesn't know to the one that drains a still earlier term: the owner first, then down the terms.
// Terms only go down on the way, so no packet goes in circles.
//
// A node that comes to own the VIP again is at the head of the chain and, until its next summary, lower down, too: what it
// owned before, clients send to the node before it until they hear who owns the VIP, and that one must pass it back. So
// each node looks at who sent a packet. What comes from a node further down goes on below that one, for it has been
// there; what comes from one further up goes on below this node, past those that have led since: they are further up, too.
// n1, n3 and n2 own the VIP one after the other, then n1 again:
//
//   client ─▶ n1, owner again ──▶ n2 ─ (from n1: not back to it) ─▶ n3
//   client ─▶ n2, which it takes for the owner ──▶ n1, if it is n1's ─ (from n2: what is below that) ─▶ n3

extension Member {
    /// In a move to this member (nil: to anyone) connections can go on: both have a gate, one to be silent behind, one to
    /// forward with, and they are neighbours. Without a link here nothing that is forwarded arrives.
    public func movesKeepFlows(to target: MemberID?, now: Instant) -> Bool {
        let candidates = successors(to: target, now: now)
        return hasGate && fitness.hasLink && configuration.hasVIP && !candidates.isEmpty
            && candidates.allSatisfy(isGatedNeighbour)
    }

    /// It can forward to this member, and this member to it.
    func isGatedNeighbour(_ peer: MemberID) -> Bool {
        peers[peer.index].summary?.condition.hasGate ?? false && !offLink.contains(peer)
    }

    /// How long packets still go to a draining member that isn't heard of, and connections are worth keeping for a member
    /// that lost the VIP. Their clients send again and again meanwhile.
    static var flowPatience: Duration { .seconds(3) }

    /// As the new leader after a planned move: what the old one keeps is forwarded from the first moment.
    mutating func takeOverFlows(by transfer: PlannedMove.Transfer) {
        for peer in configuration.peers {
            let known = peers[peer.index].flows.drainedTerm
            peers[peer.index].flows.drain(after: transfer.drainedTerm(of: peer, known: known))
        }
    }

    /// The same after any other election, for what the last leader may keep.
    mutating func expectFlows(now: Instant) {
        guard let last = configuration.peers.max(by: { peers[$0.index].flows.ledTerm < peers[$1.index].flows.ledTerm }),
            peers[last.index].flows.mayHaveMore(than: lastLedTerm), isGatedNeighbour(last)
        else { return }
        peers[last.index].flows.expect(until: now.advanced(by: timing.electionTimeoutMax))
    }

    /// The term whose connections this member is about to keep: deposed, it hasn't heard its successor yet. Were
    /// it silent about that, a summary of these milliseconds would end the forwarding that has just begun.
    var yieldingTerm: UInt64 {
        hasGate && move.keepsFlows(of: lastLedTerm, isHolding: fence.heldUntil != nil) ? lastLedTerm : 0
    }

    /// Tells the fence where packets go that belong to no connection of this node, when that changes.
    mutating func forwardFlows(now: Instant) {
        for peer in configuration.peers { peers[peer.index].flows.elapse(now: now) }
        guard hasGate else { return }
        let route = configuration.hasVIP ? flowRoute(now: now) : nil
        guard route != flowsGo else { return }
        flowsGo = route
        emit(.forward(to: route))
    }

    private func flowRoute(now: Instant) -> FlowRoute? {
        // The votes are still out, but the fence needs a moment to be ready for what it takes over.
        let transfer = move.transfer
        let isHead = role == .leader || transfer?.keepsFlows ?? false
        // Deposed in a move, it stays the owner until it hears its successor, and what reaches it goes where it went.
        let below = isHead ? term : max(move.servedTerm, fence.heldUntil == nil ? 0 : lastLedTerm)
        let drained = configuration.peers.map { peer -> (peer: MemberID, term: UInt64) in
            let known = peers[peer.index].flows.drainedTerm
            return (peer, transfer?.drainedTerm(of: peer, known: known) ?? known)
        }
        let serving = drained.filter { (peer: MemberID, term: UInt64) in
            term > 0 && (term < below || breaks(.forwardsUpward)) && mayServe(peer, now: now)
        }
        let chain = serving.sorted { $0.term > $1.term }.map(\.peer)
        let led = peers.map(\.flows.ledTerm)
        let hasRisen = { (peer: MemberID) in led[peer.index] > below }
        guard let first = chain.first(where: hasRisen) ?? chain.first else { return nil }
        let next = { (sender: MemberID) -> MemberID? in
            if let place = chain.firstIndex(of: sender), !hasRisen(sender) {
                return chain[(place + 1)...].first { !hasRisen($0) }
            }
            // With nobody else to ask, one that has risen may know more.
            return chain.first { $0 != sender && !hasRisen($0) } ?? (chain.contains(sender) ? sender : nil)
        }
        let detours = configuration.peers.map { FlowRoute.Detour(from: $0, to: next($0)) }.filter { $0.to != first }
        return FlowRoute(first, detours: detours)
    }

    /// What its kernel and fence serve is served while its main process stands still.
    private func mayServe(_ peer: MemberID, now: Instant) -> Bool {
        peers[peer.index].flows.isExpected
            || peers[peer.index].aliveAt.map { $0.duration(to: now) < max(Self.flowPatience, timing.silence) } ?? false
    }

    /// This member serves or passes on packets for the VIP, which another one owns.
    public var keepsFlows: Bool { move.keepsFlows }

    /// The kept connections are over.
    mutating func drained(now: Instant) {
        // Three summaries: one may be lost.
        if move.drained(until: now.advanced(by: timing.summary * 3)) { nextSummary = now }
    }

    mutating func endDrain(now: Instant) {
        if move.endDrain(now: now) { emit(.drop(order: fence.endDrain())) }
    }
}
