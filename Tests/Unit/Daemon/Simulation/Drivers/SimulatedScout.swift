// SimulatedScout: answers health checks and DNS lookups from the world's state, once a second. One result decides.

@testable import Gossip
@testable import NodeCertificates
@testable import NodeDaemon
@testable import NodeScout
@testable import NodeSupport
@testable import Proxy

final class SimulatedScout: ScoutDriver {
    private let node: SimulatedProcess
    let process: Int32? = nil
    var views: Prober.Views = [:]
    var failedRuns: Set<String> = []
    var quarantine = Quarantine()
    /// With false, only the test sets results.
    var isAutomatic = true
    /// The ids of the checks that fail on this node alone.
    var failing: Set<String> = []
    /// The share of this node's checks that fail at random.
    var lossPercent = 0
    /// While this errno is set, no check can run.
    var shortage = 0
    /// With false, every lookup fails on this node.
    var reachesNameServers = true
    var changes: [ProbeChange] = []
    var answers: [HostName: NameAnswer]?
    var documentChanges: [DocumentChange] = []
    var news: [CertificateOrders.Outcome] = []
    var ends: [String] = []
    var targets: [ProbeTarget] { siteTargets + requested }
    private var siteTargets: [ProbeTarget] = []
    private var requested: [ProbeTarget] = []
    private(set) var machine = MachineChecks()
    private(set) var wanted: Set<HostName> = []
    private(set) var duty: CertificateOrders.Duty?
    private(set) var documentResults: [Result<WrittenDocument, DocumentError>] = []
    private var writeCount = 0
    private var resolved: [HostName: NameAnswer] = [:]

    init(_ node: SimulatedProcess) {
        self.node = node
        repeatChecks()
    }

    func setTargets(_ servers: [ProbeTarget], machine: MachineChecks) {
        (requested, self.machine) = (servers, machine)
        changeTargets([], removing: [])
    }

    func changeTargets(_ changed: [ProbeTarget], removing ids: [String]) {
        let gone = Set(ids + changed.map { $0.id })
        siteTargets = siteTargets.filter { !gone.contains($0.id) } + changed
        let addresses = Dictionary(targets.map { ($0.id, $0.address) }) { first, _ in first }
        views = views.filter { id, view in machine.ids.contains(id) || addresses[id] == view.address }
        recheckMachine()
    }

    func lookUp(_ wanted: Set<HostName>, asking resolvers: [SocketAddress]) {
        self.wanted = wanted
        resolved = resolved.filter { wanted.contains($0.key) }
        recheckMachine()
    }

    /// Orders no certificates, but encrypts documents again after the gossip key has changed.
    func order(_ duty: CertificateOrders.Duty, _ documents: [Document], gossipKeys: [[UInt8]]) {
        self.duty = duty
        guard isAutomatic, duty.leads, writeCount <= documentResults.count else { return }
        let vault = Vault(gossipKeys: gossipKeys)
        guard let (old, bytes) = AgreedState(documents, vault, former: AgreedState()).aged.first,
            let change = try? DocumentChange(old.name, bytes, replacing: old.revision, sealedBy: vault)
        else { return }
        writeCount += 1
        node.wake(.scout, withinMs: 100) { self.documentChanges.append(change) }
    }

    func probeNow(_ id: String) { recheckMachine() }
    func recheckMachine() { node.wake(.scout, withinMs: 20, after: check) }
    func drainChanges() -> [ProbeChange] { exchange(&changes, with: []) }
    func pollAnswers() -> [HostName: NameAnswer]? { answers.take() }
    func nextChange() -> DocumentChange? { documentChanges.isEmpty ? nil : documentChanges.removeFirst() }
    func finish(_ change: DocumentChange, _ result: Result<WrittenDocument, DocumentError>) {
        documentResults.append(result)
    }
    func drainOutcomes() -> [CertificateOrders.Outcome] { exchange(&news, with: []) }
    func drainCrashes() -> [String] { exchange(&ends, with: []) }
    func retry(_ name: String) -> [String] { quarantine.works.filter { $0.hasSuffix(name) } }

    private func repeatChecks() {
        node.schedule(at: node.world.now.advanced(by: .seconds(1))) { [self] in
            recheckMachine()
            repeatChecks()
        }
    }

    private func check() {
        guard isAutomatic else { return }
        for target in targets { if let change = check(target.id, at: target.address) { changes.append(change) } }
        for id in machine.ids { _ = check(id, at: machine.probes.first { $0.id == id }?.address ?? .nowhere) }
        let before = resolved
        for name in wanted {
            guard reachesNameServers else {
                resolved[name, default: NameAnswer()].problem = "no response"
                continue
            }
            let found = (node.world.names[name.name] ?? []).compactMap {
                SocketAddress(address: $0, port: name.port ?? 0)
            }
            resolved[name] = NameAnswer(
                latest: found, recent: found, problem: found.isEmpty ? "no such name" : nil, isGone: found.isEmpty)
        }
        if resolved != before { answers = resolved }
    }

    private func check(_ id: String, at address: SocketAddress) -> ProbeChange? {
        let isLost = lossPercent > 0 && node.world.number(below: 100) < lossPercent
        let fails = failing.contains(id) || node.world.isFailing(address) || isLost
        var view = views[id] ?? ProbeView(id: id, address: address)
        view.shortage = shortage
        guard shortage == 0 else {
            views[id] = view
            return nil
        }
        (view.verdict, view.reason) = fails ? (.down, "connection refused") : (.up, "connected")
        view.checkedNs = node.world.now.nanoseconds
        if fails { view.failures += 1 } else { (view.passes, view.reachedNs) = (view.passes + 1, view.checkedNs) }
        view.failureBits = view.failureBits << 1 | (fails ? 1 : 0)
        let isNew = views.updateValue(view, forKey: id)?.verdict != view.verdict
        return isNew ? ProbeChange(id: id, verdict: view.verdict, reason: view.reason) : nil
    }
}
