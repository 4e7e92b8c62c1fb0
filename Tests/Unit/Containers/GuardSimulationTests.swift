// GuardSimulationTests: random containers share one host name, and then fail, return and expire. No request may reach a
// server without a guard that it had to pass while all of them ran.

import Foundation
import Gossip
import NodeConfiguration
import Testing

@testable import CommonTestSupport
@testable import NodeContainers

private struct GuardSimulation {
    private static let paths = ["/", "/a", "/a/b", "/a/b/c", "/c"]
    private static let matchers = [
        "", "", "", " && PathPrefix(`/a`)", " && PathPrefix(`/a`)", " && Path(`/a/b`)", " && !PathPrefix(`/a/b`)",
        " || Host(`www.test`)",
    ]
    private static let middlewares = [
        "compress=true", "chain.middlewares=lan@file", "ipallowlist.sourcerange=10.0.0.1",
        "ipallowlist.sourcerange=10.0.0.2", "forwardauth.address=http://auth:8000/",
    ].map { "middlewares.m.\($0)" }

    private var random: SplitMix64
    private var bench: InventoryBench
    private var containers: [(host: Int, container: Container)] = []
    private(set) var trace: [String] = []

    /// - Parameter knowsStopped: the agents tell stopped containers from removed ones.
    init(seed: UInt64, knowsStopped: Bool) throws {
        (random, bench) = (SplitMix64(state: seed), try InventoryBench())
        add("auth", "sso", [], on: 0)
        for host in 0...1 { add("lender\(host)", "lender\(host)", [pick(Self.middlewares)], on: host) }
        for number in 1...pick([2, 3, 4]) {
            let labels = router(pick(["web", "web", "other"])) + pick([[], [], router("second")])
            add("c\(number)", "shop", labels + pick([[], [pick(Self.middlewares)]]), on: pick([0, 1]))
        }
        if knowsStopped {
            let stopped = containers.map(\.container.id).filter { _ in pick([true, false, false]) }
            bench.stopped = stopped
            trace.append("only stopped when gone: \(stopped)")
        }
        try report()
    }

    /// By frontend and path, the guards of the requests that reach a server.
    var guards: [String: [Configuration.RequestRule]] {
        var (served, found) = (bench.served, [String: [Configuration.RequestRule]]())
        for frontend in served.frontends {
            for path in Self.paths {
                let route = frontend.routes.first {
                    $0.host == "shop.test" && ($0.fit == .exact ? path == $0.path : path.hasPrefix($0.path ?? "/"))
                }
                guard let backend = route.map({ served.backends[$0.backend] }), !backend.servers.isEmpty,
                    backend.requestRules.first?.answer != 503
                else { continue }
                found["\(frontend.name) \(path)"] = backend.requestRules.filter(\.settings.effect.isGuard)
            }
        }
        return found
    }

    mutating func step() throws {
        let index = pick(Array(containers.indices))
        let (name, state) = (containers[index].container.name, pick([Container.State.gone, .gone, .paused, .running]))
        // A container that was forgotten, or gone for a day, would come back as a new one, which may change guards.
        if let stored = bench.inventory.containers.first(where: { $0.name == name }),
            stored.isListed || stored.state == .gone && stored.standing.changedMs == bench.nowMs
        {
            containers[index].container.state = state == .gone && hidesRouter(stored) ? .paused : state
            trace.append("\(name) is \(containers[index].container.state)")
            try report()
        }
        if pick([true, false, false]) { trace.append(bench.forget(name)) }
        if bench.stopped != nil, pick([true, false]) {
            try bench.pass(minutes: 1)
            trace.append("a minute later: \(bench.states)")
        }
        if pick([true, false, false]) {
            try bench.pass(minutes: 1_500)
            trace.append("a day later: \(bench.states)")
        }
    }

    /// A router with TLS hides a plain one of the same rule and a higher priority. If it expires, that priority applies.
    private func hidesRouter(_ container: Container) -> Bool {
        let plain = containers.flatMap(\.container.labels.routers).filter { !$0.usesTLS }
        return container.labels.routers.filter(\.usesTLS).contains { router in
            plain.contains {
                $0.priority > router.priority && $0.alternatives.contains(where: router.alternatives.contains)
            }
        }
    }

    private mutating func router(_ name: String) -> [String] {
        var options = ["rule=Host(`shop.test`)\(pick(Self.matchers))"]
        options += pick([[], ["middlewares=m"], ["middlewares=m"], ["middlewares=lan@file"]])
        options += pick([[], [], [], [], ["priority=1"], ["priority=99"], ["tls=true"], ["entrypoints=web"]])
        return options.map { "routers.\(name).\($0)" }
    }

    private mutating func add(_ name: String, _ project: String, _ labels: [String], on host: Int) {
        var container = Container(name, project, labels.joined(separator: ";"), created: containers.count)
        container.service = name
        containers.append((host, container))
        trace.append("\(name) on host \(host): \(labels.joined(separator: ";"))")
    }

    private mutating func report() throws {
        for host in 0...1 {
            try bench.report(containers.filter { $0.host == host }.map(\.container).filter(\.isListed), on: host)
        }
    }

    private mutating func pick<Value>(_ values: [Value]) -> Value { values[Int(random.next() % UInt64(values.count))] }
}

@Suite struct GuardSimulationTests {
    /// Each has found a fault.
    private static let rareSeeds: [UInt64] = [86, 131, 143, 188, 644, 1_468, 1_596, 2_009]

    @Test(arguments: Seeds.requested ?? Array(1...50) + rareSeeds) func noFailureRemovesAGuard(seed: UInt64) throws {
        for knowsStopped in [false, true] { try run(seed: seed, knowsStopped: knowsStopped) }
    }

    private func run(seed: UInt64, knowsStopped: Bool) throws {
        var simulation = try GuardSimulation(seed: seed, knowsStopped: knowsStopped)
        let required = simulation.guards
        try #require(!required.isEmpty)
        for _ in 1...8 {
            try simulation.step()
            let opened = simulation.guards.filter { !required[$0, default: []].allSatisfy($1.contains) }.keys.sorted()
            try #require(opened == [], "\(simulation.trace.joined(separator: "\n"))")
        }
    }
}
