// OwnRequests: the requests to one backend on this node, from which the timeline dates and counts an outage. Pure.

import Proxy

struct OwnRequests: Sendable, Equatable {
    struct Counts: Sendable, Equatable {
        var served: UInt64 = 0
        /// Includes the clients that gave up waiting.
        var failed: UInt64 = 0
        /// The part of `failed` that `ClientWatch` attributes to a single client.
        var isolated: UInt64 = 0
        /// The part of `served` with a 4xx status while the backend had only one client, as a scanner gets at night.
        var probes: UInt64 = 0

        /// The failures that say something about the backend.
        var faults: UInt64 { failed -| isolated }
        var faultShare: Double { Double(faults) / Double(max(1, faults + served)) }

        mutating func add(_ other: Self) {
            served += other.served
            failed += other.failed
            isolated += other.isolated
            probes += other.probes
        }

        func increase(since last: Self) -> Self {
            Self(
                served: served -| last.served, failed: failed -| last.failed, isolated: isolated -| last.isolated,
                probes: probes -| last.probes)
        }
    }

    /// Since the node's start, so that a reader may skip a second.
    var totals = Counts()
    /// See `WaitWatch`.
    var isBackedUp = false
}
