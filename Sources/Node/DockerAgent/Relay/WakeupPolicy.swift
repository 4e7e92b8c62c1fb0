// WakeupPolicy: lets a busy relay handle several events for each wakeup. By default the kernel interrupts a sender on the
// same core after each message, to run the relay. With SCHED_BATCH the sender finishes its turn first. That would only add
// latency to rare requests, so it applies while events are frequent.

import Glibc
import NodeSupport

struct WakeupPolicy {
    private static let batch: Int32 = 3
    private static let eventsPerPeriod = 256
    /// With two events for each request, this is a thousand requests a second.
    private static let periodNs: UInt64 = 128_000_000

    /// An operator's own policy stays.
    private let isAdjustable = sched_getscheduler(0) == SCHED_OTHER
    private var isBatching = false
    private var events = 0
    private var periodEndNs: UInt64 = 0

    mutating func record(events count: Int, nowNs: UInt64) {
        events += count
        let isInTime = nowNs < periodEndNs
        guard events >= Self.eventsPerPeriod || !isInTime else { return }
        (events, periodEndNs) = (0, nowNs + Self.periodNs)
        guard isAdjustable, assign(isInTime, to: &isBatching) else { return }
        _ = sched_setscheduler(0, isBatching ? Self.batch : SCHED_OTHER, [sched_param()])
    }
}
