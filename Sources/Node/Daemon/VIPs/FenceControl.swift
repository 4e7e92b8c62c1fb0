// FenceControl: starts, configures and stops the fence (the process that adds and removes the VIPs), and passes its
// reports on. The loop sends it the core's holds, and `Handover` the orders to let go.

import Gossip
import NodeConfiguration
import NodeFence
import NodeStatus
import Proxy

final class FenceControl: Component {
    /// The fence reports a claim at its next announcement. A partner that returns has given way by then.
    private static let partnerGrace = Duration.seconds(3)

    private let machine: any Machine
    /// Why the fence couldn't install the gate (its nftables rules), if the gate is wanted.
    @Output private var gateProblem: String?
    private var problems = FenceProblems()
    /// When this node last served alone in a pair.
    private var servedAloneAt: Instant?

    init(_ machine: any Machine, _ output: Output<String?>) { (self.machine, _gateProblem) = (machine, output) }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .ready(.fence):
            // One at a time: the core must know whether there is a gate before the link sees `ready` and accepts holds.
            guard let answer = machine.fence?.nextAnswer() else { return }
            announce(.fence(answer))
            handle(answer, view)
            announce(.ready(.fence))
        case .core(.forward(let route)): machine.fence?.forward(to: route)
        case .tick:
            machine.fence?.probeConflicts(probedVIPs(view))
            if view.core.isPair, view.core.servesAlone { servedAloneAt = view.now }
        case .configurationChanged(.members), .fileAdopted:
            machine.fence?.reconfigure(
                members: view.configuration.gossipAddresses, naming: view.configuration.naming(view.roster),
                keys: view.configuration.gossip.keys)
            machine.fence?.use(ports: Self.ports(view))
        case .configurationChanged(.vips):
            if !view.vips.addresses.isEmpty {
                if machine.fence == nil { start(view) }
                machine.fence?.use(view.vips.addresses, new: probedVIPs(view))
                machine.fence?.use(ports: Self.ports(view))
            }
            feed(.vips(hasAny: !view.configuration.vips.isEmpty))
        case .secondElapsed where machine.fence != nil && !view.core.needsFence:
            // An idle fence would remove the last VIP if another program on this machine added it.
            machine.fence?.finish()
            machine.replaceFence(nil)
            (problems, gateProblem) = (FenceProblems(), nil)
            feed(.fence(.gate(isUsable: false)))
            feed(.fence(.recovered))
        default: break
        }
    }

    /// If another node owns the VIPs, it would answer the probe.
    private func probedVIPs(_ view: NodeView) -> [Int] {
        view.vips.neverOwned.isEmpty || view.isOwnedElsewhere ? [] : view.vips.neverOwned
    }

    /// The ports of the proxied frontends. The refusals on a kernel frontend's port are those of its servers.
    private static func ports(_ view: NodeView) -> [FencePorts] {
        var byHost: [SocketAddress: Set<UInt16>] = [:]
        for frontend in view.configuration.frontends where !frontend.isForwardedByKernel {
            let hosts = frontend.hosts(among: view.vips.hosts)
            for host in hosts {
                let isOnEveryVIP = view.vips.hosts.allSatisfy { $0.isIPv6 != host.isIPv6 || hosts.contains($0) }
                let everyVIP = SocketAddress(high: 0, low: 0, port: 0, isIPv6: host.isIPv6)
                byHost[isOnEveryVIP ? everyVIP : host, default: []].insert(frontend.port)
            }
        }
        return byHost.sorted { $0.key.host < $1.key.host }.map { FencePorts(host: $0.key, ports: $0.value.sorted()) }
    }

    private func start(_ view: NodeView) {
        let configuration = view.configuration
        var settings = FenceSettings(
            vips: view.vips.addresses, members: configuration.gossipAddresses, me: view.me,
            naming: configuration.naming(view.roster), boot: view.boot, keys: configuration.gossip.keys,
            gate: configuration.gateUse, gateTable: view.gateTableName,
            lineGrace: configuration.gossip.electionTimeoutMin / 5)
        settings.lease = configuration.gossip.lease
        settings.ports = Self.ports(view)
        machine.replaceFence(settings)
        machine.fence?.probeConflicts(view.vips.neverOwned)
    }

    private func handle(_ answer: FenceAnswer, _ view: NodeView) {
        if let text = problems.record(answer, now: view.now) { log(.warning, text) }
        switch answer {
        case .ready, .hindered, .split: break
        case .gate(let isUsable, let reason):
            gateProblem = isUsable ? nil : reason
            log(
                isUsable ? .info : .warning,
                isUsable ? "the nftables gate protects the VIP" : "no nftables gate for the VIP: \(reason)")
            feed(.fence(.gate(isUsable: isUsable)))
        case .link(let report): feed(.fence(.link(report)))
        case .held: feed(.fence(.held))
        case .dropped(let order, _, _): feed(.fence(.dropped(order: order)))
        case .swept(let text): record(.vipSwept, "a VIP that this node doesn't own was removed: \(text)")
        case .restored(let text):
            record(.vipRestored, "another program removed the VIP; it is set again: \(text)", about: .vip)
        case .failed(let reason): feed(.fence(.failed(reason)))
        case .recovered:
            record(.vipRecovered, "the VIP can be set again", about: .vip)
            feed(.fence(.recovered))
        case .warning(let text): log(.warning, text)
        case .contested(let text):
            if let servedAloneAt, servedAloneAt.duration(to: view.now) < Self.partnerGrace { return }
            // A cloud platform's network answers ARP for every address, which is no conflict.
            guard !view.configuration.hasPlatform, let text = problems.record(contest: text, now: view.now) else {
                return
            }
            record(.vipContested, text, level: .error)
        case .died(let text):
            record(.fenceDied, text, level: .error)
            // The address is no longer renewed. Order 0 acknowledges no order.
            feed(.fence(.dropped(order: 0)))
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        situation.node.fenceFailure = problems.failure
        situation.node.fenceWarnings = problems.warnings(now: view.now)
        situation.node.contests = problems.contests(now: view.now)
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) {
        if view.configuration.vips.isEmpty { return }
        // `auto` is as strong as the weakest live node, since any of them may be the next owner.
        let peers = view.peers.filter { $0.isAlive && !view.isWitness($0.member) }
        let isGated =
            (view.core.hasGate || view.isWitness(view.me)) && peers.allSatisfy { $0.condition?.hasGate ?? true }
        let fencing = view.configuration.fencing
        report.fencing = (fencing != .auto ? fencing : isGated ? .gate : .wait).rawValue
    }
}
