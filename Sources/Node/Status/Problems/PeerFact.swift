// PeerFact: problems with another node: gossip that doesn't get through, and differences in configuration, state or
// key.

import Glibc
package import Gossip
import Proxy
import NodeConfiguration
import NodeSupport

package struct PeerFact: Fact {
    /// Gossip from a node counts as interrupted after this time. Nodes send ten times a second.
    package static let hearingPause = Duration.seconds(2)
    /// For this long after a start, missing gossip isn't reported.
    package static let settlingTime = Duration.seconds(5)
    /// Bits per node in `NodeField.notReceivingFrom`.
    package static let deafnessBits = 4

    /// The state of the gossip between the two nodes, as far as this node can tell.
    package enum Hearing: Sendable, Equatable {
        case good
        /// No gossip arrives from the peer, and the cause is unknown.
        case silent
        case onlyByOthers
        /// Sending to the peer fails with this errno.
        case unsendable(Int32)
        /// This node drops the peer's datagrams.
        case refused(DropReason)
        /// The peer drops this node's datagrams for this reason; nil: they don't arrive.
        case notReceiving(DropReason?)
        /// The peer reports that it gets no gossip from this node, without a reason.
        case notReceivingUnexplained
    }

    var id: String
    var address: String
    package var hearing: Hearing
    /// This node's gossip port.
    package var port: UInt16 = 7946
    /// The sections in which the peer's configuration differs; nil if it is the same.
    package var differs: [String]?
    /// The sections whose digests include certificate files, so they can differ between equal configuration files.
    package var sectionsWithCertificates: [String] = []
    /// The peer has a different state at the same log index.
    package var disagrees = false
    /// The index in this node's key file of the key with which the peer signs.
    package var key = 0
    /// Packets to the peer leave through the VIP's interface, without a router.
    package var isNeighbour = true

    package init(id: String, address: String, hearing: Hearing = .good) {
        (self.id, self.address, self.hearing) = (id, address, hearing)
    }

    package var problems: [Problem] { hearingProblems + differences }

    /// A third node can't see a broken path between these two. The end that hears nothing reports it.
    package var shared: [Problem] { hearing == .onlyByOthers ? hearingProblems : [] }

    private var hearingProblems: [Problem] {
        let firewall = "look for a firewall on that node or in between (UDP port \(port))"
        let kind: Problem.Kind
        let text: String
        switch hearing {
        case .good: return []
        case .silent:
            kind = .nodeUnreachable
            text =
                "node \(id) is unreachable: its machine is down or disconnected, or Triad isn't running there (systemctl status triad)"
        case .onlyByOthers:
            let text =
                "node \(id) reaches other nodes but not this one: look for a firewall on this node or in between (UDP port \(port))"
            return [Problem(.warning, .gossipIndirect, of: id, text)]
        case .unsendable(let code):
            kind = .gossipUnsendable
            text = Self.unsendable(id, address, code)
        case .refused(let reason):
            kind = .gossipRejected
            text = "gossip from node \(id) is rejected: \(reason.explanation)"
        case .notReceiving(let reason):
            kind = .gossipUnheard
            text = "node \(id) gets no gossip from this node: \(reason?.charge ?? firewall)"
        case .notReceivingUnexplained:
            kind = .gossipUnheard
            text = "node \(id) gets no gossip from this node: check its status for rejected gossip, or \(firewall)"
        }
        return [Problem(.warning, kind, node: id, text)]
    }

    /// - Parameter code: errno.
    package static func unsendable(_ id: String, _ address: String, _ code: Int32) -> String {
        let why =
            switch code {
            case EPERM, EACCES: "a firewall on this machine blocks it (nft list ruleset, iptables -S OUTPUT)"
            case ENETUNREACH, EHOSTUNREACH: "this machine has no route to it (ip route get \(address))"
            default: System.explain(code)
            }
        return "nothing can be sent to node \(id) at \(address): \(why)"
    }

    /// Why `nodes`, which all have this peer's `hearing`, are missing: `n1 and n2 are unreachable`.
    func absence(of nodes: [String]) -> String {
        let isOne = nodes.count == 1
        return switch hearing {
        case .good, .silent, .onlyByOthers: "\(nodes.listed) \(isOne ? "is" : "are") unreachable"
        case .unsendable: "nothing can be sent to \(nodes.listed)"
        case .refused(let reason):
            "gossip from \(nodes.listed) is rejected because \(reason.parts.cause)"
        case .notReceiving, .notReceivingUnexplained:
            "\(nodes.listed) \(isOne ? "gets" : "get") no gossip from this node"
        }
    }

    /// The remedy for `absence(of:)`; nil if the problem of each node already gives it.
    var remedy: String? {
        switch hearing {
        case .good, .silent, .onlyByOthers: "start Triad there, or fix the network between the nodes"
        case .refused(let reason): reason.parts.remedy
        case .unsendable, .notReceiving, .notReceivingUnexplained: nil
        }
    }

    private var differences: [Problem] {
        var problems: [Problem] = []
        if let differs, !differs.isEmpty, differs.allSatisfy(sectionsWithCertificates.contains) {
            problems.append(
                Problem(
                    .notice, .configurationDiffers, node: id,
                    "node \(id) uses different certificates or a different configuration file; what differs: "
                        + "\(differs.joined(separator: ", ")) (if the files are equal, copy the same certificates to every node)"
                ))
        } else if let differs {
            let advice = differs == [Configuration.Section.vip.rawValue] ? " (\(Self.interfaceAdvice))" : ""
            let what = differs.isEmpty ? "" : "; what differs: \(differs.joined(separator: ", "))\(advice)"
            problems.append(
                Problem(
                    .notice, .configurationDiffers, node: id, "node \(id) uses a different configuration file\(what)"))
        }
        if disagrees {
            problems.append(
                Problem(
                    .warning, .stateDiffers, node: id,
                    "node \(id) has a DIFFERENT STATE at the same index: compare `state.digest` on both nodes"
                ))
        }
        if key > 0 {
            problems.append(
                Problem(
                    .notice, .keyDiffers, node: id,
                    "node \(id) signs gossip with key \(key + 1) of this node's key file, not with key 1"))
        }
        if !isNeighbour {
            problems.append(
                Problem(
                    .notice, .notANeighbour, node: id,
                    "node \(id) isn't directly connected on the VIP's interface (see `ip route get` for its address): a handover "
                        + "to it can't keep connections open, and drains them first"))
        }
        return problems
    }

    /// For nodes whose files differ in the VIP alone.
    private static let interfaceAdvice =
        "if machines have different names for the interface, set nodes[].interface"
}

extension DropReason {
    /// The cause, with the remedy if one is known.
    fileprivate var explanation: String { remedy ?? charge ?? "\(self)" }

    /// Why a datagram was dropped, for reasons that indicate a misconfiguration; nil for normal network effects.
    package var charge: String? {
        switch self {
        case .badMAC: "it is signed with a different key"
        case .otherCluster: "it comes from a cluster with a different name, or with different nodes"
        case .otherVersion: "it comes from a release before \(Version.previous)"
        case .badMagic: "it comes from another program"
        case .unknownSender, .notForMe: "the two configuration files list different nodes, or mix up their addresses"
        case .fromOurselves: "both nodes have the same id"
        case .oldBoot:
            "a later start of the sender is known, so another process runs as that node, or its clock was behind when it started"
        case .tooShort, .tooLong, .replayed, .tooLate: nil
        }
    }

    /// The cause and its remedy, separated by a colon; nil for normal network effects.
    package var remedy: String? {
        switch self {
        case .badMAC: "it is signed with a different gossip key: copy one key file to every node"
        case .otherCluster:
            "the sender's cluster has a different name, or different nodes: copy one configuration file to every node, "
                + "and restart the nodes that used a different one"
        case .otherVersion: "it comes from a release before \(Version.previous): \(Version.upgradeRemedy)"
        case .badMagic: "it comes from another program: find out what sends to this port from there"
        case .unknownSender, .notForMe:
            "it is addressed to another node: the configuration files differ, or their addresses are mixed up"
        case .fromOurselves: "another node runs with this node's id: check --node (TRIAD_NODE) there"
        case .tooShort, .tooLong, .oldBoot, .replayed, .tooLate: nil
        }
    }

    /// `explanation`, split at its colon.
    fileprivate var parts: (cause: String, remedy: String?) {
        guard let colon = explanation.firstRange(of: ": ") else { return (explanation, nil) }
        return (String(explanation[..<colon.lowerBound]), String(explanation[colon.upperBound...]))
    }
}
