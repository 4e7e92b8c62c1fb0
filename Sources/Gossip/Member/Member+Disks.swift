// Member+Disks: behaviour while disks are full, failing or stalled. See "Without a disk" in DESIGN.md.
//
// A member with a failing disk doesn't vote. Otherwise it acts as with a slow disk: it accepts entries, applies the
// committed ones, and reports its durable index. A leader continues, and hands over once a member with a working disk
// can be elected.
//
//                no commit for `CommitWatch.timeout`
//   committing ─────────────────────────────────────▶ stuck: operators' changes are refused, and the leader
//       ▲                                               │    applies server health locally ("presumes" it)
//       └────────────── an entry is committed ──────────┘

/// As leader: detects that appended entries aren't reaching a majority's disks.
struct CommitWatch: Sendable {
    /// Covers two writes of a slow disk (the current one and the next), plus a margin.
    private static let timeout = Duration.seconds(2)

    private var waitingSince: Instant?
    private(set) var isStuck = false

    /// - Parameter isWaiting: the log has uncommitted entries.
    /// - Returns: true at the moment when commits become stuck.
    mutating func update(isWaiting: Bool, now: Instant) -> Bool {
        guard isWaiting else {
            self = CommitWatch()
            return false
        }
        let since = waitingSince ?? now
        waitingSince = since
        guard !isStuck, now >= since.advanced(by: Self.timeout) else { return false }
        isStuck = true
        return true
    }
}

extension Member {
    // MARK: Failing disks

    /// The voters whose disks are known to be unwritable. A leader's summaries don't carry this flag.
    public var failingDisks: [MemberID] {
        configuration.roster.voters.filter {
            $0 == me ? storageFault != nil : peers[$0.index].summary?.condition.canWrite == false
        }
    }

    /// Too few disks work to elect a leader or commit a change.
    public var lacksDisks: Bool {
        let failing = failingDisks
        return commits.isStuck || !configuration.roster.isMajority { !failing.contains($0) }
    }

    /// A message that names the disks that block commits; nil if enough disks work.
    public func disksProblem(now: Instant) -> String? {
        guard lacksDisks else { return nil }
        let late = configuration.roster.voters.filter {
            $0 == me ? log.durableIndex < log.lastIndex : hasRecentContact($0, now: now) && isLate($0)
        }
        let names = (commits.isStuck ? late : failingDisks).map { configuration.name($0) }
        let whose =
            names.isEmpty ? "disks of a majority" : "disk of node \(names.joined(separator: " and of node "))"
        let reason = storageFault.map { " (\($0))" } ?? ""
        return "the \(whose) can't be written\(reason)"
    }

    private func isLate(_ peer: MemberID) -> Bool { peers[peer.index].progress.matchIndex < log.lastIndex }

    // MARK: This member's disk

    mutating func diskFailed(_ reason: String, now: Instant) {
        logEvent(
            .storage, "this node can't write its state (\(reason)): it doesn't vote until the disk works again",
            about: .thisNode)
        if role == .leader, !breaks(.leaderNeedsDisk) {
            guard move.handover == nil else { return }
            // This entry is committed only if the other members' disks work.
            appendAsLeader(.establish, request: nil)
            sendAppends(now: now)
        } else if role != .follower {
            becomeFollower(term: term, leader: nil, now: now)
        }
    }

    // MARK: Without a majority's disks

    /// Called in every step of a leader.
    mutating func watchCommits(now: Instant) {
        if commits.update(isWaiting: commitIndex < log.lastIndex, now: now) { dueVerdicts.insertAll() }
        // The log has caught up with the members' views of every server.
        if !commits.isStuck, dueVerdicts.isEmpty, appliedIndex == log.lastIndex { endPresumptions() }
    }

    /// As leader: the commit index advanced.
    mutating func commitProgressed() {
        if commits.isStuck { dueVerdicts.insertAll() }
        commits = CommitWatch()
    }

    /// While failing disks keep the log from committing, sets each server's health on this member only, to the
    /// result that most members' checks report.
    mutating func presumeVerdicts(now: Instant) {
        let live = liveVoters(now: now)
        for _ in 0..<DueVerdicts.perStepMax {
            guard let server = dueVerdicts.next(of: servers) else { break }
            guard let (health, reason) = majorityView(of: server, live: live),
                table[server]?.health ?? .unknown != health
            else { continue }
            table.presume(server, health, reason: reason, atMs: wallClockMs)
            fitness.reachChanged()
            announce(.serverChanged(server))
            logEvent(
                health == .up ? .serverUp : .serverDown, "\(server) is \(health.rawValue): \(reason)",
                about: .server(server))
        }
    }

    mutating func endPresumptions() {
        guard !table.presumed.isEmpty else { return }
        backendsChanged(table.endPresumptions())
    }

    /// Whether a leader that has lost its quorum must suspend heartbeats. Such a leader stays in office because too few
    /// disks work to elect another. Followers that received its heartbeats would not elect a replacement after their
    /// disks recover. Heartbeats resume when a majority reports that it hears this member.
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
            // A recovering peer may have cast, and forgotten, a vote that deposed this leader.
            return summaryAt.duration(to: now) < timing.summary.times(3) && isReceiving(peer)
                && peers[peer.index].summary?.isRecovering == false
        }
    }
}
