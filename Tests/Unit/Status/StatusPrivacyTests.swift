// StatusPrivacyTests: the texts that quote a script lose its output for anonymous readers.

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
            #expect(problem.text.contains("hunter2") && !problem.text.redacted.contains("hunter2"))
            #expect(problem.text.redacted.hasPrefix(problem.what))
        }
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
