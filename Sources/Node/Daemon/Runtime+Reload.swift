// Runtime+Reload: reloads the configuration file (SIGHUP). It applies what a running process can change, without
// dropping a connection, and reports the settings that need a restart.
//
// A reload is atomic. The data plane is updated first, since only it can find that a port can't be bound; if that
// fails, nothing changes. Every key that isn't `afterRestart` in the configuration's key tables is applied.

import Gossip
import NodeAdminAPI
import NodeConfiguration
import Proxy

/// The state of configuration reloads.
struct Reloading {
    /// The loader's tasks, in order of priority.
    enum Work: CaseIterable {
        case file, candidate, certificates, agreedCertificates
    }

    let loader: ConfigurationLoader
    /// The nodes in the file; `configuration.nodes` are the members.
    var nodes: [Configuration.NodeEntry]
    /// The loader's pending jobs.
    var waiting: Set<Work> = []
    /// The changed settings that need a restart.
    var awaitsRestart: [String] = []
    /// Why the last reload was rejected.
    var problem: String?
    /// Why changed certificate files were rejected.
    var certificateProblem: String?
    /// The configuration digest of the VIP's owner when the certificates were last read.
    var ownersDigest: UInt64?
    /// The interval at which rejected certificates are reread.
    static let certificateRetry = Duration.seconds(300)
    /// When rejected certificates are next reread, even if unchanged.
    var looksAgainAt = Instant(nanoseconds: 0)
    /// The operators' requests that wait for the reload's result.
    var tickets: [AdminTicket] = []
    /// How often an operator has asked for a reload.
    var requested = 0
    /// How often the file was read.
    var count = 0
}

extension Runtime {
    /// An operator's reload. It aborts a pending change, which was checked against the previous file.
    func reload(now: Instant) {
        reloading.requested += 1
        tellChanges(now: now)
        reloadFile(now: now)
    }

    /// Reads the file again, in the background.
    func reloadFile(now: Instant) {
        service.reloading()
        load(.file, now: now)
    }

    /// A reload that was requested through the status port.
    func reload(for ticket: AdminTicket, now: Instant) {
        reloading.tickets.append(ticket)
        reload(now: now)
    }

    /// Queues a job for the loader.
    func load(_ work: Reloading.Work, now: Instant) {
        reloading.waiting.insert(work)
        loadNext(now: now)
    }

    func loadNext(now: Instant) {
        guard !reloading.loader.isBusy, let work = Reloading.Work.allCases.first(where: reloading.waiting.contains)
        else { return }
        // New certificates would replace the candidate in the data plane, so they wait for the canary's end.
        if canary.candidate != nil, work != .file { return }
        reloading.waiting.remove(work)
        do {
            switch work {
            case .file:
                try reloading.loader.read(
                    configuration, connectionsMax: dataPlane.connectionPlaces, workers: dataPlane.workers)
            case .candidate: if try !loadCandidate() { loadNext(now: now) }
            case .certificates:
                reloading.ownersDigest = ownersDigest(now: now)
                try reloading.loader.readCertificates(
                    configuration, ownersDigest: reloading.ownersDigest, workers: dataPlane.workers)
            case .agreedCertificates:
                let agreed = certificates.state.certificates.map(\.certificate)
                guard agreed != configuration.agreedCertificates else { return loadNext(now: now) }
                try reloading.loader.prepare(agreed, in: configuration, workers: dataPlane.workers)
            }
        } catch {
            if work == .file { return refuseReload("the file can't be read now: \(error)", now: now) }
            if work == .candidate { return canary.loading = .left("\(error)") }
            refuseCertificates("\(error)")
        }
    }

    private func answerReload(_ code: Int, _ text: String, now: Instant) {
        for ticket in reloading.tickets { status.answer(ticket, status: code, text: text, now: now.nanoseconds) }
        reloading.tickets = []
    }

    /// The loader is done.
    func takeLoaded(now: Instant) {
        guard let outcome = reloading.loader.take() else { return }
        defer { loadNext(now: now) }
        if case .described(let changes) = outcome { log.add(.reload, changes) }
        switch outcome {
        case .certificates(let fresh, let news): serve(fresh, news, now: now)
        case .candidate(let session, let result): useCandidate(result, of: session, now: now)
        case .sameCertificates: noteCertificates()
        case .refusedCertificates(let problems): refuseCertificates(problems)
        // Another reload was requested meanwhile, so this result may be out of date.
        case _ where reloading.waiting.contains(.file): break
        case .refused(let problems): refuseReload("the file is not valid: \(problems)", now: now)
        case .read(let fresh, let prepared): apply(fresh, prepared, now: now)
        case .described(let changes):
            answerReload(200, changes, now: now)
            reloading.count += 1
            tellChanges(now: now)
            service.ready()
        }
    }

    private func refuseReload(_ reason: String, now: Instant) {
        reloading.problem = reason
        log.add(.reload, "nothing changed, \(reason)", level: .error)
        answerReload(409, "nothing changed, \(reason)", now: now)
        reloading.count += 1
        tellChanges(now: now)
        service.ready()
    }

    private func apply(_ fresh: Configuration, _ prepared: PreparedConfiguration, now: Instant) {
        if let problem = configuration.vipProblem(in: fresh, on: me) ?? ownPorts.problem(in: fresh) {
            return refuseReload(problem, now: now)
        }
        leaveCanary("it reloads its file", now: now)
        var before = configuration
        before.vips = vips.file
        var after = prepared.configuration
        let freshServers = ServerList(configuration: after.located(by: names.answers), table: core.table)
        let held = published.held
        published.held.begin(from: before, to: after, table: published.table)
        let table = freshTable(of: freshServers)
        do throws(ProxyProblem) {
            try dataPlane.apply(prepared.proxy, table)
        } catch {
            published.held = held
            return refuseReload("\(error)", now: now)
        }
        (published.table, servers, published.stale) = (table, freshServers, .all)
        propose(fresh)
        after.gossip.keys = configuration.gossip.keys
        reloading.awaitsRestart = after.whatNeedsRestart(comparedTo: fresh)
        reloading.problem = nil
        noteCertificates(after.source.certificateProblem)
        certificateWatch.watch(fresh.source.files)
        listWatch.follow(fresh, dataPlane)
        restartWatch.follow(fresh, node: configuration.nodes[me.index].id)
        command.forgetFailures()
        var shown = after
        shown.adoptDigests(of: fresh, without: Configuration.sections(named: reloading.awaitsRestart))
        use(shown, statusTLS: prepared.statusTLS)
        if after.hasPrivateKeys { System.forbidCoreDumps() }
        takeMembers(now: now)
        followVIPs(now: now)
        feed(.wanted(fresh.wantedNodes), now: now)
        if gateway == nil || before.leadership.gateway != after.leadership.gateway { openGateway(now: now) }
        tryEchoes()
        watchNames()
        log.adopt(after.log)
        status.access = configuration.statusAccess
        let rest =
            reloading.awaitsRestart.isEmpty
            ? ""
            : "; these changes take effect only after a restart: \(reloading.awaitsRestart.joined(separator: ", "))"
        let isProposal = vips.differs && fresh.nodes.count > 1
        let proposal = isProposal ? "; the VIPs change once a majority of the nodes has this file" : ""
        reloading.loader.describe { [before, shown] in
            before.changes(to: shown) + rest + proposal
        }
    }

    /// Swaps in the loader's result, but keeps the agreed members and VIPs, which may have changed since it began.
    func use(_ fresh: Configuration, statusTLS: TLSServer?) {
        var fresh = fresh
        fresh.keepAgreed(of: configuration)
        ConfigurationLoader.discard((configuration, status.tls))
        (configuration, status.tls) = (fresh, statusTLS)
    }

    /// Applies the settings that involve other nodes: gossip keys, members and VIPs.
    private func propose(_ fresh: Configuration) {
        rekey(fresh)
        // If the file omits this node, keep its current entry.
        let own = configuration.nodes[me.index]
        reloading.nodes = fresh.nodes + (fresh.index(of: own.id) == nil ? [own] : [])
        vips.file = fresh.vips
    }

    /// Tells the core what it has to know of the file, and through it the other nodes.
    func tellConfiguration(now: Instant) {
        feed(
            .reconfigured(
                servers: configuration.located(by: names.answers).serverIDs,
                digest: UInt64(configuration.digest, radix: 16) ?? 0,
                sections: configuration.sectionDigests, leadership: configuration.leadershipRules),
            now: now)
    }

    /// Switches gossip to the new keys. No datagram is lost as long as each node has the keys that the others sign
    /// with.
    private func rekey(_ fresh: Configuration) {
        let keys = fresh.gossip.keys
        guard configuration.takesKeys(of: fresh) else { return }
        configuration.gossip.keys = keys
        gossip.use(keys: keys)
        updateDocuments()
        log.add(.reload, "gossip is signed with the first of \(keys.count) keys now")
    }
}
