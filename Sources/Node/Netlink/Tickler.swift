// Tickler: makes clients notice that their connections are lost, by sending each a tickle ACK. It needs CAP_NET_RAW.
//
// A tickle ACK is an empty segment from the VIP whose sequence numbers are 0. The client answers with its true numbers
// (RFC 9293, 3.10.7.4). The kernel that gets the answer has no such connection, and sends a valid reset. If the
// connection still exists, the answer is a harmless duplicate ACK.
//
// A short-lived thread sends the segments, so that the control thread never waits.

import CLinux
import Glibc
import Gossip
package import ProxySystem
import Synchronization

package final class Tickler: Sendable {
    /// One burst per millisecond, so that the answers don't overflow a queue.
    private static let burst = 64
    /// Segments count against the socket's buffer while the kernel resolves a client's MAC address.
    private static let bufferBytes: Int32 = 4 << 20

    private let isRunning = Atomic(false)
    private let problem = Mutex<String?>(nil)

    package init() {}

    package var isBusy: Bool { isRunning.load(ordering: .acquiring) }

    /// Why the last round could not be sent.
    package func takeProblem() -> String? { problem.withLock { $0.take() } }

    /// Tickles the remote ends of those flows whose local end is one of the VIPs.
    /// - Parameter flows: called on the thread.
    package func start(vips: [SocketAddress], flows: @escaping @Sendable () -> [Flow]) {
        isRunning.store(true, ordering: .releasing)
        do {
            _ = try BackgroundThread(name: "tickles") { [self] in
                // The reconnecting clients keep the workers busy.
                clinux_precede_workers()
                let byVIP = Dictionary(grouping: flows()) { $0.local.at(0) }
                var failure: (any Error)?
                for vip in vips {
                    do { try Self.send(to: byVIP[vip] ?? [], from: vip) } catch { failure = error }
                }
                finish(failure)
            }
        } catch { finish(error) }
    }

    private func finish(_ failure: (any Error)?) {
        let text = failure.map { "\($0)" }
        problem.withLock { $0 = text }
        isRunning.store(false, ordering: .releasing)
    }

    private static func send(to flows: [Flow], from vip: SocketAddress) throws(SystemError) {
        if flows.isEmpty { return }
        let socket = try System.socket(vip.family, SOCK_RAW.rawValue, Int32(IPPROTO_TCP))
        defer { System.close(socket) }
        // The source address also selects the VIP's own routes.
        try System.bind(socket, vip)
        try? System.setOption(socket, SOL_SOCKET, SO_SNDBUFFORCE, bufferBytes)
        for (index, flow) in flows.enumerated() {
            // A segment that can't be sent counts as lost: the next round repeats it.
            _ = System.send(socket, segment(for: flow), to: flow.remote.at(0))
            if index % burst == burst - 1 { usleep(1000) }
        }
    }

    /// A TCP segment without an IP header.
    private static func segment(for flow: Flow) -> [UInt8] {
        let (from, to) = (flow.local, flow.remote)
        let (lengthAndFlags, window): (UInt64, UInt64) = (0x5010, 0x0400)
        // The pseudo-header has the same sum in both families: the addresses, the protocol (6) and the length (20).
        let ports = UInt64(from.port) << 48 | UInt64(to.port) << 32
        var sum: UInt64 = 26 + lengthAndFlags + window
        for word in [from.high, from.low, to.high, to.low, ports] { sum += (word >> 32) + (word & 0xffff_ffff) }
        while sum > 0xffff { sum = (sum & 0xffff) + (sum >> 16) }
        var writer = ByteWriter(reserving: 24)
        // The ports and the sequence number; the acknowledgement number, flags and window; the checksum and urgent pointer.
        writer.fixed64(ports)
        writer.fixed64(lengthAndFlags << 16 | window)
        writer.fixed64(~sum << 48)
        return Array(writer.bytes[..<20])
    }
}
