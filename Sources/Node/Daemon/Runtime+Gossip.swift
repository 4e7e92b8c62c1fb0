// Runtime+Gossip: receives datagrams. Each turn reads a bounded number, so that a flood can't starve other work. The
// descriptor is level-triggered, so the next turn reads the rest.

import Gossip
import NodeStatus
import Proxy

extension Runtime {
    func receiveDatagrams() {
        var budget = GossipSocket.datagramsPerTurn
        let end = System.bootNanoseconds() + GossipSocket.nanosecondsPerTurn
        while let (message, sender, boot, isFromFence) = gossip.receive(budget: &budget, until: end) {
            if isFromFence { feed(.ended(sender), now: Instant.now) }
            // Read the clock after the datagram. With a time before its arrival, the lease promise in the reply would
            // expire too early.
            feed(.message(message, from: sender, boot: boot), now: Instant.now)
            // The exact wire version comes with the metrics a second later, but a new cluster needs a lower bound at
            // once.
            if peek({ $0.wireVersion(of: sender) }) == nil, let isNamed = gossip.knowsNames(sender),
                isNamed || core.isRecovering
            {
                let version = isNamed ? WireVersion.members : WireVersion.oldest
                feed(.speaks(sender, boot: boot, version: version), now: Instant.now)
            }
        }
        if gossip.hasMoved { followAddresses() }
        takeBulletins(now: Instant.now)
        recoverFromUnknownBoot(now: Instant.now)
    }

    /// Handles members that know a boot of this node that its disk doesn't: the disk was replaced or restored, or a
    /// clone ran. The promises of that boot are unknown, so the node must catch up before it votes. If that boot is
    /// later than the current one, peers reject this node's datagrams, so it switches to a still later boot once that
    /// is on disk.
    private func recoverFromUnknownBoot(now: Instant) {
        let former = gossip.formerBoot(now: now.nanoseconds)
        guard former > knownBoot else { return }
        let isLater = former > boot
        if isLater {
            let raised = storage.durableBoot
            guard raised > former else { return storage.raiseBoot(above: former) }
            boot = raised
            gossip.raiseBoot(to: raised)
            fence?.peers(boots: gossip.knownBoots)
        }
        knownBoot = max(former, boot)
        log.log(
            .warning,
            "the other nodes know a start of this node that its disk has no record of (\(DuplicateNodeFact.text(boot: former))): "
                + (isLater
                    ? "a copy of this machine ran, or its clock was behind when it started (check NTP)"
                    : "its disk was replaced, or restored from a copy")
                + ". It takes no part in elections until it has caught up with them"
        )
        feed(.forgotten(boot: boot), now: now)
    }
}
