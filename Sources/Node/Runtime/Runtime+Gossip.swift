// Runtime+Gossip: datagrams in. A bounded number each turn, so that a flood can't keep the rest waiting; the
// descriptor is level-triggered and brings us back for what is left.

import Gossip
import NodeReport
import Proxy

extension Runtime {
    func receiveDatagrams() {
        var budget = GossipSocket.datagramsPerTurn
        let end = System.bootNanoseconds() + GossipSocket.nanosecondsPerTurn
        while let (message, sender, boot, isFromFence) = gossip.receive(budget: &budget, until: end) {
            if isFromFence { feed(.ended(sender), now: Self.now()) }
            // Read after the datagram: were it older than the datagram's arrival, the promise that an answer makes would
            // end too early.
            feed(.message(message, from: sender, boot: boot), now: Self.now())
            // Its metrics say it exactly, a second later. A new cluster has to know at once who can't say what its file names.
            if core.wireVersion(of: sender) == nil, let isNamed = gossip.knowsNames(sender),
                isNamed || core.isRecovering
            {
                let version = isNamed ? WireVersion.members : WireVersion.oldest
                feed(.speaks(sender, boot: boot, version: version), now: Self.now())
            }
        }
        if gossip.hasMoved { followAddresses() }
        takeBulletins(now: Self.now())
        recallLives(now: Self.now())
    }

    /// The members know a life of this node that its disk doesn't: the disk was replaced, or went back to an earlier state, or a
    /// copy of this machine ran for a while. What was promised then is unknown, so the node has to be brought up to date first.
    /// Where that life had the later boot, what this one says is refused: it takes a still later one, once that is on disk.
    private func recallLives(now: Instant) {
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
            "the other nodes know a start of this node that its disk doesn't (\(DuplicateNodeFact.text(boot: former))): "
                + (isLater
                    ? "a copy of this machine ran, or its clock was behind when it started (set it: NTP)"
                    : "its disk was replaced, or restored from a copy")
                + ". It takes no part in elections until it has everything from them"
        )
        feed(.forgotten(boot: boot), now: now)
    }
}
