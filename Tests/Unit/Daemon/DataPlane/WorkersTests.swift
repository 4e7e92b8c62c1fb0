// WorkersTests: shortages are logged when they begin and end, and workers drain while clients should leave.

import Testing

@testable import Gossip
@testable import NodeDaemon
@testable import Proxy

@Suite struct WorkersTests {
    private let bench: ComponentBench
    private var dataPlane: SimulatedDataPlane { bench.node.dataPlane }

    init() throws {
        bench = try ComponentBench()
        bench.component = Workers(dataPlane, bench.outputs.workers)
    }

    private func nextSecond() -> [String] { bench.step(.secondElapsed).recorded }

    @Test func aShortageIsLoggedOnceAndWhenItIsOver() {
        #expect(nextSecond().isEmpty)
        dataPlane.metrics.totals[.acceptPausesSystem] = 3
        dataPlane.metrics.totals[.acceptPaused] = 1
        #expect(nextSecond().map { $0.contains("out of file descriptors") } == [true])
        dataPlane.metrics.totals[.acceptPausesSystem] = 9
        #expect(nextSecond().isEmpty)
        dataPlane.metrics.totals[.acceptPaused] = 0
        for _ in 1..<10 { #expect(nextSecond().isEmpty) }
        #expect(nextSecond() == ["connections have been accepted without a pause for 10s"])
        dataPlane.metrics.totals[.acceptPausesFull] = 1
        dataPlane.logProblem = "a.log isn't read"
        #expect(nextSecond().map { $0.contains("limits.connections") } == [true, false])
        #expect(nextSecond().isEmpty)
        dataPlane.logProblem = nil
        #expect(nextSecond() == ["lines are written again"])
    }

    @Test(arguments: [ProxyNotice.Kind.requestFailed, .requestDenied])
    func aCauseIsLoggedOnceAMinuteAndStaysOutOfTheStatus(kind: ProxyNotice.Kind) {
        dataPlane.notices = ["one", "one", "another"].map {
            ProxyNotice(
                kind: kind, reason: $0, request: "GET /a", client: .nowhere, frontend: "web", backend: "api", server: ""
            )
        }
        let effects = bench.step(.ready(.workers))
        #expect(effects.logged.map { $0.hasSuffix(": one") } == [true, false])
        #expect(effects.recorded.isEmpty)
        #expect(bench.status.refusals.isEmpty)
    }

    @Test func workersDrainOnlyDuringAMove() {
        for isDraining in [true, false] {
            bench.outputs.move.wrappedValue.isDraining = isDraining
            bench.step(.tick)
            #expect(dataPlane.isDraining == isDraining)
        }
    }

    @Test func aRedirectLoopIsAProblemForAMinute() {
        dataPlane.notices = [
            ProxyNotice(
                kind: .redirectLoop, reason: "a loop", request: "GET /secret", client: .nowhere, frontend: "web",
                backend: "api", server: "api/a")
        ]
        bench.step(.ready(.workers))
        bench.run(for: .seconds(58))
        #expect(bench.problems.map { $0.hasPrefix("backend api redirects in a loop") } == [true])
        #expect(!bench.problems.joined().contains("secret"))
        bench.run(for: .seconds(4))
        #expect(bench.problems.isEmpty)
    }
}
