// FlowKeeper: the thread that connects `FlowMirror` with conntrack, and as the owner ends the flows that the plan forbids.
//
// Each turn does a bounded amount of work, so that a new flow reaches the peers within milliseconds even while 100,000 others are
// listed or rewritten. A *pass* visits every flow, also the young ones; a *listing* reads every entry of the kernel.

import CLinux
import Glibc
import Gossip
import NodeNetlink
import NodeSupport
import Proxy

struct FlowKeeper: ~Copyable {
    struct Inbox: Sendable {
        var plan: (plan: ForwardingPlan, bans: AddressSet)?
        var isPlanChanging = false
        var ownership: [FlowMirror.Event] = []
        var datagrams: [(payload: [UInt8], from: MemberID, boot: UInt64)] = []
    }

    private struct Pass {
        var slots: Range<Int> = 0..<0
        /// Checks that the kernel has each flow, and renews the timeouts of a standby's copies.
        var verifies = false
        /// This node has just become the owner, so its copies get the kernel's usual timeouts.
        var inherits = false
        /// This node's TCP entries miss the packets that another owner forwards, so they are replaced with copies.
        var replaces = false
        var young: ArraySlice<YoungFlows.Record> = []

        var isDone: Bool { slots.isEmpty && young.isEmpty }
    }

    private enum Limit {
        static let eventsPerTurn = 512
        static let slotsPerTurn = 512
        /// A busy thread pauses between turns, so that events share wake-ups and datagrams.
        static let pauseUs: UInt32 = 5_000
        /// The interval of a pass and a listing, and the timeout of a standby's copies.
        static let audit: Duration = .seconds(3_600)
        /// The pause between listings while events are lost, because a listing makes the thread lose more.
        static let auditPause: Duration = .seconds(2)
        static let copySeconds: UInt32 = 3 * 3_600
        /// How long a closed connection keeps its entry and its source port. The kernel's default is 120 s.
        static let closedSeconds: UInt32 = 10
    }

    private let forwarder: KernelForwarder
    private var conntrack: Conntrack
    private var addresses: AddressWatch
    private var mirror: FlowMirror
    private var ledger: FlowLedger
    private var young = YoungFlows()
    /// Flows that have left `young`, and whose entries have yet to be deleted.
    private var surplus: ArraySlice<KernelFlow> = []
    /// When this node last saw a flow in a conntrack zone.
    private var zoneAt: Instant?
    private var bans = AddressSet.empty
    private var isPlanChanging = false
    private var requests: [Conntrack.Request] = []
    private var datagrams: [(payload: [UInt8], to: MemberID)] = []
    private var resets = Resets()
    private var returnWatch = ReturnWatch()
    private var pass = Pass()
    /// This machine's addresses, except the VIPs.
    private var ownHosts: Set<SocketAddress> = []
    private var timeouts = (tcp: UInt32(432_000), udp: UInt32(120))
    private var copyProblem: String?
    private var selection = 0
    private var now = Instant(nanoseconds: System.bootNanoseconds())
    private var auditAt = Instant(nanoseconds: 0)
    /// When the last listing ended.
    private var listedAt: Instant?
    private var surveyAt = Instant(nanoseconds: 0)

    /// Subscribes to conntrack's events before any rule exists, because a flow that begins without a listener never reports.
    static func run(_ forwarder: KernelForwarder) {
        do throws(SystemError) {
            let conntrack = try Conntrack()
            let addresses = try AddressWatch()
            let reactor = try Reactor(eventsMax: 2)
            try reactor.registerForReading(conntrack.events, Token(kind: 0, slot: 0))
            try reactor.registerForReading(forwarder.flows.descriptor, Token(kind: 1, slot: 0))
            _ = try BackgroundThread(name: "kernel rules") { RuleKeeper.run(forwarder) }
            // Replication must not wait behind the proxy's workers.
            clinux_precede_workers()
            while forwarder.flows.take({ $0.plan == nil }) { forwarder.flows.wait() }
            guard let plan = forwarder.flows.withLock({ $0.plan?.plan }) else { return }
            var keeper = FlowKeeper(forwarder, conntrack, addresses, plan)
            while let timeoutMs = keeper.turn() { _ = reactor.wait(timeoutMs: timeoutMs) }
            keeper.removeAll()
        } catch {
            forwarder.outbox.withLock { $0.report.failureReason = "connection tracking is unavailable (\(error))" }
        }
        forwarder.outbox.post { $0.report.isFinished = true }
    }

    private init(
        _ forwarder: KernelForwarder, _ conntrack: consuming Conntrack, _ addresses: consuming AddressWatch,
        _ plan: ForwardingPlan
    ) {
        self.forwarder = forwarder
        self.conntrack = conntrack
        self.addresses = addresses
        mirror = FlowMirror(me: forwarder.settings.me, now: now)
        ledger = FlowLedger(plan)
    }

    /// Returns how long to wait for the next turn; nil when the plan is empty.
    private mutating func turn() -> Int32? {
        now = Instant(nanoseconds: System.bootNanoseconds())
        let (events, hasLost) = conntrack.readEvents(limit: Limit.eventsPerTurn)
        let wasListing = conntrack.isListing
        let listed = conntrack.readListing()
        // After the kernel, so that no flow of a new owner is seen before the ownership.
        let inbox = forwarder.flows.take { exchange(&$0, with: Inbox(isPlanChanging: $0.isPlanChanging)) }
        applyInbox(inbox)
        if ledger.plan.isEmpty { return nil }
        if now >= surveyAt { survey() }
        if hasLost { auditAt = min(auditAt, listedAt?.advanced(by: Limit.auditPause) ?? now) }
        if now >= auditAt, !conntrack.isListing, pass.isDone { audit() }
        for entry in listed { handleEntry(entry, isListed: true) }
        if wasListing, !conntrack.isListing {
            startPass(verifies: true, replaces: listedAt == nil)
            listedAt = now
        }
        for entry in events { handleEntry(entry, isListed: false) }
        for (payload, sender, boot) in inbox.datagrams {
            if let message = MirrorMessage(bytes: payload) { step(.message(message, from: sender, boot: boot)) }
        }
        continuePass()
        freePorts()
        mirror.isBlocked = forwarder.outbox.withLock { $0.report.failureReason != nil }
        // The kernel must have the copies before they are acknowledged.
        execute()
        step(.tick)
        execute()
        resets.send(vips: ledger.plan.vips.map(\.address), now: now)
        publish()
        if conntrack.isListing || !pass.isDone || !surplus.isEmpty || events.count == Limit.eventsPerTurn { return 0 }
        if !events.isEmpty { usleep(Limit.pauseUs) }
        return Int32(clamping: max(0, now.duration(to: mirror.deadline).nanoseconds + 999_999) / 1_000_000)
    }

    private mutating func applyInbox(_ inbox: Inbox) {
        let wasOwner = mirror.isOwner
        for event in inbox.ownership { step(event) }
        if wasOwner, !mirror.isOwner {
            surplus += exchange(&young, with: YoungFlows()).all.filter { !$0.isCopied }.map(\.flow)
        }
        if mirror.isOwner != wasOwner { startPass(verifies: true, inherits: true, replaces: true) }
        isPlanChanging = inbox.isPlanChanging
        guard let (plan, fresh) = inbox.plan else { return }
        if plan.services.map(\.port) != ledger.plan.services.map(\.port) { auditAt = now }
        if plan.services.map(\.keepsSource) != ledger.plan.services.map(\.keepsSource) { auditAt = now }
        bans = fresh
        ledger.use(plan)
        if mirror.isOwner { startPass(verifies: false) }
    }

    private mutating func survey() {
        surveyAt = now.advanced(by: .seconds(1))
        _ = addresses.drainChanges()
        returnWatch.step(mirror.isOwner ? ledger.plan.serversKeepingSource.filter { $0.weight > 0 } : [], now: now)
        if let all = try? addresses.listAddresses() {
            ownHosts = Set(all.map(\.address)).subtracting(ledger.plan.vips.map(\.address))
        }
        timeouts.tcp = UInt32(clamping: KernelSettings.conntrack("tcp_timeout_established") ?? Int(timeouts.tcp))
        timeouts.udp = UInt32(clamping: KernelSettings.conntrack("udp_timeout_stream") ?? Int(timeouts.udp))
    }

    /// A listing finds the entries that the table lacks, and the pass after it finds the flows that the kernel lacks.
    private mutating func audit() {
        (auditAt, copyProblem) = (now.advanced(by: Limit.audit), nil)
        conntrack.startListing()
    }

    // MARK: The kernel's entries

    private mutating func handleEntry(_ entry: ConntrackEntry, isListed: Bool) {
        var flow = entry.flow
        guard isOurs(entry) else {
            // A UDP entry from before the frontend would keep its datagrams from being translated.
            if isListed, flow.path.isUDP, !entry.isTranslated, !isFromHere(flow), ledger.route(of: flow.path) != nil {
                requests.append(.delete(flow))
            }
            return
        }
        flow.startMs = UInt64(clamping: System.wallMilliseconds())
        if entry.hasZone { zoneAt = now }
        switch entry.stage {
        case .unknown: break
        case .connecting:
            if !isListed { ledger.recordAttempt(flow, now: now) }
            begin(flow)
        case .opening:
            ledger.recordReply(flow)
            if flow.keepsSource, !ledger.isVIP(flow.clientAddress) {
                returnWatch.paths.recordReply(of: flow.path.back.address)
            }
            step(.opening(flow))
            if isListed { begin(flow) }
        case .open where flow.path.isUDP && mirror.isOwner: recordDatagrams(of: flow, entry, isListed: isListed)
        case .open:
            young.remove(flow)
            step(.present(flow))
        case .closed:
            young.remove(flow)
            if mirror.isOwner, let known = mirror.table.flow(like: flow) { log(known, .closed) }
            step(.closed(flow))
            if mirror.table.flow(like: flow) == nil { requests.append(.update(flow, seconds: Limit.closedSeconds)) }
        case .destroyed:
            let record = young.remove(flow)
            if flow.path.isUDP, !entry.hasReply { ledger.recordTimeout(flow) }
            if mirror.isOwner, let known = mirror.table.flow(like: flow) ?? (flow.path.isUDP ? record?.flow : nil) {
                ledger.log(known, .closed, bytes: entry.bytes)
            } else if mirror.isOwner, !entry.hasReply, !flow.path.isUDP {
                ledger.countError(flow)
            }
            step(.missing(flow))
        }
    }

    /// A UDP flow of the owner has begun, has got its first reply, or has been used again.
    private mutating func recordDatagrams(of flow: KernelFlow, _ entry: ConntrackEntry, isListed: Bool) {
        if !isListed, !entry.isAssured {
            if entry.hasReply { return ledger.recordReply(flow) }
            ledger.recordAttempt(flow, now: now)
            ledger.countAccepted(flow)
            return begin(flow)
        }
        if entry.isAssured, ledger.route(of: flow.path)?.isDNS != true {
            return step(.present(young.remove(flow)?.flow ?? flow))
        }
        if isListed, young.record(of: flow) == nil, mirror.table.flow(like: flow) == nil { begin(flow) }
        guard entry.isAssured else { return }
        young.recordReuse(of: flow)
        enforcePolicy(flow, isReused: true)
    }

    private mutating func begin(_ flow: KernelFlow) {
        if young.add(flow, now: now) { step(.present(flow)) }
        if mirror.isOwner { enforcePolicy(flow) }
    }

    /// Triad alone translates both addresses of a flow to and from VIPs. A local client of another program's NAT looks the same.
    private mutating func isOurs(_ entry: ConntrackEntry) -> Bool {
        let flow = entry.flow
        guard entry.isTranslated, ledger.isVIP(flow.path.front.address) else { return false }
        if ledger.isVIP(flow.sourceAddress) {
            return !ledger.isVIP(flow.clientAddress) || ledger.route(of: flow.path) != nil
        }
        // Another program's published port keeps the source too, so the plan decides.
        return mayKeepSource(flow) || young.record(of: flow) != nil || mirror.table.flow(like: flow) != nil
    }

    private mutating func mayKeepSource(_ flow: KernelFlow) -> Bool {
        flow.keepsSource && ledger.route(of: flow.path)?.keepsSource == true
    }

    /// A copy would replace the entry of the client's own connection.
    private func isFromHere(_ flow: KernelFlow) -> Bool { ownHosts.contains(flow.clientAddress.at(0)) }

    /// The connection of a program on the owner ends in a move, so it needs no copy.
    private func needsEntry(_ flow: KernelFlow) -> Bool {
        !isFromHere(flow) && (mirror.isOwner || !ledger.isVIP(flow.clientAddress))
    }

    private func timeout(of flow: KernelFlow) -> UInt32 {
        !mirror.isOwner ? Limit.copySeconds : flow.path.isUDP ? timeouts.udp : timeouts.tcp
    }

    private mutating func step(_ event: FlowMirror.Event) {
        mirror.step(event, now: now)
        while let effect = mirror.nextEffect() {
            switch effect {
            case .send(let message, let member): datagrams.append((message.bytes, member))
            case .write(let flow):
                if needsEntry(flow) { requests.append(.create(flow, seconds: timeout(of: flow))) }
                if mirror.isOwner { enforcePolicy(flow, isInherited: true) }
            case .delete(let flow): if !isFromHere(flow) { requests.append(.delete(flow)) }
            case .began(let flow):
                if !flow.path.isUDP {
                    ledger.countAccepted(flow)
                    // The timeout undoes `closedSeconds`, in case that hit this entry instead of an earlier one.
                    requests.append(.update(flow, seconds: timeout(of: flow)))
                }
                if mirror.isOwner { enforcePolicy(flow) }
            }
        }
    }

    /// Executes the requests, and those that their failures cause.
    private mutating func execute() {
        var replaced: [Conntrack.Request] = []
        for (request, code) in conntrack.execute(exchange(&requests, with: [])) {
            switch request {
            case .create(let flow, _) where mirror.table.flow(like: flow) != nil:
                replaced += [.delete(flow), .deleteAtServer(flow), request]
            case .update(let flow, let seconds) where code == ENOENT && mirror.table.flow(like: flow) != nil:
                // An owner's audit has found a flow whose last event was lost.
                guard let seconds else {
                    end(flow, .closed)
                    continue
                }
                requests.append(.create(flow, seconds: seconds))
            case .update(let flow, nil) where code == ENOENT: young.remove(flow)
            default: break
            }
        }
        for case (.create(let flow, _), let code) in conntrack.execute(replaced) {
            copyProblem = code == ENOMEM ? "the conntrack table is full" : System.explain(code)
            auditAt = min(auditAt, now.advanced(by: .seconds(5)))
            if mirror.isOwner { end(flow, .evicted) }
        }
        if !requests.isEmpty { execute() }
    }

    // MARK: Passes

    /// - Parameters:
    ///   - inherits: applies to an owner only.
    ///   - replaces: applies to a standby only, because a packet must not find its entry missing.
    private mutating func startPass(verifies: Bool, inherits: Bool = false, replaces: Bool = false) {
        let running = pass.isDone ? Pass() : pass
        pass = Pass(
            slots: 0..<mirror.table.slotCount, verifies: verifies || running.verifies,
            inherits: mirror.isOwner && (inherits || running.inherits),
            replaces: !mirror.isOwner && (replaces || running.replaces), young: mirror.isOwner ? young.all[...] : [])
    }

    private mutating func continuePass() {
        for slot in pass.slots.prefix(Limit.slotsPerTurn) {
            guard let flow = mirror.table[slot] else { continue }
            if pass.replaces, !flow.path.isUDP, needsEntry(flow) {
                requests += [.delete(flow), .create(flow, seconds: timeout(of: flow))]
            } else if pass.verifies, needsEntry(flow) {
                requests.append(.update(flow, seconds: mirror.isOwner && !pass.inherits ? nil : timeout(of: flow)))
            }
            if mirror.isOwner {
                enforcePolicy(flow, isInherited: pass.inherits, isReused: young.record(of: flow) == nil)
            }
        }
        for record in pass.young.prefix(Limit.slotsPerTurn) {
            if pass.verifies, !record.isCopied { requests.append(.update(record.flow, seconds: nil)) }
            enforcePolicy(record.flow, isReused: record.isReused)
        }
        (pass.slots, pass.young) = (pass.slots.dropFirst(Limit.slotsPerTurn), pass.young.dropFirst(Limit.slotsPerTurn))
        if pass.isDone { (selection, pass) = (ledger.plan.selection, Pass()) }
    }

    /// The flows that this node forwards, by path.
    private var openFlows: [KernelFlow.Path: Int] {
        mirror.isOwner ? mirror.table.paths.merging(young.uncopied, uniquingKeysWith: +) : [:]
    }

    /// Sessions that keep their source need no port. Young flows count all the same, which limits their number.
    private mutating func usedPorts() -> [ForwardingPlan.Port: Int] {
        let uncopied = young.uncopied
        var used: [ForwardingPlan.Port: Int] = [:]
        for (path, count) in openFlows {
            used[path.back, default: 0] += ledger.route(of: path)?.keepsSource == true ? uncopied[path] ?? 0 : count
        }
        return used
    }

    private mutating func freePorts() {
        let used = usedPorts()
        surplus += young.makeRoom(used: used, now: now)
        for flow in surplus.prefix(Limit.slotsPerTurn) where young.record(of: flow) == nil {
            // The flow has become a session meanwhile, or another node owns it.
            let isCopied = mirror.table.flow(like: flow) != nil
            if isCopied, !mirror.isOwner || !flow.path.isUDP { continue }
            if flow.path.isUDP { log(flow, .closed) }
            requests.append(.delete(flow))
            if isCopied { step(.closed(flow)) }
        }
        surplus = surplus.count > Limit.slotsPerTurn ? surplus.dropFirst(Limit.slotsPerTurn) : []
    }

    /// Ends the flow if it may not continue.
    private mutating func enforcePolicy(_ flow: KernelFlow, isInherited: Bool = false, isReused: Bool = false) {
        let client = flow.clientAddress
        // A program on the old or the new owner loses its connection in a move.
        if isInherited, isFromHere(flow) || ledger.isVIP(client) { return end(flow, .evicted) }
        // The new plan starts a pass.
        if isPlanChanging { return }
        if bans.contains(client) { return end(flow, .banned) }
        let isSourceValid = hasValidSource(flow, isReused: isReused)
        if ledger.route(of: flow.path)?.allows(client, isReused: isReused) != true || !isSourceValid {
            end(flow, .evicted)
        }
    }

    /// An open TCP flow outlives a change of `keepsSource`. A UDP flow may never end by itself, so it must begin again.
    private mutating func hasValidSource(_ flow: KernelFlow, isReused: Bool) -> Bool {
        guard ledger.isVIP(flow.sourceAddress) else {
            let isOpenTCP = !flow.path.isUDP && young.record(of: flow) == nil
            return mayKeepSource(flow) || flow.keepsSource && isOpenTCP
        }
        guard flow.path.isUDP, !flow.keepsSource, let route = ledger.route(of: flow.path) else { return true }
        let awaitsFirstReply = route.isDNS && !isReused
        return !route.keepsSource || awaitsFirstReply || ledger.plan.needsVIPAsSource(flow)
    }

    /// Removes a flow, and tells its client and its server. A client that is still connecting gets a new flow with its next SYN.
    private mutating func end(_ flow: KernelFlow, _ reason: ForwardedRecord.End) {
        let record = young.remove(flow)
        guard let known = mirror.table.flow(like: flow) ?? record?.flow else { return }
        log(known, reason)
        requests.append(.delete(flow))
        resets.add(flow)
        step(.closed(flow))
    }

    private mutating func log(_ flow: KernelFlow, _ end: ForwardedRecord.End) {
        guard ledger.plan.logsFlows else { return }
        ledger.log(flow, end, bytes: conntrack.entry(of: flow)?.bytes ?? (0, 0))
    }

    // MARK: Results

    private mutating func publish() {
        ledger.publish(
            open: openFlows.filter { $0.key.isUDP }.merging(mirror.isOwner ? mirror.table.paths : [:]) { all, _ in all
            }, to: forwarder.dataPlane, now: now)
        let (own, ranking) = (mirror.state(now: now), mirror.ranking(now: now))
        let warnings = mirror.isOwner ? warnings() : []
        let isUrgent = forwarder.outbox.withLock { [datagrams, mirror, now, selection, copyProblem] outbox in
            let before = outbox.report
            outbox.report.flowWarnings = warnings
            outbox.datagrams += datagrams.prefix(KernelForwarder.datagramsMax - outbox.datagrams.count)
            (outbox.report.own, outbox.report.peers) = (own, mirror.peerStates(now: now))
            (outbox.report.ranking, outbox.report.selection, outbox.report.copyProblem) = (
                ranking, selection, copyProblem
            )
            return (before.own.isFit, before.own.isSending, before.ranking, before.selection)
                != (own.isFit, own.isSending, ranking, selection)
        }
        if isUrgent || !datagrams.isEmpty { forwarder.outbox.signal() }
        datagrams = []
        let (awaitsFlows, busy) = (mirror.awaitsFlows(now: now), Set(mirror.table.paths.keys.map(\.back)))
        let hasChanged = forwarder.rules.withLock {
            $0.busy = busy
            return assign(awaitsFlows, to: &$0.awaitsFlows)
        }
        if hasChanged { forwarder.rules.signal() }
    }

    private mutating func warnings() -> [String] {
        let zone =
            "another program's rule (`ct zone set`, `-j CT --zone`) puts forwarded flows into a conntrack zone, so a failover resets them, "
            + "and bans don't end them; exempt the packets to the VIPs from that rule"
        let used = usedPorts()
        return [
            returnWatch.paths.warning ?? ledger.silence(now: now),
            ledger.shortage(used: used, paths: openFlows.keys, crowded: young.crowded(now: now)),
            zoneAt.map { $0.duration(to: now) < .seconds(60) } == true ? zone : nil,
        ].compactMap(\.self)
    }

    /// Deletes all of Triad's entries. An owner resets their connections.
    private mutating func removeAll() {
        while conntrack.isListing { _ = conntrack.readListing() }
        conntrack.startListing()
        while conntrack.isListing {
            // Deleting during the listing would make the kernel skip entries.
            for entry in conntrack.readListing() where isOurs(entry) || mirror.table.flow(like: entry.flow) != nil {
                requests.append(.delete(entry.flow))
                if mirror.isOwner, entry.stage == .open { resets.add(entry.flow) }
            }
        }
        _ = conntrack.execute(requests)
        resets.finish(vips: ledger.plan.vips.map(\.address))
        forwarder.dataPlane.record(ForwardedTraffic(), ended: [])
    }
}
