// Runtime+Reload: SIGHUP. The file is read again; what a running process can change, it changes, without dropping a
// connection, and of the rest it says what waits for a restart.
//
// All or nothing: the data plane comes first, since a port that can't be had is found out there, and a file that can't be
// served changes nothing at all. Whatever isn't `afterRestart` in the configuration's key tables follows the file.

import Gossip
import Proxy
import NodeConfiguration
import NodeReport

/// What became of the configuration file since the start.
struct Reloading {
    /// What the loader does, the most important first.
    enum Work: CaseIterable {
        case file, candidate, certificates, agreedCertificates
    }

    let loader: ConfigurationLoader
    /// As the file names them; `configuration.nodes` are the members.
    var nodes: [Configuration.NodeEntry]
    /// What it has to do next.
    var waiting: Set<Work> = []
    /// What the file says otherwise than this process does, until it is started again.
    var awaitsRestart: [String] = []
    /// Why the file as it was last read again isn't what this process does.
    var problem: String?
    /// Why certificates that were written anew aren't used.
    var certificateProblem: String?
    /// What the VIP's owner used when certificates were last looked at.
    var ownersDigest: UInt64?
    /// Between two looks at certificates that aren't used.
    static let patience = Duration.seconds(300)
    /// Then they are looked at again, although they didn't change.
    var looksAgainAt = Instant(nanoseconds: 0)
    /// Operators who wait to hear what came of it.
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

    /// The same through the status port.
    func reload(for ticket: AdminTicket, now: Instant) {
        reloading.tickets.append(ticket)
        reload(now: now)
    }

    /// Has it done as soon as the loader can.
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
        // Asked for again meanwhile, perhaps with the file as it was before it changed.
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
        var shown = after
        shown.adoptDigests(of: fresh, without: Configuration.sections(named: reloading.awaitsRestart))
        use(shown, statusTLS: prepared.statusTLS)
        if after.hasPrivateKeys { System.forbidCoreDumps() }
        takeMembers(now: now)
        followVIPs(now: now)
        feed(.wanted(fresh.wantedNodes), now: now)
        if before.leadership.gateway != after.leadership.gateway { openGateway(now: now) }
        tryEchoes()
        watchNames()
        log.adopt(after.log)
        status.access = configuration.statusAccess
        let rest =
            reloading.awaitsRestart.isEmpty
            ? "" : "; changed too, but only after a restart: \(reloading.awaitsRestart.joined(separator: ", "))"
        let isProposal = vips.differs && fresh.nodes.count > 1
        let proposal = isProposal ? "; the VIPs change once most nodes have this file" : ""
        reloading.loader.describe { [before, shown] in
            before.changes(to: shown) + rest + proposal
        }
    }

    /// Puts in use what the loader has made. The cluster may have agreed on other members and VIPs since it began.
    func use(_ fresh: Configuration, statusTLS: TLSServer?) {
        var fresh = fresh
        fresh.keepAgreed(of: configuration)
        ConfigurationLoader.discard((configuration, status.tls))
        (configuration, status.tls) = (fresh, statusTLS)
    }

    /// What concerns the other nodes, too.
    private func propose(_ fresh: Configuration) {
        rekey(fresh)
        // A file that leaves this node out says nothing of where it is.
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

    /// Gossip goes on with the new keys from here on: none of it is lost as long as each node knows what the others sign with.
    private func rekey(_ fresh: Configuration) {
        let keys = fresh.gossip.keys
        guard configuration.takesKeys(of: fresh) else { return }
        configuration.gossip.keys = keys
        gossip.use(keys: keys)
        updateDocuments()
        log.add(.reload, "gossip is signed with the first of \(keys.count) keys now")
    }
}
