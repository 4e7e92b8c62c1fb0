// SharedServers: tells which backends reach the same servers through different guards. Pure.
//
// Only between such backends does the case of a path matter: see RouteTable+Readings.

public struct SharedServers: Sendable, Equatable, BitwiseCopyable {
    /// Equal for backends that are connected by common servers.
    private let group: Int32
    /// Equal within a group for backends with the same guards; -1 for one without any.
    private let guards: Int32
    /// The backend's servers aren't all known yet, so any other backend may have one of them.
    private var lacksAddresses = false

    private var isGuarded: Bool { guards >= 0 }

    /// Whether a request through this backend could reach a server of the other one without passing its guards.
    func evades(_ other: SharedServers) -> Bool {
        other.isGuarded && (group == other.group ? guards != other.guards : lacksAddresses || other.lacksAddresses)
    }

    private init(group: Int32, guards: Int32) {
        self.group = group
        self.guards = guards
    }

    /// The mark of a backend while some backends lack addresses.
    /// - Parameter known: its mark by the addresses that are known.
    init(_ known: SharedServers?, backend: Int, rules: [RequestRule], lacksAddresses: Bool) {
        let guards: Int32 = rules.contains(where: \.effect.controlsAccess) ? 0 : -1
        self = known ?? SharedServers(group: -1 - Int32(clamping: backend), guards: guards)
        self.lacksAddresses = lacksAddresses
    }

    /// Sets `BackendRules.sharedServers` of all backends.
    /// - Parameter servers: identifies the configured servers of each backend.
    public static func mark<Server: Hashable>(_ backends: inout [BackendSettings], servers: [Set<Server>]) {
        for (number, members) in groups(connectedBy: servers).enumerated() {
            let marks = marks(group: number, rules: members.map { backends[$0].requestRules })
            for (index, mark) in zip(members, marks) { backends[index].rules.sharedServers = mark }
        }
    }

    /// Joins the groups that only the addresses in use connect, as after a deploy or a DNS lookup. All arguments are by backend.
    static func extend(_ configured: [SharedServers?], by addresses: [[SocketAddress]], rules: [[RequestRule]])
        -> [SharedServers?]
    {
        enum Link: Hashable {
            case group(Int32)
            case address(SocketAddress)
        }
        let links = zip(configured, addresses).map { mark, addresses in
            addresses.map(Link.address) + (mark.map { [Link.group($0.group)] } ?? [])
        }
        var extended = configured
        for (number, members) in groups(connectedBy: links).enumerated() {
            let joined = Set(members.map { configured[$0]?.group })
            guard joined.count > 1 || joined == [nil] else { continue }
            let marks = marks(group: ProxyLimits.backendsMax + number, rules: members.map { rules[$0] })
            for (index, mark) in zip(members, marks) { extended[index] = mark }
        }
        return extended
    }

    /// The indices of the backends in each group of two or more.
    private static func groups<Link: Hashable>(connectedBy links: [some Collection<Link>]) -> [[Int]] {
        var users: [Link: [Int]] = [:]
        for (index, own) in links.enumerated() {
            for link in own { users[link, default: []].append(index) }
        }
        return links.indices.compactMap { first in
            var members: Set<Int> = []
            var open = [first]
            while let index = open.popLast() {
                guard members.insert(index).inserted else { continue }
                for link in links[index] { open += users.removeValue(forKey: link) ?? [] }
            }
            return members.count > 1 ? members.sorted() : nil
        }
    }

    /// One mark for each member of a group; empty if all have the same guards.
    private static func marks(group: Int, rules: [[RequestRule]]) -> [SharedServers] {
        let guards = rules.map { $0.filter(\.effect.controlsAccess) }
        if guards.allSatisfy({ $0 == guards.first }) { return [] }
        return guards.map { own in
            let number = own.isEmpty ? -1 : guards.firstIndex(of: own) ?? -1
            return SharedServers(group: Int32(clamping: group), guards: Int32(clamping: number))
        }
    }
}
