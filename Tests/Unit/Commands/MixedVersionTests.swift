// MixedVersionTests: what a change concludes, and tells the operator, while some nodes run an earlier version.

import Gossip
import NodeSupport
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeCommands
@testable import NodeConfiguration
@testable import NodeRollout

@Suite struct MixedVersionTests {
    private typealias Counts = TrafficStats.Counts

    private func result(_ owner: Counts, _ canary: Counts, outdated: String...) -> String {
        let port = TrafficStats.Port(number: 80)
        return CanaryAnalysis(
            baseline: TrafficStats(ports: [port: owner]), canary: TrafficStats(ports: [port: canary]),
            comparesRefusals: false, outdated: outdated
        ).result(on: "n2", after: .seconds(60))?.text ?? ""
    }

    @Test func aCanaryDoesNotPassLoginsThatItCannotCompare() {
        let (old, new) = (Counts(requests: 1_000), Counts(requests: 1_000, logins: 1_000))
        let unknown = "logins can't be compared"
        #expect(result(new, Counts(requests: 90, redirected: 90), outdated: "n2").contains(unknown))
        #expect(result(old, new, outdated: "n1").contains(unknown))
        #expect(result(old, old, outdated: "n1", "n2").contains(unknown))
        #expect(result(old, old, outdated: "n1").hasPrefix("canary passed"))
    }

    @Test func aLockoutFailsAgainstAnOldOwner() {
        let denied = Counts(requests: 30, configured: 30, logins: 30, deniedLogins: 30)
        #expect(result(Counts(requests: 1_000), denied, outdated: "n1").hasPrefix("canary failed"))
        #expect(result(Counts(requests: 1_000, configured: 1_000), denied, outdated: "n1").hasPrefix("canary skipped"))
    }

    @Test(arguments: [(["n3"], "n2"), ([], "n3"), (["n2", "n3"], "n3")])
    func anUpgradedCanaryNodeIsPreferred(outdated: [String], expected: String) {
        let (session, now) = (CanarySession(id: 1), Instant(nanoseconds: 1))
        var (run, view) = (CanaryRun(session, outdated: outdated), ChangeView())
        (view.node, view.owner) = ("n2", "n1")
        run.step(
            .response(node: "n1", to: .canaryOffer, .success(.offer(CanaryOffer(nodes: ["n2", "n3"])))), view, now: now)
        run.step(.tick, view, now: now.advanced(by: .seconds(1)))
        var asked: [String] = []
        while let effect = run.nextEffect() {
            if case .request(let node, .canary(.serve)) = effect { asked.append(node) }
        }
        #expect(asked == [expected])
    }

    @Test func aNodeThatTriesNoLeadershipCheckDoesNotPassIt() throws {
        let old = try #require(Examination(Array(Examination().bytes.dropLast(3))))
        var failing = Examination()
        failing.leadership = .fails("the check x fails")
        #expect(Examination.leadershipObjection(["n1": failing, "n2": old])?.contains("on n2 can't try them") == true)
        #expect(Examination.leadershipObjection(["n1": failing, "n2": old, "n3": Examination()]) == nil)
        #expect(Examination.leadershipObjection(["n2": old]) == nil)
    }

    /// The list was edited in place on n1. An earlier version says that its own differs, but doesn't send it.
    @Test(arguments: [nil, "no address\n", "192.0.2.0/24\n"])
    func aListThatCannotBeComparedIsUnknown(sent: String?) throws {
        let scratch = Scratch()
        scratch.write("office.txt", "0.0.0.0/0\n")
        let text = """
            { cluster: "web", data: "data", nodes: [{ id: "n1", address: "10.0.0.1" }],
              frontends: [{ name: "http", port: 80, backend: "web", rules: [{ notFromFile: "office.txt", answer: 403 }] }],
              backends: [{ name: "web", servers: [{ id: "a", address: "10.0.0.21:80" }] }] }
            """
        let used = try Example(text: text).placed(in: scratch).load()
        var differing = Examination()
        differing.changedFiles = ["office.txt"]
        let (old, unknown) = NodeSnapshot.baseline(used, on: "n1", ["n1": Examination(), "n2": differing]) { node, _ in
            sent.flatMap { node == "n2" ? [CarriedFile(path: "office.txt", mode: 0o600, bytes: Array($0.utf8))] : nil }
                ?? []
        }
        let isKnown = sent?.hasPrefix("192") == true
        #expect(unknown == (isKnown ? [] : ["office.txt"]))
        #expect(
            Plan(from: old, to: used, samples: [], table: nil, replacedFiles: ["office.txt"]).needsConsent == isKnown)
    }

    @Test func aPlanWithoutKeysGetsANotice() {
        func notice(_ text: String) -> String? {
            ClientOrder.notice(about: JSONValue(JSON5.parse(Array(text.utf8)).value))
        }
        #expect(notice(#"{"plan": {"needsConsent": false}}"#)?.contains("ask an upgraded node") == true)
        #expect(notice(#"{"plan": {"keys": []}}"#) == nil)
        #expect(notice(#"{"result": "unchanged"}"#) == nil)
    }
}
