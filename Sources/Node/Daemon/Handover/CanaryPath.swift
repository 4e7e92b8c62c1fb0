// CanaryPath: the state of a canary's packet path on this node. The canary's state machines set what they want, and
// `CanaryRouting` carries it out. Control thread.
//
// The canary node has the VIPs on its interface behind a gate that answers no ARP, as after a planned move:
//
//   off ── wanted ──▶ routing local programs to the owner ──▶ serving ⇄ draining ── no connection is left ──▶ off
//
// The owner diverts new connections while a split is wanted. It forwards the diverted ones until their target has
// drained.

import Gossip
import NodeFence
import NodeRollout

struct CanaryPath {
    typealias State = CanaryPathState

    /// The canary node has the VIPs on its interface.
    struct Serving {
        /// The core's last order to the fence at the start. A later order replaces the canary's.
        let order: UInt64
        var drain: Drain?
        /// Since when no peer reports that it forwards packets to this node.
        var unreachableSince: Instant?
    }

    /// Set on the canary node.
    var wantsToAccept = false {
        didSet {
            if wantsToAccept == oldValue { return }
            (accepting, acceptDeadline) = (wantsToAccept ? .starting : .off, nil)
        }
    }
    /// Set on the VIP's owner.
    var wantedSplit: TrafficSplit? {
        didSet {
            if wantedSplit == oldValue { return }
            (splitting, splitDeadline) = (wantedSplit == nil ? .off : .starting, nil)
            splitID += 1
        }
    }
    /// Both are `.off` as soon as they are not wanted, even while diverted connections continue.
    var accepting = State.off
    var splitting = State.off

    var serving: Serving?
    /// Accepting fails if it hasn't started by then.
    var acceptDeadline: Instant?

    private(set) var splitID: UInt64 = 0
    /// The split fails if the fence hasn't confirmed it again by then.
    var splitDeadline: Instant?
    /// The nodes that the owner forwards connections to, each with the time at which that ends; nil: no end is set.
    var targets: [MemberID: Instant?] = [:]

    /// The path polls, because it depends on the kernel's state and on other nodes' metrics.
    func deadline(now: Instant) -> Instant? {
        if accepting == .starting || splitting == .starting { return now.advanced(by: .milliseconds(10)) }
        return serving != nil || !targets.isEmpty ? now.advanced(by: .milliseconds(100)) : nil
    }
}

/// A node's part in canaries, which it sends to its peers once a second (`NodeField.canary`). Older versions send none
/// of it.
struct CanaryFlags: OptionSet {
    let rawValue: UInt64

    /// The node could be a canary node.
    static let available = CanaryFlags(rawValue: 1 << 0)
    /// The node takes new diverted connections.
    static let accepting = CanaryFlags(rawValue: 1 << 1)
    /// The node may have diverted connections.
    static let serving = CanaryFlags(rawValue: 1 << 2)

    /// The node forwards diverted connections to this member.
    static func forwards(to member: MemberID) -> CanaryFlags { CanaryFlags(rawValue: 1 << (8 + member.index)) }
}
