// FenceMessages: what the main process and its fence say to each other, and the bytes that carry it.
//
// The two are joined by one SOCK_SEQPACKET pair, so each message is one packet: a kind byte and fields in the coding of
// Gossip's ByteCoding. Both ends are the same program, so there is no version and a packet that can't be read is a
// fault of ours; it is refused all the same. The cluster's keys travel here and nowhere else: never in arguments or
// the environment.

package import Gossip
package import Proxy

/// A route that is there while a VIP is, on its interface.
package struct FenceRoute: Sendable, Equatable, Hashable {
    /// Its first address, and the prefix: 0 for everywhere.
    var network: SocketAddress
    var prefix: Int
    /// The router; nil: the network is on the link.
    var via: SocketAddress?
    var metric: Int?
}

/// An address to own.
package struct FenceAddress: Sendable, Equatable, Hashable {
    /// Its port is 0.
    let address: SocketAddress
    let prefix: Int
    package let interface: String
    let routes: [FenceRoute]

    /// - Parameter prefix: as in the file; what the kernel gets is `kernelPrefix`.
    package init(address: SocketAddress, prefix: Int, interface: String, routes: [FenceRoute] = []) {
        self.address = SocketAddress(high: address.high, low: address.low, port: 0, isIPv6: address.isIPv6)
        self.prefix = prefix
        self.interface = interface
        self.routes = routes
    }

    /// `10.0.0.100/32`, as in the configuration and the status.
    var text: String { "\(address.host)/\(prefix)" }
    /// That of a single address; see FenceLines.
    var kernelPrefix: Int { address.isIPv6 ? 128 : 32 }
    var kernelText: String { "\(address.host)/\(kernelPrefix)" }
}

/// Whether the kernel's gate (GateTable) is to stand before the VIPs.
package enum GateUse: UInt8, Sendable {
    case never = 1
    /// Where `nft` works; decided once in a fence's life.
    case ifUsable
    /// Without it nothing is held.
    case required
}

/// What a fence has to know before anything else.
package struct FenceSettings: Sendable, Equatable {
    var vips: [FenceAddress]
    /// Where the members hear gossip, by index, our own included.
    var members: [SocketAddress]
    var me: MemberID
    var clusterTag: UInt64
    /// What members call each other by; nil: by their numbers.
    package var naming: Naming?
    var boot: UInt64
    /// As Envelope takes them; may be empty only for a member that is alone.
    var keys: [[UInt8]]
    var gate: GateUse
    /// The gate's table: the same in every life of this node, and nobody else's on this machine.
    var gateTable: String
    /// How long after it was written a line that opens the gate may take effect: the kernel kills what could still
    /// execute it by then. What is opened that late is open for that much longer than the lease.
    var lineGrace: Duration

    package init(
        vips: [FenceAddress], members: [SocketAddress], me: MemberID, clusterTag: UInt64, boot: UInt64,
        keys: [[UInt8]], gate: GateUse, gateTable: String, lineGrace: Duration
    ) {
        self.vips = vips
        self.members = members
        self.me = me
        self.clusterTag = clusterTag
        self.boot = boot
        self.keys = keys
        self.gate = gate
        self.gateTable = gateTable
        self.lineGrace = lineGrace
    }
}

/// Main process to fence.
enum FenceCommand: Sendable, Equatable {
    /// First, once: the fence then removes what an earlier life left and answers `ready`.
    case hello(FenceSettings)
    /// The members' boots by index, 0 for unknown, as `Envelope.knownBoots` gives them.
    case peers(boots: [UInt64])
    /// Members came, left or have moved, or the keys were changed.
    case reconfigured(members: [SocketAddress], naming: Naming? = nil, keys: [[UInt8]])
    /// The file has other VIPs, or has them elsewhere. Those that stay are kept all the while.
    /// - Parameter new: places of those that no node of the cluster has had yet; see `inquire`.
    case vips([FenceAddress], new: [Int])
    /// Own the VIPs until this instant. A later one extends, an earlier one shortens; one in the past does nothing.
    /// - Parameter release: the payload that tells the peers, in a signed datagram, that `term`'s lease is released;
    ///   sent by the fence when the main process is gone. Empty: nothing is sent.
    ///   - order: numbers the orders to hold or drop, so that a report tells which it knew of.
    case hold(until: Instant, term: UInt64, order: UInt64, release: [UInt8])
    /// Let go now.
    case drop(order: UInt64)
    /// Let go and end, without telling the peers (the main process does).
    case bye
    /// A planned move: answer ARP and neighbour solicitations no more, which ends with `dropped`, but keep the address
    /// and take what still comes for it, until a `drop`, a `hold` or the end. Without a gate the same as `drop`.
    case yield(order: UInt64)
    /// No node of the cluster has had these VIPs yet, by their places. The network is asked for them before one is taken, and
    /// what another machine has stays there.
    case inquire([Int])
    /// From now on TCP packets for a VIP that belong to no connection begun here go this way; nil: no more. A
    /// gate that is closed does not open before it is so, or before they wait for it.
    case forward(to: FlowRoute?)
    /// Replaces the traffic split of a canary. New connections are diverted until this instant.
    case split(SplitOrder, until: Instant)
}

/// Why a fence let go.
package enum FenceDropCause: UInt8, Sendable {
    /// It was told to.
    case commanded = 1
    /// The time of the last hold passed: the main process was late, or has lost its lease.
    case expired = 2
}

/// Fence to main process.
package enum FenceAnswer: Sendable, Equatable {
    /// Whether the gate stands, and why not; said once, before `ready`, unless the gate is never to be used.
    case gate(isUsable: Bool, reason: String)
    /// The fence stands, and no VIP is on this machine.
    case ready
    /// The kernel has confirmed every VIP, and the open gate if there is one.
    case held(term: UInt64)
    /// The kernel has confirmed that nothing here answers for a VIP any more (the addresses are gone, or the gate is
    /// closed); `term` is the one that held. Every order up to `order` is done with: no hold among them has an effect
    /// any more.
    case dropped(order: UInt64, term: UInt64, cause: FenceDropCause)
    /// A VIP that nobody here should have was found and removed: left by an earlier life, or put there by hand.
    case swept(String)
    /// A VIP that somebody else removed is back.
    case restored(String)
    /// Something keeps clients from the VIP, or costs this machine more than it should; said again every ten seconds for as
    /// long as it does.
    case hindered(String)
    /// The VIP can't be owned here; said once per reason.
    case failed(String)
    /// It can again.
    case recovered
    /// Something is not as it should be and costs speed, not safety.
    case warning(String)
    /// Another machine has the address of a VIP that is held here; said again for as long as it has.
    case contested(String)
    /// Said by FenceLink: the fence ended and another one is started.
    case died(String)
    case split(SplitReport)
}

extension FenceCommand {
    static let bytesMax = 32 << 10

    func encoded() -> [UInt8] {
        var writer = ByteWriter()
        switch self {
        case .hello(let settings):
            writer.byte(1)
            Self.write(settings.vips, to: &writer)
            Self.write(settings.members, to: &writer)
            writer.varint(settings.me.index)
            writer.fixed64(settings.clusterTag)
            Self.write(settings.naming, to: &writer)
            writer.fixed64(settings.boot)
            Self.write(settings.keys, to: &writer)
            writer.byte(settings.gate.rawValue)
            writer.string(settings.gateTable)
            writer.varint(UInt64(clamping: settings.lineGrace.nanoseconds / 1000))
        case .peers(let boots):
            writer.byte(2)
            writer.varint(boots.count)
            for boot in boots { writer.fixed64(boot) }
        case .reconfigured(let members, let naming, let keys):
            writer.byte(8)
            Self.write(members, to: &writer)
            Self.write(naming, to: &writer)
            Self.write(keys, to: &writer)
        case .vips(let vips, let new):
            writer.byte(10)
            Self.write(vips, to: &writer)
            Self.write(places: new, to: &writer)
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
        case .inquire(let vips):
            writer.byte(9)
            Self.write(places: vips, to: &writer)
        case .forward(let route):
            writer.byte(7)
            Self.write(route?.next, to: &writer)
            guard let route else { break }
            writer.varint(route.detours.count)
            for detour in route.detours {
                writer.varint(detour.from.index)
                Self.write(detour.to, to: &writer)
            }
        case .split(let order, let until):
            writer.byte(11)
            Self.write(order, to: &writer)
            writer.fixed64(until.nanoseconds)
        }
        return writer.bytes
    }

    /// nil for what isn't a command.
    static func decoded(_ bytes: [UInt8]) -> FenceCommand? {
        var reader = ByteReader(bytes)
        let command: FenceCommand
        switch reader.byte() {
        case 1:
            guard let settings = settings(&reader) else { return nil }
            command = .hello(settings)
        case 2:
            command = .peers(boots: (0..<reader.count(limit: Limits.seatsMax)).map { _ in reader.fixed64() })
        case 3:
            command = .hold(
                until: Instant(nanoseconds: reader.fixed64()), term: reader.varint(), order: reader.varint(),
                release: reader.block(limit: Envelope.payloadBytesMax))
        case 4: command = .drop(order: reader.varint())
        case 5: command = .bye
        case 6: command = .yield(order: reader.varint())
        case 7:
            guard let next = member(&reader) else {
                command = .forward(to: nil)
                break
            }
            let detours = (0..<reader.count(limit: Limits.seatsMax)).map { _ in
                FlowRoute.Detour(from: MemberID(reader.count(limit: Limits.seatsMax)), to: member(&reader))
            }
            command = .forward(to: FlowRoute(next, detours: detours))
        case 8:
            guard let members = members(&reader) else { return nil }
            command = .reconfigured(members: members, naming: naming(&reader), keys: keys(&reader))
        case 9: command = .inquire(places(&reader))
        case 10:
            guard let vips = vips(&reader) else { return nil }
            command = .vips(vips, new: places(&reader))
        case 11: command = .split(splitOrder(&reader), until: Instant(nanoseconds: reader.fixed64()))
        default: return nil
        }
        return reader.finished ? command : nil
    }

    private static func write(_ order: SplitOrder, to writer: inout ByteWriter) {
        writer.varint(order.targets.count)
        for target in order.targets { writer.varint(target.index) }
        write(order.selection?.target, to: &writer)
        guard let selection = order.selection else { return }
        writer.varint(selection.id)
        writer.varint(selection.ports.count)
        for port in selection.ports { writer.varint(UInt64(clamping: port)) }
        writer.varint(selection.clients)
        writer.varint(UInt64(clamping: selection.seed))
    }

    private static func splitOrder(_ reader: inout ByteReader) -> SplitOrder {
        let targets = (0..<reader.count(limit: Limits.seatsMax)).map { _ in
            MemberID(reader.count(limit: Limits.seatsMax))
        }
        guard let target = member(&reader) else { return SplitOrder(targets: targets) }
        let selection = SplitOrder.Selection(
            id: reader.varint(), target: target,
            ports: (0..<reader.count(limit: FenceLimits.splitPortsMax)).map { _ in UInt16(clamping: reader.varint()) },
            clients: reader.count(limit: 1 << 16), seed: UInt32(clamping: reader.varint()))
        return SplitOrder(targets: targets, selection: selection)
    }

    private static func write(places: [Int], to writer: inout ByteWriter) {
        writer.varint(places.count)
        for place in places { writer.varint(place) }
    }

    private static func places(_ reader: inout ByteReader) -> [Int] {
        (0..<reader.count(limit: FenceLimits.vipsMax)).map { _ in reader.count(limit: FenceLimits.vipsMax - 1) }
    }

    private static func write(_ vips: [FenceAddress], to writer: inout ByteWriter) {
        writer.varint(vips.count)
        for vip in vips {
            writer.string(vip.address.description)
            writer.varint(vip.prefix)
            writer.string(vip.interface)
            writer.varint(vip.routes.count)
            for route in vip.routes { write(route, to: &writer) }
        }
    }

    private static func vips(_ reader: inout ByteReader) -> [FenceAddress]? {
        var vips: [FenceAddress] = []
        for _ in 0..<reader.count(limit: FenceLimits.vipsMax) {
            let address = SocketAddress(reader.string(limit: Limits.addressBytesMax))
            let prefix = reader.count(limit: 128)
            let interface = reader.string(limit: Limits.nameBytesMax)
            var routes: [FenceRoute] = []
            for _ in 0..<reader.count(limit: FenceLimits.routesMax) {
                guard let route = route(&reader) else { return nil }
                routes.append(route)
            }
            guard let address else { return nil }
            vips.append(FenceAddress(address: address, prefix: prefix, interface: interface, routes: routes))
        }
        return vips
    }

    private static func write(_ route: FenceRoute, to writer: inout ByteWriter) {
        writer.string(route.network.description)
        writer.varint(route.prefix)
        writer.string(route.via?.description ?? "")
        writer.varint(route.metric.map { $0 + 1 } ?? 0)
    }

    private static func route(_ reader: inout ByteReader) -> FenceRoute? {
        let network = SocketAddress(reader.string(limit: Limits.addressBytesMax))
        let prefix = reader.count(limit: 128)
        let via = reader.string(limit: Limits.addressBytesMax)
        let metric = reader.count(limit: 1 << 32)
        guard let network, via.isEmpty || SocketAddress(via) != nil else { return nil }
        return FenceRoute(
            network: network, prefix: prefix, via: SocketAddress(via), metric: metric == 0 ? nil : metric - 1)
    }

    /// 0 is nobody.
    private static func write(_ member: MemberID?, to writer: inout ByteWriter) {
        writer.varint(member.map { $0.index + 1 } ?? 0)
    }

    private static func member(_ reader: inout ByteReader) -> MemberID? {
        let place = reader.count(limit: Limits.seatsMax)
        return place == 0 ? nil : MemberID(place - 1)
    }

    private static func write(_ naming: Naming?, to writer: inout ByteWriter) {
        writer.flag(naming != nil)
        guard let naming else { return }
        writer.string(naming.cluster)
        writer.varint(naming.members.count)
        for member in naming.members { writer.string(member) }
        writer.flag(naming.formerTag != nil)
        writer.fixed64(naming.formerTag ?? 0)
    }

    private static func naming(_ reader: inout ByteReader) -> Naming? {
        guard reader.flag() else { return nil }
        let cluster = reader.string(limit: Limits.nameBytesMax)
        let members = (0..<reader.count(limit: Limits.seatsMax)).map { _ in reader.string(limit: Limits.nameBytesMax) }
        let hasFormer = reader.flag()
        let tag = reader.fixed64()
        return Naming(cluster: cluster, members: members, formerTag: hasFormer ? tag : nil)
    }

    private static func write(_ members: [SocketAddress], to writer: inout ByteWriter) {
        writer.varint(members.count)
        for member in members { writer.string(member.description) }
    }

    private static func members(_ reader: inout ByteReader) -> [SocketAddress]? {
        var members: [SocketAddress] = []
        for _ in 0..<reader.count(limit: Limits.seatsMax) {
            guard let member = SocketAddress(reader.string(limit: Limits.addressBytesMax)) else { return nil }
            members.append(member)
        }
        return members
    }

    private static func write(_ keys: [[UInt8]], to writer: inout ByteWriter) {
        writer.varint(keys.count)
        for key in keys { writer.block(key) }
    }

    private static func keys(_ reader: inout ByteReader) -> [[UInt8]] {
        (0..<reader.count(limit: FenceLimits.keysMax)).map { _ in reader.block(limit: FenceLimits.keyBytesMax) }
    }

    private static func settings(_ reader: inout ByteReader) -> FenceSettings? {
        guard let vips = vips(&reader) else { return nil }
        guard let members = members(&reader) else { return nil }
        let me = MemberID(reader.count(limit: Limits.seatsMax))
        let clusterTag = reader.fixed64()
        let naming = naming(&reader)
        let boot = reader.fixed64()
        let keys = keys(&reader)
        let gate = GateUse(rawValue: reader.byte())
        let gateTable = reader.string(limit: FenceLimits.gateTableBytesMax)
        let lineGrace = Duration.microseconds(reader.count(limit: FenceLimits.lineGraceMicrosecondsMax))
        guard let gate, GateTable.isName(gateTable) else { return nil }
        // What an envelope needs to be heard.
        let others = members.count { $0 != .nowhere } - 1
        guard reader.finished, me.index < members.count, boot > 0, !keys.isEmpty || others == 0 else {
            return nil
        }
        var settings = FenceSettings(
            vips: vips, members: members, me: me, clusterTag: clusterTag, boot: boot, keys: keys, gate: gate,
            gateTable: gateTable, lineGrace: lineGrace)
        settings.naming = naming
        return settings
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
        }
        return writer.bytes
    }

    private static func write(_ kind: UInt8, _ text: String, _ writer: inout ByteWriter) {
        writer.byte(kind)
        var text = text
        while text.utf8.count > FenceLimits.textBytesMax { text.removeLast() }
        writer.string(text)
    }

    /// nil for what isn't an answer.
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

/// The sizes of everything in the fence that could grow.
package enum FenceLimits {
    package static let vipsMax = 16
    /// Of one VIP.
    static let routesMax = 16
    package static let splitPortsMax = 4096
    static let keysMax = 16
    static let keyBytesMax = 64
    static let gateTableBytesMax = 64
    static let lineGraceMicrosecondsMax = 12_000_000
    /// A reason, in UTF-8 bytes.
    static let textBytesMax = 512
}

extension SocketAddress {
    /// Nothing is sent there, and nothing comes from there.
    package static var nowhere: SocketAddress { SocketAddress(high: 0, low: 0, port: 0, isIPv6: false) }
}
