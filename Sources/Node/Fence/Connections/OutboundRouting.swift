// OutboundRouting: lets the programs of a former owner or a canary node, and the packets that it routes, reach the VIP's owner.
//
// Such a node has the VIP on its interface, so the kernel would deliver all packets for it locally. Policy rules in front of
// the rule for local addresses prevent that, except for the packets of the old connections:
//
//   from the VIP to the VIP           lookup local    a program connected while this node was the owner
//   a connection's addresses, ports   lookup local    a container is one end of such a connection
//   to the VIP, from its interface    lookup local    the owner forwarded the packet
//   to the VIP                        lookup main     as on a standby
//
// The rules never make an address local, so those that a crash leaves can't cause a second owner. The main process's control thread
// calls `update`, and a short-lived thread runs `ip` and `nft`.

package import Gossip
import NodeNetlink
import NodeSupport
package import ProxySystem
import Synchronization

package final class OutboundRouting: Sendable {
    package enum Role: Equatable, Sendable {
        case owner
        /// The node has the VIPs, or is about to, and doesn't own them.
        /// - Parameter owner: the address of the node that does.
        case serving(owner: SocketAddress?)
        /// The rules stay until the addresses are gone. Otherwise this kernel would reset its programs' connections to the owner.
        case standby
    }

    private struct Goal: Equatable, Sendable {
        var vips: [FenceAddress] = []
        var role = Role.standby
    }

    private struct Work: Sendable {
        var goal = Goal()
        var thread: BackgroundThread?
        var isRunning = false
        var startedAt = Instant(nanoseconds: 0)
        /// The VIPs that have rules; nil until the rules of an earlier run have been removed.
        var routed: [FenceAddress]?
        var problem: String?
        /// The goal of the last attempt, unless it failed.
        var reached: Goal?
    }

    /// Marks the rules as Triad's.
    private static let owned = "proto 173"
    private static let table = 0x5400_0000
    /// For the IPv6 route, the neighbour entries, and for rules that another program has removed.
    private static let renewal = Duration.seconds(5)

    /// Every packet to the VIP passes these rules.
    private static let connectionsMax = 1_024

    private let work = Mutex(Work())
    private let translation: OutboundTranslation

    package init(gate: String) { translation = OutboundTranslation(gate: gate) }

    /// Whether packets for the VIPs leave this machine, even when it has the addresses.
    package var leadsToOwner: Bool {
        work.withLock { !$0.isRunning && $0.reached == $0.goal && ![.owner, .standby].contains($0.goal.role) }
    }

    /// Call it repeatedly.
    /// - Returns: the error of the last attempt, once.
    package func update(_ role: Role, vips: @autoclosure () -> [FenceAddress], now: Instant) -> String? {
        work.withLock { work in
            let isDue = role != work.goal.role || work.startedAt.duration(to: now) >= Self.renewal
            let isIdle = work.routed == [] && !work.isRunning && [.owner, .standby].contains(role)
            if isIdle { work.goal.role = role }
            guard isDue, !isIdle else { return work.problem.take() }
            (work.goal, work.startedAt) = (Goal(vips: vips(), role: role), now)
            if !work.isRunning {
                work.thread = try? BackgroundThread(name: "outbound routes") { [self] in run() }
                work.isRunning = work.thread != nil
            }
            return work.problem.take()
        }
    }

    /// Removes the rules, also the fence's for `vip.routes`, and waits for that. Call it when the VIPs are gone.
    package func finish(_ vips: [FenceAddress], now: Instant) {
        for line in vips.filter({ !$0.routes.isEmpty }).flatMap(FenceLines.clearRoutes) {
            _ = PolicyRule.run([line], isIPv6: false)
        }
        work.withLock { $0.goal.role = .standby }
        _ = update(.owner, vips: [], now: now)
        work.withLock { $0.thread }?.join()
    }

    private func run() {
        var done: Goal?
        while let (goal, before) = next(after: done) {
            guard var watch = try? AddressWatch(), let addresses = try? watch.listAddresses() else { return stop() }
            let (routed, owner): ([FenceAddress], SocketAddress?) =
                switch goal.role {
                case .owner: ([], nil)
                case .serving(let owner): (goal.vips, owner)
                case .standby: (before.filter { vip in addresses.contains { $0.address == vip.address } }, nil)
                }
            // The next hop comes first, because new connections go to the previous owner until it is set.
            var problem = PolicyRule.run(routed.compactMap { Self.nextHop(of: $0, owner, &watch) }, isIPv6: nil)
            let sources = routed.map { ($0, Self.source(for: $0, addresses)) }
            if !(before + goal.vips).isEmpty {
                problem = translation.use(sources, hasChanged: routed != before) ?? problem
            }
            for (isIPv6, known) in Dictionary(grouping: before + goal.vips, by: \.address.isIPv6) {
                let routes = sources.compactMap { vip, source in
                    source.map {
                        "route replace \(vip.address.host) dev \(vip.interface) src \($0.host) table \(Self.table) expires 30"
                    }
                }
                let wanted = routed.filter { $0.address.isIPv6 == isIPv6 }.flatMap { Self.rules(for: $0, addresses) }
                let rules = Self.commands(
                    from: PolicyRule.all(isIPv6: isIPv6) ?? [], to: wanted, hosts: known.map(\.address.host))
                problem = PolicyRule.run((isIPv6 ? routes : []) + rules, isIPv6: isIPv6) ?? problem
            }
            // The kernel lists an expired route for a long time. It may be gone already, so an error doesn't count.
            let unused = before.filter { $0.address.isIPv6 && !routed.contains($0) }
            _ = PolicyRule.run(unused.map { "route flush \($0.address.host) table \(Self.table)" }, isIPv6: true)
            // Rules that may have stayed cause another attempt.
            let left = problem == nil ? routed : Array(Set(before + goal.vips))
            work.withLock { [problem] in
                ($0.routed, $0.problem, $0.reached) = (left, problem, problem == nil ? goal : nil)
            }
            done = goal
        }
    }

    private func next(after done: Goal?) -> (Goal, before: [FenceAddress])? {
        work.withLock { work in
            work.isRunning = work.goal != done
            return work.isRunning ? (work.goal, work.routed ?? []) : nil
        }
    }

    private func stop() { work.withLock { $0.isRunning = false } }

    /// A second interface in the same network may get forwarded packets too.
    private static func rules(for vip: FenceAddress, _ addresses: [AddressEntry]) -> [PolicyRule] {
        let (host, index) = (vip.address.host, Subprocess.interface(vip.interface).map { UInt32($0.index) })
        let own = addresses.filter { $0.interfaceIndex == index && $0.isLasting && !$0.address.isLinkLocal }
        let siblings = addresses.filter { other in
            !other.address.isLoopback
                && own.contains { Network(other.address, prefix: other.prefix).contains($0.address) }
        }
        let interfaces = Set(siblings.compactMap { Subprocess.interfaceName($0.interfaceIndex) } + [vip.interface])
        let inside = addresses.filter { $0.isLasting && !siblings.contains($0) }.map {
            Network($0.address, prefix: $0.prefix)
        }
        let scope = ConnectionScope(vips: [vip.address])
        let connections = ConnectionList.records(in: scope, hasSocket: true, limit: GateTable.flowsMax)?.sorted() ?? []
        let flows = connections.map(Flow.init) + TranslatedConnections.replies(to: vip.address)
        let old = flows.lazy.filter { flow in
            inside.contains { $0.contains(flow.remote) } || own.contains { $0.address.hasSameHost(as: flow.remote) }
        }.prefix(connectionsMax).map {
            "from \($0.remote.host) to \(host) sport \($0.remote.port) dport \($0.local.port)"
        }
        let local =
            ["from \(host) to \(host)"] + Array(old) + interfaces.sorted().map { "from all to \(host) iif \($0)" }
        let texts =
            local.map { "\($0) lookup local" } + [
                "from all to \(host) lookup \(vip.address.isIPv6 ? "\(table)" : "main")"
            ]
        return texts.map { PolicyRule(0, "\($0) \(owned)") }
    }

    /// For an IPv6 VIP, the kernel would choose the VIP itself. nil for an IPv4 VIP.
    private static func source(for vip: FenceAddress, _ addresses: [AddressEntry]) -> SocketAddress? {
        guard vip.address.isIPv6, let index = Subprocess.interface(vip.interface)?.index else { return nil }
        let own = addresses.filter { $0.interfaceIndex == index && $0.isLasting && $0.address.isIPv6 }.map(\.address)
        return own.first { !$0.isLinkLocal } ?? own.first
    }

    /// The kernel ignores the owner's announcements of an address that it has itself: in IPv6 always, and in IPv4 for a second.
    private static func nextHop(of vip: FenceAddress, _ owner: SocketAddress?, _ watch: inout AddressWatch) -> String? {
        guard let owner, let index = Subprocess.interface(vip.interface).map({ UInt32($0.index) }),
            let hardware = watch.hardware(of: owner, on: index)?.hexadecimal(separator: ":")
        else { return nil }
        return "neighbour replace \(vip.address.host) dev \(vip.interface) lladdr \(hardware) nud reachable"
    }

    /// The commands that replace Triad's rules for these hosts. The kernel appends a rule to those of its priority, and the rule
    /// for local addresses has the first priority. So that rule is added again, while a copy stands in for it.
    static func commands(from installed: [PolicyRule], to wanted: [PolicyRule], hosts: [String]) -> [String] {
        let local = PolicyRule(0, "from all lookup local proto kernel")
        let copy = PolicyRule(1, local.text)
        let isOurs = { (rule: PolicyRule) in
            rule.text.hasSuffix(owned) && hosts.contains { rule.text.contains(" to \($0) ") }
        }
        let ours = installed.filter(isOurs)
        let kept = Set(wanted)
        if installed.prefix(while: { $0 != local }).filter(kept.contains) == wanted {
            return ours.reversed().filter { !kept.contains($0) }.map(\.deletion)
        }
        let commands = ours.reversed().map(\.deletion) + wanted.map(\.addition)
        guard !wanted.isEmpty, installed.contains(local) else { return commands }
        return commands + (installed.contains(copy) ? [] : [copy.addition]) + [
            local.deletion, local.addition, copy.deletion,
        ]
    }
}
