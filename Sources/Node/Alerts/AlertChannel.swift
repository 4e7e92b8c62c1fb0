// AlertChannel: what this node has last told one destination, and whether the present differs from that. Each destination
// has its own retries, so a broken one neither delays the others nor causes duplicates there. Pure.
//
// A delivery that reports a failure may still have arrived, so every attempt counts as told.

import Gossip
import NodeConfiguration
import NodeStatus

struct AlertChannel: Sendable {
    typealias Key = RecentProblems.Key

    private static let failoversMax = 64
    private static let urgentPauseMax = Duration.seconds(3_600)

    /// What the cluster's leader does for this destination.
    enum Leader {
        case thisNode, absent
        /// Its last delivery failed, or it has no alerts.
        case unable
        case silent
        /// It has reported problems, so it will report their end.
        case reporting
    }

    /// The inputs of one step.
    struct Present {
        let problems: RecentProblems
        let hasQuorum: Bool
        let isComplete: Bool
        let isCrashingAlone: Bool
        let settings: Configuration.AlertsSection
        let now: Instant
        let wallMs: Int64
    }

    /// When the last message was sent.
    struct Sent {
        let wallMs: Int64
        /// The message had this age at `knownAt`. An `Instant` can't lie before the machine's boot.
        var age = Duration.zero
        let knownAt: Instant
    }

    /// What the last message said of a problem.
    struct Told {
        enum State { case present, gone, resolved }

        var headline: String
        var state: State
        /// Only messages without a quorum have had it, and none of them was delivered.
        var isDoubtful = false
    }

    var destination: AlertDestination
    private(set) var told: [Key: Told] = [:]
    /// Until they are delivered.
    private(set) var failovers: [String] = []
    /// Those that finished, delivered or not.
    private(set) var attempts: UInt64 = 0
    private(set) var sent: Sent?
    /// The operator's latest message may not be this node's last one.
    var isSuperseded = false
    private var leader = Leader.silent
    /// Since when no other node attends to the destination.
    private var aloneSince: Instant?
    private var hasNewFailover = false
    /// The previous run's last message may not have arrived.
    private var mayHaveMissedMessage = false
    /// The operator has got problems from this node, and waits for their end.
    private var owesEnd = false
    /// The message that is being delivered.
    private var attempt: AlertMessage.Content?
    private var failure: (at: Instant, hadQuorum: Bool)?
    private var retryPause = Duration.zero

    init(_ destination: AlertDestination) { self.destination = destination }

    var isFailing: Bool { failure != nil }
    var isUpToDate: Bool { attempt == nil && !isFailing && failovers.isEmpty && !mayHaveMissedMessage }
    var isReporting: Bool { !told.isEmpty && !isFailing }

    // MARK: Duty

    mutating func follow(_ leader: Leader, _ present: Present) {
        self.leader = leader
        aloneSince = leader == .silent || leader == .reporting ? nil : aloneSince ?? present.now
        adoptIdentities(of: present.problems.present)
        if present.hasQuorum, failure?.hadQuorum == false, attempt == nil {
            told = told.filter { !$0.value.isDoubtful }.mapValues { Told(headline: $0.headline, state: .gone) }
            failure = nil
            hasNewFailover = !failovers.isEmpty
        }
        // The leader's messages have all that is present, but it may never have seen what is gone.
        if leader == .reporting { told = told.filter { present.problems.episodes[$0.key]?.presentSince == nil } }
        // Otherwise each run would repeat the open problems.
        if present.isCrashingAlone { isSuperseded = false }
        if told.isEmpty { owesEnd = false }
        if told.isEmpty, failovers.isEmpty { failure = nil }
    }

    mutating func restore(_ saved: SavedAlerts, now: Instant, wallMs: Int64) {
        // Without a time, a reminder that is due at once would be sent by each run.
        let sentAtMs = min(saved.sentAtMs ?? wallMs, wallMs)
        sent = sent ?? Sent(wallMs: sentAtMs, age: .milliseconds(wallMs - sentAtMs), knownAt: now)
        for open in saved.open { told[open.key] = Told(headline: open.headline, state: .present) }
        mayHaveMissedMessage = saved != .empty && saved.upToDate & destination.bit == 0
        if mayHaveMissedMessage { record(failovers: saved.failovers.sorted()) }
        isSuperseded = true
        owesEnd = true
    }

    mutating func record(failovers added: [String]) {
        failovers = (failovers + added).suffix(Self.failoversMax)
        hasNewFailover = hasNewFailover || !added.isEmpty
    }

    /// Also makes the pauses start again.
    mutating func retryNow() { retryPause = .zero }

    /// A problem that was saved without its kind continues under its proper identity.
    private mutating func adoptIdentities(of problems: [Problem]) {
        let former = told.keys.filter { $0.id.kind == .other }
        if former.isEmpty { return }
        let ids = Dictionary(problems.map { ($0.formerID, $0.id) }) { first, _ in first }
        for key in former {
            guard let id = ids[key.id] else { continue }
            let entry = told.removeValue(forKey: key)
            told[Key(id: id, part: key.part, isOutage: key.isOutage)] = entry
        }
    }

    // MARK: Messages

    func isDue(_ present: Present) -> Bool {
        let isAlone = aloneSince.map { $0.duration(to: present.now) >= present.settings.after } ?? false
        let isOnDuty = isAlone || present.isCrashingAlone || !told.isEmpty || !failovers.isEmpty
        guard attempt == nil, isOnDuty else { return false }
        return hasNews(present) || hasEnded(present) || isRetryDue(present) || isReminderDue(present)
    }

    mutating func begin(_ present: Present) -> AlertMessage.Content {
        let hasNews = hasNews(present)
        if hasNews { retryNow() }
        let isReminder = !hasNews && !hasEnded(present) && !isFailing
        var content = describe(present)
        content.isReminder = isReminder
        content.followsFailure = isFailing
        attempt = content
        sent = Sent(wallMs: present.wallMs, knownAt: present.now)
        hasNewFailover = false
        mayHaveMissedMessage = false
        isSuperseded = false
        return content
    }

    mutating func finish(isDelivered: Bool, _ settings: Configuration.AlertsSection, now: Instant) {
        guard let attempt = attempt.take() else { return }
        attempts += 1
        // If the leader can't deliver either, its own warning and retries are enough, but they cover only the present.
        let hasOwnNews = !attempt.failovers.isEmpty || owesEnd && !attempt.resolved.isEmpty
        guard isDelivered || attempt.hasQuorum && leader == .unable && !hasOwnNews else {
            failure = (now, attempt.hasQuorum)
            retryPause = min(nextRetryPause(after: settings.after), max(settings.reminder, settings.after))
            return
        }
        // Should this node become the leader, it has to repeat the message.
        if isDelivered { owesEnd = true } else { isSuperseded = true }
        failure = nil
        retryNow()
        failovers.removeAll(where: attempt.failovers.contains)
        told = told.filter { $0.value.state != .resolved }.mapValues { Told(headline: $0.headline, state: $0.state) }
    }

    /// An all-clear is retried more rarely, because a URL with one dead mailbox fails forever.
    private func nextRetryPause(after: Duration) -> Duration {
        let hasOpenProblem = told.contains { $0.value.state != .resolved && $0.key.id.kind != .deliveryFails }
        return hasOpenProblem ? min(max(after, retryPause * 2), Self.urgentPauseMax) : max(after * 2, retryPause * 4)
    }

    private func hasNews(_ present: Present) -> Bool {
        if hasNewFailover || present.isCrashingAlone && mayHaveMissedMessage { return true }
        return leader != .reporting && present.problems.episodes.contains { isNews($0, $1, present) }
    }

    private func isNews(_ key: Key, _ episode: RecentProblems.Episode, _ present: Present) -> Bool {
        guard let since = episode.presentSince, !isOwnFailure(key.id) else { return false }
        if key.id.kind == .deliveryFails, isFailing { return false }
        let isSteady = since.duration(to: present.now) >= present.settings.after
        return switch told[key]?.state {
        case .present: isSteady && isSuperseded && leader == .thisNode && !isFailing
        case .gone: isSteady
        case .resolved, nil: hasLasted(key, episode, isSteady: isSteady, present)
        }
    }

    private func hasLasted(_ key: Key, _ episode: RecentProblems.Episode, isSteady: Bool, _ present: Present)
        -> Bool
    {
        // The run may end before an outage, or the loop itself, has lasted.
        if present.isCrashingAlone, key.isOutage || key.id.kind == .crashLoop { return true }
        // The brief absences of a node in a crash loop are no further news.
        if !isSteady, told[Key(id: Problem.ID(.crashLoop, node: key.id.node))]?.state == .present { return false }
        return (present.hasQuorum ? episode.totalWithQuorum : episode.total) >= present.settings.after
    }

    /// Problems that disappear one after another end together, so that one incident has one all-clear.
    private func hasEnded(_ present: Present) -> Bool {
        let episodes = told.filter { $0.value.state != .resolved }.keys.map { present.problems.episodes[$0] }
        let absent = episodes.filter { $0?.presentSince == nil && $0?.isHidden != true }
        return !absent.isEmpty && absent.allSatisfy { $0 == nil }
    }

    private func isRetryDue(_ present: Present) -> Bool {
        failure.map { $0.at.duration(to: present.now) >= retryPause } ?? false
    }

    private func isReminderDue(_ present: Present) -> Bool {
        guard let sent else { return false }
        // After an ordinary start, a saved problem may return for a moment, while the other nodes still boot.
        let age = sent.knownAt.duration(to: present.now) + (present.isCrashingAlone ? sent.age : .zero)
        guard age >= present.settings.reminder else { return false }
        return told.keys.contains { present.problems.episodes[$0]?.presentSince != nil }
    }

    /// A message that arrives would disprove it.
    private func isOwnFailure(_ id: Problem.ID) -> Bool { id.kind == .deliveryFails && id.subject == destination.name }

    /// Also makes the present what was told.
    private mutating func describe(_ present: Present) -> AlertMessage.Content {
        let episodes = present.problems.episodes
        var content = AlertMessage.Content(failovers: failovers, hasQuorum: present.hasQuorum)
        for key in told.keys { told[key]?.state = episodes[key] == nil ? .resolved : .gone }
        for problem in present.problems.present where !isOwnFailure(problem.id) {
            for key in problem.keys {
                let isDoubtful = !present.hasQuorum && told[key]?.isDoubtful != false
                told[key] = Told(headline: problem.what, state: .present, isDoubtful: isDoubtful)
            }
            content.problems.append(AlertMessage.Entry(problem, problem.keys.compactMap { episodes[$0] }))
        }
        // A problem gets one line, for the worst state of its parts.
        for entries in Dictionary(grouping: told, by: \.key.id).values {
            let states = entries.map(\.value.state)
            let isHidden = entries.contains { episodes[$0.key]?.isHidden == true }
            guard !states.contains(.present), let headline = entries.map(\.value.headline).max() else { continue }
            if isHidden {
                if !present.isComplete { content.unverified.append(headline) }
                continue
            }
            if states.contains(.gone) { content.gone.append(headline) } else { content.resolved.append(headline) }
        }
        return content
    }
}
