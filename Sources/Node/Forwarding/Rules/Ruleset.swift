// Ruleset: the nftables tables that translate the flows of kernel frontends, as text for `nft`. Pure.
//
//   netdev nat_…   marks the frontends' and their servers' packets, which the gate then passes only on the VIP's owner
//   inet nat_…     translates new flows, marks them for `ForwardingRoutes`, and guards the ports against packets that conntrack doesn't know
//   inet keep_…    keeps NAT, the marks and the guards in effect while `nft flush ruleset` has removed the other two
//
// Sets and chains that change with servers are replaced individually, and lists and bans are changed element by element.
// Replacing rules never affects open flows.

import NodeFence
import Proxy

struct Ruleset: Equatable {
    /// The state of this machine that the rules depend on.
    struct Machine {
        /// The interface through which each server's host is reached, with its next hop. Missing: it can't be reached.
        var hops: [SocketAddress: Hop] = [:]
        /// The interfaces on which Triad has enabled forwarding.
        var opened: Set<ForwardingSwitch.Interface> = []
        /// The kernel's index of each VIP's interface. A recreated interface needs a new hook.
        var indices: [Int32] = []
        /// Servers that have left the plan and still have flows.
        var lingering: Set<ForwardingPlan.Port> = []
        var bans = AddressSet.empty
        /// Unknown connections are dropped instead of reset, because their copies may still arrive.
        var awaitsFlows = true
    }

    struct Hop: Equatable {
        let interface: String
        let neighbour: SocketAddress
    }

    /// One transaction.
    enum Step {
        case script(String)
        case elements(ElementBatch.Change, ArraySlice<Network>, set: String)
    }

    private enum Content: Equatable {
        case rules([String])
        case elements([String])
    }

    private typealias BaseChain = (name: String, hook: String, rules: [String])

    /// A set or a chain.
    private struct Part: Equatable {
        var family = "inet"
        let name: String
        /// The type of a set, or the hook of a base chain.
        var declaration = ""
        let content: Content
    }

    /// A transaction delays the opening of the gate. This many networks take about a millisecond.
    private static let networksPerStep = 1_000

    private let name: String
    private let indices: [Int32]
    /// In the order in which they must be declared.
    private var parts: [Part] = []
    private var sets: [NetworkSet] = []
    /// The names of the address lists.
    private let lists: [String]
    /// The command for the `nft` that owns the table `keep_…`.
    private(set) var keepCommand = ""

    /// Doesn't start with `triad_`: the fence would take such a table for the gate of another node.
    static func name(gate: String) -> String { "nat_\(gate)" }

    static func removal(gate: String) -> String {
        ["netdev", "inet"].map { "add table \($0) \(name(gate: gate))\ndelete table \($0) \(name(gate: gate))\n" }
            .joined()
    }

    init(_ plan: ForwardingPlan, on machine: Machine, gate: String) {
        (name, indices) = (Self.name(gate: gate), machine.indices)
        lists = Set(plan.lists.map(\.name)).sorted()
        let families = [false, true].filter { isIPv6 in plan.services.contains { $0.port.address.isIPv6 == isIPv6 } }
        let matches = families.map { addSets(plan, machine, Family(isIPv6: $0)) }
        let (ours, atVIPs) = (matches.flatMap(\.ours), matches.map(\.atVIPs))
        parts.append(
            Part(
                family: "netdev", name: "in",
                declaration: "type filter hook ingress devices = { \(Self.devices(of: plan)) } priority -30;",
                content: .rules(ours.map { "\($0) meta mark set meta mark | \(GateTable.kernelMark)" })))
        // The gate clears the mark, so a packet that still has it was seen by no gate.
        addChain(
            "ungated", hook: "filter hook prerouting priority -300",
            atVIPs.map { "meta mark & \(GateTable.kernelMark) != 0 \($0) drop" })
        addTranslation(plan, machine)
        let unknown = machine.awaitsFlows ? ["meta l4proto tcp drop"] : ["meta l4proto tcp reject with tcp reset"]
        addChain(
            "guard",
            ["ct state invalid drop", "ct state != new return", "tcp flags & (syn | ack) == syn reject with tcp reset"]
                + unknown + [machine.awaitsFlows ? "drop" : "reject"])
        addReturnGuards(plan)
        addChain("in", hook: "filter hook input priority -5", ours.map { "\($0) jump guard" })
        let others = machine.opened.sorted { $0.text < $1.text }.map {
            "meta nfproto \($0.isIPv6 ? "ipv6" : "ipv4") iifname \"\($0.name)\" drop"
        }
        addChain("others", hook: "filter hook forward priority -5", ["ct status dnat accept"] + others)
        addChain(
            "selected", hook: "filter hook postrouting priority 90",
            plan.services.compactMap { Self.selectionRule($0, plan) })
        let marks = Self.markChains(plan, machine, gate: gate)
        for chain in marks { addChain(chain.name, hook: chain.hook, chain.rules) }
        keepCommand = Self.keepCommand(plan, others: others, marks: marks, table: "inet keep_\(gate)")
    }

    /// The steps that turn the installed tables into these.
    func steps(replacing installed: Ruleset?) -> [Step] {
        let outline = { (ruleset: Ruleset) in
            ruleset.parts.map { [$0.family, $0.name, $0.declaration] } + [ruleset.sets.map(\.name), ruleset.lists]
        }
        guard let installed, outline(installed) == outline(self), installed.indices == indices else { return rebuild }
        let script = zip(parts, installed.parts).filter { $0 != $1 }.map {
            "flush \(reference($0.0))\n" + filling($0.0)
        }
        let changed = zip(sets, installed.sets).filter { $0 != $1 }
        // An address that is in both the old and the new list matches at all times.
        return changed.flatMap { Self.steps(.add, $0.networks(notIn: $1)[...], $0) }
            + (script.isEmpty ? [] : [.script(script.joined())])
            + changed.flatMap { Self.steps(.delete, $1.networks(notIn: $0)[...], $0) }
    }

    /// If the networks don't fit into the first transaction, new flows are dropped until they are loaded, and clients retransmit.
    private var rebuild: [Step] {
        var script = ["netdev", "inet"].map {
            "add table \($0) \(name)\ndelete table \($0) \(name)\nadd table \($0) \(name)\n"
        }
        var (rest, room) = ([Step](), Self.networksPerStep)
        for set in sets {
            let all = set.networks(notIn: nil)
            let first = all.prefix(room)
            let part = Part(
                name: set.name, declaration: set.declaration, content: .elements(first.map(NetworkSet.element)))
            script += [declaration(part), filling(part)]
            rest += Self.steps(.add, all[first.endIndex...], set)
            room -= first.count
        }
        script += parts.map(declaration) + parts.map(filling)
        guard !rest.isEmpty else { return [.script(script.joined())] }
        return [.script(script.joined() + "add rule inet \(name) loading drop\n")] + rest
            + [.script("flush chain inet \(name) loading\n")]
    }

    private static func steps(_ change: ElementBatch.Change, _ networks: ArraySlice<Network>, _ set: NetworkSet)
        -> [Step]
    {
        stride(from: networks.startIndex, to: networks.endIndex, by: networksPerStep).map {
            .elements(change, networks[$0...].prefix(networksPerStep), set: set.name)
        }
    }

    private func reference(_ part: Part) -> String {
        if case .rules = part.content {
            "chain \(part.family) \(name) \(part.name)"
        } else {
            "set \(part.family) \(name) \(part.name)"
        }
    }

    private func declaration(_ part: Part) -> String {
        "add \(reference(part))\(part.declaration.isEmpty ? "" : " { \(part.declaration) }")\n"
    }

    private func filling(_ part: Part) -> String {
        switch part.content {
        case .rules(let rules): rules.map { "add rule \(part.family) \(name) \(part.name) \($0)\n" }.joined()
        case .elements([]): ""
        // `ElementBatch` says why this isn't `add element`.
        case .elements(let all):
            "add \(reference(part)) { \(part.declaration) elements = { \(all.joined(separator: ", ")) }; }\n"
        }
    }

    // MARK: Building

    private struct Family {
        let isIPv6: Bool

        init(isIPv6: Bool) { self.isIPv6 = isIPv6 }
        init(of service: ForwardingPlan.Service) { isIPv6 = service.port.address.isIPv6 }

        var ip: String { isIPv6 ? "ip6" : "ip" }
        var type: String { isIPv6 ? "ipv6_addr" : "ipv4_addr" }
        var suffix: String { isIPv6 ? "6" : "4" }
    }

    private static func devices(of plan: ForwardingPlan) -> String {
        Set(plan.vips.map(\.interface)).sorted().map { "\"\($0)\"" }.joined(separator: ", ")
    }

    private static func element(_ port: ForwardingPlan.Port) -> String {
        "\(port.address.host) . \(port.transport) . \(port.address.port)"
    }

    private mutating func addChain(_ name: String, hook: String? = nil, _ rules: [String]) {
        guard !parts.contains(where: { $0.name == name && $0.family == "inet" }) else { return }
        parts.append(Part(name: name, declaration: hook.map { "type \($0);" } ?? "", content: .rules(rules)))
    }

    /// Returns the rules that apply the verdict to clients in the networks.
    private mutating func addLookup(_ networks: AddressSet, named name: String, _ family: Family, _ verdict: String)
        -> [String]
    {
        let set = NetworkSet(name: name + "_ipv" + family.suffix, networks: networks, isIPv6: family.isIPv6)
        if !sets.contains(where: { $0.name == set.name }) { sets.append(set) }
        return set.conditions.map { "\($0) \(verdict)" }
    }

    /// Returns the conditions for packets of clients and of servers, and the one for all packets to the VIPs.
    private mutating func addSets(_ plan: ForwardingPlan, _ machine: Machine, _ family: Family) -> (
        ours: [String], atVIPs: String
    ) {
        let services = plan.services.filter { $0.port.address.isIPv6 == family.isIPv6 }
        let servers = services.flatMap { service in
            plan.servers(of: service).map { ForwardingPlan.Port(address: $0.address, isUDP: service.port.isUDP) }
        }
        let sets = [
            ("ports", Set(services.map(\.port))),
            ("servers", machine.lingering.filter { $0.address.isIPv6 == family.isIPv6 }.union(servers)),
        ]
        for table in ["netdev", "inet"] {
            parts += sets.map { name, ports in
                Part(
                    family: table, name: name + family.suffix,
                    declaration: "type \(family.type) . inet_proto . inet_service;",
                    content: .elements(ports.map(Self.element).sorted()))
            }
        }
        let (ip, hosts) = (family.ip, plan.vips.filter { $0.address.isIPv6 == family.isIPv6 }.map(\.address.host))
        let atVIPs = "\(ip) daddr { \(hosts.joined(separator: ", ")) }"
        let fromServers = "\(atVIPs) \(ip) saddr . meta l4proto . th sport @servers\(family.suffix)"
        return (["\(ip) daddr . meta l4proto . th dport @ports\(family.suffix)", fromServers], atVIPs)
    }

    /// A flow that isn't translated reaches the chain `guard`, which refuses it.
    private mutating func addTranslation(_ plan: ForwardingPlan, _ machine: Machine) {
        var (entries, sources) = ([String](), [String]())
        addChain("loading", [])
        for (number, service) in plan.services.enumerated() {
            let (family, port) = (Family(of: service), service.port)
            addChain("banned\(family.suffix)", addLookup(machine.bans, named: "bans", family, "accept"))
            var rules = [
                "jump loading", "jump banned\(family.suffix)",
                "ct event set new, destroy, reply, assured\(port.isUDP ? "" : ", protoinfo")",
            ]
            for (index, rule) in service.rules.enumerated() {
                let verdict = addPool(rule.backend, for: service, plan, machine)
                if let text = addRule(rule, verdict, chain: "service\(number)_rule\(index)", family) {
                    rules.append(text)
                }
            }
            addChain("service\(number)", rules + [addPool(service.backend, for: service, plan, machine)])
            // Only a SYN says which side is the client. A standby must not translate what it sends to the owner.
            entries.append(
                "\(family.ip) daddr \(port.address.host) \(port.transport) dport \(port.address.port) "
                    + (port.isUDP ? "" : "tcp flags & (syn | ack | rst) == syn ")
                    + "fib daddr type local goto service\(number)")
            sources += sourceRules(of: service, plan, machine)
        }
        // A former owner has the VIP too, but routes the packets of its programs and its containers to the owner.
        let routed = "iifname != { \(Self.devices(of: plan)) } fib daddr oif exists return"
        // Before the NAT rules of other programs, such as Docker's published ports.
        addChain("clients", hook: "nat hook prerouting priority -105", [routed] + entries)
        addChain("local_clients", hook: "nat hook output priority -105", entries.map { "oif \"lo\" \($0)" })
        addChain("sources", hook: "nat hook postrouting priority 95", sources)
    }

    /// Returns the rule for the frontend's chain; nil if it can't match. Its lists are looked up in a chain with this name.
    private mutating func addRule(_ rule: ConnectionRule, _ verdict: String, chain: String, _ family: Family) -> String?
    {
        let literal = { (all: [Network]) in Self.literal(all.filter { $0.address.isIPv6 == family.isIPv6 }) }
        let (from, notFrom) = (literal(rule.from), literal(rule.notFrom))
        if from.isEmpty, !rule.from.isEmpty { return nil }
        let conditions =
            (from.isEmpty ? "" : "\(family.ip) saddr \(from) ")
            + (notFrom.isEmpty ? "" : "\(family.ip) saddr != \(notFrom) ")
        if rule.fromLists.isEmpty, rule.notFromLists.isEmpty { return conditions + verdict }
        let lookups = (rule.notFromLists.map { ($0, "return") } + rule.fromLists.map { ($0, verdict) }).flatMap {
            addLookup($0.set, named: "list\(lists.firstIndex(of: $0.name) ?? 0)", family, $1)
        }
        addChain(chain, lookups + (rule.fromLists.isEmpty ? [verdict] : []))
        return conditions + "jump \(chain)"
    }

    /// An anonymous set; empty text for no networks. nft refuses networks that overlap.
    private static func literal(_ networks: [Network]) -> String {
        let outer = Set(networks).filter { inner in
            !networks.contains { $0.prefix < inner.prefix && $0.contains(inner.address) }
        }
        return outer.isEmpty ? "" : "{ \(outer.map(\.shortText).sorted().joined(separator: ", ")) }"
    }

    /// Returns the verdict that sends a flow to the backend, or refuses it if that is nil.
    private mutating func addPool(
        _ backend: Int?, for service: ForwardingPlan.Service, _ plan: ForwardingPlan, _ machine: Machine
    ) -> String {
        guard let backend, let pool = plan.pools[backend] else { return "accept" }
        let (family, transport) = (Family(of: service), service.port.transport)
        let name = "backend\(backend)_\(transport)\(family.suffix)"
        guard !parts.contains(where: { $0.name == name }) else { return "goto \(name)" }
        let servers = pool.candidates { $0.address.isIPv6 == family.isIPv6 && machine.hops[$0.address.at(0)] != nil }
        let target = servers.isEmpty ? nil : Distribution.expression(servers, by: pool.balance, ip: family.ip)
        addChain(name, [target.map { "meta l4proto \(transport) dnat \(family.ip) to \($0)" } ?? "accept"])
        return "goto \(name)"
    }

    /// Servers must reply to an address that moves with the flows. A server on another network gets the VIP that is there.
    private func sourceRules(of service: ForwardingPlan.Service, _ plan: ForwardingPlan, _ machine: Machine) -> [String]
    {
        let (ip, own) = (Family(of: service).ip, service.port.address.at(0))
        let bySource = Dictionary(grouping: Set(plan.servers(of: service).map { $0.address.at(0) })) { host in
            machine.hops[host].flatMap { Self.source(for: $0, preferring: own, among: plan.vips) } ?? own
        }
        func rule(_ condition: String, _ source: SocketAddress) -> String {
            "\(Self.flows(of: service)) \(condition)snat \(ip) to \(source.at(1024))-65535"
        }
        let others = bySource.filter { $0.key != own }.map { source, hosts in
            rule("\(ip) daddr { \(hosts.map(\.host).sorted().joined(separator: ", ")) } ", source)
        }
        return (service.keepsSource ? [Self.keepingRule(of: service, plan)] : []) + others.sorted() + [rule("", own)]
    }

    /// Binds a flow to its client's address, so that no other program masquerades it. The exceptions are those of
    /// `ForwardingPlan.needsVIPAsSource`.
    private static func keepingRule(of service: ForwardingPlan.Service, _ plan: ForwardingPlan) -> String {
        let ip = Family(of: service).ip
        let nodes = plan.members.filter { $0.isIPv6 == service.port.address.isIPv6 }.map(\.host)
        let loops = plan.servers(of: service).map { "\($0.address.host) . \($0.address.host)" }
        let exceptions = [("\(ip) saddr", nodes), ("\(ip) saddr . \(ip) daddr", loops)].filter { !$1.isEmpty }.map {
            "\($0) != { \(Set($1).sorted().joined(separator: ", ")) } "
        }
        return "\(flows(of: service)) \(exceptions.joined())snat \(ip) to \(ip) saddr"
    }

    /// Replies that are addressed to a client never reach the chain `in`. A tickle or a probe in another's name must make no
    /// entry, or the answer would count as part of a known flow.
    private mutating func addReturnGuards(_ plan: ForwardingPlan) {
        guard plan.services.contains(where: { $0.keepsSource && !$0.port.isUDP }) else { return }
        var replies: [String] = []
        var foreign: [String] = []
        for isIPv6 in [false, true] {
            let addresses = plan.serversKeepingSource.map(\.address).filter { $0.isIPv6 == isIPv6 }
            if addresses.isEmpty { continue }
            let ip = Family(isIPv6: isIPv6).ip
            let servers = "{ \(Set(addresses.map { "\($0.host) . \($0.port)" }).sorted().joined(separator: ", ")) }"
            let unknown = "ct state new, invalid \(ip) saddr . tcp sport \(servers)"
            replies += [
                "\(unknown) \(ip) daddr \(ReturnProbe.source(isIPv6: isIPv6).host) reject with tcp reset",
                "\(unknown) tcp flags & (syn | ack) != syn fib daddr type != local jump guard",
            ]
            foreign.append("\(ip) daddr . tcp dport \(servers) fib saddr type != local notrack")
        }
        addChain("replies", hook: "filter hook prerouting priority -110", replies)
        addChain("foreign", hook: "filter hook output priority -300", foreign)
    }

    private static func flows(of service: ForwardingPlan.Service) -> String {
        "ct status dnat ct original \(Family(of: service).ip) daddr \(service.port.address.host) "
            + "meta l4proto \(service.port.transport) ct original proto-dst \(service.port.address.port)"
    }

    /// Keeps all packets from the servers that `single` has excluded. It takes effect together with the new selection, whereas
    /// ending their flows takes time.
    private static func selectionRule(_ service: ForwardingPlan.Service, _ plan: ForwardingPlan) -> String? {
        guard plan.isExclusive(service) else { return nil }
        let pools = service.backends.compactMap { plan.pools[$0] }.filter { !$0.isExclusive || plan.hasSessionLease }
        let allowed = pools.flatMap(\.servers).filter { server in
            let endsFlows = service.port.isUDP ? server.endsUDP : server.endsTCP
            return !endsFlows && server.address.isIPv6 == service.port.address.isIPv6
        }
        let list = Set(allowed.map { "\($0.address.host) . \($0.address.port)" }).sorted().joined(separator: ", ")
        let condition = list.isEmpty ? "" : "\(Family(of: service).ip) daddr . th dport != { \(list) } "
        return "ct direction original \(flows(of: service)) \(condition)drop"
    }

    /// The marks exist only during routing. A packet that another program has marked keeps that program's routes. A client's packet
    /// has its VIP's mark for the reverse path filter, unless those routes could keep it from a server behind another router.
    private static func markChains(_ plan: ForwardingPlan, _ machine: Machine, gate: String) -> [BaseChain] {
        let bit = GateTable.kernelMark
        let ours = Dictionary(grouping: plan.vips.map(\.address), by: \.isIPv6).map { isIPv6, vips in
            "ct status dnat ct original \(Family(isIPv6: isIPv6).ip) daddr { \(vips.map(\.host).joined(separator: ", ")) }"
        }.sorted()
        let routed = ForwardingRoutes.marks(of: plan.vips, gate: gate)
        let replies = routed.map { vip, mark in
            let far = machine.hops.filter { host, hop in
                !host.isIPv6 && hop.neighbour != host && hop.interface != vip.interface
            }.keys.map(\.host).sorted()
            let servers = far.isEmpty ? "" : "ip daddr != { \(far.joined(separator: ", ")) } "
            return "meta mark \(bit) ct original ip daddr \(vip.address.host) \(servers)meta mark set \(mark)"
        }
        return [
            (
                "marks", "filter hook prerouting priority 300",
                ours.map { "\($0) meta mark set meta mark | \(bit)" } + replies
            ),
            (
                "routed", "filter hook forward priority -310",
                routed.map { "meta mark \($1) meta mark set 0" }
                    + ours.map { "\($0) meta mark set meta mark & \(~bit)" }
            ),
        ]
    }

    /// nil if the hop's interface has no VIP.
    static func source(for hop: Hop, preferring own: SocketAddress, among vips: [FenceAddress]) -> SocketAddress? {
        let near = vips.filter { $0.interface == hop.interface && $0.address.isIPv6 == own.isIPv6 }
        let inSubnet = near.filter { Network($0.address, prefix: $0.prefix).contains(hop.neighbour) }
        let best = (inSubnet.isEmpty ? near : inSubnet).map(\.address)
        return best.contains(own) ? own : best.first
    }

    /// The table belongs to its `nft` (`flags owner`), so no other program can remove it. It can't replace the other tables,
    /// because it disappears when the node is killed, a moment before the gate closes, and the kernel would reset flows.
    private static func keepCommand(_ plan: ForwardingPlan, others: [String], marks: [BaseChain], table: String)
        -> String
    {
        let guards = plan.services.map { service in
            "\(Family(of: service).ip) daddr \(service.port.address.host) \(service.port.transport) "
                + "dport \(service.port.address.port) ct state new, invalid drop"
        }
        let chains: [BaseChain] = [
            ("clients", "nat hook prerouting priority -104", []), ("in", "filter hook input priority -4", guards),
            ("others", "filter hook forward priority -4", ["ct status dnat accept"] + others),
        ]
        let commands = (chains + marks).flatMap { chain in
            ["add chain \(table) \(chain.name) { type \(chain.hook); }"]
                + chain.rules.map { "add rule \(table) \(chain.name) \($0)" }
        }
        return (["add table \(table) { flags owner; }", "flush table \(table)"] + commands).joined(separator: "; ")
    }
}
