// MembersTests: how a node stores and reports the cluster's membership.

import Gossip
import NodeSupport
import Testing

@testable import CommonTestSupport
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeStatus
@testable import NodeStorage

@Suite("What a node says of members") struct MembersTests {
    private let roster = Roster.atStart(
        RecoveredState(), of: "n1", wanted: ["n1", "n2", "n3"].map { Roster.Node(name: $0, address: [1]) },
        timing: .standard
    ).roster

    @Test func byWhomItWentIsOnDisk() throws {
        let scratch = Scratch()
        #expect(MembersFile.read(in: scratch.path) == nil)
        try MembersFile.write(roster, in: scratch.path)
        try MembersFile.write(roster, in: scratch.path)
        #expect(MembersFile.read(in: scratch.path) == roster)
        MembersFile.remove(in: scratch.path)
        #expect(MembersFile.read(in: scratch.path) == nil, "the log says it now")
    }

    @Test func placesAreByNumberAndAFileComesFirst() {
        var file = Configuration.NodeEntry(id: "n2", encodedAddress: Array("10.0.0.9 8083 8084".utf8))
        file.priority = 7
        let nodes = [file].seated(roster)
        #expect(nodes.count == Limits.memberSlotsMax && nodes[1] == file && nodes[3].id.isEmpty)
        #expect(nodes[0].id == "n1" && nodes[0].address.isEmpty, "an address that can't be read leads nowhere")
        #expect(Configuration.NodeEntry(id: "n2", encodedAddress: file.encodedAddress).address == "10.0.0.9")
    }

    @Test func aBlockedChangeReportsItsCauseAndRemedy() throws {
        func text(_ change: (inout MembersFact) -> Void) -> String {
            var fact = MembersFact(node: "n1", members: ["n1", "n2", "n3"])
            change(&fact)
            return fact.problems.map(\.text).joined()
        }
        #expect(text { _ in }.isEmpty)
        let founding = text { ($0.founders, $0.canBegin) = (["n3"], true) }
        #expect(founding.contains("waits for n3") && founding.contains("triad force-leader --node n1"))
        #expect(!text { $0.founders = ["n2", "n3"] }.contains("force-leader"), "it would be refused")
        let more = ["n1", "n2", "n3", "n4", "n5"]
        #expect(text { $0.proposals = [("n2", more)] }.contains("n2: n1, n2, n3, n4 and n5"))
        #expect(
            text { ($0.proposals, $0.wanted, $0.awaited) = ([("n2", more)], more, ["n5"]) }.contains("waits for n5"))
        #expect(text { $0.isMember = false }.contains("doesn't belong to the cluster"))
    }
}
