// LinuxNode: starts a node with the real drivers, and runs its control loop on the calling thread.
//
// The order of a start: checks that need no undoing, then whatever another process might hold (data directory, ports),
// then threads. The control thread raises its own priority last, so that no thread inherits it.

import CLinux
import Glibc
import Gossip
import NodeAdminServer
import NodeAlerts
import NodeConfiguration
import NodeFence
import NodeFirewall
import NodeForwarding
import NodeNetlink
import NodeRollout
import NodeScout
import NodeSites
import NodeStorage
import NodeSupport
import Proxy

final class LinuxNode {
    let loop: ControlLoop
    private let machine: LinuxMachine
    private let signals: Int32
    private let boot: MachineBoot

    /// - Parameters:
    ///   - former: the previous run of this process, if it crashed.
    ///   - fileError: why `file` is the last good configuration instead of the current one.
    /// - Throws: everything that keeps this node from starting, with remedies.
    init(_ file: Configuration, node: String, after former: PreviousRun?, fileError: String?) throws {
        var file = file
        let index = try file.requireIndex(of: node)
        if file.nodes[index].votesOnly, !file.vips.isEmpty { file.witness = node }
        let problems = FencePreflight.check(vips: file.fenceAddresses(on: MemberID(index)), gate: file.gateUse)
        for problem in problems where !problem.isFatal { Console.error("warning: \(problem.text)") }
        let fatal = problems.filter(\.isFatal).map(\.text)
        if !fatal.isEmpty { throw StartError(description: fatal.joined(separator: "\n")) }
        if file.hasPrivateKeys { System.forbidCoreDumps() }

        clinux_return_large_blocks()
        // Each worker's tables are large and mostly untouched, so every one would take a huge page.
        clinux_disable_huge_pages()
        signals = try SignalDescriptor.open([SIGTERM, SIGINT, SIGHUP, SIGUSR1])
        let (inputs, reporter) = (try Inputs(), try Reporter())
        let storage = try Storage(directory: file.data, identity: "\(file.cluster)/\(node)")
        try storage.recovered.requireReadableSnapshot(in: file.data)
        var start = try NodeStart(
            file, node: node, storage, GossipPorts(inputs), SystemClock(), promises: former?.promises)
        start.fileError = fileError
        // The node may start with its last good configuration (`EditedFile`).
        if start.configuration.hasPrivateKeys { System.forbidCoreDumps() }
        boot = MachineBoot(data: file.data, isAfterCrash: former != nil)
        machine = try LinuxMachine(start, inputs, boot: boot.number)
        try inputs.add(signals, as: .signals)
        try inputs.add(storage.eventDescriptor, as: .storage)
        try inputs.add(reporter.descriptor, as: .reporter)

        former?.endFence()
        let dataPlane = machine.dataPlane
        // `Startup` ends this.
        dataPlane.setStarting(true)
        let sites = SiteShelf(dataDirectory: file.data)
        if !file.nodes[index].votesOnly { dataPlane.publish(sites: sites.open(start.core.tableInUse.documents)) }
        try dataPlane.start()
        try reporter.start { dataPlane.metrics }
        let merges = try SerialRunner("journal", waking: inputs.finishedTasks)
        boot.record(isRunning: true)
        _ = clinux_raise_priority()
        let tasks = ThreadRunner(waking: inputs.finishedTasks)
        let drivers = Drivers(
            clock: SystemClock(), tasks: tasks, merges: merges, storage: storage, journals: JournalFolder(file.data),
            sites: sites, statusPort: machine.statusPort, dataPlane: dataPlane, scout: machine.scout, machine: machine,
            connections: KernelConnections(), installation: LocalInstallation(), peers: HTTPPeerTransport(tasks),
            inspectors: Inspectors(dataPlane: dataPlane, machine: LinuxInspector(), histories: HTTPPeerHistories()),
            alerts: SystemAlertSender(), reporter: reporter, writeLog: Console.errorIfReady)
        loop = ControlLoop(start, drivers)

        for note in storage.notes { loop.perform(.log(.warning, note)) }
        let port = loop.view.node.statusPort
        loop.perform(
            .log(.info, "triad \(Version.text), node \(node) of cluster \(file.cluster), status on port \(port)"))
        let capacity = dataPlane.capacity
        let totals =
            "up to \(capacity.clients) clients, and by default a queue of \(capacity.queue) requests per backend"
        loop.perform(.log(.info, "\(dataPlane.workers) worker\(dataPlane.workers == 1 ? "" : "s"): \(totals)"))
        if let former {
            loop.perform(.record(.restarted, former.text(frontends: file.frontends.map(\.name)), .error))
            loop.perform(.announce(.recoveredFromCrash))
        }
        for warning in file.warnings { loop.perform(.log(.warning, warning.description)) }
    }

    /// - Returns: the process's exit code, unless the process is replaced.
    func run() -> Int32 {
        while true {
            loop.turn()
            if let exit = loop.exit { return finish(exit) }
            machine.wait(until: loop.deadline, onWake: loop.wake) { source in
                guard source == .signals else { return loop.handle(.ready(source)) }
                for signal in SignalDescriptor.drain(signals) {
                    loop.handle(signal == SIGHUP ? .reloadSignal : signal == SIGUSR1 ? .reopenLogSignal : .stopSignal)
                }
            }
        }
    }

    private func finish(_ exit: NodeExit) -> Int32 {
        loop.shutDown(exit)
        boot.record(isRunning: false)
        switch exit {
        case .stop: return 0
        case .renumber: PreviousRun.startAgain()
        case .restart:
            machine.awaitFenceExit()
            if ServiceUnit.needsRestartBySystemd {
                Console.error("the service's unit has changed, so systemd restarts this node")
                return ServiceUnit.restartCode
            }
            // The new process has the same pid and arguments.
            clinux_begin_anew(InstalledBinary.path)
        }
        return 1
    }
}

struct SystemClock: NodeClock {
    var now: Instant { .now }
    var wallMs: Int64 { System.wallMilliseconds() }

    func uniqueID() -> UInt64 { .random(in: 1...UInt64.max) }
}

private struct LocalInstallation: Installation {
    var binaryPath: String { InstalledBinary.path }

    func binaryVersion() throws(PeerRequestError) -> String { try InstalledBinary.version() }

    func startupError(_ configuration: Configuration, node: String) -> String? {
        StartupCheck.error(configuration, node: node)
    }
}

private struct KernelConnections: ConnectionTable {
    func flows(in scope: ConnectionScope) -> [FlowRecord]? {
        ConnectionList.records(in: scope, states: ConnectionList.connectedStates, limit: Limits.flowsMax)
    }

    func isEmpty(in scope: ConnectionScope) -> Bool { ConnectionList.find(in: scope, limit: 1).isEmpty }

    func hasOutsideClient(in scope: ConnectionScope, owner: SocketAddress?) -> Bool {
        ConnectionList.hasOutsideClient(in: scope, except: owner)
    }

    func unacknowledged(at vips: [SocketAddress]) -> [Recipient] { UnackedBytes.find(vips) }

    func resetServices(in scope: ConnectionScope, except proxied: Set<SocketAddress>) -> ServiceConnections.Outcome {
        ServiceConnections.reset(in: scope, except: proxied)
    }

    func tickle(_ flows: [Flow], from vips: [SocketAddress]) -> String? { Tickler.tickle(flows, from: vips) }

    func firewallCauses(_ ports: [SocketAddress: LocalFirewall.NeededPort]) -> [SocketAddress: String]? {
        guard let rules = LocalFirewall.rules().map({ FirewallRules($0) }) else { return nil }
        return ports.compactMapValues { LocalFirewall.warnings(about: [$0], rules).first }
    }
}

extension Storage: StorageDriver {}
extension StatusServer: StatusPortDriver {}
extension DataPlane: DataPlaneDriver {}
extension ScoutLink: ScoutDriver {}
extension FenceLink: FenceDriver {}
extension KernelForwarder: ForwarderDriver {}
extension OutboundRouting: OutboundDriver {}
extension ReplyPolicy: ReplyPolicyDriver {}
extension SynSocket: SynDriver {}
