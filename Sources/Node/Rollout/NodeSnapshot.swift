// NodeSnapshot: the state of this node as the control thread publishes it to the threads of `Changes`. A value, with no
// reference to the runtime.

package import Gossip
import NodeCertificates
package import NodeConfiguration
package import NodeScout
package import NodeSupport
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
            (self.id, self.address, self.isAlive) = (id, address, isAlive)
            self.boot = boot
        }
    }

    /// The configuration in use.
    package var configuration: Configuration
    /// The proposed configuration that the data plane uses during a canary.
    package var candidate: Configuration?
    /// This node's id, member index and incarnation.
    package var node = ""
    var me = MemberID(0)
    package var boot: UInt64 = 0
    package var peers: [Peer] = []
    /// The agreed revisions; nil: a later version of Triad wrote them.
    package var log: RevisionLog? = RevisionLog()
    /// The agreed list of machines that were admitted.
    var admissions: Document?
    /// The configured and the retired gossip keys (`Keyring`).
    var documentKeys: [[UInt8]] = []
    package var hasQuorum = false
    /// How often the file was reloaded, and why the last reload was refused.
    var readings = 0
    var refusal: String?
    /// This node's checks, the agreed state of the servers, and DNS results. Only set while `Changes.wantsChecks`.
    var checks: Prober.Views?
    package var table: BackendTable?
    package var answers: [HostName: NameAnswer] = [:]
    var ports = OwnPorts()
    /// The unconfirmed revision that this node has to undo alone.
    package var expiredRevision: Int?
    /// Per minute.
    package var rates = TrafficRates.Counts()
    /// The nodes that keep the cluster from selecting a server for `balance: "single"`.
    var nodesWithoutSelections: [String] = []

    package init(
        configuration: Configuration, candidate: Configuration? = nil, node: String = "", me: MemberID = MemberID(0),
        boot: UInt64 = 0, peers: [Peer] = [], log: RevisionLog? = RevisionLog(), admissions: Document? = nil, documentKeys: [[UInt8]] = [],
        hasQuorum: Bool = false, readings: Int = 0, refusal: String? = nil, checks: Prober.Views? = nil,
        table: BackendTable? = nil, answers: [HostName: NameAnswer] = [:], ports: OwnPorts = OwnPorts(),
        expiredRevision: Int? = nil, rates: TrafficRates.Counts = TrafficRates.Counts(),
        nodesWithoutSelections: [String] = []
    ) {
        (self.configuration, self.candidate, self.node) = (configuration, candidate, node)
        (self.me, self.boot, self.peers) = (me, boot, peers)
        (self.log, self.admissions, self.hasQuorum) = (log, admissions, hasQuorum)
        (self.readings, self.refusal, self.checks) = (readings, refusal, checks)
        (self.table, self.answers, self.ports) = (table, answers, ports)
        (self.expiredRevision, self.rates, self.nodesWithoutSelections) = (
            expiredRevision, rates, nodesWithoutSelections
        )
    }

    var living: [Peer] { peers.filter(\.isAlive) }

    /// The hash of the configuration in use.
    var running: String { configuration.source.hash }

    var file: NodeFile { NodeFile(configuration) }

    /// The configuration in use, provided that the file on disk still has it.
    func ownText() throws -> [UInt8] {
        let text = configuration.source.text
        if try file.read().text == text { return text }
        throw ChangeProblem(
            description: "the configuration file on \(node) was edited but not loaded; run `triad reload` there")
    }

    /// Seals the requests between nodes.
    var vault: Vault { Vault(gossipKeys: configuration.gossip.keys, purpose: "changes") }
}

extension RevisionLog {
    /// nil: a later version of Triad wrote the document.
    package init?(_ document: Document?, keys: [[UInt8]]) {
        if let unsealed = document.flatMap(Vault(gossipKeys: keys).open) {
            self.init(unsealed.bytes)
        } else {
            // A single node without a key doesn't seal it. A log that an unknown key sealed starts again.
            self = document.flatMap { RevisionLog($0.bytes) } ?? RevisionLog()
        }
    }
}
