// Situation: all that is known of what may be wrong, as one value: the facts that the control thread has, and those that the
// reporter makes of metrics, servers and certificates. Pure.

import Gossip
import Proxy
import NodeConfiguration

package struct Situation: Sendable {
    /// Of this node, the other ones and the VIP.
    var facts: [any Fact]
    /// By backend: the servers of before a reload that still do its work.
    package var held: [String: [String]] = [:]
    /// By backend: why it isn't decided how many servers it should have.
    package var scaling: [String: String] = [:]
    /// Nodes that haven't been heard with a version that shares certificates, if one is to be ordered.
    package var late: [String] = []
    /// Without a majority, and clients don't come here: what servers nobody has judged for this node are, it can't know.
    package var isCutOff = false
    /// What other nodes say of their own.
    package var heard: [HeardFact] = []

    package init(facts: [any Fact] = [], heard: [HeardFact] = []) { (self.facts, self.heard) = (facts, heard) }

    func backends(
        _ configuration: Configuration, _ servers: ServerList, _ metrics: ClusterMetrics, now: Instant
    ) -> [BackendFact] {
        BackendFact.all(
            configuration, servers, held: held, scaling: scaling, isCutOff: isCutOff, metrics, now: now)
    }

    /// All that is wrong, the worst first. What this node sees as well isn't told twice.
    func problems(_ backends: [BackendFact], _ certificates: CertificateFact) -> [Problem] {
        let own = Problem.all(facts + (backends as [any Fact]) + [certificates])
        var known = Set(own.map(\.what))
        let heard = heard.flatMap { $0.problems }.filter { known.insert($0.what).inserted }
        let outages = own.prefix { $0.level == .outage }
        return outages + heard + own.dropFirst(outages.count)
    }

    /// What keeps clients from this node, for the others to know.
    func outages(_ certificates: CertificateFact) -> [String] {
        let all: [any Fact] = facts + [certificates]
        let problems: [Problem] = all.filter(\.isOwn).flatMap(\.problems)
        return problems.filter { $0.level == .outage }.map(\.text)
    }
}

/// What is wrong at the end of a second.
package struct Findings: Sendable, Equatable {
    package var problems: [Problem]
    /// Why no server of a backend answers clients; nil: each backend that clients use has one that does.
    package var unserved: String?
    /// What keeps clients from this node, for the others to know.
    package var outages: [String] = []
    /// A frontend that most clients can't connect to at this node.
    package var shutOut: String?

    init(_ problems: [Problem], _ backends: [BackendFact]) {
        self.problems = problems
        unserved = backends.lazy.filter(\.isUsed).compactMap(\.unserved).first
    }
}
