// Examinations: runs the steps of `Examiner` in the background, and waits between them for files to open, names to
// resolve and servers to respond. One examination at a time uses the scout.

import Gossip
import NodeRollout
import NodeScout
import NodeSupport

final class Examinations: Component {
    /// For the scout to become free, for names to resolve, and for new servers to respond to their first check.
    private static let scoutTimeout = Duration.seconds(8)

    private typealias Wait = (query: Query, step: ExaminationStep, until: Instant)

    private let inspectors: Inspectors
    private let scout: any ScoutDriver
    private let steps: BackgroundTask<(Query, ExaminationStep)>
    /// A file system that hangs keeps only these threads.
    private let opening: BackgroundTask<Void>
    private var waits: [Wait] = []
    private var scoutUser: Query.Sender?

    init(_ inspectors: Inspectors, _ scout: any ScoutDriver, _ tasks: any WorkRunner) {
        (self.inspectors, self.scout) = (inspectors, scout)
        steps = BackgroundTask("examine", limit: 128, on: tasks)
        opening = BackgroundTask("open", limit: 16, on: tasks)
    }

    override func deadline(now: Instant) -> Instant? { waits.lazy.map { $0.until }.min() }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .query(let query):
            guard case .examine(let proposal) = query.request, query.node == view.node.id else { return }
            run(query, with: Examiner(proposal, on: view.snapshot(inspectors))) { $0.begin() }
        case .tick:
            while opening.take() != nil {}
            while let (query, step) = steps.take() { begin(step, query, view) }
            for wait in exchange(&waits, with: []) { resume(wait, view) }
        default: break
        }
    }

    private func begin(_ step: ExaminationStep, _ query: Query, _ view: NodeView) {
        var timeout = Self.scoutTimeout
        switch step {
        case .open(let probe, let next):
            guard opening.start({ probe.run() }) else {
                return run(query, with: PeerRequestError.busy.description, next)
            }
            timeout = FileProbe.timeout
        case .resolve: break
        case .check(let servers, let machine, _): announce(.check(servers, machine, for: .examination))
        case .done(let findings): return announce(.answer(query, .success(.examination(findings))))
        }
        waits.append((query, step, view.now.advanced(by: timeout)))
    }

    private func resume(_ wait: Wait, _ view: NodeView) {
        let (query, isLate) = (wait.query, view.now >= wait.until)
        switch wait.step {
        case .open(let probe, let next) where isLate || probe.isDone: run(query, with: probe.stop(), next)
        case .resolve(let names, _) where scoutUser == nil:
            scoutUser = query.sender
            announce(.resolve(names, for: .examination))
            resume((query, wait.step, view.now.advanced(by: Self.scoutTimeout)), view)
        case .resolve(_, let next) where scoutUser != query.sender:
            if isLate { run(query, with: nil, next) } else { waits.append(wait) }
        case .resolve(let names, let next) where isLate || names.allSatisfy({ view.names[$0] != nil }):
            run(query, with: (view.names, view.table), next)
        case .check(let servers, let machine, let next) where isLate || areChecked(servers.map(\.id) + machine.ids):
            run(query, with: scout.views, next)
            releaseScout(query)
        default: waits.append(wait)
        }
    }

    private func areChecked(_ ids: [String]) -> Bool { ids.allSatisfy(scout.views.hasVerdict) }

    private func run<Input: Sendable>(_ query: Query, with input: Input, _ next: @escaping ExaminationStep.Next<Input>)
    {
        if steps.start({ (query, next(input)) }) { return }
        releaseScout(query)
        announce(.answer(query, .failure(.busy)))
    }

    private func releaseScout(_ query: Query) {
        guard scoutUser == query.sender else { return }
        scoutUser = nil
        announce(.check([], MachineChecks(), for: .examination))
        announce(.resolve([], for: .examination))
    }
}
