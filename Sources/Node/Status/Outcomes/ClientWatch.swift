// ClientWatch: finds the *isolated* failures of one backend or frontend on this node: those of a single client, while
// the other clients are served. Pure; stepped once a second. See DESIGN.md.

import Proxy

struct ClientWatch: Sendable {
    private enum Limit {
        /// A client that has been silent for longer says nothing about the present.
        static let memorySeconds = 60
        /// Failures fade within about this time.
        static let fadingSeconds = 10.0
        /// A client's error rate covers about this many of its latest requests.
        static let requests = 4.0
        /// A client stands out with this share of the recent failures.
        static let outlierShare = 0.3
        /// It must also have failed more than once. Otherwise each visitor of a quiet site's broken page would stand out.
        static let outlierFailures = 1.01
        /// More than one outlier is excused only if there are this many clients for each.
        static let clientsPerOutlier = 5
        /// The other clients are served if the mean error rate of this many of the latest is below this share.
        /// It allows for one stray failure of an only visitor.
        static let others = (count: 10, failedShare: 0.3)
    }

    /// A group of addresses (`ClientGroups`). On a quiet site, that is one client.
    private struct Client {
        let group: Int
        var activeAt: Int
        var failedShare: Double
        var recentFailures = 0.0
    }

    private static let failures: [ClientEvent] = [.failed, .gaveUp, .rejected]

    /// The first reading is only a baseline.
    private var last: ClientGroups?
    private var second = 0
    /// The most recently active comes last.
    private var clients: [Client] = []

    var hasSingleClient: Bool { clients.count == 1 }

    /// Returns this second's isolated failures.
    mutating func step(_ counted: ClientGroups) -> Tally<ClientEvent> {
        let before = exchange(&last, with: counted) ?? counted
        func grown(_ event: ClientEvent, _ group: Int) -> Int {
            max(0, counted[event, group: group] - before[event, group: group])
        }
        age()
        var found = Tally<ClientEvent>()
        guard counted != before else { return found }
        for group in 0..<ClientGroups.count {
            record(group, served: grown(.served, group), failed: Self.failures.reduce(0) { $0 + grown($1, group) })
        }
        let outliers = outliers
        guard !outliers.isEmpty, areOthersServed(besides: outliers) else { return found }
        for event in Self.failures { found[event] = outliers.reduce(0) { $0 + grown(event, $1) } }
        return found
    }

    private mutating func age() {
        second += 1
        let oldest = second - Limit.memorySeconds
        clients.removeAll { $0.activeAt < oldest }
        for index in clients.indices { clients[index].recentFailures *= 1 - 1 / Limit.fadingSeconds }
    }

    private mutating func record(_ group: Int, served: Int, failed: Int) {
        let requests = Double(served + failed)
        guard requests > 0 else { return }
        let share = Double(failed) / requests
        let known = clients.firstIndex { $0.group == group }
        var client = known.map { clients.remove(at: $0) } ?? Client(group: group, activeAt: second, failedShare: share)
        client.activeAt = second
        client.failedShare += (share - client.failedShare) * min(1, requests / Limit.requests)
        client.recentFailures += Double(failed)
        clients.append(client)
    }

    /// The groups that have most of the recent failures.
    private var outliers: [Int] {
        let failures = clients.reduce(0) { $0 + $1.recentFailures }
        let heavy = clients.filter { $0.recentFailures > max(failures * Limit.outlierShare, Limit.outlierFailures) }
        let worstFirst = heavy.sorted { $0.recentFailures > $1.recentFailures }
        return worstFirst.prefix(max(1, clients.count / Limit.clientsPerOutlier)).map(\.group)
    }

    /// Each client counts once, however many requests it sends.
    private func areOthersServed(besides outliers: [Int]) -> Bool {
        let others = clients.filter { !outliers.contains($0.group) }
        guard let since = others.suffix(Limit.others.count).first?.activeAt else { return false }
        let latest = others.filter { $0.activeAt >= since }
        return latest.reduce(0) { $0 + $1.failedShare } < Double(latest.count) * Limit.others.failedShare
    }
}
