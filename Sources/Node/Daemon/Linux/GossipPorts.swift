// GossipPorts: the UDP sockets for gossip: one, and more while this node's address changes (`GossipAddresses`). Control
// thread only; never blocks.

import CLinux
import Glibc
import Gossip
import NodeSupport
import Proxy

final class GossipPorts: DatagramPorts {
    private static let bufferBytes: Int32 = 1 << 20

    struct Port {
        let address: SocketAddress
        let descriptor: Int32
        /// The kernel's drop counter when last read. It wraps in a long flood.
        var drops: UInt32 = 0
    }

    private let inputs: Inputs
    private(set) var open: [Port] = []
    private var drops: UInt64 = 0

    init(_ inputs: Inputs) { self.inputs = inputs }

    var addresses: [SocketAddress] { open.map(\.address) }

    /// Opens and closes sockets to match `addresses`, and has the kernel drop datagrams from non-members
    /// (PacketFilter).
    /// - Returns: the addresses that can't be bound, with their errors.
    func listen(
        at addresses: [SocketAddress], to members: [SocketAddress]
    ) -> [(address: SocketAddress, error: SystemError)] {
        for port in open where !addresses.contains(port.address) {
            inputs.reactor.unregister(port.descriptor)
            System.close(port.descriptor)
        }
        open.removeAll { !addresses.contains($0.address) }
        var failures: [(address: SocketAddress, error: SystemError)] = []
        for address in addresses {
            let filter = PacketFilter.program(accepting: members.filter { $0.isIPv6 == address.isIPv6 })
            do throws(SystemError) {
                if let port = open.first(where: { $0.address == address }) {
                    try Self.attach(filter, to: port.descriptor)
                } else {
                    open.append(Port(address: address, descriptor: try socket(at: address, filter)))
                }
            } catch { failures.append((address, error)) }
        }
        return failures
    }

    private func socket(at address: SocketAddress, _ filter: [sock_filter]) throws(SystemError) -> Int32 {
        let descriptor = try System.socket(address.family, SOCK_DGRAM.rawValue)
        do throws(SystemError) {
            try Self.attach(filter, to: descriptor)
            // Room for a burst while the control thread is busy. Without CAP_NET_ADMIN the system's limit applies, by
            // default a fifth of this size.
            do throws(SystemError) {
                try System.setOption(descriptor, SOL_SOCKET, SO_RCVBUFFORCE, Self.bufferBytes)
            } catch {
                try System.setOption(descriptor, SOL_SOCKET, SO_RCVBUF, Self.bufferBytes)
            }
            // Priority over bulk traffic on networks that honor it: DSCP CS6, network control (RFC 4594).
            if !address.isIPv6 { try System.setOption(descriptor, Int32(IPPROTO_IP), IP_TOS, 0xc0) }
            try System.bind(descriptor, address)
            try inputs.add(descriptor, as: .gossip)
        } catch {
            System.close(descriptor)
            throw error
        }
        return descriptor
    }

    private static func attach(_ filter: [sock_filter], to descriptor: Int32) throws(SystemError) {
        if clinux_attach_filter(descriptor, filter, UInt16(filter.count)) < 0 {
            throw SystemError(call: "setsockopt", code: clinux_errno())
        }
    }

    /// Sends from `source`, or else from any socket of the target's family; nil: there is no such socket.
    func send(_ datagram: [UInt8], from source: SocketAddress, to target: SocketAddress) -> Transfer? {
        let isOfFamily = { (port: Port) in port.address.isIPv6 == target.isIPv6 }
        let port = open.first { $0.address == source && isOfFamily($0) } ?? open.first(where: isOfFamily)
        return port.map { System.send($0.descriptor, datagram, to: target) }
    }

    /// The next datagram; nil: none is waiting.
    func receive() -> (bytes: [UInt8], source: SocketAddress, target: SocketAddress)? {
        var (datagram, source) = ([UInt8](), SocketAddress.nowhere)
        for port in open {
            // The call may return the ICMP error of an earlier datagram (a peer is down) instead: retry.
            asking: for _ in 0...Limits.memberSlotsMax {
                // One byte more than allowed, to detect oversized datagrams.
                switch System.receive(
                    port.descriptor, into: &datagram, atMost: Limits.datagramBytesMax + 1, from: &source)
                {
                case .moved: return (datagram, source, port.address)
                case .failed: continue
                case .wouldBlock, .ended: break asking
                }
            }
        }
        return nil
    }

    /// Datagrams that the kernel dropped, by the filter or for a full buffer. Call it at least daily, before the
    /// counter wraps.
    func dropsOfKernel() -> UInt64 {
        for index in open.indices {
            let count = clinux_socket_drops(open[index].descriptor)
            drops += UInt64(count &- open[index].drops)
            open[index].drops = count
        }
        return drops
    }
}
