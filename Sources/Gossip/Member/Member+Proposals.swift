// Member+Proposals: carries an operator's change from any node into the log, and reports the outcome.
//
// The receiving node resends the change to the leader, through a peer if necessary, until it has applied the change
// itself. Each node has one change in flight at a time, which preserves their order. The table records each node's last
// request, so a duplicate has no effect (dissertation, 6.3).

struct Proposal: Sendable {
    let request: RequestID
    let command: Command
    let deadline: Instant
    var sentAt: Instant?
}

extension Member {
    /// How long a change may wait to be committed and applied.
    private static var proposalTimeout: Duration { .seconds(5) }
    private static var repeatInterval: Duration { .milliseconds(100) }

    var proposalDeadline: Instant? {
        guard let head = proposals.first else { return nil }
        let again = head.sentAt?.advanced(by: Self.repeatInterval) ?? head.deadline
        return proposals.reduce(again) { min($0, $1.deadline) }
    }

    mutating func propose(_ command: Command, _ request: RequestID, now: Instant) {
        if let problem = refusal(of: command) { return emit(.answer(request, .refused(problem))) }
        if let problem = disksProblem(now: now) {
            let remedy =
                "nothing was changed: a majority of the nodes must store each change; "
                + "free disk space or repair the disks"
            return emit(.answer(request, .unacknowledged("\(problem), so \(remedy)")))
        }
        if let partner = absentPartner(now: now) {
            let problem = Self.pairProblem(without: configuration.name(partner))
            return emit(.answer(request, .unacknowledged("nothing was changed: \(problem)")))
        }
        if isForced || forcedPeer(now: now) != nil, !canElect(now: now) {
            let reason = "nothing was changed: a majority of the nodes must store each change, and there is no quorum"
            return emit(.answer(request, .unacknowledged("\(reason); bring the missing nodes back")))
        }
        guard proposals.count < Limits.proposalsMax else {
            return emit(.answer(request, .refused("\(proposals.count) changes are already pending; try again later")))
        }
        let deadline = now.advanced(by: Self.proposalTimeout)
        proposals.append(Proposal(request: request, command: command, deadline: deadline))
        if proposals.count == 1 { dispatchProposal(now: now) }
    }

    /// Why an operator's change is invalid; nil if it is valid.
    private func refusal(of command: Command) -> String? {
        switch command {
        case .establish, .verdict, .scale, .locate, .enlarge, .select: "only the leader can make this change"
        case .stage(let piece) where piece.name == Roster.document: "only the leader can make this change"
        // The state of a server outlasts its entry in the file.
        case .setAdmin(let id, .ready) where table[id]?.admin ?? .ready != .ready: nil
        case .setAdmin(let id, _), .remove(let id): isServer(id) ? nil : unknown(id)
        case .stage, .publish, .discard, .deploy, .evacuation, .endOverride, .bans:
            command.wireVersion <= wireVersion
                ? nil : "not all nodes run a version that supports this change; upgrade them first"
        case .setWeight(let id, let weight):
            (0...Limits.weightMax).contains(weight)
                ? (isServer(id) ? nil : unknown(id)) : "weight \(weight) must be between 0 and \(Limits.weightMax)"
        case .add(let id, _):
            isServer(id)
                ? "\(id) already exists"
                : servers.count < Limits.serversMax ? nil : "the limit of \(Limits.serversMax) servers is reached"
        }
    }

    private func isServer(_ id: ServerID) -> Bool { servers.hasSorted(id) }

    private func unknown(_ id: ServerID) -> String {
        let names = servers.prefix(20).map(\.description).joined(separator: ", ")
        return "there is no server \(id); known servers: \(names)\(servers.count > 20 ? ", …" : "")"
    }

    private mutating func dispatchProposal(now: Instant) {
        guard let head = proposals.first else { return }
        proposals[0].sentAt = now
        let command = head.command
        if role == .leader {
            appendRequest(head.request, command, now: now)
        } else if let leader = currentLeader, hasRecentContact(leader, now: now) {
            send(.request(head.request, command, hops: 2), to: leader)
        } else {
            // A peer that knows the leader forwards the request. Duplicates are applied only once.
            for peer in configuration.peers where hasRecentContact(peer, now: now) {
                send(.request(head.request, command, hops: 2), to: peer)
            }
        }
    }

    mutating func resendProposals(now: Instant) {
        guard !proposals.isEmpty else { return }
        for proposal in proposals where now >= proposal.deadline {
            let disks = failingDisks.map { "; the disk of node \(configuration.name($0)) can't be written" }
            let reason =
                "not acknowledged by a majority within \(Self.proposalTimeout.components.seconds)s; "
                + "the change may still be applied" + disks.joined()
            emit(.answer(proposal.request, .unacknowledged(reason)))
        }
        proposals.removeAll { now >= $0.deadline }
        if let head = proposals.first, head.sentAt.map({ $0.duration(to: now) >= Self.repeatInterval }) ?? true {
            dispatchProposal(now: now)
        }
    }

    /// Appends the pending local change after an election or a failed handover.
    mutating func adoptProposals(now: Instant) { dispatchProposal(now: now) }

    mutating func receiveRequest(
        _ request: RequestID, _ command: Command, hops: Int, from sender: MemberID, now: Instant
    ) {
        guard peers.indices.contains(request.origin.index), request.origin != me else { return }
        if role == .leader {
            appendRequest(request, command, now: now)
        } else if hops > 0, let leader = currentLeader, leader != sender, leader != request.origin {
            send(.request(request, command, hops: hops - 1), to: leader)
        }
    }

    private mutating func appendRequest(_ request: RequestID, _ command: Command, now: Instant) {
        switch command {
        case .establish, .verdict, .scale, .locate, .enlarge, .select: return
        case .stage(let piece) where piece.name == Roster.document: return
        default: if command.wireVersion > wireVersion { return }
        }
        let unapplied = log.entries.suffix(Int(log.lastIndex - appliedIndex))
        guard move.handover == nil, !commits.isStuck, unapplied.count < Limits.uncommittedMax,
            !table.hasApplied(request), !unapplied.contains(where: { $0.request == request })
        else { return }
        appendAsLeader(stamped(command, now: now), request: request)
        if breaks(.doneBeforeCommit), proposals.first?.request == request {
            proposals.removeFirst()
            emit(.answer(request, .done))
        }
        sendAppends(now: now)
    }

    /// Completes the pending local change if this applied entry carries it.
    mutating func applied(_ entry: Entry, _ outcome: Outcome, now: Instant) {
        guard let head = proposals.first, entry.request == head.request else { return }
        proposals.removeFirst()
        emit(.answer(head.request, outcome))
        dispatchProposal(now: now)
    }

    /// Completes the pending local change if an installed snapshot includes it.
    mutating func snapshotApplied(now: Instant) {
        guard let head = proposals.first, table.isLast(head.request, of: configuration.name(me)) else { return }
        proposals.removeFirst()
        emit(.answer(head.request, snapshotOutcome(of: head.command)))
        dispatchProposal(now: now)
    }

    /// A snapshot shows that a command was applied, but not its outcome. `add` and document commands may have failed.
    private func snapshotOutcome(of command: Command) -> Outcome {
        let unknown = "the change reached the cluster, but this node doesn't know its result"
        if case .add(let id, let address) = command, table[id]?.address != address {
            return .unacknowledged("\(unknown); check \(id)")
        }
        if case .bans(let change) = command, change.action != .unban,
            change.networks.contains(where: { table.bans[$0].isEmpty })
        {
            return .unacknowledged("\(unknown); check `triad bans`")
        }
        if case .deploy = command { return .unacknowledged(unknown) }
        if case .evacuation = command { return .unacknowledged(unknown) }
        return command.isOfDocuments ? .unacknowledged(unknown) : .done
    }
}
