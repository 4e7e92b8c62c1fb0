// CheckResultsTests: when a node's failed health checks count against it.

import Testing

@testable import Gossip
@testable import NodeStatus

@Suite struct CheckResultsTests {
    /// - Parameter text: `x` for an unanswered check, `e` for an error response and `.` for a pass, oldest first.
    private func results(_ text: String) -> CheckResults {
        func bits(of marks: String) -> UInt64 { text.reduce(0) { $0 << 1 | (marks.contains($1) ? 1 : 0) } }
        return CheckResults(server: .max, failureBits: bits(of: "xe"), errorResponseBits: bits(of: "e"))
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
        ("a lost path to a server with errors", "e..e..e..xx", "e..e..e..e..", false),
        ("shared errors", ".e.e..eee", "e.ee..e.e..", true),
        ("shared errors and timeouts", ".e.x..exx", "x.ex..e.x..", true),
        ("one timeout after errors", ".e.e..eex", "e.ee..e.e..", true),
        ("no pass at all", String(repeating: "x", count: 32), String(repeating: "xxxxxxx.", count: 4), false),
    ])
    func onlySharedFailuresExcuseANode(situation: String, own: String, other: String, isChance: Bool) {
        #expect(results(own).isChance(beside: results(other)) == isChance, "\(situation)")
    }

    @Test func allContestedServersFitADatagram() {
        let longest = CheckResults(server: .max, failureBits: .max - 1, errorResponseBits: .max - 1)
        let bulletin = Bulletin.results(Array(repeating: longest, count: ReachSurvey.contestedMax))
        #expect(bulletin.encode().count <= Envelope.payloadBytesMax)
        #expect(Bulletin.decode(bulletin.encode()) == bulletin)
    }

    /// The lower half of the number is all that 0.2.1881 sends and reads.
    @Test func errorResponsesTravelAboveTheFailures() {
        var reader = ByteReader(results("xe.").bytes)
        #expect(reader.fixed64() == .max)
        #expect(reader.varint() == 0b010 << 32 | 0b110)
    }
}
