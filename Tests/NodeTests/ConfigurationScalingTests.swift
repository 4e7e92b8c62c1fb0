// ConfigurationScalingTests: `autoscale` as the file says it, and what the status says of it.

import Gossip
import Testing

@testable import NodeConfiguration
@testable import NodeReport

@Suite struct ConfigurationScalingTests {
    private static let keys =
        "autoscale: { min: 2, max: 9, requestsPerServer: 100, window: \"6s\", upCoolDown: \"4s\", coolDown: \"90s\" }"
    private static let full = Example.full.with(backend: keys)

    @Test func theFileSaysIt() throws {
        let rules = try Self.full.load().backends[0].autoscale
        #expect(
            rules
                == ScalingRules(
                    min: 2, max: 9, share: .requests(100), window: .seconds(6), upCoolDown: .seconds(4),
                    coolDown: .seconds(90)))
        let short = Self.full.with(Self.keys, "autoscale: { min: 1, max: 3, sessionsPerServer: 20 }")
        #expect(try short.load().backends[0].autoscale == ScalingRules(min: 1, max: 3, share: .sessions(20)))
        #expect(try Example.full.load().backends[0].autoscale == nil)
    }

    @Test(arguments: [
        ("min: 2", "min: 3"), ("max: 9", "max: 8"), ("requestsPerServer: 100", "requestsPerServer: 99"),
        ("requestsPerServer: 100", "sessionsPerServer: 100"), ("window: \"6s\"", "window: \"7s\""),
        ("upCoolDown: \"4s\"", "upCoolDown: \"5s\""), ("coolDown: \"90s\"", "coolDown: \"80s\""), (Self.keys + ",", ""),
    ])
    func nodesAgreeOnItAndReloadsNameIt(_ old: String, _ new: String) throws {
        let before = try Self.full.load()
        let after = try Self.full.with(old, new).load()
        #expect(before.digest != after.digest && before.sectionsDiffering(from: after.sectionDigests) == [.backends])
        #expect(before.changes(to: after) == "backend api: changed autoscale")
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
