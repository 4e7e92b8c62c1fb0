// PublishProgress: prints how far a step of `triad publish` is, at most once a second. Any thread may use it.

import NodeSupport
import Proxy
import Synchronization

final class PublishProgress: Sendable {
    private static let intervalMs = 1_000

    private let nextLineAt = Mutex(System.deadline(afterMs: intervalMs))
    private let done = Atomic(0)

    func show(_ line: @autoclosure () -> String) {
        let isDue = nextLineAt.withLock { time in
            guard System.bootNanoseconds() >= time else { return false }
            time = System.deadline(afterMs: Self.intervalMs)
            return true
        }
        if isDue { Console.error(line()) }
    }

    /// Counts bytes towards a total, and shows the percentage.
    func add(_ bytes: Int, of total: Int, _ step: String) {
        let sum = done.add(bytes, ordering: .relaxed).newValue
        show("\(step): \(100 * sum / max(total, 1))%")
    }
}
