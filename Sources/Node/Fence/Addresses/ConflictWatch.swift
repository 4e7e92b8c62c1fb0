// ConflictWatch: detects that another machine uses a VIP's address (address conflict detection, RFC 5227, 2.4).
//
// IPv4: an ARP probe (sender 0.0.0.0) is answered by every machine that has the address, and each ARP packet with the VIP as
// its sender is a claim. IPv6: the same with a neighbour solicitation as duplicate address detection sends it (RFC 4862, 5.4.2)
// and advertisements. The owner's gate lets its probes out, and a former owner's gate blocks its replies. FenceState
// decides whether a claim may still come from a former owner (`isSettled`). The fence's single thread owns this type,
// and no call blocks.

import CLinux
import Glibc
import NodeNetlink
import NodeSupport
package import ProxySystem

package struct ConflictWatch: ~Copyable {
    /// Frames read per call. The socket buffer holds about as many, since more would only repeat the same claims.
    private static let framesPerTurn = 64
    private static let bufferBytes: Int32 = 32 << 10

    /// Documentation addresses (RFC 5737, RFC 3849). A machine that claims one of them answers for every address (proxy
    /// ARP), so its claims are ignored.
    package static let unused = ["192.0.2.254", "2001:db8::fffe"].compactMap { SocketAddress(address: $0, port: 0) }

    /// What has arrived since `takeHeard`.
    struct Heard: Equatable, Sendable {
        var claimed: Set<FenceAddress> = []
        /// The interfaces on which a router has replied to this machine.
        var routedInterfaces: Set<String> = []
    }

    private var vips: [FenceAddress] = []
    private var routers: [FenceRouter] = []
    /// A packet socket for each IP version (true for IPv6). They stay open when the VIPs change, because closing one blocks
    /// for 10 ms or more.
    private var listeners: [Bool: Int32] = [:]
    /// By VIP: the Ethernet address of another machine that claimed it since `pollClaim`.
    private var claims: [[UInt8]?] = []
    private var heard = Heard()
    private var proxies: Set<[UInt8]> = []
    /// The Ethernet addresses of all of this machine's interfaces, since a second interface on a VIP's link answers for
    /// it too; nil until a claim needs them.
    private var ownHardware: Set<[UInt8]>?

    /// Without CAP_NET_RAW no conflict is detected. FencePreflight warns about that at startup.
    init(_ vips: [FenceAddress]) { use(vips) }

    deinit { for listener in listeners.values { System.close(listener) } }

    /// Readable when frames have arrived.
    var descriptors: [Int32] { Array(listeners.values) }

    /// Watches these VIPs, and the replies of these routers, from now on.
    mutating func use(_ vips: [FenceAddress], routers: [FenceRouter] = []) {
        if vips != self.vips {
            claims = Array(repeating: nil, count: vips.count)
            proxies = []
        }
        self.vips = vips
        self.routers = routers
        for isIPv6 in Set(vips.map(\.address.isIPv6)).union(listeners.keys) {
            let listener = listeners.removeValue(forKey: isIPv6) ?? clinux_packet_listener(0, isIPv6 ? 0x86dd : 0x0806)
            guard listener >= 0 else { continue }
            let watched = [vips.map(\.address), routers.map(\.address), Self.unused].joined()
            let addresses = watched.filter { $0.isIPv6 == isIPv6 }
            let program =
                addresses.flatMap { PacketFilter.match($0.words, at: isIPv6 ? 48 : 14) } + [PacketFilter.refuse]
            guard clinux_attach_filter(listener, program, UInt16(clamping: program.count)) == 0 else {
                System.close(listener)
                continue
            }
            try? System.setOption(listener, SOL_SOCKET, SO_RCVBUF, Self.bufferBytes)
            listeners[isIPv6] = listener
        }
    }

    mutating func interfacesChanged() { ownHardware = nil }

    /// The Ethernet address of another machine that claimed this VIP on its interface since the last call.
    mutating func pollClaim(_ vip: Int) -> [UInt8]? {
        receive()
        defer { claims[vip] = nil }
        return claims[vip].flatMap { proxies.contains($0) ? nil : $0 }
    }

    /// Includes the frames that `pollClaim` has read, but reads none itself.
    mutating func takeHeard() -> Heard { exchange(&heard, with: Heard()) }

    mutating func receive() { for listener in listeners.values { receive(listener) } }

    private mutating func receive(_ listener: Int32) {
        var frame = [UInt8](repeating: 0, count: 128)
        for _ in 0..<Self.framesPerTurn {
            var index: Int32 = 0
            let count = clinux_receive_frame(listener, &index, &frame, frame.count)
            guard count > 0 else { return }
            guard let (claimed, hardware) = Self.claim(in: frame.prefix(count)) else { continue }
            if Self.unused.contains(where: { $0.words == claimed }) {
                if proxies.count < Self.framesPerTurn { proxies.insert(hardware) }
                continue
            }
            for router in routers where router.address.words == claimed {
                guard let own = Self.hardware(of: router.interface, ifIndexIs: index),
                    Self.isReply(frame.prefix(count), to: own)
                else { continue }
                heard.routedInterfaces.insert(router.interface)
            }
            for (vip, address) in vips.enumerated() where address.address.words == claimed {
                guard let own = Self.hardware(of: address.interface, ifIndexIs: index), hardware != own,
                    !isOwn(hardware)
                else { continue }
                claims[vip] = hardware
                if !proxies.contains(hardware) { heard.claimed.insert(address) }
            }
        }
    }

    private mutating func isOwn(_ hardware: [UInt8]) -> Bool {
        if ownHardware == nil { ownHardware = try? Netlink.hardwareAddresses() }
        return ownHardware?.contains(hardware) ?? false
    }

    private static func hardware(of name: String, ifIndexIs index: Int32) -> [UInt8]? {
        guard let interface = Subprocess.interface(name), interface.index == index else { return nil }
        let bytes = interface.hardware
        return [bytes.0, bytes.1, bytes.2, bytes.3, bytes.4, bytes.5]
    }

    /// Whether a claim is an ARP reply or a neighbour advertisement for this machine alone. A router's own request would
    /// only prove that this machine receives.
    static func isReply(_ frame: ArraySlice<UInt8>, to hardware: [UInt8]) -> Bool {
        let isRequest = frame.part(12, count: 2) == [0x08, 0x06] && frame.byte(21) != 2
        return !isRequest && frame.part(0, count: 6).elementsEqual(hardware)
    }

    /// Parses the claimed IP address and the sender's MAC address from an ARP packet (RFC 826) or from a neighbour
    /// advertisement without extension headers (RFC 4861, 4.4).
    static func claim(in frame: ArraySlice<UInt8>) -> (address: [UInt32], hardware: [UInt8])? {
        if frame.count >= 42, frame.part(12, count: 8) == [0x08, 0x06, 0, 1, 8, 0, 6, 4] {
            return (words(frame.part(28, count: 4)), Array(frame.part(22, count: 6)))
        }
        if frame.count >= 78, frame.part(12, count: 2) == [0x86, 0xdd], frame.part(20, count: 2) == [58, 255],
            frame.byte(54) == 136
        {
            return (words(frame.part(62, count: 16)), Array(frame.part(6, count: 6)))
        }
        return nil
    }

    private static func words(_ host: ArraySlice<UInt8>) -> [UInt32] { Netlink.socketAddress(host)?.words ?? [] }
}

extension SocketAddress {
    /// The address as 32-bit words, in packet order.
    fileprivate var words: [UInt32] {
        let all = [high, low].flatMap { [UInt32(truncatingIfNeeded: $0 >> 32), UInt32(truncatingIfNeeded: $0)] }
        return Array(all.prefix(isIPv6 ? 4 : 1))
    }
}
