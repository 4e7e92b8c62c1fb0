// LastNode: connects the core's rules for serving alone (Gossip/Survivor/DESIGN.md) with the key, the fence, the file
// `survivor` in the data directory, the health checks, and the other nodes' tests, which travel in their metrics.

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
    /// Time for several tests of the link, and for a router's restart.
    private static let reportDelay = Duration.seconds(30)

    private let machine: any Machine
    private let scout: any ScoutDriver
    private let disk: any JournalDisk
    /// The result is the record that was written; nil after a failure.
    private let saving: BackgroundTask<SurvivorRecord?>
    private var stored = SurvivorRecord()
    private var isEnabled = false
    /// The interfaces that had a router when they last had a link. A lost link may take its routes with it.
    private var routedInterfaces: Set<String> = []
    /// As last told to the core.
    private var linkFaults: UInt64 = 0
    private var answeredCheckNs: UInt64 = 0
    private var untestedSince: Instant?
    private var routerSilentSince: Instant?

    /// Reads a file: only before the control thread's first turn.
    init(_ start: NodeStart, _ drivers: Drivers) {
        machine = drivers.machine
        scout = drivers.scout
        disk = drivers.journals
        saving = BackgroundTask("survivor", on: drivers.tasks)
        if start.configuration.leadership.servesWithoutQuorum || start.core.isPair {
            stored = SurvivorRecord((try? disk.read(Self.fileName, limit: SurvivorRecord.bytesMax)) ?? [])
        }
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .started:
            feed(.survivorRecord(stored))
            configure(view)
        case .fileAdopted, .configurationChanged(.vips), .core(.membersChanged): configure(view)
        case .core(.link(let order)): send(order, view)
        case .tick where isEnabled:
            watchCarriers(view)
            if view.core.awaitsServerResponse { reportAnsweredCheck() }
        case .secondElapsed where isEnabled:
            configure(view)
            learnTests(view)
            timeObstacles(view)
            save(view.core.survivorRecord)
        default: break
        }
    }

    override func addMetrics(to row: inout NodeRow, _ view: NodeView) {
        row[.linkTest] = UInt64(view.core.survivorRecord.test(of: view.node.id)?.rawValue ?? 0)
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        guard isEnabled, !view.core.wasForgotten else { return }
        // The operator of a new pair may pull the plug as soon as all is well.
        if view.roster.voters.count == 1, view.members.count == 2, view.file.nodes.count == 2 {
            let learners = view.members.filter { !view.roster.votes($0) }
            situation.facts.append(SurvivorFact(.untested(by: learners.map(view.name)), isPair: true))
        }
        guard view.roster.voters.count > 1 else { return }
        func hasLasted(_ since: Instant?) -> Bool {
            since.map { $0.duration(to: view.now) >= Self.reportDelay } ?? false
        }
        if view.hasQuorum, let doubt = view.core.linkDoubt,
            !doubt.awaitsTests || view.core.isPair || hasLasted(untestedSince)
        {
            situation.facts.append(SurvivorFact(doubt, isPair: view.core.isPair))
        }
        if view.hasQuorum, hasLasted(routerSilentSince) {
            situation.facts.append(MissingRouterFact(node: view.node.id, isSilent: true, isPair: view.core.isPair))
        }
        // A lost link takes the routes with it, and is a problem of its own.
        if !view.paths.replyRoutes.isEmpty, view.links.areUp, view.linkRouters.isEmpty {
            situation.facts.append(MissingRouterFact(node: view.node.id, isPair: view.core.isPair))
        }
    }

    private func configure(_ view: NodeView) {
        // A file for one or three nodes needs no key, but the members are a pair until they have changed.
        let isPair = view.core.isPair || view.core.servesAlone && view.roster.voters == [view.me]
        let serves = view.configuration.allowsServingAlone || isPair && view.configuration.canAskLinks
        if assign(serves, to: &isEnabled) { feed(.withoutQuorum(serves: isEnabled)) }
        machine.fence?.watchLinks(routers: isEnabled ? view.linkRouters : nil)
    }

    private func send(_ order: LinkOrder, _ view: NodeView) {
        let routers = view.linkRouters
        // Without a router, a search can't succeed.
        if case .probe(let probe) = order, !probe.isTest, routers.isEmpty { return }
        machine.fence?.watchLinks(routers: routers)
        machine.fence?.link(order)
    }

    private func watchCarriers(_ view: NodeView) {
        let faults = view.linkFaults(of: view.me)
        let vips = view.vips.addresses
        let down = vips.indices.filter { LinkFault.at($0, of: faults) != nil }.map { vips[$0].interface }
        routedInterfaces = routedInterfaces.intersection(down).union(view.vipRouters.map(\.vip.interface))
        if assign(faults, to: &linkFaults) { feed(.linksChanged(areRoutedUp: routedInterfaces.isDisjoint(with: down))) }
    }

    private func timeObstacles(_ view: NodeView) {
        let isUntested = view.hasQuorum && view.core.linkDoubt?.awaitsTests == true
        untestedSince = isUntested ? untestedSince ?? view.now : nil
        let byInterface = Dictionary(grouping: view.vipRouters, by: \.vip.interface)
        let isSilent = byInterface.values.contains { $0.allSatisfy(\.isUnresolved) }
        let couldOwn = view.links.areUp && !view.isWitness(view.me)
        routerSilentSince = isSilent && couldOwn ? routerSilentSince ?? view.now : nil
    }

    private func learnTests(_ view: NodeView) {
        for member in view.otherMembers where view.isAlive(member) && !view.isWitness(member) {
            guard let row = view.freshMetrics(of: member) else { continue }
            let result = LinkTest(rawValue: UInt8(clamping: row[.linkTest])) ?? .untested
            if result != view.core.survivorRecord.test(of: view.name(member)) { feed(.linkTest(result, of: member)) }
        }
    }

    private func reportAnsweredCheck() {
        // Only the IDs of servers' checks contain a slash.
        let servers = scout.views.values.lazy.filter { $0.id.utf8.contains(UInt8(ascii: "/")) }
        guard let begunNs = servers.map(\.reachedNs).max(), assign(begunNs, to: &answeredCheckNs) else { return }
        feed(.serverResponded(checkBegunAt: Instant(nanoseconds: begunNs)))
    }

    /// The next call retries a write that fails. `DiskFact` reports the disk.
    private func save(_ record: SurvivorRecord) {
        if case let written?? = saving.take() { stored = written }
        guard !saving.isPending, record.needsWrite(over: stored) else { return }
        saving.start { [disk] in (try? disk.replace(Self.fileName, with: record.bytes)).map { record } }
    }
}

extension LoneObstacle {
    fileprivate var awaitsTests: Bool { if case .untested = self { true } else { false } }
}

/// A VIP whose replies take a router on its own link, where this machine has an address of its own.
private struct VIPRouter {
    let vip: FenceAddress
    let router: FenceRouter
    let isUnresolved: Bool
}

extension NodeView {
    fileprivate var vipRouters: [VIPRouter] {
        vips.addresses.compactMap { vip in
            guard let reply = paths.replyRoutes.first(where: { $0.vip == vip.address }), let route = reply.route,
                let address = route.router, let source = route.source, route.interface == links.index[vip.interface],
                !vips.hosts.contains(address)
            else { return nil }
            // The owner's kernel prefers an IPv6 VIP to the link-local address that every interface has.
            guard source.isIPv6 || !vips.hosts.contains(source) else { return nil }
            let router = FenceRouter(address: address, interface: vip.interface, source: source)
            return VIPRouter(vip: vip, router: router, isUnresolved: reply.isRouterUnresolved)
        }
    }

    var linkRouters: [FenceRouter] {
        vipRouters.reduce(into: []) { if !$0.contains($1.router) { $0.append($1.router) } }
    }

    var standingAlone: VIPFact.Alone {
        if core.servesAlone {
            let servesAll = links.areUp && unserved == nil && servers.list.singleBackends.isEmpty
            return servesAll ? .serving : .servingInPart
        }
        if !configuration.canAskLinks || linkRouters.isEmpty { return .impossible }
        if core.hearsOwner(now: now) { return .hearsOwner }
        return core.loneObstacle(now: now).map { .prevented($0) } ?? .searching
    }
}
