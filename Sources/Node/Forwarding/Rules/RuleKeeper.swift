// RuleKeeper: the thread that keeps the kernel's rules and settings in line with the plan, whatever other programs do to them.
//
// It compares four times a second, and at once after a change of the plan.

import Glibc
import NodeFence
import NodeNetlink
import NodeSupport
import Proxy

struct RuleKeeper: ~Copyable {
    struct Inbox: Sendable {
        var plan: ForwardingPlan
        var awaitsFlows = true
        /// The servers that have flows.
        var busy: Set<ForwardingPlan.Port> = []
        /// The process is about to execute a binary that may be of another version.
        var isRestarting = false
    }

    private static let pauseMs: Int32 = 250
    private static let second: UInt64 = 1_000_000_000
    private static let timeoutMs = 30_000

    private let forwarder: KernelForwarder
    private var routes: LinkCheck
    private let tables: Int32
    private var forwarding: ForwardingSwitch
    private var policy: ForwardingRoutes
    /// What `policy` was last given.
    private var policyFor: (opened: Set<ForwardingSwitch.Interface>, vips: [FenceAddress]) = ([], [])
    private var machine = Ruleset.Machine()
    private var plan: ForwardingPlan?
    /// The content of its address lists, and the bans.
    private var networks: [AddressSet] = []
    /// The rules in the kernel, and a hash of their listing.
    private var installed: (ruleset: Ruleset, listing: Int?)?
    /// The `nft` that owns the table `keep_…`, and its last command.
    private var holder: (child: ChildProcess, command: String)?
    private var problems: (rules: String?, holder: String?, policy: String?, forwarding: String?, firewall: String?)
    /// When to read the machine, to read the firewall, and to repeat a command that failed.
    private var surveyAt: UInt64 = 0
    private var firewallAt: UInt64 = 0
    private var retryAt: UInt64 = 0

    /// Retries until it has its sockets.
    static func run(_ forwarder: KernelForwarder) {
        while true {
            do throws(SystemError) {
                var keeper = RuleKeeper(forwarder, try LinkCheck(), tables: try Netlink.socket(Netlink.netfilter))
                return keeper.run()
            } catch {
                forwarder.outbox.post { $0.report.failureReason = "\(error)" }
                sleep(1)
            }
        }
    }

    private init(_ forwarder: KernelForwarder, _ routes: consuming LinkCheck, tables: Int32) {
        (self.forwarder, self.tables) = (forwarder, tables)
        self.routes = routes
        forwarding = ForwardingSwitch(data: forwarder.settings.data)
        policy = ForwardingRoutes(gate: forwarder.settings.gate, opened: forwarding.opened)
    }

    deinit { System.close(tables) }

    private mutating func run() {
        while true {
            let inbox = forwarder.rules.take { $0 }
            if inbox.plan.isEmpty { return removeAll(inbox.plan) }
            if inbox.isRestarting {
                stopForwarding(inbox.plan)
                return forwarder.outbox.post { $0.report.isFinished = true }
            }
            keep(inbox)
            forwarder.rules.wait(timeoutMs: Self.pauseMs)
        }
    }

    private mutating func keep(_ inbox: Inbox) {
        let (now, fresh, bans) = (System.bootNanoseconds(), inbox.plan, forwarder.dataPlane.bans)
        let lists = fresh.lists.map(\.set) + [bans]
        let isNew = !lists.elementsEqual(networks, by: ===) || fresh != plan
        networks = lists
        let isSurvey = fresh != plan || now >= surveyAt
        let needsRules = isNew || isSurvey || inbox.awaitsFlows != machine.awaitsFlows
        // The flows that the new rules create must not be judged by the old plan.
        if isNew { forwarder.flows.withLock { $0.isPlanChanging = true } }
        if fresh.services != plan?.services { firewallAt = 0 }
        (plan, machine.bans, machine.awaitsFlows) = (fresh, bans, inbox.awaitsFlows)
        if isSurvey { survey(fresh, busy: inbox.busy, now: now) }
        if installed != nil, installed?.listing == nil || listing() != installed?.listing { installed = nil }
        if needsRules || installed == nil, isNew || now >= retryAt { install(fresh) }
        if problems.rules == nil, policyFor != (machine.opened, fresh.vips) || now >= firewallAt {
            policyFor = (machine.opened, fresh.vips)
            problems.policy = policy.keep(guarding: machine.opened, vips: fresh.vips, routes: true)
        }
        if isSurvey, problems.rules == nil {
            problems.forwarding = forwarding.open(interfaces(of: fresh), isGuarded: problems.policy == nil)
        }
        if needsRules { report(fresh) }
        if isNew { forwarder.flows.post { ($0.plan, $0.isPlanChanging) = ((fresh, bans), false) } }
        guard now >= firewallAt else { return }
        let start = System.bootNanoseconds()
        problems.firewall = forwarder.settings.inspectFirewall(passages(of: fresh))
        // A large ruleset is read less often, because changes of the plan wait meanwhile.
        firewallAt = start + max(5 * Self.second, (System.bootNanoseconds() - start) * 20)
        report(fresh)
    }

    // MARK: The machine

    /// Reads the routes, the interfaces and their settings.
    private mutating func survey(_ plan: ForwardingPlan, busy: Set<ForwardingPlan.Port>, now: UInt64) {
        (surveyAt, machine.hops, machine.lingering) = (now + Self.second, [:], busy)
        for host in Set(plan.pools.values.flatMap(\.servers).map { $0.address.at(0) }) where !plan.nodes.contains(host)
        {
            guard let route = routes.route(to: host), !route.isLocal,
                let name = Subprocess.interfaceName(route.interface)
            else { continue }
            machine.hops[host] = Ruleset.Hop(interface: name, neighbour: route.router ?? host)
        }
        machine.indices = plan.vips.map { Subprocess.interface($0.interface)?.index ?? 0 }
        forwarding.prepare(
            interfaces(of: plan), routed: plan.vips.filter { !$0.address.isIPv6 && !$0.routes.isEmpty }.map(\.interface)
        )
        machine.opened = forwarding.opened
    }

    /// One for each frontend, interface to the servers, and server port.
    private func passages(of plan: ForwardingPlan) -> [KernelForwarder.Passage] {
        var seen: Set<String> = []
        return plan.services.flatMap { service -> [KernelForwarder.Passage] in
            guard let vip = plan.vips.first(where: { $0.address.hasSameHost(as: service.port.address) }) else {
                return []
            }
            return plan.servers(of: service).compactMap { server in
                guard let hop = machine.hops[server.address.at(0)],
                    seen.insert(
                        "\(service.port.address) \(hop.interface) \(service.port.transport) \(server.address.port)"
                    )
                    .inserted
                else { return nil }
                return .init(
                    from: vip.interface, to: hop.interface, vip: service.port.address, server: server.address,
                    isUDP: service.port.isUDP)
            }
        }
    }

    private func interfaces(of plan: ForwardingPlan) -> Set<ForwardingSwitch.Interface> {
        Set(
            passages(of: plan).flatMap { way in [way.from, way.to].map { .init(name: $0, isIPv6: way.server.isIPv6) } })
    }

    private func report(_ plan: ForwardingPlan) {
        let failureReason =
            problems.rules.map { "nft can't install the rules (\($0))" }
            ?? problems.forwarding.map { "IP forwarding is off, and this process may not change that; run \($0)" }
            ?? problems.firewall.map { "the firewall drops forwarded packets; run \($0)" }
        let own = [
            problems.holder.map { "a firewall reload would reset forwarded connections (\($0))" },
            problems.policy.map { "the routing rules for forwarded packets can't be installed (\($0))" },
            KernelSettings.conntrack("events") != 0
                ? nil
                : "after a failover this node wouldn't notice that connections end; run sysctl -w net.netfilter.nf_conntrack_events=1",
        ]
        let warnings = own.compactMap(\.self) + plan.warnings(hops: machine.hops)
        let conntrack = (KernelSettings.conntrack("count") ?? 0, KernelSettings.conntrack("max") ?? 0)
        let hasChanged = forwarder.outbox.withLock { outbox in
            (outbox.report.warnings, outbox.report.conntrack) = (warnings, conntrack)
            return assign(failureReason, to: &outbox.report.failureReason)
        }
        if hasChanged { forwarder.outbox.signal() }
    }

    // MARK: nft

    private mutating func install(_ plan: ForwardingPlan) {
        let ruleset = Ruleset(plan, on: machine, gate: forwarder.settings.gate)
        let steps = ruleset.steps(replacing: installed?.ruleset)
        if !steps.isEmpty {
            problems.rules = nil
            for step in steps where problems.rules == nil { problems.rules = execute(step) }
            installed = problems.rules == nil ? (ruleset, listing()) : nil
            retryAt = problems.rules == nil ? 0 : System.bootNanoseconds() + Self.second
        }
        if problems.rules == nil { hold(ruleset.keepCommand) }
    }

    /// Returns the error.
    private func execute(_ step: Ruleset.Step) -> String? {
        switch step {
        case .script(let script): return execute(script)
        case .elements(let change, let networks, let set):
            var batch = ElementBatch(table: Ruleset.name(gate: forwarder.settings.gate))
            // NFPROTO_INET.
            batch.change(change, networks.lazy.map(NetworkSet.key), in: set, family: 1)
            return batch.send(on: tables)
        }
    }

    private func execute(_ script: String) -> String? {
        guard let nft = Subprocess.find("nft") else { return "no nft on PATH: install nftables" }
        return Subprocess.feed(nft, ["nft", "-f", "-"], script, timeoutMs: Self.timeoutMs).map { output in
            output.split(separator: "\n").first { $0.contains("Error") }.map { String($0.drop { $0 != "E" }) } ?? output
        }
    }

    /// A hash of the rules in both tables; nil if one has none.
    private func listing() -> Int? {
        var hasher = Hasher()
        let name = Netlink.attribute(1, Array(Ruleset.name(gate: forwarder.settings.gate).utf8) + [0])
        // NFT_MSG_GETRULE, for NFPROTO_INET and NFPROTO_NETDEV.
        for family: UInt8 in [1, 5] {
            let rules = try? NetlinkMessage.dump(
                10 << 8 | 7, body: [family, 0, 0, 0] + name, sequence: 1, on: tables, limit: .max)
            guard let rules, !rules.isEmpty else { return nil }
            for rule in rules { hasher.combine(rule.body.dropFirst(4)) }
        }
        return hasher.finalize()
    }

    private mutating func hold(_ command: String) {
        if let child = holder?.child, case let output = Subprocess.read(child.descriptor, max: 256), output != .nothing
        {
            if case .bytes(let bytes) = output {
                problems.holder = String(decoding: bytes.prefix { $0 != 0x0a }, as: UTF8.self)
            }
            return releaseHolder()
        }
        guard holder?.command != command else { return problems.holder = nil }
        let child =
            holder?.child ?? Subprocess.find("nft").flatMap { try? Subprocess.spawnTool($0, ["nft", "-i"], keep: -1) }
        holder = child.map { ($0, command) }
        if let child { _ = Subprocess.write(child.descriptor, Array("\(command)\n".utf8)) }
    }

    private mutating func releaseHolder() {
        guard let child = holder.take()?.child else { return }
        Subprocess.destroy(child)
        while !Subprocess.reap(child.process) { usleep(1_000) }
    }

    /// An older version doesn't mark its packets, so the routing rules must not outlast this run. Flows and tables may.
    private mutating func stopForwarding(_ plan: ForwardingPlan) {
        forwarding.prepare([])
        _ = policy.keep(guarding: [], vips: plan.vips, routes: false)
    }

    private mutating func removeAll(_ plan: ForwardingPlan) {
        stopForwarding(plan)
        releaseHolder()
        if execute(Ruleset.removal(gate: forwarder.settings.gate)) == nil { forwarding.forget() }
        forwarder.flows.post { ($0.plan, $0.isPlanChanging) = ((plan, .empty), false) }
    }
}
