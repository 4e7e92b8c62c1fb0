// DaemonSimulation: one seed's sequence of operations and faults on three nodes, and the invariants. See DESIGN.md.

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeFence
@testable import NodeScout
@testable import NodeStatus
@testable import Proxy

final class DaemonSimulation {
    private struct Owner {
        let id: String
        /// A fault may have caused its turn.
        let isAfterFault: Bool
        let since: Instant
        /// All nodes were killed so soon after the move that none may have saved it.
        var mayBeUnsaved = false
    }

    /// A planned move takes a few round trips and writes. A failover takes at least 200 ms.
    private static let gapMax = Duration.milliseconds(100)
    /// The journal's pause of 200 ms, a tick, and three slow background tasks: a merge and two saves.
    private static let saveTimeMax = Duration.milliseconds(550)

    let cluster: SimulatedCluster
    let world: SimulatedWorld
    var model = SiteModel()
    /// How long the cluster may take to match the model.
    var timeout = Duration.seconds(30)
    /// The settings of each revision that an operation has made.
    var revisions: [(number: Int, settings: Set<SiteModel.Switch>)] = []
    /// A fault has been planned since the cluster last matched the model, so requests and clients may fail.
    private(set) var isDisturbed = true
    /// The node that is off while an operation changes the cluster.
    var absent: String?
    var returning: ReturnWatch?
    /// By node, its disk after each earlier step, and the number of the model's revisions until then.
    private(set) var backups: [String: [(disk: SimulatedBackup, revisionCount: Int)]] = [:]
    private(set) var history: [String] = []
    /// The switches that have been on since the cluster last matched the model.
    private var settled: Set<SiteModel.Switch> = []
    /// By node, the servers of `db` with a session. Clients connect as early, and stay as long, as the proxy lets them.
    private var sessions: [[SocketAddress]] = [[], [], []]
    private var unservedSince: Instant?
    /// By node, the `ServerState.revision` that was last compared.
    private var comparedRevisions: [UInt64] = [0, 0, 0]
    /// The VIP's successive owners.
    private var owners: [Owner] = []

    init(seed: UInt64, wrap: @escaping (Component) -> Component = { $0 }) throws {
        let files = ["list": model.list, "office": model.office]
        cluster = try SimulatedCluster(model.text, files: files, seed: seed, wrap: wrap)
        world = cluster.world
        world.names["blog.test."] = [model.blogHost]
        world.failingServers = ["10.0.0.21:8099", "10.0.0.22:8099", "10.0.0.23:8099", "127.0.0.1:7299"]
        world.onChange = { [weak self] in self?.checkInvariants() }
    }

    /// Runs steps that the seed chooses: an operation, a fault, or an operation with a fault in its middle.
    func run(steps: Int) throws {
        try converge()
        for _ in 0..<steps {
            switch world.number(below: 7) {
            case 0: try endure(world.pick(SimulatedFault.all))
            case 1, 2: try perform(world.pick(SimulatedOperation.all))
            case 3: try perform(.named(world.pick(SimulatedOperation.edits)))
            case 4: try perform(world.pick(SimulatedOperation.returns))
            default: try perform(world.pick(SimulatedOperation.all), during: world.pick(SimulatedFault.all))
            }
        }
        // Some problems are reported only after they have lasted.
        try cluster.run(for: .seconds(4))
        try converge()
        try eventually("one row for each move", timelineError)
        isDisturbed = true
        for node in cluster.nodes { try stop(node) }
    }

    func perform(_ operation: SimulatedOperation, during fault: SimulatedFault? = nil) throws {
        begin(operation.name + (fault.map { " with \($0.name)" } ?? ""))
        var healsAt = world.now
        if let fault {
            let (id, start) = (pickNode().id, world.time(withinMs: world.pick([10, 300, 2_000])))
            (isDisturbed, healsAt) = (true, start.advanced(by: .milliseconds(world.pick([100, 500, 3_000]))))
            world.schedule(at: start) { [unowned self] in inject(fault, on: cluster[id]) }
            world.schedule(at: healsAt) { [unowned self] in cluster.heal() }
        }
        try operation.run(self)
        try cluster.run { world.now >= healsAt }
        try converge()
    }

    /// Keeps a fault until another node serves clients and the status names the faulty one.
    func endure(_ fault: SimulatedFault) throws {
        begin(fault.name)
        let node = pickNode()
        isDisturbed = true
        inject(fault, on: node)
        try cluster.run(for: .seconds(1))
        if fault.disablesOneNode {
            try eventually("failover") { isServing && !node.ownsVIP ? nil : "no node has taken over from \(node.id)" }
            for other in cluster.nodes where other !== node {
                try eventually("right status", every: .seconds(1)) {
                    try cluster.problems(of: other.id).contains { $0.contains(node.id) }
                        ? nil : "\(other.id) reports nothing about \(node.id)"
                }
            }
        }
        cluster.heal()
        try converge()
    }

    /// Waits until the data plane and the status of each node match the model, and all requests have a response.
    func converge() throws {
        try eventually("convergence", difference)
        for id in cluster.nodes.map(\.id) {
            try eventually("right status", every: .seconds(1)) { try statusError(of: id) }
        }
        try eventually("one response") {
            let open = cluster.nodes.flatMap(\.statusPort.calls).first { $0.response == nil }
            return open.map { "\($0.request.path) got none" }
        }
        try eventually("convergence", difference)
        (settled, isDisturbed, unservedSince) = (model.on, false, nil)
        for node in cluster.nodes {
            backups[node.id, default: []].append((try SimulatedBackup(of: node), model.revisedFiles.count))
        }
    }

    // MARK: For operations

    /// The owner in half of the cases.
    func pickNode() -> SimulatedNode { world.pick(cluster.nodes + cluster.nodes.filter(\.ownsVIP)) }

    /// The nodes that an operator can reach, unless a fault intervenes.
    var present: [SimulatedNode] { cluster.nodes.filter { $0.id != absent } }

    /// Until the step ends, requests and clients may fail as they do after a fault.
    func expectFailures() { isDisturbed = true }

    /// - Returns: whether the switch is on now.
    @discardableResult
    func toggle(_ name: SiteModel.Switch) -> Bool {
        settled.remove(name)
        model.on.formSymmetricDifference([name])
        world.log("model: \(name) is \(model.on.contains(name))")
        return model.on.contains(name)
    }

    /// - Returns: nil if the node is down or ends before it responds.
    func send(_ request: AdminRequest, to id: String? = nil) throws -> StatusResponse? {
        let node = id.map { cluster[$0] } ?? world.pick(present)
        let call = node.statusPort.post(request)
        try cluster.run(within: .seconds(90), "the response to \(request.path)") {
            call.response != nil || !node.isRunning
        }
        world.log("operator: \(request.path) on \(node.id): \(call.response?.bodyText.dropLast() ?? "no response")")
        return call.response
    }

    /// Sends a request that must succeed. After a fault, the operator repeats it.
    @discardableResult
    func command(_ request: AdminRequest, on id: String? = nil) throws -> String {
        for _ in 0..<(isDisturbed ? 30 : 1) {
            if let response = try send(request, to: id), response.status < 300 { return response.bodyText }
            try cluster.run(for: .milliseconds(500))
        }
        throw cluster.failure("commands succeed: \(request.path) failed")
    }

    func stop(_ node: SimulatedNode) throws {
        node.send(.stopSignal)
        try cluster.run("the stop of \(node.id)") { !node.isRunning }
        // A fault has killed it first.
        guard node.loop.exit != nil else { return }
        let isClean =
            node.fence?.isFinished == true && node.forwarder?.installed == nil && node.machine.routing.role == nil
        if !isClean || node.dataPlane.calls.last != "stop" {
            throw cluster.failure("clean stop: \(node.id) left something")
        }
    }

    // MARK: Faults

    private func begin(_ step: String) {
        history.append(step)
        world.log("=== \(step)")
    }

    private func inject(_ fault: SimulatedFault, on node: SimulatedNode) {
        world.log("fault: \(fault.name), \(node.id)")
        fault.inject(node, world)
        guard cluster.running.isEmpty else { return }
        for index in owners.indices where owners[index].since.duration(to: world.now) < Self.saveTimeMax {
            owners[index].mayBeUnsaved = true
        }
    }

    // MARK: Invariants

    private var isServing: Bool { cluster.owner.map { !$0.usable("shop").isEmpty } ?? false }

    private func checkInvariants() {
        let owner = cluster.owner
        // A node that is killed before it learns of its VIP has never served a client.
        // Learning of it changes no driver, so the check asks for another call.
        if let owner, owner.id != owners.last?.id {
            if owner.view.core.holdsAddress {
                owners.append(Owner(id: owner.id, isAfterFault: isDisturbed, since: world.now))
            } else {
                world.hasChanged = true
            }
        }
        for (index, node) in cluster.nodes.enumerated() {
            let usable = node.usable("db")
            sessions[index] = node.isRunning ? node.proxyWriters.filter((usable + sessions[index]).contains) : []
            if node.isRunning { compareServers(of: node, index) }
            if node.view.hasDiverged { world.fail("right status: \(node.id) finds that its state differs") }
        }
        let writers = sessions.flatMap { $0 } + (owner?.kernelWriters ?? [])
        if writers.contains(where: { $0 != writers[0] }) { world.fail("one writer: \(writers)") }
        for (name, client) in SiteModel.Switch.guards where settled.contains(name) {
            guard let owner, !owner.proxyDenies(client) || !owner.kernelDenies(client) else { continue }
            world.fail("guards hold: \(owner.id) lacks `\(name)`")
        }
        if let violation = returning?.violation(in: world) { world.fail("no past: \(violation)") }
        if !isDisturbed, let gap = unservedSince?.duration(to: world.now), gap > Self.gapMax {
            world.fail("no gap: no node served clients for \(gap)")
        }
        unservedSince = isServing ? nil : unservedSince ?? world.now
    }

    private func compareServers(of node: SimulatedNode, _ index: Int) {
        let view = node.view
        guard view.servers.revision != comparedRevisions[index] else { return }
        comparedRevisions[index] = view.servers.revision
        let (site, fresh) = (view.servers.site, SiteServers(view.configuration, view.serverInputs(checks: [:])))
        let isJudgedAlike = site.list.panics == fresh.list.panics && site.list.unserved == fresh.list.unserved
        if site.list.backends != fresh.list.backends || !isJudgedAlike || site.targets != fresh.targets
            || site.ids != fresh.ids
        {
            world.fail("current servers: \(node.id) has \(site.list.backends), not \(fresh.list.backends)")
        }
    }

    private func difference() -> String? {
        for node in cluster.nodes {
            if let difference = node.isRunning ? model.difference(on: node) : "it is down" {
                return "\(node.id): \(difference)"
            }
        }
        return isServing ? nil : "no node serves clients"
    }

    private func timelineError() -> String? {
        let histories = owners.reduce([[Owner]()]) { histories, owner in
            histories.map { $0.last?.id == owner.id ? $0 : $0 + [owner] } + (owner.mayBeUnsaved ? histories : [])
        }
        let errors = histories.map(timelineError(after:))
        return errors.contains(nil) ? nil : errors[0]
    }

    /// All nodes are back, so each former owner has given its reason.
    private func timelineError(after owners: [Owner]) -> String? {
        let wanted = zip(owners, owners.dropFirst()).map { "\($0.id) \($1.id)" }
        for node in cluster.nodes {
            let moves = node.moves
            let listed = moves.map { "\($0.from ?? "") \($0.to ?? "")" }
            if listed != wanted { return "\(node.id) lists \(listed) instead of \(wanted)" }
            for (move, owner) in zip(moves, owners.dropFirst()) {
                let possible: [Reason] = owner.isAfterFault ? Reason.allCases : [.unfit, .checkFailed]
                let reason = move.reason ?? .unknown
                let fits =
                    (reason.isPlanned || possible.contains(reason)) && ![.unknown, .unreachable].contains(reason)
                if !fits || move.durationMs == nil { return "\(node.id) says: \(move.details)" }
            }
        }
        return nil
    }

    private func statusError(of id: String) throws -> String? {
        let troubles = model.troubles
        let loops = cluster.nodes.filter { world.kills[$0.id, default: 0] >= 4 }.map { "node \($0.id) keeps crashing" }
        let problems = try cluster.problems(of: id).filter { !loops.contains(where: $0.hasPrefix) }
        if let wrong = problems.first(where: { !troubles.contains(where: $0.contains) }) {
            return "\(id) reports: \(wrong)"
        }
        return troubles.first { !problems.joined().contains($0) }.map { "\(id) doesn't report: \($0)" }
    }

    private func eventually(
        _ invariant: String, every pause: Duration = .milliseconds(100), _ error: () throws -> String?
    ) throws {
        let end = world.now.advanced(by: timeout)
        while let error = try error() {
            if world.now >= end { throw cluster.failure("\(invariant): \(error)") }
            try cluster.run(for: pause)
        }
    }
}
