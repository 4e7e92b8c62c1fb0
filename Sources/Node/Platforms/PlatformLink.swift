// PlatformLink: keeps a platform leading one VIP to this node while it has that. The control thread says what the node is to the
// VIP and never waits; a thread for each burst of calls runs the program, one call after the other.
//
// When the VIP goes, the call that runs is ended with all of its process group. If this process dies, a client that the
// program started goes on.

import Gossip
import Proxy
import Synchronization

final class PlatformLink: Sendable {
    private struct State {
        var program: PlatformScript
        var course = AddressCourse()
        /// There is a thread.
        var isBusy = false
    }

    private struct Job {
        var program: PlatformScript
        var call: AddressCourse.Call
        var patience: Duration
        var tenure: Int
    }

    private let state: Mutex<State>

    init(_ program: PlatformScript) { state = Mutex(State(program: program)) }

    func use(_ program: PlatformScript) { state.withLock { $0.program = program } }

    /// Starts what is due. A few times a second, and at once when the stage changes.
    /// - Returns: how it stands, and what happened since the last call.
    func follow(_ stage: AddressCourse.Stage, now: Instant) -> (course: AddressCourse, news: [AddressCourse.News]) {
        let (course, news, mustStart) = state.withLock { state in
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
            // There is no room for a thread now; the next look tries again.
            state.withLock { $0.isBusy = false }
        }
    }

    private func next() -> Job? {
        state.withLock { state in
            guard let (call, patience) = state.course.begin(now: Runtime.now()) else {
                state.isBusy = false
                return nil
            }
            return Job(program: state.program, call: call, patience: patience, tenure: state.course.tenure)
        }
    }

    private func run(_ job: Job) {
        let answer = job.program.ask(job.call, within: job.patience) {
            state.withLock { $0.course.tenure == job.tenure }
        }
        state.withLock { state in
            if state.course.tenure == job.tenure { state.course.hear(answer, to: job.call, now: Runtime.now()) }
        }
    }
}
