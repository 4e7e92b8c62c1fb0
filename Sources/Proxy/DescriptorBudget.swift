// DescriptorBudget: divides the process's file descriptors between the workers and the rest of the node, so that every
// accepted client can be served. Pure.
//
// Without a budget, clients would use up all descriptors. Then no server connection could be opened, the status port
// would not respond, and storage could not write. An eighth of the descriptors, between 64 and 512, is reserved for the
// rest of the node (status, gossip, storage, VIP management). Listeners and published files count against the workers'
// share.
//
// A client needs one descriptor, and a second while a server handles its request. A sixteenth of the workers' share is
// reserved for server connections. If that is not enough, idle clients are closed (Worker+Descriptors).

struct DescriptorBudget: Sendable, Equatable {
    /// The limits per worker on all connections and on client connections.
    let connections: Int
    let clients: Int
    /// The limit on pipes per worker. Each pipe uses two descriptors.
    let pipes: Int

    /// - Parameter descriptors: the process's limit.
    init(descriptors: Int, workers: Int) {
        let kept = min(max(descriptors / 8, 64), 512)
        let share = max(descriptors - kept, 0) / max(workers, 1)
        pipes = min(share / 16, ProxyLimits.pipesMax)
        connections = max(share - 2 * pipes, 2)
        clients = Self.clients(among: connections)
    }

    func applied(to settings: ProxySettings) -> ProxySettings {
        var settings = settings
        let listeners = settings.frontends.count
        settings.limits.connectionsMax = min(settings.limits.connectionsMax, max(clients - listeners, 1))
        settings.limits.descriptorsMax = min(settings.limits.descriptorsMax, max(connections - listeners, 2))
        settings.limits.workerPipesMax = pipes
        return settings
    }

    /// The limits of a worker that gives up some of its descriptors for the open files of published sites.
    static func reserving(_ count: Int, of limits: ProxyLimits) -> ProxyLimits {
        guard count > 0 else { return limits }
        var limits = limits
        limits.descriptorsMax = max(limits.descriptorsMax - count, 2)
        limits.connectionsMax = min(limits.connectionsMax, clients(among: limits.descriptorsMax))
        return limits
    }

    private static func clients(among connections: Int) -> Int { max(connections - max(connections / 16, 1), 1) }
}
