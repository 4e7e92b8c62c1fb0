// DeployMachine: decides the next step of a deploy from its agreed state and from what the cluster observes. Pure.
//
//   checking ── all are up ──▶ shifting (each step) ──▶ watching ──▶ draining ── no sessions ──▶ deployed
//      │                          └──── a regression, in any of these three ────┐
//      └── timeout ──▶ failed                returned ◀── returning ◀───────────┴──▶ halted (`--on-failure stop`)
//
// A machine covers one revision in one term, and holds only timers. So a new leader repeats the current phase.

package import Gossip
import NodeSupport
package import Proxy

package struct DeployMachine {
    package enum Condition: Equatable {
        case usable
        /// Each with a text that names the server and the cause.
        case pending(String), down(String), disabled(String)

        fileprivate var isDown: Bool { if case .down = self { true } else { false } }
        fileprivate var isPending: Bool { if case .pending = self { true } else { false } }

        fileprivate var text: String? {
            switch self {
            case .usable: nil
            case .pending(let text), .down(let text), .disabled(let text): text
            }
        }
    }

    package struct Observation {
        package var servers: [(role: Deploy.Server.Role, condition: Condition)] = []
        /// The traffic since the last step. While checking, `old` covers the time before the deploy.
        package var new = ServerTraffic()
        package var old = ServerTraffic()
        /// The nodes whose traffic is missing, and the unreachable ones that no longer count.
        package var awaited: [String] = []
        package var ignored: [String] = []
        /// The file is the last revision, so its servers were checked, or the operator has forced it.
        package var isFileExamined = false

        package init() {}

        fileprivate func conditions(_ roles: Deploy.Server.Role...) -> [Condition] {
            servers.filter { roles.contains($0.role) }.map(\.condition)
        }

        package var canReturn: Bool { conditions(.old, .kept).contains(.usable) }
        package var canFinish: Bool { conditions(.new, .kept).contains(.usable) }
    }

    package let deploy: Deploy
    package let since: Instant
    private var stalledSince: Instant?

    package init(_ deploy: Deploy, now: Instant) { (self.deploy, since) = (deploy, now) }

    private var options: Deploy.Options { deploy.plan.options }
    private var progress: Deploy.Progress { deploy.progress }

    /// When the phase's time is up.
    private var deadline: Instant {
        switch progress.phase {
        case .checking: since.advanced(by: options.startTimeout)
        case .shifting: since.advanced(by: options.stepTime)
        case .watching: since.advanced(by: options.watch)
        default: since.advanced(by: options.drainTimeout)
        }
    }

    /// The progress to propose; nil if the phase goes on.
    package mutating func step(_ seen: Observation, now: Instant) -> Deploy.Progress? {
        let isOver = now >= deadline
        switch progress.phase {
        case .checking: return check(seen, isOver: isOver)
        case .shifting, .watching:
            if let reason = outage(seen) ?? seen.conditions(.new).first(where: \.isDown)?.text
                ?? regression(seen, now: now) ?? lackOfSuccess(seen, now: now)
            {
                return fail(reason, seen)
            }
            let isAlone = progress.phase == .shifting && !seen.canReturn
            guard isOver || isAlone, seen.awaited.isEmpty, stalledSince == nil else { return nil }
            var next = advanced(skipsSteps: isAlone)
            let analysis = analysis(seen)
            (next.baseline, next.verdict) = (analysis.old, analysis.verdict)
            return next
        case .draining:
            if progress.failure.isEmpty,
                let reason = outage(seen) ?? (progress.isJudged ? regression(seen, now: now) : nil)
            {
                return fail(reason, seen)
            }
            return drain(seen.old.sessions, to: .deployed, seen, isOver: isOver)
        case .returning:
            if !seen.canReturn, seen.canFinish { return fail(progress.failure, seen) }
            return drain(seen.new.sessions, to: .returned, seen, isOver: isOver)
        case .halted, .deployed, .failed, .returned: return nil
        }
    }

    /// What the phase is waiting for.
    package func detail(_ seen: Observation, now: Instant) -> String {
        let text: String? =
            switch progress.phase {
            case .checking: obstacle(seen)
            case .shifting, .watching: silence(seen) ?? analysis(seen).failures
            case .draining: silence(seen) ?? "\(StatusText.count(seen.old.sessions, "session")) open"
            case .returning: silence(seen) ?? "\(StatusText.count(seen.new.sessions, "session")) open"
            case .halted, .deployed, .failed, .returned: nil
            }
        guard let text, now < deadline else { return text ?? "" }
        return "\(text); \(StatusText.span((now.duration(to: deadline).milliseconds / 1000).rounded(.up))) left"
    }

    // MARK: Checking

    private func check(_ seen: Observation, isOver: Bool) -> Deploy.Progress? {
        if deploy.plan.origin == .file { return followFile(seen, isOver: isOver) }
        if let obstacle = obstacle(seen) {
            return isOver ? progress.undone(because: "after \(Quantity.text(options.startTimeout)), \(obstacle)") : nil
        }
        if seen.conditions(.new).isEmpty { return progress.finished(verdict: "") }
        guard seen.canReturn else { return progress.finished(verdict: "not judged: no old server is usable") }
        var next = advanced(skipsSteps: false)
        next.baseline = Deploy.Baseline(seen.old)
        return next
    }

    /// As in any reload, some servers may be down, and sessions on the former ones may finish. This is the only
    /// guard for a file that `ServerPreview` couldn't judge, as after a reload without a quorum.
    private func followFile(_ seen: Observation, isOver: Bool) -> Deploy.Progress? {
        let done = progress.entering(.deployed, percent: 100)
        if seen.conditions(.new, .old).isEmpty { return done }
        let lost = seen.conditions(.old).count { $0 == .usable }
        let replacesWithStopped = [seen.conditions(.new), seen.conditions(.new, .kept)].contains { servers in
            ServerChange.replacesWithStopped(
                lost: lost, working: servers.count { $0 == .usable }, stopped: servers.count(where: \.isDown))
        }
        let isSafe = seen.isFileExamined ? seen.canFinish || lost == 0 : seen.canFinish && !replacesWithStopped
        if isSafe { return isOver || !seen.conditions(.new, .kept).contains(where: \.isPending) ? done : nil }
        guard isOver, let obstacle = obstacle(seen) else { return nil }
        return progress.undone(because: "after \(Quantity.text(options.startTimeout)), \(obstacle)")
    }

    private func obstacle(_ seen: Observation) -> String? {
        // An operator's drain of a server that stays is no reason to wait.
        let kept = seen.conditions(.kept).filter { $0.isDown || $0.isPending || !seen.canFinish }
        let texts = (seen.conditions(.new) + kept).compactMap(\.text)
        return texts.isEmpty ? outage(seen) ?? silence(seen) : texts.listed(atMost: 2)
    }

    private func silence(_ seen: Observation) -> String? {
        seen.awaited.isEmpty ? nil : "there is no report from \(seen.awaited.listed) yet"
    }

    // MARK: Moving clients

    private func advanced(skipsSteps: Bool) -> Deploy.Progress {
        if !skipsSteps, let percent = options.steps.first(where: { $0 > progress.percent }) {
            return progress.entering(.shifting, percent: percent)
        }
        if options.watch == .zero { return progress.finished(verdict: "") }
        return progress.entering(progress.phase == .watching ? .draining : .watching, percent: 100)
    }

    private func analysis(_ seen: Observation) -> DeployAnalysis {
        guard progress.phase == .shifting, seen.old.requests >= CanaryAnalysis.Limit.requestsMin else {
            return DeployAnalysis(old: progress.baseline, new: seen.new, oldHistory: seen.old.history)
        }
        var baseline = Deploy.Baseline(seen.old)
        baseline.waiting = max(baseline.waiting, progress.baseline.waiting)
        return DeployAnalysis(old: baseline, new: seen.new, oldHistory: seen.old.history)
    }

    private func outage(_ seen: Observation) -> String? {
        seen.canFinish ? nil : seen.conditions(.new, .kept).first?.text ?? "there is no new server"
    }

    private mutating func regression(_ seen: Observation, now: Instant) -> String? {
        let analysis = analysis(seen)
        let stall = analysis.stall(isOver: now >= deadline)
        stalledSince = stall == nil ? nil : stalledSince ?? now
        return analysis.regression
            ?? ((stalledSince ?? now).duration(to: now) >= CanaryAnalysis.Limit.stall ? stall : nil)
    }

    private func lackOfSuccess(_ seen: Observation, now: Instant) -> String? {
        // A missing report may hold the successes.
        guard seen.awaited.isEmpty else { return nil }
        return analysis(seen).lackOfSuccess(after: since.duration(to: now), isOver: now >= deadline)
    }

    private func fail(_ reason: String, _ seen: Observation) -> Deploy.Progress {
        guard seen.canReturn else {
            return progress.finished(verdict: "").failing("it can't return, because no old server is usable: \(reason)")
        }
        return options.haltsOnFailure
            ? progress.entering(.halted, percent: progress.percent).failing(reason) : progress.undone(because: reason)
    }

    private func drain(_ sessions: Int, to end: Deploy.Phase, _ seen: Observation, isOver: Bool) -> Deploy.Progress? {
        guard seen.awaited.isEmpty else { return nil }
        var next = progress
        if sessions == 0 {
            (next.phase, next.ignored) = (end, Limits.cut(seen.ignored.listed))
        } else if isOver, progress.closed == 0 {
            next.closed = sessions
        }
        return next == progress ? nil : next
    }
}

extension Deploy.Progress {
    /// Gives all clients back to the old servers.
    package func undone(because reason: String) -> Self {
        entering(phase == .checking ? .failed : .returning, percent: 0).failing(reason)
    }

    /// Gives all clients to the new servers, without further comparisons.
    package func finished(verdict: String) -> Self {
        var next = entering(.draining, percent: 100)
        (next.isJudged, next.failure, next.verdict) = (false, "", verdict)
        return next
    }

    fileprivate func entering(_ phase: Deploy.Phase, percent: Int) -> Self {
        var next = self
        (next.phase, next.percent, next.closed) = (phase, percent, 0)
        return next
    }

    fileprivate func failing(_ reason: String) -> Self {
        var next = self
        next.failure = String(reason.cut(toBytes: Self.textBytesMax))
        return next
    }
}
