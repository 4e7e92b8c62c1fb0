// Comparison+Settings: the parts of a plan that no single request shows: limits per source, the state of servers,
// unused listeners.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

extension Comparison {
    /// With fewer observations of a client, its weights say too little about its rate.
    private static let hitsForEstimate = 16

    /// The clients of one node whose average rate exceeds a new limit; one change for each frontend and kind of limit.
    func rateLimitChanges(in sample: TrafficSample, total: Double) -> [Plan.Change] {
        new.dryRun.settings.frontends.enumerated().flatMap { index, frontend -> [Plan.Change] in
            let isRuled = new.dryRun.settings.rules(behind: frontend).contains { $0.rateLimit != nil }
            guard frontend.sources != nil || isRuled else { return [] }
            let entries = sample.entries.filter { $0.weight > 0 && new.dryRun.frontend(at: $0.request.local) == index }
            let traced = entries.map { (entry: $0, trace: new.dryRun.run($0.request) { _ in true }) }
            let byClient = Dictionary(grouping: traced, by: \.trace.client).mapValues { $0.map(\.entry) }
            let byPeer = Dictionary(
                grouping: entries.filter { $0.request.traits.contains(.opensConnection) }, by: \.request.peer
            ).filter { peer, _ in !frontend.trustedProxies.contains { $0.contains(peer) } }
            var changes = [
                change(byClient, frontend, "request", "get 429 because of perSource.requestRate", total) {
                    perSource($0, $1, \.requestRate, frontend)
                },
                change(byPeer, frontend, "connection", "be closed because of perSource.connectionRate", total) {
                    perSource($0, $1, \.connectionRate, frontend)
                },
            ]
            for (number, rule) in frontend.requestRules.enumerated() {
                guard let limit = rule.rateLimit, limit.header == nil else { continue }
                let counted = Dictionary(
                    grouping: traced.filter { $0.trace.checkpoints.contains(number) }, by: \.trace.client)
                let effect = "get 429 because of the rateLimit of rule \(number + 1)"
                changes.append(
                    change(counted.mapValues { $0.map(\.entry) }, frontend, "request", effect, total) { _, example in
                        (formerRates(for: example), limit.rate)
                    })
            }
            let checked = traced.flatMap { one in one.trace.backendCheckpoints.map { (rule: $0, one: one) } }
            for hits in Dictionary(grouping: checked, by: { [$0.one.trace.backend, $0.rule] }).values {
                let (number, trace) = (hits[0].rule, hits[0].one.trace)
                guard let limit = new.backendRules(trace)[number].rateLimit, limit.header == nil else { continue }
                let counted = Dictionary(grouping: hits.map(\.one), by: \.trace.client).mapValues { $0.map(\.entry) }
                let effect = "get 429 because of the rateLimit of \(new.backendRule(number, trace))"
                changes.append(
                    change(counted, frontend, "request", effect, total) { (formerRates(for: $1), limit.rate) })
            }
            return changes.compactMap(\.self)
        }
    }

    /// The rates that limit a client today, and the one that would.
    private typealias Rates = (old: [SourceRate], new: SourceRate?)

    private func perSource(
        _ client: SocketAddress, _ example: SampledRequest, _ rate: KeyPath<SourceLimits, SourceRate?>,
        _ frontend: FrontendSettings
    ) -> Rates {
        let former = old.dryRun.frontend(at: example.local).flatMap { old.dryRun.settings.frontends[$0].sources }
        let rates = [former, frontend.sources].map { limits in
            limits?.exempt.contains { $0.contains(client) } == false ? limits?[keyPath: rate] : nil
        }
        return (rates[0].map { [$0] } ?? [], rates[1])
    }

    /// The rates of the present rules that count this request by its source.
    private func formerRates(for request: SampledRequest) -> [SourceRate] {
        let trace = old.dryRun.run(request) { _ in true }
        return old.checkpoints(trace).compactMap(\.rateLimit).filter { $0.header == nil }.map(\.rate)
    }

    private func change(
        _ clients: [SocketAddress: [SampleEntry]], _ frontend: FrontendSettings, _ noun: String, _ effect: String,
        _ total: Double, rates: (_ client: SocketAddress, _ example: SampledRequest) -> Rates
    ) -> Plan.Change? {
        let excesses = clients.compactMap {
            client, entries -> (count: Int, client: SocketAddress, example: SampledRequest)? in
            guard let example = entries.first?.request else { return nil }
            let hits = entries.reduce(0) { $0 + $1.hits }
            let count = hits < Self.hitsForEstimate ? hits : entries.reduce(0) { $0 + $1.weight }
            let spanMs = (entries.map(\.lastMs).max() ?? 0) -| (entries.map(\.firstMs).min() ?? 0)
            func excess(_ rate: SourceRate) -> Int { max(0, count - rate.eventsMax(inMs: spanMs)) }
            let (former, rate) = rates(client, example)
            let added = (rate.map(excess) ?? 0) - (former.map(excess).max() ?? 0)
            return added > 0 ? (added, client, example) : nil
        }
        guard let largest = excesses.max(by: { $0.count < $1.count }) else { return nil }
        let count = excesses.reduce(0) { $0 + $1.count }
        let text =
            "about \(Plan.counted(count, noun)) to port \(frontend.address.port) would \(effect) (from \(largest.client.host))"
        return Plan.Change(
            kind: .rateLimited, text: text, share: min(1, Double(count) / total), isDisruptive: true,
            example: largest.example)
    }

    /// The VIPs and ports that would go although the samples have no traffic for them.
    func unusedListenerChanges(_ used: Set<SocketAddress>) -> [Plan.Change] {
        let (hosts, ports) = (Set(used.map(\.host)), Set(used.map(\.port)))
        let vips = Set(old.configuration.vips.map(\.host)).subtracting(new.configuration.vips.map(\.host))
        let closed = Set(old.configuration.frontends.filter { !$0.isForwardedByKernel }.map(\.port))
            .subtracting(new.configuration.frontends.filter { !$0.isUDP }.map(\.port))
        let tcp = Set(old.configuration.frontends.filter { $0.mode == .tcp }.map(\.port))
        let ofKernel = kernelChanges
        return ofKernel
            + (ofKernel.contains { $0.kind == .vipRemoved } ? [] : vips.subtracting(hosts).sorted()).map {
                // Without frontends, the VIP's clients use services that Triad doesn't see.
                let isFloating = old.configuration.frontends.isEmpty
                let detail =
                    isFloating ? "its clients would lose their connections" : "the sample has no traffic for it"
                return Plan.Change(kind: .vipRemoved, text: "VIP \($0) would go; \(detail)", isDisruptive: isFloating)
            }
            + closed.subtracting(ports).sorted().map {
                let isTCP = tcp.contains($0)
                let risk = isTCP ? ", but its TCP clients may connect only rarely" : ""
                let text = "port \($0) would close; the sample has no traffic for it\(risk)"
                return Plan.Change(kind: .portClosed, text: text, isDisruptive: isTCP, isCertain: !isTCP)
            }
    }

    /// The samples have no flows of the kernel, so every port that it would stop forwarding counts as used. So does every VIP,
    /// because it may be the source address toward the servers.
    private var kernelChanges: [Plan.Change] {
        guard old.configuration.frontends.contains(where: \.isForwardedByKernel) else { return [] }
        let kept = keptVIPs
        func ports(_ configuration: Configuration) -> Set<String> {
            Set(
                configuration.frontends.filter(\.isForwardedByKernel).flatMap { frontend in
                    frontend.hosts(among: kept).map { "\(frontend.isUDP ? "UDP" : "TCP") \($0.at(frontend.port))" }
                })
        }
        let closed = ports(old.configuration).subtracting(ports(new.configuration)).sorted().map {
            Plan.Change(
                kind: .portClosed, text: "the kernel would stop forwarding \($0), and end its open flows",
                isDisruptive: true)
        }
        return closed
            + removedVIPs.map {
                let text = "VIP \($0.host) would go; connections that the kernel forwards to or from it would hang"
                return Plan.Change(kind: .vipRemoved, text: text, isDisruptive: true)
            }
    }

    /// Without an admin token, the operator couldn't roll the change back.
    var adminChanges: [Plan.Change] {
        let (before, after) = (old.configuration.status.token, new.configuration.status.token)
        guard before != after, before != nil else { return [] }
        let text =
            after == nil
            ? "the nodes would have no admin token, and would refuse `triad rollback` and all other changes (status.tokenFile)"
            : "the admin token would change (status.tokenFile)"
        return [Plan.Change(kind: .adminToken, text: text, isDisruptive: after == nil)]
    }

    /// No client notices this, but `triad rollback` can't undo it.
    var requestLogChanges: [Plan.Change] {
        let before = old.configuration.log
        let after = new.configuration.log
        guard before.keepsRequests, let kept = before.keep else { return [] }
        let text: String
        if !after.keepsRequests || after.keep == nil {
            text = "the failed requests that are saved on disk would be deleted"
        } else if let keep = after.keep, keep < kept {
            text = "saved requests that are older than the new log.keep would be deleted"
        } else {
            return []
        }
        return [Plan.Change(kind: .setting, text: text)]
    }

    /// The nodes that would join or leave the cluster.
    var memberChanges: [Plan.Change] {
        let (before, after) = (Set(old.configuration.nodes.map(\.id)), Set(new.configuration.nodes.map(\.id)))
        // The configuration in use has an empty entry for each free member index.
        let (leaving, joining) = (before.subtracting(after).subtracting([""]), after.subtracting(before))
        let alone =
            switch after.count {
            case 1: ", so the VIP would have no standby node"
            case 2: ", which leaves a pair: a split network could give the VIP two owners, and changes need both nodes"
            default: ""
            }
        var changes: [Plan.Change] = []
        if !leaving.isEmpty {
            let text = "\(leaving.sorted().listed) would leave the cluster\(alone)"
            changes.append(Plan.Change(kind: .members, text: text, isDisruptive: true, isCritical: true))
        }
        if !joining.isEmpty {
            changes.append(Plan.Change(kind: .members, text: "\(joining.sorted().listed) would join the cluster"))
        }
        return changes
    }

    /// A server that takes the place of one with another id.
    private struct Heir {
        let id: ServerID
        let admin: AdminState
        let weight: Int
    }

    /// A plan resolves no names, so a new server with a host name is in no `ServerList`.
    private func heirByHostName(of record: ServerRecord, _ table: BackendTable?) -> Heir? {
        let former = old.configuration.backends.first { $0.name == record.id.backend }
        guard record.origin != .operator, let name = former?.hostName(of: record.id) else { return nil }
        for backend in new.configuration.backends {
            let entry = backend.servers.first { $0.hostName == name }
            let isDiscovered = backend.discovery == name && !old.servers.names.contains(backend.name)
            let id = ServerID(backend: backend.name, server: entry?.id ?? record.id.server)
            guard entry != nil || isDiscovered, old.servers.position(of: id) == nil else { continue }
            return Heir(id: id, admin: table?[id]?.admin ?? .ready, weight: table?[id]?.weight ?? entry?.weight ?? 1)
        }
        return nil
    }

    /// The run-time state of a server belongs to its name. A server that keeps its address under another name loses
    /// that state, which needs consent if it puts the server back in service.
    func serverChanges(_ table: BackendTable?) -> [Plan.Change] {
        let fresh = new.servers.backends.joined().filter { old.servers.position(of: $0.id) == nil }
        let heirs = fresh.map { Heir(id: $0.id, admin: $0.admin, weight: $0.weight) }
        let byAddress = Dictionary(zip(fresh.map(\.address), heirs)) { first, _ in first }
        let byName = Dictionary(heirs.map { ($0.id.server, $0) }) { first, _ in first }
        let (oldNames, newNames) = (Set(old.servers.names), Set(new.servers.names))
        let kept = Set(new.configuration.serverIDs)
        let files = Dictionary(
            zip(old.configuration.serverIDs, old.configuration.backends.flatMap(\.servers)), uniquingKeysWith: { $1 })
        return (table?.records ?? []).compactMap { record in
            let id = record.id
            let hasBackend = newNames.contains(id.backend)
            guard oldNames.contains(id.backend), !kept.contains(id), new.servers.position(of: id) == nil else {
                return nil
            }
            let address = record.address.flatMap { SocketAddress($0) } ?? files[id]?.address
            let sameServer = address.flatMap { byAddress[$0] } ?? heirByHostName(of: record, table)
            guard let heir = sameServer ?? (hasBackend ? nil : byName[id.server]) else {
                guard record.origin == .operator, !hasBackend else { return nil }
                let text = "server \(id), which was added at run time, would go with its backend"
                return Plan.Change(kind: .serverState, text: text)
            }
            let loss: String
            if record.isRemoved {
                loss = "was removed at run time and returns"
            } else if record.admin != .ready, heir.admin == .ready {
                loss = record.admin == .maint ? "leaves maintenance" : "stops draining"
            } else if let weight = record.weight, weight != heir.weight {
                loss = "loses its run-time weight of \(weight)"
            } else {
                return nil
            }
            let renamed = heir.id.backend == id.backend ? "it" : "its backend"
            let isInService = old.servers.backends.joined().contains {
                $0.id.backend == id.backend && $0.address == address && $0.isEligible
            }
            // A new entry in the same backend is the way to bring a removed server back.
            let isRelisted = record.isRemoved && heir.id.backend == id.backend
            let wouldServe = sameServer != nil && heir.admin == .ready && heir.weight > 0
            return Plan.Change(
                kind: .serverState, text: "server \(id) \(loss), because \(renamed) is renamed (\(heir.id))",
                isDisruptive: wouldServe && !isInService && !isRelisted)
        }
    }

    /// The backends with `balance: "single"` whose connections would be reset.
    func selectionChanges(_ table: BackendTable?) -> [Plan.Change] {
        new.servers.singleBackends.compactMap { backend in
            guard let former = old.configuration.backends.first(where: { $0.name == backend.name }) else {
                let renamed = table?.selections.records.first { record in
                    backend.servers.contains { $0.address == record.server.address }
                        && !new.configuration.backends.contains { $0.name == record.backend }
                }
                return renamed.map {
                    let text = "backend \($0.backend) would become \(backend.name), and its connections would be reset"
                    return Plan.Change(kind: .serverState, text: text, isDisruptive: true)
                }
            }
            if former.balance != .single {
                let text = "backend \(backend.name) would use one server, and connections to the others would be reset"
                return Plan.Change(kind: .serverState, text: text, isDisruptive: true)
            }
            guard let selected = table?.selections[backend.name] else { return nil }
            let kept = backend.servers.first { $0.name == selected.name && $0.address == selected.address }
            if let kept, kept.weight > 0 || former.servers.contains(where: { $0.id == kept.name && $0.weight == 0 }) {
                return nil
            }
            let text =
                "backend \(backend.name) would stop using its selected server \(selected.name) at \(selected.address), "
                + "whose connections would be reset"
            return Plan.Change(kind: .serverState, text: text, isDisruptive: true)
        }
    }

    /// Notes on effects that the plan can't predict.
    var notes: [String] {
        var notes = new.dryRun.settings.frontends.filter { frontend in
            let former = old.dryRun.frontend(at: frontend.address).map { old.dryRun.settings.frontends[$0] }
            return frontend.sources != nil && frontend.sources != former?.sources
        }.map {
            "perSource changes on port \($0.address.port). The sample shows average rates, but no bursts or concurrent connections."
        }
        for frontend in new.dryRun.settings.frontends {
            let former = old.dryRun.frontend(at: frontend.address).map {
                old.dryRun.settings.rules(behind: old.dryRun.settings.frontends[$0])
            }
            let limits = new.dryRun.settings.rules(behind: frontend).compactMap(\.rateLimit)
            guard !limits.isEmpty, limits != former?.compactMap(\.rateLimit) else { continue }
            notes.append(
                "A rateLimit changes on port \(frontend.address.port). The sample shows average rates by address, but no bursts or rates by header."
            )
        }
        if (old.configuration.frontends + new.configuration.frontends).contains(where: \.isForwardedByKernel) {
            notes.append("The sample doesn't include the flows that the kernel forwards.")
        }
        if !undecidable.isEmpty {
            var named: Set<String> = []
            let values = undecidable.sorted().filter { named.insert($0.lowercased()).inserted }
            notes.append(
                "The sample doesn't keep \(values.listed), so headerMatches may match differently.")
        }
        if missesFields {
            notes.append(
                "Some requests were too long for the sample. Rules on their headers or queries may match differently.")
        }
        return notes
    }
}
