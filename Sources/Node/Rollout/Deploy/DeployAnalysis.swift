// DeployAnalysis: whether the new servers of a deploy serve clients clearly worse than the old ones. Pure.

import Glibc
package import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

struct DeployAnalysis {
    private typealias Limit = CanaryAnalysis.Limit
    /// The log-likelihood ratio from which two failure rates differ beyond chance, although they are compared repeatedly.
    private static let evidenceMin = 6.0
    private static let clientsMin = 3
    /// With this many clients and no success, the deploy doesn't wait for the end of the phase.
    private static let crowdMin = 8
    private static let crowdTime = Duration.seconds(10)

    let old: Deploy.Baseline
    let new: ServerTraffic
    var oldHistory = ServerTraffic.History.unused

    var regression: String? { isWorse && isWidespread && !isRepair ? failures : nil }

    /// Finds a version that serves nobody, even if it has too few requests for a comparison or responds with 4xx.
    /// - Parameter elapsed: the time since the phase began.
    func lackOfSuccess(after elapsed: Duration, isOver: Bool) -> String? {
        let isEvident =
            elapsed >= Self.crowdTime && new.requests >= Limit.requestsMin
            && new.clients.nonzeroBitCount >= Self.crowdMin
        guard isOver || isEvident, new.bestResult == .onlyErrors, !hasOnlyStrayResponses, !wasBrokenBefore else {
            return nil
        }
        let refused = max(0, new.requests - new.waiting - new.failures)
        return
            "no request succeeded on the new servers (\(new.failures) failed, and \(refused) got status 4xx); see their logs, or on a quiet site request a working page during the deploy"
    }

    /// A 4xx says nothing about a version unless the old one served that client or resource.
    private var hasOnlyStrayResponses: Bool {
        new.responses > 0 && new.strayResponses >= new.responses && new.failures == 0
    }

    /// The 4xx responses to clients or for resources that the old servers served.
    private var newRefusals: Int { new.responses - new.goodResponses - new.failures - new.strayResponses }

    /// A version may remove pages or end sessions on purpose, so this fails no deploy.
    private var hasManyNewRefusals: Bool { 4 * newRefusals >= new.requests }

    /// The new servers serve some requests, and the old ones served none.
    private var isRepair: Bool { wasBrokenBefore && new.bestResult == .succeeded }

    /// Old servers without a known request count as working, because the node that counted them may have failed.
    private var wasBrokenBefore: Bool {
        let failedLately = Double(old.failures) >= Limit.regressionsMin && old.failures >= old.requests
        return oldHistory == .onlyErrors || failedLately
    }

    /// A server that hangs causes no error until a timeout expires. Long polls wait on the old servers too.
    /// - Parameter isOver: the time is up, so even a few waiting requests count if none has finished.
    func stall(isOver: Bool) -> String? {
        if isRepair { return nil }
        let excess = Double(new.waiting) - 2 * Double(old.waiting)
        let hasBaseline = old.requests >= Limit.requestsMin || oldHistory == .succeeded
        let isSilent =
            isOver && new.waiting >= new.requests && new.responses == 0 && hasBaseline
            && new.waiting > old.waiting
        guard isSilent || excess >= max(Limit.regressionsMin, Limit.unansweredShareMin * Double(new.requests)) else {
            return nil
        }
        return
            "the new servers leave \(StatusText.count(new.waiting, "request")) waiting for a response, against \(old.waiting) on the old ones"
    }

    var verdict: String {
        if new.requests == 0 { return "not judged: the new servers got no requests" }
        if hasOnlyStrayResponses {
            return "not judged: the new servers got only requests that the old ones may have refused too, "
                + "such as for missing pages"
        }
        guard new.requests >= Limit.requestsMin else {
            return "not judged: the new servers got only \(StatusText.count(new.requests, "request"))"
        }
        if hasManyNewRefusals {
            return "\(failures); but \(newRefusals) \(WireText.newRefusals), so check your site before you stop them"
        }
        if isWorse, !isRepair { return "\(failures), but for too few clients to count" }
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

extension Deploy.Progress {
    /// Set if the new servers have passed, but with many new 4xx responses.
    package var refusalWarning: String? {
        let hasPassed = failure.isEmpty && (phase == .draining || phase == .deployed)
        guard hasPassed, WireText.reportsNewRefusals(verdict) else { return nil }
        return "many requests \(WireText.newRefusals); check your site before you stop the old servers"
    }
}

extension Deploy.Baseline {
    init(_ traffic: ServerTraffic) {
        self.init()
        (requests, failures, waiting) = (traffic.requests, min(traffic.failures, traffic.requests), traffic.waiting)
        meanLatencyUs = traffic.latencyUs / max(1, traffic.responses)
    }
}
