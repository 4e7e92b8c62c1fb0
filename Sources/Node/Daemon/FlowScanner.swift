// FlowScanner: lists the connections at the VIPs, and reports what changed since the last list.
//
// The kernel walks its whole connection table to answer (sock_diag). So each scan runs on a short-lived thread, and the
// control thread collects the result later.

import Gossip
import NodeNetlink
import Proxy
import Synchronization

final class FlowScanner: Sendable {
    struct Scan: Sendable {
        var changes: [FlowChange]
        var duration: Duration
    }

    /// Only the running scan uses it.
    private let slots = Mutex(FlowSlots())
    private let finished = Mutex<Scan?>(nil)

    /// Call it again only after `take` has returned the result. Without VIPs, the new list is empty.
    /// - Returns: false if no thread could be started.
    func start(_ vips: [SocketAddress]) -> Bool {
        (try? BackgroundThread(name: "flows") { [self] in scan(vips) }) != nil
    }

    /// nil while the scan runs.
    func take() -> Scan? { finished.withLock { $0.take() } }

    private func scan(_ vips: [SocketAddress]) {
        let start = Instant.now
        let found = ConnectionList.records(local: vips, states: ConnectionList.connectedStates, limit: Limits.flowsMax)
        let changes = found.map { flows in slots.withLock { $0.update(to: flows) } }
        let scan = Scan(changes: changes ?? [], duration: start.duration(to: Instant.now))
        finished.withLock { $0 = scan }
    }
}
