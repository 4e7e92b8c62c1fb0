// DataPlane: the control thread's interface to the proxy: start, publish servers, drain, read metrics, stop.
//
// DataPlane owns the worker threads and the state that they share with the control thread: a mailbox and a counter
// block per worker, and one box for reports of failing servers. Only `stop` and `trafficSample` wait for workers.

import Glibc
import Synchronization

/// The data plane of one node. Any thread may call any method.
public final class DataPlane: Sendable {
    /// The most client connections that a worker can hold. Fixed at startup.
    public let connectionSlots: Int

    /// The number of worker threads. Fixed at startup.
    public var workers: Int { mailboxes.count }

    /// The totals of all workers at startup: the most clients, and the default length of a backend's queue.
    public let capacity: (clients: Int, queue: Int)

    private let mailboxes: [Mailbox]
    private let counters: [Counters]
    private let suspicions: SuspicionBox
    private let notices: NoticeBox
    private let reports: ConnectionReports
    private let defaults: DefaultLimits
    private let budget: DescriptorBudget
    private let log: AccessLog
    private let concurrency: ConcurrencyTable
    private let balancing: BalancingTable
    let adaptive = AdaptiveTables()
    private let sample = SampleStore()
    private let disk = DiskQueue()
    private let histories: [HistoryStore]
    /// Tells the cursors of this data plane from those of an earlier process.
    private let run = UInt64.random(in: 1 ... .max)
    let threads: [WorkerThread]
    private let shared = Mutex(Shared())

    /// Binds every frontend's address; nothing is accepted before `start`.
    /// - Parameter cores: as in `DefaultLimits`.
    /// - Throws: the problem (port in use, no permission, unsupported address family) and its remedy.
    public init(_ configured: ProxySettings, cores: Int? = nil) throws(ProxyError) {
        let workers = min(max(configured.workers, 1), ProxyLimits.workersMax)
        histories = (0..<workers).map { _ in HistoryStore() }
        budget = DescriptorBudget(descriptors: System.raiseDescriptorLimit(), workers: workers)
        defaults = DefaultLimits(workers: workers, cores: cores)
        let scaled = defaults.applied(to: configured)
        connectionSlots = scaled.limits.connectionSlots
        let settings = budget.applied(to: scaled)
        capacity = (workers * settings.limits.connectionsMax, workers * defaults.queueMax)
        do throws(SystemError) {
            suspicions = try SuspicionBox()
            notices = NoticeBox(wake: suspicions.descriptor)
            reports = ConnectionReports(workers: workers, wake: suspicions.descriptor)
            log = try AccessLog(workers: workers)
            concurrency = ConcurrencyTable(workers: workers)
            balancing = BalancingTable(concurrency)
            var mailboxes: [Mailbox] = []
            for _ in 0..<workers { mailboxes.append(try Mailbox()) }
            let shares = WorkerShares(
                suspicions: suspicions, notices: notices, reports: reports, sources: SourceTable(), hash: SourceHash(),
                log: log, concurrency: concurrency, balancing: balancing,
                idleLinks: IdleLinkTable(workers: workers, linksMax: settings.limits.linkSlots),
                bodyMemory: BodyMemoryTable(bytesMax: settings.limits.bodyMemoryBytes / 4 * max(workers, 4)),
                adaptive: adaptive, passwords: Passwords(), sample: sample, disk: disk, histories: histories,
                wakes: mailboxes.map(\.descriptor))
            var counters: [Counters] = []
            var threads: [WorkerThread] = []
            for (index, mailbox) in mailboxes.enumerated() {
                let block = Counters()
                let reactor = try Reactor()
                try reactor.registerForReading(mailbox.descriptor, Token(kind: 0, slot: 0))
                let worker = Worker(
                    settings, reactor: reactor, mailbox: mailbox, counters: block, shared: shares, index: index)
                counters.append(block)
                threads.append(WorkerThread(worker, index: index))
            }
            self.mailboxes = mailboxes
            self.counters = counters
            self.threads = threads
        } catch {
            throw ProxyError("data plane: \(error)")
        }
        try apply(configured)
    }

    /// The port of each frontend, in the order of the settings. For port 0, this is the port that the kernel assigned.
    public var ports: [UInt16] { shared.withLock { $0.slots.ports } }

    /// Makes the workers use `settings` from their next turn on, without closing any connection that is in use.
    ///
    /// Unchanged addresses keep their sockets and accept queues. New addresses are bound before anything else changes.
    /// A removed frontend accepts no new connections, and closes existing ones after their next response or when they
    /// are idle. Changes to a backend apply from the next request on, and a removed backend finishes its requests.
    /// `workers` and `limits.bufferBytes` keep their startup values, and `limits.connectionsMax` is capped at
    /// `connectionSlots`.
    /// - Parameter table: published together with the settings, so that a new backend has its servers immediately.
    /// - Throws: which frontend cannot be set up, and the remedy. In that case nothing has changed.
    public func apply(_ settings: ProxySettings, _ table: ServerTable? = nil) throws(ProxyError) {
        precondition(
            settings.frontends.allSatisfy {
                ([$0.backend] + $0.routes.map(\.backend) + $0.backendsOfRules)
                    .allSatisfy(settings.backends.indices.contains)
            })
        let ruled = settings.backends.indices.flatMap { settings.backends[$0].requestRules.flatMap(\.backends) }
        precondition(ruled.allSatisfy(settings.backends.indices.contains))
        try install(settings, table, opensPorts: shared.withLock { $0.arePortsOpen })
    }

    /// Closes the ports as if all frontends were removed, whatever settings follow, or opens them again.
    /// - Throws: like `apply`.
    public func setPortsOpen(_ areOpen: Bool) throws(ProxyError) {
        guard let settings = shared.withLock({ $0.settings }) else { return }
        try install(settings, nil, opensPorts: areOpen)
    }

    private func install(_ configured: ProxySettings, _ table: ServerTable?, opensPorts: Bool) throws(ProxyError) {
        var settings = budget.applied(to: defaults.applied(to: configured))
        if !opensPorts { settings.frontends = [] }
        let usage = usage
        try shared.withLock { shared throws(ProxyError) in
            if settings.accessLog != nil {
                do throws(SystemError) {
                    try log.begin()
                } catch {
                    throw ProxyError("the access log's thread can't start: \(error)")
                }
            }
            try shared.slots.adopt(settings, workers: mailboxes.count, usage: usage)
            shared.settings = configured
            shared.arePortsOpen = opensPorts
            resetReassigned(&shared)
            if let table, table.version > shared.table?.version ?? 0 { shared.table = table }
            let backends = assignServers(&shared)
            for backend in backends { limitConcurrency(backend.servers) }
            for frontend in shared.slots.frontendSlots {
                concurrency.limits.limit(.frontend(frontend.slot), to: frontend.settings.connectionsMax ?? 0)
            }
            log.setNames(shared.names)
            log.set(settings.accessLog)
            let fresh = shared.slots.settings(forWorkers: mailboxes.count)
            postTables(&shared) { mail, worker in
                mail.replace(fresh[worker])
                mail.replace(backends)
            }
        }
    }

    /// Sends new settings or servers to every worker.
    private func postTables(_ shared: inout Shared, _ change: (inout Mail, _ worker: Int) -> Void) {
        shared.tableVersion += 1
        for (worker, mailbox) in mailboxes.enumerated() {
            mailbox.post {
                change(&$0, worker)
                $0.tableVersion = shared.tableVersion
            }
        }
    }

    /// The error that `apply` would throw for these settings now, or nil. Changes nothing and does not affect clients.
    public func objection(to settings: ProxySettings) -> ProxyError? {
        let usage = usage
        do throws(ProxyError) {
            try shared.withLock { shared throws(ProxyError) in try shared.slots.rehearse(settings, usage: usage) }
            return nil
        } catch {
            return error
        }
    }

    /// Keeps new frontends and backends from inheriting the history of their slots.
    private func resetReassigned(_ shared: inout Shared) {
        let slots = shared.slots
        for slot in slots.reassignedFrontends {
            shared.reassignments.frontends[slot] = System.bootNanoseconds() / 1_000_000
            for block in counters { block.reset(frontend: slot) }
        }
        for slot in slots.reassignedBackends {
            shared.reassignments.backends[slot] = System.bootNanoseconds() / 1_000_000
            for block in counters { block.reset(backend: slot) }
            adaptive.handle.reset(backend: slot)
            balancing.shared.reset(backend: slot)
            concurrency.limits.forgetSchemeMistakes(backend: slot)
        }
        if !slots.reassignedBackends.isEmpty { sample.table.forget(backends: Set(slots.reassignedBackends)) }
    }

    /// Gives each server of the current table a slot, and resets the slots that former servers had.
    private func assignServers(_ shared: inout Shared) -> [BackendSlots] {
        let usage = ServerUsage(drainingBackends: shared.slots.drainingBackends(usage)) { [counters] slot in
            // One worker may open a connection and another close it, so only the sum of their gauges means anything.
            counters.contains { $0.read(.sessions, slot: slot) > 0 }
                || counters.reduce(0) { $0 + $1.read(.connections, slot: slot) } > 0
        }
        let table = shared.table ?? ServerTable(version: 0, backends: [])
        let backends = shared.servers.entries(of: table, backends: shared.slots.backendSlots, usage: usage)
        for slot in shared.servers.reassigned {
            shared.reassignments.servers[slot] = System.bootNanoseconds() / 1_000_000
            for block in counters { block.reset(server: slot) }
            concurrency.limits.succeeded(server: slot)
            adaptive.handle.ratings.resetLastResort(slot)
        }
        return backends
    }

    private var usage: SlotUsage {
        SlotUsage(
            generation: counters.reduce(Int.max) { min($0, $1.read(.generation)) },
            frontends: { [counters] slot in counters.reduce(0) { $0 + $1.read(.connections, frontend: slot) } },
            backends: { [counters] slot in counters.reduce(0) { $0 + $1.read(.inFlight, backend: slot) } })
    }

    /// Starts the workers. Until a table is published, requests get 503 or wait (`setStarting`).
    /// - Throws: if a thread cannot be started. In that case all workers are stopped.
    public func start() throws(ProxyError) {
        shared.withLock { $0.isRunning = true }
        for thread in threads {
            do {
                try thread.start()
            } catch {
                stop()
                throw ProxyError("data plane: \(error)")
            }
        }
    }

    /// Makes the workers use `table` from their next turn on. A table that is not newer than the current one is
    /// ignored.
    public func publish(_ table: ServerTable) {
        // Post under the lock, so that the newest table reaches the workers last.
        shared.withLock { shared in
            let last = shared.table
            if let last, table.version <= last.version { return }
            shared.table = table
            let slots = shared.slots.slotsByName
            if let last, let changes = shared.servers.changes(from: last, to: table, slotOf: { slots[$0] }) {
                guard !changes.isEmpty else { return }
                limitConcurrency(changes.map(\.entry))
                postTables(&shared) { mail, _ in mail.add(changes) }
                return
            }
            let backends = assignServers(&shared)
            for backend in backends { limitConcurrency(backend.servers) }
            log.setNames(shared.names)
            postTables(&shared) { mail, _ in mail.replace(backends) }
        }
    }

    /// Replaces all sites, by backend name. They outlast `apply`. A backend with `files` but no site responds with 503.
    public func publish(sites: [String: PublishedSite]) {
        var replaced = sites
        shared.withLock { shared in
            swap(&shared.sites, &replaced)
            for mailbox in mailboxes { mailbox.post { $0.sites = sites } }
        }
        if !replaced.isEmpty { disk.release(consume replaced) }
    }

    private func limitConcurrency(_ servers: [ServerSlot]) {
        for number in servers.indices {
            concurrency.limits.limit(.server(servers[number].slot), to: servers[number].connectionsMax)
        }
    }

    /// Lets the workers use the selected servers of all tables published so far, until the lease ends.
    public func renew(_ lease: SessionLease) {
        for mailbox in mailboxes { mailbox.post { $0.sessionLease = lease } }
    }

    /// The highest lease number that all workers have installed. `suspicionDescriptor` is readable when it changes.
    public var acknowledgedLease: Int { counters.reduce(Int.max) { min($0, $1.read(.sessionLease)) } }

    /// While draining, every response tells its client to close the connection.
    public func setDraining(_ draining: Bool) {
        for mailbox in mailboxes { mailbox.post { $0.draining = draining } }
    }

    /// While the node is starting, a request that finds no usable server waits in its backend's queue.
    public func setStarting(_ isStarting: Bool) {
        for mailbox in mailboxes { mailbox.post { $0.isStarting = isStarting } }
    }

    /// Sets the ACME challenges that the workers answer on every HTTP frontend.
    public func answer(_ challenges: [HTTPChallenge]) {
        for mailbox in mailboxes { mailbox.post { $0.challenges = challenges } }
    }

    /// The clients that all frontends refuse. Setting them ends their open connections and requests.
    public var bans: AddressSet {
        get { shared.withLock { $0.bans } }
        set {
            shared.withLock { $0.bans = newValue }
            for mailbox in mailboxes { mailbox.post { $0.bans = newValue } }
        }
    }

    /// Makes the workers use the current content of each `AddressList`.
    public func refreshLists() {
        for mailbox in mailboxes { mailbox.post { $0.refreshesLists = true } }
    }

    /// Resets the workers' connections to these servers. A request that can be retried goes to another server.
    public func closeSessions(on servers: [String]) {
        let slots = shared.withLock { shared in servers.compactMap { shared.servers.slots[$0] } }
        for mailbox in mailboxes { mailbox.post { $0.closedServers.formUnion(slots) } }
    }

    /// Closes client connections that have no request now.
    public func closeIdle() {
        for mailbox in mailboxes { mailbox.post { $0.closeIdle = true } }
    }

    /// Resets the tunnels, and the responses that have begun without a length and so may never end.
    public func endStreams() {
        for mailbox in mailboxes { mailbox.post { $0.endsStreams = true } }
    }

    /// Resets every client connection to one of these local addresses, in any state and on any port. The node is about
    /// to lose the addresses, and without a reset the clients would wait until they time out.
    public func abandon(_ addresses: [SocketAddress]) {
        for mailbox in mailboxes { mailbox.post { $0.abandoned = addresses } }
    }

    /// Returns false if a worker has not read its mailbox since the previous call, which means that it hangs.
    /// Call this at intervals longer than a turn of the loop, such as once a second.
    public func isResponsive() -> Bool {
        mailboxes.count { !$0.ping() } == 0
    }

    /// The frontends that do not accept clients although their workers run. Call this about once a second: waiting
    /// clients count as ignored if the worker has not tried to accept since the previous call.
    public func stalledFrontends() -> [StalledFrontend] {
        shared.withLock { shared in
            guard shared.isRunning else { return [] }
            let listeners = shared.slots.listeners
            return shared.listenerWatch.inspect(at: listeners) { worker, slot in
                .init(
                    listens: counters[worker].read(.listens, frontend: slot) == 1,
                    acceptAttempts: counters[worker].read(.looks, frontend: slot))
            }
        }
    }

    /// How often a listener was reopened after another process shut it down.
    public var reopenings: Int {
        let slots = shared.withLock { $0.slots.listeners.map(\.slot) }
        return counters.reduce(0) { sum, block in sum + slots.reduce(0) { $0 + block.read(.reopenings, frontend: $1) } }
    }

    /// The number of open client connections. Cheaper than reading all `totals`.
    public var connections: Int { counters.reduce(0) { $0 + $1.read(.connections) } }

    /// The sums of the workers' own counters and of the kernel's. The cost does not depend on the number of servers.
    public var totals: Tally<WorkerMetric> {
        var totals = Tally<WorkerMetric>()
        for block in counters { block.add(to: &totals) }
        shared.withLock { $0.forwarded }.add(to: &totals)
        return totals
    }

    /// A snapshot of all counters.
    public var metrics: Metrics {
        var metrics = Metrics()
        metrics.totals = totals
        for block in counters { block.add(to: &metrics.causes) }
        metrics.accessLog = log.metrics
        let (ids, backends, frontends) = shared.withLock {
            ($0.servers.ids, $0.slots.backendSlots, $0.slots.frontendSlots)
        }
        for (frontend, slot) in frontends {
            var counted = Tally<FrontendMetric>()
            for block in counters { block.add(to: &counted, frontend: slot) }
            metrics.frontends[frontend.name] = counted
            var clients = ClientGroups()
            for block in counters where counted[.accepted] > 0 { block.add(to: &clients, frontend: slot) }
            metrics.frontendClients[frontend.name] = clients
        }
        for backend in backends { metrics.backends[backend.name] = self.metrics(ofBackend: backend.slot) }
        let nowMs = System.bootNanoseconds() / 1_000_000
        for (slot, id) in ids.enumerated() { metrics.servers[id] = self.metrics(ofServer: slot, nowMs: nowMs) }
        if metrics.backends.values.contains(where: { $0[.queued] > 0 }) { addServerQueues(of: ids, to: &metrics) }
        shared.withLock { $0.forwarded }.add(to: &metrics)
        return metrics
    }

    /// The traffic of each of these servers since the start, including the kernel's.
    public func traffic(of servers: [String]) -> [ServerTraffic] {
        let (slots, forwarded) = shared.withLock { ($0.servers.slots, $0.forwarded.servers) }
        return servers.map { id in
            var traffic = ServerTraffic()
            if let flows = forwarded[id] {
                (traffic.sessions, traffic.requests, traffic.failures) = (flows.open, flows.accepted, flows.errors)
            }
            if let slot = slots[id] { for block in counters { block.add(to: &traffic, slot: slot) } }
            return traffic
        }
    }

    /// Replaces the counters of the traffic that the kernel forwards, and logs the flows that have ended.
    public func record(_ traffic: ForwardedTraffic, ended: [ForwardedRecord]) {
        shared.withLock { $0.forwarded = traffic }
        if !ended.isEmpty { log.add(ended) }
    }

    private func metrics(ofBackend slot: Int) -> BackendMetrics {
        var metrics = BackendMetrics()
        for block in counters { block.add(to: &metrics.counted, backend: slot) }
        let isUsed = metrics[.served] + metrics[.failed] + metrics[.abandoned] > 0
        for block in counters where isUsed { block.add(to: &metrics.clients, backend: slot) }
        metrics.longestWaitMs = longestWaitMs(in: .backend(slot))
        return metrics
    }

    /// - Parameter ids: by server slot, such as `api/api_1`.
    private func addServerQueues(of ids: [String], to metrics: inout Metrics) {
        for (slot, id) in ids.enumerated() where concurrency.limits.isAwaited(.server(slot)) {
            let backend = String(id.prefix { $0 != "/" })
            let longestMs = max(metrics.backends[backend]?.longestWaitMs ?? 0, longestWaitMs(in: .server(slot)))
            metrics.backends[backend]?.longestWaitMs = longestMs
        }
    }

    private func longestWaitMs(in line: ConcurrencyLimits.Line) -> Int {
        concurrency.limits.first(line).map { Int((System.bootNanoseconds() / 1_000 -| $0.sinceUs) / 1_000) } ?? 0
    }

    private func metrics(ofServer slot: Int, nowMs: UInt64) -> ServerMetrics {
        var metrics = ServerMetrics()
        for block in counters {
            block.add(to: &metrics.counted, slot: slot)
            block.add(to: &metrics.latency, slot: slot)
        }
        // The worker that opened a connection may have been read before it did, and another after closing it.
        metrics.counted[.connections] = max(metrics.counted[.connections], 0)
        metrics.errorsInRow = concurrency.limits.failures(server: slot)
        metrics.avoidance = adaptive.handle.reportedAvoidance(of: slot, nowMs: nowMs)
        metrics.servesAsLastResort = adaptive.handle.ratings.servesAsLastResort(slot, nowMs: nowMs)
        return metrics
    }

    /// The sample of recent requests and connections. Waits up to 200 ms for the workers, so the control thread must
    /// not call it.
    public func trafficSample() -> [SampleEntry] {
        let expected = sample.reports.load(ordering: .acquiring) + mailboxes.count
        for mailbox in mailboxes { mailbox.post { $0.wantsSample = true } }
        for _ in 0..<200 where sample.reports.load(ordering: .acquiring) < expected { usleep(1_000) }
        let names = shared.withLock { $0.slots.names.backends }
        return sample.table.entries(backends: names, nowMs: System.bootNanoseconds() / 1_000_000)
    }

    /// The kept requests, or only those that have ended since `cursor` was returned. Waits for no worker.
    public func recentRequests(after cursor: RequestCursor? = nil) -> RecentRequests {
        requests(after: cursor, failedOnly: false)
    }

    /// Like `recentRequests`, for failed requests only.
    public func failedRequests(after cursor: RequestCursor?) -> RecentRequests {
        requests(after: cursor, failedOnly: true)
    }

    /// Grows whenever a request fails. Waits for no worker.
    public var failureMark: UInt64 { histories.reduce(0) { $0 &+ ($1.lastNumber.read(1)?.value ?? 0) } }

    /// The requests that have long been waiting for a response. Waits up to 200 ms for the workers.
    public func waitingRequests() -> [RecordedRequest] {
        let asked = histories.map { store in (store: store, round: store.waiting.withLock { $0.round }) }
        for mailbox in mailboxes { mailbox.post { $0.wantsWaiting = true } }
        func lists() -> [[(value: HistoryEntry, text: [UInt8])]] {
            asked.compactMap { store, round in store.waiting.withLock { $0.round > round ? $0.found : nil } }
        }
        for _ in 0..<200 where lists().count < asked.count { usleep(1_000) }
        return recorded(lists().joined().map { ($0.value.record, $0.text, nil) })
    }

    private func requests(after cursor: RequestCursor?, failedOnly: Bool) -> RecentRequests {
        let nowMs = System.bootNanoseconds() / 1_000_000
        var recent = RecentRequests()
        recent.cursor = RequestCursor(run: run, numbers: histories.map { _ in 0 })
        if let cursor, cursor.run == run, cursor.numbers.count == histories.count { recent.cursor = cursor }
        var entries: [(record: LogRecord, text: [UInt8], serial: String?)] = []
        for (worker, known) in recent.cursor.numbers.enumerated() {
            let (found, last) = histories[worker].read(after: known, failedOnly: failedOnly, nowMs: nowMs)
            entries += found.map { entry, text in
                (entry.record, text, RequestCursor(run: run, numbers: [UInt64(worker), entry.number]).description)
            }
            recent.cursor.numbers[worker] = last
            if cursor != nil, !failedOnly { recent.lost += Int(last - known) - found.count }
        }
        recent.requests = recorded(entries)
        return recent
    }

    /// Adds names and the time of day, and sorts by that time.
    private func recorded(_ entries: [(record: LogRecord, text: [UInt8], serial: String?)]) -> [RecordedRequest] {
        if entries.isEmpty { return [] }
        let offsetMs = System.wallMilliseconds() - Int64(System.bootNanoseconds() / 1_000_000)
        let (names, reassignments) = shared.withLock { (log.names, $0.reassignments) }
        let requests = entries.map { record, text, serial in
            RecordedRequest(
                record: reassignments.applied(to: record), text: text, names: names,
                timeMs: offsetMs + Int64(record.startMs), serial: serial)
        }
        return requests.sorted { $0.timeMs < $1.timeMs }
    }

    /// The busiest clients, paths, hosts or user agents of the last minutes. Waits for no worker.
    public func busiest(_ dimension: TopDimension) -> TopList {
        TopTable.list(dimension, of: histories, nowMs: System.bootNanoseconds() / 1_000_000)
    }

    /// The share of recent HTTP requests that came from the busiest source address, 0 to 1. Waits for no worker.
    public func busiestClientShare() -> Double {
        var weights: [SocketAddress: Int] = [:]
        sample.table.forEach(nowMs: System.bootNanoseconds() / 1_000_000) { stored, _ in
            if !stored.record.traits.contains(.tcp) { weights[stored.record.sender, default: 0] += stored.weight }
        }
        return Double(weights.values.max() ?? 0) / Double(max(1, weights.values.reduce(0, +)))
    }

    /// Readable when `drainSuspicions` has something: register it for reading with the control thread's reactor.
    public var suspicionDescriptor: Int32 { suspicions.descriptor }

    /// The servers whose connections failed since the last call, each listed once. `isOutlier` marks those that have
    /// just reached the threshold of consecutive errors.
    public func drainSuspicions() -> [(id: String, isOutlier: Bool)] {
        let taken = suspicions.drain()
        return shared.withLock { shared in taken.map { (shared.servers.ids[$0.slot], $0.isOutlier) } }
    }

    /// The number of client connections per worker that the limit on open files allows (see `DescriptorBudget`).
    /// `ProxyLimits.connectionsMax` applies if it is lower.
    public var connectionsServable: Int { budget.clients }

    /// Examples of refused messages and failed server connections since the last call, at most one per cause, worker
    /// and second. `suspicionDescriptor` is readable while notices are waiting.
    public func drainNotices() -> [ProxyNotice] {
        let taken = notices.drain()
        guard !taken.isEmpty else { return [] }
        return shared.withLock { shared in
            let (frontends, backends) = shared.slots.names
            let current = Set(shared.slots.backendSlots.map(\.slot))
            return taken.map { notice in
                let isRemoved = notice.backend >= 0 && !current.contains(notice.backend)
                let reason = isRemoved ? notice.cause.textForRemovedBackend : notice.cause.text
                return ProxyNotice(
                    kind: notice.cause.kind, reason: reason, request: notice.requestText,
                    client: notice.client, frontend: frontends[notice.frontend],
                    backend: notice.backend < 0 ? "" : backends[notice.backend],
                    server: notice.server < 0 ? "" : shared.servers.ids[notice.server])
            }
        }
    }

    /// Makes the workers report the client connections that they accept from now on, except for short ones.
    public func setReportingConnections(_ isReporting: Bool) {
        for mailbox in mailboxes { mailbox.post { $0.reportsConnections = isReporting } }
    }

    /// The oldest reports; call it again until there are none. Then `suspicionDescriptor` becomes readable with the
    /// next open connection. Reports may be missing, especially of ends. Only one thread may call this.
    public func drainConnectionReports(limit: Int) -> [ConnectionReport] { reports.drain(limit: limit) }

    /// Reopens the access log file by name, after log rotation.
    public func reopenLog() { log.reopen() }

    /// Why lines of the access log are being lost now; nil when none are.
    public var logProblem: String? { log.metrics.problem }

    /// Closes every connection and listener, and waits for the workers to exit. The data plane cannot be restarted.
    public func stop() {
        let wasRunning = shared.withLock { shared in
            defer { shared.isRunning = false }
            return shared.isRunning
        }
        guard wasRunning else { return }
        for mailbox in mailboxes { mailbox.post { $0.stop = true } }
        for thread in threads { thread.join() }
        log.stop()
        shared.withLock { $0.slots.closeSockets() }
    }
}
