// Prober: runs active health checks (TCP connection, protocol request or ICMP echo) on its owner's reactor.
//
// `CheckState` schedules the checks, and `HTTPCheck` and `Conversation` evaluate responses; this file handles the
// sockets. The prober never blocks, reuses a connection, resolves a name, or reads more than `ResponseReader` allows.
// One thread owns it, calls `tick` at `deadline`, and calls `handle` for events of the prober's token kind.
//
// A plain TCP check sends a reset instead of the handshake's final ACK. The server's kernel has shown that it would
// accept, and the server process never sees the connection.

import CLinux
import Glibc

public struct Prober: ~Copyable {
    /// The maximum number of concurrent probes; the others wait. Each uses a descriptor of the dedicated checking
    /// process.
    static func probesMax(descriptors: Int) -> Int { min(2_048, max(32, descriptors / 16)) }

    /// A target's offset within its interval. Targets share offsets, so that one wakeup starts several probes: there is one
    /// offset for about eight targets, and all are multiples of 5 ms.
    static func phaseNs(of id: String, among count: Int, intervalNs: UInt64) -> UInt64 {
        let (phases, alignmentNs) = (UInt64(count / 8 + 1), UInt64(5_000_000))
        return intervalNs / phases * (hash(id) % phases) / alignmentNs * alignmentNs
    }

    /// The least time between the first checks of two new targets. Faster, they would starve the workers.
    public static let firstCheckStepNs: UInt64 = 2_000_000

    /// A timeout that is noticed this late says nothing about the server.
    private static let stallNs: UInt64 = 250_000_000

    fileprivate struct Target {
        var target: ProbeTarget
        var check: CheckState
        var slot: Int?
        /// `view.verdict` mirrors the verdict of `check`.
        var view: ProbeView
        /// With `sameContent`: the last body, as long as the response otherwise passes.
        var content: CheckContent?
    }

    private let kind: UInt8
    /// The offset of this node's probes from those of other nodes, in 1/1024 of the interval.
    private let share: UInt64
    private var targets: [Target] = []
    private var indexByID: [String: Int] = [:]
    /// The `sameContent` tallies, by backend.
    private var tallies: [Substring: ContentTally] = [:]
    /// Targets ordered by the start of their next probe, and by the timeout of their running probe.
    private var waiting = DeadlineQueue()
    private var inFlight = DeadlineQueue()
    /// Waiting targets that are down. Many may be unreachable, and each such probe takes its whole timeout. They get at
    /// most half of the slots, so that other servers are checked on time.
    private var waitingDown = DeadlineQueue()
    private var runningDown = 0
    private var probesMax = 0
    private let probesLimit: Int
    private var probes: [Probe] = []
    private var freeSlots: [Int] = []
    private var running = 0
    private var changes: [ProbeChange] = []
    private var flips: [String] = []
    private var echoes: UInt16 = 0
    /// The TLS clients of checks. There are few, because a backend's servers share one.
    private var clients: [(settings: TLSClientSettings, client: TLSClient)] = []

    /// - Parameters:
    ///   - kind: token kind for the reactor.
    ///   - node: this node's index among `nodes`. It spreads the nodes' probes of one server over the interval, as far
    ///     as their clocks agree.
    ///   - probesLimit: the most probes at once.
    public init(kind: UInt8, node: Int = 0, of nodes: Int = 1, probesLimit: Int = .max) {
        self.kind = kind
        self.probesLimit = probesLimit
        share = UInt64(max(0, node)) * 1024 / UInt64(max(1, nodes))
    }

    deinit {
        for probe in probes where probe.channel.isThere { probe.channel.close() }
    }

    /// When `tick` is next due, in nanoseconds of CLOCK_BOOTTIME; nil with nothing to probe.
    public var deadline: UInt64? {
        next?.deadlineNs
    }

    /// The target that is due first. Waiting targets are ignored while all slots are in use.
    private var next: (deadlineNs: UInt64, number: Int)? {
        var next = inFlight.first
        guard running < probesMax else { return next }
        if let start = waiting.first, start.deadlineNs <= next?.deadlineNs ?? .max { next = start }
        guard runningDown < max(1, probesMax / 2), let start = waitingDown.first else { return next }
        return start.deadlineNs < next?.deadlineNs ?? .max ? start : next
    }

    /// Replaces the set of targets. A target with an unchanged ID and address keeps its health.
    /// - Parameter known: another prober's state for targets that are new to this one.
    public mutating func setTargets(_ wanted: [ProbeTarget], known: Views = [:], now: UInt64) {
        waiting.removeAll()
        waitingDown.removeAll()
        inFlight.removeAll()
        probesMax = min(probesLimit, Self.probesMax(descriptors: sysconf(Int32(_SC_OPEN_MAX))))
        var kept: [Target] = []
        kept.reserveCapacity(wanted.count)
        var index: [String: Int] = [:]
        // New targets start soon, but not in one burst.
        let stepNs = max(Self.firstCheckStepNs, min(5_000_000, 200_000_000 / UInt64(max(1, wanted.count))))
        var fresh: UInt64 = 0
        var changed: [String] = []
        for target in wanted where index[target.id] == nil {
            index[target.id] = kept.count
            if let old = indexByID[target.id], targets[old].target.address == target.address {
                var same = targets[old]
                same.check.pacing = target.settings.pacing
                // A changed check mustn't wait for a long interval to end.
                if same.target != target, same.check.deadlineNs > now + 1_000_000_000 { changed.append(target.id) }
                same.target = target
                if let slot = same.slot { probes[slot].target = kept.count }
                targets[old].slot = nil
                kept.append(same)
                continue
            }
            let pacing = target.settings.pacing
            let phase =
                Self.phaseNs(of: target.id, among: wanted.count, intervalNs: pacing.intervalNs)
                + pacing.intervalNs / 1024 * share
            var view = ProbeView(id: target.id, address: target.address)
            if let last = known[target.id], last.address == target.address { view = last }
            let check = CheckState(
                pacing: pacing, phaseNs: phase, firstNs: now + fresh * stepNs, verdict: view.verdict)
            kept.append(Target(target: target, check: check, view: view))
            fresh += 1
        }
        for gone in targets { if let slot = gone.slot { release(slot) } }
        targets = kept
        indexByID = index
        clients.removeAll { known in !wanted.contains { $0.settings.tls == known.settings } }
        tallies = [:]
        for target in targets where target.content != nil {
            tallies[Self.backend(of: target.target.id), default: ContentTally()].replace(nil, with: target.content)
        }
        for index in targets.indices { schedule(index) }
        for (number, id) in changed.enumerated() { recheck(id, now: now + (fresh + UInt64(number)) * stepNs) }
    }

    /// Adds targets or replaces those with their IDs, and removes others. The rest stay.
    public mutating func changeTargets(_ changed: [ProbeTarget], removing ids: [String], known: Views, now: UInt64) {
        let gone = Set(ids + changed.map { $0.id })
        setTargets(targets.map { $0.target }.filter { !gone.contains($0.id) } + changed, known: known, now: now)
    }

    /// Probes a suspected server at once. Unknown IDs are ignored.
    public mutating func probeNow(_ id: String, now: UInt64) {
        guard let index = indexByID[id] else { return }
        step(index, .suspect, now: now)
    }

    /// Like `probeNow`, but without a minimum pause, and without faster probes afterwards.
    public mutating func recheck(_ id: String, now: UInt64) {
        if let index = indexByID[id] { step(index, .recheck, now: now) }
    }

    private mutating func step(_ index: Int, _ event: CheckState.Event, now: UInt64) {
        targets[index].check.step(event, nowNs: now)
        targets[index].view.verdict = targets[index].check.verdict
        schedule(index)
    }

    private mutating func schedule(_ index: Int) {
        let deadline = targets[index].check.deadlineNs
        if targets[index].check.isRunning {
            waiting.remove(index)
            waitingDown.remove(index)
            return inFlight.set(index, deadlineNs: deadline)
        }
        inFlight.remove(index)
        if targets[index].check.verdict == .down {
            waiting.remove(index)
            waitingDown.set(index, deadlineNs: deadline)
        } else {
            waitingDown.remove(index)
            waiting.set(index, deadlineNs: deadline)
        }
    }

    /// Starts probes that are due and ends those that took too long.
    public mutating func tick(now: UInt64, reactor: borrowing Reactor) {
        defer { Work.end() }
        // Bound the loop, because a probe that fails at once may be due again at once.
        for _ in targets.indices {
            guard let next, next.deadlineNs <= now else { return }
            Work.check.begin(targets[next.number].target.id)
            step(next.number, .tick, now: now)
            carryOut(next.number, now: now, reactor: reactor)
        }
    }

    /// Ends the probes whose timeout passed long ago, without a result. The thread didn't run, so it may have missed their
    /// responses. Call it before `tick`.
    public mutating func discardOverdue(now: UInt64, reactor: borrowing Reactor) {
        while let first = inFlight.first, first.deadlineNs + Self.stallNs <= now, let slot = targets[first.number].slot
        {
            finish(slot, .gaveUp("not checked: this node stalled"), now: now, reactor: reactor)
        }
    }

    /// Handles an event of this prober's token kind. Stale events are ignored.
    public mutating func handle(_ token: Token, _ readiness: Readiness, now: UInt64, reactor: borrowing Reactor) {
        let slot = token.slot
        guard slot < probes.count, probes[slot].generation == token.generation, probes[slot].channel.isThere else {
            return
        }
        Work.check.begin(targets[probes[slot].target].target.id)
        defer { Work.end() }
        let wasConnected = probes[slot].connected
        let progress = probes[slot].advance(readiness, now: now)
        if !wasConnected, probes[slot].connected { step(probes[slot].target, .connected, now: now) }
        switch progress {
        case .waits: break
        case .reads: rearm(slot, now: now, reactor: reactor)
        case .answered(let check, let response, let status):
            finish(slot, evaluate(check, response, status, slot, now: now), now: now, reactor: reactor)
        case .over(let outcome): finish(slot, outcome, now: now, reactor: reactor)
        }
    }

    /// Re-registers the socket so that the reactor reports it again, and the next turn reads the rest of a long
    /// response.
    private mutating func rearm(_ slot: Int, now: UInt64, reactor: borrowing Reactor) {
        let descriptor = probes[slot].channel.descriptor
        reactor.unregister(descriptor)
        do throws(SystemError) {
            try reactor.register(descriptor, Token(kind: kind, slot: slot, generation: probes[slot].generation))
        } catch {
            finish(slot, .gaveUp("not checked: \(error)"), now: now, reactor: reactor)
        }
    }

    /// Servers whose health changed since the last call, in order.
    public mutating func drainChanges() -> [ProbeChange] {
        defer { changes.removeAll() }
        return changes
    }

    /// The IDs of the servers that have failed a probe after a pass, or the reverse, since the last call.
    public mutating func drainFlips() -> [String] { exchange(&flips, with: []) }

    /// The check state of servers, by ID.
    public typealias Views = [String: ProbeView]

    /// nil for an unknown id.
    public func view(of id: String) -> ProbeView? { indexByID[id].map { targets[$0].view } }

    public var views: Views { views(since: 0) }

    /// The state of the servers whose last probe finished at `ns` or later.
    public func views(since ns: UInt64) -> Views {
        var views: Views = [:]
        for target in targets where target.view.checkedNs >= ns { views[target.view.id] = target.view }
        return views
    }

    /// nil for an unknown id.
    public func verdict(of id: String) -> CheckVerdict? { view(of: id)?.verdict }

    // MARK: - One probe

    private mutating func carryOut(_ index: Int, now: UInt64, reactor: borrowing Reactor) {
        while let effect = targets[index].check.nextEffect() {
            switch effect {
            case .start: start(index, now: now, reactor: reactor)
            case .abandon: abandon(index, now: now)
            case .decided(let verdict):
                changes.append(
                    ProbeChange(id: targets[index].target.id, verdict: verdict, reason: targets[index].view.reason))
            }
        }
    }

    private mutating func start(_ index: Int, now: UInt64, reactor: borrowing Reactor) {
        let target = targets[index].target
        let destination = target.destination
        let slot = acquireSlot()
        probes[slot].target = index
        probes[slot].wasServerDown = targets[index].check.verdict == .down
        if probes[slot].wasServerDown { runningDown += 1 }
        probes[slot].startedNs = now
        probes[slot].kind = target.settings.kind
        probes[slot].request = destination == target.address ? target.settings.greeting?.ownGreeting ?? [] : []
        probes[slot].destination = destination
        // The server's names don't apply to a check that goes to another address.
        probes[slot].names = target.settings.address == nil ? target.names : ServerNames()
        // A relay must prove itself to come up. After that, a plain check wakes neither it nor its container.
        if targets[index].check.verdict == .up, target.settings.kind == .tcp, target.settings.tls == nil {
            probes[slot].names.relayKey = nil
        }
        targets[index].slot = slot
        if target.settings.kind == .disabled {
            return finish(slot, .passed("health check disabled"), now: now, reactor: reactor)
        }
        if target.settings.kind == .icmp { return startEcho(slot, to: destination, now: now, reactor: reactor) }
        if let settings = target.settings.tls {
            guard let client = client(settings) else {
                return finish(slot, .gaveUp("not checked: this node can't set up TLS"), now: now, reactor: reactor)
            }
            probes[slot].tls = (client, server: Int(truncatingIfNeeded: Self.hash(target.id)))
        }
        do throws(SystemError) {
            let usesUDP = target.settings.kind.usesUDP
            let descriptor = try System.socket(destination.family, (usesUDP ? SOCK_DGRAM : SOCK_STREAM).rawValue)
            probes[slot].channel = Channel(descriptor)
            if probes[slot].isConnectOnly {
                try System.delayHandshake(descriptor)
            } else if !usesUDP {
                try System.setOption(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, 1)
            }
            let code = System.connect(descriptor, destination)
            if code == EADDRNOTAVAIL || code == EAGAIN { throw SystemError(call: "connect", code: code) }
            if code != 0 {
                finish(slot, .failed(Probe.explain(code)), now: now, reactor: reactor)
                return
            }
            // Edge-triggered registration reports the current state, so an immediate connection is not missed.
            try reactor.register(descriptor, Token(kind: kind, slot: slot, generation: probes[slot].generation))
        } catch {
            let shortage = Probe.isShortage(error.code) ? error.code : 0
            finish(slot, .gaveUp("not checked: \(error)", shortage: shortage), now: now, reactor: reactor)
        }
    }

    private mutating func startEcho(_ slot: Int, to address: SocketAddress, now: UInt64, reactor: borrowing Reactor) {
        let socket: EchoSocket
        do throws(SystemError) {
            socket = try EchoSocket(isIPv6: address.isIPv6)
        } catch {
            let remedy = error.code == EPERM || error.code == EACCES ? ": \(EchoSocket.remedy)" : ""
            return finish(slot, .gaveUp("not checked: \(error)\(remedy)"), now: now, reactor: reactor)
        }
        probes[slot].channel = Channel(socket.descriptor)
        probes[slot].connected = true
        step(probes[slot].target, .connected, now: now)
        echoes &+= 1
        let echo = Echo(socket.form, sequence: echoes, token: .random(in: 0...(.max)))
        probes[slot].echo = (socket, echo)
        let code = socket.connect(address)
        if code != 0 { return finish(slot, .failed(Probe.explain(code)), now: now, reactor: reactor) }
        do throws(SystemError) {
            try reactor.registerForReading(
                socket.descriptor, Token(kind: kind, slot: slot, generation: probes[slot].generation))
            guard case .failed(let code) = socket.send(echo) else { return }
            // A local firewall refused the packet, or there was no memory for it.
            if [EPERM, ENOBUFS, ENOMEM].contains(code) { throw SystemError(call: "send", code: code) }
            finish(slot, .failed(Probe.explain(code)), now: now, reactor: reactor)
        } catch {
            finish(slot, .gaveUp("not checked: \(error)"), now: now, reactor: reactor)
        }
    }

    /// The shared TLS client for these settings; nil if out of memory.
    private mutating func client(_ settings: TLSClientSettings) -> TLSClient? {
        if let known = clients.first(where: { $0.settings == settings }) { return known.client }
        guard let client = try? TLSClient(settings) else { return nil }
        clients.append((settings, client))
        return client
    }

    private mutating func evaluate(
        _ check: HTTPCheck, _ response: ResponseReader, _ status: Int, _ slot: Int, now: UInt64
    ) -> Probe.Outcome {
        let index = probes[slot].target
        let isDraining = status == 503 && response.hasDrainField
        let fault = isDraining ? nil : check.fault(response, status: status)
        let before = targets[index].content
        if before != nil || check.sameContent {
            let isComparable = check.sameContent && !isDraining && fault == nil
            let content =
                isComparable ? CheckContent(response.body, nowNs: now, before: before) : nil
            let backend = Self.backend(of: targets[index].target.id)
            targets[index].content = content
            tallies[backend, default: ContentTally()].replace(before, with: content)
            if let content, let majority = tallies[backend]?.majority, majority != content.hash,
                let difference = content.difference(from: contents(of: backend, besides: index))
            {
                return .failed(difference)
            }
        }
        if isDraining { return .drains("asks to be drained (HTTP 503)") }
        if let fault { return .failed(fault.reason, fault.cause) }
        return .passed("HTTP \(status) in \(probes[slot].milliseconds(now))ms")
    }

    /// The last bodies of the other servers in the same backend.
    private func contents(of backend: Substring, besides index: Int) -> [CheckContent] {
        targets.indices.compactMap { other in
            other != index && Self.backend(of: targets[other].target.id) == backend ? targets[other].content : nil
        }
    }

    private static func backend(of id: String) -> Substring { id.prefix { $0 != "/" } }

    private mutating func finish(_ slot: Int, _ outcome: Probe.Outcome, now: UInt64, reactor: borrowing Reactor) {
        let index = probes[slot].target
        record(index, outcome, isAnswered: probes[slot].connected && probes[slot].kind != .icmp, now: now)
        release(slot)
        targets[index].slot = nil
        switch outcome {
        case .passed: step(index, .finished(passed: true), now: now)
        case .failed: step(index, .finished(passed: false), now: now)
        case .drains: step(index, .drains, now: now)
        case .gaveUp: step(index, .gaveUp, now: now)
        }
        carryOut(index, now: now, reactor: reactor)
    }

    private mutating func abandon(_ index: Int, now: UInt64) {
        guard let slot = targets[index].slot else { return }
        let limit = Probe.milliseconds(targets[index].check.limitNs)
        let outcome: Probe.Outcome =
            probes[slot].connected
            ? .failed("no response in \(limit)ms", .unanswered) : .failed("no connection in \(limit)ms")
        record(index, outcome, isAnswered: false, now: now)
        // Probes by ICMP and UDP count as connected from their start.
        if probes[slot].connected, probes[slot].kind != .icmp, !probes[slot].kind.usesUDP { noteReached(index) }
        release(slot)
        targets[index].slot = nil
    }

    private mutating func record(_ index: Int, _ outcome: Probe.Outcome, isAnswered: Bool, now: UInt64) {
        if let slot = targets[index].slot { targets[index].view.latencyNs = now - probes[slot].startedNs }
        targets[index].view.checkedNs = now
        targets[index].view.shortage = 0
        targets[index].view.cause = .other
        switch outcome {
        case .passed(let reason), .drains(let reason):
            targets[index].view.passes += 1
            appendResult(index, failureBit: 0, errorResponseBit: 0)
            noteReached(index)
            targets[index].view.reason = reason
        case .failed(let reason, let cause):
            targets[index].view.cause = cause
            targets[index].view.failures += 1
            appendResult(index, failureBit: 1, errorResponseBit: isAnswered ? 1 : 0)
            if isAnswered { noteReached(index) }
            targets[index].view.reason = reason + targets[index].target.destinationSuffix
        case .gaveUp(let reason, let shortage):
            targets[index].view.reason = reason
            targets[index].view.shortage = Int(shortage)
        }
    }

    private mutating func noteReached(_ index: Int) {
        if let slot = targets[index].slot { targets[index].view.reachedNs = probes[slot].startedNs }
    }

    private mutating func appendResult(_ index: Int, failureBit: UInt64, errorResponseBit: UInt64) {
        let earlier = targets[index].view.failureBits
        targets[index].view.failureBits = earlier << 1 | failureBit
        targets[index].view.errorResponseBits = targets[index].view.errorResponseBits << 1 | errorResponseBit
        if earlier & 1 != failureBit { flips.append(targets[index].view.id) }
    }

    // MARK: - Slots and hashing

    private mutating func acquireSlot() -> Int {
        running += 1
        if let slot = freeSlots.popLast() { return slot }
        probes.append(Probe())
        return probes.count - 1
    }

    private mutating func release(_ slot: Int) {
        if probes[slot].channel.isThere { probes[slot].channel.close() }
        if probes[slot].wasServerDown { runningDown -= 1 }
        probes[slot] = Probe(generation: probes[slot].generation &+ 1)
        freeSlots.append(slot)
        running -= 1
    }

    /// FNV-1a: the same on every node and in every run, unlike Swift's own hash.
    private static func hash(_ text: String) -> UInt64 {
        text.utf8.reduce(0xcbf2_9ce4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 }
    }
}
