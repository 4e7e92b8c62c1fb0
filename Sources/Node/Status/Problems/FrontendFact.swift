// FrontendFact: clients that reach a frontend and still aren't served, in ways that no server's metrics show.

import NodeSupport

struct FrontendFact: Fact {
    enum Cause: Sendable {
        /// The frontend is at `maxConnections`.
        case full
        /// Nearly all requests lack a route, or rules, passwords or limits per source refuse them.
        case rules
        /// Login services deny nearly all requests that need a login, or fail.
        case loginsDenied, loginsFailed
        /// Nearly all requests to this node are malformed or over a limit. Not counted per frontend.
        case malformed
        /// Limits per source close nearly all new connections to this node. Not counted per frontend.
        case sources
    }

    /// The minimum number of requests, and the share of them that must fail.
    static let requestsMin = 20
    static let shareMin = 0.9

    var frontend: String
    var cause: Cause
    var failed = 0
    var requests = 0
    /// The part of `failed` that `ClientWatch` attributes to a single client.
    var isolated = 0
    /// The part of `failed` that is known to have matched no route.
    var unrouted = 0

    let isOwn = true

    private var kind: Problem.Kind {
        switch cause {
        case .full: .frontendFull
        case .rules: .rulesRefuse
        case .loginsDenied: .loginsDenied
        case .loginsFailed: .loginServiceFails
        case .malformed: .requestsMalformed
        case .sources: .sourcesRefused
        }
    }

    /// Scanners lack a route, and may outnumber the users whom a wrong rule refuses. So both counts are given.
    private var refusals: String {
        let others = failed - unrouted
        let counts = [
            unrouted > 0 ? "no route matches \(StatusText.part(unrouted, of: requests)) requests" : nil,
            others > 0
                ? "it answered \(StatusText.part(others, of: requests)) requests with an error, because of a rule, a "
                    + "password, a perSource limit or a missing route" : nil,
        ]
        return counts.compactMap(\.self).joined(separator: ", and ")
    }

    var problems: [Problem] {
        let part = "\(StatusText.part(failed, of: requests)) requests"
        let text =
            switch cause {
            case .full:
                "new clients of frontend \(frontend) must wait: it is at its maxConnections; raise the limit, or look for "
                    + "clients that hold many connections"
            case .rules:
                "frontend \(frontend) refuses nearly all requests: \(refusals); `triad explain URL` shows the cause"
            case .loginsDenied:
                "nearly nobody can log in at frontend \(frontend): the login service denied \(part); check `forwardAuth.path` "
                    + "and the service's log"
            case .loginsFailed:
                "the login service of frontend \(frontend) fails: it gave no decision on \(part); check `forwardAuth` and "
                    + "the service's log"
            case .sources:
                "nearly all new connections are closed at once: perSource limits refused \(StatusText.part(failed, of: requests)); "
                    + "if clients come through a proxy or a CDN, add it to trustedProxies or exemptSources"
            case .malformed:
                "nearly all requests are refused as malformed or too large: \(part); the `refusal` events give the reasons"
            }
        let isOutage = cause == .full || cause == .loginsFailed && isolated <= failed / 2
        let problem = Problem(isOutage ? .outage : .warning, kind, of: frontend, text)
        // Clients that wait to be accepted have sent no request.
        if cause == .full { return [problem] }
        return [problem.linking(to: Problem.Requests(areFailed: cause != .loginsDenied))]
    }
}
