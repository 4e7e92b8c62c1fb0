// DeployPlanner: checks that a backend can be deployed, and sorts its servers into new, kept and old ones. Pure.
//
// Backup servers take no part: they are usually a maintenance page, and not a version of the application.

package import Gossip
package import NodeConfiguration
import NodeNetlink
import NodeSupport
package import Proxy

package struct DeployPlanner {
    private let configuration: Configuration
    private let index: Int
    private let active: [ActiveServer]
    private let table: BackendTable

    /// - Parameter configuration: with its host names resolved.
    package init(_ configuration: Configuration, backend index: Int, _ servers: ServerList, _ table: BackendTable) {
        self.configuration = configuration
        self.index = index
        active = servers.backends[index]
        self.table = table
    }

    private var backend: Configuration.Backend { configuration.backends[index] }
    private var configured: [Configuration.Server] { backend.servers.filter { !$0.isBackup } }

    /// Why the backend can't be deployed like this.
    package func refusal(_ targets: [SocketAddress], _ options: Deploy.Options) -> String? {
        let name = "backend \(backend.name)"
        if backend.balance == .single {
            return
                "\(name) has balance: \"single\", and a deploy uses two servers at once; use `triad add` and `triad drain`"
        }
        if backend.autoscale != nil {
            return "\(name) has autoscale, which starts and stops its servers; replace them there"
        }
        if backend.isDiscovered { return "\(name) comes from labels; start a new container, then stop the old one" }
        if backend.discovery != nil { return "\(name) has discover, so DNS names its servers; change them there" }
        for frontend in configuration.frontends
        where frontend.connectionBackends.contains(index) || frontend.routes.contains(where: { $0.backend == index }) {
            let bound = frontend.address.flatMap { SocketAddress(address: $0, port: frontend.port) }
            let listeners = targets.filter { $0.port == frontend.port && ($0.isLoopback || configuration.isOwn($0)) }
            guard let target = listeners.first(where: { bound == nil || bound?.unusableKind != nil || bound == $0 })
            else { continue }
            return "\(target) is frontend \(frontend.name), so requests would loop; name the application's own address"
        }
        guard
            let kernel = configuration.frontends.first(where: {
                $0.isForwardedByKernel && $0.connectionBackends.contains(index)
            })
        else { return nil }
        if !options.steps.isEmpty {
            return "the kernel forwards frontend \(kernel.name), and can't move clients in steps; omit --steps"
        }
        let nodes = configuration.nodes.filter { !$0.votesOnly }.compactMap {
            SocketAddress(address: $0.address, port: 0)
        }
        if let target = targets.first(where: { $0.isLoopback || nodes.contains($0.at(0)) }) {
            return "the kernel forwards frontend \(kernel.name), and can't use a server on a node, such as \(target)"
        }
        return active.first { old in !old.isBackup && !targets.contains { $0.isIPv6 == old.address.isIPv6 } }.map {
            "the kernel forwards frontend \(kernel.name), and needs a server of the same address family as \($0.address)"
        }
    }

    package func plan(to targets: [SocketAddress], origin: Deploy.Plan.Origin) -> Deploy.Plan {
        let wanted = Set(targets)
        let regular = active.filter { !$0.isBackup }
        var servers = regular.map {
            Deploy.Server($0.id.server, at: $0.address.description, wanted.contains($0.address) ? .kept : .old)
        }
        var names = Set(active.map(\.id.server))
        // A host name without an address may get one later.
        servers += configured.filter { !names.contains($0.id) && !isRemoved($0.id) }.map { .init($0.id, at: "", .old) }
        names.formUnion(backend.servers.map(\.id))
        var known = Set(regular.map(\.address))
        let removed = configured.filter { isRemoved($0.id) }
        for target in targets where known.insert(target).inserted {
            let listed = removed.first { $0.address == target }
            var name = target.serverID
            while names.contains(name) { name += "_" }
            servers.append(.init(listed?.id ?? name, at: target.description, .new, isConfigured: listed != nil))
        }
        return plan(servers, origin: origin)
    }

    /// The deploy that follows a changed file. Without returning and leaving servers, it only records the file.
    func planToFile(returning: Set<String>, leaving: Set<String>) -> Deploy.Plan {
        let regular = active.filter { !$0.isBackup }
        var servers = configured.filter { returning.contains($0.id) }.map {
            Deploy.Server(
                $0.id, at: $0.address.unusableKind == nil ? $0.address.description : "", .new, isConfigured: true)
        }
        servers += regular.map {
            Deploy.Server($0.id.server, at: $0.address.description, leaving.contains($0.id.server) ? .old : .kept)
        }
        // A host name without an address may get one later.
        servers += unresolved.map { Deploy.Server($0.id, at: "", .kept) }
        let used = Set(servers.map(\.address))
        let rejected = (table.deploys[backend.name]?.rejected ?? []).filter { !used.contains($0) }
        return plan(servers + rejected.map { Deploy.Server("rejected-address", at: $0, .obsolete) }, origin: .file)
    }

    private var unresolved: [Configuration.Server] {
        let listed = Set(active.map { $0.listedID ?? $0.id.server })
        return configured.filter { !listed.contains($0.id) && !isRemoved($0.id) }
    }

    private func isRemoved(_ name: String) -> Bool {
        table[ServerID(backend: backend.name, server: name)]?.isRemoved == true
    }

    private func plan(_ servers: [Deploy.Server], origin: Deploy.Plan.Origin) -> Deploy.Plan {
        let (last, names) = (table.deploys[backend.name], Set(backend.servers.map(\.id)))
        let obsolete = table.records.filter {
            $0.isRemoved && $0.id.backend == backend.name && !names.contains($0.id.server)
        }
        var plan = Deploy.Plan(backend: backend.name, origin: origin)
        (plan.servers, plan.previous, plan.fileDigest) = (servers, last?.previous ?? [], backend.serversDigest)
        plan.overridesBefore = last?.overridesFile == true
        let listedIDs = Dictionary(active.map { ($0.id, $0.listedID ?? $0.id.server) }) { first, _ in first }
        plan.overridesAfter = Set(plan.ids(.new, .kept).map { listedIDs[$0] ?? $0.server }) != Set(configured.map(\.id))
        if !plan.overridesAfter { plan.servers += obsolete.map { .init($0.id.server, at: "", .obsolete) } }
        plan.servers += replaced(before: plan).servers(passedOnFor: backend)
        return plan
    }

    private func replaced(before plan: Deploy.Plan) -> ReplacedServers {
        var replaced = ReplacedServers(after: table.deploys[backend.name])
        let named = configured.filter { $0.hostName != nil && !isRemoved($0.id) }
        replaced.remove(plan.addresses(.old, .kept) + named.map(\.targetText))
        // The plan's own servers have only addresses.
        let leaving = Set(plan.ids(.old).map(\.server))
        if plan.origin != .file { replaced.add(named.filter { leaving.contains($0.id) }.map(\.targetText)) }
        return replaced
    }
}

extension Configuration {
    fileprivate func isOwn(_ address: SocketAddress) -> Bool {
        (nodes.map(\.address) + vips.map(\.host)).contains { SocketAddress(address: $0, port: address.port) == address }
    }
}

extension Configuration.Backend {
    /// Changes with the ids and addresses of the servers that a deploy replaces, but not with their order or settings.
    package var serversDigest: UInt64 {
        let listed = servers.filter { !$0.isBackup && ($0.hostName == nil || $0.hostName != discovery) }
        let lines = listed.map { "\($0.id) \($0.hostName?.description ?? $0.address.description)" }
        return StableHash.of((lines.sorted() + [discovery?.description ?? ""]).joined(separator: "\n").utf8)
    }
}

extension TokenScope {
    /// Why the token may not send clients to this address.
    /// - Parameter isLocal: whether this machine has an address, which the configuration may not name.
    package func refusal(
        ofServer target: SocketAddress, in configuration: Configuration, isLocal: (SocketAddress) -> Bool
    ) -> String? {
        let prefix = "token \(name) may not deploy to \(target)"
        guard networks.contains(where: { $0.contains(target) }) else {
            return "\(prefix): its networks are \(networks.map(\.description).listed(atMost: 5))"
        }
        if target.isLoopback || target.isLinkLocal || Network("169.254.0.0/16")?.contains(target) != false {
            return "\(prefix): loopback and link-local addresses need the admin token"
        }
        let ports =
            configuration.nodes.flatMap { [$0.statusPort, $0.gossipPort] } + configuration.frontends.map(\.port)
        guard ports.contains(target.port), configuration.isOwn(target) || isLocal(target) else { return nil }
        return "\(prefix): that is a port of Triad itself"
    }
}
