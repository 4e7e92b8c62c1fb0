// Outage: detects backends that have servers but no usable one, so that their clients get errors.

import Proxy
package import NodeConfiguration

extension ActiveServer {
    /// This node's last check, if it agrees with the cluster.
    private func agreeing(_ checks: Prober.Views) -> ProbeView? {
        checks[name].flatMap { $0.verdict.rawValue == health.rawValue && !$0.reason.isEmpty ? $0 : nil }
    }

    func lastReason(_ checks: Prober.Views) -> String { agreeing(checks)?.reason ?? reason }

    func lastCause(_ checks: Prober.Views) -> FailureCause { agreeing(checks)?.cause ?? cause }

    /// Why the server is down by design; nil if it isn't down, or has failed.
    func idleness(_ checks: Prober.Views) -> StatusReport.Idleness? {
        health != .down
            ? nil
            : evacuatedWith != nil ? .maintenance : lastCause(checks) == .standby ? .standby : isSpare ? .spare : nil
    }
}

extension StatusReport {
    /// The ways in which a server can be unused without being a problem.
    package enum Idleness: String, Sendable {
        /// The server works, but has another role than the check asks for, or another server is selected.
        case standby
        /// The server is started only when it is needed.
        case spare
        /// The server's machine is evacuated.
        case maintenance
    }
}

extension StatusReport.Server {
    /// The health as people see it.
    package var healthText: String { idle?.rawValue ?? health }

    /// Like `ActiveServer.canServe`, but from a status report.
    package func canServe(isPanicking: Bool) -> Bool {
        weight > 0 && serviceState == "ready" && (health == "up" || isPanicking && health == "down")
    }
}

extension StatusReport {
    /// A backend with `files` has no servers whose health could show its state, so its problems decide.
    mutating func markSitesThatAreDown() {
        let failing = problems.filter { $0.level == .outage || $0.id.kind == .nothingPublished }.flatMap(\.backends)
        let named = Set(failing + sites.filter { !$0.lack.isEmpty && $0.served.isEmpty }.map(\.backend))
        for index in backends.indices where backends[index].servesFiles {
            backends[index].isSiteDown = named.contains(backends[index].name)
        }
    }
}

extension StatusReport.Backend {
    /// How many servers get requests.
    package var serving: Int { servers.count { $0.canServe(isPanicking: ignoresHealth) } }

    /// Servers that are down get requests too.
    package var ignoresHealth: Bool { panic || failsOpen }

    /// This server gets requests, and no other one does.
    package func isLast(_ id: String) -> Bool {
        serving == 1 && servers.contains { $0.id == id && $0.canServe(isPanicking: ignoresHealth) }
    }
}

extension ServerList {
    /// The outage message of the first backend without a usable server; nil if there is none.
    /// - Parameters:
    ///   - used: the indices of the backends that frontends send requests to.
    ///   - held: the names of the backends that are served anyway: by servers from before a reload, or by failing open.
    ///   - serverWaitMs: the `waitForServer` of the backend with this index.
    package func outage(used: Set<Int>, held: Set<String>, serverWaitMs: (Int) -> Int = { _ in 0 }) -> String? {
        for index in unserved.sorted() where used.contains(index) && !held.contains(names[index]) {
            guard let why = whyNobodyServes(index) else { continue }
            return BackendFact.outage(of: names[index], why, serverWaitMs: serverWaitMs(index))
        }
        return nil
    }

    /// Why none of a backend's servers is usable, with a remedy; nil if one is.
    func whyNobodyServes(_ backend: Int, checks: Prober.Views = [:]) -> String? {
        let servers = backends[backend]
        guard unserved.contains(backend) else { return nil }
        var rest = servers
        func tally(_ word: String, _ isMeant: (ActiveServer) -> Bool) -> String? {
            let count = rest.count(where: isMeant)
            rest.removeAll(where: isMeant)
            return count == 0 ? nil : "\(count) \(word)"
        }
        let why = [
            tally("evacuated") { $0.evacuatedWith != nil },
            tally("in maintenance") { $0.admin == .maint },
            tally("drained") { $0.admin == .drain || $0.health == .drain },
            tally("standby or spare") { $0.idleness(checks) != nil },
            tally("down") { $0.health == .down }, tally("not checked yet") { $0.health != .up },
            tally("with weight 0") { _ in true },
        ]
        let said = Set(servers.lazy.filter { $0.health == .down && $0.admin == .ready }.map { $0.lastReason(checks) })
            .subtracting([""])
        let reasons = said.isEmpty ? "" : "; health checks report: \(said.sorted().listed(atMost: 2))"
        let idle = servers.first { $0.admin != .ready && $0.health == .up && $0.weight > 0 }
        let command = idle.map { server in server.evacuatedWith.map { "restore \($0)" } ?? "ready \(server.name)" }
        let remedy = command.map { "; `triad \($0)` puts one back into service" } ?? ""
        return "no server can serve (\(why.compactMap(\.self).joined(separator: ", ")))\(reasons)\(remedy)"
    }
}

extension StatusReport.VIP {
    /// The address without its prefix length.
    package var host: String { String(address.prefix { $0 != "/" }) }

    /// The text to show when no owner is known. Only a node with a quorum can be sure that there is none.
    package func missingOwner(hasQuorum: Bool) -> String {
        if hasQuorum { return "none" }
        return lastOwner.map { "unknown (last seen on \($0))" } ?? "unknown"
    }
}
