// RevisionFollower: makes a node use the cluster's last revision. It runs on its own thread (`Runtime.followChanges`).
//
//   new revision in the log ──▶ fetch its content ──▶ record what will be written ──▶ write the files ──▶ reload
//
// A node takes each revision once, so a later manual edit stays until the next revision, and the status reports it.
// After a crash, the node completes the recorded writes before it loads its configuration (`NodeFile.start`).
//
// Without a quorum, a node leaves an expired, unconfirmed revision by itself. It takes the revision again if it was
// confirmed after all.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

package struct RevisionFollower {
    private enum Limit {
        static let pauseMs = 500
        /// The exponential backoff between reloads of a file that this node can't use yet.
        static let retryNs: ClosedRange<UInt64> = 5_000_000_000...3_600_000_000_000
        /// The interval at which unused content is removed from the history.
        static let pruneMs = 600_000
    }

    private let changes: Changes
    private var record: NodeRecord
    /// The last revision and the configuration in use when they were last compared.
    private var compared: (revision: Int, running: String)?
    private var driftedFrom = 0
    /// When the file is next reloaded, and the current backoff; nil: no retry is needed.
    private var retry: (atNs: UInt64, pauseNs: UInt64)?

    package init(_ changes: Changes) {
        self.changes = changes
        let snapshot = changes.snapshot
        record = snapshot.file.record(of: snapshot.node)
    }

    /// The parts of a snapshot that call for `follow`.
    private struct Inputs: Equatable {
        let last: Revision?
        let isReadable: Bool
        let hasQuorum: Bool
        let readings: Int
        let expiredRevision: Int?
        let hasExamined: Bool

        init(_ snapshot: NodeSnapshot, _ changes: Changes) {
            hasExamined = changes.askedAt != nil
            (last, isReadable, hasQuorum) = (snapshot.log?.last, snapshot.log != nil, snapshot.hasQuorum)
            (readings, expiredRevision) = (snapshot.readings, snapshot.expiredRevision)
        }
    }

    package mutating func run() {
        while true {
            let snapshot = changes.snapshot
            let inputs = Inputs(snapshot, changes)
            let mustRetry = follow(snapshot)
            let hasChanged = changes.wait(mustRetry ? Limit.pauseMs : Limit.pruneMs) {
                Inputs(changes.snapshot, changes) == inputs ? nil : true
            }
            // Right after its start a node hasn't replayed the log, so it doesn't know which content is in use.
            if !mustRetry, hasChanged == nil || changes.askedAt != nil { prune(changes.snapshot) }
        }
    }

    /// Removes old content that no revision names, such as refused configurations.
    private func prune(_ snapshot: NodeSnapshot) {
        guard let log = snapshot.log, snapshot.hasQuorum, log.last?.number ?? 0 >= record.taken ?? 0 else { return }
        let hashes = log.revisions.flatMap { [$0.text, $0.files, $0.ownFiles] }.compactMap(\.self)
        snapshot.file.history.forget(allBut: Set(hashes + record.hashes))
    }

    /// - Returns: whether something failed and has to be retried.
    private mutating func follow(_ snapshot: NodeSnapshot) -> Bool {
        noteRunning(snapshot)
        guard let log = snapshot.log else {
            report("a later version of Triad wrote the cluster's revisions: upgrade this node")
            return false
        }
        guard let last = log.last else { return false }
        var problem: String?
        do {
            if try mustTake(last, snapshot) {
                try take(last, log, snapshot)
            } else if snapshot.expiredRevision == last.number, last.awaitsConfirmation, record.left != last.number {
                try leave(last, log, snapshot)
            } else if record.unfinished != nil {
                try finishWriting(snapshot, lastEdit: record.edited)
            } else {
                problem = try hindrance(last, snapshot)
                noteDrift(from: last, snapshot)
            }
        } catch {
            problem = "\(error)"
        }
        report(problem.map { "revision \(last.number) isn't used here: \($0)" })
        return problem != nil
    }

    private func report(_ problem: String?) {
        changes.follower = Changes.FollowerState(
            taken: record.taken ?? 0, problem: problem, undoneAlone: record.left, driftedFrom: driftedFrom)
    }

    /// Tells the status whether this node has loaded a file that differs from the revision in more than comments.
    private mutating func noteDrift(from last: Revision, _ snapshot: NodeSnapshot) {
        guard compared ?? (0, "") != (last.number, snapshot.running) else { return }
        compared = (last.number, snapshot.running)
        // While the node switches to the revision, its file has the revision already.
        var hasDrifted = record.left != last.number && ![snapshot.running, changes.fileDigest()].contains(last.text)
        if hasDrifted, let text = snapshot.file.history.bytes(last.text, .text) {
            hasDrifted = TextDifference.sections(from: text, to: snapshot.configuration.source.text) != ["comments"]
        }
        driftedFrom = hasDrifted ? last.number : 0
    }

    /// Retries a file that matches the revision but isn't in use, as when another program holds a port. Returns the
    /// reason.
    private mutating func hindrance(_ last: Revision, _ snapshot: NodeSnapshot) throws -> String? {
        guard record.taken == last.number, record.left != last.number,
            snapshot.running != last.text,
            let refusal = snapshot.refusal, History.hash(try snapshot.file.read().text) == last.text
        else {
            retry = nil
            return nil
        }
        let now = System.bootNanoseconds()
        if let planned = retry, now < planned.atNs { return refusal }
        let pause = min(retry.map { $0.pauseNs *| 2 } ?? Limit.retryNs.lowerBound, Limit.retryNs.upperBound)
        defer { retry = (System.bootNanoseconds() +| pause, pause) }
        return retry == nil ? refusal : changes.reload()
    }

    /// Stores the last good configuration, for a start at which the file can't be used.
    private mutating func noteRunning(_ snapshot: NodeSnapshot) {
        guard record.running != snapshot.running else { return }
        var fresh = record
        fresh.running = snapshot.running
        // A full disk may have room later.
        guard (try? snapshot.file.history.keep(snapshot.configuration.source.text, as: .text)) != nil else { return }
        if (try? snapshot.file.history.write(fresh)) != nil { record = fresh }
    }

    private mutating func mustTake(_ last: Revision, _ snapshot: NodeSnapshot) throws -> Bool {
        if let taken = record.taken { return last.number > taken || record.left == last.number && last.isConfirmed }
        if let known = changes.askedAt, last.number > known { return true }
        // This node is new or has lost its data directory. Operators may have returned to manual files since that
        // revision.
        if snapshot.running != last.text {
            var answers: [Progress] = []
            for peer in snapshot.living {
                if case .success(.progress(let progress)) = changes.request(.progress, of: peer.id) {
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
        let text = try changes.content(revision.text, .text, from: revision.node)
        var plan = changes.filePlan(text, log, record, snapshot)
        var next = record
        for (number, step) in try plan.catchUp(after: record.taken ?? revision.number - 1) {
            next.fileChanges[number] = try snapshot.file.history.keep(step)
        }
        next.fileChanges = next.fileChanges.filter { log[$0.key] != nil }
        // Nodes without a record of their own roll back with these files, and the node that stored them may be gone by
        // then.
        if revision.files != nil, let previous = log.previous { _ = try? changes.carried(by: previous) }
        if record.running != revision.text { next.former = record.running }
        if record.taken != nil, let running = record.running, log.number(ofText: running) == nil {
            next.edited = running
        }
        (next.taken, next.left) = (revision.number, nil)
        try write(text, plan, next, snapshot) { $0.tell(revision.news) }
    }

    /// Returns to the last confirmed configuration without the other nodes.
    private mutating func leave(_ revision: Revision, _ log: RevisionLog, _ snapshot: NodeSnapshot) throws {
        guard let confirmed = log.confirmed(before: revision.number),
            let text = [confirmed.text, record.former].lazy.compactMap({
                $0.flatMap { snapshot.file.history.bytes($0, .text) }
            }).first
        else {
            throw ChangeProblem(description: "it was not confirmed, and this node lacks the configuration before it")
        }
        var plan = changes.filePlan(text, log, record, snapshot)
        plan.undo(after: confirmed.number)
        var next = record
        next.left = revision.number
        let news = "revision \(revision.number) was not confirmed: this node returns to revision \(confirmed.number)"
        try write(text, plan, next, snapshot) { $0.tell(news, isError: true) }
    }

    /// Stores `next` with the intent to write the configuration and the files, and then writes them.
    private mutating func write(
        _ text: [UInt8], _ plan: FilePlan, _ next: NodeRecord, _ snapshot: NodeSnapshot, announce: (Changes) -> Void
    ) throws {
        let history = snapshot.file.history
        // A node that was away during the examination may be unable to write a file. It keeps its configuration until
        // it can.
        try plan.net.rehearse(in: snapshot.file.folder)
        var next = next
        next.unfinished = NodeRecord.Write(text: try history.keep(text, as: .text), files: try history.keep(plan.net))
        try history.write(next)
        let edited = record.edited
        record = next
        announce(changes)
        for warning in plan.warnings { changes.tell(warning) }
        try finishWriting(snapshot, lastEdit: edited)
    }

    /// - Parameter edited: the manual edit that has been logged already.
    private mutating func finishWriting(_ snapshot: NodeSnapshot, lastEdit edited: String?) throws {
        try snapshot.file.finishWriting(&record)
        if let hash = record.edited, hash != edited, snapshot.log?.number(ofText: hash) == nil {
            changes.tell("the file was edited manually; a copy is in \(snapshot.file.history.folder)/\(hash).json5")
        }
        if let refusal = changes.reload() { throw ChangeProblem(description: refusal) }
    }
}

extension Revision {
    /// A description for unauthenticated readers: `revision 12 at n1: frontends`.
    var news: String {
        "revision \(number) at \(node)\(sections.isEmpty ? "" : ": ")\(sections.joined(separator: ", "))"
    }

    /// For operators: `revision 12 by anna on n1 (new shop)`.
    var story: String {
        "revision \(number)\(from.isEmpty ? "" : " by \(from)") on \(node)\(note.isEmpty ? "" : " (\(note))")"
    }
}
