// ProcessorShare: throttles the workers to keep this process below a CPU quota, such as a container's `cpus: 0.2`.
//
// When the quota is used up, the kernel suspends every thread for the rest of the 100 ms period, including the threads
// that keep the VIP. Workers therefore sleep before that happens. The process has one token bucket (`Account`) that
// fills at a constant rate. All threads draw from it, and workers sleep while it is overdrawn. So requests get the CPU
// time that is left after renewing the lease and managing the VIP. Without a quota, the cost is one atomic load per
// turn of the loop.

import Glibc
import Synchronization

public enum ProcessorShare {
    struct Account {
        /// The largest burst, in nanoseconds of CPU time. A small quota allows only 20 ms in each 100 ms period.
        static let savingsMax = 2_000_000
        static let debtMax = 50_000_000
        static let restMax = 20_000_000
        /// After a longer gap between two calls, the balance is reset.
        private static let pauseMax: UInt64 = 1_000_000_000

        private var balance = 0
        private var filledAt: UInt64 = 0
        private var paid: UInt64 = 0

        /// - Parameters:
        ///   - used: the CPU time of the process since it started.
        ///   - rate: in millionths of a processor, above 0.
        /// - Returns: the time to sleep, in nanoseconds.
        mutating func pay(_ used: UInt64, rate: Int, now: UInt64) -> Int {
            let elapsed = now &- filledAt
            let spent = Int(clamping: used &- paid)
            (filledAt, paid) = (now, used)
            guard elapsed < Self.pauseMax else {
                balance = 0
                return 0
            }
            balance = min(balance + Int(elapsed) * rate / 1_000_000, Self.savingsMax)
            balance = max(balance - min(spent, Self.debtMax), -Self.debtMax)
            return balance < 0 ? min(-balance * 1_000_000 / rate, Self.restMax) : 0
        }
    }

    /// The most events that a worker handles per turn under a quota. A turn with hundreds of clients could use up the
    /// CPU time that the fence (the process that adds and removes the VIP) needs. A larger quota allows more events.
    static var eventsMax: Int { max(4, rate.load(ordering: .relaxed) / 50_000) }

    /// In millionths of a processor; 0: no limit.
    private static let rate = Atomic<Int>(0)
    private static let rested = Atomic<Int>(0)
    private static let account = Mutex(Account())

    static var isLimited: Bool { rate.load(ordering: .relaxed) > 0 }

    /// Sets the quota of this process, in processors; nil: unlimited.
    public static func limit(to processors: Double?) {
        rate.store(processors.map { max(1_000, Int($0 * 1_000_000)) } ?? 0, ordering: .relaxed)
    }

    /// The total time that all workers have slept because of the quota.
    public static var restedNanoseconds: Int { rested.load(ordering: .relaxed) }

    /// Sleeps if the process has exceeded its quota. A worker calls this after each turn of its loop.
    static func throttle() {
        let rate = rate.load(ordering: .relaxed)
        guard rate > 0 else { return }
        let rest = account.withLock { $0.pay(processorTime(), rate: rate, now: System.bootNanoseconds()) }
        guard rest > 0 else { return }
        rested.wrappingAdd(rest, ordering: .relaxed)
        System.rest(microseconds: UInt32(clamping: rest / 1_000))
    }

    /// The CPU time of all threads of this process, in nanoseconds.
    private static func processorTime() -> UInt64 {
        var time = timespec()
        clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time)
        return UInt64(clamping: time.tv_sec) &* 1_000_000_000 &+ UInt64(clamping: time.tv_nsec)
    }
}
