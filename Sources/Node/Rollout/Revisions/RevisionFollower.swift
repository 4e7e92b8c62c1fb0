// RevisionFollower: makes a node use the cluster's last revision. Each pass runs in a background task of `Revisions`.
//
//   new revision in the log ──▶ fetch its content ──▶ record what will be written ──▶ write the files ──▶ reload
//
// A node takes each revision once, so a later manual edit stays until the next revision, and the status reports it.
// A revision that the node has missed may be older than its files (`MissedRevision`, `FilePlan`).
// After a crash, the node completes the recorded writes before it loads its configuration (`NodeFile.start`).
//
// Without a quorum, a node leaves an expired, unconfirmed revision by itself. It takes the revision again if it was
// confirmed after all.

package import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

package struct RevisionFollower: Sendable {
    package struct Input: Sendable {
        /// Why the last reload was refused.
        package var reloadProblem: String?
        /// The hash of the file that the last reload refused for its effect on the servers.
        package var refusedText: String?
        /// The unconfirmed revision that this node has to undo alone.
        package var expiredRevision: Int?
        /// The responses to `Next.ask`.
        package var peerProgress: [Progress]?
        package var prunes = false

        package init() {}
    }

    /// What the caller does after a pass.
    package enum Next: Sendable {
        case rest, retry
        /// Reload the file, and `report` the result.
        case reload(revision: Int)
        /// Ask these nodes for their progress, and repeat the pass with the same snapshot.
        case ask([String])
    }

    package struct Status: Sendable {
        /// The last revision that this node took.
        var taken = 0
        /// Why this node doesn't use the last revision.
        package var problem: String?
        /// The unconfirmed revision that this node has undone alone.
        package var undoneAlone: Int?
        /// The revision that this node took and then replaced with a different file; 0 if there is none.
        package var driftedFrom = 0

        package init() {}

        /// 0 if the node doesn't use the last revision that it took.
        package var usedRevision: Int { problem == nil && undoneAlone == nil ? taken : 0 }

        package func progress(running: String) -> Progress {
            Progress(taken: taken, running: running, problem: problem ?? "")
        }
    }

    /// The exponential backoff between reloads of a file that this node can't use yet.
    private static let backoff = Duration.seconds(5)...Duration.seconds(3_600)

    package private(set) var status = Status()
    /// The last pass's entries for the event log.
    package private(set) var events: [(text: String, isError: Bool)] = []
    private var record: NodeRecord
    /// The node has started without a record, as with an empty data directory.
    private let isFirstRun: Bool
    /// The last revision and the configuration in use when they were last compared.
    private var compared: (revision: Int, running: String)?
    /// This node has the content of all revisions up to this one.
    private var fetchedUpTo = 0
    /// When the file is next reloaded, and the current backoff; nil: no retry is needed.
    private var retry: (at: Instant, pause: Duration)?

    package init(_ node: NodeSnapshot) {
        record = node.file.record(of: node.id)
        isFirstRun = record.running == nil
    }

    package mutating func reconcile(_ node: NodeSnapshot, _ input: Input, now: Instant) -> Next {
        events = []
        if input.prunes { prune(node) }
        storeRunning(node)
        storeRefusal(of: input.refusedText ?? record.refused, node)
        if node.log == nil { report("a later version of Triad wrote the cluster's revisions: upgrade this node") }
        guard let log = node.log, let last = log.last else { return .rest }
        do {
            // Until the node has caught up, its log may be outdated or end with an uncommitted revision.
            if node.hasQuorum, isDue(last) {
                guard let keepsText = try keepsText(despite: last, log, node, input) else {
                    return .ask(node.living.map(\.id))
                }
                guard try apply(last, keepsText: keepsText, log, node) else { return try skip(last, log, node) }
            } else if input.expiredRevision == last.number, mustUndo(last, node) {
                try undoAlone(last, log, node)
            } else if record.unfinished != nil {
                try finishWriting(node, lastEdit: record.edited)
            } else {
                if node.hasQuorum { fetchMissed(log, node) }
                if record.taken == last.number { updateDrift(from: last, node) }
                return try retryReload(last, node, refusal: input.reloadProblem, now: now)
            }
            return .reload(revision: last.number)
        } catch {
            report("\(error)", of: last.number)
            return .retry
        }
    }

    package mutating func report(_ problem: String?, of revision: Int) {
        report(problem.map { "revision \(revision) isn't used here: \($0)" })
    }

    private mutating func report(_ problem: String?) {
        (status.taken, status.undoneAlone, status.problem) = (record.taken ?? 0, record.left, problem)
    }

    /// Removes old content that no revision in the history names, such as refused configurations and deleted keys.
    private func prune(_ node: NodeSnapshot) {
        guard let log = node.log, node.hasQuorum else { return }
        let isLogCurrent = (log.last?.number ?? 0) >= (record.taken ?? 0)
        guard isLogCurrent else { return }
        let hashes = log.revisions.flatMap { [$0.text] + $0.fileHashes } + record.hashes(in: log)
        node.file.history.forget(allBut: Set(hashes), manifestsOf: log.expired.flatMap(\.fileHashes))
    }

    /// Stores the content of the revisions that this node has skipped. Otherwise it would be lost once every node has been
    /// rebuilt. The latest come first, and the first failure ends the attempt, so that a slow peer delays little.
    private mutating func fetchMissed(_ log: RevisionLog, _ node: NodeSnapshot) {
        guard let lastMissed = node.lastMissed, lastMissed > fetchedUpTo else { return }
        var node = node
        node.peers = node.living
        for revision in log.revisions.reversed() where revision.number <= lastMissed {
            guard (try? node.content(revision.text, .text, from: revision.node)) != nil,
                (try? node.carried(by: revision)) != nil
            else { return }
        }
        fetchedUpTo = lastMissed
    }

    /// Tells the status whether this node has loaded a file that differs from the revision in more than comments.
    private mutating func updateDrift(from last: Revision, _ node: NodeSnapshot) {
        if let compared, compared == (last.number, node.running) { return }
        compared = (last.number, node.running)
        // While the node switches to the revision, its file has the revision already.
        var hasDrifted = record.left != last.number && ![node.running, node.fileDigest()].contains(last.text)
        if hasDrifted, let text = node.file.history.bytes(last.text, .text) {
            hasDrifted = TextDifference.sections(from: text, to: node.configuration.source.text) != ["comments"]
        }
        status.driftedFrom = hasDrifted ? last.number : 0
    }

    /// Retries a file that matches the revision but isn't in use, as when another program holds a port.
    /// - Throws: the refusal, until the next attempt is due.
    private mutating func retryReload(_ last: Revision, _ node: NodeSnapshot, refusal: String?, now: Instant) throws
        -> Next
    {
        guard record.taken == last.number, record.left != last.number, node.running != last.text, let refusal,
            History.hash(try node.file.read().text) == last.text
        else {
            retry = nil
            report(nil)
            return .rest
        }
        let isDue = now >= (retry?.at ?? now)
        if isDue {
            let pause = min(retry.map { $0.pause * 2 } ?? Self.backoff.lowerBound, Self.backoff.upperBound)
            let isRetry = retry != nil
            retry = (now.advanced(by: pause), pause)
            if isRetry { return .reload(revision: last.number) }
        }
        throw ChangeError(description: refusal)
    }

    /// Stores the last good configuration, for a start at which the file can't be used.
    private mutating func storeRunning(_ node: NodeSnapshot) {
        guard record.running != node.running else { return }
        var fresh = record
        fresh.running = node.running
        // A full disk may have room later.
        guard (try? node.file.history.keep(node.configuration.source.text, as: .text)) != nil else { return }
        if (try? node.file.history.write(fresh)) != nil { record = fresh }
    }

    /// A starting node can't check servers, so it needs this verdict.
    private mutating func storeRefusal(of text: String?, _ node: NodeSnapshot) {
        guard let text else { return }
        let isStillRefused = text != node.running && text == node.fileDigest()
        var fresh = record
        fresh.refused = isStillRefused ? text : nil
        if fresh != record, (try? node.file.history.write(fresh)) != nil { record = fresh }
    }

    private func isDue(_ last: Revision) -> Bool {
        last.number > record.taken ?? 0 || record.left == last.number && last.isConfirmed
    }

    /// A node with restored data may only lack the confirmation, so it doesn't overwrite a later edit.
    private func mustUndo(_ last: Revision, _ node: NodeSnapshot) -> Bool {
        guard last.awaitsConfirmation, record.taken == last.number, record.left != last.number else { return false }
        return node.lastMissed != nil || node.fileDigest() == last.text
    }

    /// Whether this node's configuration file is at least as recent as the revision.
    /// - Returns: nil if that depends on the peers' progress.
    private func keepsText(despite last: Revision, _ log: RevisionLog, _ node: NodeSnapshot, _ input: Input) throws
        -> Bool?
    {
        let wasMissed = last.number <= node.lastMissed ?? .max && record.left != last.number
        guard wasMissed, let own = try? node.file.read() else { return false }
        let hash = History.hash(own.text)
        if hash == last.text { return true }
        guard let answers = node.living.isEmpty ? [] : input.peerProgress else { return nil }
        let missed = MissedRevision(last, log, peers: answers)
        if !missed.isKnownToPeers, answers.count < node.living.count {
            throw ChangeError(description: "no other node says whether it is still in use")
        }
        if record.taken == nil {
            guard missed.isSuperseded(byFirstFile: hash) else { return false }
            if isFirstRun { return true }
        }
        let isValid = (try? node.file.load(for: .start).get()) != nil
        return missed.isSuperseded(by: hash, editedAtMs: isValid ? Disk.modifiedMs(own.readPath) : nil)
    }

    /// Takes a revision without changing any file.
    private mutating func skip(_ revision: Revision, _ log: RevisionLog, _ node: NodeSnapshot) throws -> Next {
        var next = record
        next.taken = revision.number
        try node.file.history.write(next)
        record = next
        fetchMissed(log, node)
        updateDrift(from: revision, node)
        report(nil)
        return .rest
    }

    /// - Returns: false if the node keeps its configuration file and needs no other file either.
    private mutating func apply(_ revision: Revision, keepsText: Bool, _ log: RevisionLog, _ node: NodeSnapshot) throws
        -> Bool
    {
        let isInstalled = keepsText && record.taken == nil
        // On a new machine whose clock is behind, the files that it has just been given would look old.
        if isInstalled, node.wallMs < revision.atMs { return false }
        let text = keepsText ? try node.file.read().text : try node.content(revision.text, .text, from: revision.node)
        var plan = node.filePlan(text, log, record)
        // The node was given the files that are still in use, so the others have been removed.
        plan.createsFiles = !isInstalled
        let steps = try plan.catchUp(after: record.taken ?? 0, lastMissed: node.lastMissed ?? .max)
        if isInstalled, plan.net.paths.isEmpty { return false }
        if History.hash(text) != revision.text {
            plan.warnings.add("this node keeps its configuration file, which is newer than that revision")
        }
        var next = record
        for (number, step) in steps {
            // If a node without a record has a revision's files already, only the log knows what they replaced.
            let hasFilesAlready = step.paths.allSatisfy { plan.net.byPath[$0] == nil }
            if record.taken == nil, number != revision.number, hasFilesAlready { continue }
            next.fileChanges[number] = try node.file.history.keep(step)
        }
        next.fileChanges = next.fileChanges.filter { log[$0.key] != nil }
        // Nodes without a record of their own roll back with these files, and the node that stored them may be gone by
        // then.
        if revision.files != nil, let previous = log.previous { _ = try? node.carried(by: previous) }
        if record.running != revision.text { next.former = record.running }
        if !keepsText, let running = record.running, log.number(ofText: running) == nil {
            next.edited = running
        }
        (next.taken, next.left) = (revision.number, nil)
        try write(text, plan, next, node, event: (revision.summary, false))
        // The files get the revision's time, so that they never look newer than the next revision.
        for path in plan.net.paths { Disk.setModified("\(node.file.folder)/\(path)", ms: revision.atMs) }
        return true
    }

    /// Returns to the last confirmed configuration without the other nodes.
    private mutating func undoAlone(_ revision: Revision, _ log: RevisionLog, _ node: NodeSnapshot) throws {
        guard let confirmed = log.confirmed(before: revision.number),
            let text = [confirmed.text, record.former].lazy.compactMap({
                $0.flatMap { node.file.history.bytes($0, .text) }
            }).first
        else {
            throw ChangeError(description: "it was not confirmed, and this node lacks the configuration before it")
        }
        var plan = node.filePlan(text, log, record)
        plan.undo(after: confirmed.number)
        var next = record
        next.left = revision.number
        let summary = "revision \(revision.number) was not confirmed: this node returns to revision \(confirmed.number)"
        try write(text, plan, next, node, event: (summary, true))
    }

    /// Stores `next` with the intent to write the configuration and the files, and then writes them.
    private mutating func write(
        _ text: [UInt8], _ plan: FilePlan, _ next: NodeRecord, _ node: NodeSnapshot,
        event: (text: String, isError: Bool)
    ) throws {
        let history = node.file.history
        // A node that was away during the examination may be unable to write a file. It keeps its configuration until
        // it can.
        try plan.net.rehearse(in: node.file.folder)
        var next = next
        next.unfinished = NodeRecord.Write(text: try history.keep(text, as: .text), files: try history.keep(plan.net))
        try history.write(next)
        let edited = record.edited
        record = next
        events += [event] + plan.warnings.map { ($0.text, false) }
        try finishWriting(node, lastEdit: edited)
    }

    /// - Parameter edited: the manual edit that has been logged already.
    private mutating func finishWriting(_ node: NodeSnapshot, lastEdit edited: String?) throws {
        try node.file.finishWriting(&record)
        if let hash = record.edited, hash != edited, node.log?.number(ofText: hash) == nil {
            events.append(
                ("the file was edited manually; a copy is in \(node.file.history.folder)/\(hash).json5", false))
        }
    }
}

extension Revision {
    /// A description for unauthenticated readers: `revision 12 at n1: frontends`.
    var summary: String {
        "revision \(number) at \(node)\(sections.isEmpty ? "" : ": ")\(sections.joined(separator: ", "))"
    }

    /// For operators: `revision 12 by anna on n1 (new shop)`.
    var attribution: String {
        "revision \(number)\(from.isEmpty ? "" : " by \(from)") on \(node)\(note.isEmpty ? "" : " (\(note))")"
    }
}
