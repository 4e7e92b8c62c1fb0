// SynSocket: a raw socket that sends half-open TCP probes and receives their answers. It needs CAP_NET_RAW.
//
// No TCP socket exists for a probe, so this machine's kernel resets the SYN-ACK, and the listener never accepts a
// connection. Control thread only; no call blocks.

import CLinux
import Glibc
import NodeNetlink
import Proxy

struct SynSocket {
    /// Above Linux's default range of ephemeral ports, so that a probe doesn't collide with a real connection.
    private static let sourcePorts: ClosedRange<UInt16> = 61_000...65_535

    private let descriptor: Int32
    private let isIPv6: Bool
    /// All probes have this sequence number. The socket's filter recognizes the answers by it.
    private let sequence = UInt32.random(in: 0..<UInt32.max)

    init(isIPv6: Bool) throws(SystemError) {
        self.isIPv6 = isIPv6
        descriptor = try System.socket(isIPv6 ? AF_INET6 : AF_INET, SOCK_RAW.rawValue, Int32(IPPROTO_TCP))
        let filter = [
            // X = the offset of the TCP header: 0, or the length of the IPv4 header.
            sock_filter(code: isIPv6 ? 0x01 : 0xb1, jt: 0, jf: 0, k: 0),
            // Accept the packet if its acknowledgement number answers a probe.
            sock_filter(code: 0x40, jt: 0, jf: 0, k: 8), sock_filter(code: 0x15, jt: 0, jf: 1, k: sequence + 1),
            sock_filter(code: 0x06, jt: 0, jf: 0, k: .max), sock_filter(code: 0x06, jt: 0, jf: 0, k: 0),
        ]
        if clinux_attach_filter(descriptor, filter, UInt16(filter.count)) < 0 {
            let code = clinux_errno()
            close()
            throw SystemError(call: "setsockopt", code: code)
        }
        // Discard the packets that arrived before the filter was attached.
        _ = answers()
    }

    func close() { System.close(descriptor) }

    /// Sends one probe. An error counts as a probe without an answer.
    /// - Parameter source: the address that the kernel uses for this target.
    func send(to target: SocketAddress, from source: SocketAddress) {
        // A new source port each time: to a stateful firewall, every probe is a new connection.
        let bytes = SynPacket.bytes(from: source.at(.random(in: Self.sourcePorts)), to: target, sequence: sequence)
        _ = System.send(descriptor, bytes, to: target.at(0))
    }

    /// The answers since the last call.
    func answers() -> [(target: SocketAddress, isOpen: Bool)] {
        var answers: [(target: SocketAddress, isOpen: Bool)] = []
        var (packet, peer) = ([UInt8](), SocketAddress.nowhere)
        for _ in 0..<PortProbes.targetsMax {
            guard case .moved = System.receive(descriptor, into: &packet, atMost: 80, from: &peer) else { break }
            if let (port, isOpen) = SynPacket.answer(in: packet, isIPv6: isIPv6) {
                answers.append((peer.at(port), isOpen))
            }
        }
        return answers
    }
}
