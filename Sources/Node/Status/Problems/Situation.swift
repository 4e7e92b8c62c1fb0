// Situation: the input from which problems are derived. The control thread supplies the facts, and the reporter adds
// those about metrics, servers and certificates. Pure.

import Gossip
package import Proxy
import NodeConfiguration

package struct Situation: Sendable {
    /// Facts about this node, its peers and the VIP.
    package var facts: [any Fact]
    package var node = NodeFact()
    /// By backend name: the servers from before a reload that still receive its requests.
    package var held: [String: [String]] = [:]
    /// By backend name: why autoscaling is paused.
    package var scaling: [String: String] = [:]
    /// By backend name: a current or recent owner of the VIP that reaches none of its servers, unlike another node.
    package var missedByOwner: [String: String] = [:]
    /// A current or recent owner of the VIP that loses packets.
    package var lossyOwner: String?
    /// This node has no quorum and serves no clients, so servers of unknown health don't indicate an outage.
    package var isCutOff = false
    /// This node's latest health checks.
    package var checks: Prober.Views = [:]
    /// The problems that other nodes report.
    package var peerProblems: [PeerProblemsFact] = []

    package init(facts: [any Fact] = [], peerProblems: [PeerProblemsFact] = []) {
        (self.facts, self.peerProblems) = (facts, peerProblems)
    }

    func backends(
        _ configuration: Configuration, _ servers: ServerList, _ metrics: ClusterMetrics, now: Instant
    ) -> [BackendFact] {
        BackendFact.all(
            configuration, servers, self, metrics, now: now)
    }

    /// The order of equally severe problems, whichever component reports them. Other facts follow.
    private static let order: [any Fact.Type] = [
        VIPFact.self, PortFact.self, ProberFact.self, ChecksFact.self, CheckProbationFact.self, KernelFact.self,
        NodeFact.self, DriftFact.self, FileFact.self, RestartFact.self, AddressListFact.self, QuarantineFact.self,
        NewcomerFact.self, ProcessorFact.self, PlatformFact.self, PeerFact.self, FitnessFact.self,
        MissedBackendsFact.self, LossyNodeFact.self, DiskFact.self,
        DuplicateNodeFact.self, AbsenceFact.self, StatusPortFact.self, SelectionFact.self, MembersFact.self,
        VIPProposalFact.self, AddressFact.self, OldNodesFact.self,
    ]

    private var ordered: [any Fact] {
        func rank(_ fact: any Fact) -> Int { Self.order.firstIndex { $0 == type(of: fact) } ?? .max }
        return (facts + [node]).map { (rank($0), $0) }.sorted { $0.0 < $1.0 }.map(\.1)
    }

    /// All problems, the most severe first.
    func problems(_ backends: [BackendFact], _ certificates: CertificateFact) -> [Problem] {
        let facts = ordered + (backends as [any Fact]) + [certificates]
        let own = Problem.all(facts)
        if peerProblems.isEmpty { return own }
        let same = Set((own.filter { $0.level == .outage } + facts.flatMap(\.shared)).map(\.id))
        var outages: Set<Problem.ID> = []
        let heard = peerProblems.flatMap { $0.problems(besides: same) }
            .filter { $0.level != .outage || outages.insert($0.id).inserted }
        // A node's own report replaces what this node infers about it, because only the report has the cause.
        let reported = Set(heard.lazy.map(\.id).filter { !$0.node.isEmpty })
        return Problem.ranked(own.filter { !reported.contains($0.id) } + heard)
    }

    /// The problems that only this node can see, to be sent to the other nodes. The most severe come first.
    func shared(_ certificates: CertificateFact) -> [Problem] {
        Problem.ranked((ordered + [certificates]).flatMap(\.shared))
    }
}

/// The result of the reporter's evaluation, which runs once a second.
package struct Findings: Sendable, Equatable {
    package var problems: [Problem]
    /// Why no server of some backend responds; nil if every backend in use has a server that does.
    package var unserved: String?
    /// The backends whose servers all fail their health checks, but serve requests.
    package var failingOpen: Set<String>
    /// The problems that only this node can see, to be sent to the other nodes.
    package var shared: [Problem] = []
    /// The frontends that accepted clients in the last second, or are at a connection limit.
    package var busy: Set<String> = []
    /// A frontend that most clients can't connect to at this node.
    package var shutOut: String?
    /// By backend.
    var requests: [String: OwnRequests] = [:]
    /// The backends whose clients get no response right now, whether or not requests have ended.
    var acute: Set<String>
    /// By backend.
    var lacks: [String: ServerLack] = [:]

    init(_ problems: [Problem], _ backends: [BackendFact]) {
        self.problems = problems
        acute = Set(backends.lazy.filter { $0.unserved != nil || $0.clients.lately[.overdue] > 0 }.map(\.name))
        for backend in backends where backend.outage != nil { lacks[backend.name] = ServerLack(backend.servers) }
        failingOpen = Set(backends.lazy.filter(\.failsOpen).map(\.name))
        unserved = backends.lazy.filter { $0.isUsed && !$0.isDiscovered }.compactMap(\.unserved).first
    }
}
