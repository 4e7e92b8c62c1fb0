// ChangeSimulation: three or five real `ChangeMachine`s in a model of everything around them. One seed decides the whole run.
//
//   operators and faults ──▶ all faults end ──▶ the cluster settles ──▶ one more change, which has to succeed
//
// This file has the clock, the network and the agreed log. `+Nodes` models each node's shell, follower and control thread,
// `+Operators` the requests and faults, and `+Invariants` what has to hold. Configurations are names, and no files travel with them.

import Gossip

@testable import NodeRollout

final class ChangeSimulation {
    /// Faults of the shell. `ChangeBreakage` has those of the state machines.
    enum ShellBreakage: CaseIterable {
        case ownerKeepsCandidate, returnsToPreviousRevision, interruptIgnored, writeIgnoresVersion
    }

    enum Timing {
        static let faultsMs = 25_000
        static let messageMsMax = 3_000
        static let lateWriteMsMax = 12_000
        /// Longer than a late write, a change and its confirmation time together.
        static let settleMsMax = 180_000
    }

    let seed: UInt64
    var shellBreakage: ShellBreakage?
    /// What every node's view starts with.
    var blankView = ChangeView()
    /// nil: nothing is recorded.
    var trace: [String]?
    var violation: String?
    /// How often each kind of outcome and incident occurred.
    var counts: [String: Int] = [:]

    private(set) var nowMs = 0
    private var random: SplitMix64
    /// The earliest action is the last.
    private var agenda: [(atMs: Int, action: () -> Void)] = []

    var nodes: [ModelNode] = []
    private var cutLinks: Set<[Int]> = []
    /// The leader owns the VIP.
    private(set) var leader: ModelNode?
    var faults: [Fault] = []
    /// The last moment at which a node was down, or the network or the log misbehaved.
    var troubleAtMs = Int.min

    private(set) var log = RevisionLog()
    private(set) var version: UInt64 = 0
    /// The configuration of the last revision that needs no confirmation any more.
    var confirmedText = ChangeSimulation.firstText
    /// For each revision: when it was agreed, and the confirmed configuration before it.
    var revisionFacts: [Int: (atMs: Int, fallback: String)] = [:]

    static let firstText = "first"
    var flaws: [String: Flaw] = [:]
    var traffic = Traffic.busy
    /// A request's id is its index plus one.
    var requests: [ModelRequest] = []

    init(seed: UInt64) { (self.seed, random) = (seed, SplitMix64(state: seed)) }

    func run() {
        nodes = (0..<(chance(25) ? 5 : 3)).map { ModelNode(index: $0) }
        // Each run has only some kinds of fault, so that no kind hides the effects of another.
        let isReliable = chance(35)
        faults = Fault.allCases.filter { isReliable ? $0.isOperators && chance(50) : chance(40) }
        traffic = pick([.busy, .busy, .busy, .busy, .quiet, .undiverted])
        leader = pick(nodes)
        for node in nodes { start(node) }
        after(100) { [self] in operate() }
        advance(toMs: Timing.faultsMs)

        record("all faults end")
        faults = []
        heal()
        for node in nodes where !node.isUp { start(node) }
        advance(toMs: nowMs + Timing.settleMsMax)
        checkSettled()
        let last = applyLastChange()
        advance(toMs: nowMs + Timing.settleMsMax)
        require(
            last.outcome?.result == .applied, "a healthy cluster didn't apply a change: \(last.outcome?.text ?? "")")
        checkSettled()
        for request in requests { checkOutcome(of: request) }
        agenda = []
    }

    /// A directed run: a standby crashes, and an operator applies a change before the other nodes have noticed.
    func applyAfterCrash(peerTimeoutMs: Int, downMs: Int) -> ChangeOutcome? {
        nodes = (0..<3).map { ModelNode(index: $0) }
        (leader, blankView.peerTimeout) = (nodes[0], .milliseconds(peerTimeoutMs))
        for node in nodes { start(node) }
        advance(toMs: 100)
        nodes[2].isUp = false
        after(peerTimeoutMs) { [self] in topologyChanged() }
        after(downMs) { [self] in start(nodes[2]) }
        let change = applyLastChange()
        advance(toMs: downMs + Timing.settleMsMax)
        checkSettled()
        checkOutcome(of: change)
        return change.outcome
    }

    // MARK: - Time and chance

    var now: Instant { Instant(nanoseconds: UInt64(nowMs) * 1_000_000) }

    var isIdle: Bool { agenda.isEmpty }

    func after(_ delayMs: Int, _ action: @escaping () -> Void) {
        let atMs = nowMs + delayMs
        var index = agenda.count
        while index > 0, agenda[index - 1].atMs <= atMs { index -= 1 }
        agenda.insert((atMs, action), at: index)
    }

    /// The action is dropped if the node's process ends first.
    func after(_ delayMs: Int, on node: ModelNode, _ action: @escaping () -> Void) {
        let boot = node.boot
        after(delayMs) { if node.isUp, node.boot == boot { action() } }
    }

    private func advance(toMs endMs: Int) {
        while violation == nil, let next = agenda.last, next.atMs <= endMs {
            agenda.removeLast()
            serveClients(forMs: next.atMs - nowMs)
            nowMs = next.atMs
            if !cutLinks.isEmpty || nodes.contains(where: { !$0.isUp }) { troubleAtMs = nowMs }
            checkCandidates()
            next.action()
            checkCandidates()
        }
        nowMs = endMs
    }

    func number(_ range: ClosedRange<Int>) -> Int { range.lowerBound + Int(random.next() % UInt64(range.count)) }

    func chance(_ percent: Int) -> Bool { random.next() % 100 < percent }

    func pick<Element>(_ elements: [Element]) -> Element { elements[number(0...elements.count - 1)] }

    /// Whether a fault that this run has strikes now.
    func strikes(_ fault: Fault, percent: Int) -> Bool {
        guard faults.contains(fault), chance(percent) else { return false }
        troubleAtMs = nowMs
        return true
    }

    func record(_ text: @autoclosure () -> String) { trace?.append("\(nowMs) ms: \(text())") }

    func count(_ name: String) { counts[name, default: 0] += 1 }

    // MARK: - The network

    func node(_ name: String) -> ModelNode { nodes.first { $0.name == name } ?? nodes[0] }

    func areLinked(_ one: ModelNode, _ other: ModelNode) -> Bool {
        one.isUp && other.isUp && (cutLinks.isEmpty || !cutLinks.contains([one.index, other.index]))
    }

    func reachesMajority(_ node: ModelNode) -> Bool { nodes.count { areLinked(node, $0) } > nodes.count / 2 }

    /// Cuts the links between two groups. Nodes in neither group still reach both.
    func cut(_ group: [ModelNode], from others: [ModelNode]) {
        record("\(group.map(\.name)) are cut off from \(others.map(\.name))")
        for one in group {
            for other in others { cutLinks.formUnion([[one.index, other.index], [other.index, one.index]]) }
        }
        topologyChanged()
    }

    func heal() {
        if cutLinks.isEmpty { return }
        record("the network heals")
        cutLinks = []
        topologyChanged()
    }

    /// Each node notices the change at its own time. Until then, a deposed leader believes that it leads.
    func topologyChanged() {
        troubleAtMs = nowMs
        if let leader, !reachesMajority(leader) { self.leader = nil }
        if leader == nil { after(number(300...1_500)) { [self] in elect() } }
        for node in nodes { after(number(50...1_500), on: node) { [self] in observe(node) } }
    }

    /// Also hands the VIP over if there is a leader.
    func elect(replacing former: ModelNode? = nil) {
        let candidates = nodes.filter { reachesMajority($0) && $0 !== former }
        guard leader === former, !candidates.isEmpty else { return }
        let winner = pick(candidates)
        record("\(winner.name) becomes the leader")
        if winner.candidate != nil { count("the canary node takes the VIP") }
        if shellBreakage != .ownerKeepsCandidate { leaveCanary(winner, because: "it became the leader") }
        leader = winner
        observe(winner)
        topologyChanged()
    }

    private var messageDelayMs: Int {
        strikes(.slowMessages, percent: 4) ? number(100...Timing.messageMsMax) : number(1...30)
    }

    /// A request may be carried out although its response is lost. The shell repeats it for a peer that has restarted.
    func send(_ request: PeerRequest, from node: ModelNode, to peer: ModelNode, for id: UInt64) {
        let boot = node.boot
        node.openRequests += 1
        // The shell needs a thread for each.
        require(node.openRequests <= 50, "\(node.name) floods its peers with requests")
        func deliver(_ result: Result<PeerResponse, PeerRequestError>, afterMs: Int) {
            guard node.boot == boot else { return }
            after(afterMs, on: node) { [self] in
                node.openRequests -= 1
                step(node, .procedure(id, .response(node: peer.name, to: request, result)))
            }
        }
        func isLost() -> Bool {
            if node === peer || areLinked(node, peer) && !strikes(.lostMessages, percent: 2) { return false }
            deliver(
                .failure(PeerRequestError(description: "no response", isUnreachable: true)), afterMs: number(1...5_000))
            return true
        }
        after(node === peer ? 1 : messageDelayMs) { [self] in
            guard node !== peer || node.isUp && node.boot == boot, !isLost() else { return }
            let response = respond(to: request, on: peer, for: id)
            if !isLost() { deliver(.success(response), afterMs: node === peer ? 1 : messageDelayMs) }
        }
    }

    // MARK: - The agreed log

    /// Compare-and-swap. A write that isn't acknowledged may take effect much later, even after its node has crashed.
    func write(_ next: RevisionLog, ifVersion expected: UInt64, from node: ModelNode, for id: UInt64) {
        let boot = node.boot
        func fail(_ reason: String, afterMs: Int) {
            guard node.boot == boot else { return }
            after(afterMs, on: node) { [self] in
                step(node, .procedure(id, .writeFailed(version: expected, reason: reason)))
            }
        }
        func land() -> Bool {
            guard leader != nil, version == expected || shellBreakage == .writeIgnoresVersion else { return false }
            checkWrite(next, from: node, for: id)
            (log, version) = (next, version + UInt64(number(1...3)))
            record(
                "the log has revision \(log.last?.number ?? 0), pending: \(log.pending.map { "#\($0.id) \($0.stopReason)" } ?? "none")"
            )
            for node in nodes { after(number(1...60), on: node) { [self] in readLog(node) } }
            disturb(percent: 15)
            return true
        }
        after(number(1...40)) { [self] in
            if let leader, areLinked(node, leader), !strikes(.lateWrites, percent: 15) {
                if !land() { fail("another write came first", afterMs: number(1...40)) }
                return
            }
            fail("no acknowledgement", afterMs: number(100...5_000))
            guard chance(60) else { return }
            after(number(1...Timing.lateWriteMsMax)) { [self] in
                troubleAtMs = nowMs
                if land() { count("a write lands late") }
            }
        }
    }

    /// A node that lags skips versions when it catches up.
    func readLog(_ node: ModelNode) {
        guard node.view.version != version, !node.isLagging, let leader, areLinked(node, leader) else { return }
        if strikes(.laggingViews, percent: 15) {
            node.isLagging = true
            return after(number(100...6_000)) { [self] in
                (node.isLagging, troubleAtMs) = (false, nowMs)
                readLog(node)
            }
        }
        (node.view.log, node.view.version, node.view.index) = (log, version, version)
        step(node, .tick)
        after(number(5...200), on: node) { [self] in follow(node) }
    }
}
