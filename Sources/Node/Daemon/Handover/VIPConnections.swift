// VIPConnections: whether the kernel has TCP connections at the VIPs. The proxy's count can't tell: it includes clients
// of this node's own address, and lacks other programs' clients.

import Gossip
import NodeNetlink
import NodeSupport

struct VIPConnections {
    /// An older result says nothing about the present.
    private static let validity = Duration.milliseconds(500)

    private let table: any ConnectionTable
    private let dataPlane: any DataPlaneDriver
    private let task: BackgroundTask<Bool>
    private var startedAt = Instant(nanoseconds: 0)

    init(_ drivers: Drivers) {
        (table, dataPlane) = (drivers.connections, drivers.dataPlane)
        task = BackgroundTask("vip connections", on: drivers.tasks)
    }

    /// True when a recent query found no connection. Otherwise starts the next query when it is due.
    /// - Parameter countingLocal: connections of this machine's own programs, and of the owner's, count too.
    mutating func areAbsent(countingLocal: Bool, _ view: NodeView) -> Bool {
        let age = startedAt.duration(to: view.now)
        if task.take() == true, age < Self.validity { return true }
        if task.isPending || age < (dataPlane.connections == 0 ? .milliseconds(500) : .seconds(2)) { return false }
        startedAt = view.now
        let owner = view.owner.flatMap { view.configuration.nodes[$0.index].gossipAddress }
        task.start { [table, scope = view.connectionScope] in
            countingLocal ? table.isEmpty(in: scope) : !table.hasOutsideClient(in: scope, owner: owner)
        }
        return false
    }
}

extension NodeView {
    var connectionScope: ConnectionScope {
        let frontends = configuration.frontends.filter { $0.isForwardedByKernel && !$0.isUDP }
        let addresses = frontends.flatMap { frontend in frontend.hosts(among: vips.hosts).map { $0.at(frontend.port) } }
        return ConnectionScope(vips: vips.hosts, kernelFrontends: Set(addresses))
    }
}
