// GateLine: the commands that GateState sends to the gate, the nftables rules that expire with the lease.

import Gossip

/// A command for the gate, normally one line for `nft`.
enum GateLine: Equatable, Sendable {
    /// Install the whole table, closed.
    case install
    /// Rebuild the rules for the current VIPs. An open gate stays open, and recorded flows are kept.
    /// - Parameter tracksCloses: `trackCloses` is in effect, and must be repeated afterwards.
    case renew(tracksCloses: Bool)
    /// Track the connections that this node closes, so that clients can reuse their ports sooner. Needs Linux 5.16.
    case trackCloses
    /// Add or remove the tables that keep a former owner silent while another program has removed the gate.
    case mute(Bool)
    case open(until: Instant)
    case serve
    case close
    /// Record the connections that start here. Packets of unknown flows are dropped to await retransmission, or
    /// accepted.
    case learn(dropsUnknown: Bool)
    /// Record one batch of the flows that `findFlows` found.
    case remember(part: Int)
    /// Restart the timeouts of one batch of the lasting flows that `findFlows` found.
    case refresh(part: Int)
    case forward(to: FlowRoute?)
    /// Stop forwarding, and forget all flows.
    case keep
    case remove

    var opens: Bool { if case .open = self { true } else { false } }
    /// The command is sent as one netlink message, without `nft`.
    var isMessage: Bool {
        switch self {
        case .open, .serve, .close, .refresh: true
        default: false
        }
    }
}
