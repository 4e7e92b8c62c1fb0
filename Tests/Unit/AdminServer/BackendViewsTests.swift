// BackendViewsTests: every view of the status shows a backend's queues, outliers and scaling.

import Gossip
import Proxy
import Testing

@testable import NodeAdminServer
@testable import NodeCommands
@testable import NodeStatus
@testable import StatusTestSupport

@Suite struct BackendViewsTests {
    @Test func theStatusSaysSo() throws {
        var report = StatusReport.sample()
        report.backends[0].panic = true
        report.backends[0].queue.counted[.queued] = 3
        report.backends[0].queue.longestWaitMs = 1500
        report.backends[0].servers[0].maxConnections = 10
        report.backends[0].servers[0].metrics.counted[.outlier] = 2
        let metrics = String(decoding: StatusMetrics.text(report), as: UTF8.self)
        for line in [
            "triad_backend_panic{backend=\"api\"} 1", "triad_backend_queue_length{backend=\"api\"} 3",
            "triad_backend_queue_wait_seconds{backend=\"api\"} 1.5",
            "triad_server_sessions_max{backend=\"api\",server=\"api_1\"} 10",
            "triad_server_outliers_total{backend=\"api\",server=\"api_1\"} 2",
        ] {
            #expect(metrics.contains(line + "\n"), "\(line)")
        }
        let read = try #require(StatusReport(json: report.json()))
        #expect(read.backends[0].panic && read.backends[0].queue[.queued] == 3)
        let table = StatusTable().lines(read).joined(separator: "\n")
        #expect(table.contains("api: 3 requests queued, the oldest for 1.5s"))
        let page = String(decoding: StatusPage.html(report), as: UTF8.self)
        #expect(page.contains("panic: health checks are ignored") && page.contains("0 of 10"))
        #expect(String(decoding: StatusCSV.text(report), as: UTF8.self).contains("api,api_1,,,0,,10,"))
    }

    @Test(arguments: [false, true]) func aBackendWithFilesIsUpUnlessItHasAnOutage(hasOutage: Bool) throws {
        var report = StatusReport.sample()
        report.backends = [StatusReport.Backend(name: "docs", servers: [])]
        report.backends[0].servesFiles = true
        report.backends[0].queue.counted[.served] = 7
        report.problems = hasOutage ? [Problem(.outage, .backendFails, of: "docs", "broken").about(["docs"])] : []
        report.markSitesThatAreDown()
        let read = try #require(StatusReport(json: report.json()))
        #expect(!StatusTable().lines(read).contains { $0.hasPrefix("SERVER") })
        let csv = String(decoding: StatusCSV.text(report), as: UTF8.self)
        #expect(csv.contains("docs,BACKEND,0,,,,,7,,,,,,,,,,\(hasOutage ? "DOWN" : "UP"),"))
        let page = String(decoding: StatusPage.html(report), as: UTF8.self)
        #expect(page.contains("Backend docs") && !page.contains("0 servers") && !page.contains("Servers of docs"))
    }

    @Test func theStatusSaysIt() throws {
        var report = StatusReport.sample()
        #expect(!String(decoding: report.json(), as: UTF8.self).contains("autoscale"))
        report.backends[0].autoscale = StatusReport.Autoscale(
            min: 2, max: 9, perServer: 100, unit: "requests/s", serving: 4, desired: 5,
            reason: "412 requests/s, 100 a server",
            sinceSeconds: 130, load: 412.5, problem: nil)
        let read = try #require(StatusReport(json: report.json()))
        #expect(read.backends[0].autoscale == report.backends[0].autoscale)
        let text = try #require(report.backends[0].autoscale?.text)
        #expect(text == "5 servers desired for 2m10s (2 to 9), 4 serving; 412 requests/s, 100 a server")
        #expect(StatusTable(width: 120).lines(report).contains { $0.contains("api: 5 servers desired") })
        let metrics = String(decoding: StatusMetrics.text(report), as: UTF8.self)
        #expect(metrics.contains("triad_backend_desired_servers{backend=\"api\"} 5\n"))
        #expect(metrics.contains("triad_backend_serving_servers{backend=\"api\"} 4\n"))
        #expect(metrics.contains("triad_backend_scaling_servers_max{backend=\"api\"} 9\n"))
        #expect(metrics.contains("triad_backend_scaling_decided{backend=\"api\"} 1\n"))
        #expect(String(decoding: StatusPage.html(report), as: UTF8.self).contains("5 servers desired"))

        report.backends[0].autoscale?.desired = nil
        report.backends[0].autoscale?.sinceSeconds = nil
        report.backends[0].autoscale?.problem = "no quorum"
        #expect(
            report.backends[0].autoscale?.text
                == "no desired count (2 to 9), 4 serving; autoscaling is paused: no quorum")
        #expect(!String(decoding: StatusMetrics.text(report), as: UTF8.self).contains("desired_servers{"))
    }
}
