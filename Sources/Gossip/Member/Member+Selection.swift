// Member+Selection: switches a backend from one server to another, so that the two never have client sessions at once.
// "One server at a time" in DESIGN.md has the safety argument.
//
//   a is open ── a fails, b is eligible ──▶ b is selected, closed ── every member is clear ──▶ b is open
//                                           each member closes its sessions on a
//
// Both steps are log entries, so any leader can finish a switch. A member may have sessions only while it holds a
// session lease. It regularly reports the selections that are in effect in its data plane, and the leader renews the
// lease if they are the current ones. A member is *clear* once it has reported the switch or its lease has expired.

/// A member's state for the selections, apart from the agreed table.
struct SelectionState: Sendable {
    /// How long a member may keep its sessions after it sent the report that the leader confirmed. An election or a
    /// short stall fits into it, and a switch that has to wait for it fits into the default queue timeout.
    static let lease = Duration.seconds(3)
    static let reportInterval = Duration.milliseconds(250)
    /// Added to others' leases, for clock drift and for closing the sessions.
    static let margin = Duration.milliseconds(250)
    /// Lets the former server notice that its connections were closed.
    static let settling = Duration.milliseconds(50)
    /// The longest wait for the first health check of a preferred server.
    static let firstCheckTimeout = Duration.seconds(3)

    /// The backends of this node's configuration, and when they last changed.
    var backends: [SingleBackend] = []
    var configuredAt: Instant
    /// The digest of the selections that this node's data plane has put into effect.
    var inEffect: UInt64 = 0
    var leaseEnd: Instant?
    var nextReport: Instant

    // As leader:

    /// The term of `earlierLeasesEnd`, the time by which all leases from earlier leaders have expired.
    var term: UInt64 = 0
    var earlierLeasesEnd: Instant
    /// The selections are reviewed at this time, and whenever the applied index differs from `reviewedIndex`.
    var nextReview: Instant
    var reviewedIndex: UInt64 = 0
    /// The current digest, since when it is known, and since when all members are clear.
    var progress: (digest: UInt64, since: Instant, clearSince: Instant?)
    /// Since when a choice waits for a preferred server's first health check.
    var tentativeSince: Instant?

    init(now: Instant, firstReport: Instant) {
        configuredAt = now
        earlierLeasesEnd = now
        nextReview = now
        nextReport = firstReport
        progress = (0, now, nil)
    }
}

extension Member {
    /// Until this time the node may have sessions on the selected servers; nil if it has never had a lease.
    public var sessionLeaseEnd: Instant? { selection.leaseEnd }

    private var usesSelections: Bool { !selection.backends.isEmpty || !table.selections.isEmpty }

    var selectionDeadline: Instant? {
        guard usesSelections else { return nil }
        return role == .leader ? min(selection.nextReport, selection.nextReview) : selection.nextReport
    }

    mutating func configure(_ backends: [SingleBackend], now: Instant) {
        guard backends != selection.backends else { return }
        (selection.backends, selection.configuredAt, selection.nextReview) = (backends, now, now)
    }

    mutating func selectionsTookEffect(digest: UInt64, now: Instant) {
        (selection.inEffect, selection.nextReview) = (digest, now)
        if now >= startedAt.advanced(by: startLeaseTerms.lease) { selection.nextReport = now }
    }

    /// Called in every step.
    mutating func tendSelections(now: Instant) {
        if role == .leader, selection.term != term {
            // After a transfer, the previous leader may grant leases until its own lease as leader ends.
            let overlap = configuration.roster.leaseTerms.joined(with: timing.leaseTerms).lease
            selection.term = term
            selection.earlierLeasesEnd = now.advanced(by: overlap + SelectionState.lease + SelectionState.margin)
        }
        guard usesSelections else { return }
        if now >= selection.nextReport { reportSelections(now: now) }
        if role == .leader, now >= selection.nextReview || appliedIndex != selection.reviewedIndex {
            reviewSelections(now: now)
        }
    }

    // MARK: Session leases

    private mutating func reportSelections(now: Instant) {
        selection.nextReport = now.advanced(by: SelectionState.reportInterval)
        // A lone owner can't rule out a majority that switches. An operator who forces a node has done so.
        let grantsItself = isForced && !hasUnappliedSelection && (!servesAlone || breaks(.loneOwnerKeepsSessions))
        if grantsItself || mayGrant(selection.inEffect, to: me, now: now) {
            selection.leaseEnd = now.advanced(by: SelectionState.lease)
        } else if let currentLeader, currentLeader != me {
            send(.selectionReport(digest: selection.inEffect, stamp: now.nanoseconds / 1000), to: currentLeader)
        }
    }

    /// Only a leader that knows the current selections renews a lease, and only for a voter that has them in effect.
    private func mayGrant(_ digest: UInt64, to member: MemberID, now: Instant) -> Bool {
        role == .leader && hasQuorum(now: now) && digest == table.selections.digest
            && (hasAppliedOwnTerm || !hasUnappliedSelection) && (member == me || configuration.roster.votes(member))
    }

    /// The table's selections may be outdated, as after a restart. Even a forced owner then has no sessions.
    public var hasUnappliedSelection: Bool {
        unapplied.contains { if case .select = $0.command { true } else { false } }
    }

    mutating func receiveSelectionReport(digest: UInt64, stamp: UInt64, from peer: MemberID, now: Instant) {
        if digest == table.selections.digest, peers[peer.index].selectionsInEffect != digest {
            peers[peer.index].selectionsInEffect = digest
            selection.nextReview = now
        }
        guard mayGrant(digest, to: peer, now: now) else { return }
        peers[peer.index].sessionLeaseEnd = now.advanced(by: SelectionState.lease + SelectionState.margin)
        send(.sessionLease(stamp: stamp), to: peer)
    }

    /// The lease counts from the time of the report, so a delayed reply doesn't extend it.
    mutating func receiveSessionLease(stamp: UInt64, now: Instant) {
        guard stamp <= now.nanoseconds / 1000 else { return }
        let end = Instant(nanoseconds: stamp * 1000).advanced(by: SelectionState.lease)
        selection.leaseEnd = max(end, selection.leaseEnd ?? end)
    }

    /// As leader: the time by which the member's session lease has certainly expired.
    private func sessionLeaseEnd(of member: MemberID) -> Instant {
        let granted =
            member == me ? selection.leaseEnd?.advanced(by: SelectionState.margin) : peers[member.index].sessionLeaseEnd
        let earlier = breaks(.forgetsSessionLeases) ? startedAt : selection.earlierLeasesEnd
        return max(granted ?? earlier, earlier)
    }

    /// As leader: the member must keep its slot, because a switch wouldn't wait for a node that has none.
    func mayHaveSessions(_ member: MemberID, now: Instant) -> Bool {
        usesSelections && now < sessionLeaseEnd(of: member)
    }

    // MARK: Switching

    private mutating func reviewSelections(now: Instant) {
        selection.reviewedIndex = appliedIndex
        selection.nextReview = now.advanced(by: SelectionState.reportInterval)
        guard hasQuorum(now: now), mayDecide, !hasUnappliedSelection else { return }
        let names = selection.backends.map(\.name).sorted()
        let obsolete = table.selections.records.filter { record in
            names.dropFirst(names.partitioningIndex { $0 < record.backend }).first != record.backend
        }
        var commands = switches(inheriting: obsolete.map(\.server.address), now: now)
        if commands.isEmpty { commands = openings(now: now) }
        if commands.isEmpty, selection.tentativeSince == nil, isConfigurationShared(now: now) {
            commands = obsolete.map { .select(backend: $0.backend, nil) }
        }
        for command in commands.prefix(64) { appendAsLeader(command, request: nil) }
        if !commands.isEmpty { sendAppends(now: now) }
    }

    /// The entries that begin a switch, for the backends that need another server.
    private mutating func switches(inheriting addresses: [String], now: Instant) -> [Command] {
        let since = selection.tentativeSince ?? now
        selection.tentativeSince = nil
        var commands: [Command] = []
        for backend in selection.backends {
            guard
                case .select(let server, let reason, let isTentative) = backend.choice(in: table, inherited: addresses),
                table.selections[backend.name] != nil || table.selections.records.count < Limits.selectionsMax
            else { continue }
            if isTentative, since.duration(to: now) < SelectionState.firstCheckTimeout {
                selection.tentativeSince = since
                continue
            }
            let selected = SelectedServer(
                name: server.name, address: server.address, isOpen: false, reason: reason, atMs: wallClockMs)
            commands.append(.select(backend: backend.name, selected))
        }
        return commands
    }

    /// The entries that end the switches in progress; none until all members are clear.
    private mutating func openings(now: Instant) -> [Command] {
        let closed = table.selections.records.filter { !$0.server.isOpen }
        if closed.isEmpty { return [] }
        if selection.progress.digest != table.selections.digest {
            selection.progress = (table.selections.digest, now, nil)
        }
        guard configuration.roster.members.allSatisfy({ isClear($0, now: now) }) else { return [] }
        let since = selection.progress.clearSince ?? now
        selection.progress.clearSince = since
        guard since.duration(to: now) >= SelectionState.settling else {
            selection.nextReview = since.advanced(by: SelectionState.settling)
            return []
        }
        return closed.map { record in
            var server = record.server
            server.isOpen = true
            return .select(backend: record.backend, server)
        }
    }

    /// The member has no session on a server that the current selections exclude.
    private func isClear(_ member: MemberID, now: Instant) -> Bool {
        let reported = member == me ? selection.inEffect : peers[member.index].selectionsInEffect
        if reported == table.selections.digest || breaks(.switchesAtOnce) { return true }
        // A live member without a lease may have sessions from before the backend had a selection.
        if isAlive(member, now: now), selection.progress.since.duration(to: now) < SelectionState.lease { return false }
        return now >= sessionLeaseEnd(of: member)
    }

    /// All live members have this node's configuration, so none of them needs a selection that this node doesn't.
    private func isConfigurationShared(now: Instant) -> Bool {
        !isFresh(selection.configuredAt, now: now)
            && configuration.peers.allSatisfy {
                !isAlive($0, now: now) || peers[$0.index].summary?.configuration == configuration.digest
            }
    }

    mutating func describe(_ server: SelectedServer?, of backend: String) {
        guard let server else {
            return logEntry(
                .selection, "backend \(backend) is no longer limited to one server", about: .backend(backend))
        }
        guard server.isOpen || !server.reason.isEmpty else { return }
        let id = ServerID(backend: backend, server: server.name)
        logEntry(.selection, server.text(backend: backend), about: .server(id))
    }
}

extension SelectedServer {
    /// The text of the event that reports it.
    func text(backend: String) -> String {
        "backend \(backend) " + (isOpen ? "uses only \(name) (\(address))" : "switches to \(name), because \(reason)")
    }
}
