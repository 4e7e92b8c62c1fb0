// Judge: whether clients fare worse with what is tried than the others do at the same time with what there was. Pure.
//
//   looked at again and again ──▶ worse        at once, when a figure has doubled with five cases more, and not by chance
//                             ├─▶ as good      after 500 requests or a minute; at once where most fail without it
//                             └─▶ go on

import NodeBase
import Proxy

/// What is worse, for whom and by how much: `frontend http: 48 of 50 answers have status 500 and above (96 %), and 0.1 % without the change`.
struct Complaint: Error, Sendable, Equatable, CustomStringConvertible {
    var description: String
}

enum Judge {
    enum Verdict: Sendable, Equatable {
        case goOn
        case asGood
        case worse(Complaint)
    }

    enum Limit {
        static let requestsMax = 500
        static let endMs = 60_000
        /// Fewer say nothing.
        static let requestsMin = 50
        static let casesMin = 5.0
        /// More than chance brings: of a figure that is the same on both sides, a whole trial finds so many cases too many in less than one of
        /// a hundred times.
        static func chance(_ expected: Double) -> Double { 2.5 + 4 * expected.squareRoot() }
        /// Nobody notices less.
        static let latencySecondsMin = 0.01
        /// Where most requests fail, so many or so long show that it doesn't get worse.
        static let brokenRequests = 10
        static let brokenMs = 3_000
    }

    /// - Parameters:
    ///   - usual: what the other clients have met since the trial began.
    ///   - tried: what those have met who came to the node that tries.
    static func verdict(_ usual: Experiences, _ tried: Experiences, afterMs: Int) -> Verdict {
        for (name, experience) in tried.frontends.sorted(by: { $0.key < $1.key }) {
            // Nobody can miss a frontend that wasn't there.
            guard let former = usual.frontends[name] else { continue }
            if let text = complaint(former, experience) {
                return .worse(Complaint(description: "frontend \(name): \(text)"))
            }
        }
        let isBroken = usual.requests >= Limit.brokenRequests && usual.failed *| 2 >= usual.requests
        if isBroken, tried.requests >= Limit.brokenRequests || afterMs >= Limit.brokenMs { return .asGood }
        return tried.requests >= Limit.requestsMax || afterMs >= Limit.endMs ? .asGood : .goOn
    }

    private static func complaint(_ usual: Experience, _ tried: Experience) -> String? {
        let figures: [(what: String, Int, of: Int, Int, Int)] = [
            (
                "requests failed (status 500 and above, or no server)", tried.failed, tried.requests, usual.failed,
                usual.requests
            ),
            ("requests were refused (status 400 to 499)", tried.refused, tried.requests, usual.refused, usual.requests),
            (
                "TLS handshakes failed", tried.failedHandshakes, tried.handshakes, usual.failedHandshakes,
                usual.handshakes
            ),
        ]
        for (what, cases, all, usualCases, usualAll) in figures
        where isWorse(cases, of: all, than: usualCases, of: usualAll) {
            let before = StatusText.share(Double(usualCases) / Double(usualAll))
            return "\(cases) of \(all) \(what), and \(before) without the change"
        }
        return slowness(usual, tried)
    }

    /// Doubled, with at least five cases more, and by more than chance.
    private static func isWorse(_ cases: Int, of all: Int, than usualCases: Int, of usualAll: Int) -> Bool {
        guard usualAll > 0 else { return false }
        let expected = Double(usualCases) / Double(usualAll) * Double(all)
        let more = Double(cases) - expected
        return more >= expected && more >= max(Limit.casesMin, Limit.chance(expected))
    }

    private static func slowness(_ usual: Experience, _ tried: Experience) -> String? {
        // The first requests wait for connections that the other nodes have already.
        guard tried.latency.count >= max(Limit.requestsMin, 3 *| tried.coldLinks),
            let now = tried.latency.percentile(0.5),
            let before = usual.latency.percentile(0.5), now >= 2 * before, now - before >= Limit.latencySecondsMin
        else { return nil }
        return
            "half of the answers take \(StatusText.latency(now)) and more, and \(StatusText.latency(before)) without the change"
    }
}
