// DefaultLimits: scales the defaults that are defined per worker, for a node that runs fewer workers than its machine has
// cores. Pure.
//
// A CPU affinity or quota says nothing about the number of clients, so it must not lower the node's totals.

struct DefaultLimits: Sendable {
    private let workers: Int
    private let cores: Int

    /// - Parameter cores: those of the machine; nil if the operator has chosen the number of workers.
    init(workers: Int, cores: Int?) {
        self.workers = workers
        self.cores = min(max(cores ?? workers, workers), ProxyLimits.workersMax)
    }

    /// The default of `queue` for each worker.
    var queueMax: Int { scaled(BackendRules().queueMax) }

    func applied(to settings: ProxySettings) -> ProxySettings {
        var settings = settings
        settings.limits.nominalWorkers = cores
        if !settings.limits.areConnectionsExplicit {
            settings.limits.connectionsMax = min(scaled(settings.limits.connectionsMax), Self.connectionsMax)
        }
        for index in settings.backends.indices where !settings.backends[index].isQueueExplicit {
            settings.backends[index].rules.queueMax = scaled(settings.backends[index].rules.queueMax)
        }
        return settings
    }

    /// The highest `limits.connections` that a file can have.
    private static var connectionsMax: Int { 1_000_000 }

    private func scaled(_ perWorker: Int) -> Int { (perWorker * cores + workers - 1) / workers }
}
