// Member+Disks: what goes on while disks are full, fail or stand still. DESIGN.md ("Without a disk") says what may, and why.
//
// A member whose disk fails gives no votes. All else it does as with a slow one: it takes entries, applies what a majority has,
// and says how much of it is on its own disk. A leader leads on, and hands over once a member whose disk works can be elected.
//
//              for `patience`, what a leader appended isn't on a majority's disks
//   agreeing ───────────────────────────────────────────────────────────────────────▶ stuck: operators' changes are refused,
//       ▲                                                                                │   verdicts are presumed
//       └──────────────────────────────────── it is committed ───────────────────────────┘

/// As leader: whether a majority's disks take what it appends.
struct CommitWatch: Sendable {
    /// Two writes of a slow disk, the one under way and the next, and some more.
    private static let patience = Duration.seconds(2)

    private var waitingSince: Instant?
    private(set) var isStuck = false

    /// - Parameter isWaiting: something isn't committed yet.
    /// - Returns: true when it has just got stuck.
    mutating func look(isWaiting: Bool, now: Instant) -> Bool {
        guard isWaiting else {
            self = CommitWatch()
            return false
        }
        let since = waitingSince ?? now
        waitingSince = since
        guard !isStuck, now >= since.advanced(by: Self.patience) else { return false }
        isStuck = true
        return true
    }
}

extension Member {
    // MARK: Whose disks work

    /// Members whose disks can't be written, as far as this one knows. A leader other than this member doesn't say.
    public var failingDisks: [MemberID] {
        configuration.roster.voters.filter {
            $0 == me ? storageFault != nil : peers[$0.index].summary?.condition.canWrite == false
        }
    }

    /// Too few disks take votes and changes: nobody can be elected, and nothing agreed on.
    public var lacksDisks: Bool {
        let failing = failingDisks
        return commits.isStuck || !configuration.roster.isMajority { !failing.contains($0) }
    }

    /// Why nothing can be agreed on now, with the disks that are in the way; nil when it can.
    public func disksProblem(now: Instant) -> String? {
        guard lacksDisks else { return nil }
        let late = configuration.roster.voters.filter {
            $0 == me ? log.durableIndex < log.lastIndex : isHeard($0, now: now) && isLate($0)
        }
        let names = (commits.isStuck ? late : failingDisks).map { configuration.name($0) }
        let whose =
            names.isEmpty ? "disks of a majority" : "disk of node \(names.joined(separator: " and of node "))"
        let reason = storageFault.map { " (\($0))" } ?? ""
        return "the \(whose) can't be written\(reason)"
    }

    private func isLate(_ peer: MemberID) -> Bool { peers[peer.index].progress.matchIndex < log.lastIndex }

    // MARK: The own disk

    mutating func diskFailed(_ reason: String, now: Instant) {
        note(.storage, "this node can't write its state (\(reason)): it doesn't vote until the disk works again")
        if role == .leader, !breaks(.leaderNeedsDisk) {
            guard move.handover == nil else { return }
            // Whether the others' disks work shows in what becomes of it.
            appendAsLeader(.establish, request: nil)
            sendAppends(now: now)
        } else if role != .follower {
            becomeFollower(term: term, leader: nil, now: now)
        }
    }

    // MARK: Without a majority's disks

    /// As leader, in every step.
    mutating func watchCommits(now: Instant) {
        if commits.look(isWaiting: commitIndex < log.lastIndex, now: now) { dueVerdicts.insertAll() }
        // By then the log says of every server what the members see.
        if !commits.isStuck, dueVerdicts.isEmpty, appliedIndex == log.lastIndex { endPresumptions() }
    }

    /// As leader: something was committed.
    mutating func commitProgressed() {
        if commits.isStuck { dueVerdicts.insertAll() }
        commits = CommitWatch()
    }

    /// Acts on what a majority of the members sees, as long as it can't be agreed on.
    mutating func presumeVerdicts(now: Instant) {
        let live = liveVoters(now: now)
        for server in dueVerdicts.take(of: servers) {
            guard let (health, reason) = majorityView(of: server, live: live),
                table[server]?.health ?? .unknown != health
            else { continue }
            table.presume(server, health, reason: reason, atMs: wallClockMs)
            fitness.reachChanged()
            emit(.serverChanged(server))
            note(health == .up ? .serverUp : .serverDown, "\(server) is \(health.rawValue): \(reason)")
        }
    }

    mutating func endPresumptions() {
        if table.endPresumptions() { tableChanged() }
    }

    /// As leader, whom no majority has answered for too long, and who stays since nobody could be elected in its place: whether
    /// it sends no rounds. Who heard them would wait for it, and look for no other leader once the disks are back. It goes on
    /// when a majority says that it hears this member.
    mutating func standsAlone(now: Instant) -> Bool {
        guard now >= quorumDeadline else {
            aloneSince = nil
            return false
        }
        let since = aloneSince ?? now
        aloneSince = since
        return !configuration.roster.isMajority { peer in
            if peer == me { return true }
            guard let summaryAt = peers[peer.index].summaryAt, summaryAt > since else { return false }
            // One that has forgotten its vote may have deposed this leader with it.
            return summaryAt.duration(to: now) < timing.summary * 3 && isHearing(peer)
                && peers[peer.index].summary?.isRecovering == false
        }
    }
}
