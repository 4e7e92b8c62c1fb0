// EchoSocket: a socket for ICMP echo requests, of whichever type this process may open.
//
// Ping sockets (SOCK_DGRAM) need only a group in net.ipv4.ping_group_range, which is empty by default. Raw sockets need
// CAP_NET_RAW. Both are connected, so they receive from one address only.

import CLinux
import Glibc

public struct EchoSocket: Sendable {
    /// The advice for a process that may open neither type.
    public static let remedy =
        "give the process CAP_NET_RAW, or include its group in the sysctl net.ipv4.ping_group_range"
    private static let datagramBytesMax = 256

    /// Non-blocking; readable when a datagram has arrived.
    public let descriptor: Int32
    public let form: EchoForm

    /// - Parameter source: the source address, if it is local and of this family. Otherwise the kernel chooses.
    /// - Throws: if this process lacks permission (see `remedy`) or is out of descriptors.
    public init(isIPv6: Bool, source: SocketAddress? = nil) throws(SystemError) {
        let (domain, proto) = (isIPv6 ? AF_INET6 : AF_INET, Int32(isIPv6 ? IPPROTO_ICMPV6 : IPPROTO_ICMP))
        let any = SocketAddress(high: 0, low: 0, port: 0, isIPv6: isIPv6)
        var wanted = any
        if let source, source.isIPv6 == isIPv6 {
            wanted = SocketAddress(high: source.high, low: source.low, port: 0, isIPv6: isIPv6)
        }
        var isRaw = false
        do throws(SystemError) {
            descriptor = try System.socket(domain, SOCK_DGRAM.rawValue, proto)
        } catch {
            descriptor = try System.socket(domain, SOCK_RAW.rawValue, proto)
            isRaw = true
        }
        do throws(SystemError) {
            do throws(SystemError) {
                try System.bind(descriptor, wanted)
            } catch {
                try System.bind(descriptor, any)
            }
        } catch {
            System.close(descriptor)
            throw error
        }
        // The kernel uses a ping socket's port as the identifier of its requests.
        let identifier = isRaw ? UInt16.random(in: 0...(.max)) : System.localPort(descriptor)
        form = EchoForm(isIPv6: isIPv6, isRaw: isRaw, identifier: identifier)
    }

    public func close() { System.close(descriptor) }

    /// Returns 0, or the errno that says why the address is unreachable.
    public func connect(_ address: SocketAddress) -> Int32 { System.connect(descriptor, address) }

    public func send(_ echo: Echo) -> Transfer { System.write(descriptor, echo.bytes, from: 0) }

    /// Reads one datagram, truncated to a size that exceeds any reply to our requests.
    public func receive(into datagram: inout [UInt8]) -> Transfer {
        System.receive(descriptor, into: &datagram, atMost: Self.datagramBytesMax)
    }
}
