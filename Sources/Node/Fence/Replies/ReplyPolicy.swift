// ReplyPolicy: makes the kernel follow `vip.routes` where the fence's rules don't suffice, and asks it whether it does.
//
// The fence can't read the main table, which may take long. So a background task of the main process calls `keep` once a second,
// on every node. It installs a `RouteOverride` while the main table has a route that would wrongly win. It also does so while the
// fence's routes are missing, so that a standby's kernel gives the answers that it would give as the owner's. Every call blocks.

import CLinux
import Glibc
import NodeNetlink
package import ProxySystem
import Synchronization

package final class ReplyPolicy: Sendable {
    /// An entry of `vip.routes` for whose destination the kernel refuses to send packets from the VIP.
    package struct Rejection: Equatable, Sendable {
        package let vip: SocketAddress
        package let destination: Network

        package init(vip: SocketAddress, destination: Network) {
            self.vip = vip
            self.destination = destination
        }
    }

    package struct Outcome: Sendable {
        package var rejections: [Rejection] = []
        /// The kernel could be asked about all routes.
        package var isComplete = true
        /// Why an override that is needed can't be installed.
        package var problem: String?

        package init() {}
    }

    /// A larger main table takes too long to read every second, and gets no override.
    private static let routesMax = 4_096

    private struct State {
        var vips: Set<FenceAddress> = []
        /// Those that may have an override.
        var overridden: Set<FenceAddress> = []
        var isFinished = false
    }

    private let state = Mutex(State())

    package init() {}

    /// - Parameter vips: those that have routes.
    package func keep(_ vips: [FenceAddress]) -> Outcome {
        state.withLock { state in
            if state.isFinished { return Outcome() }
            // A new VIP may have the override of an earlier run.
            for vip in state.vips.symmetricDifference(vips) { Self.clear(vip) }
            state.vips = Set(vips)
            state.overridden.formIntersection(vips)
            let outcome = Self.review(vips, &state.overridden)
            // The tables may have changed between their reading and the question.
            return outcome.rejections.isEmpty ? outcome : Self.review(vips, &state.overridden)
        }
    }

    /// Removes the overrides for good.
    package func finish() {
        state.withLock { state in
            state.isFinished = true
            for vip in state.overridden { Self.clear(vip) }
        }
    }

    private static func clear(_ vip: FenceAddress) {
        for line in FenceLines.clearOverride(of: vip) { _ = PolicyRule.run([line], isIPv6: false) }
    }

    private static func review(_ vips: [FenceAddress], _ overridden: inout Set<FenceAddress>) -> Outcome {
        var outcome = Outcome()
        for (isIPv6, vips) in Dictionary(grouping: vips, by: \.address.isIPv6) {
            do throws(SystemError) {
                let main = try KernelRoute.all(in: KernelRoute.mainTable, isIPv6: isIPv6, limit: routesMax)
                for vip in vips {
                    let routes =
                        isIPv6
                        ? testableRoutes(of: vip, main: main)
                        : try install(vip, main: main, &overridden, problem: &outcome.problem)
                    if routes == nil { outcome.isComplete = false }
                    for route in routes ?? [] where try isRejected(route.destination, from: vip.address) {
                        outcome.rejections.append(Rejection(vip: vip.address, destination: route.destination))
                    }
                }
            } catch {
                outcome.isComplete = false
            }
        }
        return outcome
    }

    /// Installs or removes the override of an IPv4 VIP.
    /// - Returns: the routes that the kernel now has for the VIP; nil if some are missing.
    private static func install(
        _ vip: FenceAddress, main: [KernelRoute]?, _ overridden: inout Set<FenceAddress>, problem: inout String?
    ) throws(SystemError) -> [FenceRoute]? {
        let selected = try RoutingTables.tables(selectedFor: vip.address)
        let fenced = try KernelRoute.all(in: FenceLines.table(vip), isIPv6: false, limit: routesMax) ?? []
        let isFenced =
            selected.contains(FenceLines.table(vip))
            && Set(fenced.map(\.destination)) == Set(vip.routes.map(\.destination))
        guard let wanted = main.map({ RouteOverride(for: vip, main: $0) }), wanted.isNeeded || !isFenced else {
            if overridden.remove(vip) != nil { clear(vip) }
            return isFenced ? vip.routes : nil
        }
        overridden.insert(vip)
        let table = FenceLines.overrideTable(vip)
        let installed = try KernelRoute.all(in: table, isIPv6: false, limit: 2 * routesMax) ?? []
        let commands = wanted.commands(for: vip, installed: installed, hasRule: selected.contains(table))
        guard let error = PolicyRule.run(commands, isIPv6: false) else { return vip.routes }
        if wanted.isNeeded { problem = error }
        return isFenced ? vip.routes : nil
    }

    /// Only the owner has IPv6 routes. So a standby can't test a destination for which it has no route of its own, or a rejecting
    /// one that would lose.
    private static func testableRoutes(of vip: FenceAddress, main: [KernelRoute]?) -> [FenceRoute]? {
        guard let main else { return nil }
        return vip.routes.filter { route in
            let covering = main.filter { $0.destination.covers(route.destination) }
            let rejecting = covering.filter { $0.action == .reject }
            guard let same = rejecting.first(where: { $0.destination == route.destination }) else {
                return !covering.isEmpty && rejecting.isEmpty
            }
            return same.metric < route.metric ?? FenceLines.subnetMetric
        }
    }

    /// Tries an address in each half of the network, because a route that rejects only a part of it is intended.
    private static func isRejected(_ network: Network, from vip: SocketAddress) throws(SystemError) -> Bool {
        let first = network.address.setting(bit: network.prefix + 2)
        // For IPv6, ENETUNREACH is also the answer of a standby that has no route yet.
        let rejections = [EHOSTUNREACH, EACCES, EINVAL] + (vip.isIPv6 ? [] : [ENETUNREACH])
        for host in [first, first.setting(bit: network.prefix)] {
            guard rejections.contains(try lookUp(host, from: vip)) else { return false }
        }
        return true
    }

    /// The errno of a route lookup, or 0. Connecting a UDP socket sends no packet. Unlike RTM_GETROUTE, a transparent socket
    /// may use a source address that the machine doesn't have.
    private static func lookUp(_ host: SocketAddress, from source: SocketAddress) throws(SystemError) -> Int32 {
        let socket = try System.socket(source.family, SOCK_DGRAM.rawValue)
        defer { System.close(socket) }
        // IPV6_TRANSPARENT or IP_TRANSPARENT.
        try System.setOption(socket, Int32(source.isIPv6 ? IPPROTO_IPV6 : IPPROTO_IP), source.isIPv6 ? 75 : 19, 1)
        try System.bind(socket, source)
        return System.connect(socket, host.at(9))
    }
}

extension SocketAddress {
    /// - Parameter bit: counted from the most significant. Beyond the end of the address, nothing changes.
    fileprivate func setting(bit: Int) -> SocketAddress {
        guard bit < (isIPv6 ? 128 : 32) else { return self }
        let mask = UInt64(1) << UInt64(63 - bit % 64)
        return SocketAddress(
            high: bit < 64 ? high | mask : high, low: bit < 64 ? low : low | mask, port: 0, isIPv6: isIPv6)
    }
}
