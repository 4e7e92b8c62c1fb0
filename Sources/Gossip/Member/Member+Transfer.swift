// Member+Transfer: planned leadership transfers, or handovers (dissertation, 3.10). PlannedMove holds the state.
//
//   any member ── handoverRequest ──▶ leader: the runtime drains connections if needed, then steps `.handover`
//                                       │ appends no more entries; once the target has the whole log:
//                                       └── timeoutNow ──▶ the target campaigns at once; voters ignore their promises
//
// If the target isn't elected in time, the leader continues. A member that resigns steps down even without a successor.

extension Member {
    mutating func requestHandover(to target: MemberID?, now: Instant) {
        if role == .leader { return wantHandover(to: target, because: .requested) }
        if let leader = currentLeader { return send(.handoverRequest(to: target), to: leader) }
        // A peer that knows the leader forwards the request.
        for peer in configuration.peers where hasRecentContact(peer, now: now) {
            send(.handoverRequest(to: target), to: peer)
        }
    }

    mutating func receiveHandoverRequest(to target: MemberID?, from sender: MemberID, now: Instant) {
        if role != .leader {
            if let leader = currentLeader, leader != sender { send(.handoverRequest(to: target), to: leader) }
        } else if handoverProblem(to: target, now: now) == nil {
            wantHandover(to: target, because: .requested)
        }
    }

    /// As leader: asks the runtime to prepare a handover.
    mutating func wantHandover(to target: MemberID?, because motive: HandoverMotive) {
        handoverMotive = motive
        move.want(isAutomatic: motive != .requested)
        emit(.handoverWanted(to: target))
    }

    /// Starts the handover that the runtime has prepared. A refusal is reported as an event.
    mutating func beginHandover(to target: MemberID?, now: Instant) {
        guard role == .leader, move.handover == nil else { return }
        let problem = handoverProblem(to: target, now: now)
        let candidates = successors(to: target, now: now)
        guard problem == nil, let best = best(of: candidates) else {
            move.refuse()
            return logEvent(.handover, "can't hand over: \(problem ?? "no other node is available")")
        }
        move.begin(
            to: best, term: term, keepsFlows: movesKeepFlows(to: best, now: now), timeout: timing.electionTimeoutMax,
            now: now)
        logEvent(.handover, "\(configuration.name(me)) hands over to \(configuration.name(best))")
        sendAppends(now: now)
        pushHandover()
    }

    /// Tells the target to campaign as soon as it has the whole log.
    mutating func pushHandover() {
        guard let handover = move.handover,
            peers[handover.target.index].progress.matchIndex == log.lastIndex
        else { return }
        let message = Message.timeoutNow(
            term: term, keepsFlows: handover.keepsFlows, isAutomatic: move.isAutomatic,
            drained: handover.keepsFlows ? peers.prefix(configuration.roster.count).map(\.flows.drainedTerm) : [])
        send(message, to: handover.target)
    }

    mutating func handoverElapsed(now: Instant) {
        guard let handover = move.handover else { return }
        guard let target = move.tick(isProgressing: isProgressing(handover, now: now), now: now) else { return }
        logEvent(
            .handover, "\(configuration.name(target)) did not take over; \(configuration.name(me)) remains the leader")
        adoptProposals(now: now)
    }

    mutating func receiveTimeoutNow(_ transfer: PlannedMove.Transfer, now: Instant) {
        guard transfer.term == term, role == .follower, transfer.from == currentLeader, mayCampaign,
            !configuration.isAside(me)
        else { return }
        move.takeOver(transfer)
        becomeCandidate(now: now)
    }

    mutating func resign(now: Instant) {
        move.resign()
        forcedHoldAt = nil
        if role != .follower { becomeFollower(term: term, leader: nil, now: now) }
        relinquish()
    }
}
