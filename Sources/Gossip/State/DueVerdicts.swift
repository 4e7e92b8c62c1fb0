// DueVerdicts: the servers whose agreed health the leader must re-evaluate. Pure.
//
// Agreed health depends on the server's views, its record and the set of live members. So a change to one server marks
// only that server, which avoids scanning thousands of others.

struct DueVerdicts: Sendable {
    private static let severalMax = 64

    private var areAll = false
    private var several: [ServerID] = []

    var isEmpty: Bool { !areAll && several.isEmpty }

    mutating func insertAll() {
        areAll = true
        several = []
    }

    /// Marks one server, or all servers once more than `severalMax` are marked.
    mutating func insert(_ server: ServerID) {
        guard !areAll, !several.contains(server) else { return }
        several.append(server)
        if several.count > Self.severalMax { insertAll() }
    }

    mutating func removeAll() { self = DueVerdicts() }

    /// Returns the marked servers that are still in use, sorted, and clears all marks.
    /// - Parameter servers: sorted.
    mutating func take(of servers: [ServerID]) -> [ServerID] {
        defer { removeAll() }
        return areAll ? servers : several.filter { servers.hasSorted($0) }.sorted()
    }
}
