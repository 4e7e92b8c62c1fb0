// ComponentBench: steps one component without a loop. The test sets the view and the other components' outputs, and reads
// the effects, which nothing carries out.

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeStatus
@testable import Proxy

final class ComponentBench {
    let world = SimulatedWorld(seed: 1)
    /// Has the drivers, but no loop.
    let node: SimulatedNode
    let outputs: Outputs
    var view: NodeView
    var component = Component()

    /// - Parameter model: a node of a cluster with the same configuration, whose id, core and time the view gets.
    init(_ text: String = SimulatedCluster.text(), files: [String: String] = [:], like model: SimulatedNode? = nil)
        throws
    {
        world.install(text, files, on: model?.id ?? "n1")
        if let model { _ = world.runNext(until: model.process.world.now) }
        node = try SimulatedNode(model?.id ?? "n1", world)
        world.nodes = [node]
        let core = model?.view.core ?? node.start.core
        outputs = Outputs(servers: SiteServers(node.start.configuration, ServerInputs(table: core.tableInUse)))
        view = NodeView(node.start, outputs, node.drivers)
        view.core = core
    }

    deinit { world.close() }

    @discardableResult
    func step(_ events: NodeEvent...) -> [NodeEffect] {
        view.now = world.now
        for event in events {
            component.step(event, view)
            node.wakeReporter(for: event)
        }
        return Array(AnyIterator(component.nextEffect))
    }

    /// Lets background work and drivers run. The component gets `ready`, `secondElapsed`, and a `tick` every 10 ms.
    @discardableResult
    func run(for span: Duration) -> [NodeEffect] {
        var effects: [NodeEffect] = []
        node.process.handle = { [unowned self] in effects += step($0, .tick) }
        let end = world.now.advanced(by: span)
        while world.now < end {
            let (second, next) = (Int(world.elapsedSeconds), min(end, world.now.advanced(by: .milliseconds(10))))
            while world.runNext(until: next) {}
            effects += Int(world.elapsedSeconds) > second ? step(.secondElapsed, .tick) : step(.tick)
        }
        return effects
    }

    func request(_ request: AdminRequest) -> [NodeEffect] {
        step(.request(request, AdminTicket(slot: 0, generation: 0)))
    }

    var situation: Situation {
        var situation = Situation()
        component.addFacts(to: &situation, view)
        return situation
    }

    var problems: [String] { Problem.all(situation.facts + [situation.node]).map(\.text) }

    var status: StatusReport {
        var report = StatusReport(view)
        component.addStatus(to: &report, view)
        return report
    }

    var metrics: NodeRow {
        var row = NodeRow(node.dataPlane.totals)
        component.addMetrics(to: &row, view)
        return row
    }
}

extension [NodeEffect] {
    var fed: [Event] { compactMap { if case .feed(let event) = $0 { event } else { nil } } }
    var announced: [NodeEvent] { compactMap { if case .announce(let event) = $0 { event } else { nil } } }
    var recorded: [String] { compactMap { if case .record(_, let text, _, _) = $0 { text.whole } else { nil } } }
    var logged: [String] { compactMap { if case .log(_, let text) = $0 { text } else { nil } } }
    var responses: [StatusResponse] { compactMap { if case .respond(_, let response) = $0 { response } else { nil } } }
    var sent: [Bulletin] { compactMap { if case .send(let bytes, _) = $0 { Bulletin.decode(bytes) } else { nil } } }
}
