// StatusReporterTests: what the control thread gives the reporter, and what it gets back: thousands of servers, and metrics that
// are due while views are made.

import Gossip
import Proxy
import Glibc
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeAdminServer
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeStatus
@testable import StatusTestSupport

@Suite struct StatusReporterTests {
    private let now = Instant(nanoseconds: 1_000_000_000_000)

    /// One node with as many servers as there may be.
    private func configuration() throws -> Configuration {
        let servers = (1...4_096).map { "{ id: \"s\($0)\", address: \"127.0.0.1:\($0)\" }" }
        let only = "{ id: \"api_1\", address: \"127.0.0.1:9001\" }"
        return try Example.least.with(only, servers.joined(separator: ", ")).load()
    }

    private func draft(_ configuration: Configuration) -> ReportDraft {
        let me = MemberID(0)
        let core = Member(
            configuration.clusterConfiguration(me: me), recovered: RecoveredState(), boot: 1, seed: 1, now: now)
        let servers = ServerList(configuration: configuration, table: core.table)
        var report = StatusReport.sample()
        report.backends = configuration.backends.map { StatusReport.Backend(name: $0.name, servers: []) }
        var prober = Prober(kind: 1)
        prober.setTargets(servers.probeTargets(configuration: configuration), now: now.nanoseconds)
        return ReportDraft(
            report: report, now: now, wallMs: 1_767_225_600_000, configuration: configuration, core: core,
            servers: servers, checks: prober.views)
    }

    @Test func roundsAndSecondsTakeTurns() throws {
        let configuration = try configuration()
        let draft = draft(configuration)
        let reporter = try Reporter()
        let dataPlane = try DataPlane(ProxySettings(workers: 1, frontends: [], backends: []))
        try reporter.start { dataPlane.metrics }
        defer { reporter.stop() }
        #expect(!reporter.isBusy)
        let views: [StatusView] = [.json, .metrics, .csv, .page]
        reporter.make(views, pages: [[]], from: draft)
        #expect(reporter.isBusy)
        reporter.close(
            ServerSecond(now: now, node: 0, boot: 1, configuration: configuration, servers: draft.servers))
        var made = Reporter.Results()
        // These reports take seconds of CPU time in a debug build, and all other tests run meanwhile.
        let deadline = ContinuousClock.now + .milliseconds(10 * waitMsMax)
        var isDone = false
        while !isDone, ContinuousClock.now < deadline {
            usleep(10_000)
            let results = reporter.drainResults()
            made.answers += results.answers
            made.frames.merge(results.frames) { $1 }
            made.loads = results.loads ?? made.loads
            made.bulletins += results.bulletins
            isDone = !reporter.isBusy && made.loads != nil
        }
        #expect(isDone)
        #expect(made.answers.map(\.view) == views && made.frames.count == 1)
        #expect(made.loads == [:] && made.bulletins.count == Bulletin.Limit.datagramsPerSecond)
        let whole = draft.complete(Metrics(), ClusterMetrics(nodeCount: 1), CertificateFact())
        #expect(whole.backends[0].servers.count == 4_096)
        #expect(whole.backends[0].servers.last?.reason == "not checked yet")
        // What these say doesn't depend on whether the second was closed before.
        for (view, response) in made.answers where view == .metrics || view == .csv {
            let isSame = response == view.response(whole)
            #expect(isSame, "\(view)")
        }
    }
}
