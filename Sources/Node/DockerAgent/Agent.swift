// Agent: the loop of `triad docker`. Surveys and reports run in the background, so an event reaches the relay at once,
// even while the engine or the cluster hangs. It keeps nothing on disk, and retries for ever, unless only a restart helps.

import Glibc
import Gossip
import NodeContainers
import NodeHTTPClient
import NodeSupport
import Proxy

final class Agent {
    private enum Pause {
        static let list = Duration.seconds(10)
        static let report = Duration.seconds(10)
        static let retry = Duration.seconds(1)
        /// Between attempts to connect to a container that has just changed, and to find the leader.
        static let eager = Duration.milliseconds(100)
        static let eagerness = Duration.seconds(30)
        /// How long a report waits for the relay to confirm new ports.
        static let relay = Duration.seconds(5)
        /// How long a new agent looks for a leader before it starts with another node's state, which may be older.
        static let leader = Duration.seconds(3)
    }

    /// How long one container's inspection may delay the others.
    private static let inspectionMs = 2_000
    /// An engine that is just starting may look like a replaced socket once.
    private static let staleSocketCountMax = 3

    private struct Schedule {
        var list = Instant.now
        var connect = Instant.now
        var report = Instant.now
        /// Nothing of its kind starts before these.
        var earliest = (survey: Instant.now, report: Instant.now, relay: Instant.now)
        var eagerUntil = Instant.now.advanced(by: Pause.eagerness)
        var relayTimeout = Instant.now
        /// Set by the first reply of a node that knows no leader.
        var leaderTimeout: Instant?
    }

    private let signals: Int32
    private let wake: SignaledState<Void>
    private let surveying: BackgroundTask<Survey>
    private let reporting: BackgroundTask<Result<AgentReply, HTTPError>>
    private var survey: Survey
    private let cluster: ClusterLink
    private var host = HostState() { didSet { list = nil } }
    /// `host.list`; nil if the host has changed since it was last needed.
    private var list: [Container]?
    private var schedule = Schedule()
    private var events: EventStream?
    private var relay: (process: Int32, link: RelayLink)?
    /// The leader's latest reply. If the agent has never found one, the reply of another node.
    private var settings: AgentReply?
    /// The latest that was sent.
    private var report = AgentReport()
    private var hasList = false
    /// By subject, the latest line in the log.
    private var logged: [String: String] = [:]

    init(_ engine: Engine, _ cluster: ClusterLink) throws(SystemError) {
        (signals, wake) = (try SignalDescriptor.open([SIGTERM, SIGINT]), try SignaledState(()))
        let runner = ThreadRunner(waking: wake)
        (surveying, reporting) = (BackgroundTask("survey", on: runner), BackgroundTask("report", on: runner))
        survey = Survey(engine, waitMs: Self.inspectionMs)
        self.cluster = cluster
        report.boot = RandomKey.bytes().prefix(8).hexadecimal()
    }

    /// Returns after a signal.
    func run() throws(HTTPError) {
        while true {
            let now = Instant.now
            wake.drain()
            if let signal = SignalDescriptor.drain(signals).first { return stop(endsRelay: signal == SIGINT) }
            readEvents(now)
            readRelay(now)
            if let finished = surveying.take() { try finish(finished, now) }
            if let result = reporting.take() { try finish(result, now) }
            if let settings {
                startSurvey(settings, now)
                if hasList { updateRelay(settings, now) }
            }
            startReport(now)
            wait(now)
        }
    }

    private func wait(_ now: Instant) {
        let times = [schedule.connect, schedule.earliest.survey, schedule.earliest.report]
        let pause = times.filter { $0 > now }.reduce(Pause.retry) { min($0, now.duration(to: $1)) }
        var entries = [signals, wake.descriptor, events?.descriptor, relay?.link.descriptor].map {
            pollfd(fd: $0 ?? -1, events: Int16(POLLIN), revents: 0)
        }
        if relay?.link.isFlushed == false { entries[3].events |= Int16(POLLOUT) }
        _ = poll(&entries, nfds_t(entries.count), Int32(pause.milliseconds) + 1)
    }

    private func stop(endsRelay: Bool) {
        guard let relay else { return }
        if endsRelay {
            kill(relay.process, SIGKILL)
        } else {
            Console.error(
                "stopped; the relay (process \(relay.process)) serves its containers until they end or another agent starts"
            )
        }
    }

    private func log(_ subject: String, _ text: String) {
        if logged.updateValue(text, forKey: subject) != text { Console.error(text) }
    }

    // MARK: The engine

    private func readEvents(_ now: Instant) {
        for event in events?.receive() ?? [] { host.apply(event, now: now) }
        guard events?.hasEnded == true, let ended = events.take() else { return }
        System.close(ended.descriptor)
        schedule.earliest.survey = now.advanced(by: Pause.retry)
    }

    private func startSurvey(_ settings: AgentReply, _ now: Instant) {
        let lists = events == nil || survey.failure != nil || !host.changed.isEmpty || now >= schedule.list
        guard !surveying.isPending, now >= schedule.earliest.survey,
            lists || now >= schedule.connect && host.awaitsPorts
        else { return }
        if !host.changed.isEmpty { schedule.eagerUntil = now.advanced(by: Pause.eagerness) }
        if lists { schedule.list = now.advanced(by: Pause.list) }
        (survey.containers, schedule.earliest.survey) = (host.containers, now.advanced(by: Pause.eager / 2))
        surveying.start { [survey, subscribes = events == nil, changed = lists ? host.beginSurvey() : nil] in
            var survey = survey
            survey.run(subscribes: subscribes, changed: changed, settings)
            return survey
        }
    }

    private func finish(_ finished: Survey, _ now: Instant) throws(HTTPError) {
        survey = finished
        guard survey.staleSocketCount < Self.staleSocketCountMax else {
            throw HTTPError(
                description: "Docker has replaced its socket, and the agent still sees the old one; "
                    + "exiting, so that a restart of the agent's container mounts the new one")
        }
        events = survey.events.take() ?? events
        schedule.connect = now.advanced(by: now < schedule.eagerUntil ? Pause.eager : Pause.retry)
        log("engine", survey.failure ?? "watching the engine")
        guard survey.failure == nil else { return schedule.earliest.survey = now.advanced(by: Pause.retry) }
        host.finishSurvey(survey.containers, now: now)
        hasList = true
        if survey.hasFailedInspections { schedule.list = min(schedule.list, now.advanced(by: Pause.retry)) }
    }

    // MARK: The relay

    private func readRelay(_ now: Instant) {
        while waitpid(-1, nil, WNOHANG) > 0 {}
        for message in relay?.link.receive() ?? [] {
            if case .text(let text) = message { Console.error("relay: \(text)") } else { host.apply(message) }
        }
        guard relay?.link.hasEnded == true, let ended = relay.take() else { return }
        Console.error("the relay has ended, and is started again")
        System.close(ended.link.descriptor)
        host.forgetRelay()
    }

    private func updateRelay(_ settings: AgentReply, _ now: Instant) {
        if relay == nil {
            guard now >= schedule.earliest.relay else { return }
            schedule.earliest.relay = now.advanced(by: Pause.retry)
            let words = ["triad", RelayProcess.command.name, settings.host.host, Self.lock("relay", settings)]
            do {
                let child = try Subprocess.spawnCommand(
                    "/proc/self/exe", words, Environment.all.filter { $0.hasPrefix("LD_") })
                relay = (child.process, RelayLink(descriptor: child.descriptor))
                relay?.link.send(.allow(settings.clients))
                list = nil
            } catch { return log("relay", "the relay can't be started: \(error)") }
        }
        if host.opening.isEmpty { schedule.relayTimeout = now.advanced(by: Pause.relay) }
        if list == nil { for message in host.updateRoutes() { relay?.link.send(message) } }
        relay?.link.flush()
    }

    /// The name of an abstract socket. A host has one agent and one relay for each cluster.
    private static func lock(_ role: String, _ settings: AgentReply) -> String {
        let subject = "\(settings.cluster) \(settings.host.host) \(settings.nodes.map(\.port).min() ?? 0)"
        return "@triad-docker-\(role)-\(SHA256.digest(Array(subject.utf8)).prefix(8).hexadecimal())"
    }

    // MARK: The cluster

    private func startReport(_ now: Instant) {
        guard !reporting.isPending, now >= schedule.earliest.report,
            host.opening.isEmpty || now >= schedule.relayTimeout
        else { return }
        var fresh = report
        list = list ?? host.list
        fresh.containers = hasList && host.hasLeadersPorts && survey.failure == nil ? list : nil
        fresh.stopped = fresh.containers.flatMap { survey.existing?.excluding($0) }
        let excess = "only the oldest \(Container.countMax) labelled containers of a host are served; move the others"
        fresh.problem = survey.failure ?? (survey.surplus > 0 ? excess : "")
        guard fresh != report || now >= schedule.report else { return }
        fresh.sequence += 1
        (report, schedule.report) = (fresh, now)
        reporting.start { [cluster, report] in
            Result { () throws(HTTPError) in try cluster.send(report) }
        }
    }

    private func finish(_ result: Result<AgentReply, HTTPError>, _ now: Instant) throws(HTTPError) {
        switch result {
        case .failure(let error):
            log("cluster", "\(error); trying again")
            schedule.earliest.report = now.advanced(by: Pause.retry / 2)
        case .success(let reply):
            report.host = reply.host
            if reply.progress == .elsewhere {
                schedule.earliest.report = now.advanced(by: Pause.eager)
                if !reply.hasLeader { try continueWithoutLeader(reply, now) }
                return
            }
            try adopt(reply, now)
            log("cluster", "reporting to cluster \(reply.cluster) as \(reply.host.host)")
            if reply.progress == .stored { schedule.report = now.advanced(by: Pause.report) }
        }
    }

    /// A node may serve without a quorum, and needs the relay for the containers that it knows.
    private func continueWithoutLeader(_ reply: AgentReply, _ now: Instant) throws(HTTPError) {
        log("cluster", "the cluster has no leader, so new and changed containers wait; trying again")
        let timeout = schedule.leaderTimeout ?? now.advanced(by: Pause.leader)
        schedule.leaderTimeout = timeout
        guard settings == nil, now >= timeout, !reply.reserved.isEmpty else { return }
        // An earlier agent's relay may have newer ports and keys than this node.
        guard let vacant = try? UnixSocket.claim(Self.lock("relay", reply)) else { return }
        System.close(vacant)
        try adopt(reply, now)
    }

    private func adopt(_ reply: AgentReply, _ now: Instant) throws(HTTPError) {
        if settings == nil, (try? UnixSocket.claim(Self.lock("agent", reply))) == nil {
            throw HTTPError(
                description: "another agent already reports this host to cluster \(reply.cluster); stop it first")
        }
        if reply.clients != settings?.clients { relay?.link.send(.allow(reply.clients)) }
        if reply.usesPublishedPorts != settings?.usesPublishedPorts { host.distrustTargets() }
        if reply.avoidsLoopback != settings?.avoidsLoopback { host.distrustTargets() }
        if reply.defaults != settings?.defaults { schedule.list = now }
        host.adopt(reply)
        settings = reply
    }
}
