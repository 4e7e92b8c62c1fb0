// RequestSite: shares the room in a list of requests, so that neither successes nor a noisy site hide another site's
// only failure. Pure.

import NodeSupport

struct RequestSite: Sendable, Hashable {
    var backend: String
    var host: String
    var isFailure: Bool

    /// The positions in `sites`, which is sorted from old to new, in the order in which requests get room.
    ///
    /// Failures and successes take turns, within each the backends, and within a backend the hosts. Clients can invent
    /// hosts, so hosts only share the room of their backend.
    static func priorities(_ sites: [RequestSite]) -> [Int] {
        FairOrder.priorities(sites.map { [String($0.isFailure), $0.backend, $0.host] })
    }
}
