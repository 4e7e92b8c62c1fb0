// VIPs: proposes the file's VIPs, puts the agreed ones into the configuration (`AgreedVIPs`), and remembers which of them
// the cluster has owned (`OwnedVIPs`).

import Gossip
import NodeConfiguration
import NodeFence
import NodeStatus
import NodeSupport
import Proxy

struct VIPState {
    var hosts: [SocketAddress] = []
    /// With this machine's interface names. A witness has none.
    var addresses: [FenceAddress] = []
    /// The indices of the VIPs that the fence must probe for before it adds them.
    var neverOwned: [Int] = []
    /// The file names other VIPs than the cluster has.
    var fileDiffers = false
}

final class VIPs: Component {
    private let clock: any NodeClock
    private let saving: BackgroundTask<Void>
    @Output private var state: VIPState
    private var vips: AgreedVIPs
    private var owned: OwnedVIPs

    init(_ start: NodeStart, _ drivers: Drivers, _ output: Output<VIPState>) {
        (clock, saving, _state) = (drivers.clock, BackgroundTask("vips", on: drivers.tasks), output)
        let stored = drivers.storage.recovered
        vips = AgreedVIPs(file: start.file.vips)
        owned = OwnedVIPs(
            directory: start.configuration.data, vips: start.file.vips.map(\.host),
            isFirstStart: stored.term == 0 && stored.snapshot == nil && stored.entries.isEmpty)
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .started:
            _ = vips.apply(view.core.agreedVIPs, at: view.core.lastIndex)
            update(view)
        case .configurationChanged(.file):
            vips.file = view.file.vips
            update(view)
        case .tick:
            learnOwnership(view)
            // The list comes from the log itself, because a leader may own the VIPs before it has applied anything.
            if !view.core.isCatchingUp || view.leads {
                readLog(view)
                propose(view)
            }
            saving.take()
            if !saving.isPending, let write = owned.nextWrite() { saving.start(write) }
        default: break
        }
    }

    @discardableResult
    private func update(_ view: NodeView) -> [Configuration.VIP] {
        var configuration = view.configuration
        let list = vips.inUse(interfaces: view.node.interfaces)
        configuration.vips = list
        owned.update(list.map(\.host))
        // A cloud platform's network answers ARP for every address, so its VIPs can't be probed.
        state = VIPState(
            hosts: list.compactMap { SocketAddress(address: $0.host, port: 0) },
            addresses: configuration.fenceAddresses(on: view.me),
            neverOwned: owned.new.filter { list[$0].platform == nil }, fileDiffers: vips.differs)
        emit(.reconfigure(.vips(list)))
        return list
    }

    private func readLog(_ view: NodeView) {
        guard assign(view.core.logPosition, to: &vips.readAt),
            vips.apply(view.core.agreedVIPs, at: view.core.lastIndex)
        else { return }
        let changes = Configuration.changes(from: view.configuration.vips, to: update(view))
        if !changes.isEmpty { record(.reload, "the nodes have agreed: \(changes.joined(separator: "; "))") }
    }

    private func hasAppliedVIPs(_ peer: PeerStatus?) -> Bool {
        let applied = peer?.applied ?? 0
        return applied >= vips.index
    }

    private func propose(_ view: NodeView) {
        guard vips.isProposing else { return }
        let supporters = supporters(view)
        let isMajority = view.roster.isMajority(supporters.contains) && view.hasQuorum
        guard vips.isDue(rank: isMajority ? supporters.count { $0 < view.me } : nil, now: view.now) else { return }
        for command in Command.vips(vips.wanted.bytes, upload: clock.uniqueID()) {
            announce(.propose(command, .nobody))
        }
    }

    /// The nodes whose files have the same VIPs as this node's. Summaries from before the last change would undo it.
    private func supporters(_ view: NodeView) -> [MemberID] {
        view.peers.filter { $0.isAlive && hasAppliedVIPs($0) && vips.wanted.isNamed(by: $0.sections) }
            .map(\.member) + [view.me]
    }

    private func learnOwnership(_ view: NodeView) {
        guard !owned.new.isEmpty, let owner = view.owner else { return }
        // An owner that lacks one of the VIPs reports that it can't serve clients.
        var hasAll = view.core.condition.answersClients
        if owner != view.me {
            let peer = view.peers.first { $0.member == owner }
            let hasSame =
                vips.agreed == nil ? vips.wanted.isNamed(by: peer?.sections ?? []) : hasAppliedVIPs(peer)
            hasAll = hasSame && peer?.condition?.answersClients == true
        }
        if owned.learn(hasAll, now: view.now) { state.neverOwned = [] }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        let roster = view.roster
        if vips.differs, let agreed = vips.agreed {
            let supporters = supporters(view)
            let awaited =
                roster.isMajority(supporters.contains) ? [] : roster.voters.filter { !supporters.contains($0) }
            situation.facts.append(
                VIPProposalFact(
                    node: roster.name(view.me), agreed: agreed.all.map(\.host),
                    changes: Configuration.changes(from: agreed.all, to: vips.wanted.all),
                    awaited: awaited.map(roster.name)))
        }
    }
}
