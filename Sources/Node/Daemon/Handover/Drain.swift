// Drain: decides when a node that gives up the VIP has finished serving its connections. Planned moves and canaries use
// it. Pure: `now` and the state of the clients in, effects out. Control thread.
//
//   waiting ── every client is served ─────────────────────────────────────────▶ finished
//      └────── the time limit is reached: reset the rest ──▶ resetting (50 ms) ──┘
//
// Without a time limit a drain closes no connection. With a later limit for requests, the first one ends only tunnels and
// streams.

import Gossip

struct Drain: Sendable {
    enum Kind: Sendable {
        /// The node still owns the VIP, so new clients keep arriving and the move waits for the drain.
        case beforeMove
        /// Another node owns the VIP and forwards the packets of this node's connections.
        case afterMove
        /// Like `afterMove`, for a node that served a canary's clients.
        case afterCanary

        /// A drain lasts at least this long, unless its time limit is shorter.
        fileprivate var minimum: Duration {
            switch self {
            case .beforeMove: .zero
            // The kernel may have accepted connections that no worker has seen yet (TCP_DEFER_ACCEPT).
            case .afterMove: .seconds(1)
            // The owner diverts new connections until it learns of the drain (1 s), or until its split expires (1.5 s).
            case .afterCanary: .seconds(3)
            }
        }
    }

    enum Effect: Equatable, Sendable {
        /// Close the client connections that have no request in progress.
        case closeIdle
        /// Reset the tunnels and the responses that may be endless.
        case endStreams
        /// Reset all client connections to the VIPs.
        case reset
    }

    private enum Phase: Sendable { case waiting, resetting, finished }

    /// Idle connections are closed this long after the start of a drain before a move, because busy clients have closed
    /// theirs by then. In other drains they are closed this long before the time limit, while packets still reach this
    /// node.
    static let idleGrace: Duration = .milliseconds(500)
    /// For the resets to leave while this node can still send from the VIP.
    private static let resetGrace: Duration = .milliseconds(50)

    private let kind: Kind
    private let startedAt: Instant
    private var phase = Phase.waiting
    private var effects: [Effect] = []
    /// When the current phase ends at the latest; nil: the drain waits for the last client.
    private(set) var deadline: Instant?
    /// Until when requests may finish after `deadline`.
    private var requestDeadline: Instant?

    init(_ kind: Kind, startedAt: Instant, deadline: Instant?, requestDeadline: Instant? = nil) {
        (self.kind, self.startedAt, self.deadline) = (kind, startedAt, deadline)
        self.requestDeadline = requestDeadline
    }

    var isFinished: Bool { phase == .finished }

    /// Call it repeatedly: the end of the last connection is not an event.
    /// - Parameter isServed: no client waits for anything. It is evaluated only when the drain could finish.
    mutating func step(isServed: @autoclosure () -> Bool, now: Instant) {
        if isFinished { return }
        if let closeIdleAt, now >= closeIdleAt { effects.append(.closeIdle) }
        let isOver = now >= startedAt.advanced(by: kind.minimum) && isServed()
        guard isOver || deadline.map({ now >= $0 }) ?? false else { return }
        if !isOver, let end = requestDeadline.take(), now < end {
            deadline = end
            return effects.append(.endStreams)
        }
        if kind == .beforeMove {
            // A client may have connected since the check. The address stays for a moment more (`Handover`).
            effects.append(.reset)
        } else if !isOver, phase == .waiting {
            (phase, deadline) = (.resetting, now.advanced(by: Self.resetGrace))
            return effects.append(.reset)
        }
        (phase, deadline) = (.finished, nil)
    }

    /// Sets the time limit, unless an earlier one applies.
    mutating func limit(to end: Instant) {
        if phase == .waiting { deadline = min(end, deadline ?? end) }
        requestDeadline = nil
    }

    mutating func nextEffect() -> Effect? { effects.isEmpty ? nil : effects.removeFirst() }

    private var closeIdleAt: Instant? {
        kind == .beforeMove ? startedAt.advanced(by: Self.idleGrace) : deadline?.advanced(by: .zero - Self.idleGrace)
    }
}
