// EvacuationRequests: responds to `triad evacuate` and `triad restore`. It proposes grants, and checks once more before
// it says that a machine may go down. `Evacuations` does the rest, whether or not the command still runs.
//
// The phases of one call. The command's first call asks for a grant, and its later calls follow that grant.
//
//                 no grant yet, and it is safe              committed
//   reviewing ─────────────────────────────────▶ granting ─────────────▶ responds "draining"
//     │  │        a hazard for the whole call               committed
//     │  └─────────────────────────────────────▶ withdrawing ──────────▶ responds "refused"
//     ▼
//   responds "refused", "safe" (a dry run), "draining", "out", "restored", or 503 without a quorum
//
// A refused proposal returns to `reviewing` during the first three `holdTime`s, and responds "refused" after that. An
// unacknowledged one responds 503.

import Gossip
import NodeAdminAPI
import NodeConfiguration
import NodeStatus
import NodeSupport
import Proxy

final class EvacuationRequests: Component {
    /// How long a request waits for a sign of life from each node, or for the end of the drain.
    private static let holdTime = Duration.seconds(2)
    private static let interval = Duration.milliseconds(100)
    /// A datagram that arrives within this time may have been sent before the request.
    private static let transitTime = Duration.milliseconds(50)
    private static let reasonsMax = 8

    private enum Phase: Equatable {
        case reviewing, granting
        case withdrawing(response: String)
    }

    private struct Call {
        let ticket: AdminTicket
        let request: EvacuationRequest
        /// The record that a grant would write.
        var record: Evacuation
        let arrivedAt: Instant
        var phase = Phase.reviewing
        /// The machine was dispensable at some time during the call, so a hazard may be a brief one.
        var wasSafe = false
    }

    private let scout: any ScoutDriver
    /// By grant, from the end of its drain.
    private var rechecks: [UInt64: Recheck] = [:]
    private var calls: [Call] = []
    private var reviewAt = Instant(nanoseconds: 0)

    init(_ scout: any ScoutDriver) { self.scout = scout }

    override func deadline(now: Instant) -> Instant? { calls.isEmpty ? nil : reviewAt }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .request(.evacuate(let request), let ticket):
            guard let record = find(request.machine, ticket, view) else { return }
            let backends = view.servers.list.names
            if request.grant == nil,
                let unknown = request.accepted.first(where: { $0.last != "*" && !backends.contains($0) })
            {
                return respond(ticket, 404, "there is no backend \(unknown) to accept; `triad status` lists them")
            }
            calls.append(Call(ticket: ticket, request: request, record: record, arrivedAt: view.now))
        case .request(.restore(let machine), let ticket):
            if let record = find(machine, ticket, view) { restore(record, ticket, view) }
        case .decided(.request(let ticket), let outcome):
            calls = calls.compactMap { $0.ticket == ticket ? resume($0, after: outcome, view) : $0 }
        case .core(.tableChanged):
            rechecks = rechecks.filter { grant, _ in view.table.evacuations.records.contains { $0.grant == grant }
            }
        case .tick where !calls.isEmpty && view.now >= reviewAt:
            reviewAt = view.now.advanced(by: Self.interval)
            calls = calls.compactMap { $0.phase == .reviewing ? review($0, view) : $0 }
        default: break
        }
    }

    /// The machine's record, or a new one. Responds if the machine is unknown or outside the token's scope.
    private func find(_ machine: String, _ ticket: AdminTicket, _ view: NodeView) -> Evacuation? {
        let fresh = view.servers.list.machines.evacuation(of: machine)
        let table = view.table.evacuations
        let agreed = table[machine] ?? table.records.first { !$0.address.isEmpty && $0.address == fresh.address }
        let record = agreed ?? fresh
        let (contents, address) = (MachineContents(record, view), SocketAddress(address: record.address, port: 0))
        let hosts = address.map { [$0] } ?? Array(contents.hosts)
        if let scope = ticket.scope, hosts.isEmpty || !hosts.allSatisfy(scope.covers) {
            respond(ticket, 403, "the token \(scope.name) isn't valid for \(machine); see its entry in status.tokens")
        } else if agreed == nil, contents.isUnknown {
            let text =
                "no node or server is on \(machine); give a server's IP address, or one of the nodes \(view.configuration.memberNames)"
                + " (these are ids, not host names: the node at \(view.node.address) is \(view.node.id))"
            // A node that has just started knows only the servers in its file.
            respond(ticket, view.hasQuorum ? 404 : 503, view.hasQuorum ? text : view.lackOfQuorum)
        } else {
            return record
        }
        return nil
    }

    private func restore(_ record: Evacuation, _ ticket: AdminTicket, _ view: NodeView) {
        let (machine, table) = (record.machine, view.table.evacuations)
        guard view.hasQuorum else { return respond(ticket, 503, view.lackOfQuorum) }
        let contents = MachineContents(record, view)
        let hosts = contents.hosts
        let outer = table.records.first {
            $0.machine != machine && !hosts.isEmpty && hosts.isSubset(of: view.servers.list.machines.hosts(of: $0))
        }
        let text = outer.map {
            "\(machine) has no evacuation of its own now, but stays out with \($0.machine); run `triad restore \($0.machine)`"
        }
        // The entry is needed even without a record, because this node may not have applied the grant yet.
        let down =
            contents.nodes.filter { !view.isAlive($0) }.map(view.name)
            + contents.servers.filter { $0.health == .down }.map(\.name)
        let state = down.isEmpty ? "is in service" : "is no longer evacuated; still down: \(down.listed(atMost: 3))"
        announce(
            .propose(
                .evacuation(.restore(machine: machine, token: ticket.scope?.name ?? "")),
                .client(ticket, code: text == nil ? 200 : 409, text: text ?? "\(machine) \(state)")))
    }

    // MARK: Calls. Each function returns nil when the call has its response.

    private func review(_ before: Call, _ view: NodeView) -> Call? {
        var call = before
        let name = call.record.machine
        call.record = view.table.evacuations[name] ?? view.servers.list.machines.evacuation(of: name)
        let age = call.arrivedAt.duration(to: view.now)
        let isDue = age >= max(Self.holdTime, min(view.configuration.gossip.heartbeat * 6, .seconds(8)))
        let hasAppliedGrant = call.request.grant.map { view.core.indexInUse >= $0 } ?? true
        guard view.hasQuorum, hasAppliedGrant else {
            if isDue {
                respond(call.ticket, 503, view.hasQuorum ? "\(view.node.id) is catching up" : view.lackOfQuorum)
            }
            return isDue ? nil : call
        }
        // A node that has just crashed still counts as alive, so each must be heard after the request.
        let heardSinceRequest = view.peers.filter { peer in
            guard peer.isAlive, let silence = peer.lastAlive else { return false }
            return silence < age - Self.transitTime
        }
        let present = heardSinceRequest.map(\.member) + [view.me]
        let unsettled = view.members.filter {
            view.isAlive($0) && !(present.contains($0) && hasCurrentMetrics($0, view))
        }
        guard isDue || unsettled.isEmpty else { return call }
        let machine = MachineContents(call.record, view)
        if let grant = call.request.grant { return follow(call, grant, machine, present, isDue: isDue, view) }
        let hazards = EvacuationSafety(view).hazards(
            without: machine, present: present, accepting: call.request.accepts)
        let reasons = hazards.isEmpty ? [obstacle(to: call, machine, view)].compactMap(\.self) : hazards
        if !reasons.isEmpty { return finish(call, .refused, refusal(call, reasons)) }
        if call.request.isDryRun {
            let parts = machine.nodes.map { "node \(view.name($0))" } + machine.servers.map(\.name)
            let effect = parts.isEmpty ? "" : ": that takes out \(parts.listed(atMost: Self.reasonsMax))"
            return finish(call, .safe, "\(call.record.machine) can be evacuated now\(effect)")
        }
        guard isDue || !present.contains(where: { mayDelayMove($0, view) }) else { return call }
        call.phase = .granting
        return propose(.grant(record(for: call, machine, view), basis: view.table.evacuationBasis), for: call)
    }

    /// Those of a node's previous run would hide that it has just started.
    private func hasCurrentMetrics(_ member: MemberID, _ view: NodeView) -> Bool {
        let isOfCurrentRun =
            member == view.me || view.telemetry.metrics.boot(of: member.index) == view.boots[member.index]
        return isOfCurrentRun && view.freshMetrics(of: member) != nil
    }

    /// A node that has just started can make the next leader wait for the VIP (Ownership.swift).
    private func mayDelayMove(_ member: MemberID, _ view: NodeView) -> Bool {
        let uptime = Duration.milliseconds(view.metrics(of: member)?[.uptimeMs] ?? 0)
        return uptime < view.core.configuration.timing.lease + Timing.addressLifetime
    }

    /// Why a grant has to wait although the cluster could do without the machine.
    private func obstacle(to call: Call, _ machine: MachineContents, _ view: NodeView) -> String? {
        if let member = machine.nodes.first(where: { view.isAlive($0) && view.metrics(of: $0) == nil }) {
            return "\(view.name(member)) has sent no metrics yet"
        }
        for other in view.table.evacuations.records {
            guard let refusal = other.refusal(of: call.ticket.scope?.name ?? ""),
                !machine.hosts.isDisjoint(with: view.servers.list.machines.hosts(of: other))
            else { continue }
            return other.machine == call.record.machine ? refusal : "\(other.machine) is out: \(refusal)"
        }
        return EvacuationSafety(view).change(affecting: machine)
    }

    private func record(for call: Call, _ machine: MachineContents, _ view: NodeView) -> Evacuation {
        var record = call.record
        if !call.request.note.isEmpty { record.note = call.request.note }
        (record.token, record.atMs) = (call.ticket.scope?.name ?? "", view.wallMs)
        record.drainTimeout = call.request.drainTimeout
        record.boots = machine.nodes.compactMap { view.metrics(of: $0)?[.machineBoot] }
        record.isConfigured = machine.isConfigured
        return record
    }

    private func follow(
        _ before: Call, _ grant: UInt64, _ machine: MachineContents, _ present: [MemberID], isDue: Bool,
        _ view: NodeView
    ) -> Call? {
        var call = before
        let name = call.record.machine
        guard let record = view.table.evacuations[name], record.firstGrant <= grant else {
            return finish(call, .restored, "\(name) was restored meanwhile, and must not go down")
        }
        let hazards = EvacuationSafety(view).hazards(
            without: machine, present: present, accepting: call.request.accepts)
        call.wasSafe = call.wasSafe || hazards.isEmpty
        if record.phase == .out, hazards.isEmpty, view.leader.map(machine.nodes.contains) == false,
            EvacuationSafety(view).hazards(
                without: machine, present: present, accepting: call.request.accepts,
                recheck: recheck(record, machine, view)
            ).isEmpty
        {
            rechecks[record.grant] = nil
            let closed = " (\(StatusText.count(record.closed, "connection")) closed at the drain timeout)"
            let next = machine.reportsReboots ? "It returns by itself after a reboot, or with" : "Afterwards run"
            let text =
                "\(name) is out and may go down\(record.closed > 0 ? closed : ""). \(next) `triad restore \(name)`"
            return finish(call, .out, text, grant: grant)
        }
        guard isDue else { return call }
        if call.wasSafe {
            let obstacle = machine.drainObstacle(of: record, view) ?? "the remaining servers to pass a health check"
            return finish(call, .draining, "waiting for \(obstacle)", grant: grant)
        }
        // After a second grant, another command may have been told that the machine may go down.
        guard record.firstGrant == record.grant else { return finish(call, .refused, refusal(call, hazards)) }
        call.phase = .withdrawing(response: refusal(call, hazards, isWithdrawn: true))
        return propose(.end(machine: name, grant: record.grant, reason: "the cluster needs it again"), for: call)
    }

    private func recheck(_ record: Evacuation, _ machine: MachineContents, _ view: NodeView) -> Recheck? {
        if rechecks[record.grant] == nil {
            let affected = Set(machine.servers.map(\.id.backend))
            let remaining = view.servers.list.backends.joined().filter {
                affected.contains($0.id.backend) && $0.isUsable
            }
            rechecks[record.grant] = Recheck(remaining.map(\.name), scout, now: view.now)
        }
        rechecks[record.grant]?.update(scout, now: view.now)
        return rechecks[record.grant]
    }

    private func propose(_ change: EvacuationChange, for call: Call) -> Call {
        announce(.propose(.evacuation(change), .request(call.ticket)))
        return call
    }

    private func resume(_ before: Call, after outcome: Outcome, _ view: NodeView) -> Call? {
        var call = before
        let name = call.record.machine
        call.phase = .reviewing
        switch outcome {
        case .done:
            if case .withdrawing(let response) = before.phase { return finish(call, .refused, response) }
            let note = call.record.note.isEmpty ? "" : " for `\(call.record.note)`"
            let state = call.record.grant > 0 ? "was already evacuated\(note)" : "is being evacuated"
            let response = EvacuationRequest.Result.draining.response(
                "\(name) \(state); `triad restore \(name)` undoes that", grant: view.core.appliedIndex,
                nodes: view.otherMembers.map(view.configuration.statusURL))
            emit(.respond(call.ticket, response))
            return nil
        case .refused where call.arrivedAt.duration(to: view.now) < Self.holdTime * 3: return call
        case .refused(let reason): return finish(call, .refused, refusal(call, [reason]))
        case .unacknowledged(let reason):
            respond(call.ticket, 503, reason)
            return nil
        }
    }

    private func refusal(_ call: Call, _ reasons: [String], isWithdrawn: Bool = false) -> String {
        let name = call.record.machine
        let state =
            isWithdrawn
            ? ". It is back in service"
            : call.record.grant > 0 ? ". It stays evacuated until `triad restore \(name)`" : ""
        return "\(name) must not go down now: " + reasons.abridged(to: Self.reasonsMax).joined(separator: "; ") + state
    }

    private func finish(_ call: Call, _ result: EvacuationRequest.Result, _ text: String, grant: UInt64? = nil) -> Call?
    {
        emit(.respond(call.ticket, result.response(text, grant: grant)))
        return nil
    }
}
