// CheckResultsTests: when a node's failed health checks count against it.

import Testing

@testable import Gossip
@testable import NodeStatus

@Suite struct CheckResultsTests {
    /// - Parameter text: `x` for a failure and `.` for a pass, oldest first.
    private func results(_ text: String) -> CheckResults {
        CheckResults(server: .max, failureBits: text.reduce(0) { $0 << 1 | ($1 == "x" ? 1 : 0) })
    }

    @Test(arguments: [
        ("only this node fails", "xx", "........", false),
        ("only this node loses packets", "x.xx.x.xx.", "..........", false),
        ("a restart that only the other node sees end", "xxxxxxxxxxx", "xxxxxx.....", false),
        ("a fault some time after a restart", "xxxxxx......xx", "xxxxxx........", false),
        ("a fault after two restarts", "xxxxxx...xxxxxx......xx", "xxxxxx...xxxxxx........", false),
        ("a far worse node", "xxxx.xxx.xxxxx.xxx.x", "x.......x........x..", false),
        ("a fault beside rare failures", "xxxx", "x.......x..........", false),
        ("a loss that has just begun", "xx.x", "x....", true),
        ("a shared loss", ".x.xxxxxx", "x.xx..x.x..", true),
        ("a fault during a shared loss", "xxxxxxxxxx", "x.xx..x.x..", false),
        ("no pass at all", String(repeating: "x", count: 32), String(repeating: "xxxxxxx.", count: 4), false),
    ])
    func onlySharedFailuresExcuseANode(situation: String, own: String, other: String, isChance: Bool) {
        #expect(results(own).isChance(beside: results(other)) == isChance, "\(situation)")
    }

    @Test func allContestedServersFitADatagram() {
        let longest = CheckResults(server: .max, failureBits: .max - 1)
        let bulletin = Bulletin.results(Array(repeating: longest, count: ReachSurvey.contestedMax))
        #expect(bulletin.encode().count <= Envelope.payloadBytesMax)
        #expect(Bulletin.decode(bulletin.encode()) == bulletin)
    }
}
