// GateState: the part of FenceState that decides which commands (lines) are sent to the gate, and when. Pure: events, a
// goal and `now` in, effects out. GateTable builds the commands, and Gate does the I/O.
//
//   deciding ─ first install in force ─▶ usable:   not installed ──▶ closed ⇄ open (until) ⇄ serving
//      │  │                               ▲             ▲              │ every change is one line; the next is written
//      │  │ a second passes               │             └── disturbed ─┘ when the kernel has confirmed the last
//      │  └──▶ retrying with a new `nft` each time: it may have been blocked by another program
//      │ refused, no nft   │ refused
//      ▼                   ▼
//   sweeping (an earlier run's table) ───▶ unusable
//
// Safety rules:
//  - At most one line is in flight. It stays in flight until the kernel confirms it, `nft` rejects it, or that `nft` is
//    dead and all its notifications have been read.
//  - A line that opens the gate sets a timeout that ends before the lease does. The line could run late, so the kill
//    timer (`killBy`) is armed from before the write until the confirmation. It kills every process that could run the
//    line.
//  - The gate counts as closed when the kernel has confirmed a closing line, or when every timeout has passed.
//  - An `nft` that fails is killed, and a new one reinstalls the table in the closed state.
//
// A node that serves without owning may soon own again, so it keeps recording its flows (`Forwarding.to(nil)`).

import Gossip
import NodeSupport

struct GateState: Sendable {
    enum Event: Equatable, Sendable {
        /// The kernel has confirmed a line.
        case committed(line: UInt64)
        /// Another program changed or removed the table.
        case disturbed
        /// The configured VIPs changed.
        case outdated
        /// The table's state is unknown: an interface was replaced, or notifications were lost.
        case unsure
        case refused(line: UInt64, reason: String)
        /// Gate didn't write a line that opens the gate, because too little of the lease is left.
        case withheld(line: UInt64)
        /// `nft` ended or could not be started.
        case ended(reason: String)
        /// The result of `stop`: `nft` is dead, and all its changes have been reported.
        case stopped
        /// The result of `findFlows`: the number of lines needed to record the flows.
        case found(parts: Int)
        /// A forwarding line lacked a neighbour's MAC address, which is being resolved. The line must be repeated.
        case seeking
    }

    enum Effect: Equatable, Sendable {
        case start
        case stop
        case write(GateLine, id: UInt64)
        /// List this machine's open connections to the VIPs.
        /// - Parameter lastingOnly: only those that the previous list had too.
        case findFlows(lastingOnly: Bool)
        case report(FenceAnswer)
    }

    enum Goal: Equatable, Sendable {
        case closed
        case open(until: Instant)
        /// Accept packets for the VIPs, but don't answer ARP or NDP.
        case serving
        case gone
    }

    enum Timing {
        /// Timeout for the first response of `nft`. It doubles with each retry, because the machine may be slow.
        static let decision: Duration = .seconds(1)
        static let decisionMax: Duration = .seconds(10)
        /// Backoff between those retries.
        static let decisionRetry: Duration = .seconds(1)
        static let decisionRetryMax: Duration = .seconds(30)
        /// The element's lifetime ends this long before the lease: a tick of the kernel's clock (CONFIG_HZ=250).
        static let tick: Duration = .milliseconds(4)
        static let serving: Duration = .seconds(1)
        static let servingRenewal: Duration = .milliseconds(300)
        static let retry: Duration = .milliseconds(20)
        static let retryMax: Duration = .milliseconds(500)
        /// Timeout for a line. On a slow machine it grows to three times the recent response time of `nft`.
        static let late: Duration = .milliseconds(250)
        static let lateMax: Duration = .seconds(4)
        /// Retry interval while a neighbour's MAC address is being resolved.
        static let seeking: Duration = .milliseconds(5)
        static let lateAtLeast: Duration = .milliseconds(3)
        /// The gate opens after this time even if not all flows are recorded. Unknown packets are then dropped until
        /// they are.
        static let remembering: Duration = .milliseconds(5)
        /// The interval between listings while flows are recorded. A connection is in two of them before its record expires.
        static let refreshing: Duration = .seconds(GateTable.flowsHours * 1200)
        /// The pause between the lines of a refresh, because the fence has priority over the workers.
        static let refreshPause: Duration = .milliseconds(10)
    }

    /// `nft -i` keeps every line in its memory, half a kilobyte each; it is replaced before that adds up.
    static let linesPerTool = 20_000

    enum Phase: Sendable { case deciding, retrying, sweeping, usable, unusable }

    private enum Forwarding: Equatable, Sendable {
        case none
        /// `parts` is nil until the flows are listed. `drops`: packets of unknown flows are dropped meanwhile.
        case learning(parts: Int?, next: Int, since: Instant, drops: Bool)
        /// Every flow is recorded. Unknown flows are forwarded along the route, or accepted if it is nil.
        case to(FlowRoute?)
    }

    private struct Sent: Sendable {
        let id: UInt64
        let line: GateLine
        let at: Instant
    }

    var goal = Goal.closed {
        didSet {
            if case .open = goal { return }
            if openUntil != nil || inFlight?.line.opens == true { isStale = true }
        }
    }
    var forwardTo: FlowRoute?

    private let use: GateUse
    private let lineGrace: Duration
    private(set) var phase: Phase
    private var decideBy: Instant
    private var decisionTimeout = Timing.decision
    private var decisionPause = Timing.decisionRetry
    /// Whether the gate is usable has been reported. An unusable gate may still become usable.
    private(set) var isDecided = false
    private(set) var isInstalled = false
    /// The table was built for a different list of VIPs.
    private var isOutdated = false
    /// When every confirmed timeout will have passed; 0 if the gate is closed. A line in flight isn't counted.
    private var openBy = Instant(nanoseconds: 0)
    /// The deadline of the last confirmed `open`.
    private var openUntil: Instant?
    private var withheldUntil: Instant?
    /// If the gate is open, it was opened before the last request to close it.
    private var isStale = false
    /// The sets may have elements.
    private var isFilled = false
    private var serveDue: Instant?
    private var forwarding = Forwarding.none
    private var seekAt: Instant?
    private var listedAt = Instant(nanoseconds: 0)
    /// The parts of a refresh that remain, and when the next one is due; nil until the flows are listed.
    private var refresh: (parts: Range<Int>, at: Instant)?
    /// Whether `trackCloses` is in effect; nil if it hasn't been tried on this table.
    private var tracksCloses: Bool?
    /// The last `mute` that this `nft` has answered; nil if it may be for other VIPs.
    private var isMuted: Bool? = false
    /// The table has been removed, or the attempt to remove it was abandoned.
    private(set) var isGone = false

    private var inFlight: Sent?
    private var lineID: UInt64 = 0
    private var runs = false
    private var stopping = false
    private var startAt: Instant
    private var backoff = Timing.retry
    private var linesWritten = 0
    private(set) var failing: String?
    /// The recent response time of `nft`. For the first line, it includes the startup time.
    private var answerTime = Duration.zero
    private var effects: [Effect] = []

    init(_ use: GateUse, lineGrace: Duration, now: Instant) {
        self.use = use
        self.lineGrace = lineGrace
        phase = use == .never ? .sweeping : .deciding
        startAt = now
        decideBy = now.advanced(by: Timing.decision)
    }

    // MARK: queries from FenceState

    var isUsable: Bool { phase == .usable }
    /// The gate is required but unusable, so no VIP may be held.
    var forbids: Bool { isDecided && phase != .usable && use == .required }
    /// An address may be added: its gate is installed, or the fence runs without a gate.
    var allowsAddress: Bool { phase == .usable ? isInstalled && !isOutdated && !isRenewing : isDecided }
    private var isRenewing: Bool { if case .renew = inFlight?.line { true } else { false } }
    /// The gate is in use, but its table is missing or was modified.
    var isLost: Bool { phase == .usable && !isInstalled }

    /// Whether ARP and NDP replies can leave. Always true once the fence has decided to run without a gate.
    func isOpen(_ now: Instant) -> Bool {
        if phase != .usable { return isDecided }
        guard case .open = goal, isInstalled, !isStale, let openUntil else { return false }
        return now < openUntil.advanced(by: .zero - Timing.tick)
    }

    /// The gate is known to block all ARP and NDP replies for the VIPs.
    var isSilent: Bool {
        guard phase == .usable, isInstalled else { return false }
        return inFlight?.line.opens != true && openBy.nanoseconds == 0
    }

    /// When the kill timer must fire unless the line in flight is confirmed first.
    var killBy: Instant? {
        guard let inFlight, inFlight.line.opens, !stopping else { return nil }
        return inFlight.at.advanced(by: lineGrace)
    }

    var deadline: Instant? {
        var next: Instant?
        func consider(_ time: Instant) { next = earlier(next, time) }
        if phase == .unusable || stopping { return nil }
        if phase != .usable, runs || !isDecided { consider(decideBy) }
        if let inFlight {
            if phase == .usable { consider(inFlight.at.advanced(by: lateAfter(inFlight.line))) }
        } else if !runs, needsTool {
            consider(startAt)
        } else if needsTool {
            if let serveDue, goal == .serving { consider(serveDue) }
            if let seekAt, case .to = forwarding { consider(seekAt) }
            if let refresh, !refresh.parts.isEmpty, case .to = forwarding { consider(refresh.at) }
        }
        if openBy.nanoseconds > 0 { consider(openBy) }
        return next
    }

    mutating func drainEffects() -> [Effect] { exchange(&effects, with: []) }

    // MARK: events

    mutating func step(_ event: Event, now: Instant) {
        switch event {
        case .committed(let line): committed(line, now)
        case .disturbed:
            if phase == .usable, isInstalled, goal != .gone {
                effects.append(
                    .report(.warning("another program changed the gate's nftables table; reinstalling it")))
            }
            isInstalled = false
        case .outdated: isOutdated = true
        case .unsure: isInstalled = false
        case .refused(let line, let reason):
            guard let sent = inFlight, sent.id == line else { return }
            inFlight = nil
            switch sent.line {
            case .trackCloses: tracksCloses = false
            case .mute(let value): isMuted = value
            // The set is full. Reinstalling the table would lose the other flows too.
            case .remember(let part): remembered(part)
            case .refresh: refresh?.at = now.advanced(by: Timing.refreshPause)
            // Fall back to a full reinstall.
            case .renew: isInstalled = false
            default: failed(reason, now)
            }
        case .withheld(let line):
            guard let sent = inFlight, sent.id == line else { return }
            inFlight = nil
            guard case .open(let until) = sent.line else { return }
            withheldUntil = until
            // The remaining time is too short for a kernel timeout. Close the gate if it would stay open past the new
            // deadline.
            if openUntil.map({ until < $0 }) ?? false { isStale = true }
        case .ended(let reason):
            guard runs else { return }
            runs = false
            inFlight = nil
            failed(reason, now)
        case .stopped:
            stopping = false
            // The `renew` was lost with the killed `nft`.
            if isRenewing { isOutdated = true }
            inFlight = nil
        case .found(let parts):
            if case .learning(nil, _, let since, let drops) = forwarding {
                forwarding = .learning(parts: parts, next: 0, since: since, drops: drops)
            } else {
                refresh = (0..<parts, now)
            }
        case .seeking: seekAt = now.advanced(by: Timing.seeking)
        }
    }

    private mutating func committed(_ id: UInt64, _ now: Instant) {
        guard let sent = inFlight, sent.id == id else {
            // The commit is from an abandoned line, or from another process that uses this node's table name.
            isInstalled = false
            if phase == .unusable { sweepAgain(now) }
            // `nft` evidently works and has left an unmanaged table, so retry at once.
            if phase == .retrying || phase == .sweeping, !runs { startAt = now }
            return
        }
        inFlight = nil
        if !sent.line.isMessage { answerTime = max(sent.at.duration(to: now), answerTime * 7 / 8) }
        if phase == .sweeping { return finishSweeping() }
        switch sent.line {
        case .install:
            isInstalled = true
            forwarding = .none
            if tracksCloses == true { tracksCloses = nil }
            closed()
            decide()
        case .renew(let trackedCloses):
            if trackedCloses { tracksCloses = nil }
            // New VIPs need forwarding rules.
            if case .to(_?) = forwarding { seekAt = now }
        case .trackCloses: tracksCloses = true
        case .mute(let value): isMuted = value
        case .open(let until):
            openUntil = until
            openBy = now.advanced(by: sent.at.duration(to: until))
            isFilled = true
            serveDue = nil
        case .serve:
            closed()
            isFilled = true
            serveDue = now.advanced(by: Timing.servingRenewal)
        case .close: closed()
        case .learn(let drops):
            if case .learning(let parts, let next, let since, _) = forwarding {
                forwarding = .learning(parts: parts, next: next, since: since, drops: drops)
            } else {
                learn(now, drops: drops)
            }
        case .remember(let part): remembered(part)
        case .refresh: refresh?.at = now.advanced(by: Timing.refreshPause)
        case .forward(let route): forwarding = .to(route)
        case .keep: forwarding = .none
        case .remove:
            isInstalled = false
            isGone = true
        }
        backoff = Timing.retry
        if failing != nil, isInstalled {
            failing = nil
            effects.append(.report(.recovered))
        }
    }

    private mutating func closed() {
        isStale = false
        openUntil = nil
        openBy = Instant(nanoseconds: 0)
        withheldUntil = nil
        isFilled = false
        serveDue = nil
    }

    private mutating func learn(_ now: Instant, drops: Bool) {
        forwarding = .learning(parts: nil, next: 0, since: now, drops: drops)
        list(lastingOnly: false, now)
    }

    private mutating func list(lastingOnly: Bool, _ now: Instant) {
        (listedAt, refresh) = (now, nil)
        effects.append(.findFlows(lastingOnly: lastingOnly))
    }

    private mutating func remembered(_ part: Int) {
        guard case .learning(let parts, _, let since, let drops) = forwarding else { return }
        forwarding = .learning(parts: parts, next: part + 1, since: since, drops: drops)
    }

    private mutating func decide() {
        guard phase != .usable else { return }
        phase = .usable
        isDecided = true
        effects.append(.report(.gate(isUsable: true, reason: "")))
    }

    private mutating func failed(_ reason: String, _ now: Instant) {
        isInstalled = false
        if goal == .gone { isGone = true }
        switch phase {
        case .retrying where !runs:
            // `nft` exited without rejecting anything, for example because it was killed. Retry later.
            pauseDecision(now)
        case .deciding, .retrying:
            effects.append(.report(.gate(isUsable: false, reason: reason)))
            // Try to remove a table that an earlier run may have left. That attempt may fail for the same reason.
            if runs { phase = .sweeping } else { finishSweeping() }
        case .sweeping: finishSweeping()
        case .usable:
            if failing != reason { effects.append(.report(.failed(reason))) }
            failing = reason
            stop()
            pause(now)
        case .unusable: break
        }
    }

    private mutating func finishSweeping() {
        phase = .unusable
        isDecided = true
        isGone = true
        inFlight = nil
        stop()
    }

    /// Removes an unmanaged table, which would block the VIP permanently.
    private mutating func sweepAgain(_ now: Instant) {
        phase = .sweeping
        isGone = false
        startAt = now
        decideBy = now.advanced(by: Timing.decision)
    }

    private mutating func stop() {
        if runs {
            effects.append(.stop)
            stopping = true
        }
        runs = false
    }

    private mutating func pause(_ now: Instant) {
        startAt = now.advanced(by: backoff)
        backoff = min(backoff + backoff, Timing.retryMax)
    }

    // MARK: advancing the state

    /// - Parameter isCaughtUp: all pending events have been delivered, so timeouts may be evaluated.
    mutating func advance(_ now: Instant, isCaughtUp: Bool) {
        if phase == .unusable { return }
        if now >= openBy { openBy = Instant(nanoseconds: 0) }
        if isCaughtUp, phase != .usable, !stopping, runs || !isDecided, now >= decideBy { undecided(now) }
        if isCaughtUp, let sent = inFlight, !stopping, now >= sent.at.advanced(by: lateAfter(sent.line)) {
            giveUp(sent, now)
        }
        if !runs, !stopping, needsTool, now >= startAt {
            runs = true
            (linesWritten, isMuted) = (0, false)
            if isDecided, phase != .usable { decideBy = now.advanced(by: decisionTimeout) }
            effects.append(.start)
        }
        // If the start fails, `ended` is delivered after this call.
        guard runs, !stopping, inFlight == nil, let line = next(now) else { return }
        lineID += 1
        linesWritten += 1
        switch line {
        case .install, .renew:
            isOutdated = false
            if line == .install { seekAt = nil }
            if isMuted == true { isMuted = nil }
        case .forward, .keep, .remove: seekAt = nil
        case .trackCloses, .mute, .open, .serve, .close, .learn, .remember, .refresh: break
        }
        inFlight = Sent(id: lineID, line: line, at: now)
        effects.append(.write(line, id: lineID))
    }

    private var needsTool: Bool { !isGone }

    /// The timeout for a line: long enough for a busy machine, but shorter than the kill timer.
    private func lateAfter(_ line: GateLine) -> Duration {
        line.isMessage
            ? max(Timing.lateAtLeast, lineGrace / 2) : min(max(Timing.late, answerTime * 3), Timing.lateMax)
    }

    /// Handles a timeout before the gate is known to be usable. The next `nft` may work, so it is retried. The hung one
    /// may also have installed a closed table, which nothing else would remove.
    private mutating func undecided(_ now: Instant) {
        if phase == .deciding {
            phase = .retrying
            effects.append(.report(.gate(isUsable: false, reason: "nft did not respond within 1s")))
        }
        isDecided = true
        if goal == .gone { isGone = true }
        decisionTimeout = min(decisionTimeout + decisionTimeout, Timing.decisionMax)
        stop()
        pauseDecision(now)
    }

    private mutating func pauseDecision(_ now: Instant) {
        startAt = now.advanced(by: decisionPause)
        decisionPause = min(decisionPause + decisionPause, Timing.decisionRetryMax)
    }

    /// Kills a stuck `nft`, so that a line that it has read can't run later.
    private mutating func giveUp(_ sent: Sent, _ now: Instant) {
        if phase != .usable { return }
        let limit = Quantity.text(.milliseconds(Int(lateAfter(sent.line).milliseconds)))
        effects.append(.report(.warning("nft did not respond within \(limit) and was restarted")))
        // Double the timeout for the next `nft`.
        answerTime = max(answerTime, lateAfter(sent.line) * 2 / 3)
        if goal == .gone { isGone = true }
        let isFirst = backoff == Timing.retry
        stop()
        pause(now)
        // Restart at once the first time, then back off.
        if isFirst { startAt = now }
    }

    private mutating func next(_ now: Instant) -> GateLine? {
        if phase == .sweeping { return .remove }
        if goal == .gone { return isGone ? nil : .remove }
        if !isInstalled { return .install }
        if linesWritten >= Self.linesPerTool {
            stop()
            startAt = now
            return nil
        }
        switch goal {
        case .closed where isFilled: return .close
        case .serving where openUntil != nil || serveDue.map { now >= $0 } ?? sendsOn: return .serve
        case .open where openUntil != nil && isStale: return .close
        // Renew an open gate first, so that it stays open while forwarding changes.
        case .open(let until) where openUntil.map { now < $0.advanced(by: .zero - Timing.tick - Timing.tick) } ?? false:
            if until != openUntil, until != withheldUntil { return .open(until: until) }
        case _ where isOutdated: return .renew(tracksCloses: tracksCloses == true)
        // Removing forwarding rules can wait until the gate is open.
        case .open(let until) where until != withheldUntil && (forwardTo == nil || hasLearnedLongEnough(now)):
            if forwardTo != nil, case .learning(_, _, _, drops: false) = forwarding {
                return .learn(dropsUnknown: true)
            }
            return .open(until: until)
        default: break
        }
        if isOutdated { return .renew(tracksCloses: tracksCloses == true) }
        if forwarding != wantedForwarding || isSeekingDue(now) { return nextForForwarding(now) }
        switch goal {
        case .open(let until) where until != openUntil && until != withheldUntil: return .open(until: until)
        case _ where isMuted != (goal == .serving): return .mute(goal == .serving)
        default: return tracksCloses == nil ? .trackCloses : nextRefresh(now)
        }
    }

    // MARK: forwarding

    private var wantedForwarding: Forwarding {
        if let forwardTo { return .to(forwardTo) }
        return goal == .serving ? .to(nil) : .none
    }

    /// Forwarding is set up as wanted. Without it, this node would reset connections that belong to other nodes.
    private var sendsOn: Bool { forwardTo == nil || forwarding == wantedForwarding }

    private func isSeekingDue(_ now: Instant) -> Bool {
        guard let seekAt, now >= seekAt, case .to = forwarding else { return false }
        return true
    }

    /// Recording the flows has taken so long that the gate should open without waiting for it.
    private func hasLearnedLongEnough(_ now: Instant) -> Bool {
        guard case .learning(_, _, let since, _) = forwarding else { return false }
        return now >= since.advanced(by: Timing.remembering)
    }

    /// Keeps the records of long connections from expiring, however idle they are.
    private mutating func nextRefresh(_ now: Instant) -> GateLine? {
        guard case .to = forwarding else { return nil }
        if listedAt.duration(to: now) >= Timing.refreshing { list(lastingOnly: true, now) }
        guard let at = refresh?.at, now >= at, let part = refresh?.parts.popFirst() else { return nil }
        return .refresh(part: part)
    }

    /// While the gate is closed no connection can start, so the existing ones can be listed at once. Otherwise new
    /// connections must be recorded before the listing.
    private mutating func nextForForwarding(_ now: Instant) -> GateLine? {
        if wantedForwarding == .none { return .keep }
        switch forwarding {
        case .to: return .forward(to: forwardTo)
        case .none:
            if isFilled { return .learn(dropsUnknown: forwardTo != nil) }
            learn(now, drops: false)
            return nil
        case .learning(let parts, let next, _, _):
            guard let parts else { return nil }
            return next < parts ? .remember(part: next) : .forward(to: forwardTo)
        }
    }
}
