// LinkCheck: uses the kernel's routes to check whether a host is on an interface's link.
//
// The gate forwards packets of existing connections to another node's MAC address, so that node must be reachable
// through the VIP's interface without a router. Use an instance only on the thread that created it. No call blocks or
// changes anything.

import Glibc
import NodeSupport
package import ProxySystem

package struct LinkCheck: ~Copyable {
    private let question: Int32
    private var sequence: UInt32 = 0

    package init() throws(SystemError) { question = try Netlink.socket(Netlink.route) }

    deinit { System.close(question) }

    /// The route that the kernel would use for a destination.
    package struct Route: Equatable {
        package var interface: UInt32
        /// The route has no gateway.
        package var isDirect: Bool
        /// The address is this machine's own.
        package var isLocal: Bool
        /// The source address that the kernel would use.
        package var source: SocketAddress?
        package var router: SocketAddress?

        package init(
            interface: UInt32, isDirect: Bool, isLocal: Bool, source: SocketAddress?, router: SocketAddress? = nil
        ) {
            self.interface = interface
            self.isDirect = isDirect
            self.isLocal = isLocal
            self.source = source
            self.router = router
        }
    }

    /// Whether a host is a neighbour on the link of that interface.
    package mutating func isOnLink(_ host: SocketAddress, interface: UInt32) -> Bool {
        route(to: host).map { $0.isDirect && $0.interface == interface } ?? false
    }

    /// The route to distant hosts; nil if there is none. Only the routing tables are queried, and no packet is sent.
    package mutating func defaultRoute(isIPv6: Bool, from source: SocketAddress?) -> Route? {
        // The first address is reserved for documentation, so it has no route of its own, unless a bogon filter drops it.
        for text in isIPv6 ? ["2001:db8:ffff::1", "2a00::1"] : ["198.51.100.1", "128.0.0.1"] {
            guard let host = SocketAddress(address: text, port: 0) else { continue }
            if let found = route(to: host, from: source) { return found }
        }
        return nil
    }

    /// Sends RTM_GETROUTE without an interface: given one, the kernel would assume that every host is on its link.
    /// - Parameter source: for IPv4, it must be one of this machine's addresses.
    /// - Returns: nil if there is no route.
    package mutating func route(to host: SocketAddress, from source: SocketAddress? = nil) -> Route? {
        sequence &+= 1
        // rtmsg: family 1, bits of destination 1 and source 1, then tos, table, protocol, scope, type, flags 4.
        var body: [UInt8] = [UInt8(host.isIPv6 ? AF_INET6 : AF_INET), UInt8(host.hostBytes.count * 8)]
        body +=
            [UInt8](repeating: 0, count: 10) + Netlink.attribute(RouteAttribute.destination.rawValue, host.hostBytes)
        if let source {
            body[2] = body[1]
            body += Netlink.attribute(RouteAttribute.source.rawValue, source.hostBytes)
        }
        let request = NetlinkMessage.request(
            kind: Self.getRoute, flags: NetlinkMessage.flagRequest, sequence: sequence, body: body)
        _ = Subprocess.write(question, request)
        guard case .bytes(let bytes) = Subprocess.read(question, max: NetlinkMessage.readBytes),
            let answer = NetlinkMessage.all(in: bytes).first(where: { $0.sequence == sequence }),
            answer.kind == Self.newRoute, answer.body.count >= 12
        else { return nil }
        let attributes = Netlink.attributes(answer.body.dropFirst(12))
        func value(_ kind: RouteAttribute) -> ArraySlice<UInt8>? {
            attributes.first { $0.kind == kind.rawValue }?.value
        }
        guard let interface = value(.outputInterface), interface.count == 4 else { return nil }
        return Route(
            interface: Netlink.uint32(interface), isDirect: value(.gateway) == nil && value(.via) == nil,
            isLocal: answer.body[answer.body.startIndex + 7] == Self.localRoute,
            source: value(.preferredSource).flatMap { Netlink.socketAddress($0) },
            router: value(.gateway).flatMap { Netlink.socketAddress($0) })
    }

    /// The kernel's `RTA_` constants.
    private enum RouteAttribute: UInt16 {
        case destination = 1
        case source = 2
        case outputInterface = 4
        case gateway = 5
        case preferredSource = 7
        case via = 18
    }

    private static let localRoute: UInt8 = 2
    private static let newRoute: UInt16 = 24
    private static let getRoute: UInt16 = 26
}
