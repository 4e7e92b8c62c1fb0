// PlatformLink: keeps one VIP routed to this node by its cloud platform while the node owns it. The control thread sets
// the node's role and never blocks. A temporary thread runs the script, one call at a time.
//
// When the node loses the VIP, the running script's process group is killed. If this process dies, a child of the
// script keeps running.

import Gossip
import NodePlatform
import Proxy
import Synchronization

final class PlatformLink: Sendable {
    private struct State {
        var program: PlatformScript
        var course = AddressCourse()
        /// A thread is running calls.
        var isBusy = false
    }

    private struct Job {
        var program: PlatformScript
        var call: AddressCourse.Call
        var timeout: Duration
        var tenure: Int
    }

    private let state: Mutex<State>

    init(_ program: PlatformScript) { state = Mutex(State(program: program)) }

    func use(_ program: PlatformScript) { state.withLock { $0.program = program } }

    /// Starts any call that is due. Call it a few times a second, and at once when the stage changes.
    /// - Returns: the current state, and the events since the last call.
    func follow(_ stage: AddressCourse.Stage, now: Instant) -> (course: AddressCourse, news: [AddressCourse.News]) {
        let (course, news, mustStart) = state.withLock { state in
            state.course.vipCount = state.program.vipCount
            state.course.enter(stage, now: now)
            let mustStart = !state.isBusy && state.course.isDue(now: now)
            if mustStart { state.isBusy = true }
            let news = state.course.takeNews()
            return (state.course, news, mustStart)
        }
        if mustStart { start() }
        return (course, news)
    }

    private func start() {
        do {
            _ = try BackgroundThread(name: "platform") { [self] in
                while let job = next() { run(job) }
            }
        } catch {
            // The thread couldn't be started. The next `follow` retries.
            state.withLock { $0.isBusy = false }
        }
    }

    private func next() -> Job? {
        state.withLock { state in
            guard let (call, timeout) = state.course.begin(now: Instant.now) else {
                state.isBusy = false
                return nil
            }
            return Job(program: state.program, call: call, timeout: timeout, tenure: state.course.tenure)
        }
    }

    private func run(_ job: Job) {
        let answer = job.program.ask(job.call, within: job.timeout) {
            state.withLock { $0.course.tenure == job.tenure }
        }
        state.withLock { state in
            if state.course.tenure == job.tenure { state.course.hear(answer, to: job.call, now: Instant.now) }
        }
    }
}
