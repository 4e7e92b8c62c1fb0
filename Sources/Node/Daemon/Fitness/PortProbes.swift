// PortProbes: decides when a standby node probes each port, and what the answers mean. Pure; time is counted in ticks,
// so a node that stalls counts no probes as lost.
//
//   never reached ──an answer──▶ answers ──five probes in a row fail──▶ silent or refused ──an answer──▶ answers
//   (no result; backs off)       (one probe a second; after a failure, one per tick)

import NodeStatus
import Proxy

struct PortProbes: Sendable {
    static let tick = Duration.milliseconds(250)
    static let ticksPerSecond = 4
    static let targetsMax = 128
    private static let failuresMax = 5
    /// The longest pause for a port that was never reached. A firewall may log every probe that it drops.
    private static let pauseTicksMax = 30 * ticksPerSecond

    private struct Port {
        /// A failure is news: the port has answered before, or another node asked for the result.
        var counts = false
        var result: ProbeReport.Result?
        var failures = 0
        var isRefused = false
        var ticksLeft = 0
    }

    private var ports: [SocketAddress: Port] = [:]

    var results: [SocketAddress: ProbeReport.Result] { ports.compactMapValues(\.result) }

    /// Sets the targets, and forgets all others.
    /// - Parameter expected: targets whose failures count even if they have never answered.
    mutating func keep(_ targets: [SocketAddress], expected: [SocketAddress]) {
        var kept: [SocketAddress: Port] = [:]
        for target in expected + targets where kept.count < Self.targetsMax { kept[target] = ports[target] ?? Port() }
        for target in expected { kept[target]?.counts = true }
        ports = kept
    }

    /// Discards the results of these targets, because the VIP has moved. Ports that were reached before still count.
    mutating func restart(_ targets: [SocketAddress]) {
        for target in targets { ports[target] = ports[target].map { Port(counts: $0.counts) } }
    }

    /// - Parameter isOpen: the answer was a SYN-ACK, not a reset.
    mutating func record(_ target: SocketAddress, isOpen: Bool) {
        guard ports[target] != nil else { return }
        if isOpen {
            ports[target] = Port(counts: true, result: .answers, ticksLeft: Self.ticksPerSecond)
        } else {
            ports[target]?.isRefused = true
        }
    }

    /// Advances by one tick. Call `record` for the pending answers first.
    /// - Parameter isSkipped: whether a probe would prove nothing, as when this machine has the address itself.
    /// - Returns: the targets to probe now.
    mutating func advance(isSkipped: (SocketAddress) -> Bool) -> [SocketAddress] {
        var due: [SocketAddress] = []
        for (target, var port) in ports {
            defer { ports[target] = port }
            if isSkipped(target) {
                port = Port(counts: port.counts)
                continue
            }
            if port.counts, port.failures >= Self.failuresMax { port.result = port.isRefused ? .refused : .silent }
            port.ticksLeft -= 1
            if port.ticksLeft > 0 { continue }
            due.append(target)
            (port.failures, port.isRefused) = (port.failures + 1, false)
            let backoff = min(
                Self.pauseTicksMax, Self.ticksPerSecond << min(8, max(0, port.failures - Self.failuresMax)))
            port.ticksLeft = port.failures < Self.failuresMax ? 1 : port.counts ? Self.ticksPerSecond : backoff
        }
        return due
    }
}
