// ControlLoop: steps the cluster core and the components, and carries out their effects. Control thread.
//
// It does no I/O of its own and never waits: its caller (`LinuxNode`, or a simulation) passes input in, calls `turn`, and
// sleeps until `deadline`. The core's effects are carried out at once and in order. The components' effects are queued,
// so neither the core nor a component is ever stepped from within a step. A heartbeat steps only the core.

import Gossip
import NodeConfiguration
import NodeStatus
import NodeSupport

final class ControlLoop {
    private(set) var view: NodeView
    private(set) var exit: NodeExit?
    private let drivers: Drivers
    private let gossip: GossipSocket
    private let components: [Component]
    private var queue: ArraySlice<NodeEffect> = []
    /// The changes of the configuration that the components haven't seen yet. They overtake the queue.
    private var changedParts: ArraySlice<ConfigurationPart> = []
    private var schedule = TurnSchedule()
    private var nextSecond: Instant
    /// The term of the core's last order to the fence, if that was a hold.
    private var heldTerm: UInt64?
    /// The boots up to this one are accounted for: the disk has them, or the node has recovered from their loss.
    private var knownBoot: UInt64
    /// The core's summaries wake the loop regularly, so a longer gap between two readings of the clock is a stall.
    private let stallGapNs: UInt64

    /// - Parameter wrap: lets a test observe or break components.
    init(_ start: NodeStart, _ drivers: Drivers, wrap: (Component) -> Component = { $0 }) {
        let outputs = Outputs(servers: SiteServers(start.configuration, ServerInputs(table: start.core.tableInUse)))
        (self.drivers, gossip, nextSecond) = (drivers, start.gossip, start.now)
        // With an empty disk, the node catches up in any case.
        knownBoot = drivers.storage.formerBoot == 0 ? drivers.storage.boot : drivers.storage.formerBoot
        stallGapNs = UInt64((start.core.configuration.timing.summary + Member.stallMin).nanoseconds)
        view = NodeView(start, outputs, drivers)
        components = makeComponents(start, drivers, outputs).map(wrap)
        deliverInOrder(.started)
    }

    /// When `turn` must be called, unless input arrives earlier.
    var deadline: Instant { min(schedule.deadline, peek { $0.core.deadline } ?? schedule.deadline) }

    /// Starts to measure the turn, so that it includes the drivers' I/O.
    func wake() { readClock() }

    /// Runs the timers, and the work that the input since the last turn has caused.
    func turn() {
        let now = readClock()
        if let deadline = peek({ $0.core.deadline }), now >= deadline { perform(.feed(.tick)) }
        // A second pass lets the earlier components react to the later ones. More passes could starve the input.
        for _ in 0..<2 {
            if peek({ $0.updateRoles() }) { schedule.recordChange() }
            if now >= nextSecond { beginSecond() }
            guard schedule.beginFullTurn(now: now) else { break }
            deliverInOrder(.tick)
            let tickTime = view.now
            schedule.deadline = components.reduce(nextSecond) { min($0, $1.deadline(now: tickTime) ?? $0) }
            if exit != nil { break }
        }
        endTurn()
    }

    /// Passes in a signal, or tells the components that a driver has input.
    func handle(_ event: NodeEvent) {
        readClock()
        switch event {
        case .ready(.gossip): return receiveDatagrams()
        case .ready(.tasks): return schedule.recordChange()
        // Flow replication is too frequent for a tick each time.
        case .ready(.kernel), .bulletin(.mirror, _, _), .bulletin(.flows, _, _): break
        default: schedule.recordChange()
        }
        deliver(event)
        drain()
    }

    /// Carries out an effect, and all that follow from it.
    func perform(_ effect: NodeEffect) {
        carryOut(effect)
        drain()
    }

    /// Call it once `exit` is set. It may block for some seconds.
    func shutDown(_ exit: NodeExit) {
        readClock()
        for component in components { peek { component.shutDown(exit, $0) } }
        view.log.finish()
    }

    // MARK: Time

    @discardableResult
    private func readClock() -> Instant {
        let now = drivers.clock.now
        if now.nanoseconds >= view.now.nanoseconds + stallGapNs {
            view.stalledAt = now
            view.lastStall = view.now.duration(to: now)
        }
        view.now = now
        view.turns.begin(at: now)
        return now
    }

    private func beginSecond() {
        nextSecond = view.now.advanced(by: .seconds(1))
        view.leaseLow = view.roles.resetLeaseLow()
        perform(.feed(.wallClock(drivers.clock.wallMs)))
        deliverInOrder(.secondElapsed)
    }

    private func endTurn() {
        let longest = view.turns.longest.span
        guard let turn = view.turns.end(at: drivers.clock.now), turn.span > longest,
            Duration.nanoseconds(Int64(clamping: turn.span)) >= view.configuration.gossip.lease / 2
        else { return }
        let (span, computed) = (turn.span / 1_000_000, turn.computed / 1_000_000)
        view.log.log(
            .warning,
            "this node's heartbeats were delayed by \(span)ms; its control thread computed for \(computed)ms of that"
                + (computed < span / 2 ? ", and waited for a CPU for the rest" : ""))
    }

    // MARK: Components

    /// Uses the view in place.
    @inline(never)
    private func peek<Value>(_ body: (inout NodeView) -> Value) -> Value {
        // WHY inout: Swift copies a struct out of a class before it passes it to a function.
        body(&view)
    }

    private func deliver(_ event: NodeEvent) { for component in components { step(component, event) } }

    /// Lets each component see the results of those before it.
    private func deliverInOrder(_ event: NodeEvent) {
        for component in components where step(component, event) { drain() }
    }

    /// - Returns: whether the component had effects.
    @discardableResult
    private func step(_ component: Component, _ event: NodeEvent) -> Bool {
        peek { component.step(event, $0) }
        var hadEffects = false
        while let effect = component.nextEffect() {
            if case .reconfigure = effect { carryOut(effect) } else { queue.append(effect) }
            hadEffects = true
        }
        return hadEffects
    }

    private func drain() {
        while !changedParts.isEmpty || !queue.isEmpty {
            while let part = changedParts.popFirst() {
                deliver(.configurationChanged(part))
                // `Membership` and `VIPs` have updated the view in that step.
                if part == .file { deliver(.fileAdopted) }
            }
            if let effect = queue.dequeue() { carryOut(effect) }
        }
    }

    private func carryOut(_ effect: NodeEffect) {
        switch effect {
        case .feed(let event): return feed(event)
        case .send(let payload, let members):
            for member in members { gossip.send(payload, to: member) }
            return
        case .announce(let event): deliver(event)
        case .record(let kind, let text, let level, let subject):
            publish(view.log.add(kind, text.whole, publicText: text.publicText, about: subject, level: level))
        case .log(let level, let text): view.log.log(level, text)
        case .respond(let ticket, let response): drivers.statusPort.answer(ticket, response, now: view.now.nanoseconds)
        case .reconfigure(let update): changedParts.append(apply(update))
        case .collectFacts: deliver(.factsCollected(situation()))
        case .collectStatus(var report):
            peek { for component in components { component.addStatus(to: &report, $0) } }
            deliver(.statusCollected(report, situation()))
        case .collectMetrics:
            var row = NodeRow(drivers.dataPlane.totals)
            peek { for component in components { component.addMetrics(to: &row, $0) } }
            deliver(.metricsCollected(row))
        case .needsTick: break
        case .exit(let reason):
            deliver(.stopped(reason))
            drivers.machine.fence?.finish()
            exit = reason
        }
        schedule.recordChange()
    }

    private func publish(_ event: StatusEvent?) { if let event { deliver(.recorded(event)) } }

    private func situation() -> Situation {
        var situation = Situation()
        peek { for component in components { component.addFacts(to: &situation, $0) } }
        return situation
    }

    private func apply(_ update: ConfigurationUpdate) -> ConfigurationPart {
        switch update {
        case .members(let nodes):
            view.configuration.nodes = nodes
            return .members
        case .vips(let vips):
            view.configuration.vips = vips
            return .vips
        case .settings(var configuration, let source):
            configuration.keepAgreed(of: view.configuration)
            queue.append(.announce(.discard(exchange(&view.configuration, with: configuration))))
            switch source {
            case .certificates: return .certificates
            case .containers: return .containers
            case .file(let file):
                view.file = file
                view.log.adopt(configuration.log)
                return .file
            }
        }
    }

    // MARK: The core

    private func feed(_ event: Event) {
        schedule.record(event)
        peek { view in
            if let left = view.core.leaseRemaining(now: view.now) { view.roles.recordLease(left) }
            view.core.step(event, now: view.now)
            // The promises must be safe before anything is sent.
            drivers.machine.keepPromises(of: view.core)
        }
        while let effect = view.core.nextEffect() { carryOut(core: effect) }
    }

    private func carryOut(core effect: Effect) {
        schedule.record(effect)
        switch effect {
        case .send(let message, let member): return gossip.send(message, to: member)
        case .hold(let until, let term, let order): return hold(until: until, term: term, order: order)
        case .persist(let operations, let ticket): drivers.storage.submit(operations, ticket: ticket)
        case .drop, .yield: heldTerm = nil
        // `Bans` limits the rate of its events.
        case .log(let note) where note.kind != .ban:
            if let event = view.log.record(note) {
                publish(event)
            } else if let late = view.log.events.last {
                deliver(.recordedLate(late))
            }
            if note.kind == .vipAcquired { deliver(.vipAcquired(peek { $0.roles.completeMove(now: $0.now) })) }
            if note.kind == .vipReleased { deliver(.vipReleased) }
        default: break
        }
        deliver(.core(effect))
    }

    private func hold(until: Instant, term: UInt64, order: UInt64) {
        if assign(term, to: &heldTerm) {
            schedule.recordChange()
            deliver(.acquiringVIP)
        }
        guard let fence = drivers.machine.fence else { return }
        fence.peers(boots: gossip.knownBoots)
        fence.probeConflicts(peek { $0.vips.neverOwned })
        fence.hold(until: until, term: term, order: order, release: Message.released(term: term).encode())
    }

    // MARK: Gossip

    /// Reads a bounded number, so that a flood can't starve other work. The next turn reads the rest.
    private func receiveDatagrams() {
        var budget = GossipSocket.datagramsPerTurn
        let end = view.now.nanoseconds + GossipSocket.nanosecondsPerTurn
        while let (message, sender, boot, isFromFence) = gossip.receive(budget: &budget, until: end) {
            // With a time before the datagram's arrival, the lease promise in the reply would expire too early.
            readClock()
            if isFromFence {
                view.roles.exits[sender] = view.now
                feed(.ended(sender))
            }
            feed(.message(message, from: sender, boot: boot))
            drain()
        }
        if gossip.hasMoved { handle(.gossipMoved) }
        for (bulletin, sender, boot) in gossip.drainBulletins()
        where sender != view.me && sender != view.roster.forgotten {
            handle(.bulletin(bulletin, from: sender, boot: boot))
        }
        recoverFromUnknownBoot()
    }

    /// Handles members that know a boot of this node that its disk doesn't: the disk was replaced or restored, or a
    /// clone ran. The promises of that boot are unknown, so the node must catch up before it votes. If that boot is
    /// later than the current one, peers reject this node's datagrams, so it switches to a still later boot once that
    /// is on disk.
    private func recoverFromUnknownBoot() {
        let former = gossip.formerBoot(now: view.now.nanoseconds)
        guard former > knownBoot else { return }
        let isLater = former > view.boot
        if isLater {
            let raised = drivers.storage.durableBoot
            guard raised > former else { return drivers.storage.raiseBoot(above: former) }
            view.boot = raised
            gossip.raiseBoot(to: raised)
            drivers.machine.fence?.peers(boots: gossip.knownBoots)
        }
        knownBoot = max(former, view.boot)
        view.log.log(
            .warning,
            "the other nodes know a start of this node that its disk has no record of (\(DuplicateNodeFact.text(boot: former))): "
                + (isLater
                    ? "a copy of this machine ran, or its clock was behind when it started (check NTP)"
                    : "its disk was replaced, or restored from a copy")
                + ". It takes no part in elections until it has caught up with them"
        )
        perform(.feed(.forgotten(boot: view.boot)))
    }
}

extension NodeView {
    /// - Returns: whether the leader or the owner has changed.
    fileprivate mutating func updateRoles() -> Bool {
        let (before, owner) = ((roles.leader, roles.owner), owner)
        let lastContactAt = owner.flatMap { $0 == me ? nil : core.lastContactAt($0) }
        roles.observe(leader: leader, owner: owner, ownerContactAt: lastContactAt, now: now)
        return before != (roles.leader, roles.owner)
    }
}
