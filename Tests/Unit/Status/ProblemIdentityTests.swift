// ProblemIdentityTests: a problem keeps its identity while its lists and numbers change, and between versions.

import Testing

@testable import Gossip
@testable import NodeStatus

@Suite struct ProblemIdentityTests {
    /// Facts whose texts have a list of names or a number.
    private func facts(_ names: [String], _ number: Int) -> [any Fact] {
        var members = MembersFact(node: "n1", members: ["n1", "n2", "n3"])
        var founding = members
        founding.founders = names
        members.wanted = ["n1"] + names
        members.awaited = names
        var clocks = ClockFact(node: "n1")
        for name in names { clocks.offsetsMs[name] = Int64(number) * 1_000 }
        var alerts = AlertsFact(node: "n1")
        alerts.differing = names
        var vip = VIPFact(node: "n1", vips: names, isVacant: true, hasQuorum: false, hasMajority: number % 2 == 0)
        vip.missing = names.map { PeerFact(id: $0, address: "10.0.0.1", hearing: .silent) }
        var node = NodeFact()
        node.slowWriteMs = number
        node.notifyFailures = names
        let servers = (names + ["up"]).map { BackendFact.Server(id: $0, isDown: $0 != "up") }
        return [
            members, founding, clocks, alerts, vip, node, BackendFact(name: "api", servers: servers),
            AbsenceFact(node: "n2", losses: number, waitSeconds: number),
            AddressFact(node: "n1", address: "10.0.0.\(number)", strangers: names, portProblems: []),
            OldNodesFact(nodes: names),
            CheckProbationFact(failures: number, waitSeconds: number), DriftFact(revision: number, nodes: names),
            DNSCredentialsFact(node: "n1", error: nil, others: names), FileFact(awaitsRestart: names),
            DuplicateNodeFact(node: "n2", boots: [1, UInt64(number)]), NewcomerFact(names: names, problem: ""),
            FrontendFact(frontend: "web", cause: .rules, failed: number, requests: 100),
            HandshakeFact(frontend: "web", failed: [number], lost: names),
            KernelFact(
                failureReason: "\(number)", warnings: [], copyProblem: nil, conntrack: (number, 20), flows: 0,
                lag: .zero),
            MissedBackendsFact(node: "n2", backends: names, areLocal: false, outlook: .unaffected),
            SurvivorFact(.hidden(from: names)),
            ProcessorFact(isShort: true, limit: 1, standstills: number, stolen: Double(number) / 100),
            VIPProposalFact(node: "n1", agreed: names, changes: names, awaited: names),
        ]
    }

    @Test func listsAndNumbersAreNoPartOfTheIdentity() {
        for (before, after) in zip(facts(["n2"], 20), facts(["n2", "n3"], 31)) {
            #expect(before.problems.map(\.text) != after.problems.map(\.text), "\(type(of: before))")
            #expect(before.problems.map(\.id) == after.problems.map(\.id))
        }
    }

    @Test func namesAreDistinctAndFitADatagram() {
        for kind in Problem.Kind.allCases {
            #expect(Problem.Kind(name: kind.name) == kind && kind.name.utf8.count <= Bulletin.Limit.kindBytes)
        }
        let kinds: [Problem.Kind] = [
            .cannotOwnVIP, .alertURLsDiffer, .restartLosesDNSCredentials, .only4xx, .notAMember,
        ]
        let names = [
            "cannot-own-vip", "alert-urls-differ", "restart-loses-dns-credentials", "only-4xx", "not-a-member",
        ]
        #expect(kinds.map(\.name) == names)
    }

    @Test func theIdentityReachesOtherNodesWhateverTheText() {
        let long = String(repeating: "x", count: 2_000)
        let problem = Problem(.warning, .diskSlow, node: String(long.prefix(Limits.nameBytesMax)), of: "data", long)
        let bytes = Bulletin.parts(of: [problem])[0].encode()
        guard case .problems(let problems, _, _)? = Bulletin.decode(bytes) else { return #expect(Bool(false)) }
        #expect(problems.map(\.id) == [problem.id] && bytes.count <= Envelope.payloadBytesMax)
    }

    @Test func problemsOfUnknownKindsStayApart() {
        let sent = ["one thing: why", "another thing: why"].map { Problem(.warning, .other, $0) }
        guard case .problems(let problems, _, _)? = Bulletin.decode(Bulletin.parts(of: sent)[0].encode()) else {
            return #expect(Bool(false))
        }
        #expect(problems.map(\.id.subject) == ["one thing", "another thing"])
    }

    @Test func aProblemOfThisNodeAndOfAPeerIsListedOnce() {
        let fact = AddressListFact(errors: ["a typo"])
        let peer = PeerProblemsFact(node: "n2", reported: fact.problems)
        #expect(Situation(facts: [fact], peerProblems: [peer]).problems([], CertificateFact()) == fact.problems)
    }
}
