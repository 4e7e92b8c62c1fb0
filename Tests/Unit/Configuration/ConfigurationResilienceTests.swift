// ConfigurationResilienceTests: settings for failing servers, and panic mode.

import Gossip
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import Proxy

@Suite struct ConfigurationResilienceTests {
    private static let keys =
        "retries: { max: 3, budget: \"10%\", perSecondMin: 5 }, replayBody: \"64KiB\", "
        + "outlier: { errors: 7, statusErrors: true }, panicThreshold: \"50%\""
    private static let full = Example.full.with(backend: keys)

    @Test func theyReachTheDataPlane() throws {
        let settings = try Self.full.settings().backends[0]
        #expect(settings.retries.max == 3 && settings.retries.budgetPercent == 10 && settings.retries.perSecondMin == 5)
        #expect(settings.outlier == OutlierSettings(errors: 7, countsStatus: true))
        #expect(settings.keptBodies.replayBytesMax == 64 << 10)
        let plain = try Example.full.settings().backends[0]
        #expect(plain.retries == RetrySettings() && plain.outlier == nil && plain.keptBodies.replayBytesMax == 0)
        let short = try Self.full.with("{ errors: 7, statusErrors: true }", "{}").load()
        #expect(short.proxySettings(workers: 1).backends[0].outlier == OutlierSettings(errors: 5))
    }

    @Test(arguments: [
        ("max: 3", "max: 4", "retries"), ("10%", "0%", "retries"), ("perSecondMin: 5", "perSecondMin: 6", "retries"),
        ("64KiB", "32KiB", "replayBody"), ("errors: 7", "errors: 8", "outlier"),
        ("statusErrors: true", "statusErrors: false", "outlier"), ("50%", "51%", "panicThreshold"),
    ])
    func nodesAgreeOnThemAndReloadsNameThem(_ old: String, _ new: String, _ text: String) throws {
        let before = try Self.full.load()
        let after = try Self.full.with(old, new).load()
        #expect(before.changes(to: after) == "backend api: changed \(text)")
        #expect(before.sectionsDiffering(from: after.sectionDigests) == [.backends])
        // An omitted value differs from 0.
        let without = try Self.full.with("max: 3,", "").load()
        let none = try Self.full.with("max: 3", "max: 0").load()
        #expect(without.digest != none.digest)
    }

    // MARK: panic

    private static let four = Self.full.with(
        "{ id: \"api_2\"",
        "{ id: \"api_3\", address: \"10.0.0.23:80\" }, { id: \"api_4\", address: \"10.0.0.24:80\" }, { id: \"api_2\""
    )

    /// Servers 1 to 4 with these verdicts and admin states.
    private func servers(_ states: [(Health, AdminState)], _ example: Example = four) throws -> ServerList {
        var table = BackendTable()
        var index: UInt64 = 0
        for (number, state) in states.enumerated() {
            let id = try #require(ServerID("api/api_\(number + 1)"))
            for command in [Command.verdict(id, state.0, reason: "", atMs: 1), .setAdmin(id, state.1)] {
                index += 1
                _ = table.apply(Entry(index: index, term: 1, request: nil, command: command))
            }
        }
        return ServerList(configuration: try example.load(), table: table)
    }

    private func usable(_ list: ServerList, outHere: Set<String> = []) -> Set<String> {
        Set(
            list.table(version: 1) { outHere.contains($0) ? .down : .up }.backends[0].servers.filter(\.usable)
                .map { String($0.id.dropFirst(4)) })
    }

    @Test func inAPanicAllReadyServersGetRequests() throws {
        let calm = try servers([(.up, .ready), (.up, .ready), (.down, .ready), (.down, .ready)])
        #expect(calm.panics == [nil] && usable(calm) == ["api_1", "api_2"])
        #expect(usable(calm, outHere: ["api/api_1"]) == ["api_2"])
        let panic = try servers([(.up, .ready), (.down, .ready), (.down, .ready), (.down, .ready)])
        #expect(panic.panics[0]?.text == "1 of 4 ready servers is up, less than 50%")
        #expect(usable(panic, outHere: ["api/api_2"]) == ["api_1", "api_2", "api_3", "api_4"])
        // Servers that aren't ready or request a drain aren't counted or used.
        let drained = try servers([(.down, .ready), (.down, .ready), (.up, .drain), (.drain, .ready)])
        #expect(drained.panics[0]?.text == "0 of 2 ready servers are up, less than 50%")
        #expect(usable(drained) == ["api_1", "api_2"])
        // Startup doesn't trigger panic mode, and unchecked servers aren't used.
        let start = try servers([(.down, .ready), (.down, .ready)])
        #expect(start.panics == [nil] && usable(start) == [])
        let late = try servers([(.down, .ready), (.down, .ready), (.down, .ready)])
        #expect(late.panics[0] != nil && usable(late) == ["api_1", "api_2", "api_3"])
        let none = try servers([(.up, .maint), (.up, .drain), (.up, .maint), (.up, .maint)])
        #expect(none.panics == [nil] && usable(none) == [])
        let off = try servers(
            [(.down, .ready), (.down, .ready)], Example.full)
        #expect(off.panics == [nil] && usable(off) == [])
    }
}
