// Suspicions: the servers that were recently checked because some node's connection to them failed. Pure.
//
// When a server dies, many connections fail at once on every node. One extra health check is enough.

struct Suspicions: Sendable {
    private static let severalMax = 64
    private static var memory: Duration { .milliseconds(200) }

    private var recent: [(server: ServerID, at: Instant)] = []

    /// - Returns: whether the server has to be probed now.
    mutating func insert(_ server: ServerID, now: Instant) -> Bool {
        recent.removeAll { $0.at.duration(to: now) > Self.memory }
        guard recent.count < Self.severalMax, !recent.contains(where: { $0.server == server }) else { return false }
        recent.append((server, now))
        return true
    }
}
