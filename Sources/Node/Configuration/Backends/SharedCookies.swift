// SharedCookies: warns of backends on one host whose sticky cookies have the same name. A browser keeps one cookie for
// each host and name, so a visit to one backend ends the session on the other.

import Proxy

extension ConfigurationReader {
    mutating func checkSharedCookies(_ frontends: [FileFrontend], _ backends: [FileBackend]) {
        let cookies = backends.map(\.backend.stickCookie?.name)
        let names = cookies.compactMap(\.self)
        // The routes refer to the backends only if all were read.
        guard report.count == 0, Set(names).count < names.count else { return }
        var rivals: [Int: Int] = [:]
        let ways = FileRoute.all(of: frontends.map(\.frontend), to: backends.map(\.backend)).filter {
            !$0.mayHaveOwnClients
        }
        for (_, own) in Dictionary(grouping: ways, by: \.frontendIndex).sorted(by: { $0.key < $1.key }) {
            for reached in backendsOfEachHost(own) {
                var firstUsers: [String: Int] = [:]
                for backend in reached {
                    guard let name = cookies[backend] else { continue }
                    if let first = firstUsers[name] { rivals[backend] = first } else { firstUsers[name] = backend }
                }
            }
        }
        for (index, rival) in rivals.sorted(by: <) {
            guard let setting = backends[index].stickCookie else { continue }
            report.warn(
                setting,
                "backend \"\(backends[rival].backend.name)\" sets a cookie of this name on the same host, so a visit "
                    + "to one ends the session on the other; give each backend its own name")
        }
    }

    /// For each host that one frontend's ways name, and for all other hosts: the indexes of its backends, sorted.
    private func backendsOfEachHost(_ ways: [FileRoute]) -> [[Int]] {
        let byHost = Dictionary(grouping: ways.indices) { ways[$0].requests.host ?? "*" }
        return byHost.keys.sorted().map { host in
            let wildcards = host.indices.filter { host[$0] == "." }.map { "*\(host[$0...])" }
            var reached: Set<Int> = []
            for index in Set([host, "*"] + wildcards).flatMap({ byHost[$0] ?? [] }).sorted() {
                reached.insert(ways[index].backendIndex)
                if ways[index].requests.path.covers(RequestSet.anyPath), ways[index].takesAll { break }
            }
            return reached.sorted()
        }
    }
}

extension FileRoute {
    /// Its rule selects clients by their addresses or headers, or hosts in a way that `requests` doesn't show.
    fileprivate var mayHaveOwnClients: Bool {
        guard !isTCP, let rule = ruleIndex.map({ entrance.requestRules[$0] }) else { return false }
        if rule.unless.contains(where: { !$0.hosts.isEmpty }) { return true }
        return ([rule.conditions] + rule.unless).contains {
            !$0.hostPatterns.isEmpty || !$0.headers.isEmpty || !$0.headerPatterns.isEmpty
                || !($0.from + $0.notFrom).isEmpty || !($0.fromFiles + $0.notFromFiles).isEmpty
        }
    }
}
