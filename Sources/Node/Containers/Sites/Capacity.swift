// Capacity: shares the cluster's limits among the Docker hosts, so that no host can crowd out the others. The host that
// has used the least gets the next turn, for its oldest remaining container. Containers that are gone and guard nothing
// come last. Pure.

import Gossip
import NodeConfiguration
import Proxy

struct Capacity {
    private struct Usage {
        var backends = 0
        var servers = 0
        var routes = 0
        var rules = 0

        /// The greatest fraction of a limit.
        var share: Double {
            max(
                Double(backends) / Double(ConfigurationReader.Bound.backends),
                Double(servers) / Double(Limits.serversMax), Double(routes) / Double(ConfigurationReader.Bound.routes),
                Double(rules) / Double(RequestRule.backendsCountMax))
        }
    }

    private static let excess =
        "the cluster has reached its limit of backends (\(ConfigurationReader.Bound.backends), one for each router), "
        + "servers, routes or rules; stop containers, and `triad containers forget` them"

    private var used = Usage()
    /// The identities of the sites and login services that have a backend.
    private var backends: Set<[String]> = []

    /// Refuses the containers for which the cluster has no room.
    /// - Parameter members: the oldest first.
    static func enforce(on members: [SiteMember], _ file: Configuration) {
        var hosts: [SocketAddress: Capacity] = [:]
        let turns = members.filter { !$0.definitions.isEmpty }.map { member in
            let container = member.container
            let isNeeded = container.isListed || container.labels.isGuarded
            return (
                member: member, share: isNeeded ? hosts[container.host, default: Capacity()].add(member) : .infinity
            )
        }
        var cluster = Capacity()
        // One backend is for `Site.excluded`.
        cluster.used = Usage(
            backends: file.backends.count + 1, servers: file.serverIDs.count,
            routes: file.frontends.map(\.routes.count).max() ?? 0,
            rules: file.backends.reduce(1) { $0 + $1.requestRules.count })
        let surplus = turns.sorted(on: \.share, by: <).map(\.member).filter { cluster.add($0, upTo: 1) > 1 }
        if !surplus.isEmpty { cluster.refuse(surplus, among: members) }
    }

    /// - Returns: the share with this container. If that exceeds `limit`, nothing has changed.
    private mutating func add(_ member: SiteMember, upTo limit: Double = .infinity) -> Double {
        var (usage, added) = (used, [[String]]())
        for definition in member.definitions {
            usage.servers += 1
            usage.routes += definition.router.alternatives.pathCount
            usage.rules += max(1, definition.backend?.requestRules.count ?? 0)
            let identity = member.identity(of: definition)
            if backends.insert(identity).inserted { added.append(identity) }
            for login in definition.logins where backends.insert([login.name]).inserted {
                added.append([login.name])
                usage.servers += login.containers.count
            }
        }
        usage.backends += added.count
        if usage.share <= limit { used = usage } else { backends.subtract(added) }
        return usage.share
    }

    /// The requests of a guarded router without a site would go to the other containers with its host names.
    private func refuse(_ surplus: [SiteMember], among members: [SiteMember]) {
        var guarded: [String: String] = [:]
        for member in surplus {
            for definition in exchange(&member.definitions, with: []) where definition.router.isGuarded {
                if backends.contains(member.identity(of: definition)) {
                    // It takes no room as a refused replica, which closes its site if the others lack its guards.
                    member.definitions.append(.init(router: definition.router, frontends: definition.frontends))
                } else {
                    for name in definition.router.hosts { guarded[name] = member.container.name }
                }
            }
            member.error = member.error ?? LabelError(Self.excess)
        }
        for member in members where member.error == nil {
            member.error = member.container.labels.names.compactMap { guarded[$0] }.first.map {
                LabelError("it would get the guarded requests of \($0), because \(Self.excess)")
            }
        }
    }
}
