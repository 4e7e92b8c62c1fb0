// TrafficSplit: what a canary asks of a node's packet path, and the state that the path reports.

package import Gossip

/// The new connections that the VIP's owner sends to the canary node.
package struct TrafficSplit: Equatable, Sendable {
    /// One client address in this many is selected.
    package static let clients = 20

    package var target: MemberID
    /// Connections to other TCP ports stay on the owner.
    package var ports: [UInt16]
    /// Hash seed that selects the canary's clients.
    package var seed: UInt32

    package init(target: MemberID, ports: [UInt16], seed: UInt32) {
        (self.target, self.ports, self.seed) = (target, ports, seed)
    }
}

package enum CanaryPathState: Equatable, Sendable {
    case off, starting, on
    /// Stays until the path is no longer wanted.
    case failed(String)

    package var isActive: Bool { self == .starting || self == .on }
}
