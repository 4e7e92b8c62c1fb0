// PageContentTests: how the page presents response times, events, revisions, deploys and problems.

import NodeSupport
import Testing

@testable import NodeAdminServer
@testable import NodeStatus
@testable import StatusTestSupport

@Suite struct PageContentTests {
    @Test func aPercentileIsShownAsItsBucket() {
        let seconds: [Double?] = [nil, 0, 0.000_3, Double(Float(0.1)), 0.7, 4.2, 9, 10, .infinity]
        let texts = ["–", "0–0.1ms", "0.25–0.5ms", "50–100ms", "0.5–1s", "2.5–5s", "5–10s", "≥ 10s", "≥ 10s"]
        #expect(seconds.map { LatencyBucket.text($0) } == texts)
    }

    @Test func aSlowTailDoesNotFlattenTheMedian() {
        var report = StatusReport.sample()
        report.hour.advance(toMs: 1_800_014_415_000)
        report.hour.observedMs[119] = 15_000
        report.hour.cluster[119].p50 = 0.002
        report.hour.cluster[119].p99 = 4.2
        let html = StatusPage.main(report)
        #expect(html.contains(#""p50" d="M270 100V70H"#) && html.contains(#""p99" d="M270 100V8H"#))
        #expect(html.contains("<span>10s</span><span>25ms</span>") && html.contains("median 1–2.5ms, p99 2.5–5s"))
    }

    @Test(arguments: ["shifting", "deployed"]) func aRunningDeployMarksItsServers(phase: String) {
        var report = StatusReport.sample()
        report.backends[0].servers[1].address = "10.0.0.21:8081"
        let json = #"{"phase": "\#(phase)", "old": ["10.0.0.21:8080"], "servers": ["10.0.0.21:8081"]}"#
        report.backends[0].deploy = DeployStatus(JSONValue(JSON5.parse(Array(json.utf8)).value))
        let html = StatusPage.main(report)
        for (server, label) in [("api_1", "old"), ("api_2", "new")] {
            #expect(html.contains("\(server)</b><span class=\"mark \(label)\"") == (phase == "shifting"))
            #expect(html.contains("\(server)<span class=\"mark \(label)\"") == (phase == "shifting"))
        }
    }

    @Test func aProblemLinksToItsRequestsAlsoWhenItIsRedacted() {
        var report = StatusReport.sample()
        #expect(!StatusPage.main(report).contains("Show the"))
        var fact = BackendFact(name: "api", servers: [])
        fact.outage = "no server is up"
        report.problems = fact.problems
        let shown = report.shown(withClients: false)
        #expect(shown.problems.map(\.isOfBackend) == [true])
        #expect(StatusPage.main(shown).contains(#"data-backend="api" data-failed="yes">Show the failed requests"#))
    }

    @Test func earlierEventsAreFolded() {
        var report = StatusReport.sample()
        #expect(!StatusPage.main(report).contains("id=\"earlier\""))
        report.events = (1...20).map { StatusEvent(atMs: $0, node: "n1", kind: "admin", text: "event \($0)") }
        let html = StatusPage.main(report)
        #expect(html.contains("event 15</span></li></ol><details id=\"earlier\"><summary>14 earlier"))
        #expect(html.contains("event 1</span></li></ol></details>"))
    }

    @Test func noButtonRollsBackAChangeOfTheNodes() {
        var report = StatusReport.sample()
        report.revisions = ["", "vip", "nodes", "frontends", "backends"].enumerated().map {
            .init(number: $0.offset + 1, atMs: 0, node: "n1", from: "", note: "", sections: [$0.element])
        }
        let html = StatusPage.main(report)
        #expect((1...5).filter { html.contains("data-revision=\"\($0)\"") } == [3, 4])
        #expect(html.contains(#"data-revision="3" data-undone="backends, frontends""#))
    }
}
