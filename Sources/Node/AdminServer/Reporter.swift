// Reporter: a thread that aggregates the metrics of all servers once a second and renders the status port's responses,
// so that this work never delays a heartbeat.
//
//   control thread                                    reporter
//   note (a peer's rows), close (a second)    ───▶    adds them up (ServerLedger)
//   make (views of a draft)                   ───▶    report, then JSON, metrics, CSV, page
//   post (a peer's hour)                      ───▶    keeps the last hour (HourRecorder)
//   take, when `descriptor` is readable       ◀───    bulletins for the peers, backend loads, responses
//
// The thread renders one round of views at a time, view by view. Aggregation goes first, since it is due every second.

import Glibc
package import Gossip
package import NodeAdminAPI
package import NodeStatus
package import Proxy

package final class Reporter: Sendable {
    enum Limit {
        /// The peers' bulletins that may be queued. Further ones are dropped, as if the datagram had been lost.
        static let queuedBulletins = 1024
    }

    /// The output for the control thread.
    package struct Results: Sendable {
        /// Encoded bulletins to send to the other nodes.
        package var bulletins: [[UInt8]] = []
        /// By name, the load of each backend with `autoscale`; nil if no second has ended since the last results.
        package var loads: [String: Double]?
        /// The current problems; nil if no second has ended since the last results.
        package var findings: Findings?
        package var answers: [(view: StatusView, response: StatusResponse)] = []
        /// The updates for clients of the live page, by the backends that they have opened.
        package var frames: [[String]: [UInt8]] = [:]
        /// The result of `HourTask.export`.
        package var hour: [UInt8]?
    }

    package enum HourTask: Sendable {
        /// Fills gaps from another node's export.
        case merge([UInt8])
        case export
    }

    private struct PeerRows {
        let rows: [MetricRow]
        let node: Int
        let boot: UInt64
        let at: Instant
    }

    /// The views to render from one draft.
    private struct Round {
        var views: [StatusView]
        var pages: [[String]]
        let draft: ReportDraft
    }

    private struct State {
        var received: [PeerRows] = []
        var second: ServerSecond?
        var round: Round?
        var hourTasks: [HourTask] = []
        var results = Results()
        /// A round was requested, and its last result hasn't been collected yet.
        var isBusy = false
        var isRoundDone = false
        var isStopping = false
    }

    /// Readable when there are results.
    package var descriptor: Int32 { state.descriptor }
    private let work: SignaledState<Void>
    private let state: SignaledState<State>

    package init() throws(SystemError) {
        state = try SignaledState(State())
        work = try SignaledState(())
    }

    /// Starts the thread.
    package func start(_ metrics: @escaping @Sendable () -> Metrics) throws(SystemError) {
        // WHY the thread is never joined: it has normal priority, and a long report would delay the shutdown.
        _ = try BackgroundThread(name: "reporter") { [self] in
            var ledger = ServerLedger(nodeCount: Limits.memberSlotsMax)
            while runPending(&ledger, metrics) { work.wait() }
        }
    }

    // MARK: - Control thread. Nothing here blocks.

    /// Queues the server rows that another node sent.
    package func record(_ rows: [MetricRow], from node: Int, boot: UInt64, at instant: Instant) {
        let isNew = state.withLock { state in
            guard state.received.count < Limit.queuedBulletins else { return false }
            state.received.append(PeerRows(rows: rows, node: node, boot: boot, at: instant))
            return true
        }
        if isNew { work.signal() }
    }

    /// Ends a second. This replaces an earlier second that the thread hasn't processed yet.
    package func close(_ second: ServerSecond) { post { $0.second = second } }

    package func post(_ task: HourTask) { post { $0.hourTasks.append(task) } }

    /// A round is being rendered, or its results haven't been collected yet.
    package var isBusy: Bool { state.withLock { $0.isBusy } }

    /// Requests a report and these views of it. Must not be called while `isBusy`.
    /// - Parameter pages: the live pages to update, each given by its opened backends.
    package func make(_ views: [StatusView], pages: [[String]], from draft: ReportDraft) {
        post { state in
            precondition(!state.isBusy)
            state.isBusy = true
            state.round = Round(views: views, pages: pages, draft: draft)
        }
    }

    /// The results since the last call.
    package func drainResults() -> Results {
        state.take { state in
            if state.isRoundDone { (state.isBusy, state.isRoundDone) = (false, false) }
            defer { state.results = Results() }
            return state.results
        }
    }

    /// Ends the thread after its current step.
    func stop() { post { $0.isStopping = true } }

    private func post(_ change: (inout State) -> Void) {
        state.withLock { change(&$0) }
        work.signal()
    }

    // MARK: - The thread

    /// Does all the work that is waiting. A simulation calls it instead of `start`.
    /// - Returns: false after `stop`.
    package func runPending(_ ledger: inout ServerLedger, _ metrics: () -> Metrics) -> Bool {
        var open: (round: Round, report: StatusReport)?
        while true {
            work.drain()
            let (received, second, round, isStopping) = state.withLock { state in
                defer { (state.received, state.second, state.round) = ([], nil, nil) }
                return (state.received, state.second, state.round, state.isStopping)
            }
            if isStopping { return false }
            for bulletin in received {
                ledger.record(bulletin.rows, from: bulletin.node, boot: bulletin.boot, at: bulletin.at)
            }
            if let second {
                let bulletins = ledger.close(second, metrics())
                let (loads, findings) = (ledger.loads(second), ledger.findings(second))
                state.post {
                    ($0.results.bulletins, $0.results.loads) = (bulletins, loads)
                    $0.results.findings = findings
                }
            }
            // A merge needs the time of day, which comes with the first second.
            if ledger.recorder.hour.nowMs > 0 { runHourTasks(&ledger.recorder) }
            if let round {
                var draft = round.draft
                draft.situation.facts += ledger.lastMinute.facts
                let certificates = ledger.evaluate(
                    draft.configuration, draft.agreed, wallMs: draft.wallMs, now: draft.now)
                open = (round, draft.complete(metrics(), ledger.metrics, certificates))
                open?.report.hour = ledger.recorder.hour
            }
            if open == nil { return true }
            makeNext(&open)
        }
    }

    private func runHourTasks(_ recorder: inout HourRecorder) {
        for task in state.withLock({ exchange(&$0.hourTasks, with: []) }) {
            switch task {
            case .merge(let bytes): recorder.merge(bytes)
            case .export:
                let bytes = recorder.hour.bytes
                state.post { $0.results.hour = bytes }
            }
        }
    }

    /// Renders a single view of the round, so that the end of a second can be handled between two views.
    private func makeNext(_ open: inout (round: Round, report: StatusReport)?) {
        guard let (round, whole) = open else { return }
        if let opened = round.pages.first {
            let seesClients = round.draft.configuration.status.password != nil
            let frame = StatusView.frame(whole, seesClients: seesClients, opened: opened)
            state.post { $0.results.frames[opened] = frame }
            open?.round.pages.removeFirst()
        } else if let view = round.views.first {
            let response = view.response(whole)
            state.post { $0.results.answers.append((view, response)) }
            open?.round.views.removeFirst()
        } else {
            open = nil
            state.post { $0.isRoundDone = true }
        }
    }
}
