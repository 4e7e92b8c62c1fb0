// BackendFact+Clients: the problem of a backend whose clients aren't served. The outcomes of their requests decide
// whether there is one. Servers, queues and health checks only explain it.

import NodeSupport
import Proxy

extension BackendFact {
    /// With few clients, or slow failures, the error rate takes too long to rise.
    private static let failuresInRowMin: UInt64 = 8

    var clientProblem: Problem? {
        if let unserved {
            let cause = outage ?? withNetworkCause("the servers sent no valid response")
            return Problem(.outage, .backendFails, of: name, unserved).harming(Problem.Harm(cause: cause))
        }
        guard let level = clientLevel else { return nil }
        let lately = clients.lately.withoutIsolated
        let isMostlyWaiting = lately[.unanswered] +| lately[.overdue] > lately[.failed]
        let harm = Problem.Harm(
            cause: withNetworkCause(isMostlyWaiting || lately[.overdue] > 0 ? pastOverload : pastCause),
            share: lately[.overdue] > 0 ? 1 : lately.failedShare ?? 0)
        if isMostlyWaiting {
            let why = networkCause.map { ", \($0)" } ?? "; \(overloadAdvice)"
            return Problem(level, .backendFails, of: name, "clients of backend \(name) get no response: \(waits)\(why)")
                .harming(harm)
        }
        let extent =
            clients.failuresInRow >= Self.failuresInRowMin && clients.confirmedShare < Self.failedMin.warning
            ? "the last \(clients.failuresInRow) requests failed"
            : "\(StatusText.share(lately.failedShare ?? 0)) of the requests failed in the \(ServerOutcomes.windowName)"
        return Problem(
            level, .backendFails, of: name,
            Self.outage(of: name, "\(extent)\(someServers), \(networkCause ?? failureCause)")
        )
        .harming(harm)
    }

    /// A scanner, or a client that sends what the application can't handle. Draining a server wouldn't help.
    var isolatedProblem: Problem? {
        let share = clients.lately.confirmedShare(by: clients.minute, requestsMin: ClientOutcomes.tellingMin / 2)
        guard clients.areFailuresIsolated, share >= Self.failedMin.warning else { return nil }
        return Problem(
            .warning, .oneClientFails, of: name,
            "one client of backend \(name) gets errors while others are served: \(clients.lately[.isolated]) of its requests "
                + "failed in the \(ServerOutcomes.windowName)\(someServers); `triad requests --failed` shows them")
    }

    /// The failing servers in parentheses, unless all or none fail.
    private var someServers: String { failing.isEmpty || failing.count == servers.count ? "" : " (\(shares))" }

    var only4xxProblem: Problem? {
        guard clients.only4xx == .confirmed else { return nil }
        let source = servesFiles ? "it" : "its servers"
        let change = servesFiles ? "publish" : "deploy"
        return Problem(
            .warning, .only4xx, of: name,
            "clients of backend \(name) get only 4xx responses: \(source) responded with 2xx or 3xx before; check the "
                + "last \(change) or configuration change, and the access log. On a quiet site, the only client may be a scanner"
        )
    }

    /// A node's fault that explains the failures. That fault is a problem of its own, with the remedy.
    var networkCause: String? {
        let areServerErrors = clients.lately[.serverErrors] > clients.lately.failed / 2
        if areServerErrors || servesFiles { return nil }
        return missedByOwner.map { "because node \($0) doesn't reach the servers" }
            ?? lossyOwner.map { "probably because node \($0) loses packets" }
    }

    private var clientLevel: Problem.Level? {
        let share = clients.confirmedShare
        let overdue = clients.lately[.overdue]
        let many = ClientOutcomes.tellingMin
        // A backend that has served nothing yet may have only long polls.
        let hasStopped = overdue >= many && clients.minute[.served] >= many
        if share >= Self.failedMin.outage || hasStopped { return .outage }
        let overflows =
            clients.minute[.queueErrors] >= many && clients.lately[.queueErrors] > 0 && !clients.hasRecovered
        let keepsFailing = clients.failuresInRow >= Self.failuresInRowMin
        return share >= Self.failedMin.warning || overdue > 0 || overflows || keepsFailing ? .warning : nil
    }

    private var waits: String {
        let lately = clients.lately
        let share = StatusText.share(lately.failedShare ?? 0)
        let gaveUp = "\(share) of the requests failed in the \(ServerOutcomes.windowName), as clients gave up waiting"
        let waiting = "\(lately[.overdue]) requests are still waiting"
        if lately[.overdue] == 0 { return gaveUp }
        return lately[.unanswered] == 0 ? waiting : "\(gaveUp), and \(waiting)"
    }

    private var pastOverload: String { servesFiles ? "the disk was slow" : "the servers hung or were overloaded" }

    private var overloadAdvice: String {
        if servesFiles { return "files are read too slowly, so check the disk of the node's data directory" }
        let remedy = isLimited ? "" : ", or set `maxConnections` to the requests that one can handle at a time"
        return
            "servers are overloaded or hang, so check their logs; if they are overloaded, add servers\(remedy)"
    }

    // MARK: Causes

    private enum Failure {
        case atServers(statusErrors: UInt64, others: UInt64)
        case noServer(node: String)
        case queue
        case files
    }

    private var commonestFailure: Failure {
        if servesFiles { return .files }
        let lately = clients.lately
        let withoutServer = lately[.queueErrors] +| lately[.noServer]
        let atServers = lately[.failed] -| withoutServer
        if atServers >= withoutServer {
            return .atServers(statusErrors: lately[.serverErrors], others: atServers -| lately[.serverErrors])
        }
        guard lately[.noServer] > lately[.queueErrors], let nodeWithoutServer else { return .queue }
        return .noServer(node: nodeWithoutServer)
    }

    /// For the status, with the remedy.
    private var failureCause: String {
        switch commonestFailure {
        case .atServers(let statusErrors, let others): serverCause(statusErrors: statusErrors, others: others)
        case .noServer: "because \(pastCause); see the `server-down` events and its health checks"
        case .queue where isLimited:
            "because \(pastCause); add servers, or raise the limit if they have spare capacity"
        case .queue: "because \(pastCause); check the servers"
        case .files: "because \(pastCause); see `triad publish \(name) --status`"
        }
    }

    private var pastCause: String {
        switch commonestFailure {
        case .atServers(let statusErrors, let others):
            let culprits = someServers.isEmpty ? "the servers" : failing.map(\.id).listed(atMost: Self.namedMax)
            return "\(culprits) sent \(statusErrors >= others ? "status 500 and above" : "no valid response")"
        case .noServer(let node): return "node \(node) had no usable server"
        case .queue: return isLimited ? "all servers were at maxConnections" : "no server became available in time"
        case .files: return "the node had no release, or couldn't read its files"
        }
    }

    private func withNetworkCause(_ cause: String) -> String { networkCause.map { "requests failed, \($0)" } ?? cause }
}
