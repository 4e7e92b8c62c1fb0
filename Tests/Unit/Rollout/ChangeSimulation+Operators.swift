// ChangeSimulation+Operators: the operators' requests, and the faults that can strike after any step of a state machine.

import Gossip

@testable import NodeRollout

extension ChangeSimulation {
    enum Fault: CaseIterable {
        case crashes, partitions, handovers, slowMessages, lostMessages, lateWrites, laggingViews
        case reloads, edits, cancels, interrupts, secondOperator, restarts

        /// Some invariants hold only while the nodes and the network work.
        var isOperators: Bool { [.reloads, .edits, .cancels, .interrupts, .secondOperator].contains(self) }
    }

    /// An operator's request, and what the model saw happen to it.
    final class ModelRequest {
        enum Kind {
            case apply, rollback, plan, restart
            case confirm(revision: Int)
            case undo(revision: Int)
            case cancel(change: UInt64)
        }

        let id: UInt64
        let kind: Kind
        let node: ModelNode
        let startedAtMs: Int
        /// The configuration of an apply or a plan.
        var text: String?
        var outcome: ChangeOutcome?
        /// When it got its outcome, or its node crashed.
        var endedAtMs: Int?
        /// When the coordinator first tried to write the revision, or ordered the restart.
        var decidedAtMs: Int?
        var revision: Int?
        var examiners: Set<Int> = []
        /// The operator pressed Ctrl-C before `decidedAtMs`.
        var isInterrupted = false
        /// The first reload or manual edit that has to abort the change.
        var overtakenAtMs: Int?
        var canaryRequests = 0
        var hadBrokenBaseline = false
        var hasRestarted = false

        init(id: UInt64, _ kind: Kind, on node: ModelNode, atMs: Int) {
            (self.id, self.kind, self.node, startedAtMs) = (id, kind, node, atMs)
        }
    }

    func request(_ id: UInt64) -> ModelRequest? { id == ChangeMachine.ownID ? nil : requests[Int(id) - 1] }

    private var openRequests: [ModelRequest] { requests.filter { $0.endedAtMs == nil } }

    /// The first operator sends one request after another.
    func operate() {
        guard nowMs < Timing.faultsMs else { return }
        if openRequests.isEmpty { sendRequest(to: pick(nodes)) }
        after(number(300...3_000)) { [self] in operate() }
    }

    /// Lets a fault strike right after the present step.
    func disturb(percent: Int) {
        guard !faults.isEmpty, chance(percent) else { return }
        after(chance(50) ? 0 : number(1...50)) { [self] in
            if !faults.isEmpty { inject(pick(faults)) }
        }
    }

    private func inject(_ fault: Fault) {
        let involved = openRequests.map(\.node) + nodes.filter { $0.demand.session != nil }
        let node = pick(chance(60) && !involved.isEmpty ? involved : nodes)
        guard node.isUp else { return }
        switch fault {
        case .crashes: crash(node, forMs: number(100...8_000))
        case .partitions:
            let group = nodes.filter { $0 === node || chance(20) }
            cut(group, from: nodes.filter { other in !group.contains { $0 === other } && chance(80) })
            after(number(200...12_000)) { [self] in heal() }
        case .handovers: elect(replacing: leader)
        case .reloads: reload(node)
        case .edits:
            record("an operator edits the file on \(node.name)")
            (node.file, node.isEdited) = ("edit at \(nowMs)", true)
            for change in openRequests where change.examiners.contains(node.index) {
                change.overtakenAtMs = change.overtakenAtMs ?? nowMs
            }
            if chance(30) { reload(node) }
        case .cancels: cancel(on: pick(nodes))
        case .interrupts:
            guard let request = openRequests.first(where: { $0.node === node }) else { return }
            record("#\(request.id) is interrupted")
            if request.decidedAtMs == nil { request.isInterrupted = true }
            if shellBreakage != .interruptIgnored { step(node, .procedure(request.id, .cancel(reason: "Ctrl-C"))) }
        case .secondOperator: sendRequest(to: pick(nodes))
        case .restarts: restart(pick(nodes), from: node)
        case .slowMessages, .lostMessages, .lateWrites, .laggingViews: break
        }
    }

    private func reload(_ node: ModelNode) {
        record("an operator reloads \(node.name)")
        if let change = node.view.pending.flatMap({ request($0.id) }) {
            change.overtakenAtMs = change.overtakenAtMs ?? nowMs
        }
        node.view.reloads += 1
        load(node)
        step(node, .tick)
    }

    // MARK: - Requests

    private func sendRequest(to node: ModelNode) {
        guard node.isUp else { return }
        if node.view.unconfirmed != nil {
            switch number(0...9) {
            case 0...2: return confirm(on: node)
            case 3: return cancel(on: node)
            case 4...6: return change(.rollback, on: node)
            default: break
            }
        }
        change(pick([.apply, .apply, .apply, .apply, .apply, .apply, .rollback, .plan]), on: node)
    }

    private func change(_ kind: ModelRequest.Kind, on node: ModelNode) {
        let request = begin(kind, on: node)
        var order = order(for: request)
        if !order.isRollback, chance(8), let text = log.last?.text {
            order.name = text
        } else if !order.isRollback, chance(30) {
            flaws[order.name] = pick([.invalid, .failsRequests, .failsRequests, .failsToLoad, .crashesNode])
        }
        request.text = order.isRollback ? nil : order.name
        (order.overwrites, order.isAtOnce) = (chance(80), order.isRollback || chance(25))
        order.confirmSeconds = chance(35) ? number(2...8) : 0
        record(
            "#\(request.id): \(order.name), flaw \(flaws[order.name].map { "\($0)" } ?? "none"), confirm \(order.confirmSeconds) s"
        )
        step(node, .start(request.id, OperatorRequest.apply(order).procedure(id: request.id, drain: .zero)))
    }

    func applyLastChange() -> ModelRequest {
        let request = begin(.apply, on: pick(nodes.filter(\.isUp)))
        var order = order(for: request)
        (order.overwrites, order.isAtOnce, request.text) = (true, chance(80), order.name)
        step(request.node, .start(request.id, ApplyProcedure(id: request.id, order)))
        return request
    }

    /// The order's name stands for its configuration.
    private func order(for request: ModelRequest) -> ChangeOrder {
        var order = ChangeOrder(name: "text \(request.id)", from: "operator \(request.id)")
        if case .rollback = request.kind { order.isRollback = true }
        if case .plan = request.kind { order.isPlan = true }
        return order
    }

    private func confirm(on node: ModelNode) {
        guard let editor = try? LogEditor(confirming: node.view), let number = node.view.unconfirmed?.number else {
            return
        }
        step(node, .start(begin(.confirm(revision: number), on: node).id, editor))
    }

    private func cancel(on node: ModelNode) {
        guard node.isUp, let editor = try? LogEditor(cancelling: node.view, from: "an operator") else { return }
        let kind: ModelRequest.Kind =
            node.view.pending.map { .cancel(change: $0.id) } ?? .undo(revision: node.view.unconfirmed?.number ?? 0)
        step(node, .start(begin(kind, on: node).id, editor))
    }

    private func restart(_ target: ModelNode, from node: ModelNode) {
        let id = begin(.restart, on: node).id
        step(node, .start(id, RestartProcedure(id: id, node: target.name, wantsCanary: chance(60), drain: .seconds(1))))
    }

    private func begin(_ kind: ModelRequest.Kind, on node: ModelNode) -> ModelRequest {
        let request = ModelRequest(id: UInt64(requests.count + 1), kind, on: node, atMs: nowMs)
        requests.append(request)
        record("#\(request.id) on \(node.name): \(kind)")
        return request
    }

    func finish(_ id: UInt64, with outcome: ChangeOutcome, on node: ModelNode) {
        record("#\(id) on \(node.name) ends as \(outcome.result): \(outcome.text)")
        guard let request = request(id) else { return }
        require(request.outcome == nil, "#\(id) got a second outcome")
        (request.outcome, request.endedAtMs) = (outcome, nowMs)
        checkRollout(of: request, outcome)
        count("\("\(request.kind)".prefix { $0 != "(" }) \(outcome.result)")
        if let canary = outcome.canary { count("canary \(canary.name)") }
    }
}
