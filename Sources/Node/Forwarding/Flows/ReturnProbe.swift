// ReturnProbe: finds out whether servers send their replies to clients through this node. It blocks, and needs CAP_NET_RAW.
//
// Each server gets a SYN from an address that no machine has (RFC 5737, RFC 3849). Its answer arrives here only if the
// server routes it to a VIP that this node owns. A packet socket sees it before the rules reset it.

import CLinux
import Glibc
import Gossip
import NodeNetlink
import NodeSupport
import Proxy

/// Runs the probes that `ReturnPaths` asks for, on a thread of their own.
struct ReturnWatch {
    var paths = ReturnPaths()
    private let prober = BackgroundTask<[SocketAddress: Bool]>("return probes", on: ThreadRunner())

    /// Call it once a second.
    mutating func step(_ servers: [ForwardingPlan.Server], now: Instant) {
        paths.watch(servers, now: now)
        for (server, isAnswered) in prober.take() ?? [:] {
            paths.recordProbe(of: server, isAnswered: isAnswered, now: now)
        }
        guard !prober.isPending, case let due = paths.takeDue(now: now), !due.isEmpty else { return }
        prober.start { ReturnProbe.run(due) }
    }
}

enum ReturnProbe {
    private static let waitMs = 500
    private static let ethernetHeaderBytes = 14

    static func source(isIPv6: Bool) -> SocketAddress {
        isIPv6
            ? SocketAddress(high: 0x2001_0db8 << 32, low: 0xfffe, port: 0, isIPv6: true)
            : SocketAddress(high: 0xc000_02fe << 32, low: 0, port: 0, isIPv6: false)
    }

    /// By server, whether its answer has arrived. Servers that can't be probed are missing.
    static func run(_ servers: Set<SocketAddress>) -> [SocketAddress: Bool] {
        var results: [SocketAddress: Bool] = [:]
        for (isIPv6, servers) in Dictionary(grouping: servers, by: \.isIPv6) {
            guard let answered = try? probe(servers, isIPv6: isIPv6) else { continue }
            for (index, server) in servers.enumerated() { results[server] = answered.contains(index) }
        }
        return results
    }

    /// Returns the indexes of the servers that have answered.
    private static func probe(_ servers: [SocketAddress], isIPv6: Bool) throws(SystemError) -> Set<Int> {
        let sender = try ForeignSender(isIPv6: isIPv6)
        let listener = clinux_packet_listener(0, isIPv6 ? 0x86dd : 0x0800)
        guard listener >= 0 else { throw SystemError(call: "socket", code: clinux_errno()) }
        defer { System.close(listener) }
        let filter = filter(isIPv6: isIPv6)
        guard clinux_attach_filter(listener, filter, UInt16(filter.count)) == 0 else {
            throw SystemError(call: "setsockopt", code: clinux_errno())
        }
        // Frames that arrived before the filter was attached.
        _ = sequences(at: listener, isIPv6: isIPv6)
        let first = UInt32.random(in: 0...UInt32.max)
        let source = source(isIPv6: isIPv6).at(.random(in: 1_024...65_535))
        var answered: Set<Int> = []
        func receive() {
            let indexes = sequences(at: listener, isIPv6: isIPv6).map { Int($0 &- first) }
            answered.formUnion(indexes.filter(servers.indices.contains))
        }
        for (index, server) in servers.enumerated() {
            let segment = SynPacket.bytes(from: source, to: server, sequence: first &+ UInt32(index))
            sender.send(segment, from: source, to: server)
            receive()
        }
        for _ in 0..<waitMs / 10 where answered.count < servers.count {
            usleep(10_000)
            receive()
        }
        return answered
    }

    /// The sequence numbers that the waiting frames acknowledge.
    private static func sequences(at listener: Int32, isIPv6: Bool) -> [UInt32] {
        var frame = [UInt8](repeating: 0, count: 128)
        var interface = Int32(0)
        var found: [UInt32?] = []
        while found.count < 4_096, case let count = clinux_receive_frame(listener, &interface, &frame, 128), count > 0 {
            found.append(
                SynPacket.answeredSequence(in: frame.prefix(count).dropFirst(ethernetHeaderBytes), isIPv6: isIPv6))
        }
        return found.compactMap(\.self)
    }

    /// Passes the frames for this machine whose destination begins like `source`.
    private static func filter(isIPv6: Bool) -> [sock_filter] {
        let destination = UInt32(ethernetHeaderBytes + (isIPv6 ? 24 : 16))
        return [
            // Load SKF_AD_PKTTYPE, and drop unless it is PACKET_HOST.
            sock_filter(code: 0x20, jt: 0, jf: 0, k: 0xffff_f004), sock_filter(code: 0x15, jt: 0, jf: 3, k: 0),
            sock_filter(code: 0x20, jt: 0, jf: 0, k: destination),
            sock_filter(code: 0x15, jt: 0, jf: 1, k: UInt32(source(isIPv6: isIPv6).high >> 32)),
            // Pass; drop.
            sock_filter(code: 0x06, jt: 0, jf: 0, k: .max), sock_filter(code: 0x06, jt: 0, jf: 0, k: 0),
        ]
    }
}
