// CanaryAnalysis: whether the canary node has a regression compared with the VIP's owner, and whether there
// is enough traffic to tell. Pure.

import NodeSupport
import Proxy

struct CanaryAnalysis {
    enum Limit {
        /// The canary passes after this many requests without a regression, or at the end with at least the minimum.
        static let requestsMax = 500
        static let requestsMin = 50
        static let duration = Duration.seconds(60)
        /// The canary is skipped if no request has reached it by then.
        static let firstRequest = Duration.seconds(10)
        /// Fewer new connections a minute would divert too few clients.
        static let connectionsMin = 100
        /// An address with a larger share of all requests is much more than one client in twenty.
        static let busiestClientShare = 0.1
        static let regressionsMin = 5.0
        /// Some requests are always waiting, especially the first ones. They count from this time on, and from this
        /// share.
        static let stall = Duration.seconds(5)
        static let unansweredShareMin = 0.05
        /// Nobody notices less.
        static let latencySecondsMin = 0.01
        /// If half of the owner's requests fail, this many show that the site is already broken.
        static let brokenRequests = 10
        /// The 3xx and 4xx of this many clients don't count. One scanner or browser can get hundreds of them.
        static let busiestClients = 4
    }

    /// Both count from the start of the canary.
    var baseline: TrafficStats
    var canary: TrafficStats
    /// Whether redirects and failed TLS handshakes count. The counters don't tell which of these the configuration asks
    /// for.
    var comparesRefusals = true
    /// Whether the denials of login services count. They don't if more requests need a login on purpose.
    var comparesLogins = true
    /// The plan sends requests to servers that Triad refuses today, for example for lack of a route.
    var opensRoutes = false

    /// Why a canary couldn't tell anything about this traffic; nil: it could.
    static func skipReason(requestsPerMinute: Int, connectionsPerMinute: Int, busiestClientShare: Double) -> String? {
        if requestsPerMinute < Limit.requestsMin * TrafficSplit.clients {
            return "there is too little HTTP traffic (\(Plan.counted(requestsPerMinute, "request")) a minute)"
        }
        if busiestClientShare > Limit.busiestClientShare {
            return
                "\(StatusText.share(busiestClientShare)) of the requests come from one address, so clients can't be split evenly"
        }
        let kept =
            "clients keep their connections (\(Plan.counted(connectionsPerMinute, "new one")) a minute), and only new ones can be diverted"
        return connectionsPerMinute < Limit.connectionsMin ? kept : nil
    }

    /// nil: the canary has to go on.
    func result(on node: String, after elapsed: Duration) -> CanaryResult? {
        var isStalled = false
        for (port, seen) in canary.ports.sorted(by: {
            ($0.key.number, $0.key.address) < ($1.key.number, $1.key.address)
        }) {
            guard let usual = baseline.ports[port] else { continue }
            let stall = stall(from: usual, to: seen)
            isStalled = isStalled || stall != nil
            guard let text = regression(from: usual, to: seen) ?? (elapsed >= Limit.stall ? stall : nil) else {
                continue
            }
            return .failed("on port \(port.number) of \(node), \(text)")
        }
        if isStalled { return nil }
        // The change may be the fix for an outage, and mustn't be held up.
        let (usual, failed) = (baseline.sum(\.requests), baseline.sum(\.failed))
        if usual >= Limit.brokenRequests, failed *| 2 >= usual, elapsed >= .seconds(2) {
            return .skipped(because: "most requests already fail without the change")
        }
        let forwarded = canary.sum(\.requests) -| canary.sum(\.configured)
        let requests = forwarded -| canary.sum(\.busiestClientsRefusals)
        let isOver = elapsed >= (forwarded +| canary.sum(\.unanswered) == 0 ? Limit.firstRequest : Limit.duration)
        if isOver, forwarded >= Limit.requestsMin, canary.sum(\.served) == 0, baseline.sum(\.served) *| 2 > usual {
            return .failed("none of \(forwarded) requests succeeded on \(node), but most do without the change")
        }
        // One busy client can supply the canary node's requests before the owner has served enough for a comparison.
        guard isOver || (requests >= Limit.requestsMax && usual >= Limit.requestsMin) else { return nil }
        if min(requests, usual) < Limit.requestsMin {
            return .skipped(because: "only \(min(requests, usual)) requests could be compared")
        }
        return .passed(node: node, requests: requests)
    }

    private typealias Count = KeyPath<TrafficStats.Counts, Int>

    /// Describes the cases if their share has at least doubled, or has grown to all requests.
    /// - Parameter gained: the requests that would have failed without the change, and so may have any result.
    private static func increase(
        of cases: Count, among all: Count, _ text: String, from usual: TrafficStats.Counts,
        to seen: TrafficStats.Counts, gained: Double
    ) -> String? {
        guard usual[keyPath: all] > 0 else { return nil }
        let share = Double(usual[keyPath: cases]) / Double(usual[keyPath: all])
        let expected = share * Double(seen[keyPath: all])
        // Beyond chance: equal rates reach this bound in less than one canary of a hundred.
        let chance = max(Limit.regressionsMin, 2.5 + 4 * (expected + gained).squareRoot())
        // A share above a half can't double. It is a regression then if no request is spared.
        let bound = seen[keyPath: cases] >= seen[keyPath: all] ? chance : max(expected, chance)
        guard Double(seen[keyPath: cases]) - expected - gained >= bound else { return nil }
        return
            "\(seen[keyPath: cases]) of \(seen[keyPath: all]) \(text), against \(StatusText.share(share)) without the change"
    }

    /// How many fewer of the canary's requests got these errors than on the owner, or got no route.
    private func gained(_ errors: Count..., from usual: TrafficStats.Counts, to seen: TrafficStats.Counts) -> Double {
        func count(_ counts: TrafficStats.Counts) -> Double {
            (errors + (opensRoutes ? [\.configured] : [])).reduce(0) { $0 + Double(counts[keyPath: $1]) }
        }
        let share = count(usual) / Double(max(1, usual.requests +| usual.abandoned))
        return max(0, share * Double(seen.received) - count(seen))
    }

    /// A server that hangs causes no error until a timeout expires, which may be after the canary's end.
    private func stall(from usual: TrafficStats.Counts, to seen: TrafficStats.Counts) -> String? {
        guard Double(seen.unanswered) >= Limit.unansweredShareMin * Double(seen.received) else { return nil }
        return Self.increase(
            of: \.unanswered, among: \.received, "requests got no response", from: usual, to: seen,
            gained: gained(\.failed, from: usual, to: seen))
    }

    private func regression(from usual: TrafficStats.Counts, to all: TrafficStats.Counts) -> String? {
        let seen = all.withoutBusiestClientsRefusals
        func increase(of cases: Count, among total: Count, _ text: String, gained: Double) -> String? {
            Self.increase(of: cases, among: total, text, from: usual, to: seen, gained: gained)
        }
        let routed = gained(from: usual, to: seen)
        let answered = gained(\.failed, \.abandoned, from: usual, to: seen)
        let repaired = gained(\.failed, \.abandoned, \.refused, from: usual, to: seen)
        var findings = [
            increase(of: \.failed, among: \.notRefused, "requests got status 500 or above", gained: routed),
            increase(of: \.refused, among: \.requests, "requests got status 400 to 499", gained: answered),
        ]
        if comparesLogins {
            let text = "requests were denied by a login service"
            findings.append(increase(of: \.deniedLogins, among: \.logins, text, gained: answered))
        }
        if comparesRefusals {
            findings += [
                increase(of: \.commonRedirects, among: \.requests, "requests got status 300 to 399", gained: repaired),
                increase(of: \.failedHandshakes, among: \.handshakes, "TLS handshakes failed", gained: 0),
            ]
        }
        return findings.compactMap(\.self).first ?? Self.slowdown(from: usual, to: seen, gained: repaired)
    }

    /// Compares the medians as if the gained requests were the fastest without the change, and the slowest with it.
    private static func slowdown(from usual: TrafficStats.Counts, to seen: TrafficStats.Counts, gained: Double)
        -> String?
    {
        // The first requests wait for connections to servers, which the owner already has.
        guard seen.latency.count >= max(Limit.requestsMin, 3 *| seen.coldConnections) else { return nil }
        let count = Double(seen.latency.count)
        let shift = gained / count / 2
        // On a site with fast files and slow pages, chance decides which kind has the median.
        let chance = 2 / count.squareRoot()
        guard let before = usual.latency.percentile(0.5 + shift), let median = seen.latency.percentile(0.5 - shift),
            let certain = seen.latency.percentile(0.5 - shift - chance), median >= 2 * before,
            certain - before >= Limit.latencySecondsMin
        else { return nil }
        return
            "the median response time was \(StatusText.latency(median)), against \(StatusText.latency(before)) without the change"
    }
}

extension TrafficStats.Counts {
    /// The responses below 400.
    fileprivate var served: Int { max(0, notRefused -| failed -| configured) }
    fileprivate var busiestClientsRefusals: Int { min(refused, Self.busiest(of: refusedByClient)) }
    /// The 3xx beyond those of the clients that got the most.
    fileprivate var commonRedirects: Int { max(0, redirected -| Self.busiest(of: redirectedByClient)) }

    fileprivate var withoutBusiestClientsRefusals: Self {
        var rest = self
        rest.requests = max(0, requests -| busiestClientsRefusals)
        rest.refused = refused -| busiestClientsRefusals
        return rest
    }

    private static func busiest(of groups: [Int]) -> Int {
        groups.sorted(by: >).prefix(CanaryAnalysis.Limit.busiestClients).reduce(0) { $0 +| $1 }
    }
}
