// ClusterChecks: invariants of terms, log and table, checked after every simulation step.
//
// The checks keep their own state, and prefer observation to what members report. Each covers only what the step
// changed. ClusterPromises checks leases, votes and VIP ownership; ClusterVerdicts checks agreed health. The Raft
// properties are election safety, leader append-only, log matching, leader completeness and state machine safety
// (dissertation, figure 3.2).

import Gossip

struct ClusterChecks {
    /// An entry someone had written, with the term of the one before it.
    struct Written {
        let entry: Entry
        let previousTerm: UInt64
    }

    /// A node's last observed state since its start.
    struct Seen {
        var role = Role.follower
        var term: UInt64 = 0
        var commit: UInt64 = 0
        var applied: UInt64 = 0
    }

    /// The first violation, which stops the run.
    private(set) var violation: String?

    /// By term - 1.
    var leaders: [Int?] = []
    /// By index - 1: every entry that was ever in a log there, one for each term.
    var written: [[Written]] = []
    /// By index - 1; nil where an entry was only ever seen in a snapshot.
    var committed: [Entry?] = []
    /// The term in which each entry was first committed. A stale leader of an earlier term may lack the entry.
    fileprivate var committedIn: [UInt64] = []
    /// Where requests were committed.
    private var positions: [RequestID: UInt64] = [:]
    /// The table made of the committed entries, and its digest after each; by index.
    private var reference = BackendTable()
    private var digests: [UInt64] = [0]
    /// Requests acknowledged in this step.
    var acknowledged: [RequestID] = []
    var seen: [Seen]
    var promises: ClusterPromises
    var verdicts = ClusterVerdicts()
    let members: Int

    init(members: Int) {
        self.members = members
        seen = Array(repeating: Seen(), count: members)
        promises = ClusterPromises(members: members)
    }

    mutating func fail(_ text: String) {
        if violation == nil { violation = text }
    }

    /// Resets a node's volatile state.
    mutating func started(_ node: Int) {
        seen[node] = Seen()
        promises.started(node)
    }

    mutating func acknowledge(_ request: RequestID) { acknowledged.append(request) }

    /// A request's commit index; nil if uncommitted or seen only in snapshots.
    func index(of request: RequestID) -> UInt64? { positions[request] }

    mutating func record(leader node: Int, term: UInt64) {
        while leaders.count < Int(term) { leaders.append(nil) }
        if let other = leaders[Int(term) - 1], other != node {
            fail("n\(node) and n\(other) both lead in term \(term)")
        }
        leaders[Int(term) - 1] = node
    }

    /// Log matching: entries with the same index and term are equal, as are their predecessors.
    mutating func record(written entry: Entry, after previousTerm: UInt64, node: Int) {
        let position = Int(entry.index) - 1
        while written.count <= position { written.append([]) }
        if let known = written[position].first(where: { $0.entry.term == entry.term }) {
            if known.entry != entry {
                fail("n\(node) writes \(entry), but another has \(known.entry) with the same index and term")
            } else if known.previousTerm != previousTerm {
                fail(
                    "n\(node) writes entry \(entry.index) of term \(entry.term) after one of term \(previousTerm), "
                        + "another after one of term \(known.previousTerm)")
            }
        } else {
            written[position].append(Written(entry: entry, previousTerm: previousTerm))
        }
    }

    /// Returns true when nobody has committed there before.
    mutating func record(committed index: UInt64, _ entry: Entry?, node: Int, term: UInt64) -> Bool {
        let position = Int(index - 1)
        if position < committed.count {
            if let known = committed[position], let entry, known != entry {
                fail("n\(node) commits another entry at \(index): \(entry), not \(known)")
            }
            return false
        }
        // An entry compacted in the same step is still known if only one was ever written at its index.
        let entry =
            entry ?? (written.count > position && written[position].count == 1 ? written[position][0].entry : nil)
        while committed.count < position {
            committed.append(nil)
            committedIn.append(.max)
        }
        committed.append(entry)
        committedIn.append(term)
        if let last = committed.dropLast().last, let last, let entry, last.term > entry.term {
            fail("the entry at \(index) is of term \(entry.term), older than the one before it")
        }
        if let request = entry?.request, positions[request] == nil { positions[request] = index }
        guard let entry, digests.count == position + 1 else { return true }
        _ = reference.apply(entry)
        digests.append(reference.digest)
        return true
    }

    mutating func record(digest: UInt64, at index: UInt64, node: Int) {
        guard index < digests.count, digests[Int(index)] != digest else { return }
        fail("n\(node)'s table at index \(index) is not what the committed entries make")
    }

    /// A server's record according to the log; nil if unknown.
    func expected(_ server: ServerID) -> ServerRecord? { reference[server] }
    var expectedDigest: UInt64? { digests.count == committed.count + 1 ? reference.digest : nil }
}

extension ClusterWorld {
    func checkStep(_ node: Int) {
        guard node != rival, let role = nodes[node].member?.role, let term = nodes[node].member?.term,
            let commit = nodes[node].member?.commitIndex, let applied = nodes[node].member?.appliedIndex
        else { return }
        if let invariant = nodes[node].member?.violatedInvariant { checks.fail("n\(node) violates: \(invariant)") }
        let seen = checks.seen[node]
        if term != seen.term || role != seen.role { checkRole(node, role, term: term) }
        if commit != seen.commit { checkCommit(node, from: seen.commit, to: commit) }
        if applied != seen.applied { checkApplied(node, applied, commit: commit) }
        checks.seen[node] = ClusterChecks.Seen(role: role, term: term, commit: commit, applied: applied)
        guard !checks.acknowledged.isEmpty else { return }
        let acknowledged = checks.acknowledged
        checks.acknowledged = []
        for request in acknowledged { checkAcknowledged(request) }
    }

    private func checkRole(_ node: Int, _ role: Role, term: UInt64) {
        if term < checks.seen[node].term {
            checks.fail("n\(node) goes back from term \(checks.seen[node].term) to \(term)")
        }
        if role == .leader, checks.seen[node].role != .leader || checks.seen[node].term != term {
            checks.record(leader: node, term: term)
            if nodes[node].disk.durable.term < term {
                checks.fail("n\(node) leads in term \(term) without its own vote on disk")
            }
            checkCompleteness(node, term: term)
            logEvent("n\(node) leads in term \(term)")
        }
    }

    /// A new leader has everything that was committed in earlier terms.
    private func checkCompleteness(_ node: Int, term: UInt64) {
        guard
            let last = checks.committed.indices.last(where: {
                checks.committed[$0] != nil && checks.committedIn[$0] < term
            }),
            let entry = checks.committed[last]
        else { return }
        let base = nodes[node].member?.log.baseIndex ?? 0
        if entry.index <= base { return }
        if nodes[node].member?.log.term(at: entry.index) != entry.term {
            checks.fail(
                "n\(node) leads in term \(term) without the committed entry \(entry.index) of term \(entry.term)")
        }
    }

    private func checkCommit(_ node: Int, from seen: UInt64, to commit: UInt64) {
        if commit < seen { checks.fail("n\(node) takes back a commit") }
        guard commit > seen else { return }
        for index in seen + 1...commit {
            let entry = nodes[node].member?.log[index]
            let term = nodes[node].member?.term ?? 0
            guard checks.record(committed: index, entry, node: node, term: term), let entry else { continue }
            if index == commit, entry.term != nodes[node].member?.term, nodes[node].member?.role == .leader {
                checks.fail("n\(node) commits entry \(index) of term \(entry.term) by counting, in a later term")
            }
            let holders = nodes.indices.filter { nodes[$0].disk.holds(entry) }
            let isHeld = [rosterBefore, nodes[node].roster].contains { isMajority(holders, of: $0) }
            if !isHeld { checks.fail("n\(node) commits entry \(index) that only the disks of \(holders) hold") }
        }
    }

    /// In the step that commits the last change of members, the leader may begin the next one.
    private func isMajority(_ holders: [Int], of roster: Roster?) -> Bool {
        roster?.isMajority { Self.node(named: roster?.name($0) ?? "").map(holders.contains) ?? false } ?? false
    }

    private func checkApplied(_ node: Int, _ applied: UInt64, commit: UInt64) {
        if applied > commit { checks.fail("n\(node) applied \(applied), but \(commit) are committed") }
        if let digest = nodes[node].member?.table.digest { checks.record(digest: digest, at: applied, node: node) }
    }

    /// An acknowledged request must be committed. `checkCommit` has already checked its durability.
    private func checkAcknowledged(_ request: RequestID) {
        guard checks.index(of: request) == nil, !checks.committed.contains(nil) else { return }
        checks.fail("\(request) is acknowledged, but nobody has committed it")
    }

    /// Records and checks a member's writes.
    func recordPersist(_ node: Int, _ operations: [StorageOperation]) {
        for operation in operations where node != rival {
            switch operation {
            case .append(let entries):
                for entry in entries {
                    let previous = nodes[node].member?.log.term(at: entry.index - 1)
                    guard let previous, nodes[node].member?.log.term(at: entry.index) == entry.term else { continue }
                    checks.record(written: entry, after: previous, node: node)
                    if case .verdict(let server, let health, _, _) = entry.command,
                        nodes[node].member?.role == .leader
                    {
                        checkVerdict(node, server, health)
                    }
                }
            case .vote(let term, let votedFor):
                if let votedFor, let candidate = Int(votedFor.dropFirst()) {
                    recordVote(node, term: term, for: candidate)
                }
            case .snapshot, .joined, .forgotten: break
            }
        }
    }

    /// After convergence, the leader's table must equal a replay of the committed entries.
    func checkTableAgainstLog() {
        guard let leader else { return checks.fail("nobody leads") }
        guard let expected = checks.expectedDigest, let member = nodes[leader].member else { return }
        if member.appliedIndex == UInt64(checks.committed.count), member.table.digest != expected {
            checks.fail("n\(leader)'s table is not what the log makes")
        }
        for server in settings.servers where member.table[server] != checks.expected(server) {
            checks.fail(
                "n\(leader) has \(String(describing: member.table[server])) for \(server), not what the log makes")
        }
    }
}
