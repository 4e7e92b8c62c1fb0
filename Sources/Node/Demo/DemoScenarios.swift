// DemoScenarios: `triad demo --scenario` runs each failover scenario several times, measures it from outside the nodes,
// and prints a table.
//
// Each scenario gets its own lab and cluster, which its repetitions share. Single-threaded and blocking.

import Glibc
import Proxy

enum DemoScenarios {
    struct Options {
        var scenarios: [LabScenario]
        var repetitions = 3
        var isIPv6 = false
        /// The process is in a user namespace, where it can create only one lab.
        var isOwnUser = false
        var cluster = LabClusterOptions()
        var scenario = LabScenarioOptions()
    }

    /// Timings for machines on one quiet network that never wait long for a CPU.
    static let lan = "heartbeat: \"15ms\", lease: \"60ms\", electionTimeout: [\"80ms\", \"120ms\"]"

    /// Returns the exit code: 1 if a promise was broken or couldn't be measured.
    static func run(_ options: Options, interruption: @escaping () -> Bool) throws -> Int32 {
        if options.isOwnUser, options.scenarios.count > 1 {
            throw LabError("--scenario all requires root; use sudo, or run one scenario at a time")
        }
        HiccupMeter.start()
        var rows: [Row] = []
        var isFirst = true
        for scenario in options.scenarios {
            var chosen = options.cluster
            chosen.extra += "timeouts: { drain: \"\(scenario.drain(mayBeGated: chosen.mayBeGated))\" },"
            chosen.servesWithoutQuorum = scenario == .pair
            let nodes = scenario == .pair ? ["n1", "n2"] : ["n1", "n2", "n3"]
            let lab = try Lab(nodes: nodes, forGood: options.isOwnUser, isIPv6: options.isIPv6)
            lab.interruption = interruption
            defer { lab.tearDown() }
            let cluster = try LabCluster(lab, chosen)
            do {
                try lab.observe()
                try cluster.startAll()
                try cluster.waitUntilSettled()
                if isFirst { LabSystem.say(header(cluster)) }
                isFirst = false
                let clients = scenario == .busy ? nil : try LabClients(cluster)
                let scenarios = LabScenarios(cluster, clients, options.scenario)
                for repetition in 1...(scenario == .busy ? 1 : options.repetitions) {
                    let outcome = try scenarios.run(scenario)
                    LabSystem.say("\(scenario.rawValue) \(repetition): \(outcome.summary)\n")
                    for sentence in outcome.verdict.broken { LabSystem.say("    BROKEN: \(sentence)\n") }
                    for sentence in outcome.verdict.unmeasured { LabSystem.say("    machine too busy: \(sentence)\n") }
                    rows.append(Row(outcome))
                }
            } catch {
                if interruption() { throw error }
                LabSystem.say("\(scenario.rawValue): \(error)\n\(cluster.logTails())\n")
                rows.append(Row(scenario: scenario, error: "\(error)"))
            }
        }
        LabSystem.say("\n" + table(rows))
        let broken = rows.reduce(0) { $0 + $1.broken }
        let unmeasured = rows.reduce(0) { $0 + $1.unmeasured }
        LabSystem.say("\n\(DemoWindow.conclusion(broken: broken, unmeasured: unmeasured))\n")
        return broken + unmeasured == 0 ? 0 : 1
    }

    private static func header(_ cluster: LabCluster) -> String {
        let inForce = cluster.lab.nodes.compactMap { cluster.status($0)?.fencing }.first ?? "unknown"
        let timings = cluster.options.gossip.isEmpty ? "default timings" : cluster.options.gossip
        return "fencing \(cluster.options.fencing) (active: \(inForce)), \(timings)"
            + (cluster.options.isSecure ? ", clients over HTTPS\n" : "\n")
            + "clients: 200 new connections/s, 200 requests/s over 50 keep-alive connections, 20/s with an empty neighbour cache, "
            + "5 downloads of 10s, a WebSocket with 20 frames/s; timeout 250ms\n\n"
    }

    private struct Row {
        var scenario: LabScenario
        var outageMs = 0.0
        var coldMs = 0.0
        var movedMs: Double?
        var gapMs = 0.0
        var overlaps = 0
        var failed = 0
        var requests = 0
        var broken: Int
        var unmeasured = 0

        init(_ outcome: LabOutcome) {
            scenario = outcome.scenario
            outageMs = outcome.window.longestOutageMs
            coldMs = outcome.window.coldOutageMs
            movedMs = outcome.movedMs
            gapMs = outcome.window.withoutOwnerMs
            overlaps = outcome.window.overlaps.count
            failed = outcome.window.causeCount
            requests = outcome.window.requests
            broken = outcome.verdict.broken.count
            unmeasured = outcome.verdict.unmeasured.count
        }

        init(scenario: LabScenario, error: String) {
            self.scenario = scenario
            broken = 1
        }
    }

    /// A Markdown table with one row per scenario. The results of repeated runs are separated by slashes.
    private static func table(_ rows: [Row]) -> String {
        var text =
            "| event | client outage | with empty neighbour cache | VIP moved after | without an owner "
        text += "| two owners | failed or broken |\n|---|---|---|---|---|---|---|\n"
        for scenario in LabScenario.allCases {
            let runs = rows.filter { $0.scenario == scenario }
            if runs.isEmpty { continue }
            let list = { (value: (Row) -> String) in runs.map(value).joined(separator: " / ") }
            let cells = [
                scenario.title, list { DemoWindow.ms($0.outageMs) }, list { DemoWindow.ms($0.coldMs) },
                list { $0.movedMs.map { DemoWindow.ms($0) } ?? "no move" }, list { DemoWindow.ms($0.gapMs) },
                list { $0.overlaps == 0 ? "never" : DemoWindow.counted($0.overlaps, "time") },
                list { "\($0.failed) of \($0.requests)" },
            ]
            text += "| " + cells.joined(separator: " | ") + " |\n"
        }
        return text
    }
}
