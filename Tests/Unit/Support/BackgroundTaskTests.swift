// BackgroundTaskTests: the limit of pending runs, outdated results, and a system without room for threads.

import Testing

@testable import Gossip
@testable import NodeSupport
@testable import ProxySystem

@Suite struct BackgroundTaskTests {
    private let runner = ManualRunner()

    @Test func aRunCountsUntilItsResultIsRemoved() {
        let task = BackgroundTask<Int>("test", limit: 2, on: runner)
        let started = (1...3).map { number in task.start { number } }
        #expect(started == [true, true, false] && task.take() == nil)
        runner.finish()
        #expect(!task.start { 4 })
        #expect([task.take(), task.take(), task.take()] == [1, 2, nil])
        #expect(!task.isPending)
    }

    @Test func outdatedResultsAreSkipped() {
        let task = BackgroundTask<Int>("test", limit: 2, on: runner)
        task.start { 1 }
        task.discard()
        task.start { 2 }
        runner.finish()
        #expect(task.take() == 2 && !task.isPending)
    }

    @Test func aFailedStartLeavesNothingPending() {
        let task = BackgroundTask<Int>("test", on: runner)
        runner.hasRoom = false
        #expect(!task.start { 1 } && !task.isPending)
    }
}

/// Runs work on the test's thread.
final class ManualRunner: WorkRunner, @unchecked Sendable {
    var hasRoom = true
    private var waiting: [() -> Void] = []

    func run(_ name: String, _ work: @escaping @Sendable () -> Void) throws(SystemError) {
        guard hasRoom else { throw SystemError(call: "pthread_create", code: 11) }
        waiting.append(work)
    }

    func finish() { for work in exchange(&waiting, with: []) { work() } }
}
