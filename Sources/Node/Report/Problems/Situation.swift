// Situation: the input from which problems are derived. The control thread supplies the facts, and the reporter adds
// those about metrics, servers and certificates. Pure.

import Gossip
import Proxy
import NodeConfiguration

package struct Situation: Sendable {
    /// Facts about this node, its peers and the VIP.
    var facts: [any Fact]
    /// By backend name: the servers from before a reload that still receive its requests.
    package var held: [String: [String]] = [:]
    /// By backend name: why autoscaling is paused.
    package var scaling: [String: String] = [:]
    /// The nodes not yet seen running a version that shares certificates. Empty unless an order is pending.
    package var late: [String] = []
    /// This node has no quorum and serves no clients, so servers of unknown health don't indicate an outage.
    package var isCutOff = false
    /// The outages that other nodes report.
    package var heard: [HeardFact] = []

    package init(facts: [any Fact] = [], heard: [HeardFact] = []) { (self.facts, self.heard) = (facts, heard) }

    func backends(
        _ configuration: Configuration, _ servers: ServerList, _ metrics: ClusterMetrics, now: Instant
    ) -> [BackendFact] {
        BackendFact.all(
            configuration, servers, held: held, scaling: scaling, isCutOff: isCutOff, metrics, now: now)
    }

    /// All problems, the most severe first. Another node's outage is omitted if this node reports it too.
    func problems(_ backends: [BackendFact], _ certificates: CertificateFact) -> [Problem] {
        let own = Problem.all(facts + (backends as [any Fact]) + [certificates])
        var known = Set(own.map(\.what))
        let heard = heard.flatMap { $0.problems }.filter { known.insert($0.what).inserted }
        let outages = own.prefix { $0.level == .outage }
        return outages + heard + own.dropFirst(outages.count)
    }

    /// The outages that only this node can see, to be sent to the other nodes.
    func outages(_ certificates: CertificateFact) -> [String] {
        let all: [any Fact] = facts + [certificates]
        let problems: [Problem] = all.filter(\.isOwn).flatMap(\.problems)
        return problems.filter { $0.level == .outage }.map(\.text)
    }
}

/// The result of the reporter's evaluation, which runs once a second.
package struct Findings: Sendable, Equatable {
    package var problems: [Problem]
    /// Why no server of some backend responds; nil if every backend in use has a server that does.
    package var unserved: String?
    /// The outages that only this node can see, to be sent to the other nodes.
    package var outages: [String] = []
    /// A frontend that most clients can't connect to at this node.
    package var shutOut: String?

    init(_ problems: [Problem], _ backends: [BackendFact]) {
        self.problems = problems
        unserved = backends.lazy.filter(\.isUsed).compactMap(\.unserved).first
    }
}
