// SimulatedDataPlane: keeps what the proxy's workers and the kernel forwarder were given. They carry no traffic.

@testable import Gossip
@testable import NodeDaemon
@testable import NodeForwarding
@testable import Proxy

final class SimulatedDataPlane: DataPlaneDriver, @unchecked Sendable {
    private let process: SimulatedProcess
    let workers = 1
    let connectionSlots = 1 << 20
    var connectionsServable = 1 << 20
    var connections = 0
    var metrics = Metrics()
    var serverTraffic: [String: ServerTraffic] = [:]
    var acknowledgedLease = 0
    var reopenings = 0
    var logProblem: String?
    var bans = AddressSet.empty { didSet { process.world.hasChanged = true } }
    /// While it is set, `apply` fails for this reason.
    var applyError: String?
    var hangs = false
    var closedFrontends: [StalledFrontend] = []
    var suspicions: [(id: String, isOutlier: Bool)] = []
    var failures: [RecordedRequest] = []
    var notices: [ProxyNotice] = []
    private(set) var settings: ProxySettings
    private(set) var table = ServerTable(version: 0, backends: []) { didSet { process.world.hasChanged = true } }
    private(set) var lease = SessionLease() { didSet { process.world.hasChanged = true } }
    /// The content of the connection rules' address lists when the workers last read them.
    private(set) var lists: [AddressSet] = [] { didSet { process.world.hasChanged = true } }
    private(set) var sites: [String: PublishedSite] = [:]
    private(set) var challenges: [HTTPChallenge] = []
    private(set) var isDraining = false
    private(set) var isStarting = true
    private(set) var arePortsOpen = true
    private var isReporting = false
    private var reports: [ConnectionReport] = []
    /// The names of the calls that leave no other state.
    private(set) var calls: [String] = []

    init(_ process: SimulatedProcess, _ settings: ProxySettings) {
        (self.process, self.settings) = (process, settings)
        addCounters()
        refreshLists()
    }

    var totals: Tally<WorkerMetric> { metrics.totals }

    func setPortsOpen(_ areOpen: Bool) throws(ProxyError) {
        if areOpen, let applyError { throw ProxyError(applyError) }
        arePortsOpen = areOpen
    }

    func servers(of backend: String) -> [ServerEntry] { table.backends.first { $0.name == backend }?.servers ?? [] }

    func apply(_ settings: ProxySettings, _ table: ServerTable?) throws(ProxyError) {
        if let applyError { throw ProxyError(applyError) }
        self.settings = settings
        addCounters()
        refreshLists()
        if let table { publish(table) }
    }

    func publish(_ table: ServerTable) { if table.version > self.table.version { self.table = table } }

    func renew(_ lease: SessionLease) {
        guard exchange(&self.lease, with: lease).number != lease.number else { return }
        process.wake(.workers) { [self] in if !hangs { acknowledgedLease = self.lease.number } }
    }

    func abandon(_ addresses: [SocketAddress]) {
        connections = 0
        calls.append("abandon")
    }

    /// Acts as a worker at its tick.
    func report(_ batch: [ConnectionReport]) {
        if isReporting { process.wake(.workers) { [self] in reports += batch } }
    }

    func drainConnectionReports(limit: Int) -> [ConnectionReport] {
        defer { reports.removeFirst(min(limit, reports.count)) }
        return Array(reports.prefix(limit))
    }

    func setReportingConnections(_ isReporting: Bool) { self.isReporting = isReporting }
    func refreshLists() { lists = settings.frontends.flatMap(\.connectionRules).flatMap(\.fromLists).map(\.set) }
    func publish(sites: [String: PublishedSite]) { self.sites = sites }
    func answer(_ challenges: [HTTPChallenge]) { self.challenges = challenges }
    func setDraining(_ draining: Bool) { isDraining = draining }
    func setStarting(_ isStarting: Bool) { self.isStarting = isStarting }
    func closeIdle() { calls.append("closeIdle") }
    func endStreams() { calls.append("endStreams") }
    func closeSessions(on servers: [String]) { for id in servers { serverTraffic[id]?.sessions = 0 } }
    func traffic(of servers: [String]) -> [ServerTraffic] { servers.map { serverTraffic[$0] ?? ServerTraffic() } }
    func isResponsive() -> Bool { !hangs }
    func stalledFrontends() -> [StalledFrontend] { closedFrontends }
    func drainSuspicions() -> [(id: String, isOutlier: Bool)] { exchange(&suspicions, with: []) }
    func drainNotices() -> [ProxyNotice] { exchange(&notices, with: []) }
    func reopenLog() { calls.append("reopenLog") }
    func stop() { calls.append("stop") }

    private func addCounters() {
        metrics.frontends.merge(settings.frontends.map { ($0.name, Tally()) }) { old, _ in old }
    }
}

final class SimulatedForwarder: ForwarderDriver {
    private let process: SimulatedProcess
    var report = KernelForwarder.Report()
    var datagrams: [(payload: [UInt8], to: MemberID)] = []
    /// The last plan, and the one that is in the kernel.
    private(set) var plan: ForwardingPlan
    private(set) var installed: ForwardingPlan? { didSet { process.world.hasChanged = true } }
    private(set) var owner: MemberID?
    private(set) var received: [[UInt8]] = []
    /// nil until `stop`.
    private(set) var keepsFlows: Bool?

    init(_ process: SimulatedProcess, _ plan: ForwardingPlan) {
        (self.process, self.plan) = (process, plan)
        (report.own.isFit, report.own.isComplete) = (true, true)
        use(plan)
    }

    func use(_ fresh: ForwardingPlan) {
        plan = fresh
        process.wake(.kernel, withinMs: 30) { [self] in
            (installed, report.selection, report.isFinished) = (plan, plan.selection, plan.isEmpty)
        }
    }

    func drainOutput() -> (report: KernelForwarder.Report, datagrams: [(payload: [UInt8], to: MemberID)]) {
        (installed == nil ? KernelForwarder.Report() : report, exchange(&datagrams, with: []))
    }

    func update(owner: MemberID?, term: UInt64, members: [MemberID], timeout: Duration) { self.owner = owner }
    func receive(_ payload: [UInt8], from sender: MemberID, boot: UInt64) { received.append(payload) }
    func stop(keepsFlows: Bool) { (self.keepsFlows, installed) = (keepsFlows, nil) }
}
