// BackendFact: what a backend's clients get: whether anybody can answer them, how many of the answers are errors, and how long
// they take.

import Gossip
import Proxy
import NodeBase
package import NodeConfiguration

package struct BackendFact: Fact {
    struct Server: Sendable {
        var id: String
        /// By the cluster's verdict, and not taken out by an operator.
        var isDown = false
        /// Of its last check.
        var reason = ""
        /// Of the last minute, and of its last ten to twenty seconds, all nodes together.
        var minute = ServerOutcomes()
        var lately = ServerOutcomes()

        /// As it does now.
        var present: ServerOutcomes { ServerOutcomes(lately: lately, minute: minute) }
    }

    /// Fewer say nothing of what clients get.
    static let requestsMin = ServerOutcomes.tellingMin
    /// An outage when so many of a backend's requests fail: about half, since one bad server of two makes that now a little more and now a
    /// little less. And a warning from so many on.
    static let failedMin = (outage: 0.4, warning: 0.1)
    /// A server is slow whose median is so many times that of the others, and so much more.
    private static let slownessMin = (times: 5.0, seconds: 0.05)
    /// Fewer answers say nothing about a median.
    private static let answersMin: UInt64 = 5
    private static let namedMax = 3

    var name: String
    var servers: [Server]
    /// Frontends send requests there.
    var isUsed = true
    /// Why nobody can answer; nil when a server can.
    var outage: String?
    /// By the rates of the last second or two.
    var failsEverything = false
    var panic: Panic?
    /// How many servers it should have is decided by its load, so some are off.
    var isScaled = false
    var scalingProblem: String?
    /// Servers of before a reload that still do its work.
    var held: [String] = []

    package var problems: [Problem] {
        var problems = errors
        if let panic {
            problems.append(Problem(.warning, Self.text(of: panic, backend: name), hasEvent: true))
        }
        if !held.isEmpty {
            problems.append(
                Problem(
                    .notice,
                    "backend \(name) has no verdict on its servers yet (a majority of the nodes has to read the new file), so "
                        + "requests go to \(held.joined(separator: ", "))"))
        }
        if let scalingProblem {
            problems.append(
                Problem(
                    .notice, "how many servers backend \(name) should have isn't decided: \(scalingProblem)"))
        }
        let down = servers.filter(\.isDown)
        if isUsed, !isScaled, outage == nil, panic == nil, let first = down.first {
            let why = down.count == 1 && !first.reason.isEmpty ? " (\(first.reason))" : ""
            let are = down.count == 1 ? "is" : "are"
            let left = servers.count - down.count
            problems.append(
                Problem(
                    .warning,
                    "backend \(name) lacks servers: \(down.map(\.id).listed(atMost: Self.namedMax)) \(are) down\(why); "
                        + "\(left) of \(servers.count) \(left == 1 ? "is" : "are") left", hasEvent: true))
        }
        return problems
            + slow.map { server in
                Problem(
                    .warning,
                    "server \(name)/\(server.id) is slow: half of its answers take longer than \(server.median), those of the "
                        + "others \(server.others); `triad drain \(name)/\(server.id)` takes it out")
            }
    }

    // MARK: errors

    private var errors: [Problem] {
        if let unserved { return [Problem(.outage, unserved)] }
        let felt = present.felt
        let share = felt.failedShare ?? 0
        if felt.requests >= Self.requestsMin, share >= Self.failedMin.warning {
            let which = failing.isEmpty || failing.count == servers.count ? "" : " (\(shares))"
            let failed = "\(StatusText.part(felt.failed, of: felt.requests)) requests failed\(which)"
            let level: Problem.Level = share >= Self.failedMin.outage ? .outage : .warning
            return [Problem(level, Self.outage(of: name, "\(failed), \(cause)"))]
        }
        return failing.isEmpty
            ? [] : [Problem(.warning, "backend \(name) has servers that fail requests: \(shares), \(cause)")]
    }

    /// All its servers together, as they do now.
    private var present: ServerOutcomes {
        ServerOutcomes(
            lately: ServerOutcomes(sum: servers.map(\.lately)), minute: ServerOutcomes(sum: servers.map(\.minute)))
    }

    /// Why no server answers anybody; nil when one does, whatever it says.
    var unserved: String? {
        let all =
            "every request to its servers fails; look at what the servers log, and for `refusal` and `shortage` in the nodes' logs"
        let why = outage ?? (failsEverything ? all : nil)
        return why.map { Self.outage(of: name, $0) }
    }

    static func outage(of backend: String, _ why: String) -> String {
        "clients of backend \(backend) get errors: \(why)"
    }

    private var failing: [Server] { servers.filter { !$0.isDown && $0.present.isFailing } }

    /// Of those that fail: `a 100 % and b 93 %`.
    private var shares: String {
        failing.map { "\($0.id) \(StatusText.share($0.present.failedShare ?? 0))" }.listed(atMost: Self.namedMax)
    }

    /// How requests fail, and what would help.
    private var cause: String {
        let all = present
        let most = all.responses5 > 0 && all.errors > 0 ? "most " : ""
        let how = most + (all.responses5 >= all.errors ? "with status 500 and above" : "without a usable answer")
        let bad = failing
        guard let first = bad.first, servers.count(where: { !$0.isDown }) > bad.count else {
            return "\(how); \(bad.isEmpty ? "" : "the checks pass, so ")look at what the servers log"
        }
        return "\(how); `triad drain \(name)/\(first.id)` takes \(bad.count == 1 ? "it" : "the first") out"
    }

    // MARK: times

    /// Servers that take much longer than the others of the backend, with both medians.
    var slow: [(id: String, median: String, others: String)] {
        let medians: [(id: String, seconds: Double)] = servers.compactMap { server in
            let isTelling = server.lately.latency.count >= ServerOutcomes.tellingMin
            let latency = isTelling ? server.lately.latency : server.minute.latency
            guard latency.count >= Self.answersMin else { return nil }
            return latency.percentile(0.5).map { (id: server.id, seconds: $0) }
        }
        let sorted = medians.map(\.seconds).sorted()
        guard sorted.count > 1 else { return [] }
        let middle = (sorted.count - 2) / 2
        return medians.compactMap { own in
            // The middle one of the others.
            let usual = sorted[own.seconds > sorted[middle] ? middle : middle + 1]
            guard own.seconds >= usual * Self.slownessMin.times, own.seconds >= usual + Self.slownessMin.seconds
            else { return nil }
            return (own.id, StatusText.latency(own.seconds), StatusText.latency(usual))
        }
    }

    /// For the event, too.
    package static func text(of panic: Panic, backend: String) -> String {
        "verdicts are ignored for backend \(backend): \(panic.text), so all of them get requests"
    }
}

extension BackendFact {
    /// What the cluster knows of each backend.
    /// - Parameters:
    ///   - held: the servers that do a backend's work beside its own, by its name.
    ///   - scaling: why a backend's number of servers isn't decided, by its name.
    ///   - isCutOff: as in `Situation`.
    static func all(
        _ configuration: Configuration, _ servers: ServerList, held: [String: [String]], scaling: [String: String],
        isCutOff: Bool, _ metrics: ClusterMetrics, now: Instant
    ) -> [BackendFact] {
        let used = configuration.backendsInUse
        return configuration.backends.indices.map { index in
            let backend = configuration.backends[index]
            let work = servers.backends[index].map { metrics.recent(of: $0.name, now: now) }
            var fact = BackendFact(
                name: backend.name,
                servers: zip(servers.backends[index], work).map { server, work in
                    let work = server.admin == .ready ? work : nil
                    return Server(
                        id: server.id.server, isDown: server.health == .down && server.admin == .ready,
                        reason: server.reason, minute: work?.minute ?? ServerOutcomes(),
                        lately: work?.now ?? ServerOutcomes())
                })
            fact.isUsed = used.contains(index)
            fact.held = held[backend.name] ?? []
            let isKnown = !isCutOff || servers.backends[index].contains { $0.health != .unknown }
            fact.outage = fact.isUsed && fact.held.isEmpty && isKnown ? servers.whyNobodyServes(index) : nil
            if work.contains(where: { $0?.now.errors ?? 0 > 0 }) {
                let totals = servers.backends[index].map { metrics.metrics(of: $0.name, now: now) }
                let errors = totals.reduce(0) { $0 + $1.errorsPerSecond }
                fact.failsEverything = errors >= 1 && errors >= totals.reduce(0) { $0 + $1.requestsPerSecond } * 0.99
            }
            fact.panic = servers.panics[index]
            fact.isScaled = backend.autoscale != nil
            fact.scalingProblem = scaling[backend.name]
            return fact
        }
    }
}
