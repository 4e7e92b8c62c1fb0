// AdminPortTests: requests and denials are passed on once.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct AdminPortTests {
    @Test func requestsAndDenialsArePassedOnOnce() throws {
        let bench = try ComponentBench()
        bench.component = AdminPort(bench.node.statusPort)
        bench.node.statusPort.post(.reload)
        bench.node.statusPort.denial = "a wrong token"
        let effects = bench.step(.tick, .tick)
        #expect(effects.announced.count == 1)
        #expect(effects.recorded == ["a wrong token"])
    }
}
