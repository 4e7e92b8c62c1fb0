// ScoutProcess: the process `triad scout`. It talks to servers, name servers and CAs, so that their
// responses can't crash the main process. It is the shell around Prober, CommandChecks, NameWatch and ScoutOrders: a
// reactor, a clock, and the stream to the main process.
//
// ScoutLink starts it with the stream as standard input and the file for its crash report as descriptor 3. It ends with
// the main process or by a crash. It ignores signals sent to the process group, which are meant for the main process.

import CLinux
import Glibc
package import NodeSupport
import Proxy

package struct ScoutProcess: ~Copyable {
    private enum Source: UInt8 { case main = 1, probe, names, orders, command }

    /// The interval between reports. The main process treats silence as a hang.
    private static let reportNs: UInt64 = 1_000_000_000
    /// The CPU time limit for one turn of the loop, in seconds. A longer turn counts as an endless loop.
    private static let turnSecondsMax: Int32 = 3
    /// The number of check results per message, so that decoding one doesn't delay the control thread.
    private static let viewsMax = 256
    private static let faultFile: Int32 = 3
    /// CAP_NET_RAW.
    private static let rawSockets: UInt64 = 1 << 13

    private let reactor: Reactor
    private var main = FrameStream(STDIN_FILENO)
    private var prober = Prober(kind: Source.probe.rawValue)
    private var commands = CommandChecks(kind: Source.command.rawValue)
    /// The leadership checks, each with the end of its last reported run. Every run is reported at once.
    private var machineChecks: [(id: String, reportedNs: UInt64)] = []
    private let names: NameWatch
    private var orders: ScoutOrders
    private var changes = HealthReports()
    private var reportAt: UInt64 = 0
    private var reportedAt: UInt64 = 0

    package static let command = Subcommand(
        name: "scout", summary: "run health checks, DNS lookups and certificate orders (started by `triad run`)",
        options: [.flag("icmp", "keep CAP_NET_RAW for ICMP checks")], hidden: true,
        run: { run(mayPing: $0.has("icmp")) })

    /// Runs the process and returns its exit status.
    private static func run(mayPing: Bool) -> Int32 {
        guard System.pendingError(STDIN_FILENO) == 0 else {
            Console.error("triad scout: for `triad run` only, which starts it and talks to it on standard input")
            return 2
        }
        clinux_name_thread("triad-scout")
        clinux_disable_huge_pages()
        clinux_faults_leave(faultFile)
        // A priority between the workers' and the control thread's: a check that waits for a CPU looks like a slow
        // server.
        clinux_precede_workers()
        // Before any thread starts, since each has capabilities of its own.
        _ = clinux_keep_capabilities(mayPing ? Self.rawSockets : 0)
        // Executing a binary with file capabilities clears the parent-death signal, so set it again.
        _ = clinux_die_with_parent(SIGKILL)
        do throws(SystemError) {
            // Blocked and not ignored, since programs that it starts would ignore them, too.
            _ = try SignalDescriptor.open([SIGINT, SIGTERM, SIGHUP, SIGUSR1, SIGPIPE])
            var process = try ScoutProcess()
            try process.loop()
            return 0
        } catch {
            Console.error("triad scout: \(error)")
            return 1
        }
    }

    private init() throws(SystemError) {
        let reactor = try Reactor(eventsMax: 64)
        let (names, orders) = (try NameWatch(), try ScoutOrders())
        try reactor.registerForReading(STDIN_FILENO, Token(kind: Source.main.rawValue, slot: 0))
        try reactor.registerForReading(names.descriptor, Token(kind: Source.names.rawValue, slot: 0))
        try reactor.registerForReading(orders.wake.descriptor, Token(kind: Source.orders.rawValue, slot: 0))
        self.reactor = reactor
        self.names = names
        self.orders = orders
    }

    private mutating func loop() throws(SystemError) {
        while true {
            let now = System.bootNanoseconds()
            prober.discardOverdue(now: now, reactor: reactor)
            prober.tick(now: now, reactor: reactor)
            commands.tick(now: now, reactor: reactor)
            reportMachineChecks()
            report(now: now)
            for index in 0..<reactor.wait(timeoutMs: timeoutMs(from: now)) {
                let (token, readiness) = reactor.event(at: index)
                let now = System.bootNanoseconds()
                switch Source(rawValue: token.kind) {
                case .probe: prober.handle(token, readiness, now: now, reactor: reactor)
                case .command: commands.handle(token, now: now, reactor: reactor)
                case .names: if let found = names.pollAnswers() { main.put(ScoutAnswer.found(found).encoded()) }
                case .orders: try passOnChanges()
                case .main, nil:
                    guard let frames = main.receive() else { return }
                    for frame in frames {
                        guard let command = ScoutCommand.decoded(frame) else { return }
                        try obey(command, now: now)
                    }
                }
            }
        }
    }

    /// Rounded up, so that the loop doesn't wake just before a deadline and spin.
    private func timeoutMs(from now: UInt64) -> Int32 {
        let deadline = min(reportAt, changes.deadline ?? .max, prober.deadline ?? .max, commands.deadline ?? .max)
        return Int32(clamping: ((deadline -| now) +| 999_999) / 1_000_000)
    }

    private mutating func obey(_ command: ScoutCommand, now: UInt64) throws(SystemError) {
        switch command {
        case .begin(let node, let count): prober = Prober(kind: Source.probe.rawValue, node: node, of: count)
        case .check(let targets, let removed, let known):
            // A key could be read in a core dump.
            if targets.contains(where: { $0.settings.tls?.certificate != nil }) { System.forbidCoreDumps() }
            prober.changeTargets(targets, removing: removed, known: Self.byID(known), now: now)
        case .checkMachine(let ids, let targets, let known):
            machineChecks = ids.map { ($0, 0) }
            commands.setTargets(targets, known: Self.byID(known), now: now, reactor: reactor)
        case .recheckMachine:
            for check in machineChecks { prober.recheck(check.id, now: now) }
            commands.recheck(now: now)
        case .suspect(let id): prober.probeNow(id, now: now)
        case .lookUp(let wanted, let resolvers, let known):
            try names.watch(Set(wanted), asking: resolvers, known: known)
        case .documents(let documents, let gone, let keys):
            orders.update(documents, gone: gone, gossipKeys: keys)
            try passOnChanges()
        case .order(let duty):
            orders.update(duty)
            try passOnChanges()
        case .written(let number, let result): orders.finish(number, result)
        }
    }

    private static func byID(_ views: [ProbeView]) -> Prober.Views {
        Dictionary(views.map { ($0.id, $0) }) { first, _ in first }
    }

    private mutating func reportMachineChecks() {
        for (index, check) in machineChecks.enumerated() {
            guard let view = commands.view(of: check.id) ?? prober.view(of: check.id), view.checkedNs > check.reportedNs
            else { continue }
            machineChecks[index].reportedNs = view.checkedNs
            main.put(ScoutAnswer.checked([view]).encoded())
        }
    }

    private mutating func passOnChanges() throws(SystemError) {
        if let change = try orders.flush() { main.put(ScoutAnswer.change(change).encoded()) }
    }

    private mutating func report(now: UInt64) {
        var views: [ProbeView] = []
        changes.add(prober.drainChanges().map(\.id) + prober.drainFlips())
        if now >= reportAt {
            views = Array(prober.views(since: reportedAt).values)
            changes.removeAll()
            (reportedAt, reportAt) = (now, now +| Self.reportNs)
            clinux_faults_expect(Self.turnSecondsMax)
            clinux_reap_strays()
            for outcome in orders.drainOutcomes() { main.put(ScoutAnswer.ordered(outcome).encoded()) }
        } else {
            views = changes.take(now: now).compactMap { prober.view(of: $0) }
            if views.isEmpty { return }
        }
        repeat {
            main.put(ScoutAnswer.checked(Array(views.prefix(Self.viewsMax))).encoded())
            views = Array(views.dropFirst(Self.viewsMax))
        } while !views.isEmpty
    }
}
