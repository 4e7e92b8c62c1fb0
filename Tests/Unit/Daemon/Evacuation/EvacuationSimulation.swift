// EvacuationSimulation: all three machines run "evacuate, power off, start, restore" at once. A seed chooses the step at
// which a fault strikes, the fault, and another change that runs meanwhile.

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeSupport
@testable import Proxy

final class EvacuationSimulation {
    enum Companion: CaseIterable { case nothing, apply, deploy, members }

    /// Each node's machine has a server of both backends.
    static let site = """
        vip: {address: '10.0.0.100/24', interface: 'eth0'},
        frontends: [{name: 'api', port: 80, backend: 'api'}, {name: 'web', port: 81, backend: 'web'}],
        backends: [{name: 'api', minServers: 2, servers: \(servers(8080))}, {name: 'web', servers: \(servers(8081))}],
        """
    /// A step is any change of a node's role, log length or evacuations. The first machine needs fewer than this.
    static let steps = 41

    private static func servers(_ port: Int) -> String {
        "[\((1...3).map { "{id: 's\($0)', address: '10.0.0.1\($0):\(port)'}" }.joined(separator: ", "))]"
    }

    /// One machine's commands.
    private struct Job {
        enum Stage { case evacuating, off, restoring, done }

        let number: Int
        var stage = Stage.evacuating
        var grant: UInt64?
        var pending: (call: SimulatedCall, node: SimulatedNode)?
        var resumeAt = Instant(nanoseconds: 0)

        var id: String { "n\(number)" }
        var host: String { "10.0.0.1\(number)" }
    }

    private let cluster: SimulatedCluster
    private let world: SimulatedWorld
    private let seed: Int
    private var jobs = (1...3).map { Job(number: $0) }
    private var step = 0
    private var states: [String: [UInt64]] = [:]
    private var isHealed = false

    init(seed: Int) throws {
        var observe = {}
        cluster = try SimulatedCluster(SimulatedCluster.text(Self.site), seed: UInt64(seed)) { component in
            guard component is Evacuations else { return component }
            return ComponentFilter(component) {
                if case .tick = $0 { observe() }
                return true
            }
        }
        (self.seed, world) = (seed, cluster.world)
        try cluster.settle()
        try cluster.run(for: .seconds(1))
        observe = { [unowned self] in world.schedule(at: world.now) { [unowned self] in countSteps() } }
    }

    func run() throws {
        for node in cluster.nodes {
            for job in jobs { node.dataPlane.serverTraffic["api/s\(job.number)", default: .init()].sessions = 1 }
        }
        let companion = Companion.allCases[seed / Self.steps % Companion.allCases.count]
        world.schedule(at: world.time(withinMs: world.pick([50, 200, 4_000]))) { [unowned self] in start(companion) }
        try cluster.run(within: .seconds(180), "all machines to finish beside \(companion)") {
            for index in jobs.indices { jobs[index] = try advance(jobs[index]) }
            return isHealed && jobs.allSatisfy { $0.stage == .done }
        }
        try cluster.run("all servers and members to be in use") {
            cluster.owner != nil
                && cluster.nodes.allSatisfy { node in
                    ["api", "web"].allSatisfy { node.usable($0).count == 3 }
                        && node.view.roster.voters.count == cluster.nodes.count
                }
        }
    }

    private func advance(_ before: Job) throws -> Job {
        var job = before
        if let (call, node) = job.pending {
            guard call.response != nil || !node.isRunning else { return job }
            (job.pending, job.resumeAt) = (nil, world.time(withinMs: 300))
            guard let response = call.response else { return job }
            world.log("\(job.id): \(response.bodyText.dropLast())")
            if response.status < 500 { job.grant = response.grant }
            guard response.status == 200 else { return job }
            if job.stage == .evacuating { try powerOff(job) }
            job.stage = job.stage == .evacuating ? .off : .done
        } else if world.now >= job.resumeAt, job.stage == .off {
            world.failingServers.remove(job.host)
            try cluster.start(job.id)
            job.stage = .restoring
        } else if world.now >= job.resumeAt, job.stage != .done {
            let request: AdminRequest =
                job.stage == .restoring ? .restore(machine: job.id) : .evacuate(job.id, grant: job.grant)
            job.pending = (cluster[job.id].statusPort.post(request), cluster[job.id])
        }
        return job
    }

    private func powerOff(_ job: Job) throws {
        if jobs.contains(where: { $0.stage == .off }) { throw cluster.failure("two machines are off") }
        if cluster[job.id].ownsVIP { throw cluster.failure("\(job.id) may go down, but owns the VIP") }
        for node in cluster.running where node.view.hasQuorum {
            let sessions = node.dataPlane.serverTraffic["api/s\(job.number)"]?.sessions ?? 0
            let usable = ["api", "web"].map { node.usable($0).map(\.host) }
            if sessions > 0 || node.ownsVIP && usable.contains(where: { $0.isEmpty || $0.contains(job.host) }) {
                throw cluster.failure(
                    "\(job.id) may go down, but \(node.id) has \(sessions) sessions and uses \(usable)")
            }
        }
        cluster[job.id].kill(withFence: true)
        world.failingServers.insert(job.host)
    }

    private func countSteps() {
        for node in cluster.running {
            let core = node.view.core
            if core.table.evacuations.records.count > 1 { world.fail("two machines are out") }
            let state = [UInt64(core.role.code), core.lastIndex, core.table.evacuations.digest]
            guard let former = states.updateValue(state, forKey: node.id), former != state else { continue }
            if exchange(&step, with: step + 1) == seed % Self.steps {
                interrupt(world.pick([node, cluster.leader ?? node]))
            }
        }
    }

    private func interrupt(_ node: SimulatedNode) {
        // The site has no leadership check.
        let fault = world.pick(SimulatedFault.all.filter { $0.name != "failing check" })
        world.log("fault: \(fault.name), \(node.id)")
        fault.inject(node, world)
        world.schedule(at: world.time(withinMs: 3_000)) { [unowned self] in
            cluster.heal(except: jobs.filter { $0.stage == .off }.map(\.id))
            isHealed = true
        }
    }

    private func start(_ companion: Companion) {
        let port = world.pick(cluster.nodes).statusPort
        switch companion {
        case .nothing: break
        case .apply:
            let text = SimulatedCluster.text(Self.site.replacing(":8081", with: ":8082"))
            _ = port.post(.change(.apply, ["text": text, "yes": true, "noCanary": true]))
        case .deploy:
            let request = try? AdminRequest.deploy(
                "web", jobs.map { "\($0.host):8082" }, ["watch": "1s", "startTimeout": "10s"])
            if let request { _ = port.post(request) } else { world.fail("the deploy is invalid") }
        case .members:
            let text = SimulatedCluster.text(nodes: 5, Self.site)
            for number in 1...5 { world.install(text, [:], on: "n\(number)") }
            for node in cluster.nodes { node.send(.reloadSignal) }
            do { for id in ["n4", "n5"] { try cluster.start(id) } } catch { world.fail("\(error)") }
        }
    }
}
