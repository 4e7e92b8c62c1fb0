// ConfigurationProtectionTests: limits per source, slow clients and the access log, as the file says them.

import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import Proxy

@Suite struct ConfigurationProtectionTests {
    private static let limits =
        "perSource: { connections: 50, connectionRate: \"600/m\", requestRate: \"100/s\", prefixV6: 56, "
        + "exemptSources: [\"10.0.0.0/8\", \"2001:db8::1\"] }"

    @Test func limitsPerSourceReachTheDataPlane() throws {
        let configuration = try Example.full.with(frontend: Self.limits).load()
        let sources = try #require(configuration.proxySettings(workers: 1).frontends[0].sources)
        #expect(sources.connections == 50 && sources.prefixV6 == 56)
        #expect(sources.connectionRate == SourceRate(events: 600, seconds: 60, burst: 600))
        #expect(sources.requestRate == SourceRate(events: 100, seconds: 1, burst: 100))
        let inside = try #require(SocketAddress("10.1.2.3:1"))
        #expect(sources.exempt.count == 2 && sources.exempt[0].contains(inside) && !sources.exempt[1].contains(inside))
        #expect(try Example.full.settings().frontends[0].sources == nil)
    }

    @Test func theLogAndTheRestReachTheDataPlane() throws {
        var example = Example.full.with("{ level: \"info\" }", "{ access: { to: \"a.log\", query: false } }")
            .with("headers: 100,", "headers: 100, minimumRate: \"1KiB\", requestBody: \"10MiB\",")
        example.file = "/etc/triad/triad.json5"
        let configuration = try example.load()
        let settings = configuration.proxySettings(workers: 1)
        var log = AccessLogSettings(target: .file("/etc/triad/a.log"), style: .json, keepsQuery: false)
        log.sparedFolder = configuration.data
        #expect(settings.accessLog == log)
        #expect(settings.limits.minimumRate == 1_024 && settings.limits.requestBodyBytesMax == 10 << 20)
        let stderr = Example.full.with(
            "{ level: \"info\" }", "{ access: { to: \"stderr\", format: \"haproxy\" } }")
        let classic = try stderr.settings().accessLog
        #expect(classic?.target == .stderr && classic?.style == .haproxy)
        let plain = try Example.full.settings()
        #expect(plain.accessLog == nil && plain.limits.minimumRate == 250)
        #expect(plain.limits.requestBodyBytesMax == .max)
    }

    @Test func aFrontendHasItsOwnMinimumRate() throws {
        let settings = try Example.least.with(frontend: "minimumRate: \"0B\"").settings()
        #expect(settings.frontends[0].minimumRate == 0 && settings.limits.minimumRate == 250)
    }

    @Test func nodesAgreeOnLimitsButNotOnLogs() throws {
        let plain = try Example.full.load()
        let limited = try Example.full.with(frontend: Self.limits).load()
        #expect(plain.sectionsDiffering(from: limited.sectionDigests) == [.frontends])
        for (old, new) in [
            ("50,", "51,"), ("600/m", "600/h"), ("100/s", "99/s"), ("56", "64"), ("10.0.0.0/8", "11.0.0.0/8"),
        ] {
            let other = try Example.full.with(frontend: Self.limits.replacing(old, with: new)).load()
            #expect(limited.sectionsDiffering(from: other.sectionDigests) == [.frontends], "\(new)")
        }
        for more in ["minimumRate: \"0B\"", "requestBody: \"1MiB\""] {
            let other = try Example.full.with("headers: 100", "headers: 100, \(more)").load()
            #expect(plain.sectionsDiffering(from: other.sectionDigests) == [.limits], "\(more)")
        }
        let logged = try Example.full.with("\"info\"", "\"info\", access: { to: \"stdout\" }").load()
        #expect(plain.digest == logged.digest && plain.changes(to: logged) == "changed log")
    }
}
