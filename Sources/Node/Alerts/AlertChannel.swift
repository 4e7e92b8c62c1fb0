// AlertChannel: whether and when this node sends to one destination. Each destination has its own retries, so a broken
// one neither delays the others nor causes duplicates there. Pure.
//
// A node is on duty while it leads, when no leader has attended to the destination for `after`, and while it owes a
// message: it has reported problems, or tried to, and the leader hasn't taken them over.

import Gossip
import NodeConfiguration

struct AlertChannel: Sendable {
    private static let retryPauseMax = Duration.seconds(3_600)
    private static let notesMax = 64

    /// What the cluster's leader does for this destination.
    enum Leader {
        case thisNode
        /// There is no leader, or it can't deliver.
        case unable
        case silent
        /// It has reported problems, so it will report their end.
        case reporting
    }

    /// The message that is being delivered.
    private struct Attempt {
        var notes: [AlertNote]
        var hasProblems: Bool
        var begunAt: Instant
        /// Something has changed since it was written.
        var isOutdated = false
    }

    let destination: AlertDestination
    private(set) var owesMessage = false
    /// When this node last delivered a list of problems; nil after "all is well".
    private(set) var reportedAt: Instant?
    private(set) var notes: [AlertNote] = []
    private var isOnDuty = false
    private var hasNews = false
    /// Since when no other node attends to the destination.
    private var aloneSince: Instant?
    private var attempt: Attempt?
    private var failedAt: Instant?
    private var retryPause = Duration.zero

    init(_ destination: AlertDestination) { self.destination = destination }

    var isFailing: Bool { failedAt != nil }

    mutating func follow(_ leader: Leader, after: Duration, now: Instant) {
        aloneSince = leader == .thisNode || leader == .unable ? aloneSince ?? now : nil
        if leader == .reporting, !notes.contains(where: \.isOwn) { owesMessage = false }
        isOnDuty = owesMessage || leader == .thisNode || isAlone(for: after, now: now)
        if isOnDuty { return }
        hasNews = false
        reportedAt = nil
        failedAt = nil
        // A standby keeps recent notes, in case the leader fails to deliver them.
        if aloneSince == nil { notes.removeAll { $0.at.duration(to: now) > after } }
    }

    /// Continues the duty of an earlier run.
    mutating func restore(_ saved: [AlertNote]) {
        owesMessage = true
        isOnDuty = true
        record(saved, isNews: !saved.isEmpty)
    }

    mutating func record(_ added: [AlertNote], isNews: Bool) {
        notes = (notes.filter { old in !added.contains { $0.text == old.text } } + added).suffix(Self.notesMax)
        guard isNews && isOnDuty || added.contains(where: \.isOwn) else { return }
        owesMessage = true
        hasNews = true
        attempt?.isOutdated = true
        retryNow()
    }

    /// Also makes the pauses start again from `after`.
    mutating func retryNow() { retryPause = .zero }

    func isDue(hasProblems: Bool, _ settings: Configuration.AlertsSection, now: Instant) -> Bool {
        guard attempt == nil else { return false }
        if let failedAt { return failedAt.duration(to: now) >= retryPause }
        if hasNews { return true }
        guard hasProblems else { return owesMessage }
        if let reportedAt { return reportedAt.duration(to: now) >= settings.reminder }
        // A new sender can't know what was delivered. It waits, so that its message includes the cause of the change.
        return isAlone(for: settings.after, now: now)
    }

    mutating func begin(hasProblems: Bool, now: Instant) {
        attempt = Attempt(notes: notes, hasProblems: hasProblems, begunAt: now)
        owesMessage = true
    }

    mutating func finish(isDelivered: Bool, after: Duration, now: Instant) {
        guard let attempt = attempt.take() else { return }
        guard isDelivered else {
            retryPause = isFailing ? min(max(after, retryPause * 2), Self.retryPauseMax) : after
            failedAt = now
            return
        }
        failedAt = nil
        notes.removeAll(where: attempt.notes.contains)
        hasNews = attempt.isOutdated
        owesMessage = attempt.hasProblems || hasNews
        reportedAt = attempt.hasProblems ? attempt.begunAt : nil
    }

    private func isAlone(for span: Duration, now: Instant) -> Bool {
        aloneSince.map { $0.duration(to: now) >= span } ?? false
    }
}
