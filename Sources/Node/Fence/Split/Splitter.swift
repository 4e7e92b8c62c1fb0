// Splitter: the shell around SplitState. It has an `nft` of its own, so the gate's lines never wait behind those of a split.
//
// The fence's single thread owns it, and no call blocks.

import Gossip
import NodeSupport
import ProxySystem

struct Splitter: ~Copyable {
    private var state = SplitState()
    private var tool = FenceTool(.nft)
    /// Opened for the first split and never closed: closing a socket to nftables can block for 30 ms.
    private var watch: GateWatch?
    private let tableName: String
    private let token: Token

    /// - Parameter token: the reactor token for this type's descriptors.
    init(gate: String, token: Token) {
        tableName = SplitTable.name(gate: gate)
        self.token = token
    }

    /// When `run` is due at the latest.
    var deadline: Instant? { state.deadline }

    mutating func accept(
        _ order: SplitOrder, until: Instant, _ settings: FenceSettings, recipients: [GateTable.Recipient], now: Instant
    ) {
        let table = SplitTable(
            order, gate: settings.gateTable, vips: settings.vips, members: settings.members, recipients: recipients)
        state.step(.order(table, until: until), now: now)
    }

    /// Reads from `nft` and the kernel, and carries out the effects. Call it in each turn.
    /// - Parameter keep: see `FenceTool.start`.
    mutating func run(on reactor: borrowing Reactor, keep: Int32, now: Instant) -> [SplitReport] {
        for change in watch?.drainChanges() ?? [] {
            if case .committed(let line) = change { state.step(.committed(line: line), now: now) }
            if change == .overrun { state.step(.overrun, now: now) }
        }
        for failure in tool.readFailures() {
            switch failure {
            case .refused(let id, let reason):
                state.step(.refused(line: UInt32(truncatingIfNeeded: id), reason: reason), now: now)
            case .ended(let reason): state.step(.ended(reason: reason), now: now)
            }
        }
        state.step(.tick, now: now)
        var reports: [SplitReport] = []
        while let effect = state.nextEffect() {
            switch effect {
            case .start: if let problem = start(on: reactor, keep: keep) { fail(problem, now: now) }
            case .stop:
                tool.stop()
                watch?.setSubscribed(false)
            case .write(let text, let line):
                if !tool.write(text, id: UInt64(line)) { fail("nft accepts no more input", now: now) }
            case .report(let report): reports.append(report)
            }
        }
        return reports
    }

    /// - Returns: why `nft` could not be started.
    private mutating func start(on reactor: borrowing Reactor, keep: Int32) -> String? {
        do throws(SystemError) {
            if watch == nil {
                let made = try GateWatch(table: tableName)
                try reactor.registerForReading(made.descriptor, token)
                watch = consume made
            }
            watch?.setSubscribed(true)
            if let problem = tool.start(keep: keep) { return problem }
            if let descriptor = tool.descriptor { try reactor.registerForReading(descriptor, token) }
            return nil
        } catch { return "\(error)" }
    }

    private mutating func fail(_ reason: String, now: Instant) {
        tool.stop()
        state.step(.ended(reason: reason), now: now)
    }
}
