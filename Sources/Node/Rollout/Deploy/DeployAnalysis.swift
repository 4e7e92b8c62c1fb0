// DeployAnalysis: whether the new servers of a deploy serve clients clearly worse than the old ones. Pure.

import Glibc
import Gossip
import NodeSupport
import Proxy

struct DeployAnalysis {
    private typealias Limit = CanaryAnalysis.Limit
    /// The log-likelihood ratio from which two failure rates differ beyond chance, although they are compared repeatedly.
    private static let evidenceMin = 6.0
    private static let clientsMin = 3

    let old: Deploy.Baseline
    let new: ServerTraffic

    var regression: String? { isWorse && isWidespread ? failures : nil }

    /// A server that hangs causes no error until a timeout expires. Long polls wait on the old servers too.
    /// - Parameter isOver: the time is up, so even a few waiting requests count if none has finished.
    func stall(isOver: Bool) -> String? {
        let excess = Double(new.waiting) - 2 * Double(old.waiting)
        let isSilent =
            isOver && new.waiting >= new.requests && new.responses == 0 && old.requests >= Limit.requestsMin
            && new.waiting > old.waiting
        guard isSilent || excess >= max(Limit.regressionsMin, Limit.unansweredShareMin * Double(new.requests)) else {
            return nil
        }
        return
            "the new servers leave \(StatusText.count(new.waiting, "request")) waiting for a response, against \(old.waiting) on the old ones"
    }

    var verdict: String {
        if new.requests == 0 { return "not judged: the new servers got no requests" }
        guard new.requests >= Limit.requestsMin else {
            return "not judged: the new servers got only \(StatusText.count(new.requests, "request"))"
        }
        if isWorse { return "\(failures), but for too few clients to count" }
        guard new.responses > 0, old.meanLatencyUs > 0 else { return failures }
        let (now, before) = (Double(new.latencyUs / new.responses) / 1e6, Double(old.meanLatencyUs) / 1e6)
        return "\(failures); mean response time \(StatusText.latency(now)), against \(StatusText.latency(before))"
    }

    var failures: String {
        "\(min(new.failures, new.requests)) of \(new.requests) requests failed on the new servers, against \(old.failures) of \(old.requests) on the old ones"
    }

    /// A G-test, because the baseline may be as small as the sample. One below the minimum is filled up with successes.
    private var isWorse: Bool {
        let before = (
            failed: Double(min(old.failures, old.requests)), all: Double(max(old.requests, Limit.requestsMin))
        )
        let after = (failed: Double(min(new.failures, new.requests)), all: Double(new.requests))
        let share = before.failed / before.all
        // A large share of failures can't double, so halved successes count too.
        guard after.failed >= min(2 * share, (1 + share) / 2) * after.all,
            after.failed - share * after.all >= Limit.regressionsMin
        else { return false }
        func likelihood(_ failed: Double, _ all: Double) -> Double {
            [failed, all - failed].filter { $0 > 0 }.reduce(0) { $0 + $1 * log($1 / all) }
        }
        let apart = likelihood(before.failed, before.all) + likelihood(after.failed, after.all)
        return apart - likelihood(before.failed + after.failed, before.all + after.all) >= Self.evidenceMin
    }

    /// One client's bad requests must not end a deploy, unless the site has hardly any other, as behind a proxy. Errors
    /// of kernel flows and truncated responses have no client.
    private var isWidespread: Bool {
        let failed = new.failedClients.nonzeroBitCount
        return failed == 0 || failed >= Self.clientsMin || 2 * failed >= new.clients.nonzeroBitCount
    }
}

extension Deploy.Baseline {
    init(_ traffic: ServerTraffic) {
        self.init()
        (requests, failures, waiting) = (traffic.requests, min(traffic.failures, traffic.requests), traffic.waiting)
        meanLatencyUs = traffic.latencyUs / max(1, traffic.responses)
    }
}
