// Gate: the I/O shell around GateState. The gate is the set of nftables rules that expire with the lease. This type
// owns the `nft -i` process, reads the kernel's notifications, and collects the interface details that the rules need.
// GateState decides, and GateTable builds the commands.
//
// The fence's single thread owns it, and no call blocks. It touches only the tables with the gate's name.

import Gossip
import NodeNetlink
import NodeSupport
import ProxySystem

struct Gate: ~Copyable {
    private var settings: FenceSettings
    /// The members' addresses, which may change.
    var members: [SocketAddress]
    private var tool = FenceTool(.nft)
    private var watch: GateWatch?
    /// Readable when the kernel has sent nftables notifications.
    let watchDescriptor: Int32?
    private var watchProblem = ""
    private var links: LinkCheck?
    private var table: GateTable
    private var elements: GateElements?
    /// Offset for command numbers, so that two runs of the fence use different numbers.
    private let lineBase: UInt32
    private var listing = FlowListing()
    /// Indices of the interfaces that the table was installed on.
    private var indices: [UInt32] = []
    private var isStopping = false
    private var watchHasMore = false
    /// Events that are held back until all pending kernel notifications have been read.
    private var waiting: [GateState.Event] = []
    private var warnings: [String] = []

    /// The route whose next hops' MAC addresses are being resolved, and since when.
    private var sought: (route: FlowRoute, since: Instant)?
    /// The last command lacked a MAC address, and must be repeated once that may be resolved.
    private(set) var seeks = false

    /// The last command had `dup` rules, and how many such commands in a row the kernel has refused.
    private var copying = (isPending: false, refusals: 0)

    /// When the gate was last renewed. The previous fence may have renewed it until this one started.
    private var servedAt = Instant(nanoseconds: System.bootNanoseconds())

    /// Longer than a deposed leader keeps its connections.
    private static let servedMax: Duration = .seconds(10)
    /// The kernel sends three solicitations, one second apart.
    private static let seekingMax: Duration = .seconds(3)

    /// - Parameter frames: a packet socket that outlives the gate.
    init(_ settings: FenceSettings, start: UInt64, frames: Int32?) {
        self.settings = settings
        members = settings.members
        table = GateTable(name: settings.gateTable, guarded: settings.vips.map { .init(vip: $0, linkLocal: nil) })
        table.renewal = GateRenewal(lease: settings.lease)
        table.ports = settings.ports
        lineBase = UInt32(truncatingIfNeeded: start ^ (start >> 32))
        links = try? LinkCheck()
        do throws(SystemError) {
            let direct = try GateElements(
                table: settings.gateTable, vips: settings.vips, lease: settings.lease, frames: frames)
            let made = try GateWatch(table: settings.gateTable)
            try made.ignore(port: direct.port)
            elements = consume direct
            watchDescriptor = made.descriptor
            watch = consume made
        } catch {
            watchDescriptor = nil
            watch = nil
            watchProblem = "\(error)"
            elements = nil
        }
    }

    var toolDescriptor: Int32? { tool.descriptor }
    /// A killed `nft`, a listing or held-back events are pending, so the caller must poll again soon.
    var isWaiting: Bool { isStopping || listing.isRunning || !waiting.isEmpty }

    /// Why renewals change the ruleset; nil if they don't.
    mutating func renewalProblem() -> String? { elements?.problem }

    // MARK: events

    /// Returns the events from `nft` and the kernel since the last call, in order.
    mutating func readEvents() -> [GateState.Event] {
        let failures = tool.readFailures()
        let isGone = isStopping && tool.isGone()
        // Kernel notifications come first: they cover what took effect before `nft` failed or died.
        var events = readKernel()
        if let parts = listing.finish() { events.append(.found(parts: parts)) }
        if copying.isPending, !failures.isEmpty || !events.isEmpty {
            copying = (false, failures.isEmpty ? 0 : copying.refusals + 1)
        }
        waiting += failures.map { failure in
            switch failure {
            case .refused(let id, let reason): .refused(line: id, reason: reason)
            case .ended(let reason): .ended(reason: reason)
            }
        }
        if isGone {
            isStopping = false
            waiting.append(.stopped)
        }
        if watchHasMore { return events }
        events += waiting
        waiting = []
        return events
    }

    private mutating func readKernel() -> [GateState.Event] {
        guard let changes = watch?.drainChanges() else { return [] }
        watchHasMore = watch?.hasMore ?? false
        return changes.map { change in
            switch change {
            case .committed(let line): .committed(line: UInt64(line &- lineBase))
            case .disturbed: .disturbed
            case .overrun: .unsure
            }
        }
    }

    /// Call when an interface changed. Returns true if a VIP's interface was replaced.
    mutating func hasNewInterface() -> Bool {
        let now = Self.indices(of: settings)
        return !indices.isEmpty && indices != now
    }

    /// Call when an address appeared. Returns true for the first link-local address of an IPv6 VIP's interface.
    func isNewLinkLocal(_ entry: AddressEntry) -> Bool {
        guard entry.address.isLinkLocal else { return false }
        return zip(indices, table.guarded).contains { index, guarded in
            index == entry.interfaceIndex && guarded.vip.address.isIPv6 && guarded.linkLocal == nil
        }
    }

    /// The index of each VIP's interface, or 0 if it is missing.
    static func indices(of settings: FenceSettings) -> [UInt32] {
        let found = byInterface(settings) { Subprocess.interface($0).map { UInt32($0.index) } ?? 0 }
        return settings.vips.map { found[$0.interface] ?? 0 }
    }

    /// Many VIPs may share an interface, and the fence has no time to ask the kernel for each.
    private static func byInterface<Value>(_ settings: FenceSettings, _ ask: (String) -> Value) -> [String: Value] {
        Dictionary(uniqueKeysWithValues: Set(settings.vips.map(\.interface)).map { ($0, ask($0)) })
    }

    // MARK: commands

    /// Starts `nft`, and returns the reason if that fails.
    mutating func start(keep: Int32) -> String? {
        guard watchDescriptor != nil else {
            return "nftables can't be accessed: \(watchProblem)"
        }
        return tool.start(keep: keep)
    }

    mutating func stop() {
        tool.stop()
        isStopping = true
    }

    /// Returns nil if the command was written to `nft`, or the resulting event if the outcome is known at once.
    mutating func write(_ line: GateLine, id: UInt64, addresses: inout AddressWatch) -> GateState.Event? {
        let number = lineBase &+ UInt32(truncatingIfNeeded: id)
        let text: String
        switch line {
        case .install:
            prepare(&addresses)
            text = table.install(line: number, over: elements?.families() ?? [])
        case .renew(let tracksCloses):
            prepare(&addresses)
            text = table.renew(line: number, over: elements?.families() ?? [], tracksCloses: tracksCloses)
        case .trackCloses: text = table.trackCloses(line: number)
        case .mute(let isMuted): text = table.mute(isMuted, line: number)
        case .open(let until):
            // Read the clock as late as possible: the element's timeout starts when the command is executed.
            let left = Instant(nanoseconds: System.bootNanoseconds()).duration(to: until) - GateState.Timing.tick
            let milliseconds = Int(left.milliseconds.rounded(.down))
            if milliseconds < GateTable.timeoutMsMin { return .withheld(line: id) }
            return set(owns: true, serves: true, milliseconds, id)
        case .serve:
            return set(owns: false, serves: true, Int(GateState.Timing.serving.milliseconds), id)
        case .close: return set(owns: false, serves: false, 0, id)
        case .learn(let dropsUnknown): text = table.learn(dropsUnknown: dropsUnknown, line: number)
        case .remember(let part): text = table.remember(listing.part(part), line: number)
        case .refresh(let part):
            return elements?.refresh(listing.part(part)).map { .refused(line: id, reason: $0) } ?? .committed(line: id)
        case .forward(let route):
            let (paths, recipients) = (paths(route, &addresses), recipients(route, &addresses))
            copying.isPending = !recipients.isEmpty
            text = table.forward(paths, copyingTo: recipients, line: number)
        case .keep: text = table.keep(line: number)
        case .remove: text = table.remove(line: number, over: elements?.families() ?? [])
        }
        return tool.write(text, id: id) ? nil : .ended(reason: "nft accepts no more input")
    }

    /// Updates the sets and confirms the command at once. If this process waited for the kernel's notification and
    /// stalled meanwhile, the kill timer would end it.
    private mutating func set(owns: Bool, serves: Bool, _ milliseconds: Int, _ id: UInt64) -> GateState.Event? {
        let problem = elements?.set(owns: owns, serves: serves, milliseconds: milliseconds)
        if serves { servedAt = Instant(nanoseconds: System.bootNanoseconds()) }
        if let problem {
            return .refused(
                line: id, reason: "can't update the nftables rules that pass or block the VIP's traffic: \(problem)")
        }
        return .committed(line: id)
    }

    /// Call it as soon as a new route is known, before the other nodes can act on theirs.
    mutating func unsettle() { elements?.unsettle() }

    /// Lists this machine's open connections to the VIPs, and returns how many commands it takes to record them.
    /// - Returns: nil if `readEvents` will report that.
    mutating func findFlows(lastingOnly: Bool) -> Int? {
        let hasServed = servedAt.duration(to: Instant(nanoseconds: System.bootNanoseconds())) < Self.servedMax
        return listing.start(settings.vips.map(\.address), lastingOnly: lastingOnly, hasServed: hasServed)
    }

    /// Sets the VIPs for the next `install` or `renew`.
    mutating func use(_ vips: [FenceAddress]) {
        settings.vips = vips
        table.guarded = vips.map { .init(vip: $0, linkLocal: nil) }
        if !indices.isEmpty { indices = Self.indices(of: settings) }
    }

    /// Sets the frontends' ports for the next `install` or `renew`.
    mutating func use(ports: [FencePorts]) { table.ports = ports }

    private mutating func prepare(_ addresses: inout AddressWatch) {
        indices = Self.indices(of: settings)
        elements?.use(settings.vips)
        let entries = (try? addresses.listAddresses()) ?? []
        let files = Self.byInterface(settings) { Disk.names(in: "/sys/class/net/\($0)") ?? [] }
        for slot in table.guarded.indices {
            table.guarded[slot].linkLocal =
                entries.first { $0.interfaceIndex == indices[slot] && $0.address.isLinkLocal }?.address
            let about = files[table.guarded[slot].vip.interface] ?? []
            table.guarded[slot].below = files.keys.sorted().filter { about.contains("lower_\($0)") }
        }
    }

    /// Returns the warnings about unreachable forwarding targets since the last call.
    mutating func drainWarnings() -> [String] { exchange(&warnings, with: []) }

    private mutating func paths(_ route: FlowRoute?, _ addresses: inout AddressWatch) -> [GateTable.ForwardingPath] {
        seeks = false
        guard let route else { return [] }
        if sought?.route != route { sought = (route, Instant(nanoseconds: System.bootNanoseconds())) }
        return settings.vips.map { vip in
            var path = GateTable.ForwardingPath()
            switch target(route.next, vip, &addresses) {
            case .known(let target): path.target = target
            case .sought: path.isSought = true
            case .none: warnUnreachable(vip, route.next)
            }
            guard path.target != nil, let index = Subprocess.interface(vip.interface)?.index else { return path }
            for hop in route.overrides {
                guard let from = host(hop.from) else { continue }
                guard let sender = hardware(from, UInt32(index), &addresses) else { continue }
                guard let member = hop.to else {
                    path.overrides.append((sender, nil))
                    continue
                }
                if case .known(let target) = target(member, vip, &addresses) { path.overrides.append((sender, target)) }
            }
            return path
        }
    }

    /// All members on the route. The gate also works without copies, so a kernel that keeps refusing them gets none.
    private mutating func recipients(_ route: FlowRoute?, _ addresses: inout AddressWatch) -> [GateTable.Recipient] {
        guard let route else { return [] }
        guard copying.refusals < 2 else {
            warnings.append("former owners get no ICMP errors and no fragments: this kernel lacks nft_dup_netdev")
            return []
        }
        return recipients(among: [route.next] + route.overrides.compactMap(\.to), &addresses)
    }

    /// The members whose MAC address is known, once for each interface of a VIP that they are on.
    mutating func recipients(among members: [MemberID], _ addresses: inout AddressWatch) -> [GateTable.Recipient] {
        let hosts = Set(members).sorted().compactMap { host($0) }
        var found: [GateTable.Recipient] = []
        for name in Set(settings.vips.map(\.interface)).sorted() {
            guard let interface = Subprocess.interface(name), interface.ethernet != 0 else { continue }
            let (index, own) = (UInt32(interface.index), interface.hardware)
            for host in hosts where links?.isOnLink(host, interface: index) ?? true {
                guard let hardware = hardware(host, index, &addresses) else { continue }
                found.append(
                    .init(interface: name, hardware: hardware, own: [own.0, own.1, own.2, own.3, own.4, own.5]))
            }
        }
        return found
    }

    private func host(_ member: MemberID) -> SocketAddress? {
        guard members.indices.contains(member.index) else { return nil }
        let address = members[member.index]
        return SocketAddress(high: address.high, low: address.low, port: 0, isIPv6: address.isIPv6)
    }

    private enum Search {
        case known(GateTable.Target)
        case sought
        case none
    }

    /// A next hop must be on the link and of the VIP's address family. If the member's address is of the other family,
    /// its MAC address is used instead.
    private mutating func target(
        _ member: MemberID, _ vip: FenceAddress, _ addresses: inout AddressWatch
    ) -> Search {
        guard let host = host(member), let interface = Subprocess.interface(vip.interface),
            links?.isOnLink(host, interface: UInt32(interface.index)) ?? true
        else { return .none }
        if vip.address.isIPv6 == host.isIPv6 { return .known(.address(host)) }
        guard interface.ethernet != 0 else { return .none }
        guard let hop = hardware(host, UInt32(interface.index), &addresses) else { return seeks ? .sought : .none }
        let own = interface.hardware
        return .known(.hardware(hop, own: [own.0, own.1, own.2, own.3, own.4, own.5]))
    }

    /// Returns a node's MAC address, which gossip traffic usually keeps cached. Otherwise starts resolving it and
    /// returns nil.
    private mutating func hardware(
        _ host: SocketAddress, _ index: UInt32, _ addresses: inout AddressWatch
    ) -> [UInt8]? {
        if let known = addresses.hardware(of: host, on: index) { return known }
        let now = Instant(nanoseconds: System.bootNanoseconds())
        guard let sought, sought.since.duration(to: now) < Self.seekingMax else { return nil }
        addresses.seek(host, on: index)
        seeks = true
        return nil
    }

    private mutating func warnUnreachable(_ vip: FenceAddress, _ member: MemberID) {
        let name = host(member)?.host ?? "a node"
        warnings.append(
            "connections to \(vip.text) will break when the VIP moves: \(name) isn't a neighbour on \(vip.interface)")
    }
}
