// FenceMessages: the messages between the main process and the fence, and their encoding.
//
// The two processes share one SOCK_SEQPACKET pair, so each message is one packet: a kind byte, then fields in Gossip's
// ByteCoding. Both run the same binary, so there is no version. A malformed packet would be a bug, but is still
// rejected. The cluster's keys reach the fence only this way, never in arguments or the environment.

package import Gossip
package import ProxySystem

/// A route on a VIP's interface that exists while the VIP does.
package struct FenceRoute: Sendable, Equatable, Hashable {
    /// The destination network. A prefix of 0 is the default route.
    var network: SocketAddress
    var prefix: Int
    /// The router; nil: the network is on the link.
    var via: SocketAddress?
    var metric: Int?

    package init(network: SocketAddress, prefix: Int, via: SocketAddress? = nil, metric: Int? = nil) {
        (self.network, self.prefix, self.via) = (network, prefix, via)
        self.metric = metric
    }
}

/// A VIP with its interface and routes.
package struct FenceAddress: Sendable, Equatable, Hashable {
    /// The port is 0.
    package let address: SocketAddress
    package let prefix: Int
    package let interface: String
    package let routes: [FenceRoute]
    /// The owner marks the VIP for a routing daemon (Markers).
    let isRouted: Bool

    /// - Parameter prefix: the configured prefix length. The kernel gets `kernelPrefix` instead.
    package init(
        address: SocketAddress, prefix: Int, interface: String, routes: [FenceRoute] = [], isRouted: Bool = false
    ) {
        self.address = address.at(0)
        self.prefix = prefix
        self.interface = interface
        self.routes = routes
        self.isRouted = isRouted
    }

    /// `10.0.0.100/32`, as in the configuration and the status.
    var text: String { "\(address.host)/\(prefix)" }
    /// The prefix length of a host address; see FenceLines.
    var kernelPrefix: Int { address.isIPv6 ? 128 : 32 }
    var kernelText: String { "\(address.host)/\(kernelPrefix)" }
}

/// A router on a VIP's link.
package struct FenceRouter: Sendable, Equatable {
    let address: SocketAddress
    let interface: String
    /// This machine's address on that link. The fence replaces a VIP with the link-local address.
    let source: SocketAddress

    package init(address: SocketAddress, interface: String, source: SocketAddress) {
        self.address = address
        self.interface = interface
        self.source = source
    }
}

/// The ports on which the main process accepts TCP connections at one VIP.
package struct FencePorts: Sendable, Equatable {
    /// The unspecified address stands for all VIPs of its family.
    let host: SocketAddress
    let ports: [UInt16]

    package init(host: SocketAddress, ports: [UInt16]) {
        self.host = host
        self.ports = ports
    }
}

/// Whether the fence uses the gate, the nftables rules that expire with the lease (GateTable).
package enum GateUse: UInt8, Sendable {
    case never = 1
    /// Use the gate if `nft` works. Decided once per run of the fence.
    case ifUsable
    /// Hold no VIP without the gate.
    case required
}

/// The settings that a fence gets in its first message.
package struct FenceSettings: Sendable, Equatable {
    var vips: [FenceAddress]
    /// The members' gossip addresses by index, including this node's.
    var members: [SocketAddress]
    var me: MemberID
    /// The names that identify members in datagrams.
    package var naming: Naming
    var boot: UInt64
    /// The gossip keys for Envelope. May be empty only in a single-node cluster.
    var keys: [[UInt8]]
    var gate: GateUse
    /// The name of the gate's nftables table: stable across restarts, and unique on this machine.
    var gateTable: String
    /// The maximum delay between writing a command that opens the gate and its execution. After that, the kernel kills
    /// every process that could still execute it. A delayed command keeps the gate open past the lease by its delay.
    var lineGrace: Duration
    /// The usual length of a hold. The gate has rules that renew it for up to this long (GateRenewal).
    package var lease = Duration.zero
    /// nil unless the fence must report what it receives on the VIPs' links.
    var routers: [FenceRouter]?
    package var ports: [FencePorts] = []

    package init(
        vips: [FenceAddress], members: [SocketAddress], me: MemberID, naming: Naming, boot: UInt64,
        keys: [[UInt8]], gate: GateUse, gateTable: String, lineGrace: Duration
    ) {
        self.vips = vips
        self.members = members
        self.me = me
        self.naming = naming
        self.boot = boot
        self.keys = keys
        self.gate = gate
        self.gateTable = gateTable
        self.lineGrace = lineGrace
    }
}

/// Main process to fence.
enum FenceCommand: Sendable, Equatable {
    /// The first message, sent once. The fence removes what an earlier run left, and replies with `ready`.
    case hello(FenceSettings)
    /// The members' boot IDs by index (0 if unknown), as returned by `Envelope.knownBoots`.
    case peers(boots: [UInt64])
    /// The membership, a member's address or the keys changed.
    case reconfigured(members: [SocketAddress], naming: Naming, keys: [[UInt8]])
    /// The configured VIPs or their interfaces changed. Unchanged VIPs are held without interruption.
    /// - Parameter new: indices of the VIPs that the cluster has never owned; see `probeConflicts`.
    case vips([FenceAddress], new: [Int])
    /// Own the VIPs until this instant. A later one extends, an earlier one shortens; one in the past does nothing.
    /// - Parameter release: the payload that tells the peers, in a signed datagram, that `term`'s lease is released;
    ///   sent by the fence when the main process is gone. Empty: nothing is sent.
    ///   - order: the sequence number of this hold or drop, which reports refer to.
    case hold(until: Instant, term: UInt64, order: UInt64, release: [UInt8])
    /// Release the VIPs now.
    case drop(order: UInt64)
    /// Release the VIPs and exit. The main process notifies the peers, so the fence doesn't.
    case bye
    /// For a planned move: stop answering ARP and neighbour solicitations and reply with `dropped`, but keep the
    /// address and accept its packets until `drop`, `hold` or exit. Without a gate this equals `drop`.
    case yield(order: UInt64)
    /// Indices of VIPs that the cluster has never owned. The fence probes for each before adding it, and doesn't add
    /// one that another machine uses.
    case probeConflicts([Int])
    /// Forward TCP packets for a VIP along this route unless their connection started here; nil stops forwarding. A
    /// closed gate doesn't open until such packets are forwarded, or dropped to await retransmission.
    case forward(to: FlowRoute?)
    /// Sets which clients' new connections go to the canary node, replacing the previous order. Diverting stops
    /// at `until`.
    case split(SplitOrder, until: Instant)
    /// Replaces `FenceSettings.routers`.
    case routers([FenceRouter]?)
    case link(LinkOrder)
    /// Replaces `FenceSettings.ports`.
    case ports([FencePorts])
}

/// Why the fence released the VIPs.
package enum FenceDropCause: UInt8, Sendable {
    /// The main process ordered it.
    case commanded = 1
    /// The last hold expired: the main process was late, or has lost its lease.
    case expired = 2
}

/// Fence to main process.
package enum FenceAnswer: Sendable, Equatable {
    /// Whether the gate is usable, and if not, why. Sent before `ready`, unless the gate is disabled.
    case gate(isUsable: Bool, reason: String)
    /// The fence is running, and no VIP is on this machine.
    case ready
    /// The kernel has confirmed every VIP, and the open gate if there is one.
    case held(term: UInt64)
    /// The kernel has confirmed that this machine answers for no VIP: the addresses are gone, or the gate is closed.
    /// `term` is the term that was held. No hold numbered up to `order` has any further effect.
    case dropped(order: UInt64, term: UInt64, cause: FenceDropCause)
    /// The fence removed a VIP that shouldn't be here, left by an earlier run or added manually.
    case swept(String)
    /// The fence re-added a VIP that another program removed.
    case restored(String)
    /// A local condition keeps clients from the VIP or wastes resources. Repeated every ten seconds while it lasts.
    case hindered(String)
    /// This node can't own the VIP. Sent once per reason.
    case failed(String)
    /// The failure reported by `failed` is over.
    case recovered
    /// A problem that affects speed, but not safety.
    case warning(String)
    /// Another machine uses the address of a VIP that is held here. Repeated while the conflict lasts.
    case contested(String)
    /// Generated by FenceLink: the fence exited and is being restarted.
    case died(String)
    case split(SplitReport)
    case link(LinkReport)
}

extension FenceCommand {
    static let bytesMax = 64 << 10

    func encoded() -> [UInt8] {
        var writer = ByteWriter()
        switch self {
        case .hello(let settings):
            writer.byte(1)
            writer.settings(settings)
        case .peers(let boots):
            writer.byte(2)
            writer.list(boots) { $0.fixed64($1) }
        case .reconfigured(let members, let naming, let keys):
            writer.byte(8)
            writer.list(members) { $0.address($1) }
            writer.naming(naming)
            writer.list(keys) { $0.block($1) }
        case .vips(let vips, let new):
            writer.byte(10)
            writer.list(vips) { $0.vip($1) }
            writer.list(new) { $0.varint($1) }
        case .hold(let until, let term, let order, let release):
            writer.byte(3)
            writer.fixed64(until.nanoseconds)
            writer.varint(term)
            writer.varint(order)
            writer.block(release)
        case .drop(let order):
            writer.byte(4)
            writer.varint(order)
        case .bye: writer.byte(5)
        case .yield(let order):
            writer.byte(6)
            writer.varint(order)
        case .probeConflicts(let vips):
            writer.byte(9)
            writer.list(vips) { $0.varint($1) }
        case .forward(let route):
            writer.byte(7)
            writer.flowRoute(route)
        case .split(let order, let until):
            writer.byte(11)
            writer.splitOrder(order)
            writer.fixed64(until.nanoseconds)
        case .routers(let routers):
            writer.byte(12)
            writer.routers(routers)
        case .link(.probe(let probe)):
            writer.byte(13)
            writer.varint(probe.number)
            writer.flag(probe.resolvesRouters)
            writer.flag(probe.isTest)
        case .link(.announceOnePerLink): writer.byte(14)
        case .link(.announceAll): writer.byte(15)
        case .ports(let ports):
            writer.byte(16)
            writer.ports(ports)
        }
        return writer.bytes
    }

    /// Returns nil for a malformed command.
    static func decoded(_ bytes: [UInt8]) -> FenceCommand? {
        var reader = ByteReader(bytes)
        let command: FenceCommand
        switch reader.byte() {
        case 1: command = .hello(reader.settings())
        case 2: command = .peers(boots: reader.list(limit: Limits.memberSlotsMax) { $0.fixed64() })
        case 3:
            command = .hold(
                until: Instant(nanoseconds: reader.fixed64()), term: reader.varint(), order: reader.varint(),
                release: reader.block(limit: Envelope.payloadBytesMax))
        case 4: command = .drop(order: reader.varint())
        case 5: command = .bye
        case 6: command = .yield(order: reader.varint())
        case 7: command = .forward(to: reader.flowRoute())
        case 8: command = .reconfigured(members: reader.members(), naming: reader.naming(), keys: reader.keys())
        case 9: command = .probeConflicts(reader.vipIndices())
        case 10: command = .vips(reader.vips(), new: reader.vipIndices())
        case 11: command = .split(reader.splitOrder(), until: Instant(nanoseconds: reader.fixed64()))
        case 12: command = .routers(reader.routers())
        case 13:
            let probe = LinkOrder.Probe(number: reader.varint(), resolvesRouters: reader.flag(), isTest: reader.flag())
            command = .link(.probe(probe))
        case 14: command = .link(.announceOnePerLink)
        case 15: command = .link(.announceAll)
        case 16: command = .ports(reader.ports())
        default: return nil
        }
        return reader.finished ? command : nil
    }
}

extension ByteWriter {
    fileprivate mutating func settings(_ settings: FenceSettings) {
        list(settings.vips) { $0.vip($1) }
        list(settings.members) { $0.address($1) }
        varint(settings.me.index)
        naming(settings.naming)
        fixed64(settings.boot)
        list(settings.keys) { $0.block($1) }
        byte(settings.gate.rawValue)
        string(settings.gateTable)
        span(settings.lineGrace)
        span(settings.lease)
        routers(settings.routers)
        ports(settings.ports)
    }

    fileprivate mutating func routers(_ routers: [FenceRouter]?) {
        flag(routers != nil)
        guard let routers else { return }
        list(routers) { writer, router in
            writer.address(router.address)
            writer.string(router.interface)
            writer.address(router.source)
        }
    }

    fileprivate mutating func ports(_ groups: [FencePorts]) {
        list(groups) { writer, group in
            writer.address(group.host)
            writer.list(group.ports) { $0.varint(UInt64(clamping: $1)) }
        }
    }

    fileprivate mutating func vip(_ vip: FenceAddress) {
        address(vip.address)
        varint(vip.prefix)
        string(vip.interface)
        flag(vip.isRouted)
        list(vip.routes) { writer, route in
            writer.address(route.network)
            writer.varint(route.prefix)
            writer.address(route.via)
            writer.varint(route.metric.map { $0 + 1 } ?? 0)
        }
    }

    fileprivate mutating func naming(_ naming: Naming) {
        string(naming.cluster)
        list(naming.members) { $0.string($1) }
    }

    fileprivate mutating func flowRoute(_ route: FlowRoute?) {
        member(route?.next)
        guard let route else { return }
        list(route.overrides) { writer, hop in
            writer.varint(hop.from.index)
            writer.member(hop.to)
        }
    }

    fileprivate mutating func splitOrder(_ order: SplitOrder) {
        list(order.targets) { $0.varint($1.index) }
        member(order.selection?.target)
        guard let selection = order.selection else { return }
        varint(selection.id)
        list(selection.ports) { $0.varint(UInt64(clamping: $1)) }
        varint(selection.clients)
        varint(UInt64(clamping: selection.seed))
    }

    fileprivate mutating func address(_ address: SocketAddress?) { string(address?.description ?? "") }
}

// An invalid value makes the reader fail, and a placeholder is returned.
extension ByteReader {
    fileprivate mutating func settings() -> FenceSettings {
        let (vips, members, me) = (vips(), members(), memberByIndex())
        let (naming, boot, keys) = (naming(), fixed64(), keys())
        let gate = GateUse(rawValue: byte())
        var settings = FenceSettings(
            vips: vips, members: members, me: me, naming: naming, boot: boot, keys: keys, gate: gate ?? .never,
            gateTable: string(limit: FenceLimits.gateTableBytesMax),
            lineGrace: .microseconds(count(limit: FenceLimits.lineGraceMicrosecondsMax)))
        settings.lease = .microseconds(count(limit: FenceLimits.leaseMicrosecondsMax))
        settings.routers = routers()
        settings.ports = ports()
        if gate == nil || !GateTable.isName(settings.gateTable) { fail() }
        // Envelope needs these to seal datagrams that peers accept.
        let others = members.count { $0 != .nowhere } - 1
        if me.index >= members.count || boot == 0 || keys.isEmpty && others != 0 { fail() }
        return settings
    }

    fileprivate mutating func routers() -> [FenceRouter]? {
        guard flag() else { return nil }
        return list(limit: FenceLimits.vipsMax) {
            FenceRouter(address: $0.address(), interface: $0.string(limit: Limits.nameBytesMax), source: $0.address())
        }
    }

    fileprivate mutating func ports() -> [FencePorts] {
        list(limit: FenceLimits.portGroupsMax) { reader in
            let host = reader.address()
            return FencePorts(
                host: host, ports: reader.list(limit: FenceLimits.portsMax) { UInt16(clamping: $0.varint()) })
        }
    }

    fileprivate mutating func vips() -> [FenceAddress] { list(limit: FenceLimits.vipsMax) { $0.vip() } }

    private mutating func vip() -> FenceAddress {
        let (address, prefix) = (address(), count(limit: 128))
        let (interface, isRouted) = (string(limit: Limits.nameBytesMax), flag())
        let routes = list(limit: FenceLimits.routesMax) { $0.route() }
        return FenceAddress(address: address, prefix: prefix, interface: interface, routes: routes, isRouted: isRouted)
    }

    private mutating func route() -> FenceRoute {
        let (network, prefix) = (address(), count(limit: 128))
        let (via, metric) = (string(limit: Limits.addressBytesMax), count(limit: 1 << 32))
        if !via.isEmpty, SocketAddress(via) == nil { fail() }
        return FenceRoute(
            network: network, prefix: prefix, via: SocketAddress(via), metric: metric == 0 ? nil : metric - 1)
    }

    fileprivate mutating func naming() -> Naming {
        let cluster = string(limit: Limits.nameBytesMax)
        let members = list(limit: Limits.memberSlotsMax) { $0.string(limit: Limits.nameBytesMax) }
        return Naming(cluster: cluster, members: members)
    }

    fileprivate mutating func flowRoute() -> FlowRoute? {
        guard let next = member() else { return nil }
        let hops = list(limit: Limits.memberSlotsMax) {
            FlowRoute.NextHopOverride(from: $0.memberByIndex(), to: $0.member())
        }
        return FlowRoute(next, overrides: hops)
    }

    fileprivate mutating func splitOrder() -> SplitOrder {
        let targets = list(limit: Limits.memberSlotsMax) { $0.memberByIndex() }
        guard let target = member() else { return SplitOrder(targets: targets) }
        let selection = SplitOrder.Selection(
            id: varint(), target: target,
            ports: list(limit: FenceLimits.splitPortsMax) { UInt16(clamping: $0.varint()) },
            clients: count(limit: 1 << 16), seed: UInt32(clamping: varint()))
        return SplitOrder(targets: targets, selection: selection)
    }

    fileprivate mutating func vipIndices() -> [Int] {
        list(limit: FenceLimits.vipsMax) { $0.count(limit: FenceLimits.vipsMax - 1) }
    }

    fileprivate mutating func keys() -> [[UInt8]] {
        list(limit: FenceLimits.keysMax) { $0.block(limit: FenceLimits.keyBytesMax) }
    }

    fileprivate mutating func members() -> [SocketAddress] { list(limit: Limits.memberSlotsMax) { $0.address() } }

    private mutating func memberByIndex() -> MemberID { MemberID(count(limit: Limits.memberSlotsMax)) }

    private mutating func address() -> SocketAddress {
        if let address = SocketAddress(string(limit: Limits.addressBytesMax)) { return address }
        fail()
        return .nowhere
    }
}

extension FenceAnswer {
    static let bytesMax = 1024

    func encoded() -> [UInt8] {
        var writer = ByteWriter()
        switch self {
        case .ready: writer.byte(1)
        case .held(let term):
            writer.byte(2)
            writer.varint(term)
        case .dropped(let order, let term, let cause):
            writer.byte(3)
            writer.varint(order)
            writer.varint(term)
            writer.byte(cause.rawValue)
        case .swept(let text): Self.write(4, text, &writer)
        case .restored(let text): Self.write(5, text, &writer)
        case .failed(let text): Self.write(6, text, &writer)
        case .recovered: writer.byte(7)
        case .warning(let text): Self.write(8, text, &writer)
        case .died(let text): Self.write(9, text, &writer)
        case .gate(true, _): Self.write(10, "", &writer)
        case .gate(false, let reason): Self.write(11, reason, &writer)
        case .contested(let text): Self.write(12, text, &writer)
        case .hindered(let text): Self.write(13, text, &writer)
        case .split(.lost(let reason)): Self.write(14, reason, &writer)
        case .split(.refused(let id, let reason)):
            Self.write(15, reason, &writer)
            writer.varint(id)
        case .split(.active(let id)):
            writer.byte(16)
            writer.varint(id)
        case .link(.claim): writer.byte(17)
        case .link(.allClaimed(let probe)):
            writer.byte(18)
            writer.varint(probe)
        case .link(.routersAnswered(let probe)):
            writer.byte(19)
            writer.varint(probe)
        }
        return writer.bytes
    }

    private static func write(_ kind: UInt8, _ text: String, _ writer: inout ByteWriter) {
        writer.byte(kind)
        var text = text
        while text.utf8.count > FenceLimits.textBytesMax { text.removeLast() }
        writer.string(text)
    }

    /// Returns nil for a malformed report.
    static func decoded(_ bytes: [UInt8]) -> FenceAnswer? {
        var reader = ByteReader(bytes)
        let kind = reader.byte()
        let answer: FenceAnswer
        switch kind {
        case 1: answer = .ready
        case 2: answer = .held(term: reader.varint())
        case 3:
            let order = reader.varint()
            let term = reader.varint()
            guard let cause = FenceDropCause(rawValue: reader.byte()) else { return nil }
            answer = .dropped(order: order, term: term, cause: cause)
        case 7: answer = .recovered
        case 16: answer = .split(.active(id: reader.varint()))
        case 17: answer = .link(.claim)
        case 18: answer = .link(.allClaimed(probe: reader.varint()))
        case 19: answer = .link(.routersAnswered(probe: reader.varint()))
        case 4...15:
            let text = reader.string(limit: FenceLimits.textBytesMax)
            switch kind {
            case 4: answer = .swept(text)
            case 5: answer = .restored(text)
            case 6: answer = .failed(text)
            case 8: answer = .warning(text)
            case 9: answer = .died(text)
            case 12: answer = .contested(text)
            case 13: answer = .hindered(text)
            case 14: answer = .split(.lost(reason: text))
            case 15: answer = .split(.refused(id: reader.varint(), reason: text))
            default: answer = .gate(isUsable: kind == 10, reason: text)
            }
        default: return nil
        }
        return reader.finished ? answer : nil
    }
}

/// Upper bounds for the fence's variable-size data.
package enum FenceLimits {
    package static let vipsMax = 64
    /// Per VIP.
    static let routesMax = 16
    package static let splitPortsMax = 4096
    /// One for each VIP, and one for each address family.
    static let portGroupsMax = 66
    static let portsMax = 4096
    static let keysMax = 16
    static let keyBytesMax = 64
    static let gateTableBytesMax = 64
    static let lineGraceMicrosecondsMax = 12_000_000
    static let leaseMicrosecondsMax = 60_000_000
    /// Maximum length of a report's text, in UTF-8 bytes.
    static let textBytesMax = 512
}
