// TestBalancer: a balancer with shared tables of its own, and requests in flight that a test sets.

import Synchronization

@testable import Proxy

/// Keeps the tables alive, as a data plane does.
private let tables = Mutex<[BalancingTable]>([])

extension Balancer {
    init(_ balance: Balance, seed: UInt64 = 0) {
        let table = BalancingTable(ConcurrencyTable(workers: 1))
        tables.withLock { $0.append(table) }
        self.init(balance, backend: 0, shared: table.shared, seed: seed)
    }

    /// Starts requests on a server, or ends them.
    func count(_ slot: Int, _ change: Int) {
        for _ in 0..<abs(change) {
            if change > 0 { shared.concurrency.add(.server(slot)) } else { shared.concurrency.release(.server(slot)) }
        }
    }

    var loads: [Int] { candidates.indices.map(load) }
}
