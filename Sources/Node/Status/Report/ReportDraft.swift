// ReportDraft: a partial status report, with the inputs for the parts that grow with the number of servers.
//
// A draft is cheap for the control thread to create: it shares copy-on-write values and renders no text. The reporter
// completes it on its own thread (see Reporter), where the work can't delay a heartbeat.

package import Gossip
package import NodeCertificates
package import NodeConfiguration
package import Proxy

package struct ReportDraft: Sendable {
    /// The maximum number of certificate names listed per frontend.
    private static let namesMax = 20

    /// Complete except for each backend's servers and queue, the traffic and the certificates.
    var report: StatusReport
    package let now: Instant
    /// The time of day, milliseconds since 1970.
    package let wallMs: Int64
    package let configuration: Configuration
    let core: Member
    let servers: ServerList
    /// This node's own checks.
    let checks: Prober.Views
    /// The certificates that the cluster has agreed on.
    package var agreed: AgreedState
    /// The facts from which problems are derived.
    package var situation: Situation

    package init(
        report: StatusReport, now: Instant, wallMs: Int64, configuration: Configuration, core: Member,
        servers: ServerList, checks: Prober.Views, agreed: AgreedState = AgreedState(),
        situation: Situation = Situation()
    ) {
        self.report = report
        self.now = now
        self.wallMs = wallMs
        self.configuration = configuration
        self.core = core
        self.servers = servers
        self.checks = checks
        self.agreed = agreed
        self.situation = situation
    }

    /// The whole report.
    /// - Parameters:
    ///   - metrics: the metrics of this node's data plane.
    ///   - work: all nodes' per-server metrics.
    ///   - certificates: the evaluation of the certificates.
    package func complete(_ metrics: Metrics, _ work: ClusterMetrics, _ certificates: CertificateFact) -> StatusReport {
        var whole = report
        let nodes = configuration.nodes.map(\.id)
        let silent = Set(report.nodes.lazy.filter { !$0.alive }.map(\.id))
        for index in whole.backends.indices {
            let backend = configuration.backends[index]
            whole.backends[index].servesFiles = backend.servesFiles
            whole.backends[index].queue = metrics.backends[backend.name] ?? BackendMetrics()
            if let unserved = work.recent(of: ServerLedger.unservedRow(of: backend.name), now: now) {
                whole.backends[index].unservedLately = unserved.now.requests
                whole.backends[index].unservedInMinute = unserved.minute.requests
            }
            whole.backends[index].servers = servers.backends[index].map {
                server(
                    from: $0, of: backend, metrics.servers[$0.name] ?? ServerMetrics(),
                    work.work(with: $0.name, nodes: nodes, now: now), nodes: nodes, silent: silent)
            }
            if let selected = core.tableInUse.selections[backend.name] {
                let isWithdrawn = servers.isWithdrawn(selected, of: index)
                whole.backends[index].record(StatusReport.Selection(selected, isWithdrawn: isWithdrawn, wallMs: wallMs))
            }
        }
        let voters = Set(configuration.nodes.lazy.filter(\.votesOnly).map(\.id))
        for index in whole.nodes.indices { whole.nodes[index].votesOnly = voters.contains(whole.nodes[index].id) }
        whole.traffic = traffic(metrics)
        whole.work.trace.adoptErrors(of: work.outcomeTrace)
        let certified = whole.traffic.frontends.map { $0.certifiedNames ?? [] }
        for (index, hosts) in configuration.hosts(certified: certified) { whole.backends[index].hosts = hosts }
        whole.certificates = configuration.servedCertificates
        whole.denials.bans = BanList(core.tableInUse.bans, timeMs: core.banTime(now: now), wallMs: wallMs)
        whole.denials.lists = configuration.source.addressFiles.map {
            .init(file: $0.list.name, networks: $0.list.set.count)
        }
        whole.orders = configuration.orderedSites.map { SitePlan($0, directory: configuration.acme.url, agreed) }
        let wallSeconds = Int(System.wallMilliseconds() / 1_000)
        whole.unusedCertificates = RetiredCertificates(whole.orders, configuration, agreed, now: wallSeconds).unused
        let failed = FailedOrders(whole.orders, configuration)
        whole.containers = configuration.docker.map { _ in
            configuration.discovery.sites.containers.map { failed.applied(to: $0.checked(by: servers)) }
        }
        let facts = situation.backends(configuration, servers, work, now: now)
        for (index, fact) in facts.enumerated() {
            whole.backends[index].record(slow: fact.slow.map(\.id))
            whole.backends[index].isAdaptive = configuration.isAdaptive(configuration.backends[index])
            whole.backends[index].clients = fact.clients
            whole.backends[index].failsOpen = fact.failsOpen
            for (number, server) in fact.servers.enumerated() {
                whole.backends[index].servers[number].avoidance = server.avoidance
                if server.avoidance == .slow { whole.backends[index].servers[number].isSlow = true }
            }
        }
        let findings = Findings(situation.problems(facts, certificates), facts)
        (whole.problems, whole.unserved) = (findings.problems, whole.unserved ?? findings.unserved)
        whole.markSitesThatAreDown()
        return whole
    }

    private func server(
        from server: ActiveServer, of backend: Configuration.Backend, _ metrics: ServerMetrics,
        _ work: StatusReport.ServerWork, nodes: [String], silent: Set<String>
    ) -> StatusReport.Server {
        // The last view of an unreachable node is stale, so it is shown as unknown.
        let views = nodes.enumerated().filter { !$0.element.isEmpty }.map { index, node in
            let view = silent.contains(node) ? nil : core.view(of: server.id, by: MemberID(index))
            return StatusReport.View(node: node, health: (view?.health ?? .unknown).rawValue)
        }
        let since = server.sinceMs == 0 ? 0 : Double(max(0, wallMs - server.sinceMs)) / 1000
        let check = checks[server.name]
        var shown = StatusReport.Server(
            id: server.id.server, address: server.address.description, health: server.health.rawValue,
            admin: server.admin.rawValue, weight: server.weight, isBackup: server.isBackup,
            maxConnections: server.connectionsMax, reason: reason(of: server, check), sinceSeconds: since, views: views,
            metrics: metrics, checkSeconds: check.flatMap { $0.checkedNs > 0 ? Double($0.latencyNs) / 1e9 : nil },
            work: work)
        shown.origin = server.origin.rawValue
        shown.idle = server.idleness(checks)
        if server.evacuatedWith != nil { (shown.admin, shown.isEvacuated) = (server.operatorState.rawValue, true) }
        if server.health == .up, server.sinceMs > 0, backend.slowStartMs > 0 {
            shown.slowStart = StatusReport.SlowStart(upSeconds: since, spanMs: backend.slowStartMs)
        }
        if let rule = backend.outlier {
            shown.setAsideBy = StatusReport.Outlier(errors: rule.errors, statusErrors: rule.countsStatus)
                .nodesAside(work.byNode)
        }
        return shown
    }

    /// The result of this node's last check, after the reason for the agreed health if the two disagree.
    private func reason(of server: ActiveServer, _ check: ProbeView?) -> String {
        guard let check, !check.reason.isEmpty else {
            return server.reason.isEmpty ? "not checked yet" : server.reason
        }
        if server.reason.isEmpty {
            return check.verdict == .unknown ? check.reason : "no agreed result yet; here: \(check.reason)"
        }
        let isOther = check.verdict != .unknown && check.verdict.rawValue != server.health.rawValue
        return isOther ? "\(server.reason); here: \(check.reason)" : server.lastReason(checks)
    }

    private func traffic(_ metrics: Metrics) -> StatusReport.Traffic {
        let frontends = configuration.frontends.map { frontend in
            let (rules, rest) = configuration.rules(of: frontend)
            let tls = frontend.settings.tls.flatMap { tls in
                frontend.tlsOptions?.settings(tls, with: configuration.agreedCertificates)
            }
            return StatusReport.Frontend(
                name: frontend.name, address: frontend.endpoint,
                backend: frontend.backendName.isEmpty ? nil : frontend.backendName, mode: frontend.trafficMode.rawValue,
                isForwardedByKernel: frontend.isForwardedByKernel, rules: rules,
                routes: frontend.routes.map {
                    StatusReport.Route(
                        host: $0.sni ?? $0.host, path: $0.path, backend: configuration.backends[$0.backend].name)
                }, rest: rest,
                certifiedNames: tls.map { Array($0.certificates.lazy.flatMap(\.names).prefix(Self.namesMax)) },
                maxConnections: frontend.connectionsMax ?? 0, metrics: metrics.frontends[frontend.name] ?? Tally())
        }
        return StatusReport.Traffic(
            totals: metrics.totals, accessLog: metrics.accessLog, frontends: frontends, causes: metrics.causes)
    }
}
