// Workers: supervises the proxy's worker threads. It tells them when to drain, closes the ports of a removed node, checks
// once a second that they accept clients, and logs the failures that they report.

import Glibc
import Gossip
import NodeStatus
import NodeSupport
import Proxy

struct WorkerState {
    var areResponsive = true
    var closedFrontends: [StalledFrontend] = []
    /// false on a node that was removed from the cluster, and until it has its ports back.
    var arePortsOpen = true

    var acceptClients: Bool { areResponsive && closedFrontends.isEmpty && arePortsOpen }
}

final class Workers: Component {
    /// How long a shortage must be over before its end is logged. A node at its limit pauses again and again.
    private static let calmSeconds = 10
    /// How long a `SchemeFact` stays in the status after a worker last reported it.
    private static let schemeMemory = Duration.seconds(60)

    private let dataPlane: any DataPlaneDriver
    @Output private var state: WorkerState
    private var refusals = RefusalWatch()
    /// When each was last reported.
    private var schemeFacts: [SchemeFact: Instant] = [:]
    private var isDraining = false
    private var reopenings = 0
    /// How often workers have paused accepting, at their connection limit or for the system's resources.
    private var pauses = (full: 0, system: 0)
    /// The seconds since the last pause; nil: no shortage is logged.
    private var calm: Int?
    private var logError: String?
    private var portError: String?

    init(_ dataPlane: any DataPlaneDriver, _ output: Output<WorkerState>) {
        (self.dataPlane, _state) = (dataPlane, output)
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .started, .secondElapsed, .core(.membersChanged): followMembership(view)
        default: break
        }
        switch event {
        case .started where dataPlane.connectionsServable < view.configuration.limits.connectionsMax:
            log(
                .warning,
                "each worker accepts \(dataPlane.connectionsServable) clients at a time, not the "
                    + "\(view.configuration.limits.connectionsMax) of limits.connections: the limit on open files is too low; "
                    + "raise it (LimitNOFILE, ulimit -n)")
        case .tick, .acquiringVIP:
            // HTTP clients are asked to reconnect for as long as new connections go to another node.
            let isLeft = view.canaryPath.serving.map { $0.drain != nil } ?? (view.formerOwner.drain != nil)
            if assign(isLeft || view.move.isDraining || view.turnsClientsAway, to: &isDraining) {
                dataPlane.setDraining(isDraining)
            }
        case .secondElapsed:
            checkListeners()
            // A stall of the whole node may have kept the workers from responding.
            let isExcused = state.areResponsive && view.hasStalled(within: .seconds(1))
            state.areResponsive = dataPlane.isResponsive() || isExcused
            checkShortages()
            schemeFacts = schemeFacts.filter { $0.value.advanced(by: Self.schemeMemory) > view.now }
        case .fileAdopted: schemeFacts = [:]
        case .ready(.workers): collectFailures(view)
        case .reopenLogSignal: dataPlane.reopenLog()
        default: break
        }
    }

    /// Resets the remaining connections, so that no client mistakes them for complete, and flushes the access log. It
    /// waits at most a second for a worker that hangs.
    override func shutDown(_ exit: NodeExit, _ view: NodeView) {
        for _ in 0..<100 {
            if dataPlane.isResponsive() { return dataPlane.stop() }
            usleep(10_000)
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        (situation.node.isPaused, situation.node.isOwner) = (dataPlane.totals[.acceptPaused] > 0, view.servesClients)
        (situation.node.stalledFrontends, situation.node.accessLogProblem) = (
            state.closedFrontends, dataPlane.logProblem
        )
        situation.facts += schemeFacts.keys.sorted { $0.backend < $1.backend } as [any Fact]
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) {
        report.refusals = refusals.latest.map { refusal in
            let text = refusal.notice.text
            return StatusEvent(
                atMs: refusal.atMs, node: view.node.id, kind: refusal.notice.event.rawValue, text: text.whole,
                publicText: text.publicText)
        }
    }

    /// A removed node gets no further revisions or bans. Its ports stay open while clients of a VIP may still arrive.
    private func followMembership(_ view: NodeView) {
        let shouldBeOpen = !view.isExcluded || view.core.holdsAddress || view.formerOwner.drain != nil
        guard shouldBeOpen != state.arePortsOpen else { return }
        do {
            try dataPlane.setPortsOpen(shouldBeOpen)
            state.arePortsOpen = shouldBeOpen
            portError = nil
            let text = shouldBeOpen ? "are open again" : "are closed, because this node doesn't belong to the cluster"
            record(.listener, "the frontends' ports \(text)", level: shouldBeOpen ? .info : .warning)
        } catch {
            guard assign("\(error)", to: &portError) else { return }
            record(.listener, "the frontends' ports can't be opened again: \(error)", level: .error)
        }
    }

    private func collectFailures(_ view: NodeView) {
        for (name, isOutlier) in dataPlane.drainSuspicions() {
            guard let id = ServerID(name) else { continue }
            feed(.suspect(id))
            guard isOutlier else { continue }
            let errors = view.servers.list.position(of: id).flatMap {
                view.configuration.backends[$0.backend].outlier?.errors
            }
            let text =
                "\(name) had \(errors ?? 0) errors in a row: this node stops using it, and every node checks it now"
            record(.serverOutlier, text, about: .server(id), level: .warning)
        }
        let notices = dataPlane.drainNotices()
        for fact in notices.compactMap(\.schemeFact) { schemeFacts[fact] = view.now }
        for notice in refusals.record(notices, now: view.now, atMs: view.wallMs) {
            if notice.isEvent {
                record(notice.event, marked: notice.text, level: .warning)
            } else {
                log(notice.kind == .requestDenied ? .info : .warning, notice.text.whole)
            }
        }
    }

    private func checkListeners() {
        let (before, closed) = (state.closedFrontends, dataPlane.stalledFrontends())
        state.closedFrontends = closed
        let formerReopenings = reopenings
        reopenings = dataPlane.reopenings
        if reopenings > formerReopenings {
            let text = "another program closed a frontend's listening socket (as ss -K does); it is open again"
            record(.listener, text, level: .warning)
        }
        for frontend in closed where !before.contains(frontend) {
            record(.listener, NodeFact.text(frontend), about: .frontend(frontend.name), level: .warning)
        }
        for frontend in before where !closed.contains(where: { $0.name == frontend.name }) {
            record(.listener, "frontend \(frontend.name) accepts clients again", about: .frontend(frontend.name))
        }
    }

    private func checkShortages() {
        let totals = dataPlane.totals
        let before = exchange(&pauses, with: (totals[.acceptPausesFull], totals[.acceptPausesSystem]))
        if pauses != before {
            let reason =
                pauses.full > before.full
                ? "a worker has reached its connection limit (limits.connections, ulimit -n)"
                : "out of file descriptors or memory (see ulimit -n)"
            if calm == nil {
                record(
                    .accept, "no new connections are accepted for a moment: \(reason)", about: .thisNode,
                    level: .warning)
            }
            calm = 0
        } else if let seconds = calm, totals[.acceptPaused] == 0 {
            calm = seconds + 1 < Self.calmSeconds ? seconds + 1 : nil
            let span = Quantity.text(.seconds(Self.calmSeconds))
            if calm == nil {
                record(.accept, "connections have been accepted without a pause for \(span)", about: .thisNode)
            }
        }
        guard assign(dataPlane.logProblem, to: &logError) else { return }
        let text = logError.map { "lines are lost: \($0)" } ?? "lines are written again"
        record(.accessLog, text, about: .thisNode, level: logError == nil ? .info : .warning)
    }
}

extension ProxyNotice {
    fileprivate var schemeFact: SchemeFact? {
        switch kind {
        case .serverExpectsTLS: SchemeFact(backend: backend, .serverExpectsTLS)
        case .redirectLoop: SchemeFact(backend: backend, .redirectLoop)
        default: nil
        }
    }
}
