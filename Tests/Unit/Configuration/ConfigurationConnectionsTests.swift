// ConfigurationConnectionsTests: parsing, applying and comparing backend connection settings and per-frontend and
// per-backend timeouts, and reporting them after a reload.

import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration

@Suite struct ConfigurationConnectionsTests {
    @Test func timeoutsOfTheirOwnStandInForTheFiles() throws {
        let settings = try Example.least.with(
            top: "timeouts: { request: \"3s\", connect: \"4s\", idleServer: \"9s\", server: \"45s\" }",
            frontend: "timeouts: { client: \"2m\", keepAlive: \"5s\" }",
            backend: "timeouts: { server: \"10m\", queue: \"7s\", halfClosed: \"8s\" }"
        ).settings()
        var all = ProxyTimeouts()
        (all.requestMs, all.connectMs, all.idleServerMs, all.serverMs) = (3_000, 4_000, 9_000, 45_000)
        #expect(settings.timeouts == all)
        var frontend = all
        (frontend.clientMs, frontend.keepAliveMs) = (120_000, 5_000)
        #expect(settings.frontends[0].timeouts == frontend)
        var backend = all
        (backend.serverMs, backend.queueMs, backend.halfClosedMs) = (600_000, 7_000, 8_000)
        #expect(settings.backends[0].timeouts == backend)
    }

    /// Each key of the two sections sets the span that it names, and no other.
    @Test func eachTimeoutIsItsOwn() throws {
        let standard = try Example.least.settings().timeouts
        let spans: [String: (ProxyTimeouts) -> Int] = [
            "connect": \.connectMs, "queue": \.queueMs, "request": \.requestMs, "client": \.clientMs,
            "server": \.serverMs, "keepAlive": \.keepAliveMs, "tunnel": \.tunnelMs, "halfClosed": \.halfClosedMs,
            "idleServer": \.idleServerMs,
        ]
        func check(_ changed: ProxyTimeouts?, _ name: String) throws {
            let changed = try #require(changed)
            for (other, span) in spans { #expect(span(changed) == (other == name ? 1_234 : span(standard)), "\(name)") }
        }
        for name in spans.keys {
            try check(Example.least.with(top: "timeouts: { \(name): \"1234ms\" }").settings().timeouts, name)
        }
        for name in Configuration.Timeouts.frontendKeyTable.names {
            try check(
                Example.least.with(frontend: "timeouts: { \(name): \"1234ms\" }").settings().frontends[0].timeouts, name
            )
        }
        for name in Configuration.Timeouts.backendKeyTable.names {
            try check(
                Example.least.with(backend: "timeouts: { \(name): \"1234ms\" }").settings().backends[0].timeouts, name)
        }
    }

    @Test func theRestReachesTheDataPlane() throws {
        let plain = try Example.least.settings()
        #expect(plain.frontends[0].timeouts == nil && !plain.frontends[0].isClientSecure)
        #expect(plain.backends[0].timeouts == nil && plain.backends[0].reuse == .safe)
        #expect(
            !plain.backends[0].resetsWhenDown && !plain.backends[0].abortsOnClose && !plain.backends[0].usesOneBackup)
        #expect(plain.backends[0].hashBoundPercent == 0)
        let changed = try Example.least.with(
            frontend: "clientScheme: \"https\"",
            backend:
                "reuse: \"never\", onDown: \"reset\", abortOnClose: true, backups: \"first\", balance: \"hash\", hashBound: \"150%\""
        ).settings()
        #expect(changed.frontends[0].isClientSecure)
        let backend = changed.backends[0]
        #expect(backend.reuse == .never && backend.resetsWhenDown && backend.abortsOnClose && backend.usesOneBackup)
        #expect(backend.hashBoundPercent == 150)
        let unbound = try Example.least.with(backend: "balance: \"hash\", hashBound: \"none\"").settings()
        #expect(unbound.backends[0].hashBoundPercent == 0)
    }

    @Test func aTCPFrontendMayLimitTheWaitForARequest() throws {
        _ = try Example.least.with(frontend: "mode: \"tcp\", timeouts: { request: \"5s\" }").load()
    }

    @Test func nodesNoticeAndReloadsTell() throws {
        let plain = try Example.least.load()
        let changes: [(String, String)] = [
            ("timeouts: { server: \"5m\" }", "timeouts"), ("reuse: \"never\"", "reuse"),
            ("onDown: \"reset\"", "onDown"),
            ("abortOnClose: true", "abortOnClose"), ("backups: \"first\"", "backups"),
        ]
        for (text, name) in changes {
            let changed = try Example.least.with(backend: text).load()
            #expect(plain.sectionsDiffering(from: changed.sectionDigests) == [.backends], "\(name)")
            #expect(plain.changes(to: changed) == "backend api: changed \(name)")
        }
        for (text, name) in [
            ("timeouts: { client: \"5m\" }", "timeouts"), ("clientScheme: \"https\"", "clientScheme"),
        ] {
            let changed = try Example.least.with(frontend: text).load()
            #expect(plain.sectionsDiffering(from: changed.sectionDigests) == [.frontends], "\(name)")
            #expect(plain.changes(to: changed) == "frontend http: changed \(name)")
        }
        let changed = try Example.least.with(top: "timeouts: { idleServer: \"21s\" }").load()
        #expect(plain.sectionsDiffering(from: changed.sectionDigests) == [.timeouts])
    }

    @Test func manyServersMakeAShortLine() throws {
        func configuration(_ ids: Range<Int>) throws -> Configuration {
            let servers = ids.map { "{ id: \"s\($0)\", address: \"10.1.\($0 / 250).\($0 % 250 + 1):80\" }" }
            return try Example.least.with("servers: [", "servers: [\(servers.joined(separator: ", ")), ").load()
        }
        let text = try configuration(0..<3_000).changes(to: configuration(1_000..<4_000))
        #expect(
            text.hasPrefix("backend api: changed servers +s3000 +s3001 ") && text.hasSuffix(" +s3031 and 1968 more"))
    }
}
