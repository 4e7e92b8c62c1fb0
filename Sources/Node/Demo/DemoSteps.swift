// DemoSteps: the default sequence of failures in `triad demo`, and its output.
//
// Each step acts, waits for the cluster to recover, keeps the load running for a while, and then evaluates that time
// window (`DemoWindow`).

import Glibc
import Proxy

final class DemoSteps {
    let cluster: LabCluster
    /// Each step's promise and its violations.
    private var promises: [(text: String, verdict: DemoWindow.Verdict)] = []
    var isBroken: Bool { promises.contains { !$0.verdict.broken.isEmpty } }
    private let startedAt = System.bootNanoseconds()
    /// The machine has been too busy for the demo's timings since the start.
    var wasBusy: Bool { HiccupMeter.shared.wasBusy(from: startedAt, to: System.bootNanoseconds()) }
    /// The minimum duration of the whole demo.
    private let seconds: Double
    private var secondsPerStep: Double { seconds / Double(scenario.count + lastSteps.count + 2) }
    private let isColoured = isatty(STDOUT_FILENO) == 1
    private var number = 0
    /// Requests that failed in each step, by its number.
    private var failures: [(step: Int, requests: [LoadResult])] = []
    /// The steps in which the VIP moved.
    private var moves: [Int] = []
    private let isRoot: Bool
    private var fresh: LabLoad?
    private var kept: LabLoad?
    private var clientsStartedAt: UInt64 = 0
    /// The results of the clients that have been stopped.
    private var finished: [LoadResult] = []
    private var connection: DemoConnection?
    /// The nodes that `lastSteps` have crashed.
    private var deadNodes: [String] = []

    private static let freshRate = 200
    private static let keptRate = 50
    /// The clients wait as a visitor would, so that TCP can retransmit.
    private static let timeout = "10s"

    private var lab: Lab { cluster.lab }

    /// - Parameter isRoot: otherwise the lab is in a user namespace.
    init(_ cluster: LabCluster, seconds: Double, isRoot: Bool) {
        self.cluster = cluster
        self.isRoot = isRoot
        self.seconds = seconds
    }

    /// One action on the cluster, and the disruption that it may cause.
    private struct Step {
        var title: String
        /// The typical disruption on an idle machine.
        var usually: String?
        var allowance = DemoWindow.Allowance()
        /// The measurement window starts just before this runs.
        var act: () throws -> Void
        /// Waits for the cluster to recover, and returns a line that describes its state.
        var recover: () throws -> String
    }

    /// Steps are built lazily, because each depends on the current leader.
    private var scenario: [() throws -> Step] {
        [killLeader, crashLeader, crashedReturns, stopAPI, startAPI, handOver]
    }

    /// These steps leave one node running.
    private var lastSteps: [() throws -> Step] { [crashStandby, crashLastLeader] }

    func run() throws {
        try begin()
        try startClients()
        for step in scenario { try perform(step()) }
        try freezeAPI()
        try cluster.waitForAgreement("API 2 up") { $0.health("api_2") == "up" }
        try startClients()
        for step in lastSteps { try perform(step()) }
        _ = try stopClients(replacing: false)
        try end()
    }

    /// Makes the cluster whole again after `run`.
    func restartCrashedNodes() throws {
        for node in deadNodes { try cluster.bringBack(node) }
        try cluster.waitForAgreement("a quorum") { $0.quorum }
        LabSystem.say("\n\(deadNodes.listed) were restarted, and the cluster has a quorum again.\n")
        deadNodes = []
    }

    // MARK: the clients

    private func startClients() throws {
        let timeout = ["--timeout", Self.timeout]
        clientsStartedAt = System.bootNanoseconds()
        fresh = try cluster.startLoad("new", rate: Self.freshRate, newConnections: true, more: timeout)
        kept = try cluster.startLoad("kept", rate: Self.keptRate, newConnections: false, more: timeout)
        try lab.wait("the clients receive their first responses") { [fresh, kept] in
            [fresh, kept].allSatisfy { ($0?.results().count ?? 0) >= Self.keptRate / 4 }
        }
    }

    /// Each step has its own clients, because only a client's end shows that none of its requests still hangs.
    private func stopClients(replacing: Bool) throws -> (fresh: [LoadResult], kept: [LoadResult]) {
        guard let fresh, let kept else { return ([], []) }
        if replacing { try startClients() }
        let results = (fresh: try cluster.stop(fresh), kept: try cluster.stop(kept))
        finished += results.fresh + results.kept
        return results
    }

    // MARK: the steps

    private func begin() throws {
        let nodes = try lab.nodes.map { "\($0) \(try lab.network.host($0).addresses[0])" }.joined(separator: ", ")
        LabSystem.say(
            """
            \(bold("Triad demo"))  three nodes, one virtual IP, five of nine APIs, all on this machine
              nodes        \(nodes)
              VIP          \(lab.network.vip), fencing \(cluster.options.fencing)
              clients      \(Self.freshRate) requests/s on new connections, \(Self.keptRate)/s on 8 keep-alive connections
              a request    is delayed if it takes over 250ms, and lost if it fails or takes over \(Self.timeout)


            """)
        let start = System.bootNanoseconds()
        try cluster.startAll()
        let owner = try cluster.waitForOwner()
        let owned = Double(System.bootNanoseconds() - start) / 1e6
        try cluster.waitUntilSettled()
        let settled = Double(System.bootNanoseconds() - start) / 1e6
        say("start of all nodes")
        line("VIP", "\(owner) acquired it after \(DemoWindow.ms(owned))")
        if cluster.options.mayBeGated {
            line(
                "gate",
                cluster.isGated
                    ? "the kernel blocks the VIP on any node whose lease has expired (nftables)"
                    : "off: nft is missing or not permitted. With the gate, a crash causes an outage of 250ms instead of"
            )
            if !cluster.isGated {
                let lacksOnlyRoot = !isRoot && LabSystem.find("nft") != nil
                let command =
                    lacksOnlyRoot ? "sudo \(LabSystem.triad) demo" : SystemPackages.command(installing: "nftables")
                line("", "1.3s, and a planned failover breaks no connections. To enable it: \(command)")
            }
        }
        if cluster.options.forwardsInKernel {
            connection = try DemoConnection(cluster)
            line(
                "kernel",
                "one WebSocket to port \(LabCluster.kernelPort), which has forward: \"kernel\"; every node has a copy of its flow"
            )
        }
        line("state", "agreed on all nodes after \(DemoWindow.ms(settled)): API 1 to 5 up, 6 to 9 down")
        LabSystem.say("\n")
    }

    private func killLeader() throws -> Step {
        let leader = try cluster.waitForOwner()
        return Step(
            title: "kill -9 of the leader's main process (\(leader))", usually: "10ms without a VIP owner",
            allowance: .init(outageMs: 50, keptMayFail: true)
        ) { [cluster] in
            try cluster.killMain(leader)
        } recover: { [cluster] in
            try cluster.waitForOwner(besides: leader)
            try cluster.bringBack(leader)
            try cluster.waitUntilSettled()
            return "\(leader) was restarted and is in sync"
        }
    }

    private func crashLeader() throws -> Step {
        let leader = try cluster.waitForOwner()
        let rest = lab.nodes.filter { $0 != leader }
        if connection != nil { try DemoConnection.waitForCopies(cluster) }
        let trusts = cluster.options.fencing == "trust"
        let isSoon = trusts || cluster.isGated
        return Step(
            title: "crash of the leader (\(leader)): all its processes killed, its link down",
            usually: "\(isSoon ? "250ms" : "1.3s") without a VIP owner; TCP repeats a connection attempt after 1s",
            // In `trust` mode the crashed node keeps the VIP until its one-second lifetime expires in the kernel.
            allowance: .init(outageMs: isSoon ? 350 : 1500, keptMayFail: true, overlapMs: trusts ? 1100 : 0)
        ) { [cluster] in
            try cluster.crash(leader)
        } recover: { [cluster] in
            try cluster.waitForOwner(besides: leader)
            try cluster.waitForAgreement("without \(leader)", among: rest)
            return "\(rest.joined(separator: " and ")) are in sync"
        }
    }

    private func crashedReturns() throws -> Step {
        guard let crashed = lab.nodes.first(where: { cluster.status($0) == nil }) else {
            throw LabError("the crashed node still responds")
        }
        return Step(title: "restart of \(crashed)") { [cluster] in
            try cluster.bringBack(crashed)
        } recover: { [cluster] in
            try cluster.waitUntilSettled()
            return "\(crashed) has caught up and is in sync"
        }
    }

    private func stopAPI() throws -> Step {
        // API 3 may be its server.
        if let connection = connection.take() {
            record(DemoConnection.promise, missed: try connection.close(cluster))
        }
        return Step(title: "API 3 is killed") { [cluster] in
            try cluster.signalAPI(3, SIGKILL)
        } recover: { [cluster] in
            let took = try cluster.waitForAgreement("API 3 down") { $0.health("api_3") == "down" }
            return "all nodes agree that API 3 is down after \(DemoWindow.ms(took))"
        }
    }

    private func startAPI() -> Step {
        Step(title: "API 8 is started") { [cluster] in
            try cluster.startAPI(8)
        } recover: { [cluster, fresh] in
            let took = try cluster.waitForAgreement("API 8 up") { $0.health("api_8") == "up" }
            try cluster.lab.wait("API 8 serves a client") {
                fresh?.results().contains { $0.who == "API #8" } ?? false
            }
            return "all nodes agree that API 8 is up after \(DemoWindow.ms(took))"
        }
    }

    private func handOver() throws -> Step {
        let leader = try cluster.waitForOwner()
        // With the nftables gate, in-flight requests finish on the old owner, so none may fail.
        let isGated = cluster.isGated
        return Step(
            title: "planned handover from the leader (\(leader)), requested through another node",
            usually: "5ms without a VIP owner",
            allowance: .init(outageMs: isGated ? nil : 50, withoutOwnerMs: 10, onlyInFlight: !isGated)
        ) { [cluster] in
            let other = cluster.lab.nodes.first { $0 != leader } ?? leader
            let answer = try cluster.operate(["handover"], at: other)
            guard answer.code == 0 else { throw LabError("triad handover: \(answer.errors)") }
        } recover: { [cluster] in
            try cluster.waitForOwner(besides: leader)
            try cluster.waitForAgreement("a new leader") { $0.leader != leader }
            return "all nodes agree on the new leader"
        }
    }

    /// Requests may be delayed in this step, because a hang can't be told from a slow response at once.
    private func freezeAPI() throws {
        let title = "API 2 freezes, and its port stays open"
        let from = System.bootNanoseconds()
        try cluster.signalAPI(2, SIGSTOP)
        let took = try cluster.waitForAgreement("API 2 down") { $0.health("api_2") == "down" }
        let results = try stopClients(replacing: false)
        try cluster.signalAPI(2, SIGCONT)
        let new = results.fresh.filter { $0.end >= from }
        let reused = results.kept.filter { $0.end >= from && $0.outcome != .dropped }
        let lost = (new + reused).filter { !$0.outcome.isSuccess }
        failures.append((number, lost))
        say(title)
        line("client", DemoWindow.describe(new))
        line("keep-alive", DemoWindow.describe(reused))
        line("state", "the health checks agree that API 2 is down after \(DemoWindow.ms(took))")
        line("typical", "adaptive balancing avoids the server after 100ms, and moves the requests that wait for it")
        LabSystem.say("\n")
        var verdict = DemoWindow.Verdict()
        verdict.add(
            missed: lost.isEmpty ? [] : ["\(DemoWindow.counted(lost.count, "request")) got lost"],
            isBusy: HiccupMeter.shared.wasBusy(from: clientsStartedAt, to: System.bootNanoseconds()))
        promises.append(("\(title): no request is lost", verdict))
    }

    private func crashStandby() throws -> Step {
        let leader = try cluster.waitForOwner()
        guard let standby = lab.nodes.first(where: { $0 != leader }) else { throw LabError("there is no standby") }
        let rest = lab.nodes.filter { $0 != standby }
        deadNodes.append(standby)
        return Step(title: "crash of a standby (\(standby))") { [cluster] in
            try cluster.crash(standby)
        } recover: { [cluster] in
            try cluster.waitForAgreement("without \(standby)", among: rest) { $0.quorum }
            return "\(rest.listed) still have a quorum"
        }
    }

    private func crashLastLeader() throws -> Step {
        let leader = try cluster.waitForOwner()
        deadNodes.append(leader)
        guard let survivor = lab.nodes.first(where: { !deadNodes.contains($0) }) else {
            throw LabError("no node would survive")
        }
        let trusts = cluster.options.fencing == "trust"
        return Step(
            title: "crash of the leader (\(leader)), which leaves one machine",
            usually: "2s without a VIP owner, while the last node makes sure that no other machine has the VIP",
            allowance: .init(outageMs: 2500, keptMayFail: true, overlapMs: trusts ? 1100 : 0)
        ) { [cluster] in
            try cluster.crash(leader)
        } recover: { [cluster] in
            try cluster.waitForOwner(besides: leader)
            try cluster.lab.wait("\(survivor) reports that it serves alone") {
                cluster.report(survivor)?.forced == true
            }
            return "\(survivor) serves alone, because the configuration has leadership.withoutQuorum: \"serve\""
        }
    }

    private func end() throws {
        let requests = finished.filter { $0.outcome != .dropped }
        let failed = requests.filter { !$0.outcome.isSuccess }
        let record = try lab.ownership()
        LabSystem.say(bold("summary") + "\n")
        line("clients", DemoWindow.describe(requests))
        let parts = failures.filter { !$0.requests.isEmpty }.map { "\($0.requests.count) in step \($0.step)" }
        let outside = failed.filter { request in !failures.contains { $0.requests.contains(request) } }
        let list = (parts + (outside.isEmpty ? [] : ["\(outside.count) outside the steps"])).listed
        if !failed.isEmpty { line("lost", list) }
        if finished.count > requests.count {
            let closed = DemoWindow.counted(finished.count - requests.count, "idle keep-alive connection")
            line("reopened", "\(closed) that ended with a killed node; no request was lost there")
        }
        line("VIP", "moved in step \(moves.map(String.init).listed)")
        LabSystem.say("\n" + bold("promises") + "\n")
        let overlaps: [String] =
            record.overlaps.isEmpty || cluster.options.fencing == "trust"
            ? [] : ["violated \(DemoWindow.counted(record.overlaps.count, "time"))"]
        promises.append(("two nodes never own the VIP at the same time", DemoWindow.Verdict(broken: overlaps)))
        let causes = Set(outside.map(\.outcome.name)).sorted().listed
        let unexplained = "\(DemoWindow.counted(outside.count, "request")) got lost (\(causes))"
        self.record("no request is lost outside the steps", missed: outside.isEmpty ? [] : [unexplained])
        for (text, verdict) in promises {
            let details = (verdict.broken + verdict.unmeasured).map { "          \($0)\n" }.joined()
            LabSystem.say("  \(sign(of: verdict))  \(text)\n\(details)")
        }
        let broken = promises.count { !$0.verdict.broken.isEmpty }
        let unmeasured = promises.count { !$0.verdict.unmeasured.isEmpty }
        LabSystem.say("\n" + bold(DemoWindow.conclusion(broken: broken, unmeasured: unmeasured)) + "\n")
        if !isRoot {
            LabSystem.say(
                "without root, other programs can distort the timings; `sudo triad demo` raises the cluster's "
                    + "priority, and `--scenario all` measures every promise\n")
        }
    }

    /// Records a promise that spans several steps.
    private func record(_ promise: String, missed: [String]) {
        var verdict = DemoWindow.Verdict()
        verdict.add(missed: missed, isBusy: wasBusy)
        promises.append((promise, verdict))
    }

    private func sign(of verdict: DemoWindow.Verdict) -> String {
        if !verdict.broken.isEmpty { return coloured("BROKEN", 31) }
        return verdict.unmeasured.isEmpty ? coloured("held  ", 32) : coloured("busy  ", 33)
    }

    // MARK: one step

    private func perform(_ step: Step) throws {
        let loadedSince = clientsStartedAt
        let from = System.bootNanoseconds()
        try step.act()
        let state = try step.recover()
        // Keep the load running for the rest of the step, and for at least half a second.
        let end = max(from + UInt64(secondsPerStep * 1e9), System.bootNanoseconds() + 500_000_000)
        try lab.wait("the step's time is over", seconds: secondsPerStep + 5) { System.bootNanoseconds() >= end }
        let to = System.bootNanoseconds()
        // The clients may take long to end, and a move in that time is not this step's.
        let ownership = try lab.ownership()
        let results = try stopClients(replacing: true)
        let window = DemoWindow(from: from, to: to, ownership: ownership, fresh: results.fresh, kept: results.kept)
        let movedAt = window.takenAt.map { $0 + 50_000_000 } ?? to
        let stallMs = HiccupMeter.shared.stalledMs(from: from, to: movedAt)
        if let owner = window.ownerAfter, owner != window.ownerBefore { moves.append(number) }
        failures.append((number, (window.fresh + window.kept).filter { !$0.outcome.isSuccess }))
        let isBusy = HiccupMeter.shared.wasBusy(from: loadedSince, to: System.bootNanoseconds())
        // Long stalls would stretch the limits until any outage counts as held.
        let allowance = isBusy ? step.allowance : step.allowance.stretched(stalledMs: stallMs)
        let verdict = window.countingDelays.verdict(allowance, isBusy: isBusy)
        say(step.title)
        line("VIP", window.moves)
        let overlapMs = window.overlaps.reduce(0) { $0 + $1.milliseconds }
        if overlapMs > 0 {
            line("", "two nodes had it for \(DemoWindow.ms(overlapMs)), until it expired in the crashed node's kernel")
        }
        line("client", DemoWindow.describe(window.fresh))
        line("keep-alive", DemoWindow.describe(window.kept))
        if let connection { line("kernel", connection.describe(from: from, to: to)) }
        line("responses", window.answered)
        line("state", state)
        if let usually = step.usually {
            let machine =
                stallMs >= 1 ? "; this machine stalled for \(DemoWindow.ms(stallMs)) in total" : ""
            line("typical", usually + machine)
        }
        for sentence in verdict.broken { line("", coloured("BROKEN: \(sentence)", 31)) }
        if !verdict.unmeasured.isEmpty { line("", coloured("this machine was too busy to measure this step", 33)) }
        LabSystem.say("\n")
        promises.append(("\(step.title): \(step.allowance.promise)", verdict))
    }

    private func say(_ title: String) {
        LabSystem.say(bold("\(number)  \(title)") + "\n")
        number += 1
    }

    private func line(_ label: String, _ text: String) {
        LabSystem.say("     " + label.padded(to: 11) + text + "\n")
    }

    private func bold(_ text: String) -> String { coloured(text, 1) }

    private func coloured(_ text: String, _ code: Int) -> String {
        isColoured ? "\u{1b}[\(code)m\(text)\u{1b}[0m" : text
    }
}

extension String {
    fileprivate func padded(to width: Int) -> String {
        self + String(repeating: " ", count: Swift.max(0, width - count))
    }
}
