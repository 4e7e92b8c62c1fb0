// SimulatedFence: the process that adds and removes the VIPs. It carries out orders in sequence after a delay, lets a hold
// expire while the main process is frozen, and releases the lease when that process is killed.

@testable import Gossip
@testable import NodeDaemon
@testable import NodeFence
@testable import Proxy

final class SimulatedFence: FenceDriver {
    private let process: SimulatedProcess
    private let world: SimulatedWorld
    var answers: [FenceAnswer] = []
    private(set) var settings: FenceSettings
    private(set) var lastOrder: UInt64 = 0
    /// The VIPs are on the interface, though perhaps behind a closed gate.
    private(set) var hasAddresses = false
    private(set) var route: FlowRoute?
    private(set) var splitOrder = SplitOrder()
    private(set) var probed: [Int] = []
    private(set) var linkOrders: [LinkOrder] = []
    private(set) var isFinished = false
    private var held: (until: Instant, term: UInt64, order: UInt64)? {
        didSet { if isOwner != (oldValue != nil) { world.hasChanged = true } }
    }
    private var release: [UInt8] = []
    private var boots: [UInt64] = []
    private var busyUntil: Instant

    init(_ process: SimulatedProcess, _ settings: FenceSettings) {
        (self.process, world, self.settings, busyUntil) = (process, process.world, settings, process.world.now)
        if settings.gate != .never { report(.gate(isUsable: true, reason: "")) }
        report(.dropped(order: 0, term: 0, cause: .expired))
        report(.ready)
    }

    /// This machine answers ARP for the VIPs.
    var isOwner: Bool { held != nil }

    func report(_ answer: FenceAnswer) {
        answers.append(answer)
        process.wake(.fence)
    }

    func hold(until: Instant, term: UInt64, order: UInt64, release: [UInt8]) {
        self.release = release
        carryOut(order) { [self] in
            guard until > world.now else { return letGo(order, .expired) }
            if held?.term != term { report(.held(term: term)) }
            (held, hasAddresses) = ((until, term, order), true)
            if let other = world.nodes.first(where: { $0.ownsVIP && $0.fence !== self }) {
                world.fail("one owner: \(process.id) took the VIP while \(other.id) had it")
            }
            world.schedule(at: until) { [self] in if let held, held.until <= world.now { letGo(held.order, .expired) } }
        }
    }

    func drop(order: UInt64) { carryOut(order) { self.letGo(order, .commanded) } }

    func yield(order: UInt64) {
        carryOut(order) { [self] in
            letGo(order, .commanded)
            hasAddresses = settings.gate != .never
        }
    }

    func split(_ order: SplitOrder, until: Instant) {
        splitOrder = order
        if let selection = order.selection { report(.split(.active(id: selection.id))) }
    }

    func reconfigure(members: [SocketAddress], naming: Naming, keys: [[UInt8]]) {
        (settings.members, settings.naming, settings.keys) = (members, naming, keys)
    }

    func forward(to route: FlowRoute?) { self.route = route }
    func use(_ vips: [FenceAddress], new: [Int]) { (settings.vips, probed) = (vips, new) }
    func probeConflicts(_ vips: [Int]) { probed = vips }
    func watchLinks(routers: [FenceRouter]?) { settings.routers = routers }
    func link(_ order: LinkOrder) { linkOrders.append(order) }
    func use(ports: [FencePorts]) { settings.ports = ports }
    func peers(boots: [UInt64]) { self.boots = boots }
    func nextAnswer() -> FenceAnswer? { answers.isEmpty ? nil : answers.removeFirst() }
    func finish() { (isFinished, held, hasAddresses) = (true, nil, false) }

    /// Removes the VIPs and tells the peers, because the main process is gone.
    func orphan() {
        defer { finish() }
        if isFinished || release.isEmpty { return }
        var envelope = Envelope(
            settings.naming, me: settings.me, memberCount: settings.members.count, boot: settings.boot,
            keys: settings.keys, sequenceStart: Envelope.fenceSequenceBit | world.now.nanoseconds)
        envelope.learn(boots: boots)
        let own = settings.members[settings.me.index]
        for (index, address) in settings.members.enumerated() where address != own && address != .nowhere {
            world.send(envelope.seal(release, to: MemberID(index)), of: process.id, from: own, to: address)
        }
    }

    private func carryOut(_ order: UInt64, _ action: @escaping () -> Void) {
        (lastOrder, busyUntil) = (order, max(busyUntil, world.time(withinMs: 5)))
        world.schedule(at: busyUntil) { if !self.isFinished { action() } }
    }

    private func letGo(_ order: UInt64, _ cause: FenceDropCause) {
        report(.dropped(order: order, term: held.take()?.term ?? 0, cause: cause))
        hasAddresses = false
    }
}
