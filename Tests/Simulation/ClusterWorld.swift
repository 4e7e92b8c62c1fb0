// ClusterWorld: a whole cluster in memory, driven by one seed: N members, virtual time, a bad network, disks and fences.
//
// All actions are in one queue, ordered by time and then by insertion, and all randomness comes from the seed. A seed
// therefore reproduces a run exactly, which tests verify with `trace`. Members run the real core. The disk
// (ClusterDisk), fence (ClusterFence), network (ClusterNetwork) and operators are modelled. ClusterChecks checks the
// invariants after every step.

import Gossip

enum ClusterAction {
    case wake(node: Int, incarnation: Int)
    case deliver(Datagram)
    case stored(node: Int, incarnation: Int, ticket: UInt64)
    /// The disk retries its failed writes.
    case retry(node: Int, incarnation: Int)
    case fence(node: Int, generation: Int, FenceCommand)
    case kernel(node: Int, generation: Int, KernelCommand)
    case event(node: Int, incarnation: Int, Event)
    case call(Int)
}

/// Where the event log goes.
enum EventLogging {
    case silent
    /// Its latest part is kept, for a failure's message.
    case buffered
    case streamed((String) -> Void)
}

/// One machine: a member or none, and what outlives it.
final class ClusterNode {
    var member: Member?
    /// Incremented at each start and stop, to invalidate scheduled actions.
    var incarnation = 0
    var boot: UInt64
    var disk = ClusterDisk()
    var fence = FenceModel()
    var envelope: Envelope?
    /// The boots this process knows of its peers; 0 for none. Unused when sealed.
    var knownBoots: [UInt64]
    let clockOffset: UInt64
    let clockPpm: Int64
    var file: ClusterFile
    /// The file that its process started with.
    var startFile: ClusterFile
    var timing: Timing { startFile.timing }
    /// The process's view of the membership, and its map of slots to nodes.
    var roster: Roster?
    var slots: [Int?] = []
    /// The main process doesn't run; what arrives waits.
    var isFrozen = false
    var backlog: [ClusterAction] = []
    /// Promises saved for the next incarnation, and whether it gets them.
    var kept: Promises?
    var returns = false
    /// If set, the next event crashes the process for this long.
    var faultDown: UInt64?
    /// Its process was told to end.
    var isStopping = false
    /// The whole machine is frozen, kernel included.
    var isStalled = false
    /// The kernel is running overdue timers after a stall.
    var isWaking = false
    var stalledKernel: [(generation: Int, command: KernelCommand)] = []
    var wakeAt: UInt64 = .max
    var ticksWithoutProgress = 0
    var lastRequest: UInt64 = 0
    /// Requests that wait for their answer, with the time of asking.
    var asked: [(request: RequestID, at: UInt64)] = []
    var notes: [LogEvent] = []
    /// The installed binary's wire version.
    var wireVersion = WireVersion.current
    var probes: [ServerID] = []

    init(boot: UInt64, machines: Int, clockOffset: UInt64, clockPpm: Int64, file: ClusterFile) {
        self.boot = boot
        knownBoots = Array(repeating: 0, count: machines)
        self.clockOffset = clockOffset
        self.clockPpm = clockPpm
        (self.file, startFile) = (file, file)
    }
}

final class ClusterWorld {
    var settings: ClusterSettings
    let seed: UInt64
    var random: SplitMix64
    /// The key of the cluster.
    static let keys = [[UInt8](repeating: 9, count: 32)]
    /// Nanoseconds since the world began.
    private(set) var now: UInt64 = 0
    var nodes: [ClusterNode] = []
    /// `cut[from][to]`: nothing gets through that way.
    var cut: [[Bool]]
    var checks: ClusterChecks
    /// `blocked[from][to]`: the number of active faults that block this direction.
    var blocked: [[Int]]
    /// Incremented when all partitions are healed.
    var era = 0
    /// What the network is like when no fault makes it worse.
    let usualNoise: Noise
    /// Nodes whose next fence has no gate although they had one.
    var losesGate: [Bool]
    /// The generator for ClusterVersions; nil if all nodes have the current version.
    var mixed: SplitMix64?
    /// nil unless `settings.hasSingleServer`.
    var selections: SelectionModel?
    /// nil unless `settings.hasChecks`.
    var services: ServiceModel?
    /// nil unless `settings.hasLink`.
    var link: LinkModel?
    /// A node that has become a cluster of its own, whose log and VIP the checks leave out.
    var rival: Int?
    /// What arrives must be something that the node's version reads.
    var checksVersions = false
    /// The current node's roster before its step.
    var rosterBefore: Roster?
    /// Faults and background changes have stopped, so that the cluster can converge.
    var isRepaired = false
    /// The last hand-over that a leader wanted, and when.
    var lastHandover: (node: Int, at: UInt64)?
    /// A node may come back with an empty disk.
    var mayWipe = true
    /// The number of terms started.
    private(set) var campaigns = 0
    /// A hash of all events.
    private(set) var trace: UInt64 = 0xcbf2_9ce4_8422_2325
    /// How many actions were carried out.
    private(set) var steps = 0
    /// Recent events as text. Filled only in buffered mode, because formatting is slow.
    private(set) var eventLog: [String] = []
    var logging: EventLogging
    /// Also log every received message.
    var logsMessages = false
    var answers: [(request: RequestID, outcome: Outcome)] = []
    /// When which node got or lost the address.
    var ownership: [(at: UInt64, node: Int, isPresent: Bool)] = []
    var callbacks: [(ClusterWorld) -> Void] = []
    /// Lets a test lose particular messages: true drops this one.
    var sieve: ((Message, _ from: Int, _ to: Int) -> Bool)?
    /// Every message sent, when a test asks for them.
    var sent: [(message: Message, from: Int, to: Int)]?

    private var queue = ActionQueue()

    init(seed: UInt64, _ settings: ClusterSettings = ClusterSettings(), logging: EventLogging = .buffered) {
        self.settings = settings
        self.logging = logging
        usualNoise = settings.noise
        let count = settings.members + settings.spares
        losesGate = Array(repeating: false, count: count)
        self.seed = seed
        random = SplitMix64(state: seed)
        let file = ClusterFile(
            nodes: (0..<settings.members).map { Roster.Node(name: "n\($0)") }, timing: settings.timing)
        cut = Array(repeating: Array(repeating: false, count: count), count: count)
        blocked = Array(repeating: Array(repeating: 0, count: count), count: count)
        checks = ClusterChecks(members: count)
        for _ in 0..<count {
            let ppm = Int64(random.below(UInt64(2 * settings.clockDriftPpm + 1))) - settings.clockDriftPpm
            // Request IDs contain slot and boot, and slots are reused.
            let boot = 1000 + random.below(1000) + (settings.spares > 0 ? UInt64(nodes.count) * 1_000_000 : 0)
            nodes.append(
                ClusterNode(
                    boot: boot, machines: count, clockOffset: 10_000_000_000 + random.below(1_000_000_000_000),
                    clockPpm: ppm, file: file))
        }
        for (node, slowness) in settings.slowDisks.enumerated() { nodes[node].disk.lasting = slowness }
        if settings.isMixed { beginMixed() }
        if settings.hasSingleServer { beginSelections() }
        if settings.hasChecks { beginServices() }
        if settings.hasLink { link = LinkModel(nodes: count) }
        for node in 0..<count { start(node) }
    }

    var violation: String? { checks.violation }

    func local(_ node: Int) -> Instant { local(node, at: now) }

    func local(_ node: Int, at time: UInt64) -> Instant {
        let drift = Int64(time) * nodes[node].clockPpm / 1_000_000
        return Instant(nanoseconds: nodes[node].clockOffset &+ time &+ UInt64(bitPattern: drift))
    }

    /// The earliest world time at which the node's clock shows at least `instant`.
    func world(_ node: Int, _ instant: Instant) -> UInt64 {
        let shown = local(node).nanoseconds
        if instant.nanoseconds <= shown { return now }
        // Drift is far below a thousandth: a few rounds of correction get there.
        var time = now + (instant.nanoseconds - shown)
        while local(node, at: time) < instant { time += 1 + (instant.nanoseconds - local(node, at: time).nanoseconds) }
        return time
    }

    // MARK: running

    func plan(_ action: ClusterAction, at time: UInt64) { queue.push(action, at: max(time, now)) }

    /// Plans something to be done to the world itself.
    func after(_ span: Duration, _ call: @escaping (ClusterWorld) -> Void) {
        callbacks.append(call)
        plan(.call(callbacks.count - 1), at: now + UInt64(span.nanoseconds))
    }

    /// Runs for a span of virtual time, or until a violation.
    func run(_ span: Duration) {
        let end = now + UInt64(span.nanoseconds)
        run(until: { _ in false }, end: end)
    }

    /// Runs until the condition holds, at most for `limit`; false when it never did.
    @discardableResult
    func run(atMost limit: Duration, until condition: (ClusterWorld) -> Bool) -> Bool {
        run(until: condition, end: now + UInt64(limit.nanoseconds))
    }

    @discardableResult
    private func run(until condition: (ClusterWorld) -> Bool, end: UInt64) -> Bool {
        while violation == nil {
            if condition(self) { return true }
            guard let (time, action) = queue.pop(before: end) else { break }
            now = time
            steps += 1
            perform(action)
        }
        if violation == nil { now = end }
        return condition(self)
    }

    private func perform(_ action: ClusterAction) {
        switch action {
        case .wake(let node, let incarnation): wake(node, incarnation)
        case .deliver(let datagram): deliver(datagram)
        case .stored(let node, let incarnation, let ticket):
            guard nodes[node].incarnation == incarnation else { return }
            written(node, ticket: ticket)
        case .retry(let node, let incarnation):
            guard nodes[node].incarnation == incarnation else { return }
            retryDisk(node)
        case .fence(let node, let generation, let command):
            guard nodes[node].fence.generation == generation else { return }
            performFence(node, command)
        case .kernel(let node, let generation, let command): performKernel(node, generation: generation, command)
        case .event(let node, let incarnation, let event):
            guard nodes[node].incarnation == incarnation else { return }
            if case .fence(.gate) = event { recordFenceMessage(node) }
            step(node, event)
        case .call(let index): callbacks[index](self)
        }
    }

    private func wake(_ node: Int, _ incarnation: Int) {
        // A wake that an earlier one overtook is stale.
        guard nodes[node].incarnation == incarnation, !nodes[node].isFrozen, nodes[node].wakeAt == now else { return }
        nodes[node].wakeAt = .max
        guard let deadline = nodes[node].member?.deadlineInPlace() else { return }
        if local(node) < deadline { return planWake(node) }
        nodes[node].ticksWithoutProgress += 1
        if nodes[node].ticksWithoutProgress > 50, let member = nodes[node].member {
            let clock = local(node)
            checks.fail(
                "n\(node) (\(member.role)) asks for one tick after another: its deadline was "
                    + "\(deadline.duration(to: clock)) ago")
        }
        step(node, .tick)
    }

    private func planWake(_ node: Int) {
        guard let deadline = nodes[node].member?.deadlineInPlace() else { return }
        let at = world(node, deadline)
        if at > now { nodes[node].ticksWithoutProgress = 0 }
        guard at < nodes[node].wakeAt else { return }
        nodes[node].wakeAt = at
        plan(.wake(node: node, incarnation: nodes[node].incarnation), at: at)
    }

    /// Steps a member and carries out its effects.
    func step(_ node: Int, _ event: Event) {
        if nodes[node].isFrozen {
            nodes[node].backlog.append(.event(node: node, incarnation: nodes[node].incarnation, event))
            return
        }
        guard nodes[node].member != nil, violation == nil else { return }
        let clock = local(node)
        rosterBefore = nodes[node].roster
        nodes[node].member?.step(event, now: clock)
        if let down = nodes[node].faultDown { return fault(node, down: down) }
        keepPromises(node)
        while let effect = nodes[node].member?.nextEffect() { carryOut(effect, node) }
        checkStep(node)
        postSelections(node)
        planWake(node)
    }

    private func carryOut(_ effect: Effect, _ node: Int) {
        switch effect {
        case .send(let message, let to):
            if let receiver = self.node(to, of: node) { send(message, from: node, to: receiver) }
        case .persist(let operations, let ticket):
            let latency = random.within(nodes[node].disk.slowness ?? nodes[node].disk.lasting ?? settings.diskNs)
            let done = nodes[node].disk.submit(operations, ticket: ticket, now: now, latency: latency)
            mark(node, 3, ticket)
            recordPersist(node, operations)
            plan(.stored(node: node, incarnation: nodes[node].incarnation, ticket: ticket), at: done)
        case .hold(let until, let term, let order):
            commandFence(node, .hold(until: until, term: term, order: order))
        case .drop(let order): commandFence(node, .drop(order: order))
        case .yield(let order): commandFence(node, .yield(order: order))
        case .forward(let route): commandFence(node, .forward(to: self.route(route, of: node)))
        case .link(let order): commandFence(node, .link(order))
        case .tableChanged, .serverChanged, .documentsChanged, .caughtUp: break
        case .membersChanged:
            updateSlots(node)
            updateRules(node)
        case .startAgain:
            logEvent("n\(node) has to start again: members have other seats")
            let incarnation = nodes[node].incarnation
            after(.microseconds(100)) { world in
                guard world.nodes[node].incarnation == incarnation else { return }
                world.killMain(node)
                world.start(node)
                guard world.isRepaired else { return }
                for server in world.settings.servers { world.observe(server, .up, at: node) }
            }
        case .answer(let request, let outcome): answered(request, outcome, node)
        case .log(let note):
            if note.kind == .termStarted { campaigns += 1 }
            nodes[node].notes.append(note)
            logEvent("n\(node): \(note.kind.rawValue): \(note.text)")
        case .probeNow(let server): nodes[node].probes.append(server)
        case .runChecks: recheck(node)
        case .handoverWanted(let target):
            lastHandover = (node, now)
            // Without a gate on both sides the shell drains first.
            let keepsFlows = nodes[node].member?.movesKeepFlows(to: target, now: local(node)) ?? false
            let wait = keepsFlows ? 100_000 : 2_000_000
            plan(
                .event(node: node, incarnation: nodes[node].incarnation, .handover(to: target)),
                at: now + UInt64(wait))
        }
    }

    private func answered(_ request: RequestID, _ outcome: Outcome, _ node: Int) {
        mark(node, 5, request.number)
        guard let position = nodes[node].asked.firstIndex(where: { $0.request == request }) else {
            return checks.fail("n\(node) answers \(request), which nobody waits for")
        }
        nodes[node].asked.remove(at: position)
        answers.append((request, outcome))
        if outcome == .done, node != rival { checks.acknowledge(request) }
    }

    /// Adds an event to the trace.
    func mark(_ values: Int..., more: UInt64 = 0) {
        for value in values { trace = (trace ^ UInt64(bitPattern: Int64(value))) &* 0x100_0000_01b3 }
        trace = (trace ^ more ^ now) &* 0x100_0000_01b3
    }

    private func mark(_ node: Int, _ kind: Int, _ more: UInt64) { mark(node, kind, more: more) }

    func logEvent(_ line: @autoclosure () -> String) {
        switch logging {
        case .silent: return
        case .buffered:
            eventLog.append(timestamped(line()))
            if eventLog.count > 200 { eventLog.removeFirst(100) }
        case .streamed(let output): output(timestamped(line()))
        }
    }

    private func timestamped(_ line: String) -> String {
        let micros = String(now / 1000 % 1_000_000)
        return "\(now / 1_000_000_000).\(String(repeating: "0", count: 6 - micros.count))\(micros) s  \(line)"
    }

    // MARK: operations and faults

    func configuration(_ node: Int) -> ClusterConfiguration {
        let file = nodes[node].file
        let recovered = filesDecide ? RecoveredState() : nodes[node].disk.durable
        let (roster, me) = Roster.atStart(recovered, of: "n\(node)", wanted: file.nodes, timing: file.timing)
        nodes[node].disk.remember(roster)
        var made = ClusterConfiguration(
            roster: roster, me: me, wanted: settings.spares > 0 ? file.nodes : [],
            timing: file.timing,
            fencing: settings.fencing, hasVIP: settings.hasVIP, digest: 7,
            leadership: rules(roster), servers: settings.servers)
        made.wireVersion = nodes[node].wireVersion
        #if TRIAD_BREAKAGES
            made.breakage = settings.breakage
        #endif
        return made
    }

    #if TRIAD_BREAKAGES
        func isBroken(_ breakage: Breakage) -> Bool { settings.breakage == breakage }
    #endif

    /// Starts a node's processes. The new fence cleans up after the previous one.
    func start(_ node: Int) {
        guard nodes[node].member == nil else { return }
        upgradePerhaps(node)
        nodes[node].incarnation += 1
        nodes[node].boot += 1 + random.below(5)
        nodes[node].knownBoots = Array(repeating: 0, count: nodes.count)
        nodes[node].lastRequest = 0
        nodes[node].wakeAt = .max
        nodes[node].startFile = nodes[node].file
        let configuration = configuration(node)
        if settings.sealed {
            nodes[node].envelope = Envelope(
                Self.naming(configuration.roster), me: configuration.me,
                memberCount: settings.spares > 0 ? Limits.memberSlotsMax : settings.members, boot: nodes[node].boot,
                keys: Self.keys)
        }
        logEvent("n\(node) starts, boot \(nodes[node].boot)")
        nodes[node].member = Member(
            configuration, recovered: nodes[node].disk.durable, boot: nodes[node].boot, seed: random.next(),
            now: local(node), kept: nodes[node].returns ? nodes[node].kept : nil)
        updateSlots(node)
        checks.started(node)
        forgetFence(node, returns: nodes[node].returns)
        nodes[node].returns = false
        startCheck(node)
        startFence(node)
        startSurvivor(node)
        step(node, .wallClock(wallClockMs))
    }

    /// Ends the main process without warning; unsynced writes are lost, in part or whole.
    func killMain(_ node: Int) {
        // Processes on a stalled machine can't be killed.
        guard nodes[node].member != nil, !nodes[node].isStalled else { return }
        logEvent("n\(node)'s main process is killed")
        endMain(node)
        fenceLosesMain(node)
    }

    /// Ends main process and fence; the kernel lives and keeps the address for its lifetime.
    func killAll(_ node: Int) {
        // Processes on a stalled machine can't be killed.
        guard nodes[node].member != nil, !nodes[node].isStalled else { return }
        logEvent("n\(node)'s processes are killed")
        endMain(node)
        loseFence(node)
    }

    /// Power is gone: no process, no address.
    func crash(_ node: Int) {
        guard nodes[node].member != nil else { return }
        logEvent("n\(node) crashes")
        endMain(node)
        cutPower(node)
    }

    /// Makes the main process crash at its next event.
    func meetFault(_ node: Int, down: UInt64) {
        guard nodes[node].member != nil, !nodes[node].isFrozen, !nodes[node].isStopping, !isRepaired else { return }
        nodes[node].faultDown = down
    }

    /// Crashes during a step. The step's promises may be saved, but its messages aren't sent.
    private func fault(_ node: Int, down: UInt64) {
        let isKept = random.happens(500)
        logEvent("n\(node) meets a fault" + (isKept ? ", and has kept its last promise" : ""))
        if isKept { keepPromises(node) }
        endMain(node)
        fenceLosesMain(node)
        nodes[node].returns = true
        after(.nanoseconds(Int64(down))) { $0.start(node) }
    }

    private func keepPromises(_ node: Int) {
        let machine = nodes[node]
        machine.member?.updateInPlace(&machine.kept)
    }

    private func endMain(_ node: Int) {
        nodes[node].member = nil
        nodes[node].returns = false
        nodes[node].faultDown = nil
        nodes[node].incarnation += 1
        nodes[node].isFrozen = false
        nodes[node].isStopping = false
        nodes[node].isStalled = false
        nodes[node].stalledKernel = []
        nodes[node].backlog = []
        nodes[node].asked = []
        let pending = nodes[node].disk.pendingOperations
        nodes[node].disk.crash(keeping: Int(random.below(UInt64(pending + 1))), torn: random.next())
    }

    /// Stops the main process from running, and with `whole` the fence too.
    func freeze(_ node: Int, whole: Bool) {
        guard nodes[node].member != nil, !nodes[node].isFrozen else { return }
        logEvent("n\(node) freezes" + (whole ? " whole" : ""))
        nodes[node].isFrozen = true
        if whole { freezeFence(node) }
    }

    /// Stops the whole machine, its kernel too: it answers nothing meanwhile, and its clock goes on.
    func stall(_ node: Int) {
        guard nodes[node].member != nil, !nodes[node].isFrozen else { return }
        // When it wakes its address is there until the fence runs, which `trust` doesn't wait for.
        if settings.fencing == .trust { return freeze(node, whole: false) }
        logEvent("n\(node) stalls")
        nodes[node].isFrozen = true
        freezeFence(node)
        nodes[node].isStalled = true
    }

    func thaw(_ node: Int) {
        guard nodes[node].isFrozen else { return }
        logEvent("n\(node) thaws")
        nodes[node].isFrozen = false
        // The kernel's timers run before any process, and before any packet is answered.
        let kernel = nodes[node].stalledKernel
        nodes[node].stalledKernel = []
        if nodes[node].isStalled {
            nodes[node].isStalled = false
            nodes[node].isWaking = true
            for (generation, command) in kernel { performKernel(node, generation: generation, command) }
            nodes[node].isWaking = false
            checkOwners()
        }
        thawFence(node)
        let backlog = nodes[node].backlog
        nodes[node].backlog = []
        for action in backlog { plan(action, at: now) }
        nodes[node].wakeAt = .max
        planWake(node)
    }

    /// Asks a node for a change, as an operator would. Returns the request's name.
    @discardableResult
    func propose(_ command: Command, at node: Int) -> RequestID? {
        guard nodes[node].member != nil, !nodes[node].isFrozen else { return nil }
        guard let me = member(node, of: node) else { return nil }
        nodes[node].lastRequest += 1
        let request = RequestID(origin: me, boot: nodes[node].boot, number: nodes[node].lastRequest)
        nodes[node].asked.append((request, now))
        step(node, .propose(command, request))
        return request
    }

    func observe(_ server: ServerID, _ health: Health, at node: Int, reason: String = "seen") {
        checks.recordObserved(server, health, node)
        step(node, .observed([Observation(server: server, health: health, reason: reason)]))
    }

    /// Cuts or heals both ways between two nodes.
    func setLink(_ one: Int, _ other: Int, up: Bool) {
        cut[one][other] = !up
        cut[other][one] = !up
    }

    func isolate(_ node: Int) {
        for other in nodes.indices where other != node { setLink(node, other, up: false) }
    }

    func isCut(from: Int, to: Int) -> Bool { cut[from][to] || blocked[from][to] > 0 }

    func heal() {
        for from in nodes.indices { for to in nodes.indices { cut[from][to] = false } }
    }
}

extension Member {
    // WHY: reading a property through the world would copy the whole member first, with every reference in it, at each step.
    fileprivate mutating func deadlineInPlace() -> Instant? { deadline }

    mutating func updateInPlace(_ kept: inout Promises?) {
        if kept?.covers(self) != true { kept = promises }
    }
}
