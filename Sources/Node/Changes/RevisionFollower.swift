// RevisionFollower: has a node run by the cluster's last revision. A thread of its own (`Changes.start`).
//
//   the log has a later one ──▶ its text is fetched ──▶ file written ──▶ noted as taken ──▶ read by the control thread
//
// A revision is taken once. Whatever is edited by hand afterwards stays until the next one. A node that dies on the way does the rest when it
// is back: each step may be done twice.
//
// A revision that is to be confirmed, and isn't in time, is taken back by the leader, as another change. Where no majority is in touch each
// node goes back by itself, and to it again if the log says later that it was confirmed.

import Gossip
import NodeBase
import NodeConfiguration
import Proxy

struct RevisionFollower {
    private enum Limit {
        static let pauseMs: Int32 = 500
        /// After its time a node with a majority waits so long for the leader.
        static let patienceNs: UInt64 = 10_000_000_000
        /// Between two readings of a file that this node can't run by yet. It doubles.
        static let retryNs: ClosedRange<UInt64> = 5_000_000_000...3_600_000_000_000
    }

    private let changes: Changes
    private var record: NodeRecord
    /// The revision that waits to be confirmed, and since when this process knows of it.
    private var unconfirmed: (number: Int, sinceNs: UInt64)?
    /// When the file is read again, and the pause before that; nil: nothing hinders it.
    private var retry: (atNs: UInt64, pauseNs: UInt64)?

    init(_ changes: Changes) {
        self.changes = changes
        let snapshot = changes.snapshot
        let file = Disk.absolute(snapshot.file.usual)
        let former = snapshot.file.history.record
        let isOwn = former?.node == snapshot.node && former?.file == file
        record = former.flatMap { isOwn ? $0 : nil } ?? NodeRecord(node: snapshot.node, file: file)
    }

    mutating func run() {
        while true {
            changes.sleep(follow() ? Limit.pauseMs : -1)
        }
    }

    /// - Returns: whether time alone may bring something.
    private mutating func follow() -> Bool {
        let snapshot = changes.snapshot
        changes.endAttempt(ifDue: true)
        noteRunning(snapshot)
        guard let log = snapshot.log else {
            changes.note(
                taken: record.taken ?? 0,
                problem: "a later version of triad wrote the cluster's revisions: upgrade this node")
            return false
        }
        changes.note(log)
        guard let last = log.last else { return changes.isTrying }
        var problem: String?
        do {
            if try mustTake(last, snapshot) {
                try take(last, log, snapshot)
            } else if last.awaitsConfirmation {
                try watch(last, log, snapshot)
            } else {
                problem = try hindrance(last, snapshot)
            }
        } catch {
            problem = "\(error)"
        }
        changes.note(
            taken: record.taken ?? 0, problem: problem.map { "revision \(last.number) isn't used here: \($0)" })
        return problem != nil || last.awaitsConfirmation || changes.isTrying
    }

    /// Why the file isn't in use although it says what the revision does, such as a port that another program has. It is tried again.
    private mutating func hindrance(_ last: Revision, _ snapshot: NodeSnapshot) throws -> String? {
        guard record.taken == last.number, record.left != last.number, snapshot.running != last.text,
            let refusal = snapshot.refusal, History.hash(try snapshot.file.read().text) == last.text
        else {
            retry = nil
            return nil
        }
        let now = System.bootNanoseconds()
        if let planned = retry, now < planned.atNs { return refusal }
        let pause = min(retry.map { $0.pauseNs *| 2 } ?? Limit.retryNs.lowerBound, Limit.retryNs.upperBound)
        defer { retry = (System.bootNanoseconds() +| pause, pause) }
        return retry == nil ? refusal : changes.read()
    }

    /// What a start goes on with when it can't read its file.
    private mutating func noteRunning(_ snapshot: NodeSnapshot) {
        guard record.running != snapshot.running, !changes.isTrying else { return }
        var fresh = record
        fresh.running = snapshot.running
        // A full disk may have room later.
        guard (try? snapshot.file.history.keep(snapshot.configuration.source.text, as: .text)) != nil else { return }
        if (try? snapshot.file.history.write(fresh)) != nil { record = fresh }
    }

    private mutating func mustTake(_ last: Revision, _ snapshot: NodeSnapshot) throws -> Bool {
        if let taken = record.taken { return last.number > taken || record.left == last.number && last.isConfirmed }
        if let known = changes.askedAt, last.number > known { return true }
        // A node that is new, or has lost its directory. Perhaps people have gone back to files of their own since that revision.
        if snapshot.running != last.text {
            var answers: [Progress] = []
            for peer in snapshot.living {
                if let bytes = try? changes.ask(peer.id, .progress), let progress = Progress(bytes) {
                    answers.append(progress)
                }
            }
            if answers.contains(where: { $0.running == last.text }) { return true }
            if answers.isEmpty, !snapshot.peers.isEmpty {
                throw ChangeProblem(description: "no other node says whether it is still in use")
            }
        }
        record.taken = last.number
        try snapshot.file.history.write(record)
        return false
    }

    private mutating func take(_ revision: Revision, _ log: RevisionLog, _ snapshot: NodeSnapshot) throws {
        let (file, history) = (snapshot.file, snapshot.file.history)
        let text = try changes.content(revision.text, .text, from: revision.node)
        // With the files of others that it missed while it was away; the latest count.
        let missed = log.revisions.filter { $0 == revision || $0.number > record.taken ?? revision.number }
        let files = CarriedFiles(try missed.reversed().flatMap { try changes.carried(by: $0) })
        // Whoever goes back needs what these replace, and the node that has it may be gone by then.
        if !files.files.isEmpty, let former = log.previous { _ = try? changes.carried(by: former) }
        if let own = try? file.read().text, own != text, log.number(ofText: History.hash(own)) == nil,
            History.hash(own) != record.running
        {
            record.edited = try history.keep(own, as: .text)
            changes.tell("the file was edited here; what it said is in \(history.folder)/\(record.edited ?? "").json5")
        }
        if snapshot.running != revision.text || changes.isTrying, record.former != record.running {
            // Before the file says something else: whoever goes back by himself goes there.
            record.former = record.running
            try history.write(record)
        }
        try files.write(to: file.folder)
        record.standsFor = try file.write(text)
        (record.taken, record.left) = (revision.number, nil)
        try history.write(record)
        changes.forgetAttempt()
        changes.note(taken: revision.number, problem: nil)
        changes.tell(revision.news)
        if let refusal = changes.read() { throw ChangeProblem(description: refusal) }
        let texts = log.revisions.map(\.text) + log.revisions.compactMap(\.files)
        history.forget(allBut: Set(texts + [record.running, record.former, record.edited].compactMap(\.self)))
    }

    // MARK: - Confirmation

    private mutating func watch(_ last: Revision, _ log: RevisionLog, _ snapshot: NodeSnapshot) throws {
        let now = System.bootNanoseconds()
        if unconfirmed?.number != last.number { unconfirmed = (last.number, now) }
        let passed = now -| (unconfirmed?.sinceNs ?? now)
        let due = UInt64(clamping: last.confirmSeconds) *| 1_000_000_000
        // Whoever left it has seen its time pass, perhaps before this process began.
        let isLeft = record.left == last.number
        guard isLeft || passed >= due else { return }
        if snapshot.leads, snapshot.hasQuorum { return try changes.takeBack(last, log, snapshot) }
        if !isLeft, !snapshot.hasQuorum || passed >= due +| Limit.patienceNs { try leave(last, log, snapshot) }
    }

    /// Without the others: the log has the last word later.
    private mutating func leave(_ revision: Revision, _ log: RevisionLog, _ snapshot: NodeSnapshot) throws {
        let file = snapshot.file
        guard let former = record.former, let text = file.history.bytes(former, .text) else {
            throw ChangeProblem(description: "nobody confirmed it, and the text before it isn't here any more")
        }
        if revision.files != nil, let files = try? log.previous.map({ try changes.carried(by: $0) }) {
            try CarriedFiles(files).write(to: file.folder)
        }
        record.standsFor = try file.write(text)
        record.left = revision.number
        try file.history.write(record)
        changes.tell(
            "nobody confirmed revision \(revision.number): this node goes back to the text before it", isBad: true)
        if let refusal = changes.read() { throw ChangeProblem(description: refusal) }
    }
}

extension Revision {
    /// For everybody: `revision 12 at n1: frontends`.
    var news: String {
        "revision \(number) at \(node)\(sections.isEmpty ? "" : ": ")\(sections.joined(separator: ", "))"
    }

    /// For operators: `revision 12 at n1: frontends, by anna (new shop)`.
    var story: String { "\(news)\(from.isEmpty ? "" : ", by \(from)")\(note.isEmpty ? "" : " (\(note))")" }
}
