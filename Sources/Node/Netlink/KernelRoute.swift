// KernelRoute: an entry of one of the kernel's routing tables. See rtnetlink(7). Reading blocks, as for `RoutingTables`.

import Glibc
package import ProxySystem

package struct KernelRoute: Equatable, Sendable {
    package enum Action: Sendable {
        case forward
        /// `unreachable`, `blackhole` or `prohibit`.
        case reject
        /// `throw`: the lookup continues with the next policy rule.
        case skipTable
    }

    package static let mainTable: UInt32 = 254

    package let destination: Network
    package let action: Action
    package let metric: Int

    package init(_ destination: Network, _ action: Action, metric: Int = 0) {
        self.destination = destination
        self.action = action
        self.metric = metric
    }

    /// The route with the lowest metric for each destination; nil if the table has `limit` routes or more.
    package static func all(in table: UInt32, isIPv6: Bool, limit: Int) throws(SystemError) -> [KernelRoute]? {
        let messages = try RoutingTables.routes(in: table, family: isIPv6 ? AF_INET6 : AF_INET, limit: limit)
        guard messages.count < limit else { return nil }
        let anywhere = SocketAddress(high: 0, low: 0, port: 0, isIPv6: isIPv6)
        var seen: Set<Network> = []
        // rtmsg: family, bits of destination and source, tos, table, protocol, scope, type; RTA_DST, RTA_PRIORITY, RTA_TABLE.
        return messages.compactMap { message in
            let isPlain = message.byte(2) == 0 && message.byte(3) == 0
            let destination = Network(message.address(1) ?? anywhere, prefix: Int(clamping: message.byte(1)))
            // The kernel lists the routes to one destination by their metrics.
            guard isPlain, message.number(15) == table, seen.insert(destination).inserted else { return nil }
            let action: Action =
                switch message.byte(7) {
                case 6, 7, 8: .reject
                case 9: .skipTable
                default: .forward
                }
            return KernelRoute(destination, action, metric: Int(clamping: message.number(6) ?? 0))
        }
    }
}
