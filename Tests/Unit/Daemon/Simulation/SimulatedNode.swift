// SimulatedNode: one run of a node: the real control loop on simulated drivers. It takes the place of `LinuxNode`.

import Foundation
import Testing

@testable import Gossip
@testable import NodeAdminServer
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeRollout
@testable import NodeSites
@testable import NodeStatus
@testable import NodeStorage
@testable import NodeSupport
@testable import Proxy

final class SimulatedNode {
    let process: SimulatedProcess
    let storage: SimulatedStorage
    let journals: SimulatedJournals
    let gossipPorts: SimulatedGossipPorts
    let statusPort: SimulatedStatusPort
    let dataPlane: SimulatedDataPlane
    let scout: SimulatedScout
    let machine: SimulatedMachine
    let connections: SimulatedConnections
    let installation: SimulatedInstallation
    let drivers: Drivers
    private(set) var start: NodeStart
    private var launched: ControlLoop?
    private var onExit: (NodeExit) -> Void = { _ in }
    private(set) var ledger = ServerLedger(nodeCount: Limits.memberSlotsMax)
    private var wakeAt: Instant?
    /// The turns in a row after which the loop's deadline had already passed.
    private var overdueTurns = 0

    /// Reads the node's files and the log of its previous run.
    init(_ id: String, _ world: SimulatedWorld) throws {
        let found = NodeFile.start("\(world.folder)/\(id)/triad.json5", node: id)
        var file = try found.configuration.get()
        precondition(file.data.hasPrefix(world.folder), "a simulated node needs `data: \"data\"`, and no TRIAD_DATA")
        let entry = file.nodes[try file.requireIndex(of: id)]
        if entry.votesOnly, !file.vips.isEmpty { file.witness = id }
        _ = try Disk().makeDirectory(file.data)
        process = SimulatedProcess(id, world)
        storage = SimulatedStorage(process, world.node(id)?.storage.image ?? StorageImage())
        journals = world.node(id)?.journals ?? SimulatedJournals()
        gossipPorts = SimulatedGossipPorts(process)
        start = try NodeStart(file, node: id, storage, gossipPorts, world)
        start.fileError = found.problem
        statusPort = SimulatedStatusPort(process, access: start.configuration.statusAccess)
        dataPlane = SimulatedDataPlane(process, start.configuration.ownProxySettings(workers: 1))
        scout = SimulatedScout(process)
        scout.failing = world.node(id)?.scout.failing ?? []
        machine = SimulatedMachine(process, host: try #require(SocketAddress(address: entry.address, port: 0)))
        machine.boot = world.node(id)?.machine.boot ?? UInt64(start.me.index + 1) << 20
        connections = SimulatedConnections(dataPlane)
        installation = SimulatedInstallation(folder: "\(world.folder)/\(id)")
        installation.isStopped = { [unowned world] in world.isFailing($0) }
        let peers = SimulatedPeers(process)
        let sites = SiteShelf(dataDirectory: "\(world.folder)/\(id)")
        dataPlane.publish(sites: sites.open(start.core.tableInUse.documents))
        drivers = Drivers(
            clock: world, tasks: process, merges: process, storage: storage, journals: journals,
            sites: sites, statusPort: statusPort, dataPlane: dataPlane,
            scout: scout,
            machine: machine, connections: connections, installation: installation, peers: peers,
            inspectors: Inspectors(dataPlane: dataPlane, machine: installation, histories: peers),
            alerts: world.inbox, reporter: try Reporter()
        ) { line in
            world.log(String(line.drop { $0 != " " }.dropFirst().dropLast()))
            return true
        }
    }

    var loop: ControlLoop {
        guard let launched else { preconditionFailure("\(id) wasn't launched") }
        return launched
    }

    var id: String { process.id }
    var view: NodeView { loop.view }
    var fence: SimulatedFence? { machine.simulatedFence }
    var forwarder: SimulatedForwarder? { machine.simulatedForwarder }
    var ownsVIP: Bool { fence?.isOwner ?? false }
    var isRunning: Bool { !process.hasEnded }

    /// The texts of this run's events.
    func events(_ kind: EventKind) -> [String] { view.log.events.filter { $0.kind == kind.rawValue }.map(\.text) }

    /// The rows of `triad events`, and those among them in which the VIP went from one node to another.
    var timeline: [Timeline.Row] { view.events.timeline.rows() }
    var moves: [Timeline.Row] { timeline.filter { $0.move != nil } }

    func write(_ name: String, _ text: String) { process.world.write(name, text, on: id) }

    func launch(wrap: @escaping (Component) -> Component, onExit: @escaping (NodeExit) -> Void) {
        self.onExit = onExit
        launched = ControlLoop(start, drivers) { component in
            guard component is Reporting else { return wrap(component) }
            return ComponentFilter(wrap(component)) { [unowned self] event in
                wakeReporter(for: event)
                return true
            }
        }
        process.handle = { [self] event in
            loop.handle(event)
            turn()
        }
        turn()
    }

    /// Passes in an event, such as a signal, when the simulation next runs.
    func send(_ event: NodeEvent) { process.schedule(at: process.world.now) { self.process.handle(event) } }

    /// - Parameter withFence: the machine loses power, so the fence can't tell the peers.
    func kill(withFence: Bool = false) {
        if isRunning { process.world.kills[id, default: 0] += 1 }
        process.end()
        if withFence { machine.boot += 1 }
        if withFence { fence?.finish() } else { fence?.orphan() }
    }

    /// Stands in for the reporter's thread, if the event gives it work.
    func wakeReporter(for event: NodeEvent) {
        switch event {
        case .factsCollected, .statusCollected:
            process.wake(.reporter, withinMs: 10) { [self] in
                _ = drivers.reporter.runPending(&ledger) { dataPlane.metrics }
            }
        default: break
        }
    }

    private func turn() {
        loop.turn()
        if let exit = loop.exit {
            loop.shutDown(exit)
            process.end()
            return onExit(exit)
        }
        let deadline = loop.deadline
        overdueTurns = deadline <= process.world.now ? overdueTurns + 1 : 0
        if overdueTurns > 20 { return process.world.fail("no spinning: the deadline of \(id) stays in the past") }
        if let wakeAt, wakeAt <= deadline { return }
        wakeAt = deadline
        process.schedule(at: deadline) { [self] in
            guard wakeAt == deadline else { return }
            wakeAt = nil
            turn()
        }
    }
}

/// Passes a component only the events that a closure allows.
final class ComponentFilter: Component {
    private let inner: Component
    private let allows: (NodeEvent) -> Bool

    init(_ inner: Component, allows: @escaping (NodeEvent) -> Bool) { (self.inner, self.allows) = (inner, allows) }

    override func deadline(now: Instant) -> Instant? { inner.deadline(now: now) }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        if allows(event) { inner.step(event, view) }
        while let effect = inner.nextEffect() { emit(effect) }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) { inner.addFacts(to: &situation, view) }
    override func addStatus(to report: inout StatusReport, _ view: NodeView) { inner.addStatus(to: &report, view) }
    override func addMetrics(to row: inout NodeRow, _ view: NodeView) { inner.addMetrics(to: &row, view) }
    override func shutDown(_ exit: NodeExit, _ view: NodeView) { inner.shutDown(exit, view) }
}

extension SimulatedWorld {
    static func gossipKey(_ number: Int) -> String {
        Data((0..<32).map { UInt8(truncatingIfNeeded: $0 * 37 + number) }).base64EncodedString()
    }

    /// Replaces a file in a node's folder.
    func write(_ name: String, _ text: String, on id: String) {
        do {
            try FileManager.default.createDirectory(atPath: "\(folder)/\(id)", withIntermediateDirectories: true)
            try Disk().replace("\(folder)/\(id)/\(name)", with: Array(text.utf8))
            Disk.setModified("\(folder)/\(id)/\(name)", ms: wallMs)
        } catch { fail("the test can't write \(name): \(error)") }
    }

    /// Writes a node's configuration, its secrets, and further files by name.
    func install(_ text: String, _ files: [String: String], on id: String) {
        let usual = ["triad.json5": text, "gossip.key": Self.gossipKey(0), "admin.token": Self.gossipKey(255)]
        for (name, text) in usual.merging(files, uniquingKeysWith: { $1 }) { write(name, text, on: id) }
    }
}
