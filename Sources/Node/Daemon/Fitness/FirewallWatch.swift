// FirewallWatch: reads the local firewall's rules while a port is in doubt. `nft list ruleset` can take seconds.

import Gossip
import NodeFirewall
import NodeSupport
import Proxy

struct FirewallWatch {
    /// For each blocked port, the cause and the remedy; nil before the first reading, or if the rules can't be read.
    private(set) var causes: [SocketAddress: String]?
    private let table: any ConnectionTable
    private let task: BackgroundTask<[SocketAddress: String]?>
    private var startedAt = Instant(nanoseconds: 0)
    private var nextAt = Instant(nanoseconds: 0)

    init(_ drivers: Drivers) { (table, task) = (drivers.connections, BackgroundTask("firewall", on: drivers.tasks)) }

    /// Starts a reading if one is due.
    mutating func refresh(now: Instant, _ ports: () -> [SocketAddress: LocalFirewall.NeededPort]) {
        guard !task.isPending, now >= nextAt else { return }
        startedAt = now
        task.start { [table, ports = ports()] in table.firewallCauses(ports) }
    }

    mutating func collect(now: Instant) {
        guard let reading = task.take() else { return }
        // A reading that failed doesn't refute the previous one. The pause keeps `nft` below 2% of a CPU.
        causes = reading ?? causes
        nextAt = now.advanced(by: min(.seconds(30), max(.seconds(1), startedAt.duration(to: now) * 50)))
    }

    /// Discards the last reading, which would be out of date at the next incident.
    mutating func forget() {
        (causes, nextAt) = (nil, Instant(nanoseconds: 0))
        task.discard()
    }
}
