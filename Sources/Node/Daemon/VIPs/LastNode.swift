// LastNode: connects the core's rules for serving alone (Gossip/Survivor/DESIGN.md) with the key, the fence, the file
// `survivor` in the data directory, and the other nodes' tests, which travel in their metrics.

import Gossip
import NodeConfiguration
import NodeFence
import NodeNetlink
import NodeStatus
import NodeStorage
import NodeSupport
import Proxy

final class LastNode: Component {
    private static let fileName = StateFile.survivor.rawValue

    private let machine: any Machine
    private let disk: any JournalDisk
    /// The result is the record that was written; nil after a failure.
    private let saving: BackgroundTask<SurvivorRecord?>
    private var stored = SurvivorRecord()
    private var isEnabled = false

    /// Reads a file: only before the control thread's first turn.
    init(_ start: NodeStart, _ drivers: Drivers) {
        machine = drivers.machine
        disk = drivers.journals
        saving = BackgroundTask("survivor", on: drivers.tasks)
        if start.configuration.leadership.servesWithoutQuorum {
            stored = SurvivorRecord((try? disk.read(Self.fileName, limit: SurvivorRecord.bytesMax)) ?? [])
        }
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .started:
            feed(.survivorRecord(stored))
            configure(view)
        case .fileAdopted, .configurationChanged(.vips): configure(view)
        case .core(.link(let order)): send(order, view)
        case .secondElapsed where isEnabled:
            machine.fence?.watchLinks(routers: view.linkRouters)
            learnTests(view)
            save(view.core.survivorRecord)
        default: break
        }
    }

    override func addMetrics(to row: inout NodeRow, _ view: NodeView) {
        row[.linkTest] = UInt64(view.core.survivorRecord.test(of: view.node.id)?.rawValue ?? 0)
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        guard isEnabled, view.roster.voters.count > 1 else { return }
        if view.hasQuorum, case .hidden(let nodes) = view.core.linkDoubt {
            situation.facts.append(SurvivorFact(hidden: nodes))
        }
        // A lost link takes the routes with it, and is a problem of its own.
        if !view.paths.replyRoutes.isEmpty, view.links.areUp, view.linkRouters.isEmpty {
            situation.facts.append(MissingRouterFact(node: view.node.id))
        }
    }

    private func configure(_ view: NodeView) {
        if assign(view.configuration.allowsServingAlone, to: &isEnabled) { feed(.withoutQuorum(serves: isEnabled)) }
        machine.fence?.watchLinks(routers: isEnabled ? view.linkRouters : nil)
    }

    private func send(_ order: LinkOrder, _ view: NodeView) {
        let routers = view.linkRouters
        // Without a router, a search can't succeed.
        if case .probe(let probe) = order, !probe.isTest, routers.isEmpty { return }
        machine.fence?.watchLinks(routers: routers)
        machine.fence?.link(order)
    }

    private func learnTests(_ view: NodeView) {
        for member in view.otherMembers where view.isAlive(member) && !view.isWitness(member) {
            guard let row = view.freshMetrics(of: member) else { continue }
            let result = LinkTest(rawValue: UInt8(clamping: row[.linkTest])) ?? .untested
            if result != view.core.survivorRecord.test(of: view.name(member)) { feed(.linkTest(result, of: member)) }
        }
    }

    /// The next call retries a write that fails. `DiskFact` reports the disk.
    private func save(_ record: SurvivorRecord) {
        if case let written?? = saving.take() { stored = written }
        guard !saving.isPending, record.needsWrite(over: stored) else { return }
        saving.start { [disk] in (try? disk.replace(Self.fileName, with: record.bytes)).map { record } }
    }
}

extension NodeView {
    /// The routers that replies from the VIPs take, where they are on the VIP's own link and this machine has an address
    /// of its own there.
    var linkRouters: [FenceRouter] {
        var routers: [FenceRouter] = []
        for vip in vips.addresses {
            guard let route = paths.replyRoutes.first(where: { $0.vip == vip.address })?.route,
                let address = route.router, let source = route.source, route.interface == links.index[vip.interface],
                !vips.hosts.contains(source), !vips.hosts.contains(address)
            else { continue }
            let router = FenceRouter(address: address, interface: vip.interface, source: source)
            if !routers.contains(router) { routers.append(router) }
        }
        return routers
    }

    var standingAlone: VIPFact.Alone {
        if core.servesAlone { return .serving }
        if !configuration.canAskLinks || linkRouters.isEmpty { return .impossible }
        return core.loneObstacle.map { .prevented($0) } ?? .searching
    }
}
