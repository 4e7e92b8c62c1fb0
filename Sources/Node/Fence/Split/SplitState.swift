// SplitState: decides what the fence writes to the traffic split's `nft`, and when. Pure: events and `now` in, effects out.
// This type shares no state with FenceState, so a failure here can't affect the gate or the lease.
//
//   stopped ── order ──▶ running ⟲ one line for each order that changes or renews the table
//      ▲                    │ an order without targets: the table is deleted
//      └── 2 s later ───────┘
//
// `nft` gets one line at a time. Orders that arrive meanwhile replace each other. The fence never renews a split by itself.

import Gossip

struct SplitState: Sendable {
    enum Event: Equatable, Sendable {
        case tick
        /// - Parameter until: the time at which the table stops diverting new connections.
        case order(SplitTable?, until: Instant)
        case committed(line: UInt32)
        /// Notifications of the kernel were lost.
        case overrun
        case refused(line: UInt32, reason: String)
        /// `nft` ended or could not be started.
        case ended(reason: String)
    }

    enum Effect: Equatable, Sendable {
        case start, stop
        case write(String, line: UInt32)
        case report(SplitReport)
    }

    private struct Line: Sendable {
        let number: UInt32
        let table: SplitTable?
        /// The selection that the line activates.
        let id: UInt64?
    }

    /// Between deleting the table and ending `nft`. When the owner of a table ends, the kernel frees the table while it holds the
    /// lock that the gate's renewals need. It frees a deleted table in the background.
    static let stopDelay: Duration = .seconds(2)

    /// When `tick` is due.
    private(set) var deadline: Instant?
    private var isRunning = false
    private var installed: SplitTable?
    private var pending: (table: SplitTable?, until: Instant)?
    private var inFlight: Line?
    private var lineNumber: UInt32 = 0
    private var effects: [Effect] = []

    mutating func step(_ event: Event, now: Instant) {
        switch event {
        case .tick:
            guard let deadline, now >= deadline else { break }
            effects.append(.stop)
            reset()
        case .order(let table, let until):
            pending = (table, until)
            deadline = table == nil && isRunning ? deadline ?? now.advanced(by: Self.stopDelay) : nil
        case .committed(let number):
            guard let line = inFlight, line.number == number else { break }
            (installed, inFlight) = (line.table, nil)
            if let id = line.id { effects.append(.report(.active(id: id))) }
        case .overrun:
            // `nft` would have reported an error, so the line probably took effect.
            if let line = inFlight { (installed, inFlight) = (line.table, nil) }
        case .refused(let number, let reason):
            guard let line = inFlight, line.number == number else { break }
            inFlight = nil
            if let id = line.id { effects.append(.report(.refused(id: id, reason: reason))) }
        case .ended(let reason):
            guard isRunning else { break }
            if deadline == nil { effects.append(.report(.lost(reason: reason))) }
            reset()
        }
        writePending(now: now)
    }

    mutating func nextEffect() -> Effect? { effects.isEmpty ? nil : effects.removeFirst() }

    private mutating func reset() {
        isRunning = false
        installed = nil
        pending = nil
        inFlight = nil
        deadline = nil
    }

    private mutating func writePending(now: Instant) {
        guard inFlight == nil, let (table, until) = pending.take() else { return }
        let leftMs = Int(now.duration(to: until).milliseconds)
        let id = leftMs >= GateTable.timeoutMsMin ? table?.selection?.id : nil
        guard table != installed || id != nil else { return }
        lineNumber &+= 1
        let update = table?.update(from: installed, activeMs: id == nil ? nil : leftMs, line: lineNumber)
        guard let text = update ?? installed?.remove(line: lineNumber) else { return }
        if !isRunning { effects.append(.start) }
        isRunning = true
        inFlight = Line(number: lineNumber, table: table, id: id)
        effects.append(.write(text, line: lineNumber))
    }
}
