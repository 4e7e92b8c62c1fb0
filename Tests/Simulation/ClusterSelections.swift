// ClusterSelections: a backend with one server at a time, and a model of each node's data plane.
//
// The model assumes the worst: every running node has sessions whenever its data plane permits them, whether it owns the
// VIP, serves connections from before a move, or is a canary. Workers install a table late or hang, and continue while
// the control thread is frozen. Operators drain the selected server, and roll out and roll back configurations that
// reorder the servers, move them, or use all of them.
//
// It draws from a generator of its own, so that runs without it stay as they are.

import Gossip

struct SelectionModel {
    /// What a node's workers were given.
    struct Plane: Equatable {
        var server: SelectedServer?
        var digest: UInt64 = 0
        var leaseEnd: Instant?
    }

    struct Node {
        var incarnation = -1
        var posted = Plane()
        var installed = Plane()
        /// The workers read no mail before this time.
        var busyUntil: UInt64 = 0
        /// Index of the node's configuration: see `ClusterWorld.singleBackends`.
        var file = 0
    }

    var random: SplitMix64
    var nodes: [Node]
    /// How often clients went to another server than before.
    var switches = 0
    var lastServed: String?
}

extension ClusterWorld {
    private static let backend = "api"

    func beginSelections() {
        selections = SelectionModel(
            random: SplitMix64(state: seed &* 67_867_967 &+ 11), nodes: nodes.map { _ in SelectionModel.Node() })
        after(.milliseconds(300)) { $0.disturbSelection() }
    }

    /// Configuration 0 is the usual one, 1 reverses the servers, 2 moves them, and 3 balances over all of them.
    private func singleBackends(file: Int) -> [SingleBackend] {
        let servers = settings.servers.map {
            SingleBackend.Server(name: $0.server, address: "\($0.server):\(file == 2 ? 81 : 80)")
        }
        return file == 3 ? [] : [SingleBackend(name: Self.backend, servers: file == 1 ? servers.reversed() : servers)]
    }

    private func give(file: Int, to node: Int) {
        selections?.nodes[node].file = file
        step(node, .singleBackends(singleBackends(file: file)))
    }

    private func disturbSelection() {
        guard var random = selections?.random else { return }
        defer { selections?.random = random }
        after(.nanoseconds(Int64(random.within(100_000_000...900_000_000)))) { $0.disturbSelection() }
        guard !isRepaired else { return }
        let node = Int(random.below(UInt64(nodes.count)))
        switch random.below(8) {
        case 0:
            let file = Int(random.below(4))
            for node in nodes.indices where random.happens(800) {
                after(.nanoseconds(Int64(random.below(500_000_000)))) {
                    if !$0.isRepaired { $0.give(file: file, to: node) }
                }
            }
        case 1: selections?.nodes[node].busyUntil = now + random.below(4_000_000_000)
        case 2: apply(.isolated(random.happens(500) ? .leader : .node(node)), span: random.below(5_000_000_000))
        default:
            if selectedServer != nil, let next = random.pick(settings.servers) { drainSelectedServer(for: next) }
        }
    }

    private var selectedServer: SelectedServer? { leader.flatMap { nodes[$0].member?.table.selections[Self.backend] } }

    /// An operator makes another server eligible, and drains the selected one.
    func drainSelectedServer(for next: ServerID) {
        guard let leader, let selectedServer else { return }
        for node in nodes.indices { observe(next, .up, at: node) }
        propose(.setAdmin(next, .ready), at: leader)
        propose(.setAdmin(ServerID(backend: Self.backend, server: selectedServer.name), .drain), at: leader)
    }

    /// Does what the runtime does after a step: posts the selections and the lease to the workers.
    func postSelections(_ node: Int) {
        guard let known = selections?.nodes[node], let table = nodes[node].member?.table.selections else { return }
        let incarnation = nodes[node].incarnation
        if known.incarnation != incarnation {
            selections?.nodes[node] = SelectionModel.Node(incarnation: incarnation, file: known.file)
            after(.zero) { $0.give(file: $0.selections?.nodes[node].file ?? 0, to: node) }
        }
        let plane = SelectionModel.Plane(
            server: table[Self.backend], digest: table.digest, leaseEnd: nodes[node].member?.sessionLeaseEnd)
        guard plane != selections?.nodes[node].posted else { return }
        selections?.nodes[node].posted = plane
        let delay = selections?.random.within(20_000...3_000_000) ?? 0
        after(.nanoseconds(Int64(delay))) { $0.installSelections(node, incarnation: incarnation) }
    }

    private func installSelections(_ node: Int, incarnation: Int) {
        guard nodes[node].incarnation == incarnation, let known = selections?.nodes[node] else { return }
        if !isRepaired, now < known.busyUntil || nodes[node].isStalled {
            return after(.milliseconds(100)) { $0.installSelections(node, incarnation: incarnation) }
        }
        selections?.nodes[node].installed = known.posted
        checkSessions(of: node)
        if known.posted.digest != known.installed.digest {
            step(node, .selectionsInEffect(digest: known.posted.digest))
        }
    }

    /// The address of the server on which the node may have sessions now.
    private func served(by node: Int) -> String? {
        guard let known = selections?.nodes[node], known.incarnation == nodes[node].incarnation,
            let server = known.installed.server, server.isOpen, let end = known.installed.leaseEnd, local(node) < end
        else { return nil }
        return server.address
    }

    private func checkSessions(of node: Int) {
        guard let own = served(by: node) else { return }
        if own != selections?.lastServed {
            logEvent("n\(node) sends clients to \(own)")
            selections?.switches += 1
            selections?.lastServed = own
        }
        for other in nodes.indices {
            guard let theirs = served(by: other), theirs != own else { continue }
            checks.fail("two servers have sessions: n\(node) uses \(own), and n\(other) uses \(theirs)")
        }
    }

    /// Gives all nodes the usual configuration.
    func repairSelections() {
        guard selections != nil else { return }
        for node in nodes.indices { give(file: 0, to: node) }
    }

    /// If a server is eligible and all nodes can agree on it, all voters use an eligible one.
    var haveSelectionsConverged: Bool {
        guard selections != nil else { return true }
        guard let leader, let member = nodes[leader].member else { return false }
        if member.table.selections[Self.backend]?.isOpen == false { return false }
        let eligible = settings.servers.filter {
            member.table[$0]?.admin ?? .ready == .ready && member.table[$0]?.weight != 0
        }
        return eligible.isEmpty
            || voters.allSatisfy { node in eligible.contains { served(by: node) == "\($0.server):80" } }
    }
}
