// LabScenario: one scenario per failover guarantee ("promise"): an action on a loaded cluster, and the disruption that
// it may cause. `triad demo --scenario` uses the promised times as limits, and never allows two simultaneous VIP owners.
//
// Every scenario restores the cluster afterwards. Use it only on the lab's thread. Its calls block.

import Glibc
import NodeSupport
import Proxy

enum LabScenario: String, CaseIterable {
    case killMain = "kill-main"
    case killAll = "kill-all"
    case crash
    case freeze
    case stall
    case cutLink = "cut-link"
    case cutOff = "cut-off"
    case loss
    case noServer = "no-server"
    case handovers
    case terminate
    case rolling
    case pair
    case busy

    var title: String {
        switch self {
        case .killMain: "kill -9 of the leader's main process"
        case .killAll: "kill -9 of all the leader's processes"
        case .crash: "crash: all processes killed, link down"
        case .freeze: "leader frozen, then resumed"
        case .stall: "leader frozen until another node is elected"
        case .cutLink: "each link between two nodes cut in turn"
        case .cutOff: "leader partitioned from the other nodes"
        case .loss: "30% gossip packet loss"
        case .noServer: "leader can't reach any server"
        case .handovers: "consecutive handovers"
        case .terminate: "SIGTERM of the leader"
        case .rolling: "rolling restart of all nodes"
        case .pair: "two nodes: crash of the standby, then of the owner"
        case .busy: "all cores saturated by proxy traffic"
        }
    }

    /// The scenario's `timeouts.drain`. With the nftables gate, long connections survive a planned move for that long.
    /// Without it, the VIP moves only after the drain.
    func drain(mayBeGated: Bool) -> String {
        switch self {
        case .handovers: mayBeGated ? "600s" : "2s"
        case .stall: "600s"
        // Longer than a download, so that only WebSockets are cut off.
        case .rolling: "15s"
        default: "8s"
        }
    }
}

/// Durations, counts and limits of the scenarios.
struct LabScenarioOptions {
    var freezeSeconds = 10.0
    var lossSeconds = 60.0
    var cutSeconds = 2.0
    var handovers = 20
    /// How long after SIGTERM nothing may break. Must be shorter than the drain.
    var terminateSeconds = 7.0
    /// The drain of a rolling restart.
    var rollingDrainSeconds = 15.0
    /// The binary that a rolling restart upgrades to; the next restart reverts it. nil keeps the binary.
    var upgrade: String?
    var busyMinutes = 10.0
    /// The longest outage allowed after a crash, in milliseconds. It depends on the timings and the fencing mode.
    var crashMs = 350.0
}

/// The result of one run of a scenario.
struct LabOutcome {
    var scenario: LabScenario
    var window: DemoWindow
    /// Milliseconds from the start until the new owner had the VIP; nil if it didn't move.
    var movedMs: Double?
    /// Anything else that was measured, in words.
    var notes: [String] = []
    var verdict = DemoWindow.Verdict()

    var wasBusy: Bool { HiccupMeter.shared.wasBusy(from: window.from, to: window.to) }

    /// Records a missed limit that depends on the machine's speed.
    mutating func miss(_ sentence: String) { verdict.add(missed: [sentence], isBusy: wasBusy) }

    /// `outage 241 ms, with empty cache 238 ms; moved after 244 ms; no owner for at most 240 ms; never two owners; …`
    var summary: String {
        let ms = DemoWindow.ms
        var parts = ["outage \(ms(window.longestOutageMs)), with empty cache \(ms(window.coldOutageMs))"]
        if let movedMs { parts.append("moved after \(ms(movedMs))") }
        parts.append("no owner for at most \(ms(window.withoutOwnerMs))")
        parts.append(
            window.overlaps.isEmpty
                ? "never two owners" : "TWO OWNERS \(DemoWindow.counted(window.overlaps.count, "time"))")
        let causes = window.causes.map { "\($0.name) \($0.count)" }.joined(separator: ", ")
        parts.append(
            "\(window.causeCount) of \(window.requests) failed or broken\(causes.isEmpty ? "" : " (\(causes))")")
        return (parts + notes).joined(separator: "; ")
    }
}

final class LabScenarios {
    let cluster: LabCluster
    let options: LabScenarioOptions
    private let clients: LabClients?
    /// The next scenario waits until this time. A restarted node may have forgotten a lease, and briefly delays
    /// failover.
    var quietUntil: UInt64 = 0
    var lab: Lab { cluster.lab }

    /// - Parameter clients: nil for `busy`, which generates its own load.
    init(_ cluster: LabCluster, _ clients: LabClients?, _ options: LabScenarioOptions) {
        self.cluster = cluster
        self.clients = clients
        self.options = options
        // A new cluster needs a moment to share its TLS session ticket keys.
        if cluster.options.isSecure { quietUntil = System.bootNanoseconds() + 4_000_000_000 }
    }

    func run(_ scenario: LabScenario) throws -> LabOutcome {
        try goOn(until: quietUntil)
        let leader = try cluster.waitForOwner()
        switch scenario {
        case .killMain: return try lose(leader, scenario, limitMs: 50) { try cluster.killMain(leader) }
        case .killAll: return try lose(leader, scenario, limitMs: options.crashMs) { try cluster.killAll(leader) }
        case .crash: return try lose(leader, scenario, limitMs: options.crashMs) { try cluster.crash(leader) }
        case .freeze: return try freeze(leader)
        case .stall: return try stall(leader)
        case .cutLink: return try cutLinks()
        case .cutOff: return try cutOff(leader)
        case .loss: return try loseGossip(leader)
        case .noServer: return try cutServers(leader)
        case .handovers: return try handOver()
        case .terminate: return try terminate(leader)
        case .rolling: return try roll(leader)
        case .pair: return try losePairInTurn(leader)
        case .busy: return try keepBusy(leader)
        }
    }

    // MARK: unplanned

    private func lose(
        _ leader: String, _ scenario: LabScenario, limitMs: Double, by act: () throws -> Void
    ) throws -> LabOutcome {
        let others = lab.nodes.filter { $0 != leader }
        let before = others.compactMap { cluster.status($0) }
        let from = System.bootNanoseconds()
        try act()
        try cluster.waitForOwner(besides: leader)
        try cluster.waitForAgreement("a leader after \(leader)", among: others)
        var outcome = try outcome(scenario, from: from, goOn: 0.5)
        if cluster.options.isSecure { verifySessions(&outcome, before, others.compactMap { cluster.status($0) }) }
        outcome.notes.append(FailoverPhases(cluster, old: leader, at: from, log: try lab.answers()).text)
        verify(&outcome, .outage(limitMs, moves: 1))
        try bringBack(leader)
        return outcome
    }

    /// Checks that clients resume their TLS sessions on the new leader, without full handshakes.
    private func verifySessions(_ outcome: inout LabOutcome, _ before: [LabStatus], _ after: [LabStatus]) {
        func sum(_ views: [LabStatus], _ count: (LabStatus) -> Int) -> Int { views.reduce(0) { $0 + count($1) } }
        let handshakes = sum(after, \.handshakes) - sum(before, \.handshakes)
        let resumed = sum(after, \.resumed) - sum(before, \.resumed)
        outcome.notes.append("\(resumed) of \(handshakes) TLS sessions resumed on the new leader")
        if handshakes == 0 || resumed * 100 < handshakes * 95 {
            // A ticket serves once, so a client that has stalled lacks them for its burst of connections.
            outcome.miss("only \(resumed) of \(handshakes) TLS sessions were resumed")
        }
    }

    private func freeze(_ leader: String) throws -> LabOutcome {
        let from = System.bootNanoseconds()
        try cluster.freeze(leader)
        try cluster.waitForOwner(besides: leader)
        try goOn(until: from + UInt64(options.freezeSeconds * 1e9))
        try cluster.thaw(leader)
        try cluster.waitUntilSettled()
        var outcome = try outcome(.freeze, from: from, goOn: 1)
        // Exactly one move: the resumed node must not answer for the VIP again because of stale state.
        verify(&outcome, .outage(options.crashMs, moves: 1))
        return outcome
    }

    /// Simulates a hypervisor briefly pausing a virtual machine: leadership moves, and the resumed node's connections
    /// continue. Clients with a shorter timeout than the stall give up, but no connection is reset.
    private func stall(_ leader: String) throws -> LabOutcome {
        let from = System.bootNanoseconds()
        try cluster.freeze(leader)
        try cluster.waitForOwner(besides: leader)
        try cluster.thaw(leader)
        try cluster.waitUntilSettled()
        var outcome = try outcome(.stall, from: from, goOn: 1)
        verify(&outcome, .outage(options.crashMs, moves: 1))
        let cut = outcome.window.causes.filter { cause in
            ["reset", "closed", "reconnected", "dropped"].contains { cause.name.hasSuffix($0) }
        }
        if cluster.isGated, !cut.isEmpty {
            let list = cut.map { "\($0.name) \($0.count)" }.joined(separator: ", ")
            outcome.miss("connections were cut: \(list)")
        }
        return outcome
    }

    private func cutOff(_ leader: String) throws -> LabOutcome {
        let from = System.bootNanoseconds()
        try lab.network.partition([leader], from: lab.nodes.filter { $0 != leader })
        try cluster.waitForOwner(besides: leader)
        try goOn(until: System.bootNanoseconds() + 1_000_000_000)
        try lab.network.heal()
        try cluster.waitUntilSettled()
        var outcome = try outcome(.cutOff, from: from, goOn: 0.5)
        verify(&outcome, .outage(options.crashMs, moves: 1))
        return outcome
    }

    private func cutLinks() throws -> LabOutcome {
        let from = System.bootNanoseconds()
        let nodes = lab.nodes
        for (index, node) in nodes.enumerated() {
            try lab.network.partition([node], from: [nodes[(index + 1) % nodes.count]])
            try goOn(until: System.bootNanoseconds() + UInt64(options.cutSeconds * 1e9))
            try lab.network.heal()
            try cluster.waitUntilSettled()
        }
        var outcome = try outcome(.cutLink, from: from, goOn: 0.5)
        verify(&outcome, .nothing())
        return outcome
    }

    private func loseGossip(_ leader: String) throws -> LabOutcome {
        let before = cluster.status(leader)?.term
        let from = System.bootNanoseconds()
        for node in lab.nodes { try lab.network.lose(percent: 30, at: node) }
        try goOn(until: from + UInt64(options.lossSeconds * 1e9))
        for node in lab.nodes { try lab.network.lose(percent: 0, at: node) }
        try cluster.waitUntilSettled()
        var outcome = try outcome(.loss, from: from, goOn: 0.2)
        let after = cluster.status(leader)
        if after?.leader != leader || after?.term != before {
            outcome.miss("the leader changed: term \(before ?? 0) to \(after?.term ?? 0)")
        }
        outcome.notes.append(lapses(outcome.window))
        verify(&outcome, .outage(.infinity, moves: 0))
        return outcome
    }

    private func cutServers(_ leader: String) throws -> LabOutcome {
        let servers = (1...9).map { lab.network.api($0) }
        let from = System.bootNanoseconds()
        try lab.network.cut(addresses: servers, at: try lab.network.host(leader))
        try cluster.waitForOwner(besides: leader)
        var outcome = try outcome(.noServer, from: from, goOn: 0.5)
        verify(&outcome, .outage(4000, moves: 1))
        // A node that became leader this way keeps leadership for ten seconds, whichever servers it reaches.
        quietUntil = System.bootNanoseconds() + 11_000_000_000
        try lab.network.heal(addresses: servers, at: try lab.network.host(leader))
        try cluster.waitUntilSettled()
        return outcome
    }

    /// The outcome is that of the owner's crash. The standby's crash and its return must disturb no client.
    private func losePairInTurn(_ leader: String) throws -> LabOutcome {
        let standby = lab.nodes.first { $0 != leader } ?? leader
        var calm = try crashAndReturn(standby, beside: leader)
        verify(&calm, .nothing(moves: 0))
        try goOn(until: quietUntil)
        let from = System.bootNanoseconds()
        try cluster.crash(leader)
        try cluster.waitForOwner(besides: leader)
        var outcome = try outcome(.pair, from: from, goOn: 0.5)
        var allowance = DemoWindow.Allowance.outage(1000, moves: 1)
        // Without the gate, the address is seen on the dead machine until it expires.
        if !cluster.options.mayBeGated { allowance.overlapMs = 1300 }
        verify(&outcome, allowance)
        outcome.notes.append("the standby's crash and return: \(calm.window.causeCount) failed or broken")
        outcome.verdict.broken += calm.verdict.broken
        outcome.verdict.unmeasured += calm.verdict.unmeasured
        try bringBack(leader)
        return outcome
    }

    private func crashAndReturn(_ node: String, beside owner: String) throws -> LabOutcome {
        let from = System.bootNanoseconds()
        try cluster.crash(node)
        try lab.wait("\(owner) serves alone") { cluster.report(owner)?.servesAlone == true }
        try bringBack(node)
        return try outcome(.pair, from: from, goOn: 0.5)
    }

    // MARK: planned

    private func handOver() throws -> LabOutcome {
        let from = System.bootNanoseconds()
        var longestMs = 0.0
        for _ in 0..<options.handovers {
            let leader = try cluster.waitForOwner()
            let other = lab.nodes.first { $0 != leader } ?? leader
            let start = System.bootNanoseconds()
            let answer = try cluster.operate(["handover"], at: other)
            guard answer.code == 0 else { throw LabError("triad handover: \(answer.errors)") }
            try cluster.waitForOwner(besides: leader)
            longestMs = max(longestMs, Double(System.bootNanoseconds() - start) / 1e6)
            try cluster.waitForAgreement("a leader after \(leader)") { $0.leader != leader }
        }
        var outcome = try outcome(.handovers, from: from, goOn: 1)
        outcome.notes.append(
            "\(DemoWindow.counted(options.handovers, "handover")), each within \(DemoWindow.ms(longestMs))")
        let gaps = outcome.window.changes.gaps.map(\.milliseconds).sorted()
        if let median = gaps.isEmpty ? nil : gaps[gaps.count / 2] {
            outcome.notes.append("median time without an owner \(DemoWindow.ms(median))")
        }
        verify(&outcome, .nothing(moves: options.handovers))
        return outcome
    }

    private func terminate(_ leader: String) throws -> LabOutcome {
        // An idle download that outlasts any drain. Its client notices the end only if the node closes the connection.
        let silent = [
            "--downloads", "1", "--bytes", "2", "--seconds", "600", "--websockets", "0", "--patience", "600000",
        ]
        let listener = try cluster.startStreams(silent)
        try goOn(until: System.bootNanoseconds() + 1_000_000_000)
        let from = System.bootNanoseconds()
        try cluster.terminate(leader)
        try cluster.waitForOwner(besides: leader)
        let moved = System.bootNanoseconds()
        // Nothing may break during the drain. The WebSocket must break afterwards, so the window ends before that.
        let end = from + UInt64(options.terminateSeconds * 1e9)
        while System.bootNanoseconds() < end, !cluster.hasEnded(leader) {
            try goOn(until: min(end, System.bootNanoseconds() + 100_000_000))
        }
        var outcome = try outcome(.terminate, from: from, to: max(moved, System.bootNanoseconds() - 100_000_000))
        verify(&outcome, .nothing(moves: 1))
        try lab.wait("\(leader) ends", seconds: 30) { cluster.hasEnded(leader) }
        try lab.wait("the idle client's connection is closed") { !listener.results().isEmpty }
        let told = try cluster.stop(listener).first?.outcome.name ?? "nothing"
        outcome.notes.append("an idle client's connection ends with: \(told)")
        // Other clients notice only when their timeout expires. Wait, so that this doesn't count in the next run.
        let noticed = System.bootNanoseconds() + 4_000_000_000
        if cluster.exitCode(leader) != 0 {
            outcome.verdict.broken.append("exit code \(cluster.exitCode(leader) ?? -1)")
        }
        try bringBack(leader)
        quietUntil = max(quietUntil, noticed)
        return outcome
    }

    // MARK: no failure

    /// Runs closed-loop load through the proxy for minutes. The busy leader must not be mistaken for a failed one.
    private func keepBusy(_ leader: String) throws -> LabOutcome {
        let terms = lab.nodes.map { cluster.status($0)?.term }
        let from = System.bootNanoseconds()
        let more = ["--closed-loop", "--timeout", "10000"]
        let loads = try (1...2).map {
            try cluster.startLoad("busy-\($0)", connections: 100, more: more)
        }
        let idle = LabSystem.processorTimes()
        try goOn(until: from + UInt64(options.busyMinutes * 60e9))
        let after = LabSystem.processorTimes()
        for load in loads { _ = try cluster.stop(load) }
        let window = DemoWindow(
            from: from, to: System.bootNanoseconds(), ownership: try lab.ownership(), fresh: [], kept: [])
        var outcome = LabOutcome(scenario: .busy, window: window)
        try cluster.waitUntilSettled()
        let now = lab.nodes.map { cluster.status($0)?.term }
        if now != terms || cluster.status(leader)?.leader != leader {
            outcome.verdict.broken.append(
                "there was an election: terms \(terms.map { $0 ?? 0 }) to \(now.map { $0 ?? 0 })")
        }
        let spent = Double(after.all - idle.all)
        let busy = 100 - 100 * Double(after.idle - idle.idle) / max(1, spent)
        outcome.notes.append("CPU utilization \((busy * 10).rounded() / 10)%")
        outcome.notes += loads.compactMap { $0.summary.split(separator: "\n").first { $0.contains(" requests, ") } }
            .map(String.init)
        outcome.notes.append(lapses(window))
        for overlap in window.overlaps { outcome.verdict.broken.append("two owners: \(overlap.nodes)") }
        return outcome
    }

    func bringBack(_ node: String) throws {
        try cluster.bringBack(node)
        // Allow for startup, and for expiry of any lease or address that the node has forgotten. TLS session ticket
        // keys arrive a second or two later.
        quietUntil = System.bootNanoseconds() + (cluster.options.isSecure ? 3_500_000_000 : 1_500_000_000)
        try cluster.waitUntilSettled()
    }

    // MARK: measuring

    func goOn(until end: UInt64) throws {
        try lab.wait("time passes", seconds: 3600) { System.bootNanoseconds() >= end }
    }

    func outcome(_ scenario: LabScenario, from: UInt64, goOn seconds: Double) throws -> LabOutcome {
        try outcome(scenario, from: from, to: System.bootNanoseconds() + UInt64(seconds * 1e9))
    }

    func outcome(_ scenario: LabScenario, from: UInt64, to: UInt64) throws -> LabOutcome {
        guard let clients else { throw LabError("\(scenario.rawValue) needs clients") }
        let window = try clients.window(from: from, to: to)
        let taken = window.changes.changes.first { $0.owns && $0.at > from && $0.node != window.ownerBefore }
        return LabOutcome(scenario: scenario, window: window, movedMs: taken.map { Double($0.at - from) / 1e6 })
    }

    func verify(_ outcome: inout LabOutcome, _ promise: DemoWindow.Allowance) {
        let window = outcome.window
        let stalledMs = HiccupMeter.shared.stalledMs(from: window.from, to: window.to)
        if stalledMs >= 1 { outcome.notes.append("this machine stalled for \(DemoWindow.ms(stalledMs))") }
        let allowed = promise.stretched(stalledMs: min(stalledMs, Self.stalledMaxMs))
        let verdict = window.verdict(allowed, isBusy: outcome.wasBusy)
        outcome.verdict.broken += verdict.broken
        outcome.verdict.unmeasured += verdict.unmeasured
        if window.cold.isEmpty { outcome.miss("a client sent nothing") }
    }

    /// Caps the credit for stalls, because in a long scenario most are unrelated to the measured event.
    private static let stalledMaxMs = 200.0

    /// Describes the spans in which the owner missed probes without losing the VIP.
    private func lapses(_ window: DemoWindow) -> String {
        let all = window.changes.lapses.filter { $0.from < window.to }
        let sum = all.reduce(0) { $0 + $1.milliseconds }
        return all.isEmpty
            ? "no missed probes"
            : "the owner missed probes \(DemoWindow.counted(all.count, "time")), \(DemoWindow.ms(sum)) in total"
    }
}

extension DemoWindow.Allowance {
    /// For an unplanned failure: new clients wait at most `milliseconds`, and connections may break.
    fileprivate static func outage(_ milliseconds: Double, moves: Int) -> Self {
        Self(outageMs: milliseconds, keptMayFail: true, overlapMs: -1, settlingMs: nil, moves: moves)
    }

    /// For a planned or harmless event: no request fails, and no connection breaks.
    /// - Parameter moves: the expected number of VIP moves; nil: not checked.
    static func nothing(moves: Int? = nil) -> Self {
        Self(
            withoutOwnerMs: moves.map { _ in 5 }, overlapMs: -1, settlingMs: nil, moves: moves, keepsConnections: true)
    }
}

/// The phases of a failover in milliseconds, from the new leader's log and the observer's log; nil: not observed.
struct FailoverPhases {
    /// Until a follower campaigns: its election timeout, and the pre-vote.
    private(set) var detection: Double?
    /// Until the node is elected, which includes writing each vote to disk.
    private(set) var election: Double?
    /// Until the node answers for the VIP: waiting out the old owner's lease, then adding the address.
    private(set) var address: Double?
    /// Until the node's first gratuitous announcement. Negative if that came before its first reply.
    private(set) var announcement: Double?

    init(_ cluster: LabCluster, old: String, at start: UInt64, log: AnswerLog) {
        let stations = cluster.lab.network.stations
        guard let run = log.runs.first(where: { $0.firstAt > start && stations[$0.station] != old }),
            let node = stations[run.station]
        else { return }
        let lines = (LabSystem.readText("\(cluster.lab.directory)/\(node).log") ?? "").split(separator: "\n")
        // Finds the first event of a kind after the start: `2026-11-23T08:46:14.761Z n2 election: n2 …`.
        let moment = { (kind: String, text: String) -> UInt64? in
            for line in lines {
                let words = line.split(separator: " ", maxSplits: 3)
                guard words.count == 4, words[2] == "\(kind):", words[3].hasPrefix(text),
                    let ms = WallTime.ms(String(words[0]))
                else { continue }
                let at = cluster.lab.bootNanoseconds(wallMs: ms)
                // Log timestamps are truncated to milliseconds.
                if at + 1_000_000 > start { return at }
            }
            return nil
        }
        let span = { (from: UInt64?, to: UInt64?) -> Double? in
            guard let from, let to else { return nil }
            return to >= from ? Double(to - from) / 1e6 : -Double(from - to) / 1e6
        }
        let campaign = moment("election", node)
        let elected = moment("leader-elected", node)
        let told = log.announcements.first { $0.at > start && $0.station == run.station }?.at
        detection = span(start, campaign)
        election = span(campaign, elected)
        address = span(elected, run.firstAt)
        announcement = span(run.firstAt, told)
    }

    var text: String {
        let ms = { (value: Double?) in value.map { "\(($0 * 10).rounded() / 10) ms" } ?? "not seen" }
        return "detection \(ms(detection)), election \(ms(election)), address \(ms(address)), "
            + "announcement \(ms(announcement))"
    }
}
