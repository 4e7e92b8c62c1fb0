// DueVerdicts: the servers whose agreed health the leader must re-evaluate. Pure.
//
// Agreed health depends on the server's views, its record and the set of live members. So a change to one server marks
// only that server, which avoids scanning thousands of others.
// A pass over all servers takes several steps on a large site, so that no step delays a heartbeat.

struct DueVerdicts: Sendable {
    /// The servers that one step of the member evaluates.
    static let perStepMax = 512
    /// The verdicts that one step appends, and the pause after that many. Faster, the control threads would starve the
    /// workers, and a follower would fall behind the log.
    static let batchMax = 64
    static let batchInterval = Duration.milliseconds(50)
    private static let severalMax = 4_096

    var pausedUntil: Instant?
    /// Sorted in descending order.
    private var several: [ServerID] = []
    /// The pass over all servers: its position in their list, and the servers that it has visited since `insertAll`.
    private var pass: (position: Int, visited: Int)?

    var isEmpty: Bool { pass == nil && several.isEmpty }
    /// The end of a pause that keeps servers waiting.
    var deadline: Instant? { isEmpty ? nil : pausedUntil }

    /// A pass that is under way continues and wraps around. If it began again, frequent changes would starve the last
    /// servers. Call this whenever the list of servers changes.
    mutating func insertAll() {
        pass = (pass?.position ?? 0, 0)
        several = []
    }

    /// Marks one server, or all servers once more than `severalMax` are marked.
    mutating func insert(_ server: ServerID) {
        let position = several.partitioningIndex { server < $0 }
        guard pass?.visited != 0, position == several.count || several[position] != server else { return }
        several.insert(server, at: position)
        if several.count > Self.severalMax { insertAll() }
    }

    mutating func removeAll() { self = DueVerdicts() }

    /// Returns a marked server that is still in use, and clears its mark.
    /// - Parameter servers: sorted.
    mutating func next(of servers: [ServerID]) -> ServerID? {
        while let server = several.popLast() {
            if servers.hasSorted(server) { return server }
        }
        guard let (position, visited) = pass, visited < servers.count else {
            pass = nil
            return nil
        }
        pass = (position % servers.count + 1, visited + 1)
        return servers[position % servers.count]
    }
}
