// ProcessorShareTests: a process with a limit stays below it, whatever its other threads use.

import Testing

@testable import Proxy

@Suite struct ProcessorShareTests {
    /// For ten seconds a worker has always something to do, and another thread takes 5 ms at a time. A limit of a fifth is 20 ms of
    /// each tenth of a second.
    @Test func workersRestForAllThreads() {
        var account = ProcessorShare.Account()
        var (now, used, rested): (UInt64, UInt64, Int) = (5_000_000_000, 700_000_000, 0)
        var (windowEnd, usedBefore) = (now + 100_000_000, used)
        for _ in 0..<100 {
            used += 5_000_000
            while now < windowEnd {
                (now, used) = (now + 300_000, used + 300_000)
                let rest = account.pay(used, rate: 130_000, now: now)
                (now, rested) = (now + UInt64(rest), rested + rest)
            }
            #expect(used - usedBefore < 20_000_000)
            (windowEnd, usedBefore) = (windowEnd + 100_000_000, used)
        }
        let share = Double(used - 700_000_000) / Double(now - 5_000_000_000)
        #expect(share > 0.125 && share < 0.135 && rested > 0)
    }
}
