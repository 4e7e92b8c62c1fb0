// EventCommand: runs the operator's `notify` command for events, one at a time, on a background thread. The command
// can't block the node: the control thread only appends events to a bounded queue. The command's standard input is the
// event as JSON.
//
// With `retry`, a failed command is rerun until it succeeds or a later event supersedes its event: a node that lost the
// VIP must not act as its owner.

import Glibc
import NodeConfiguration
import NodeStatus
import NodeSupport
import Proxy
import Synchronization

final class EventCommand: Sendable {
    static let queueMax = 64
    /// How long an event is retried when nothing supersedes it.
    private static let retriesMs: Int64 = 3_600_000

    private struct Run {
        var job: EventJob
        var event: StatusEvent?
        /// The command's position in `notify`.
        var index = 0
        /// The delay before a retry; nil: no retries.
        var retryMs: Int?
        /// When the retry is due (boot clock, nanoseconds).
        var again: UInt64 = 0
    }

    private struct State {
        var queue: [Run] = []
        /// Runs that wait for a retry.
        var failed: [Run] = []
        var isRunning = false
        var metrics = EventCommandMetrics()
        /// The latest failure, until it is taken.
        var problem: String?
        /// By event kind, the commands whose latest run failed.
        var failing: [String: Set<Int>] = [:]
    }

    private let state = Mutex(State())

    var metrics: EventCommandMetrics { state.withLock { $0.metrics } }

    /// Returns the latest failure once.
    func takeProblem() -> String? { state.withLock { $0.problem.take() } }

    /// The event kinds whose latest run failed, since the last `forgetFailures`.
    var failing: [String] { state.withLock { $0.failing.filter { !$0.value.isEmpty }.keys.sorted() } }

    func forgetFailures() { state.withLock { $0.failing = [:] } }

    /// Nothing runs or waits.
    var isIdle: Bool { state.withLock { !$0.isRunning } }

    /// Queues a run; never waits. With a full queue the event is dropped and counted.
    func submit(_ job: EventJob, for event: StatusEvent? = nil, index: Int = 0, retryMs: Int? = nil) {
        submit(Run(job: job, event: event, index: index, retryMs: retryMs))
    }

    private func submit(_ order: Run) {
        let mustStart = state.withLock { state in
            guard state.queue.count < Self.queueMax else {
                state.metrics.dropped += 1
                return false
            }
            state.queue.append(order)
            defer { state.isRunning = true }
            return !state.isRunning
        }
        guard mustStart else { return }
        // WHY a thread per burst: events are rare, so a permanent thread would be idle.
        do {
            _ = try BackgroundThread(name: "notify") { [self] in
                while let order = next() { run(order) }
            }
        } catch {
            state.withLock { state in
                state.metrics.dropped += UInt64(state.queue.count)
                (state.queue, state.isRunning) = ([], false)
                state.problem = "\(error)"
            }
        }
    }

    /// Retries one failed run that is due, but only when nothing else runs or waits. So its event is still current, and
    /// a new event waits for at most one retry. Called once a second.
    /// - Parameter anew: builds the current job for an event and a command's position; nil: the event is superseded.
    func repeatFailed(_ anew: (StatusEvent, Int) -> EventJob?) {
        while var order = takeDue() {
            guard let job = order.event.flatMap({ anew($0, order.index) }) else { continue }
            order.job = job
            return submit(order)
        }
    }

    private func takeDue() -> Run? {
        let now = System.bootNanoseconds()
        return state.withLock { state in
            guard !state.isRunning, let index = state.failed.firstIndex(where: { $0.again <= now }) else { return nil }
            return state.failed.remove(at: index)
        }
    }

    private func next() -> Run? {
        state.withLock { state in
            if state.queue.isEmpty {
                state.isRunning = false
                return nil
            }
            return state.queue.removeFirst()
        }
    }

    private func run(_ order: Run) {
        let end = order.job.run()
        if let kind = order.event?.kind {
            state.withLock { state in
                state.failing[kind]?.remove(order.index)
                if case .done = end {} else { state.failing[kind, default: []].insert(order.index) }
            }
        }
        switch end {
        case .done: return state.withLock { $0.metrics.done += 1 }
        case .failed(let problem): note(problem) { $0.failed += 1 }
        case .killed(let path): note("\(path) was killed: it took longer than notify.timeout") { $0.killed += 1 }
        }
        guard let retryMs = order.retryMs, let event = order.event,
            System.wallMilliseconds() - event.atMs < Self.retriesMs
        else { return }
        var order = order
        order.again = System.bootNanoseconds() + UInt64(retryMs) * 1_000_000
        state.withLock { if $0.failed.count < Self.queueMax { $0.failed.append(order) } }
    }

    private func note(_ problem: String, _ count: (inout EventCommandMetrics) -> Void) {
        state.withLock { state in
            state.problem = problem
            count(&state.metrics)
        }
    }
}

extension EventJob {
    /// Builds the command's environment and input for `event`.
    /// - Parameter role: this node's, so that a command can act on the leader alone.
    init(
        _ event: StatusEvent, section: Configuration.NotifySection, configuration: Configuration, role: String
    ) {
        let time = WallTime.text(ms: event.atMs)
        let vips = configuration.vips.map(\.address)
        // The first word of a server's event names it.
        let first = event.text.split(separator: " ").first.map(String.init) ?? ""
        let server = event.kind.hasPrefix("server-") && first.contains("/") ? first : nil
        var environment = [
            "PATH=\(Subprocess.searchPath)", "TRIAD_EVENT=\(event.kind)", "TRIAD_TEXT=\(event.text)",
            "TRIAD_TIME=\(time)", "TRIAD_NODE=\(event.node)", "TRIAD_CLUSTER=\(configuration.cluster)",
            "TRIAD_ROLE=\(role)", "TRIAD_VIPS=\(vips.joined(separator: ","))",
        ]
        if let server { environment.append("TRIAD_SERVER=\(server)") }
        var writer = JSONWriter()
        writer.object { writer in
            writer.field("event", event.kind)
            writer.field("at", time)
            writer.field("node", event.node)
            writer.field("cluster", configuration.cluster)
            writer.field("role", role)
            writer.field("server", server)
            writer.field("text", event.text)
            writer.array("vips") { for vip in vips { $0.element(vip) } }
        }
        self.init(
            command: section.command, timeoutMs: Int(section.timeout.milliseconds), environment: environment,
            input: writer.bytes + [UInt8(ascii: "\n")])
    }
}

extension StatusEvent {
    /// The thing that the event is about. A later event with the same subject supersedes this one.
    private var subject: Substring? {
        switch EventKind(rawValue: kind) {
        case .vipAcquired, .vipReleased: "vip"
        case .leaderElected, .leaderLost: "leader"
        // The first word of these events names the server or node.
        case .serverUp, .serverDown, .nodeUp, .nodeDown: text.prefix { $0 != " " }
        default: nil
        }
    }

    /// - Parameter events: this node's events, oldest first.
    func isOver(after events: [StatusEvent]) -> Bool {
        guard let subject else { return false }
        let later = events.lastIndex(of: self).map { events[($0 + 1)...] } ?? events[...]
        return later.contains { $0.subject == subject }
    }
}

extension Configuration.NotifySection {
    fileprivate func selects(_ event: StatusEvent) -> Bool { events.contains { $0.rawValue == event.kind } }
}

extension Runtime {
    /// Queues the operator's commands for the events that their `events` select.
    func runCommand(for events: [StatusEvent]) {
        for event in events {
            for (index, section) in configuration.notify.enumerated() where section.selects(event) {
                command.submit(
                    job(for: event, section), for: event, index: index, retryMs: section.retry?.wholeMilliseconds)
            }
        }
    }

    private func job(for event: StatusEvent, _ section: Configuration.NotifySection) -> EventJob {
        let role = core.role == .leader ? "leader" : "follower"
        return EventJob(event, section: section, configuration: configuration, role: role)
    }

    /// Once a second.
    func tellCommandProblems() {
        command.repeatFailed { event, index in
            // A reload may have changed the command.
            guard let section = configuration.notify.dropFirst(index).first, section.selects(event),
                section.retry != nil,
                !event.isOver(after: log.events)
            else { return nil }
            return job(for: event, section)
        }
        if let problem = command.takeProblem() { log.log(.warning, "notify: \(problem)") }
    }

    /// Waits up to 2 s for the commands of the last events. Called after the node has stopped serving.
    func finishCommands() {
        for _ in 0..<200 where !command.isIdle { usleep(10_000) }
    }
}
