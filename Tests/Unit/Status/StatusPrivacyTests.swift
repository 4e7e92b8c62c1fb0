// StatusPrivacyTests: the texts that quote a script lose its output for anonymous readers.

import Gossip
import NodeConfiguration
import NodeSupport
import Testing

@testable import NodeStatus

@Suite struct StatusPrivacyTests {
    @Test func problemsQuoteNoScript() {
        let check = CheckReport(name: "dns", state: .failing, output: "hunter2: (hunter2)")
        let facts: [any Fact] = [
            ChecksFact(nodes: [("n1", [check])], owner: nil),
            PlatformFact(vip: "fd00::1", node: "n1", platform: nil, failureReason: "hunter2"),
            PlatformFact(vip: "fd00::1", node: "n1", platform: .init(leads: .here, problem: "hunter2")),
            PlatformFact(vip: "fd00::1", node: "n1", platform: .init(leads: .nowhere, problem: "hunter2")),
            PlatformFact(vip: "fd00::1", node: "n1", platform: .init(leads: .unknown, problem: "hunter2")),
        ]
        let problems = Problem.all(facts)
        #expect(problems.count == facts.count)
        for problem in problems {
            #expect(problem.text.contains("hunter2") && !problem.redactedText.contains("hunter2"))
            #expect(problem.redactedText.hasPrefix(problem.what))
            #expect(problem.publicText == problem.redactedText)
            #expect(WireText.redacted(problem.text) == problem.redactedText, "other nodes get no marks")
        }
    }

    @Test func marksHoldWhateverTheWordsAre() {
        var report = StatusReport(
            node: "n1", cluster: "web", version: "1", uptimeSeconds: 1, role: "leader", term: 1, quorum: true,
            state: .init(index: 1, digest: "d", configDigest: "c"))
        report.problems = [Problem(.warning, .checkFails, marked: "dns is broken\(scriptOutput: ", see hunter2")")]
        let expected = "dns is broken" + MarkedText.detailsHint
        #expect(report.shown(withClients: false).problems.map(\.text) == [expected])
        #expect(report.shown(withClients: true).problems.map(\.text) == ["dns is broken, see hunter2"])

        var watch = ProblemWatch()
        _ = watch.logLines(report.problems, now: Instant(nanoseconds: 0))
        let lines = watch.logLines(report.problems, now: Instant(nanoseconds: 2_000_000_000))
        #expect(lines.map(\.publicText) == [expected])
    }

    @Test func marksRevealNothingThatTheWordsHide() {
        let platform = StatusReport.VIP.Platform(leads: .elsewhere, name: "i-7 (hunter2)", problem: "refused")
        let problems = PlatformFact(vip: "10.0.0.1", node: "n1", platform: platform).problems
        #expect(problems.map(\.redactedText) == problems.map { WireText.redacted($0.text) })
        #expect(problems.map { $0.redactedText.contains("hunter2") } == [false])
    }

    @Test(arguments: [
        ("the check dns fails", ": hunter2"), ("n2 can't take over: it fails the check dns", " (hunter2: x)"),
        ("order failed: /bin/dns exited with 3", ": hunter2"), ("/bin/dns was ended by signal 9", ": hunter2"),
        ("/bin/cloud where printed", " \"hunter2\"; expected here"),
    ]) func eventsQuoteNoScript(kept: String, output: String) {
        let event = StatusEvent(atMs: 0, node: "n1", kind: "check-failed", text: kept + output)
        #expect(event.shown(withClients: true) == event)
        #expect(event.shown(withClients: false).text.hasPrefix("\(kept) … ("))
        #expect(!event.shown(withClients: false).text.contains("hunter2"))
    }
}
