// RequestSite: shares the room in a list of requests, so that neither successes nor a noisy site hide another site's
// only failure. Pure.

struct RequestSite: Sendable, Hashable {
    var backend: String
    var host: String
    var isFailure: Bool

    /// The positions in `sites`, which is sorted from old to new, in the order in which requests get room.
    ///
    /// Failures and successes take turns, within each the backends, and within a backend the hosts. Clients can invent
    /// hosts, so hosts only share the room of their backend.
    static func priorities(_ sites: [RequestSite]) -> [Int] {
        let byHost = takingTurns(sites.indices.reversed()) { sites[$0] }
        let byBackend = takingTurns(byHost) {
            RequestSite(backend: sites[$0].backend, host: "", isFailure: sites[$0].isFailure)
        }
        return takingTurns(byBackend) { RequestSite(backend: "", host: "", isFailure: sites[$0].isFailure) }
    }

    /// The first position of each group, then the second of each, and so on.
    private static func takingTurns(_ positions: [Int], groupOf: (Int) -> RequestSite) -> [Int] {
        var counts: [RequestSite: Int] = [:]
        var rounds: [[Int]] = []
        for position in positions {
            let group = groupOf(position)
            let round = counts[group, default: 0]
            counts[group] = round + 1
            if round == rounds.count { rounds.append([]) }
            rounds[round].append(position)
        }
        return rounds.flatMap(\.self)
    }
}
