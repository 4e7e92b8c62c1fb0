// RecentClients: the last pinned clients that showed a symptom on one server. Pure.
//
// Unpinned requests are spread over all servers, so a bad URL counts against all alike. A pinned client takes its
// broken page or its slow report to one server, and must count only once.

struct RecentClients: BitwiseCopyable {
    private var clients = SIMD4<UInt32>()

    /// Remembers the client, and returns whether its case counts.
    /// - Parameter client: identifies a pinned client; 0 for an unpinned request, which always counts.
    mutating func insert(_ client: UInt32) -> Bool {
        if client == 0 { return true }
        if any(clients .== client) { return false }
        clients = SIMD4(client, clients[0], clients[1], clients[2])
        return true
    }
}
