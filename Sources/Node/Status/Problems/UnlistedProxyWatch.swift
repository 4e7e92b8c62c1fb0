// UnlistedProxyWatch: notices a proxy in front of one frontend that `trustedProxies` lacks. Nearly all requests then come
// from a few private addresses, and name other clients in headers that Triad removes. Pure; stepped once a second.
//
// The counts fade over minutes, so neither a burst of one client nor a pause of a quiet site changes the result.

import Proxy

struct UnlistedProxyWatch: Sendable {
    private enum Limit {
        static let fadingSeconds = 300.0
        /// A cloud's load balancer connects from about two addresses in each of three zones.
        static let proxies = 6
        /// The number of requests, and the proxies' share of them, with which the problem begins.
        static let start = (requests: Double(FrontendFact.requestsMin), share: FrontendFact.shareMin)
        /// It lasts until either falls below these.
        static let end = (requests: 5.0, share: 0.8)
    }

    /// Each request is counted in one of these from its arrival on.
    private static let requestMetrics: [FrontendMetric] = [
        .waiting, .abandoned, .responses1, .responses2, .responses3, .responses4, .responses5,
    ]

    /// The frontend's `trustedProxies`. The counts say nothing about another list.
    let trusted: [Network]
    private(set) var isNoticed = false
    /// The first reading is only a baseline.
    private var last: (requests: Int, forwarded: [Int])?
    private var requests = 0.0
    /// By group of addresses (`ClientGroups`).
    private var forwarded = [Double](repeating: 0, count: ClientGroups.count)

    init(trusting trusted: [Network]) { self.trusted = trusted }

    mutating func step(_ counted: Tally<FrontendMetric>, _ clients: ClientGroups) {
        let now = (
            requests: Self.requestMetrics.reduce(0) { $0 + counted[$1] }, forwarded: clients[.untrustedForwarding]
        )
        let before = last ?? now
        last = now
        let kept = 1 - 1 / Limit.fadingSeconds
        requests = requests * kept + Double(max(0, now.requests - before.requests))
        for group in forwarded.indices {
            forwarded[group] = forwarded[group] * kept + Double(max(0, now.forwarded[group] - before.forwarded[group]))
        }
        let fromProxies = forwarded.filter { $0 > 0 }.sorted().suffix(Limit.proxies).reduce(0, +)
        let needed = isNoticed ? Limit.end : Limit.start
        isNoticed = requests >= needed.requests && fromProxies >= requests * needed.share
    }
}

struct UnlistedProxyFact: Fact {
    let frontend: String

    var isOwn: Bool { true }

    /// A notice, which raises no alert: the same traffic comes from an application that passes its callers' headers on.
    var problems: [Problem] {
        let text =
            "frontend \(frontend) seems to be behind a proxy that trustedProxies lacks: nearly all requests come from a "
            + "few private addresses with X-Forwarded-For, X-Real-IP or Forwarded, which Triad removes, so rules and "
            + "servers take every visitor for a local client; find the proxy with `triad requests --top client`, and "
            + "add it to the frontend's trustedProxies"
        return [Problem(.notice, .proxyUnlisted, of: frontend, text).linking(to: Problem.Requests(areFailed: false))]
    }
}
