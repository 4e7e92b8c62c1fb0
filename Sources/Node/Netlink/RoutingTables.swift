// RoutingTables: the parts of the kernel's routing state that a route lookup doesn't show. See rtnetlink(7).
//
// The kernel refuses an IPv4 lookup from an address that the machine doesn't have, so a standby has to read the policy rules
// for a VIP itself. Reading may wait for the kernel's RTNL lock, so it belongs in a background task.

import Glibc
import NodeSupport
package import ProxySystem

package struct RoutingTables: Equatable, Sendable {
    /// A default route that a policy rule selects by the packet's source address.
    package struct SourceRoute: Equatable, Sendable {
        package var sources: Network
        /// The lowest number applies first.
        package var priority: UInt32
        /// Both are nil for a route with several next hops.
        package var interface: UInt32?
        package var router: SocketAddress?
    }

    /// The priority of the rule for the main table.
    package static let mainPriority: UInt32 = 32_766

    /// IPv4 only, in the order of the rules.
    package var sourceRoutes: [SourceRoute] = []
    /// Whether each router answers ARP or neighbour discovery; missing if the kernel has no entry for it.
    package var isResolved: [SocketAddress: Bool] = [:]

    package init() {}

    /// Reads the routes for packets from `sources`, and the neighbour entries of `routers`.
    package init(sources: [SocketAddress], routers: [SocketAddress]) throws(SystemError) {
        for message in try Self.dump(Self.getRule, family: AF_INET) {
            guard let rule = SourceRule(message), sources.contains(where: rule.sources.contains),
                let route = try Self.defaultRoute(in: rule.table)
            else { continue }
            // RTA_OIF and RTA_GATEWAY.
            sourceRoutes.append(
                SourceRoute(
                    sources: rule.sources, priority: rule.priority, interface: route.number(4), router: route.address(5)
                ))
        }
        if routers.isEmpty { return }
        // ndmsg: family 1, padding 3, index 4, state 2, flags 1, type 1; NDA_DST.
        for entry in try Self.dump(Self.getNeighbour, family: AF_UNSPEC) {
            guard let host = entry.address(1), routers.contains(host) else { continue }
            // A link-local address may have an entry on each interface.
            isResolved[host] = isResolved[host] == true || entry.byte(8) & Self.unresolvedStates == 0
        }
    }

    private static func defaultRoute(in table: UInt32) throws(SystemError) -> NetlinkMessage? {
        // rtmsg: family, bits of destination and source, tos, table, protocol, scope, type (1 is unicast); RTA_TABLE.
        try routes(in: table, family: AF_INET, limit: entriesMax).first {
            $0.byte(1) == 0 && $0.byte(7) == 1 && $0.number(15) == table
        }
    }

    /// The tables that plain IPv4 rules select for packets from `source`.
    package static func tables(selectedFor source: SocketAddress) throws(SystemError) -> [UInt32] {
        try dump(getRule, family: AF_INET).compactMap(SourceRule.init).filter { $0.sources.contains(source) }.map(
            \.table)
    }

    /// An old kernel adds the routes of all other tables.
    static func routes(in table: UInt32, family: Int32, limit: Int) throws(SystemError) -> [NetlinkMessage] {
        var number: [UInt8] = []
        Netlink.append(table, to: &number)
        return try dump(getRoute, family: family, filter: Netlink.attribute(15, number), limit: limit)
    }

    /// Each dump has its own socket, because the rest of a long one stays unread.
    private static func dump(
        _ kind: UInt16, family: Int32, filter: [UInt8] = [], limit: Int = entriesMax
    ) throws(SystemError) -> [NetlinkMessage] {
        let socket = try Netlink.socket(Netlink.route)
        defer { System.close(socket) }
        // SOL_NETLINK, NETLINK_GET_STRICT_CHK. Without it, the kernel ignores the filter.
        try? System.setOption(socket, 270, 12, 1)
        var body = [UInt8(truncatingIfNeeded: family)] + [UInt8](repeating: 0, count: 11)
        body.append(contentsOf: filter)
        do {
            return try NetlinkMessage.dump(kind, body: body, sequence: 1, on: socket, limit: limit)
        } catch {
            // The kernel may lack the table, or policy rules altogether. Any other error must not look like a lost route.
            guard [ENOENT, EOPNOTSUPP, EAFNOSUPPORT].contains(error.code) else { throw error }
            return []
        }
    }

    /// A table lists its default route first, so this is enough even for a full BGP table.
    private static let entriesMax = 2_048
    /// NUD_INCOMPLETE and NUD_FAILED.
    private static let unresolvedStates: UInt8 = 0x21
    private static let getRoute: UInt16 = 26
    private static let getNeighbour: UInt16 = 30
    private static let getRule: UInt16 = 34
}

/// A rule of the form `from NETWORK lookup TABLE`, without further conditions.
private struct SourceRule {
    /// FRA_SRC, FRA_PRIORITY, FRA_SUPPRESS_PREFIXLEN, FRA_TABLE and FRA_PROTOCOL.
    private static let plainAttributes: Set<UInt16> = [2, 6, 14, 15, 21]

    let sources: Network
    let priority: UInt32
    let table: UInt32

    /// fib_rule_hdr: family, bits of destination and source, tos, table, padding 2, action (1 is lookup), flags (2 is `not`).
    init?(_ rule: NetlinkMessage) {
        let isLookup = rule.byte(3) == 0 && rule.byte(7) == 1 && rule.byte(8) & 2 == 0
        let suppressesDefault = (rule.number(14) ?? .max) != .max
        // FRA_IIFNAME: `iif lo` matches all of this machine's own packets.
        let isPlain = rule.routingAttributes.allSatisfy {
            Self.plainAttributes.contains($0.kind) || $0.kind == 3 && $0.text == "lo"
        }
        guard isLookup, isPlain, !suppressesDefault, let source = rule.address(2), let table = rule.number(15) else {
            return nil
        }
        sources = Network(source, prefix: Int(clamping: rule.byte(2)))
        priority = rule.number(6) ?? 0
        self.table = table
    }
}

// Rules, routes and neighbours all have a header of 12 bytes.
extension NetlinkMessage {
    fileprivate var routingAttributes: [Netlink.Attribute] { Netlink.attributes(body.dropFirst(12)) }

    func byte(_ offset: Int) -> UInt8 { body.dropFirst(offset).first ?? 0 }

    func number(_ kind: UInt16) -> UInt32? {
        routingAttributes.first { $0.kind == kind }.map { Netlink.uint32($0.value) }
    }

    func address(_ kind: UInt16) -> SocketAddress? {
        routingAttributes.first { $0.kind == kind }.flatMap { Netlink.socketAddress($0.value) }
    }
}
