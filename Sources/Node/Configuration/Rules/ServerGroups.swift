// ServerGroups: says which backends have a server in common, and which ways lead to a backend's servers. Pure.
//
// A group is the set of backends that list one server. Thousands of sites may be in one group, so no query walks a group.

struct ServerGroups {
    /// Ordered by backend.
    private let routes: [FileRoute]
    /// Each backend also forms a group by itself, whose number is its index.
    private var groupsByBackend: [Int: Set<Int>] = [:]
    /// Ascending indexes into `routes`, by group and frontend.
    private var routesByGroup: [Int: [Int: [Int]]] = [:]

    init(_ routes: [FileRoute], backendCount: Int) {
        let byBackend = Dictionary(grouping: routes, by: \.backendIndex).sorted { $0.key < $1.key }
        self.routes = byBackend.flatMap(\.value)
        var backendsByServer: [ServerTarget: [Int]] = [:]
        for (backend, ways) in byBackend {
            groupsByBackend[backend] = [backend]
            for server in ways[0].servers { backendsByServer[server, default: []].append(backend) }
        }
        for (group, backends) in zip(backendCount..., Set(backendsByServer.values)) where backends.count > 1 {
            for backend in backends { groupsByBackend[backend]?.insert(group) }
        }
        var start = 0
        for (backend, ways) in byBackend {
            let byFrontend = Dictionary(grouping: start..<start + ways.count) { ways[$0 - start].frontendIndex }
            for group in groups(of: backend) {
                for (frontend, indexes) in byFrontend {
                    routesByGroup[group, default: [:]][frontend, default: []] += indexes
                }
            }
            start += ways.count
        }
    }

    /// Empty if no way leads to the backend.
    func groups(of backend: Int) -> Set<Int> { groupsByBackend[backend] ?? [] }

    func haveCommonServer(_ one: Int, _ other: Int) -> Bool { !groups(of: one).isDisjoint(with: groups(of: other)) }

    /// The ways to a backend, followed by those to other backends that have one of its servers. The sequence is lazy.
    func routes(toServersOf backend: Int, throughFrontends isWanted: (Int) -> Bool) -> some Sequence<FileRoute> {
        let own = merged([backend], isWanted)
        let others = merged(groups(of: backend), isWanted).lazy.filter { $0.backendIndex != backend }
        return [own, AnySequence(others)].joined()
    }

    /// The ways of these groups in the order of `routes`, each once.
    private func merged(_ groups: Set<Int>, _ isWanted: (Int) -> Bool) -> AnySequence<FileRoute> {
        var lists: [ArraySlice<Int>] = []
        for group in groups {
            for (frontend, indexes) in routesByGroup[group] ?? [:] where isWanted(frontend) {
                lists.append(indexes[...])
            }
        }
        let ways = sequence(state: lists) { [routes] lists -> FileRoute? in
            guard let next = lists.lazy.compactMap(\.first).min() else { return nil }
            for index in lists.indices where lists[index].first == next { lists[index].removeFirst() }
            return routes[next]
        }
        return AnySequence(ways)
    }
}
