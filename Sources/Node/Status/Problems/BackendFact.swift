// BackendFact: a backend's problems as clients see them: no usable server, a high error rate, or slow
// responses.

import Gossip
package import NodeConfiguration
import NodeSupport
import Proxy

package struct BackendFact: Fact {
    package struct Server: Sendable {
        package var id: String
        /// The agreed health is "down", and no operator has drained the server or put it in maintenance.
        var isDown = false
        /// An operator has drained or evacuated the server, or put it in maintenance.
        var isOutOfService = false
        /// The server is down by design: a replica in standby, or a spare.
        var isIdle = false
        /// For a server that is down, the result of the last health check.
        package var reason = ""
        var cause = FailureCause.other
        /// Outcomes on all nodes together: in the last minute, and in the last ten to twenty seconds.
        package var minute = ServerOutcomes()
        package var lately = ServerOutcomes()
        /// Why adaptive balancing avoids the server; nil if it doesn't.
        var avoidance: Avoidance?
    }

    /// The error rates at which a problem is an outage or a warning. The outage threshold is below 50% because the
    /// rate fluctuates around 50% when one of two servers fails.
    package static let failedMin = (outage: 0.4, warning: 0.1)
    /// A server is slow if its median response time exceeds that of the others by both this factor and this margin.
    private static let slownessMin = (times: 5.0, seconds: 0.05)
    /// The minimum number of responses for a meaningful median.
    private static let answersMin: UInt64 = 5
    static let namedMax = 3

    package var name: String
    package var servers: [Server]
    var clients = OutcomeSummary()
    /// The id of `clients.nodeWithoutServer`.
    var nodeWithoutServer: String?
    /// See `Situation`.
    var missedByOwner: String?
    var lossyOwner: String?
    /// A server has `maxConnections`.
    var isLimited = false
    /// A frontend sends requests to this backend.
    var isUsed = true
    /// Labels define it, so its failure says nothing about this node.
    var isDiscovered = false
    /// It serves a published site, so no server is to blame.
    var servesFiles = false
    /// Why no server is usable; nil if one is.
    package var outage: String?
    /// Practically all requests failed in the last second or two.
    var failsEverything = false
    package var panic: Panic?
    var scalingProblem: String?
    /// Servers from before a reload that still receive the backend's requests.
    var held: [String] = []
    /// All servers fail their health checks, but serve requests.
    var failsOpen = false
    var hasStickyClients = false
    /// Adaptive balancing decides which servers are slow. A comparison of medians is misled by a mix of fast and slow URLs.
    var avoidsSlowServers = false
    /// `waitForServer`, in milliseconds; 0 without it.
    var serverWaitMs = 0

    package var problems: [Problem] { findings.map { $0.about([name]).ofBackend } }

    private var findings: [Problem] {
        let all = Problem.Requests(backend: name, areFailed: false)
        // A request that only waited for long hasn't failed.
        let affected = Problem.Requests(backend: name, areFailed: unserved != nil || clients.lately[.failed] > 0)
        var problems = [(clientProblem ?? isolatedProblem ?? failingServers)?.linking(to: affected)].compactMap(\.self)
        if let only4xxProblem { problems.append(only4xxProblem.linking(to: all)) }
        problems += hiddenFaults.map { $0.linking(to: all) }
        if let panic {
            problems.append(Problem(.warning, .panic, of: name, Self.text(of: panic, backend: name), hasEvent: true))
        }
        if !held.isEmpty {
            problems.append(
                Problem(
                    .notice, .healthUnknown, of: name,
                    "backend \(name) has no agreed health for its servers yet (a majority of the nodes must load the new "
                        + "configuration), so requests go to \(held.joined(separator: ", "))"))
        }
        if let scalingProblem {
            problems.append(
                Problem(
                    .notice, .autoscalingPaused, of: name, "autoscaling of backend \(name) is paused: \(scalingProblem)"
                ))
        }
        let down = servers.filter { $0.isDown && !$0.isIdle }
        if isUsed, outage == nil, panic == nil, !failsOpen, let first = down.first {
            let why = down.count == 1 && !first.reason.isEmpty ? " (\(first.reason))" : ""
            let are = down.count == 1 ? "is" : "are"
            let left = servers.count { !$0.isDown }
            problems.append(
                Problem(
                    .warning, .backendDegraded, of: name,
                    "backend \(name) is degraded: \(down.map(\.id).listed(atMost: Self.namedMax)) \(are) down\(why); "
                        + "\(left) of \(left + down.count) \(left == 1 ? "is" : "are") left", hasEvent: true
                ).affecting(down.map(\.id)))
        }
        return problems
            + slow.map { server in
                Problem(
                    .warning, .serverSlow, of: "\(name)/\(server.id)",
                    "server \(name)/\(server.id) is slow: its median response time is \(server.median), against \(server.others) "
                        + "for the other servers; `triad drain \(name)/\(server.id)` takes it out of service"
                ).linking(to: all)
            }
    }

    // MARK: errors

    /// Servers whose failures reach few clients or none.
    private var failingServers: Problem? {
        if networkCause != nil || failing.allSatisfy({ $0.avoidance != nil }) { return nil }
        let attempts = ServerOutcomes(sum: servers.map(\.lately))
        let cause = serverCause(statusErrors: attempts.responses5, others: attempts.errors)
        return Problem(
            .warning, .serversFail, of: name,
            "backend \(name) has servers that fail requests: \(shares) in the \(ServerOutcomes.windowName), \(cause)")
    }

    /// Why no server responds at all; nil if one responds, with any status.
    var unserved: String? {
        let all =
            "every request to its servers fails; check the servers' logs for a crash, and whether they expect HTTPS; look for "
            + "`refusal` and `shortage` in the nodes' logs"
        let why = outage ?? (failsEverything ? networkCause.map { "every request fails, \($0)" } ?? all : nil)
        return why.map { Self.outage(of: name, $0, serverWaitMs: serverWaitMs) }
    }

    static func outage(of backend: String, _ why: String, serverWaitMs: Int = 0) -> String {
        guard serverWaitMs > 0 else { return "clients of backend \(backend) get errors: \(why)" }
        let wait = Quantity.textInSeconds(.milliseconds(serverWaitMs))
        return "clients of backend \(backend) wait for a server, and get errors after \(wait): \(why)"
    }

    var failing: [Server] { servers.filter { !$0.isDown && $0.lately.isFailing(minute: $0.minute) } }

    /// The failing servers with their error rates: `a 100% and b 93%`.
    var shares: String {
        failing.map { "\($0.id) \(StatusText.share($0.lately.failedShare ?? 0))" }.listed(atMost: Self.namedMax)
    }

    /// How the requests fail, and the remedy.
    func serverCause(statusErrors: UInt64, others: UInt64) -> String {
        let most = statusErrors > 0 && others > 0 ? "most " : ""
        let how = most + (statusErrors >= others ? "with status 500 and above" : "without a valid response")
        let bad = failing
        guard let first = bad.first, servers.count(where: { !$0.isDown }) > bad.count else {
            return "\(how); \(bad.isEmpty ? "" : "the health checks pass, so ")check the servers' logs"
        }
        return
            "\(how); `triad drain \(name)/\(first.id)` takes \(bad.count == 1 ? "it" : "the first") out of service"
    }

    // MARK: response times

    /// Every server holds a tenth of its requests beyond the histogram's range, so chance decides the medians.
    private var hasLongPolls: Bool {
        servers.allSatisfy { ($0.lately.latency.counts.last ?? 0) *| 10 >= $0.lately.latency.count }
    }

    /// Errors are quick, so such servers are no measure for the others. Nodes exchange 4xx counts only by backend.
    private func mayMostlyRespondWithErrors(_ servers: [Server]) -> Bool {
        let attempts = ServerOutcomes(sum: servers.map(\.lately))
        return (clients.lately[.responses4] +| attempts.responses5) *| 2 > attempts.requests
    }

    /// Servers that take much longer than the others of the backend, with both medians.
    var slow: [(id: String, median: String, others: String)] {
        if avoidsSlowServers || hasLongPolls { return [] }
        let medians: [(id: String, seconds: Double)] = servers.compactMap { server in
            guard server.minute.latency.count >= Self.answersMin, let recent = server.lately.latency.percentile(0.5)
            else { return nil }
            // As with errors, the last minute must confirm a few recent responses, and never counts alone.
            let isTelling = server.lately.latency.count >= ServerOutcomes.tellingMin
            return (server.id, isTelling ? recent : min(recent, server.minute.latency.percentile(0.5) ?? recent))
        }
        let sorted = medians.map(\.seconds).sorted()
        guard sorted.count > 1 else { return [] }
        let middle = (sorted.count - 2) / 2
        let faster = Set(medians.filter { $0.seconds <= sorted[middle] }.map(\.id))
        if mayMostlyRespondWithErrors(servers.filter { faster.contains($0.id) }) { return [] }
        return medians.compactMap { own in
            // The median of the other servers' medians.
            let usual = sorted[own.seconds > sorted[middle] ? middle : middle + 1]
            guard own.seconds >= usual * Self.slownessMin.times, own.seconds >= usual + Self.slownessMin.seconds
            else { return nil }
            return (own.id, StatusText.latency(own.seconds), StatusText.latency(usual))
        }
    }

    /// The text of both the problem and the event.
    package static func text(of panic: Panic, backend: String) -> String {
        "health checks are ignored for backend \(backend): \(panic.text), so all of them get requests"
    }
}

extension BackendFact {
    /// Builds the fact of each configured backend.
    static func all(
        _ configuration: Configuration, _ servers: ServerList, _ situation: Situation, _ metrics: ClusterMetrics,
        now: Instant
    ) -> [BackendFact] {
        let used = configuration.backendsInUse
        return configuration.backends.indices.map { index in
            let backend = configuration.backends[index]
            let work = servers.backends[index].map { metrics.recent(of: $0.name, now: now) }
            var fact = BackendFact(
                name: backend.name,
                servers: zip(servers.backends[index], work).map { server, work in
                    let work = server.admin == .ready ? work : nil
                    let reason = server.health == .down ? server.lastReason(situation.checks) : ""
                    return Server(
                        id: server.id.server, isDown: server.health == .down && server.admin == .ready,
                        isOutOfService: server.admin != .ready, isIdle: server.idleness(situation.checks) != nil,
                        reason: reason, cause: server.health == .down ? server.lastCause(situation.checks) : .other,
                        minute: work?.minute ?? .idle, lately: work?.now ?? .idle)
                })
            (fact.isUsed, fact.isDiscovered) = (used.contains(index), backend.isDiscovered)
            fact.servesFiles = backend.servesFiles
            fact.clients = metrics.outcomes(of: backend.name, now: now)
            fact.nodeWithoutServer = fact.clients.nodeWithoutServer.flatMap {
                configuration.nodes.dropFirst($0).first?.id
            }
            fact.missedByOwner = situation.missedByOwner[backend.name]
            fact.lossyOwner = situation.lossyOwner
            fact.isLimited = servers.backends[index].contains { $0.connectionsMax > 0 }
            fact.serverWaitMs = backend.serverWaitMs
            fact.held = situation.held[backend.name] ?? []
            let isKnown = !situation.isCutOff || servers.backends[index].contains { $0.health != .unknown }
            fact.outage =
                fact.isUsed && fact.held.isEmpty && isKnown
                ? servers.whyNobodyServes(index, checks: situation.checks) : nil
            let hasErrors = work.compactMap { $0?.now.errors }.contains { $0 > 0 }
            if hasErrors, !fact.clients.areFailuresIsolated {
                let totals = servers.backends[index].map { metrics.metrics(of: $0.name, now: now) }
                let errors = totals.reduce(0) { $0 + $1.errorsPerSecond }
                fact.failsEverything = errors >= 1 && errors >= totals.reduce(0) { $0 + $1.requestsPerSecond } * 0.99
            }
            fact.addAdaptive(backend, of: configuration, servers.backends[index], metrics, now: now)
            fact.panic = servers.panics[index]
            fact.scalingProblem = situation.scaling[backend.name]
            return fact
        }
    }
}
