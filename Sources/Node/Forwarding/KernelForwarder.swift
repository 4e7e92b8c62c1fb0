// KernelForwarder: the control thread's interface to kernel forwarding. No call blocks, except `stop`.
//
//   control thread ── plan ──▶ RuleKeeper ── the plan that is in effect ──▶ FlowKeeper ──▶ conntrack
//         │   ▲                    │  nft, sysctl                             │   ▲
//         │   └──────── report ────┴──────────────── report, datagrams ───────┘   │
//         └──────────────────────────── ownership, datagrams ─────────────────────┘
//
// Each keeper has a thread, because `nft` can take seconds and replication must not wait for it. An empty plan removes the
// rules and the flows, and ends both threads.

import Glibc
package import Gossip
import NodeSupport
package import Proxy

package final class KernelForwarder: Sendable {
    /// The two interfaces that a flow passes, for the check of the firewall.
    package struct Passage: Sendable, Hashable {
        package let from: String
        package let to: String
        /// With the frontend's port.
        package let vip: SocketAddress
        package let server: SocketAddress
        package let isUDP: Bool
    }

    package struct Settings: Sendable {
        let me: MemberID
        /// The name of the gate's tables.
        let gate: String
        let data: String
        /// Returns the command that lets these flows through the firewall; nil if it doesn't block them. It may block.
        let inspectFirewall: @Sendable ([Passage]) -> String?

        package init(
            me: MemberID, gate: String, data: String, inspectFirewall: @escaping @Sendable ([Passage]) -> String?
        ) {
            self.me = me
            self.gate = gate
            self.data = data
            self.inspectFirewall = inspectFirewall
        }
    }

    package struct Report: Sendable {
        package var own = MirrorState()
        package var peers: [MemberID: MirrorState] = [:]
        package var ranking = FlowRanking()
        /// Why this node can't forward, with the remedy.
        package var failureReason: String?
        /// Problems that affect only some flows.
        package var warnings: [String] = []
        /// The owner's flows fail, or soon will, although their servers pass the checks.
        package var flowWarnings: [String] = []
        package var copyProblem: String?
        /// The entries of the machine's conntrack table, and its limit.
        package var conntrack = (entries: 0, limit: 0)
        /// The `ForwardingPlan.selection` whose rules are installed, and whose excluded flows have ended.
        package var selection = 0
        package var isFinished = false

        package init() {}

        package var isFit: Bool { own.isFit && failureReason == nil }
    }

    struct Outbox: Sendable {
        var report = Report()
        var datagrams: [(payload: [UInt8], to: MemberID)] = []
    }

    /// More datagrams than the senders' windows allow are dropped in each direction.
    static let datagramsMax = 256

    let settings: Settings
    let dataPlane: DataPlane
    let rules: SignaledState<RuleKeeper.Inbox>
    let flows: SignaledState<FlowKeeper.Inbox>
    let outbox: SignaledState<Outbox>

    /// A run that crashed has left tables or settings behind. It reads the disk.
    package static func hasLeftovers(in data: String) -> Bool { Disk.mode(of: ForwardingSwitch.path(in: data)) != nil }

    package init(_ settings: Settings, plan: ForwardingPlan, dataPlane: DataPlane) throws(SystemError) {
        (self.settings, self.dataPlane) = (settings, dataPlane)
        (rules, flows, outbox) = try (SignaledState(.init(plan: plan)), SignaledState(.init()), SignaledState(.init()))
        _ = try BackgroundThread(name: "kernel flows") { [self] in FlowKeeper.run(self) }
    }

    /// Readable when `take` has news.
    package var descriptor: Int32 { outbox.descriptor }

    package func drainOutput() -> (report: Report, datagrams: [(payload: [UInt8], to: MemberID)]) {
        outbox.take { ($0.report, exchange(&$0.datagrams, with: [])) }
    }

    package func use(_ plan: ForwardingPlan) { rules.post { $0.plan = plan } }

    /// Call it with this node as the owner before its gate opens, or its first flows would be taken for leftovers.
    package func update(owner: MemberID?, term: UInt64, members: [MemberID], timeout: Duration) {
        flows.post { $0.ownership = [.members(members), .ownerTimeout(timeout), .owner(owner, term: term)] }
    }

    package func receive(_ payload: [UInt8], from sender: MemberID, boot: UInt64) {
        flows.post { if $0.datagrams.count < Self.datagramsMax { $0.datagrams.append((payload, sender, boot)) } }
    }

    /// Removes the rules, the settings and the flows, and waits up to five seconds for that.
    /// - Parameter keepsFlows: the next run continues with the tables and the flows.
    package func stop(keepsFlows: Bool) {
        rules.post { if keepsFlows { $0.isRestarting = true } else { $0.plan = $0.plan.emptied } }
        for _ in 0..<500 where !outbox.withLock({ $0.report.isFinished }) { usleep(10_000) }
    }
}
