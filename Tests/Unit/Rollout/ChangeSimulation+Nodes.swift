// ChangeSimulation+Nodes: what surrounds a node's `ChangeMachine`: the shell, the follower of the log, the control thread and clients.

import Gossip

@testable import NodeRollout

extension ChangeSimulation {
    /// What is wrong with a configuration.
    enum Flaw {
        /// A node finds it when it examines the configuration.
        case invalid
        /// Only a canary finds these.
        case failsRequests, failsToLoad, crashesNode
    }

    enum Traffic {
        case busy
        /// The owner advises against a canary.
        case quiet
        /// The site is busy, but no client reaches the canary node.
        case undiverted
    }

    final class ModelNode {
        let index: Int
        let name: String
        var isUp = false
        var isLagging = false
        var boot: UInt64 = 0
        var machine = ChangeMachine()
        var view = ChangeView()
        var wakeAtMs: Int?
        var openRequests = 0

        /// The configuration file, and the last revision that the follower wrote to it. Both survive a crash.
        var file = ChangeSimulation.firstText
        var taken = 0
        /// An operator has edited the file since then.
        var isEdited = false
        /// The file's content when it was last loaded.
        var loaded = ChangeSimulation.firstText
        /// The revisions that have been in use.
        var used: Set<Int> = []

        var demand = CanaryDemand()
        /// A canary's configuration, which is in use in place of the file's.
        var candidate: (text: String, id: UInt64)?
        var counts = TrafficStats.Counts()

        init(index: Int) { (self.index, name) = (index, "n\(index + 1)") }

        var running: String { candidate?.text ?? loaded }

        var stats: TrafficStats { TrafficStats(ports: [TrafficStats.Port(number: 80): counts]) }
    }

    // MARK: - Processes

    func start(_ node: ModelNode) {
        if node.isUp { return }
        record("\(node.name) starts")
        var view = blankView
        (node.isUp, node.boot, node.machine, node.wakeAtMs) = (true, node.boot + 1, ChangeMachine(), nil)
        (view.node, view.boot, view.undoneAlone) = (node.name, node.boot, node.view.undoneAlone)
        (view.log, view.version, view.index) = (node.view.log, node.view.version, node.view.index)
        view.peers = nodes.filter { $0 !== node }.map {
            NodeSnapshot.Peer(id: $0.name, isAlive: false, boot: 0)
        }
        (node.view, node.demand, node.counts, node.openRequests) = (view, CanaryDemand(), TrafficStats.Counts(), 0)
        load(node)
        if nowMs == 0 { return after(0) { [self] in observe(node) } }
        step(node, .tick)
        after(number(5...200), on: node) { [self] in follow(node) }
        topologyChanged()
    }

    func crash(_ node: ModelNode, forMs downMs: Int) {
        guard node.isUp else { return }
        record("\(node.name) stops")
        (node.isUp, node.candidate) = (false, nil)
        for request in requests where request.node === node && request.endedAtMs == nil { request.endedAtMs = nowMs }
        topologyChanged()
        after(downMs) { [self] in start(node) }
    }

    /// The node learns the present state of the cluster.
    func observe(_ node: ModelNode) {
        for (index, peer) in nodes.filter({ $0 !== node }).enumerated() {
            node.view.peers[index].isAlive = areLinked(node, peer)
            if areLinked(node, peer) { node.view.peers[index].boot = peer.boot }
        }
        node.view.hasQuorum = reachesMajority(node)
        (node.view.leads, node.view.owner) = (leader === node, leader.flatMap { areLinked(node, $0) ? $0.name : nil })
        step(node, .tick)
        readLog(node)
        if node.demand.split != nil { control(node) }
    }

    // MARK: - The shell

    func step(_ node: ModelNode, _ event: ChangeMachine.Event) {
        node.view.wallMs = Int64(nowMs)
        node.machine.step(event, node.view, now: now)
        while let effect = node.machine.nextEffect() {
            switch effect {
            case .procedure(let id, let effect): carryOut(effect, on: node, for: id)
            case .canary(let demand):
                node.demand = demand
                after(number(1...80), on: node) { [self] in control(node) }
            case .expire(let revision): after(number(5...200), on: node) { [self] in undoAlone(revision, on: node) }
            }
        }
        disturb(percent: 1)
        guard let deadline = node.machine.deadline else { return }
        require(deadline > now, "\(node.name) would spin: its deadline has passed")
        let atMs = Int(deadline.nanoseconds / 1_000_000)
        guard atMs < node.wakeAtMs ?? .max else { return }
        node.wakeAtMs = atMs
        after(atMs - nowMs, on: node) { [self] in
            guard node.wakeAtMs == atMs else { return }
            node.wakeAtMs = nil
            step(node, .tick)
        }
    }

    private func carryOut(_ effect: ProcedureEffect, on node: ModelNode, for id: UInt64) {
        func later(_ event: ProcedureEvent) {
            after(number(1...100), on: node) { [self] in step(node, .procedure(id, event)) }
            disturb(percent: 10)
        }
        switch effect {
        case .request(let peer, let request):
            if request == .restart { self.request(id)?.decidedAtMs = nowMs }
            send(request, from: node, to: self.node(peer), for: id)
        case .forgetPartner: require(false, "only a pair forgets a node")
        case .propose(let order, let log): later(.proposed(propose(order, log, on: node, for: id)))
        case .draft(let order, let proposal, let findings, let log):
            later(.drafted(draft(order, proposal, findings, log, on: node)))
        case .write(let next, let version):
            if next.last?.number != node.view.log?.last?.number, let request = request(id) {
                let decidedAtMs = request.decidedAtMs ?? nowMs
                request.decidedAtMs = decidedAtMs
                require(next.last?.atMs == Int64(decidedAtMs), "the revision of #\(id) lacks the time of its commit")
            }
            write(next, ifVersion: version, from: node, for: id)
            disturb(percent: 15)
        case .writeReversal(var next, let version, let from, _):
            let last = next.last?.number ?? 0
            guard let target = fallback(of: last, in: next) else { return require(false, "nothing to return to") }
            next.add(
                Revision(number: last + 1, text: target.text, node: node.name, from: from, origin: target.textNumber))
            write(next, ifVersion: version, from: node, for: id)
        case .reset: later(.wasReset(problem: !faults.isEmpty && chance(10) ? "not acknowledged" : nil))
        case .finish(let outcome): finish(id, with: outcome, on: node)
        }
    }

    private func fallback(of number: Int, in log: RevisionLog) -> Revision? {
        shellBreakage == .returnsToPreviousRevision ? log[number - 1] : log.confirmed(before: number)
    }

    private func propose(
        _ order: ChangeOrder, _ log: RevisionLog, on node: ModelNode, for id: UInt64
    ) -> Result<Proposal, ChangeError> {
        var proposal = Proposal(
            text: order.name, coordinator: node.name, name: "", known: [log.last?.text ?? node.loaded])
        guard order.isRollback else { return .success(proposal) }
        guard let target = log.former else {
            return .failure(ChangeError(description: "there is no earlier revision"))
        }
        (proposal.text, proposal.rollbackTarget) = (target.text, target.number)
        return .success(proposal)
    }

    private func draft(
        _ order: ChangeOrder, _ proposal: Proposal, _ findings: [String: Examination], _ log: RevisionLog,
        on node: ModelNode
    ) -> Result<ChangeDraft, ChangeError> {
        let hasEdits = findings.values.contains { !$0.ownText.isEmpty }
        if hasEdits, !order.overwrites { return .failure(ChangeError(description: "manual edits would be lost")) }
        if log.last?.text == proposal.text, !hasEdits, findings.values.allSatisfy({ $0.running == proposal.text }) {
            return .success(ChangeDraft())
        }
        var next = log
        if log.last == nil { next.add(Revision(number: 1, text: Self.firstText)) }
        next.add(
            Revision(
                number: (next.last?.number ?? 0) + 1, text: proposal.text, atMs: Int64(nowMs), node: node.name,
                from: order.from, sections: ["backends"], confirmSeconds: order.confirmSeconds,
                origin: proposal.rollbackTarget.flatMap { log[$0]?.textNumber } ?? 0))
        let resets = order.isRollback || nowMs % 4 != 0 ? [] : [Command.establish]
        return .success(ChangeDraft(revision: RevisionDraft(log: next, resets: resets)))
    }

    func respond(to request: PeerRequest, on node: ModelNode, for id: UInt64) -> PeerResponse {
        switch request {
        case .examine(let proposal):
            var found = Examination()
            (found.taken, found.running, found.fileDigest) = (node.taken, node.running, node.file)
            if !(proposal.known + [proposal.text]).contains(node.file) { found.ownText = Array(node.file.utf8) }
            if flaws[proposal.text] == .invalid { found.objection = "it is invalid" }
            self.request(id)?.examiners.insert(node.index)
            disturb(percent: 5)
            return .examination(found)
        case .fileDigest:
            disturb(percent: 5)
            return .text(node.file)
        case .progress: return .progress(Progress(taken: node.taken, running: node.running, problem: ""))
        case .canaryOffer:
            let others = nodes.filter { $0 !== node && areLinked(node, $0) }.map(\.name)
            let skipReason = leader !== node ? "it owns no VIP" : traffic == .quiet ? "there is too little traffic" : ""
            return .offer(CanaryOffer(nodes: others, skipReason: skipReason, stats: node.stats))
        case .canary(let request):
            step(node, .canary(request))
            return .canary(CanaryReport(state: node.machine.participant.state(for: request), stats: node.stats))
        case .restart:
            after(number(5...300), on: node) { [self] in crash(node, forMs: number(100...1_500)) }
            self.request(id)?.hasRestarted = true
            return .content([])
        case .standing: return .standing(PeerResponse.Standing(version: "2", index: node.view.index))
        default: return .text("2")
        }
    }

    // MARK: - The follower

    func follow(_ node: ModelNode) {
        guard let last = node.view.log?.last else { return }
        guard last.number > node.taken || node.view.undoneAlone == last.number && last.isConfirmed else { return }
        record("\(node.name) takes revision \(last.number)")
        (node.taken, node.view.undoneAlone) = (last.number, nil)
        // A revision that repeats the running text is in use before the file is loaded again.
        if node.running == last.text { node.used.insert(last.number) }
        replaceFile(of: node, with: last.text)
    }

    private func undoAlone(_ number: Int, on node: ModelNode) {
        follow(node)
        guard let log = node.view.log, node.view.unconfirmed?.number == number,
            let target = fallback(of: number, in: log)
        else { return }
        record("\(node.name) undoes revision \(number) alone")
        count("a node undoes a revision alone")
        checkReturn(from: number, to: target.text, isAutomatic: true)
        node.view.undoneAlone = number
        replaceFile(of: node, with: target.text)
    }

    private func replaceFile(of node: ModelNode, with text: String) {
        (node.file, node.isEdited) = (text, false)
        after(number(5...150), on: node) { [self] in
            load(node)
            step(node, .tick)
        }
    }

    // MARK: - The control thread

    func load(_ node: ModelNode) {
        node.loaded = node.file
        leaveCanary(node, because: "it loaded its file")
        if node.loaded == node.view.log?[node.taken]?.text { node.used.insert(node.taken) }
    }

    func leaveCanary(_ node: ModelNode, because reason: String) {
        if node.candidate == nil { return }
        (node.candidate, node.view.canary.loading) = (nil, .left(reason))
    }

    /// Takes one step toward the node's `CanaryDemand`.
    private func control(_ node: ModelNode) {
        let (demand, before) = (node.demand, node.view.canary)
        var progress = before
        if progress.session != demand.session?.id {
            (node.candidate, progress) = (nil, CanaryProgress(session: demand.session?.id))
        }
        if let session = demand.session, let text = session.text, demand.split == nil {
            switch (progress.loading, flaws[text]) {
            case (.off, _) where leader === node: progress.loading = .left("it became the leader")
            case (.off, .failsToLoad): progress.loading = .refused("a port is in use")
            case (.off, .crashesNode): return crash(node, forMs: number(100...6_000))
            case (.off, _):
                record("\(node.name) loads the candidate \(text)")
                (node.candidate, progress.loading) = ((text, session.id), .checking)
                after(number(10...400), on: node) { [self] in control(node) }
            case (.checking, _): progress.loading = .ready
            default: break
            }
        }
        if !demand.accepts {
            progress.accepting = .off
        } else if progress.accepting == .off || progress.accepting == .on {
            progress.accepting = leader === node ? .failed("it became the leader") : .on
        }
        if let target = demand.split.map({ self.node($0.node) }),
            progress.splitting == .off || progress.splitting == .on
        {
            let works = leader === node && areLinked(node, target) && target.view.canary.accepting == .on
            progress.splitting = works ? .on : .failed("it can't divert clients to \(target.name)")
        }
        guard progress != before else { return }
        node.view.canary = progress
        step(node, .tick)
        disturb(percent: 5)
        if let leader, leader !== node, leader.demand.split != nil {
            after(number(100...1_000), on: leader) { [self] in control(leader) }
        }
    }

    // MARK: - Clients

    /// One request in five milliseconds goes to the canary node, and nineteen go to the owner.
    func serveClients(forMs spanMs: Int) {
        guard let owner = leader, owner.view.canary.splitting == .on else { return }
        let requests = (nowMs + spanMs) / 5 - nowMs / 5
        func serve(_ requests: Int, on node: ModelNode) {
            node.counts.requests += requests
            if flaws[node.running] == .failsRequests { node.counts.failed += requests }
        }
        serve(19 * requests, on: owner)
        guard traffic == .busy, let session = owner.demand.session,
            let target = owner.demand.split.map({ node($0.node) }),
            areLinked(owner, target), target.view.canary.accepting == .on
        else { return }
        serve(requests, on: target)
        guard let change = request(session.id), target.candidate?.id ?? session.id == session.id else { return }
        if change.text == nil || target.candidate != nil { change.canaryRequests += requests }
        if flaws[owner.running] == .failsRequests { change.hadBrokenBaseline = true }
    }
}
