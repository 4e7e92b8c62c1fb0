// BackgroundTask: runs blocking work off its owner's thread, and keeps the results until the owner takes them.
//
// The owner never waits, and never joins a thread: on a busy machine that can take longer than the lease.

package import ProxySystem
import Synchronization

/// Runs the work of background tasks. A simulation runs it at times of its choice.
package protocol WorkRunner: Sendable {
    /// Returns before `work` has run, and wakes the owner's loop afterwards.
    func run(_ name: String, _ work: @escaping @Sendable () -> Void) throws(SystemError)
}

/// Starts a thread for each piece of work.
package struct ThreadRunner: WorkRunner {
    private let wake: SignaledState<Void>?

    /// - Parameter wake: signaled after each piece of work; nil if the owner polls.
    package init(waking wake: SignaledState<Void>? = nil) { self.wake = wake }

    package func run(_ name: String, _ work: @escaping @Sendable () -> Void) throws(SystemError) {
        _ = try BackgroundThread(name: name) {
            work()
            wake?.signal()
        }
    }
}

/// Runs all work in order on one thread, which never ends. For frequent work that needs much memory: the allocator keeps
/// freed memory in the thread's arena, and new threads would fill one arena after the other.
package struct SerialRunner: WorkRunner {
    private let queue: SignaledState<[@Sendable () -> Void]>

    /// - Parameters:
    ///   - name: the thread's name, at most 15 bytes.
    ///   - wake: signaled after each piece of work.
    package init(_ name: String, waking wake: SignaledState<Void>) throws(SystemError) {
        queue = try SignaledState([])
        _ = try BackgroundThread(name: name) { [queue] in
            while true {
                queue.wait()
                let batch = queue.take { exchange(&$0, with: []) }
                for work in batch {
                    work()
                    wake.signal()
                }
            }
        }
    }

    package func run(_ name: String, _ work: @escaping @Sendable () -> Void) { queue.post { $0.append(work) } }
}

/// One kind of work. Each kind has its own limit, so that a disk that hangs can't starve another kind.
@usableFromInline package final class BackgroundTask<Value: Sendable> {
    private final class Results: Sendable {
        let all = Mutex<[(generation: Int, value: Value)]>([])
    }

    private let name: String
    private let limit: Int
    private let runner: any WorkRunner
    private let results = Results()
    private var generation = 0
    @usableFromInline var pending = 0

    /// - Parameters:
    ///   - name: the thread's name, at most 15 bytes.
    ///   - limit: how many runs may be pending at once.
    package init(_ name: String, limit: Int = 1, on runner: any WorkRunner) {
        (self.name, self.limit, self.runner) = (name, limit, runner)
    }

    /// A run is pending from `start` until `take` has removed its result.
    package var isPending: Bool { pending > 0 }

    /// - Returns: false if the limit is reached, or if the system has no room for a thread.
    @discardableResult
    package func start(_ work: @escaping @Sendable () -> Value) -> Bool {
        guard pending < limit else { return false }
        do {
            try runner.run(name) { [results, generation] in
                let value = work()
                results.all.withLock { $0.append((generation, value)) }
            }
        } catch { return false }
        pending += 1
        return true
    }

    /// Removes and returns the oldest result.
    @inlinable package func take() -> Value? { pending > 0 ? takeFinished() : nil }

    // WHY separate: generic code looks up metadata, and an idle node calls `take` hundreds of times a second.
    @usableFromInline @inline(never)
    func takeFinished() -> Value? {
        while pending > 0, let result = results.all.withLock({ $0.isEmpty ? nil : $0.removeFirst() }) {
            pending -= 1
            if result.generation == generation { return result.value }
        }
        return nil
    }

    /// Makes `take` skip the results of all pending runs, because their input is outdated.
    package func discard() { generation += 1 }
}
