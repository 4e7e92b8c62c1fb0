// ProcessorLimitTests: finds the cgroups that limit the CPU time of a process.

import Gossip
import Proxy
import Testing

@testable import NodeDaemon

@Suite struct ProcessorLimitTests {
    @Test func workersFollowTheAffinityAndTheQuota() {
        let quotas: [Double?] = [nil, 0.2, 2, 2.5, 32]
        #expect(quotas.map { ProcessorLimit.usable(allowed: 8, quota: $0) } == [8, 1, 2, 3, 8])
    }

    /// Its own group, and those around it, whose limits count as well.
    @Test func theGroupsOfAProcessAreFound() {
        let groups = ProcessorLimit.groups("7:cpu,cpuacct:/x\n3:memory:/y\n0::/a/b\n")
        #expect(groups.map(\.controllers) == ["cpu,cpuacct", ""])
        #expect(groups.map(\.places) == [["", "/x"], ["", "/a", "/a/b"]])
        #expect(ProcessorLimit.stolen("cpu  10 0 10 70 0 0 0 10 5 0\ncpu0 1").ticks == 100)
        #expect(ProcessorLimit.stolen("cpu  10 0 10 70 0 0 0 10 5 0\ncpu0 1").stolen == 10)
        #expect(ProcessorLimit.groups("").isEmpty && ProcessorLimit.stolen("") == (0, 0))
    }
}
