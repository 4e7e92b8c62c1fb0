// MessyIncident: a cluster with overlapping faults, and two recipients who compare each alert with what is really the
// case. They know only the messages' text.

@testable import Gossip
@testable import NodeAlerts
@testable import NodeDaemon

final class MessyIncident {
    enum NodeFault: CaseIterable { case kill, freeze, pulledCable, partition }
    enum Delivery: CaseIterable { case works, fails, misreports }

    /// A state of the cluster that messages name.
    private enum Fact: Hashable {
        case outage(backend: String)
        case degraded, drift
        case absent(node: String)
        /// The cluster always has a quorum here, so this is never true.
        case unserved

        init?(_ line: Substring) {
            if let match = line.firstMatch(of: /clients of backend (\w+)/) {
                self = .outage(backend: String(match.1))
            } else if line.contains(/clients aren't served|force-leader|no quorum|is cut off/) {
                self = .unserved
            } else if let match = line.firstMatch(of: /node (n\d) is unreachable/) {
                self = .absent(node: String(match.1))
            } else if line.contains("backend shop is degraded") {
                self = .degraded
            } else if line.contains("no longer use") {
                self = .drift
            } else {
                return nil
            }
        }
    }

    private struct Period {
        let since: Double
        let facts: Set<Fact>
        let edited: Set<String>
        let isolated: String?

        func has(_ fact: Fact, asIn line: Substring) -> Bool {
            fact == .drift ? edited.contains { line.contains($0) } : facts.contains(fact)
        }
    }

    static let after = 4.0
    /// How long the status may take to notice a change.
    private static let statusLag = 7.0
    private static let hang = 6.0
    /// Only the first has faulty deliveries.
    private static let recipients = ["URL 1 (ntfy)", "URL 2 (ntfy)"]
    private static let site = """
        vip: {address: '10.0.0.100/24', interface: 'eth0'}, alerts: {urlsFile: 'urls', after: '4s'},
        frontends: [{name: 'shop', port: 80, backend: 'shop'}, {name: 'blog', port: 81, backend: 'blog'}],
        backends: [{name: 'shop', servers: ['10.0.0.21:80', '10.0.0.22:80']}, {name: 'blog', servers: ['10.0.0.23:80']}],
        """

    let cluster: SimulatedCluster
    private var faulty: (id: String, fault: NodeFault)?
    private var edited: Set<String> = []
    private var periods: [Period] = []
    private var received: [String: [AlertMessage]] = [:]
    /// A destination was unreachable, so its next retry may be some time away.
    private var mayAwaitRetry = false
    /// The nodes whose next delivery hangs.
    private var hanging: Set<String> = []
    private var changes = 0

    var world: SimulatedWorld { cluster.world }
    var hasFaultyNode: Bool { faulty != nil }

    init(seed: UInt64) throws {
        let files = ["urls": "ntfy://a/ann\nntfy://a/bob"]
        cluster = try SimulatedCluster(
            SimulatedCluster.text(Self.site + "timeouts: {drain: '9s'},"), files: files, seed: seed)
        try cluster.settle()
        try cluster.run(for: .seconds(2))
        let text = SimulatedCluster.text(Self.site)
        _ = try cluster.request(.change(.apply, ["text": text, "yes": true, "noCanary": true]))
        try cluster.run(for: .seconds(6))
        note("the start")
        changes = 0
        world.inbox.onArrival = { [unowned self] in read($0, as: $1.name) }
    }

    // MARK: What happens

    func toggleServer(_ number: Int) {
        world.failingServers.formSymmetricDifference(["10.0.0.2\(number)"])
        note("server \(number)")
    }

    /// Edits the node's file and reloads it, or undoes that.
    func toggleEdit(on id: String) throws {
        if id == faulty?.id { return }
        edited.formSymmetricDifference([id])
        try cluster.reload(Self.site + (edited.contains(id) ? "timeouts: {drain: '8s'}," : ""), on: id)
        note("the file of \(id)")
    }

    func strike(_ node: SimulatedNode, with fault: NodeFault) {
        switch fault {
        case .kill: node.kill(withFence: true)
        case .freeze: node.process.isFrozen = true
        case .partition: world.isolate(node.id)
        case .pulledCable:
            world.isolate(node.id)
            world.inbox.unreachableFrom = [node.id]
        }
        faulty = (node.id, fault)
        note("\(fault) of \(node.id)")
    }

    func heal() {
        let failingServers = world.failingServers
        cluster.heal()
        world.failingServers = failingServers
        world.inbox.unreachableFrom = []
        faulty = nil
        note("all nodes are back")
    }

    func handOver(to id: String? = nil) throws {
        guard let leader = cluster.running.first(where: { $0.view.leads && $0.id != faulty?.id }) else { return }
        _ = try cluster.request(.handover(to: id), on: leader.id)
        note("a handover")
    }

    func setDelivery(_ delivery: Delivery) {
        world.inbox.broken = delivery == .fails ? [Self.recipients[0]] : []
        world.inbox.misreporting = delivery == .misreports ? [Self.recipients[0]] : []
        mayAwaitRetry = mayAwaitRetry || delivery != .works
        note("delivery \(delivery)")
    }

    func hangNextDelivery(of node: SimulatedNode) {
        node.process.delays["alert-delivery"] = .seconds(Self.hang)
        hanging.insert(node.id)
        world.log("incident: the next delivery of \(node.id) hangs")
    }

    func wait(_ seconds: Double) throws { try cluster.run(for: .seconds(seconds)) }

    private func note(_ change: String) {
        world.log("incident: \(change)")
        let down = ["10.0.0.21", "10.0.0.22"].count(where: world.failingServers.contains)
        let facts: [Fact?] = [
            down == 2 ? .outage(backend: "shop") : down == 1 ? .degraded : nil,
            world.failingServers.contains("10.0.0.23") ? .outage(backend: "blog") : nil,
            edited.isEmpty ? nil : .drift, faulty.map { .absent(node: $0.id) },
        ]
        periods.append(
            Period(
                since: world.elapsedSeconds, facts: Set(facts.compactMap(\.self)), edited: edited, isolated: faulty?.id)
        )
        changes += 1
    }

    // MARK: What must hold

    /// Once things are steady, each recipient's latest message names all that is wrong. A node that is cut off may keep
    /// sending its own view, so this first ends a partition.
    func expectTruth() throws {
        if faulty?.fault == .partition { heal() }
        if !world.inbox.broken.isEmpty { setDelivery(.works) }
        try wait(Self.statusLag + Self.after + (hanging.isEmpty ? 0 : Self.hang))
        var facts = periods.last?.facts ?? []
        // Nobody can see the file of an absent node.
        if edited.allSatisfy({ $0 == faulty?.id }) { facts.remove(.drift) }
        for recipient in Self.recipients {
            try expect(of: recipient, "a latest message with \(facts)") { latest in
                let lines = (latest?.body ?? "").split(separator: "\n").filter { $0.contains(#/^(outage|warning): /#) }
                return facts.isSubset(of: lines.compactMap(Fact.init))
            }
        }
    }

    /// Repairs everything. The latest messages must then name no problem, and there must not have been too many.
    func end() throws {
        if faulty != nil { heal() }
        for number in 1...3 where world.failingServers.contains("10.0.0.2\(number)") { toggleServer(number) }
        for id in edited.sorted() { try toggleEdit(on: id) }
        if !world.inbox.broken.isEmpty { setDelivery(.works) }
        try wait(Self.statusLag + 12 * Self.after + Self.hang)
        // A failed delivery is a problem too. It may end later, and problems are resolved together.
        if mayAwaitRetry { try wait(10 * Self.after) }
        for recipient in Self.recipients {
            try expect(of: recipient, "an all-clear") { latest in
                let lines = (latest?.body ?? "").split(separator: "\n").filter {
                    !$0.contains(#/^(resolved|failover): /#)
                }
                return lines.compactMap(Fact.init).isEmpty
            }
            let count = received[recipient]?.count ?? 0
            if count > 3 * changes + 1 {
                throw cluster.failure("\(recipient) got \(count) messages for \(changes) changes")
            }
        }
    }

    private func expect(of recipient: String, _ what: String, _ isMet: (AlertMessage?) -> Bool) throws {
        if isMet(received[recipient]?.last) { return }
        let latest = received[recipient]?.last?.body ?? "none"
        guard mayAwaitRetry, recipient == Self.recipients[0] else {
            throw cluster.failure("\(recipient) lacks \(what); the latest is: \(latest)")
        }
        try cluster.run(within: .seconds(130 * Self.after), "a retry with \(what)") { isMet(received[recipient]?.last) }
    }

    private func read(_ message: AlertMessage, as recipient: String) {
        world.log("\(recipient) reads: \(message.title)\n\(message.body)")
        let earlier = received[recipient, default: []]
        received[recipient] = earlier + [message]
        let hasHung = hanging.contains(message.node) && cluster[message.node].process.delays.isEmpty
        let lag = Self.statusLag + (hasHung ? Self.hang : 0)
        if periods(within: 1 + (hasHung ? Self.hang : 0)).contains(where: { $0.isolated == message.node }) { return }
        let recent = periods(within: lag)
        for line in message.body.split(separator: "\n") {
            guard let fact = Fact(line), !line.hasPrefix("failover: ") else { continue }
            if line.contains(#/^(outage|warning): /#) {
                if !recent.contains(where: { $0.facts.contains(fact) || isInBetween(fact, recent) }) {
                    world.fail("untrue: \(line)")
                }
                if message.title.contains("can't deliver") { world.fail("a failed delivery hides: \(line)") }
            } else {
                let wasTold = earlier.contains { $0.body.split(separator: "\n").compactMap(Fact.init).contains(fact) }
                let wasTrue = periods.contains { $0.facts.contains(fact) } || isInBetween(fact, periods)
                if recent.allSatisfy({ $0.has(fact, asIn: line) }) || !wasTold && !wasTrue {
                    world.fail("untrue: \(line)")
                }
            }
        }
    }

    /// The shop's two servers are checked one after the other, so their changes may seem to come in another order.
    private func isInBetween(_ fact: Fact, _ periods: [Period]) -> Bool {
        let ofShop: Set<Fact> = [.degraded, .outage(backend: "shop")]
        return fact == .degraded && Set(periods.map { $0.facts.intersection(ofShop) }).count > 1
    }

    private func periods(within seconds: Double) -> [Period] {
        Array(periods[(periods.lastIndex { $0.since <= world.elapsedSeconds - seconds } ?? 0)...])
    }
}
