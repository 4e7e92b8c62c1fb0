// Member+Flows: keeps client connections alive across a planned or unplanned VIP move.
//
//   n1 leads ──timeoutNow, keepsFlows──▶ n2 campaigns and leads; it forwards packets of unknown connections to n1
//      │ on n2's first heartbeat, `.yield`: n1 stops answering ARP and serves the packets that still reach it
//      ▼
//   n1 drains, and its summaries carry the term it led (drainedTerm) ── `.drained` ──▶ drainedTerm is 0, n2 stops
//      │ once all peers must know; until then n1 may have to forward packets for an earlier owner
//      ▼
//   `.drop`
//
// A leader that was deposed after a brief stall or packet loss also has live connections. So a new leader forwards
// unknown packets to its predecessor from the start, for one election timeout. The old leader announces that it drains
// as soon as it runs again, and yields when it hears its successor. A packet sent to a frozen or dead node is lost and
// retransmitted, whereas a reset would end the connection.
//
// The VIP may move again while connections are still draining. The nodes then form a chain: the owner first, then the
// draining nodes by descending term. Each forwards unknown packets to the next. Terms only decrease, so packets can't
// loop.
//
// A node that owns the VIP again is at the head of the chain and, until its next summary, also further down. Clients
// send to the previous owner until they learn of the move, and that node must pass their packets back. So the next hop
// depends on the sender. A packet from a node further down continues below that node, which has already seen it. A
// packet from a node further up continues below this node, and skips nodes that have led since, because they are
// further up too. For example, n1, n3 and n2 own the VIP in turn, then n1 again:
//
//   client ─▶ n1, owner again ──▶ n2 ─ (from n1: not back to it) ─▶ n3
//   client ─▶ n2, by a stale ARP entry ──▶ n1, which serves its own ─ (from n2: continue below n2) ─▶ n3

extension Member {
    /// Whether connections survive a move to `target` (nil: any successor). Both nodes must be on the same link and
    /// have a gate: the old owner to suppress ARP, the new one to forward. This node's link must be up.
    public func movesKeepFlows(to target: MemberID?, now: Instant) -> Bool {
        let candidates = successors(to: target, now: now)
        return hasGate && fitness.hasLink && configuration.hasVIP && !candidates.isEmpty
            && candidates.allSatisfy(isGatedNeighbour)
    }

    /// The peer has a gate and is on the same link, so packets can be forwarded in both directions.
    func isGatedNeighbour(_ peer: MemberID) -> Bool {
        peers[peer.index].summary?.condition.hasGate ?? false && !offLink.contains(peer)
    }

    /// How long packets are still forwarded to an unreachable draining member, and how long a member that lost the VIP
    /// keeps its connections. Clients retransmit during this time.
    static var flowTimeout: Duration { .seconds(3) }

    /// As the new leader after a planned move: forwards to the draining members from the start.
    mutating func takeOverFlows(by transfer: PlannedMove.Transfer) {
        for peer in configuration.peers {
            let known = peers[peer.index].flows.drainedTerm
            peers[peer.index].flows.drain(after: transfer.drainedTerm(of: peer, known: known))
        }
    }

    /// As the new leader after any other election: assumes that the previous leader still has connections.
    mutating func expectFlows(now: Instant) {
        guard let last = configuration.peers.max(by: { peers[$0.index].flows.ledTerm < peers[$1.index].flows.ledTerm }),
            peers[last.index].flows.mayHaveMore(than: lastLedTerm), isGatedNeighbour(last)
        else { return }
        peers[last.index].flows.expect(until: now.advanced(by: timing.electionTimeoutMax))
    }

    /// The term whose connections this deposed member will keep once it hears its successor; 0 for none. Summaries must
    /// already report it, or the successor would stop the forwarding that it has just started.
    var yieldingTerm: UInt64 {
        hasGate && move.keepsFlows(of: lastLedTerm, isHolding: fence.heldUntil != nil) ? lastLedTerm : 0
    }

    /// Sends the fence the route for packets of unknown connections whenever that route changes.
    mutating func forwardFlows(now: Instant) {
        for peer in configuration.peers { peers[peer.index].flows.tick(now: now) }
        guard hasGate else { return }
        let route = configuration.hasVIP ? flowRoute(now: now) : nil
        guard route != flowsGo else { return }
        flowsGo = route
        emit(.forward(to: route))
    }

    private func flowRoute(now: Instant) -> FlowRoute? {
        guard move.transfer != nil || peers.contains(where: { $0.flows.drainedTerm > 0 }) else { return nil }
        // A transfer's target sets its route while votes are pending, because the fence needs time to install it.
        let transfer = move.transfer
        let isHead = role == .leader || transfer?.keepsFlows ?? false
        // A leader that is deposed in a move keeps the VIP and its route until it hears its successor.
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
            if let position = chain.firstIndex(of: sender), !hasRisen(sender) {
                return chain[(position + 1)...].first { !hasRisen($0) }
            }
            // If no other node is left, try one that has led since.
            return chain.first { $0 != sender && !hasRisen($0) } ?? (chain.contains(sender) ? sender : nil)
        }
        let overrides = configuration.peers.map { FlowRoute.NextHopOverride(from: $0, to: next($0)) }.filter {
            $0.to != first
        }
        return FlowRoute(first, overrides: overrides)
    }

    /// The peer may still serve connections. Its kernel and fence keep working while its main process is stalled.
    /// Packets can't be forwarded to a peer behind a router, so its clients are reset instead of left waiting.
    private func mayServe(_ peer: MemberID, now: Instant) -> Bool {
        if offLink.contains(peer) { return false }
        return peers[peer.index].flows.isExpected
            || peers[peer.index].aliveAt.map { $0.duration(to: now) < max(Self.flowTimeout, timing.silence) } ?? false
    }

    /// The peer leads, or the owner forwards packets to it, as far as this member knows.
    public func mayServeFlows(_ peer: MemberID, now: Instant) -> Bool {
        knownLeader(now: now) == peer || peers[peer.index].flows.drainedTerm > 0 && mayServe(peer, now: now)
    }

    /// This member serves or forwards packets for a VIP that another member owns.
    public var keepsFlows: Bool { move.keepsFlows }

    /// The connections that were kept after a move have ended.
    mutating func drained(now: Instant) {
        // Wait three summary intervals, because a summary may be lost.
        if move.drained(until: now.advanced(by: timing.summary * 3)) { nextSummary = now }
    }

    mutating func endDrain(now: Instant) {
        if move.endDrain(now: now) { emit(.drop(order: fence.endDrain())) }
    }
}
