// Worker+Outliers: outlier detection. A server that fails repeatedly is avoided and checked at once, even if its health
// checks pass.
//
// Consecutive errors are counted across all workers of the node. From the configured threshold on, each error makes the
// node avoid the server for between 250 ms and 4 s (see `Balancer`). Then one request tries the server again, and a
// good response ends the backoff. The worker whose error reaches the threshold tells the control thread, which asks
// every node to check the server now. Only the nodes' agreed health removes the server for longer. For a backend
// without `outlier`, the cost is one comparison.

extension Worker {
    /// Records that a server refused or broke a connection, or timed out.
    /// - Parameter client: as in `RecentClients`.
    mutating func recordError(_ server: Int, client: UInt32) {
        let backend = Int(servers[server].backend)
        if servers[server].isRated {
            adaptive.noteFault(of: server, backend: backend, client: client, &servers[server].pending, nowMs: nowMs)
        }
        if servers[server].isLastResort { adaptive.ratings.noteLastResortFault(server) }
        if backend >= 0, backends[backend].rules.outlierErrors > 0 { countError(server, backend) }
    }

    private mutating func countError(_ server: Int, _ backend: Int) {
        let run = concurrency.failed(server: server)
        guard run >= backends[backend].rules.outlierErrors else { return }
        backends[backend].balancer.failed(server, nowMs: nowMs)
        if run == backends[backend].rules.outlierErrors {
            counters.add(.outlier, slot: server)
            suspicions.post(server, isOutlier: true)
        } else {
            suspect(server)
        }
    }

    /// Records a good response, which resets the server's count of consecutive errors.
    @inline(__always) mutating func recordSuccess(_ server: Int) {
        let backend = Int(servers[server].backend)
        if backend >= 0, backends[backend].rules.outlierErrors > 0, concurrency.failures(server: server) > 0 {
            concurrency.succeeded(server: server)
            backends[backend].balancer.connected(server)
        }
    }

    /// Records the status of a server's final response as an error or a success.
    @inline(__always) mutating func recordStatus(_ server: Int, _ status: Int) {
        let backend = Int(servers[server].backend)
        guard backend >= 0, backends[backend].rules.outlierErrors > 0 else { return }
        if status >= 500, backends[backend].rules.outlier?.countsStatus == true {
            countError(server, backend)
        } else {
            recordSuccess(server)
        }
    }

    /// Records that a server accepted a connection. This does not end the backoff of an outlier.
    @inline(__always) mutating func recordConnected(_ server: Int) {
        let backend = Int(servers[server].backend)
        if backends[backend].rules.outlierErrors > 0,
            concurrency.failures(server: server) >= backends[backend].rules.outlierErrors
        {
            return
        }
        // WHY not through the balancer: the compiler would copy it for each new connection.
        balancing.endBackoff(server)
    }
}
