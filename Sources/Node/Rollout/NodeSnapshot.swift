// NodeSnapshot: this node as the control thread hands it to a background task. The methods block: they read and write
// the history directory, and fetch missing content from other nodes.

package import Gossip
package import NodeConfiguration
package import NodeStorage
import NodeSupport
package import Proxy

package struct NodeSnapshot: Sendable {
    package struct Peer: Sendable, Equatable {
        package var id: String
        /// The address of the node's status port.
        package var address: SocketAddress?
        package var isAlive: Bool
        /// The node's current incarnation.
        package var boot: UInt64

        package init(id: String, address: SocketAddress? = nil, isAlive: Bool, boot: UInt64) {
            self.id = id
            self.address = address
            self.isAlive = isAlive
            self.boot = boot
        }
    }

    /// The configuration in use.
    package let configuration: Configuration
    package let me: MemberID
    package let inspectors: Inspectors
    package var peers: [Peer] = []
    /// The agreed revisions; nil: a later version of Triad wrote them.
    package var log: RevisionLog? = RevisionLog()
    /// The configured and the retired gossip keys (`Keyring`).
    package var documentKeys: [[UInt8]] = []
    /// The node has a quorum and has caught up with it, so `log` is current.
    package var hasQuorum = false
    /// The last revision when the node last caught up; nil: it hasn't yet. The node learned of the later ones at once.
    package var lastMissed: Int?
    /// Why the node doesn't use the last revision.
    package var revisionProblem: String?
    /// The node that `triad forget` has removed.
    package var forgotten: Configuration.NodeEntry?
    package var ports = OwnPorts()
    package var agreed = BackendTable()
    /// The first name of each certificate from `triad certificates add`.
    package var addedCertificates: [String] = []
    /// The node doesn't use all of its certificate files.
    package var holdsBackCertificates = false
    /// Milliseconds since 1970.
    package var wallMs: Int64 = 0
    package var uptime = Duration.zero
    /// The failed requests of all nodes.
    package var failedRequests = Journal(.requests)

    package init(_ configuration: Configuration, me: MemberID, _ inspectors: Inspectors) {
        (self.configuration, self.me, self.inspectors) = (configuration, me, inspectors)
    }

    package var id: String { configuration.nodes[me.index].id }
    package var living: [Peer] { peers.filter(\.isAlive) }
    /// The hash of the configuration in use.
    package var running: String { configuration.source.hash }
    package var file: NodeFile { NodeFile(configuration) }

    /// A digest of this node's configuration file as it is on disk now.
    package func fileDigest() -> String { History.hash((try? file.read().text) ?? []) }

    /// A configuration or files, from this node's history or from another node's.
    /// - Parameter node: the node that most likely has them.
    package func content(_ hash: String, _ kind: History.Kind, from node: String) throws -> [UInt8] {
        if let own = file.history.bytes(hash, kind) { return own }
        let bytes = try fetch(from: node) { peer in
            let bytes = try inspectors.histories.content(hash, kind, of: peer, configuration)
            return History.hash(bytes) == hash ? bytes : nil
        }
        try file.history.keep(bytes, as: kind)
        return bytes
    }

    /// The first result that a peer gives.
    /// - Parameter node: the node that most likely has it.
    func fetch<Value>(from node: String, _ ask: (Peer) throws -> Value?) throws -> Value {
        var problem = "there is no other node"
        // A node that has just started hasn't heard its peers yet, so those that seem unreachable are asked too, last.
        let byLikelihood = peers.filter { $0.id == node } + peers.filter { $0.id != node }
        for peer in byLikelihood.filter(\.isAlive) + byLikelihood.filter({ !$0.isAlive }) {
            do {
                if let value = try ask(peer) { return value }
                problem = "\(peer.id) doesn't have it"
            } catch { problem = "\(peer.id): \(error)" }
        }
        throw ChangeError(status: 503, description: "the revision's content can't be fetched: \(problem)")
    }

    /// The files that came with a revision.
    func carried(by revision: Revision) throws -> [CarriedFile] {
        try revision.files.flatMap { CarriedFiles(try content($0, .files, from: revision.node)) }?.files ?? []
    }

    /// A plan for this node's files that starts from the disk and has no changes yet.
    /// - Parameter text: the configuration that the node will use.
    func filePlan(_ text: [UInt8], _ log: RevisionLog, _ record: NodeRecord) -> FilePlan {
        var plan = FilePlan(file: file, text: text, inUse: configuration, log: log, record: record) {
            CarriedFiles(try content($0, .files, from: $1))?.files ?? []
        }
        plan.askPeers = { Array(filesOfPeers($0).values) }
        plan.fetchVersions = { try versions(inFiles: $0, from: $1) }
        plan.fetchFromPeers = { contentOfPeers($0) }
        return plan
    }

    /// The proposed configuration as this node would load it.
    func load(_ text: [UInt8], _ proposal: Proposal) throws -> Configuration {
        try filePlan(for: proposal, text).plan.net.preview(text, of: file) { try $0.get() }
    }

    /// - Returns: all that this node would write, and the part of it that the proposal causes.
    func filePlan(for proposal: Proposal, _ text: [UInt8]) throws -> (plan: FilePlan, changes: FileChanges) {
        let (log, record) = (log ?? RevisionLog(), file.record(of: id))
        var plan = filePlan(text, log, record)
        try plan.catchUp(after: record.taken ?? log.last?.number ?? 0, lastMissed: lastMissed ?? .max)
        plan.warnings = []
        let changes =
            if let target = proposal.rollbackTarget { plan.undo(after: target) } else {
                try plan.put(proposal.files, from: proposal.coordinator)
            }
        return (plan, changes)
    }
}
