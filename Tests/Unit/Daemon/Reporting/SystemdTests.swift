// SystemdTests: the watchdog follows the workers, and a restart is no stop.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct SystemdTests {
    @Test func systemdLearnsTheState() throws {
        let bench = try ComponentBench()
        let socket = try NotifySocket("\(bench.world.folder)/notify")
        let variables = ["NOTIFY_SOCKET": socket.path, "WATCHDOG_USEC": "3000000"]
        bench.component = Systemd(ServiceNotifier(environment: { variables[$0] }, now: bench.world.now))
        bench.step(.started, .tick)
        bench.outputs.workers.wrappedValue.areResponsive = false
        bench.run(for: .seconds(2))
        bench.step(.stopping(isRestart: true, within: .seconds(1)))
        while socket.next(withinMs: 0) != nil {}
        let firstLines = socket.heard.map { String($0.prefix { $0 != "\n" }) }
        #expect(firstLines == ["READY=1", "WATCHDOG=1", "STATUS=no leader", "RELOADING=1"])
    }
}
