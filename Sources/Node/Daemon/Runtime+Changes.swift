// Runtime+Changes: the shell around `ChangeMachine`. It feeds the machine with operators' requests and the results of
// jobs, and hands its effects to `Changes`, which runs them on other threads. Control thread.

import Gossip
import NodeAdminAPI
import NodeConfiguration
import NodeRollout
import NodeStatus
import NodeSupport
import Proxy

/// The control thread's state of configuration changes.
struct ChangeControl {
    var machine = ChangeMachine()
    /// The machine's input as of the last `tellChanges`.
    var view = ChangeView()
    /// The gossip keys that `view.log` was unsealed with.
    var keys: [[UInt8]] = []
    /// The machine hasn't seen this view yet.
    var needsTick = true
    /// Procedures that are cancelled when their client disconnects.
    var clients: [UInt64: AdminTicket] = [:]
    var expiredRevision: Int?
    var restartAt: Instant?
    var rates = TrafficRates()
    /// Detects replays of the other nodes' requests.
    var replays = ReplayWindow(capacity: 65_536)

    var deadline: Instant? { earlier(machine.deadline, restartAt) }
}

extension Runtime {
    /// The response to `triad restart` has to leave before the node stops.
    private static var restartDelay: Duration { .milliseconds(300) }

    /// Begins to follow the cluster's revisions.
    func followChanges(now: Instant) {
        tellChanges(now: now)
        do throws(SystemError) {
            _ = try BackgroundThread(name: "changes") { [changes] in
                var follower = RevisionFollower(changes)
                follower.run()
            }
        } catch {
            log.log(.error, "this node can't follow configuration changes: \(error)")
        }
    }

    /// Refreshes the state that the machine and the other threads see. Called after a change and once a second.
    func tellChanges(now: Instant) {
        updateView(now: now)
        let (view, wantsChecks) = (changeControl.view, changes.wantsChecks)
        changes.update(
            NodeSnapshot(
                configuration: configuration, candidate: canary.candidate?.configuration, node: view.node, me: me,
                boot: view.boot, peers: view.peers, log: view.log,
                admissions: core.table.documents[Admissions.document], documentKeys: changeControl.keys,
                hasQuorum: view.hasQuorum, readings: reloading.count, refusal: reloading.problem,
                checks: wantsChecks ? scout.views : nil, table: wantsChecks ? core.table : nil,
                answers: wantsChecks ? names.answers : [:], ports: ownPorts,
                expiredRevision: changeControl.expiredRevision, rates: changeControl.rates.perMinute,
                nodesWithoutSelections: nodesWithoutSelections))
    }

    private func updateView(now: Instant) {
        let (boots, statuses) = (gossip.knownBoots, core.peerStatus(now: now))
        var view = changeControl.view
        (view.node, view.boot) = (configuration.nodes[me.index].id, boots[me.index])
        view.peers = statuses.map { peer in
            let node = configuration.nodes[peer.member.index]
            return NodeSnapshot.Peer(
                id: node.id, address: SocketAddress(address: node.address, port: node.statusPort),
                isAlive: peer.isAlive, boot: boots[peer.member.index])
        }
        view.peerTimeout = core.configuration.timing.silence
        (view.hasQuorum, view.leads) = (core.hasQuorum(now: now), core.role == .leader)
        view.owner = core.owner(now: now).map { configuration.nodes[$0.index].id }
        let (document, keys) = (core.table.documents[RevisionLog.document], documentKeys)
        if document?.revision ?? 0 != view.version || keys != changeControl.keys {
            (view.log, view.version) = (RevisionLog(document, keys: keys), document?.revision ?? 0)
            (changeControl.keys, page.isStale) = (keys, true)
        }
        view.unready =
            core.wireVersion >= WireVersion.documents
            ? []
            : statuses.filter { core.wireVersion(of: $0.member) ?? 0 < WireVersion.documents }
                .map { configuration.nodes[$0.member.index].id }
        (view.reloads, view.undoneAlone) = (reloading.requested, changes.follower.undoneAlone)
        (view.canServe, view.index) = (unready(now: now) == nil, core.appliedIndex)
        (changeControl.view, changeControl.needsTick) = (view, true)
    }

    /// Once a second.
    func noteTrafficRates(now: Instant) {
        var totals: [Int: TrafficRates.Counts] = [:]
        for member in configuration.members {
            totals[member.index] = overview.metrics.whole(of: member.index).map {
                .init(requests: Int(clamping: $0.metrics[.requests]), connections: Int(clamping: $0.metrics[.accepted]))
            }
        }
        changeControl.rates.note(totals, now: now)
    }

    /// Hands a request to the status port to a thread. Requests that need no admin token are authenticated first.
    func change(_ request: ChangeRequest, _ ticket: AdminTicket, now: Instant) {
        let (changes, joinServer, scout) = (changes, joinServer, scout.process)
        do throws(ChangeProblem) {
            let work: (kind: Changes.Work, run: @Sendable () -> StatusResponse)
            switch request.verb {
            case .question:
                let call = try PeerCall(request.body, changes.snapshot, &changeControl.replays)
                work = (.peer, { changes.respond(to: call) })
            case .join: work = (.join, try joinServer.authenticate(request.body))
            default:
                guard let origin = status.origin(of: ticket) else {
                    throw ChangeProblem(description: "the client has disconnected")
                }
                work = (
                    .admin,
                    {
                        changes.respond(
                            toOperator: request, ticket, from: AdminClient(origin, scout: scout), joinServer)
                    }
                )
            }
            tellChanges(now: now)
            changes.respond(to: ticket, as: work.kind, with: work.run)
        } catch { status.answer(ticket, StatusResponse(error.status, error.description), now: now.nanoseconds) }
    }

    func takeChangeMessages(now: Instant) {
        tellChanges(now: now)
        for message in changes.takeMessages() {
            switch message {
            case .respond(let ticket, let response): status.answer(ticket, response, now: now.nanoseconds)
            case .start(let id, let request, let ticket):
                changeControl.clients[id] = ticket
                let procedure = request.procedure(id: id, changeControl.view, drain: configuration.timeouts.drain)
                feedChanges(.start(id, procedure), now: now)
            case .event(let id, let event): feedChanges(.procedure(id, event), now: now)
            case .peerRequest(let id, let request): changes.reply(to: id, response: respond(to: request, now: now))
            case .reload:
                changes.noteReading(after: reloading.count)
                reloadFile(now: now)
            case .check:
                published.stale = .all
                watchNames()
                tellChanges(now: now)
            case .log(let text, let isError): log.add(.reload, text, level: isError ? .error : .info)
            }
        }
    }

    /// At the end of each turn.
    func settleChanges(now: Instant) {
        for (id, ticket) in changeControl.clients where status.hasDisconnected(ticket) {
            changeControl.clients[id] = nil
            feedChanges(.procedure(id, .cancel(reason: "the command was interrupted")), now: now)
        }
        let isDue = changeControl.machine.deadline.map { now >= $0 } ?? false
        if isDue { updateView(now: now) }
        if changeControl.needsTick || changeControl.view.canary != canaryProgress { feedChanges(.tick, now: now) }
        if let restartAt = changeControl.restartAt, now >= restartAt {
            changeControl.restartAt = nil
            beginRestart(now: now)
        }
    }

    private func feedChanges(_ event: ChangeMachine.Event, now: Instant) {
        (changeControl.view.canary, changeControl.needsTick) = (canaryProgress, false)
        changeControl.machine.step(event, changeControl.view, now: now)
        while let effect = changeControl.machine.nextEffect() {
            switch effect {
            case .procedure(ChangeMachine.ownID, .finish(let outcome)):
                if outcome.status == 503 { log.add(.reload, outcome.text, level: .warning) }
            case .procedure(let id, .finish(let outcome)):
                changeControl.clients[id] = nil
                changes.reply(to: id, outcome: outcome)
            case .procedure(let id, let effect): changes.start(effect, of: id, table: core.table)
            case .canary(let demand): follow(demand, now: now)
            case .expire(let revision):
                changeControl.expiredRevision = revision
                tellChanges(now: now)
            }
        }
    }

    /// The requests that need the control thread's state.
    private func respond(to request: PeerRequest, now: Instant) -> Result<PeerResponse, NodeProblem> {
        switch request {
        case .binary:
            if let problem = addressFact(now: now)?.problems.first {
                return .failure(NodeProblem(description: problem.text))
            }
        case .restart: changeControl.restartAt = now.advanced(by: Self.restartDelay)
        case .standing:
            return .success(
                .standing(.init(problem: unready(now: now) ?? "", version: version, index: core.appliedIndex)))
        case .canaryOffer:
            let (members, obstacle) = canaryTargets(now: now)
            return .success(
                .offer(CanaryOffer(nodes: members.map { configuration.nodes[$0.index].id }, obstacle: obstacle)))
        case .canary(let request):
            feedChanges(.canary(request), now: now)
            return .success(.canary(CanaryReport(state: changeControl.machine.participant.state(for: request))))
        default: break
        }
        return .success(.content([]))
    }

    /// Adds the revisions and the pending change to a status report.
    func reportChanges(in report: inout StatusReport) {
        let (view, revisions) = (changeControl.view, changeControl.view.log ?? RevisionLog())
        report.revision = revisions.number(ofText: configuration.source.hash) ?? 0
        report.revisions = revisions.revisions.map {
            StatusReport.Revision(
                number: $0.number, atMs: $0.atMs, node: $0.node, from: $0.from, note: $0.note, sections: $0.sections,
                files: $0.fileNames, isUnconfirmed: $0.number == view.unconfirmed?.number)
        }
        if let pending = view.pending {
            report.change = StatusReport.Change(
                phase: pending.canary.isEmpty ? .checking : .canary, atMs: pending.atMs, node: pending.node,
                from: pending.from, note: pending.note)
            report.change?.canary = pending.canary.isEmpty ? nil : pending.canary
        } else if let revision = view.unconfirmed {
            report.change = StatusReport.Change(
                phase: .unconfirmed, atMs: revision.atMs, node: revision.node, from: revision.from, note: revision.note)
            report.change?.revision = revision.number
            report.change?.untilMs = revision.atMs +| Int64(revision.confirmSeconds) *| 1_000
        }
    }
}
