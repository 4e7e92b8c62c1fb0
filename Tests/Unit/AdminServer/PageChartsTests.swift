// PageChartsTests: what the page draws of the last hour, and which backends it folds.

import Testing

@testable import NodeAdminServer
@testable import NodeStatus
@testable import StatusTestSupport

@Suite struct PageChartsTests {
    @Test func missingDataIsAGapAndNoTrafficIsZero() {
        var report = StatusReport.sample()
        report.hour.advance(toMs: 1_800_014_415_000)
        report.hour.observedMs.replaceSubrange(116..., with: [30_000, 0, 30_000, 15_000])
        (report.hour.cluster[116].requests, report.hour.cluster[119].requests) = (300, 75)
        report.timeline = Timeline(rows: [Timeline.Row(.deploy, "<i>", atMs: report.hour.nowMs)])
        let html = StatusPage.main(report)
        let parts = [
            #""requests" d="M180 100V0H210V100M240 100V100H270V50H300V100""#,
            #""gap" d="M0 100V0H180V100M210 100V0H240V100""#, #""deploy" d="M285 "#,
            #"data-start="1800014130000""#, "|no data|0/s|5/s – &lt;i&gt;",
        ]
        for part in parts { #expect(html.contains(part)) }
        report.hour.observedMs[118] = 5_000
        #expect(StatusPage.main(report).contains("M210 100V0H270V100"))
    }

    @Test func foldingHidesNoProblem() {
        var report = StatusReport.sample()
        report.backends = (0..<30).map { number in
            var server = StatusReport.server("s", (20..<29).contains(number) ? "down" : "up")
            (server.views, server.work) = ([], .init())
            return .init(name: "b\(number)", servers: [server])
        }
        report.problems = [Problem(.notice, .other, quoting: "retries hide errors of server b29/s").about(["b29"])]
        let html = StatusPage.main(report, opened: ["b3", "gone"])
        #expect((0..<30).filter { html.contains("<section id=\"backend-b\($0)\"") } == [3] + Array(20..<28))
        for tile in [#"b28" class="bad" href"#, #"b29" class="odd" href"#, #"b0" href"#] {
            #expect(html.contains(tile))
        }
    }
}
