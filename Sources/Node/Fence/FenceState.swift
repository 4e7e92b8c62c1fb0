// FenceState: decides what the fence does to the VIPs, and when. Pure: events and `now` in, effects out; no I/O, no
// clock. FenceProcess owns the only instance.
//
//                 hold(until)                     every VIP confirmed
//      ┌────────┐ ─────────────▶ ┌─────────────┐ ─────────────────────▶ ┌──────┐ ⟲ renew every 300 ms,
//      │  idle  │                │ present     │                        │ held │   put back when it vanishes,
//      └────────┘ ◀────────────┐ │ (adding)    │                        └──────┘   announce
//       ⟲ sweep what    every  │ └─────────────┘                           │
//         appears       VIP    │        │ drop · until passes · closed · bye │
//                       gone   │        ▼                                  ▼
//                 (dropped)    └── ┌───────────────────────────────────────────┐    closed: release ×3, exit
//                                  │ letting go: a hold waits until it is done │ ─▶ bye: exit
//                                  └───────────────────────────────────────────┘
//
// With a usable gate (GateState), addresses are handled as above. In addition, a hold opens the gate once forwarding is
// set up, and a release closes the gate first. `held` then requires the open gate, and the node stops answering ARP and
// NDP as soon as the gate is closed:
//
//      ┌──────┐ ─────────────── yield ──────────────▶ ┌──────────┐  gate closed (dropped), packets taken, ⟲ renew
//      │ held │ ◀── hold(until), gate closed before ── │ yielding │ ── drop · closed · bye ──▶ letting go
//      └──────┘                                       └──────────┘
//                  idle, letting go ── yield ─────────────▲     the addresses come back when the gate is closed
//
// Safety rules (the reasons are in DESIGN.md, "No command runs late"). A "line" is one command for `ip` or `nft`.
//  - A VIP is added or renewed only while now < until. FenceProcess checks the clock again right before it writes.
//  - At most one add is in flight. It stays in flight until the kernel confirms it, `ip` rejects it, or `ip` is dead.
//  - Without a gate, a kernel timer is armed from before the first add until the kernel confirms that every VIP is
//    gone. It kills this process and `ip` shortly after `until`. So an add that was written just before the machine
//    froze never runs later than that, whichever process resumes first.
//  - `dropped` and the lease release are sent only when this machine can't answer for a VIP: either no VIP is present
//    and no add is in flight, or the gate is closed and no command that opens it is in flight.

import Gossip
import NodeSupport

struct FenceState: Sendable {
    private(set) var gate: GateState
    private var wasOpen = false
    /// The addresses are kept without a hold, during a planned move.
    private var yielding = false

    var slots: [Slot]
    var strays: [FenceStray] = []
    /// When to retry removing stray addresses.
    private var clearAt = Instant(nanoseconds: 0)
    private var until: Instant?
    private var term: UInt64 = 0
    /// Numbers of the last order received, and of the order that started the current hold.
    private var lastOrder: UInt64 = 0
    private var beganWith: UInt64 = 0
    private var everHeld = false
    var reportedHeld: UInt64?
    /// The cause of a release in progress, reported as `dropped` when it completes. No VIP is added meanwhile.
    private var owed: FenceDropCause?
    private var reportedReady = false
    private var leaving: Leaving?
    private var leaveBy = Instant(nanoseconds: .max)
    private var releaseAt: Instant?
    /// The fence is exiting and all VIPs are gone. An address that appears now may be the next fence's, so it is left
    /// alone.
    private var isEmptied = false
    private var releasesSent = 0
    private var exited = false

    var inFlight: [Sent] = []
    private var lineID: UInt64 = 0
    private(set) var isListing = false
    /// When the kill timer must fire to guard the addresses. `killSet` is the time that it is armed for.
    private var killForAddress: Instant?
    private let killGrace: Duration
    private var killSet: Instant?
    private(set) var isCaughtUp = false
    private var toolRuns = false
    private var toolStartAt = Instant(nanoseconds: 0)
    private var toolBackoff = Timing.retry
    var failing: String?
    var localFault: LocalFault?
    /// The recent response time of `ip`.
    private var answerTime = Duration.zero
    /// A command has succeeded since the last failure.
    var proven = true

    /// Low-priority effects, emitted after those that other processes wait for.
    private var localEffects: [Effect] = []
    var effects: [Effect] = []
    private var nextIndex = 0

    /// - Parameter vips: the VIPs' texts, for reports.
    init(vips: [String], gate use: GateUse = .never, lineGrace: Duration = .milliseconds(40), now: Instant) {
        slots = vips.map { Slot(text: $0) }
        gate = GateState(use, lineGrace: lineGrace, now: now)
        killGrace = min(Timing.killGrace, lineGrace)
        listAddresses()
        advance(now)
    }

    // MARK: public steps

    mutating func step(_ event: Event, now: Instant) {
        if exited { return }
        // Timeouts are checked only on `tick`, which comes after all events that queued up during a stall.
        isCaughtUp = event == .tick
        // Expire the lease before handling any event, except for a hold, which may extend it.
        if case .hold = event {} else { expire(now) }
        switch event {
        case .tick: break
        case .hold(let until, let term, let order):
            lastOrder = order
            hold(until, term, now)
        case .drop(let order):
            lastOrder = order
            relinquish(.commanded, now)
        case .yield(let order):
            lastOrder = order
            yield(now)
        case .forward(let route): gate.forwardTo = route
        case .closed: leave(.closed, now)
        case .bye: leave(.bye, now)
        case .appeared(let vip): appeared(vip, now)
        case .vanished(let vip): vanished(vip, now)
        case .strayAppeared(let stray): if !strays.contains(stray) { strays.append(stray) }
        case .strayVanished(let stray): strayVanished(stray)
        case .listed(let present, let strays): listed(present, strays, now)
        case .overrun: listAddresses()
        case .refused(let line, let reason): refused(line, reason, now)
        case .withheld(let line): inFlight.removeAll { $0.id == line }
        case .toolEnded(let reason): toolEnded(reason, now)
        case .obstructed(let localFault): obstruct(localFault, now)
        case .named(let names): name(names, now)
        case .inquiring(let vips): for vip in slots.indices { slots[vip].isAwaited = vips.contains(vip) }
        case .hardwareChanged(let vip) where slots[vip].announceAt != nil:
            slots[vip].announceAt = now
            slots[vip].announcements = 0
        case .hardwareChanged: break
        case .announce(let vips): for vip in vips where slots[vip].announceAt != nil { slots[vip].announceAt = now }
        case .gate(let event): gate.step(event, now: now)
        }
        advance(now)
    }

    mutating func nextEffect() -> Effect? {
        guard nextIndex < effects.count else {
            effects.removeAll(keepingCapacity: true)
            nextIndex = 0
            return nil
        }
        defer { nextIndex += 1 }
        return effects[nextIndex]
    }

    /// When `tick` is due; nil if no timer is pending.
    var deadline: Instant? {
        if exited { return nil }
        var next: Instant?
        func consider(_ time: Instant) { next = earlier(next, time) }
        if let until { consider(until.advanced(by: .zero - Timing.lead)) }
        if let releaseAt { consider(releaseAt) }
        if leaving != nil { consider(leaveBy) }
        if let oldest = inFlight.first {
            consider(oldest.at.advanced(by: stuckAfter))
        } else if !toolRuns {
            consider(toolStartAt)
        } else if !isEmptied {
            for slot in slots where keeping && !isBare && slot.isNamed ? mayPut && slot.mayBePut : slot.present {
                let mayWait = slot.confirmed && slot.isNamed && gatedUntil != nil
                consider(mayWait ? slot.dueAt.advanced(by: Timing.renewalSlack) : slot.dueAt)
            }
            if !strays.isEmpty { consider(clearAt) }
            if failing != nil, localFault == nil, holding ? wasOpen && isComplete : isEmpty && gate.isDecided {
                consider(toolStartAt.advanced(by: Timing.provenAfter))
            }
        }
        if wasOpen { for slot in slots where slot.present { if let at = slot.announceAt { consider(at) } } }
        if let at = gate.deadline { consider(at) }
        return next
    }

    // MARK: commands

    var holding: Bool { until != nil && owed == nil && leaving == nil }
    /// `held` has been reported, so clients should reach every VIP here.
    var isOwner: Bool { reportedHeld != nil }
    /// The end of the hold, while the VIPs are owned behind an open gate.
    var gatedUntil: Instant? { isOwner && wasOpen && gate.isUsable ? until : nil }
    /// The addresses should be present.
    private var keeping: Bool { holding || yielding }

    private mutating func hold(_ newUntil: Instant, _ newTerm: UInt64, _ now: Instant) {
        guard leaving == nil else { return }
        // A hold that can't start is still answered with `dropped`, so that the main process doesn't wait for it.
        guard now < newUntil.advanced(by: .zero - Timing.lead), !gate.forbids else { return relinquish(.expired, now) }
        guard canHold else { return relinquish(.commanded, now) }
        if until == nil {
            beganWith = lastOrder
            for index in slots.indices {
                slots[index].confirmed = false
                slots[index].dueAt = now
            }
        }
        until = newUntil
        term = newTerm
        everHeld = true
        // With a gate, a late add is harmless.
        killForAddress = gate.isUsable ? nil : newUntil.advanced(by: killGrace)
        armKill()
    }

    /// Without a gate, yielding equals releasing. With one, an address that expired with the lease is re-added behind
    /// the closed gate.
    private mutating func yield(_ now: Instant) {
        guard leaving == nil, gate.isUsable else { return relinquish(.commanded, now) }
        if !yielding, !holding {
            for index in slots.indices {
                slots[index].confirmed = false
                slots[index].dueAt = now
            }
        }
        until = nil
        reportedHeld = nil
        owed = owed ?? .commanded
        yielding = true
        for index in slots.indices { slots[index].announceAt = nil }
    }

    mutating func relinquish(_ cause: FenceDropCause, _ now: Instant) {
        until = nil
        reportedHeld = nil
        yielding = false
        owed = owed ?? cause
        for index in slots.indices {
            slots[index].confirmed = false
            slots[index].lost = false
            slots[index].announceAt = nil
            slots[index].dueAt = now
        }
    }

    private mutating func expire(_ now: Instant) {
        if let until, now >= until.advanced(by: .zero - Timing.lead) { relinquish(.expired, now) }
    }

    private mutating func leave(_ how: Leaving, _ now: Instant) {
        if leaving != nil { return }
        leaving = how
        leaveBy = now.advanced(by: Timing.leaving)
        relinquish(.commanded, now)
    }

    // MARK: events from the kernel and `ip`

    private mutating func appeared(_ vip: Int, _ now: Instant) {
        let ours = inFlight.firstIndex { $0.line == .put(vip: vip) }
        if let ours { answered(ours, now) }
        slots[vip].present = true
        guard ours != nil else {
            if !keeping { slots[vip].unwanted = owed == nil }
            return
        }
        worked()
        slots[vip].refusal = nil
        guard keeping else { return }
        slots[vip].dueAt = now.advanced(by: Timing.renewal)
        slots[vip].confirmed = true
        slots[vip].unwanted = false
        if slots[vip].announceAt == nil, holding {
            slots[vip].announceAt = now
            slots[vip].announcements = 0
        }
        announce(now)
        if slots[vip].lost {
            slots[vip].lost = false
            if let answer = slots[vip].removals.restored(slots[vip].text, now) { effects.append(.report(answer)) }
        }
    }

    private mutating func vanished(_ vip: Int, _ now: Instant) {
        if let removal = inFlight.firstIndex(where: { $0.line == .remove(vip: vip) }),
            !inFlight[..<removal].contains(where: { $0.line == .put(vip: vip) })
        {
            answered(removal, now)
            worked()
            // The fence removed the address itself, so it doesn't count as lost.
            slots[vip].confirmed = false
            slots[vip].dueAt = now
        }
        gone(vip, now)
    }

    private mutating func gone(_ vip: Int, _ now: Instant) {
        slots[vip].present = false
        if !keeping || !slots[vip].isNamed { localEffects.append(.endLocalClients(vip: vip, hasLeft: true)) }
        if keeping, slots[vip].confirmed {
            slots[vip].lost = true
            slots[vip].confirmed = false
            slots[vip].announceAt = nil
            // Re-add at once, but rate-limited in case another program keeps removing the address.
            let lastPut = slots[vip].dueAt.advanced(by: .zero - Timing.renewal)
            slots[vip].dueAt = max(now, lastPut.advanced(by: Timing.retry))
        }
        if slots[vip].unwanted {
            slots[vip].unwanted = false
            if !keeping { effects.append(.report(.swept(slots[vip].text))) }
        }
    }

    private mutating func strayVanished(_ stray: FenceStray) {
        if let removal = inFlight.firstIndex(where: { $0.line == .clear(stray) }) { inFlight.removeFirst(removal + 1) }
        guard let index = strays.firstIndex(of: stray) else { return }
        strays.remove(at: index)
        effects.append(.report(.swept(stray.text(of: slots[stray.vip].text))))
    }

    private mutating func listed(_ present: [Bool], _ found: [FenceStray], _ now: Instant) {
        isListing = false
        for stray in strays where !found.contains(stray) { strayVanished(stray) }
        strays = found
        for vip in slots.indices {
            if present[vip], !slots[vip].present {
                slots[vip].present = true
                if !keeping, owed == nil { slots[vip].unwanted = true }
            } else if !present[vip], slots[vip].present {
                gone(vip, now)
            }
            if let reason = slots[vip].refusal {
                slots[vip].refusal = nil
                // A removal that finds nothing to remove is no failure.
                let matters = keeping && slots[vip].isNamed || present[vip]
                if !slots[vip].isImpossible, matters { failed(reason, now) }
            }
        }
    }

    private mutating func refused(_ line: UInt64, _ reason: String, _ now: Instant) {
        guard let index = inFlight.firstIndex(where: { $0.id == line }) else { return }
        let refused = inFlight[index].line
        inFlight.removeFirst(index + 1)
        switch refused {
        case .put(let vip), .remove(let vip):
            slots[vip].refusal = reason
            slots[vip].dueAt = now.advanced(by: toolBackoff)
        case .clear: clearAt = now.advanced(by: Timing.retryMax)
        }
        listAddresses()
    }

    private mutating func toolEnded(_ reason: String, _ now: Instant) {
        if !toolRuns { return }
        toolRuns = false
        inFlight = []
        failed(reason, now)
        listAddresses()
    }

    /// Handles a failure of `ip` by restarting it: it may have cached the index of an interface that was replaced.
    private mutating func failed(_ reason: String, _ now: Instant) {
        if failing != reason { effects.append(.report(.failed(reason))) }
        failing = reason
        proven = false
        if toolRuns { effects.append(.stopTool) }
        toolRuns = false
        inFlight = []
        toolStartAt = now.advanced(by: toolBackoff)
        toolBackoff = min(toolBackoff + toolBackoff, Timing.retryMax)
    }

    /// Marks the command at this index of `inFlight`, and all earlier ones, as complete.
    private mutating func answered(_ line: Int, _ now: Instant) {
        answerTime = max(inFlight[line].at.duration(to: now), answerTime * 7 / 8)
        inFlight.removeFirst(line + 1)
    }

    private mutating func worked() {
        proven = true
        toolBackoff = Timing.retry
    }

    mutating func listAddresses() {
        if isListing { return }
        isListing = true
        effects.append(.listAddresses)
    }

    // MARK: advancing the state

    /// A yielding node must not answer ARP or NDP, so it re-adds an address only behind a closed gate.
    private var mayPut: Bool { gate.allowsAddress && (holding || gate.isSilent) }
    /// The node is yielding and its gate was deleted, so it would answer for the VIP alongside the new owner. The
    /// address is removed until the gate is reinstalled, which briefly delays its connections.
    private var isBare: Bool { yielding && gate.isLost }

    private var stuckAfter: Duration {
        min(max(keeping ? Timing.stuckHolding : Timing.stuckRelinquishing, answerTime * 3), Timing.stuckMax)
    }

    private mutating func advance(_ now: Instant) {
        expire(now)
        if isCaughtUp, let oldest = inFlight.first, now >= oldest.at.advanced(by: stuckAfter) { unstick(now) }
        if !toolRuns, now >= toolStartAt {
            toolRuns = true
            effects.append(.startTool)
        }
        tendGate(now)
        if toolRuns, !isListing, !isEmptied {
            remove(now)
            if keeping, !isBare, mayPut { put(now) }
            clear(now)
        }
        announce(now)
        flushReports(now)
        release(now)
        effects += localEffects
        localEffects = []
        forget()
        if isDone || (leaving != nil && now >= leaveBy) { exit() }
    }

    private mutating func tendGate(_ now: Instant) {
        if holding { yielding = false }
        if leaving != nil {
            gate.goal = isEmptied ? .gone : .closed
        } else if holding, let until {
            gate.goal = .open(until: until)
        } else {
            gate.goal = yielding ? .serving : .closed
        }
        gate.advance(now, isCaughtUp: isCaughtUp)
        // Arm the timer before the guarded command is written, and relax it only after a stuck `nft` has been killed.
        let kill = killTime
        if let kill, killSet.map({ kill < $0 }) ?? true { armKill() }
        for effect in gate.drainEffects() {
            switch effect {
            case .report(.recovered) where failing != nil: break
            case .report(let answer): effects.append(.report(answer))
            default: effects.append(.gate(effect))
            }
        }
        armKill()
        let isOpen = holding && gate.isOpen(now)
        if isOpen, !wasOpen {
            // Restart the announcements: none was delivered while the gate was closed.
            for index in slots.indices where slots[index].announceAt != nil {
                slots[index].announceAt = now
                slots[index].announcements = 0
            }
        }
        wasOpen = isOpen
    }

    private var killTime: Instant? { earlier(killForAddress, gate.killBy) }

    private mutating func armKill() {
        let at = killTime
        if at == killSet { return }
        killSet = at
        effects.append(.killAt(at))
    }

    /// Kills a stuck `ip`, so that a command that it has read can't run later.
    private mutating func unstick(_ now: Instant) {
        effects.append(.stopTool)
        let limit = Quantity.text(.milliseconds(Int(stuckAfter.milliseconds)))
        effects.append(.report(.warning("ip did not respond within \(limit) and was restarted")))
        // Double the timeout for the next `ip`.
        answerTime = max(answerTime, stuckAfter * 2 / 3)
        inFlight = []
        toolRuns = false
        // Restart at once the first time, then back off.
        toolStartAt = toolBackoff == Timing.retry ? now : now.advanced(by: toolBackoff)
        toolBackoff = min(toolBackoff + toolBackoff, Timing.retryMax)
        listAddresses()
    }

    private mutating func write(_ line: FenceLine, before: Instant?, _ now: Instant) {
        lineID += 1
        inFlight.append(Sent(id: lineID, line: line, at: now))
        effects.append(.write(line, id: lineID, before: before))
    }

    private mutating func put(_ now: Instant) {
        guard inFlight.isEmpty else { return }
        guard let vip = slots.indices.first(where: { now >= slots[$0].dueAt && slots[$0].mayBePut })
        else { return }
        // A yielding node has no deadline: behind a closed gate, a late add is harmless.
        write(.put(vip: vip), before: until?.advanced(by: .zero - Timing.lead), now)
    }

    private mutating func remove(_ now: Instant) {
        let keeps = keeping && !isBare
        for vip in slots.indices where !(keeps && slots[vip].isNamed) && (now >= slots[vip].dueAt || isBare) {
            let adding = inFlight.contains { $0.line == .put(vip: vip) }
            let removing = inFlight.contains { $0.line == .remove(vip: vip) }
            if slots[vip].present || adding, !removing { write(.remove(vip: vip), before: nil, now) }
        }
    }

    private mutating func clear(_ now: Instant) {
        if now < clearAt { return }
        for stray in strays {
            if !inFlight.contains(where: { $0.line == .clear(stray) }) { write(.clear(stray), before: nil, now) }
        }
    }

    private mutating func announce(_ now: Instant) {
        guard wasOpen, gate.isOpen(now) else { return }
        for vip in slots.indices {
            guard let at = slots[vip].announceAt, now >= at, slots[vip].present else { continue }
            slots[vip].announcements += 1
            let sent = slots[vip].announcements
            let pause = sent < Timing.burst.count ? Timing.burst[sent] : Timing.announceEvery
            slots[vip].announceAt = now.advanced(by: pause)
            // Announcements bypass the gate, so the kill timer must keep them from being sent after the lease.
            let isGuarded = killForAddress == nil
            if isGuarded { effects.append(.killAt(until?.advanced(by: killGrace))) }
            effects.append(.announce(vip: vip, isSettled: sent > Timing.burst.count))
            if isGuarded { effects.append(.killAt(killSet)) }
        }
    }

    /// Reports `held`, `ready` and `dropped` once their conditions are met.
    private mutating func flushReports(_ now: Instant) {
        if holding {
            guard isComplete, wasOpen else { return }
            recovered(now)
            if reportedHeld != term {
                reportedHeld = term
                localEffects = slots.indices.map { .endLocalClients(vip: $0, hasLeft: false) }
                effects.append(.report(.held(term: term)))
            }
            return
        }
        guard isEmpty || (gate.isSilent && strays.isEmpty), !isEmptied else { return }
        if until == nil {
            killForAddress = nil
            armKill()
        }
        if isEmpty, gate.isDecided {
            if !reportedReady {
                effects.append(.report(.ready))
                // A VIP may have left while no fence was running.
                localEffects = slots.indices.map { .endLocalClients(vip: $0, hasLeft: true) }
            }
            reportedReady = true
            recovered(now)
        }
        if let cause = owed {
            owed = nil
            // Don't report a hold that is queued behind this release as dropped.
            let order = until == nil ? lastOrder : max(1, beganWith) - 1
            if leaving == nil { effects.append(.report(.dropped(order: order, term: term, cause: cause))) }
        }
        if leaving == .closed, everHeld, releaseAt == nil, releasesSent == 0 { releaseAt = now }
        if leaving != nil, isEmpty {
            isEmptied = true
            tendGate(now)
        }
        // Start a hold that arrived during the release.
        if holding { advance(now) }
    }

    /// No address is present, or about to be.
    private var isEmpty: Bool {
        let adding = inFlight.contains { if case .put = $0.line { true } else { false } }
        return !isListing && !adding && strays.isEmpty && slots.allSatisfy { !$0.present }
    }

    /// Every VIP that can be added is present and confirmed.
    private var isComplete: Bool {
        slots.allSatisfy { !$0.isNamed || $0.isImpossible || ($0.present && $0.confirmed) }
    }

    mutating func recovered(_ now: Instant) {
        let stands = toolRuns && now >= toolStartAt.advanced(by: Timing.provenAfter)
        guard failing != nil, localFault == nil, proven || stands else { return }
        failing = nil
        if gate.failing == nil { effects.append(.report(.recovered)) }
    }

    private mutating func release(_ now: Instant) {
        guard let at = releaseAt, now >= at else { return }
        effects.append(.release)
        releasesSent += 1
        releaseAt = releasesSent < Timing.releases.count ? now.advanced(by: Timing.releases[releasesSent]) : nil
    }

    /// The addresses and the gate are removed as far as possible, and the peers have been notified.
    private var isDone: Bool {
        if leaving == nil || !isEmptied || !gate.isGone { return false }
        return leaving == .bye || !everHeld || releasesSent == Timing.releases.count
    }

    private mutating func exit() {
        if exited { return }
        exited = true
        effects.append(.exit)
    }
}
