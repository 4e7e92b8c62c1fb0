// ServingOrder: the order in which all queues of a backend serve at one moment, as `QueueOrder` has decided. Pure.

/// Requests are named by the start of their wait.
struct ServingOrder: BitwiseCopyable {
    /// A queue whose waits are shorter than this only absorbs a burst.
    private static var backlogUs: UInt64 { 100_000 }

    /// 0: the oldest request is first.
    private var backlogSinceUs: UInt64 = 0

    static var oldestFirst: ServingOrder { ServingOrder() }

    static func newestFirst(nowUs: UInt64) -> ServingOrder { ServingOrder(backlogSinceUs: nowUs -| backlogUs) }

    /// Whether a queue with this oldest request serves its newest one next.
    func isReversed(oldestUs: UInt64) -> Bool { oldestUs <= backlogSinceUs }
}
