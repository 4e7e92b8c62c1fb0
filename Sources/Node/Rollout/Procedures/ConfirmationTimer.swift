// ConfirmationTimer: times a revision that was applied with `--confirm`. Pure.
//
// Each process counts from when it learned of the revision, so no clocks need to agree. When the time is up, the leader
// writes a revision that undoes it. A node without a quorum, or whose leader doesn't act, undoes it alone; if the log
// later shows that the revision was confirmed, the node takes it again.

import Gossip

struct ConfirmationTimer {
    /// How long a node with a quorum waits for the leader.
    private static let grace = Duration.seconds(10)

    private var watched: (revision: Int, dueAt: Instant, hasExpired: Bool)?
    private var effect: Int?
    /// The revision whose time is up.
    private(set) var overdue: Int?

    var deadline: Instant? {
        watched.flatMap { $0.hasExpired ? nil : overdue == nil ? $0.dueAt : $0.dueAt.advanced(by: Self.grace) }
    }

    /// The revision that this node has to undo alone.
    mutating func nextEffect() -> Int? { effect.take() }

    mutating func step(_ view: ChangeView, now: Instant) {
        guard let revision = view.unconfirmed else {
            (watched, overdue) = (nil, nil)
            return
        }
        var timer = (
            revision: revision.number, dueAt: now.advanced(by: .seconds(revision.confirmSeconds)), hasExpired: false
        )
        if let watched, watched.revision == revision.number { timer = watched }
        // An earlier process of this node may have seen the time pass.
        if view.undoneAlone == revision.number { timer.hasExpired = true }
        overdue = timer.hasExpired || now >= timer.dueAt ? revision.number : nil
        if overdue != nil, !timer.hasExpired, !view.hasQuorum || now >= timer.dueAt.advanced(by: Self.grace) {
            (timer.hasExpired, effect) = (true, revision.number)
        }
        watched = timer
    }
}
