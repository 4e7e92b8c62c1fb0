// NodeSnapshot: how things are, as the control thread tells the threads that change configurations: one value, and no way back into the
// runtime.

import Gossip
import NodeBase
import NodeCertificates
import NodeConfiguration
import Proxy

struct NodeSnapshot: Sendable {
    /// Another node.
    struct Peer: Sendable, Equatable {
        var id: String
        /// Its status port.
        var address: SocketAddress?
        var isAlive: Bool
        /// Its present start.
        var boot: UInt64
        /// Clients don't miss it for a moment: it neither leads nor only votes.
        var isSpare: Bool
    }

    /// The one in use.
    var configuration: Configuration
    /// This node's id, place and present start.
    var node = ""
    var me = MemberID(0)
    var boot: UInt64 = 0
    var peers: [Peer] = []
    /// The cluster's log of revisions.
    var document: Document?
    /// The cluster's list of machines that were admitted.
    var admissions: Document?
    var hasQuorum = false
    var leads = false
    /// How often the file was read again, and why the last time changed nothing.
    var readings = 0
    var refusal: String?
    /// What this node's own checks say, while somebody wants to know (`Changes.wantsChecks`).
    var checks: Prober.Views?
    /// Likewise what the cluster has agreed about servers, and where names lead.
    var table: BackendTable?
    var answers: [HostName: NameAnswer] = [:]
    /// Nodes that may run a version which can't read agreed documents, as long as there is none.
    var unready: [String] = []
    var ports = OwnPorts()

    var living: [Peer] { peers.filter(\.isAlive) }

    /// The text that this node runs by.
    var running: String { configuration.source.hash }

    var file: NodeFile { NodeFile(configuration) }

    /// The text that this node runs by, for others: not one that it only tries.
    func ownText() throws -> [UInt8] {
        let text = configuration.source.text
        if try file.read().text == text { return text }
        throw ChangeProblem(
            description: "\(node) doesn't run by its file now: it tries another one, or needs a `triad reload`")
    }

    /// What nodes say to each other about changes is sealed with it.
    var vault: Vault { Vault(gossipKeys: configuration.gossip.keys, purpose: "changes") }

    /// nil: a later version wrote it.
    var log: RevisionLog? {
        guard let document else { return RevisionLog() }
        if let known = Vault(gossipKeys: configuration.gossip.keys).open(document) { return RevisionLog(known.bytes) }
        // A single node without a key writes it as it is. What an unknown key sealed begins anew.
        return RevisionLog(document.bytes) ?? RevisionLog()
    }
}
