// FenceProcess: `triad fence`, the only process that adds and removes the VIPs. This is the I/O shell around
// FenceState: it owns the descriptors, the clock, the `ip` process and the gate.
//
// FenceLink starts the fence as a child of the main process, in its own session, with a socket pair as standard input.
// The fence ignores SIGINT, SIGTERM, SIGHUP and SIGUSR1. It exits when the socket closes and the VIPs are gone, when it
// gets `bye`, or when its kill timer fires. Its single thread has a higher priority than the data plane, blocks only in
// epoll, and does nothing slow: no disk I/O, DNS lookups or logging. Work that takes milliseconds and isn't urgent runs
// on a temporary thread (LocalClients).

import CLinux
import Glibc
import Gossip
import NodeNetlink
package import NodeSupport
import ProxySystem

package struct FenceProcess: ~Copyable {
    enum Source: UInt8 { case link = 1, doorbell, watch, tool, gate, gateTool, split, neighbours }

    /// `settings.vips` also keeps VIPs that are no longer configured, until their addresses are gone.
    var settings: FenceSettings
    /// The configured VIPs, in the main process's order.
    var named: [FenceAddress]
    var state: FenceState
    let reactor: Reactor
    var watch: AddressWatch
    var announcer: Announcer?
    var conflicts: ConflictWatch
    private var tool = FenceTool(.ip)
    private var gate: Gate
    private var splitter: Splitter
    private let killTimer: KillTimer
    private var envelope: Envelope
    private var inbox: FenceInbox
    /// The lease release to send to the peers if the main process dies.
    private var release: [UInt8] = []
    /// The index that each VIP's interface had when the VIP was last seen on it.
    private var indices: [UInt32]
    var own = OwnAddresses()
    let localClients = LocalClients()
    /// When the routes of each VIP are due to be set again.
    private var routesAt: [Instant]
    private var hasClearedRoutes = false
    private var markers = Markers()
    private var localFaults = LocalFaults()
    /// When to check for faults next.
    private var faultCheckAt = Instant(nanoseconds: 0)
    var isObstructed = false
    /// Indices of the VIPs being probed, which the cluster has never owned.
    var newVIPs: [Int] = []
    var probe = AddressProbe()
    /// The address conflict that the last probe found.
    var taken: LocalFault?
    var hardware = HardwareWatch()
    var tally = LinkTally()
    private var filterDrops = FilterDrops()
    private var reportedWarnings: [String] = []
    /// An address listing is pending until a killed `ip` has exited.
    private var mustList = false
    private var exiting = false
    private let inMemory = InMemory()

    package static let command = Subcommand(
        name: "fence", summary: "add and remove the VIP (internal, started by `triad run`)", hidden: true,
        run: { _ in run() })

    init(_ settings: FenceSettings) throws(SystemError) {
        let reactor = try Reactor(eventsMax: 8)
        let watch = try AddressWatch()
        let inbox = try FenceInbox(
            on: reactor, token: Token(kind: Source.link.rawValue, slot: 0),
            doorbellToken: Token(kind: Source.doorbell.rawValue, slot: 0))
        try reactor.registerForReading(watch.descriptor, Token(kind: Source.watch.rawValue, slot: 0))
        let killTimer = try KillTimer()
        self.settings = settings
        named = settings.vips
        self.killTimer = killTimer
        self.inbox = inbox
        indices = Array(repeating: 0, count: settings.vips.count)
        routesAt = Array(repeating: Instant(nanoseconds: 0), count: settings.vips.count)
        let start = System.bootNanoseconds()
        envelope = Envelope(
            settings.naming, me: settings.me, memberCount: settings.members.count,
            boot: settings.boot, keys: settings.keys, sequenceStart: Envelope.fenceSequenceBit | start)
        state = FenceState(
            vips: settings.vips.map(Self.text), gate: settings.gate,
            lineGrace: settings.lineGrace, now: Instant(nanoseconds: start))
        var announcer = try? Announcer()
        gate = Gate(settings, start: start, frames: announcer?.socket)
        splitter = Splitter(gate: settings.gateTable, token: Token(kind: Source.split.rawValue, slot: 0))
        self.reactor = reactor
        self.watch = watch
        self.announcer = announcer.take()
        conflicts = ConflictWatch(settings.vips)
        if self.announcer == nil {
            warn("the VIP can't be announced to neighbours without CAP_NET_RAW, so failover may be slow")
        }
    }

    static var now: Instant { Instant(nanoseconds: System.bootNanoseconds()) }

    // MARK: events

    mutating func loop() throws(SystemError) {
        // If this fails, no gate command is ever confirmed, so the fence runs without a gate.
        if let descriptor = gate.watchDescriptor {
            try? reactor.registerForReading(descriptor, Token(kind: Source.gate.rawValue, slot: 0))
        }
        watchLinks()
        act()
        while !exiting {
            try inbox.pace(leaseEnd: state.gatedUntil, on: reactor, now: Self.now)
            let count = reactor.wait(timeoutMs: timeoutMs)
            for index in 0..<count where reactor.event(at: index).token.kind == Source.doorbell.rawValue {
                inbox.answerDoorbell(on: reactor)
            }
            // Read the main process first: after a stall, a newer hold may be waiting, and must be seen before the old
            // one expires.
            readMain()
            for index in 0..<count {
                switch Source(rawValue: reactor.event(at: index).token.kind) {
                case .watch: readKernel()
                case .tool: readTool()
                case .gate, .gateTool: readGate()
                case .neighbours: conflicts.receive()
                case .link, .doorbell, .split, nil: break
                }
            }
            advanceProbe()
            if mustList { listAddresses() }
            if gate.isWaiting { readGate() }
            if let warning = localClients.pollWarning() { warn(warning) }
            step(.tick)
            act()
            reportLinks()
            if Self.now >= faultCheckAt { findLocalFaults() }
            for news in splitter.run(on: reactor, keep: announcer?.socket ?? -1, now: Self.now) { report(.split(news)) }
        }
    }

    /// The wait may end up to a millisecond late, so FenceState starts releasing that much earlier.
    private var timeoutMs: Int32 {
        if mustList || gate.isWaiting { return 1 }
        let next = earlier(earlier(state.deadline, inbox.deadline), earlier(probe.deadline, splitter.deadline))
        let deadline = min(earlier(next, markers.deadline) ?? faultCheckAt, faultCheckAt)
        let milliseconds = Self.now.duration(to: deadline).milliseconds.rounded(.up)
        return Int32(max(0, min(milliseconds, 60_000)))
    }

    mutating func step(_ event: FenceState.Event) { state.step(event, now: Self.now) }

    private mutating func readMain() {
        let (commands, isClosed) = inbox.read(on: reactor)
        for command in commands { obey(command) }
        if isClosed { step(.closed) }
    }

    private mutating func obey(_ command: FenceCommand) {
        switch command {
        case .hello: break
        case .peers(let boots): envelope.learn(boots: boots)
        case .reconfigured(let members, let naming, let keys):
            guard members.count == settings.members.count else { return }
            settings.members = members
            gate.members = members
            envelope.name(naming)
            envelope.use(keys: keys)
        case .hold(let until, let term, let order, let release):
            self.release = release
            step(.hold(until: until, term: term, order: order))
        case .drop(let order): step(.drop(order: order))
        case .yield(let order): step(.yield(order: order))
        case .forward(let route):
            gate.unsettle()
            step(.forward(to: route))
        case .vips(let vips, let new): use(vips, new: new)
        case .probeConflicts(let vips): probeConflicts(slots(of: vips).filter { !state.isSet($0) })
        case .split(let order, let until):
            let recipients = gate.recipients(among: order.targets, &watch)
            splitter.accept(order, until: until, settings, recipients: recipients, now: Self.now)
        case .routers(let routers):
            // Frames from before the watch began are discarded here.
            conflicts.receive()
            reportLinks()
            settings.routers = routers
            watchLinks()
        case .link(let order): obey(link: order)
        case .ports(let ports):
            gate.use(ports: ports)
            step(.gate(.outdated))
        case .bye: step(.bye)
        }
    }

    private mutating func readKernel() {
        for change in watch.drainChanges() {
            switch change {
            case .overrun:
                step(.overrun)
                conflicts.interfacesChanged()
                if gate.hasNewInterface() { step(.gate(.unsure)) }
                announceNewMAC()
            case .link:
                conflicts.interfacesChanged()
                if gate.hasNewInterface() { step(.gate(.unsure)) }
                announceNewMAC()
                findLocalFaultsSoon()
            case .appeared(let entry):
                if gate.isNewLinkLocal(entry) { step(.gate(.unsure)) }
                if isObstructed, entry.address.isIPv6 { findLocalFaultsSoon() }
                switch classify(entry) {
                case .vip(let vip): step(.appeared(vip: vip))
                case .stray(let stray): step(.strayAppeared(stray))
                case .gone: step(.overrun)
                case .other:
                    own.appeared(entry)
                    removePlaceholders()
                }
            case .vanished(let entry):
                switch classify(entry) {
                case .vip(let vip):
                    // IPv6 may have been switched off.
                    if entry.address.isIPv6 { faultCheckAt = Self.now }
                    routesAt[vip] = Instant(nanoseconds: 0)
                    step(.vanished(vip: vip))
                case .stray(let stray): step(.strayVanished(stray))
                case .gone: step(.overrun)
                case .other:
                    own.vanished(entry)
                    if entry.address.isIPv6 { findLocalFaultsSoon() }
                }
            }
        }
    }

    private mutating func readTool() {
        for failure in tool.readFailures() {
            switch failure {
            case .refused(Self.routeLine, let reason): routeRefused(reason)
            case .refused(Self.markerLine, let reason):
                report(.hindered("the VIP can't be marked as routed: \(reason)"))
            case .refused(let id, let reason): step(.refused(line: id, reason: reason))
            case .ended(let reason): step(.toolEnded(reason: reason))
            }
        }
    }

    private mutating func readGate() {
        for event in gate.readEvents() { step(.gate(event)) }
    }

    private enum AddressKind {
        case vip(Int)
        case stray(FenceStray)
        /// The address was on an interface that no longer exists.
        case gone
        case other
    }

    private mutating func classify(_ entry: AddressEntry) -> AddressKind {
        guard let vip = settings.vips.firstIndex(where: { $0.address == entry.address }) else { return .other }
        let expected = settings.vips[vip]
        if let index = Subprocess.interface(expected.interface)?.index { indices[vip] = UInt32(index) }
        if entry.prefix == expected.kernelPrefix, entry.interfaceIndex == indices[vip] { return .vip(vip) }
        guard let name = Subprocess.interfaceName(entry.interfaceIndex) else { return .gone }
        return .stray(FenceStray(vip: vip, prefix: entry.prefix, interface: name))
    }

    // MARK: effects

    private mutating func act() {
        // The route is withdrawn before the next owner hears of the release.
        if !state.isOwner { mark([]) }
        while let effect = state.nextEffect() {
            switch effect {
            case .gate(let effect): tend(effect)
            case .startTool: startTool()
            case .stopTool: tool.stop()
            case .write(let line, let id, let before): write(line, id, before)
            case .listAddresses: listAddresses()
            case .killAt(let time): killTimer.set(time?.nanoseconds ?? 0)
            case .announce(let vip, let isSettled): announce(vip, isSettled)
            case .report(let answer): report(answer)
            case .endLocalClients(let vip, let hasLeft):
                localClients.scheduleScan(settings.vips[vip].address, hasLeft: hasLeft)
            case .forget(let vips): forget(vips)
            case .release: notifyPeers()
            case .exit: exiting = true
            }
        }
        let owned = settings.vips.indices.filter { settings.vips[$0].isRouted && state.isOwner && state.isSet($0) }
        mark(owned.map { settings.vips[$0].address })
    }

    private mutating func mark(_ vips: [SocketAddress]) {
        let (removals, additions) = markers.update(to: vips, now: Self.now)
        for line in removals { _ = tool.write(line, id: Self.anyLine) }
        for line in additions { _ = tool.write(line, id: Self.markerLine) }
    }

    private mutating func startTool() {
        if let problem = tool.start(keep: announcer?.socket ?? -1) { return step(.toolEnded(reason: problem)) }
        guard let descriptor = tool.descriptor else { return }
        do throws(SystemError) {
            try reactor.registerForReading(descriptor, Token(kind: Source.tool.rawValue, slot: 0))
        } catch {
            tool.stop()
            return step(.toolEnded(reason: "\(error)"))
        }
        for line in markers.leftovers(of: settings.vips) { _ = tool.write(line, id: Self.anyLine) }
        if hasClearedRoutes { return }
        hasClearedRoutes = true
        for line in settings.vips.flatMap(FenceLines.clearRoutes) { _ = tool.write(line, id: Self.anyLine) }
    }

    private mutating func tend(_ effect: GateState.Effect) {
        switch effect {
        case .start:
            if let problem = gate.start(keep: announcer?.socket ?? -1) {
                return step(.gate(.ended(reason: problem)))
            }
            guard let descriptor = gate.toolDescriptor else { return }
            do throws(SystemError) {
                try reactor.registerForReading(descriptor, Token(kind: Source.gateTool.rawValue, slot: 0))
            } catch {
                gate.stop()
                step(.gate(.ended(reason: "\(error)")))
            }
        case .stop: gate.stop()
        case .write(let line, let id):
            // Read pending notifications first, so that earlier changes aren't mistaken for changes after this command.
            // A direct message needs none: its result confirms it.
            if !line.isMessage { readGate() }
            if let event = gate.write(line, id: id, addresses: &watch) { step(.gate(event)) }
            if case .forward = line, gate.seeks { step(.gate(.seeking)) }
            for warning in gate.drainWarnings() { warn(warning) }
        case .findFlows(let lastingOnly):
            if let parts = gate.findFlows(lastingOnly: lastingOnly) { step(.gate(.found(parts: parts))) }
        case .report(let answer): report(answer)
        }
    }

    private mutating func write(_ line: FenceLine, _ id: UInt64, _ before: Instant?) {
        let lines = lines(for: line)
        // Last deadline check before the write. If the process is frozen right here, the kill timer ends it before it
        // can write too late.
        if let before, Self.now >= before { return step(.withheld(line: id)) }
        let areTaken =
            lines.before.allSatisfy { tool.write($0, id: Self.anyLine) } && tool.write(lines.text, id: id)
            && lines.after.allSatisfy { tool.write($0, id: Self.routeLine) }
        if !areTaken {
            tool.stop()
            step(.toolEnded(reason: "ip accepts no more input"))
        } else if case .put(let vip) = line, let renewal = markers.renewal(of: settings.vips[vip].address) {
            _ = tool.write(renewal, id: Self.markerLine)
        }
    }

    /// IDs for commands whose confirmation isn't awaited. FenceState's IDs start at 1.
    private static let anyLine: UInt64 = 0
    private static let routeLine = UInt64.max
    private static let markerLine = UInt64.max - 1

    /// The text of a command, with the extra commands that preserve routes. FenceState doesn't track the extra ones.
    private mutating func lines(for line: FenceLine) -> (before: [String], text: String, after: [String]) {
        switch line {
        case .put(let index):
            let vip = settings.vips[index]
            return (placeholder(for: vip, on: vip.interface), FenceLines.put(vip), routes(of: index))
        case .remove(let index):
            let vip = settings.vips[index]
            return (placeholder(for: vip, on: vip.interface), FenceLines.remove(vip), [])
        case .clear(let stray):
            let vip = settings.vips[stray.vip]
            if !vip.address.isIPv6, stray.prefix < vip.kernelPrefix,
                let index = Subprocess.interface(stray.interface)?.index
            {
                watch.promoteSecondaries(on: UInt32(index))
            }
            return (placeholder(for: vip, on: stray.interface), FenceLines.clear(stray, of: vip), [])
        }
    }

    /// Adds the placeholder address, unless the interface already has a permanent IPv4 address.
    private func placeholder(for vip: FenceAddress, on interface: String) -> [String] {
        guard !vip.address.isIPv6, let index = Subprocess.interface(interface).map({ UInt32($0.index) }),
            !own.hasAddress(on: index), !own.hasPlaceholder(on: index)
        else { return [] }
        return [FenceLines.addPlaceholder(on: interface)]
    }

    /// Removes the placeholder from interfaces that have an address of their own.
    private mutating func removePlaceholders() {
        for name in Set(settings.vips.map(\.interface)) {
            guard let index = Subprocess.interface(name).map({ UInt32($0.index) }), own.hasPlaceholder(on: index),
                own.hasAddress(on: index)
            else { continue }
            _ = tool.write(FenceLines.removePlaceholder(on: name), id: Self.anyLine)
        }
    }

    /// Routes are re-added every second: a link flap removes them, and IPv6 routes expire.
    private mutating func routes(of index: Int) -> [String] {
        let (vip, now) = (settings.vips[index], Self.now)
        guard now >= routesAt[index] else { return [] }
        routesAt[index] = now.advanced(by: .seconds(1))
        let isKnown = Subprocess.interface(vip.interface).map { own.leads(to: vip, on: UInt32($0.index)) } ?? true
        let subnet = isKnown ? nil : FenceLines.subnet(vip)
        return (subnet.map { [$0] } ?? []) + FenceLines.routes(of: vip)
    }

    private func routeRefused(_ reason: String) {
        // The route exists already, or the cause is already reported as a local fault.
        if reason.hasSuffix("File exists") || isObstructed { return }
        report(.hindered("a route for replies from the VIP can't be added: \(reason)"))
    }

    /// Delays the check briefly, because other programs may change a thousand interfaces at once.
    private mutating func findLocalFaultsSoon() {
        faultCheckAt = min(faultCheckAt, Self.now.advanced(by: .milliseconds(20)))
    }

    mutating func findLocalFaults() {
        let localFault = taken ?? localFaults.find(settings.vips, gateTable: settings.gateTable, own: own)
        isObstructed = localFault != nil
        let isStrict = state.isOwner && settings.vips.contains { KernelSettings.isStrict($0.interface) }
        faultCheckAt = Self.now.advanced(by: .seconds(isObstructed || isStrict ? 1 : 10))
        step(.obstructed(localFault))
        act()
        if state.isOwner, let problem = gate.renewalProblem() { report(.hindered(problem)) }
        let drops = filterDrops.poll() && isStrict
        for vip in settings.vips where state.isOwner {
            let isNameless = Subprocess.interface(vip.interface).map { !own.hasAddress(on: UInt32($0.index)) } ?? false
            for text in KernelSettings.reachabilityWarnings(of: vip, isNameless: isNameless, drops: drops) {
                report(.hindered(text))
            }
        }
    }

    // MARK: VIP changes

    private mutating func use(_ vips: [FenceAddress], new: [Int]) {
        let before = settings.vips
        settings.vips = before.map { old in vips.first { $0.address == old.address } ?? old }
        settings.vips += vips.filter { vip in !before.contains { $0.address == vip.address } }
        named = vips
        let awaited = announcer == nil ? [] : slots(of: new).filter { !state.isSet($0) }
        let names = settings.vips.indices.map { index in
            let vip = settings.vips[index]
            return FenceState.Naming(
                text: vips.contains(vip) ? Self.text(vip) : nil, isNew: !before.contains(vip),
                isAwaited: awaited.contains(index))
        }
        for old in before where !settings.vips.contains(old) { clearRoutes(of: old) }
        adoptVIPs()
        step(.named(names))
        probeConflicts(awaited)
    }

    /// - Parameter vips: in descending order.
    private mutating func forget(_ vips: [Int]) {
        for vip in vips {
            clearRoutes(of: settings.vips.remove(at: vip))
            let left = { (slots: [Int]) in slots.filter { $0 != vip }.map { $0 > vip ? $0 - 1 : $0 } }
            newVIPs = left(newVIPs)
            if let impossible = taken?.impossible { taken?.impossible = left(impossible) }
        }
        adoptVIPs()
    }

    /// Resets all state that is indexed by VIP.
    private mutating func adoptVIPs() {
        indices = Gate.indices(of: settings)
        routesAt = Array(repeating: Instant(nanoseconds: 0), count: settings.vips.count)
        watchLinks()
        gate.use(settings.vips)
        step(.gate(.outdated))
    }

    private mutating func clearRoutes(of vip: FenceAddress) {
        let lines = FenceLines.clearRoutes(of: vip) + FenceLines.clearSubnet(vip)
        for line in lines { _ = tool.write(line, id: Self.anyLine) }
    }

    private func slots(of vips: [Int]) -> [Int] {
        vips.compactMap { index in
            guard named.indices.contains(index) else { return nil }
            return settings.vips.firstIndex { $0.address == named[index].address }
        }
    }

    static func text(_ vip: FenceAddress) -> String { "\(vip.text) on \(vip.interface)" }

    private mutating func listAddresses() {
        // A killed `ip` may still complete a command, and that must not happen after the listing.
        mustList = !tool.isGone()
        if mustList { return }
        // Read pending notifications first, so that they aren't applied on top of the newer listing.
        readKernel()
        var present = Array(repeating: false, count: settings.vips.count)
        var strays: [FenceStray] = []
        do throws(SystemError) {
            let entries = try watch.listAddresses()
            own.replace(entries.filter { entry in !settings.vips.contains { $0.address == entry.address } })
            for entry in entries {
                switch classify(entry) {
                case .vip(let vip): present[vip] = true
                case .stray(let stray): strays.append(stray)
                case .gone, .other: break
                }
            }
            removePlaceholders()
            announceNewMAC()
            step(.listed(present: present, strays: strays))
        } catch {
            // Without the listing the fence can guarantee nothing. Exit, and rely on the address's lifetime.
            report(.failed("this machine's IP addresses can't be listed: \(error)"))
            exiting = true
        }
    }

    /// Reports each distinct warning once.
    mutating func warn(_ text: String) {
        if reportedWarnings.contains(text) || reportedWarnings.count >= FenceLimits.vipsMax { return }
        reportedWarnings.append(text)
        report(.warning(text))
    }

    func report(_ answer: FenceAnswer) {
        if let link = inbox.link { _ = Subprocess.write(link, answer.encoded()) }
    }

    private mutating func notifyPeers() {
        let own = settings.members[settings.me.index]
        guard !release.isEmpty, let udp = try? System.socket(own.family, SOCK_DGRAM.rawValue) else { return }
        defer { System.close(udp) }
        // The peers receive from the members' addresses only, and this node's may have changed since the start.
        try? System.bind(udp, own.at(0))
        for (index, address) in settings.members.enumerated() where index != settings.me.index && address != .nowhere {
            Subprocess.send(udp, envelope.seal(release, to: MemberID(index)), to: address)
        }
    }
}
