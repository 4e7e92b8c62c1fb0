// SharedServers: tells which backends reach the same servers through different guards. Pure.
//
// Only between such backends does the case of a path matter: see RouteTable+Readings.

public struct SharedServers: Sendable, Equatable, BitwiseCopyable {
    /// Equal for backends that are connected by common servers.
    private let group: Int32
    /// Equal within a group for backends with the same guards; -1 for one without any.
    private let guards: Int32

    var isGuarded: Bool { guards >= 0 }

    /// Whether a request through this backend could reach a server of the other one without passing its guards.
    func evades(_ other: SharedServers) -> Bool { group == other.group && other.isGuarded && guards != other.guards }

    /// Sets `BackendRules.sharedServers` of all backends.
    /// - Parameter servers: identifies the servers of each backend.
    public static func mark<Server: Hashable>(_ backends: inout [BackendSettings], servers: [Set<Server>]) {
        var users: [Server: [Int]] = [:]
        for (index, own) in servers.enumerated() {
            for server in own { users[server, default: []].append(index) }
        }
        for first in servers.indices {
            var members: Set<Int> = []
            var open = [first]
            while let index = open.popLast() {
                guard members.insert(index).inserted else { continue }
                for server in servers[index] { open += users.removeValue(forKey: server) ?? [] }
            }
            if members.count > 1 { mark(members.sorted(), of: &backends, group: first) }
        }
    }

    private static func mark(_ members: [Int], of backends: inout [BackendSettings], group: Int) {
        let guards = members.map { backends[$0].requestRules.filter(\.protects) }
        if guards.allSatisfy({ $0 == guards.first }) { return }
        for (index, own) in zip(members, guards) {
            let number = own.isEmpty ? -1 : guards.firstIndex(of: own) ?? -1
            backends[index].rules.sharedServers = SharedServers(
                group: Int32(clamping: group), guards: Int32(clamping: number))
        }
    }
}
