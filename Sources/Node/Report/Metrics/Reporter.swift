// Reporter: makes what people look at, on a thread of its own, so that no heartbeat waits for it: the metrics of all servers
// once a second, and what the status port answers.
//
//   control thread                                    reporter
//   note (a peer's rows), close (a second)    ───▶    adds them up (ServerLedger)
//   make (views of a draft)                   ───▶    report, then JSON, metrics, CSV, page
//   take, when `descriptor` is readable       ◀───    bulletins for the peers, loads of backends, answers
//
// One round of views at a time, one view after the other, and metrics first: they are due each second.

import Glibc
package import Gossip
package import Proxy

package final class Reporter: Sendable {
    enum Limit {
        /// Words of peers that wait to be added up. More are lost, as datagrams may be.
        static let words = 1024
    }

    /// What the reporter has for the control thread.
    package struct Results: Sendable {
        /// For the other nodes, encoded.
        package var bulletins: [[UInt8]] = []
        /// What each backend with `autoscale` has to do, by name; nil: no second was closed.
        package var loads: [String: Double]?
        /// What is wrong; nil: no second was closed.
        package var findings: Findings?
        package var answers: [(view: StatusView, response: StatusResponse)] = []
        /// The page for those who look at it live.
        package var frame: [UInt8]?
    }

    private struct Word {
        let rows: [MetricRow]
        let node: Int
        let boot: UInt64
        let at: Instant
    }

    /// What is to be made of one draft.
    private struct Round {
        var views: [StatusView]
        var isShown: Bool
        let draft: ReportDraft
    }

    private struct State {
        var words: [Word] = []
        var second: ServerSecond?
        var round: Round?
        var results = Results()
        /// A round was ordered, and its last result isn't taken yet.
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

    /// Begins to work.
    package func start(nodeCount: Int, dataPlane: DataPlane) throws(SystemError) {
        // WHY nobody waits for its end: it has an ordinary priority, and a long report would hold up a stop.
        _ = try BackgroundThread(name: "reporter") { [self] in run(ServerLedger(nodeCount: nodeCount), dataPlane) }
    }

    // MARK: - Control thread. Nothing here waits.

    /// What another node told of servers.
    package func note(_ rows: [MetricRow], from node: Int, boot: UInt64, at instant: Instant) {
        let isNew = state.withLock { state in
            guard state.words.count < Limit.words else { return false }
            state.words.append(Word(rows: rows, node: node, boot: boot, at: instant))
            return true
        }
        if isNew { work.signal() }
    }

    /// A second is over. One that wasn't looked at yet is left out.
    package func close(_ second: ServerSecond) { post { $0.second = second } }

    /// A round of views is under way, or its results wait to be taken.
    package var isBusy: Bool { state.withLock { $0.isBusy } }

    /// Has a report made, and these views of it. Not while it is busy.
    /// - Parameter isShown: a page for those who look at it live, too.
    package func make(_ views: [StatusView], isShown: Bool, from draft: ReportDraft) {
        post { state in
            precondition(!state.isBusy)
            state.isBusy = true
            state.round = Round(views: views, isShown: isShown, draft: draft)
        }
    }

    /// What was made since the last call.
    package func take() -> Results {
        state.take { state in
            if state.isRoundDone { (state.isBusy, state.isRoundDone) = (false, false) }
            defer { state.results = Results() }
            return state.results
        }
    }

    /// Ends the thread after what it is at.
    func stop() { post { $0.isStopping = true } }

    private func post(_ change: (inout State) -> Void) {
        state.withLock { change(&$0) }
        work.signal()
    }

    // MARK: - The thread

    private func run(_ ledger: ServerLedger, _ dataPlane: DataPlane) {
        var ledger = ledger
        var open: (round: Round, report: StatusReport)?
        while true {
            work.drain()
            let (words, second, round, isStopping) = state.withLock { state in
                defer { (state.words, state.second, state.round) = ([], nil, nil) }
                return (state.words, state.second, state.round, state.isStopping)
            }
            if isStopping { return }
            for word in words { ledger.take(word.rows, from: word.node, boot: word.boot, at: word.at) }
            if let second {
                let bulletins = ledger.close(second, dataPlane.metrics)
                let (loads, findings) = (ledger.loads(second), ledger.findings(second))
                state.post {
                    ($0.results.bulletins, $0.results.loads) = (bulletins, loads)
                    $0.results.findings = findings
                }
            }
            if let round {
                var draft = round.draft
                draft.situation.facts += ledger.lastMinute.facts
                let certificates = ledger.judge(
                    draft.configuration, draft.agreed, late: draft.situation.late, wallMs: draft.wallMs, now: draft.now)
                open = (round, draft.complete(dataPlane.metrics, ledger.metrics, certificates))
            }
            if open == nil { work.wait() } else { makeNext(&open) }
        }
    }

    /// One thing of the round, so that a second that ends meanwhile is looked at in between.
    private func makeNext(_ open: inout (round: Round, report: StatusReport)?) {
        guard let (round, whole) = open else { return }
        if round.isShown {
            let frame = StatusView.frame(whole, seesClients: round.draft.configuration.status.password != nil)
            state.post { $0.results.frame = frame }
            open?.round.isShown = false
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
