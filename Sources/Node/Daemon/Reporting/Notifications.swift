// Notifications: runs the operator's `notify` commands for events, one at a time, so that `vip-released` never overtakes
// `vip-acquired`. A command's standard input is the event as JSON.
//
// With `retry`, a failed command is rerun until it succeeds or a later event supersedes its event: a node that lost the
// VIP must not act as its owner.

import Glibc
import Gossip
import NodeConfiguration
import NodeStatus
import NodeSupport

final class Notifications: Component {
    private struct Run: Sendable {
        let job: EventJob
        let event: StatusEvent
        /// The command's position in `notify`.
        let index: Int
        /// nil once the event is superseded, or if the command has no `retry`.
        var retry: Duration?
    }

    static let queueMax = 64
    /// How long an event is retried when nothing supersedes it.
    private static let retriesMs: Int64 = 3_600_000

    private let task: BackgroundTask<EventJob.End>
    private var running: Run?
    private var queue: [Run] = []
    private var retries: [(run: Run, at: Instant)] = []
    private var metrics = EventCommandMetrics()
    /// The latest failure. At most one is logged each second.
    private var error: String?
    /// By event kind, the commands whose latest run failed.
    private var failing: [String: Set<Int>] = [:]

    init(_ tasks: any WorkRunner) { task = BackgroundTask("notify", on: tasks) }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .recordedLate(let event): dropRetries(supersededBy: event)
        case .recorded(let event):
            dropRetries(supersededBy: event)
            for index in view.configuration.notify.indices { enqueue(event, index, view) }
        case .tick: advance(view)
        case .configurationChanged(.file): failing = [:]
        case .secondElapsed:
            if let error = error.take() { log(.warning, "notify: \(error)") }
            // Only when nothing else runs or waits: the event is still current, and a new one waits for at most one retry.
            while !task.isPending, queue.isEmpty, let due = retries.firstIndex(where: { $0.at <= view.now }) {
                let run = retries.remove(at: due).run
                // A reload may have changed the command.
                guard view.configuration.notify.dropFirst(run.index).first?.retry != nil else { continue }
                enqueue(run.event, run.index, view)
            }
        default: break
        }
    }

    /// Waits up to 2 s for the commands of the last events.
    override func shutDown(_ exit: NodeExit, _ view: NodeView) {
        for _ in 0..<1_000 where task.isPending || !queue.isEmpty {
            advance(view)
            usleep(2_000)
        }
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) { report.commands = metrics }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        situation.node.notifyFailures = failing.filter { !$0.value.isEmpty }.keys.sorted()
    }

    /// A command that is queued or running still gets its attempt, which ends before that of the later event begins.
    private func dropRetries(supersededBy event: StatusEvent) {
        retries.removeAll { event.supersedes($0.run.event) }
        for index in queue.indices where event.supersedes(queue[index].event) { queue[index].retry = nil }
        if let earlier = running?.event, event.supersedes(earlier) { running?.retry = nil }
    }

    private func enqueue(_ event: StatusEvent, _ index: Int, _ view: NodeView) {
        let section = view.configuration.notify[index]
        guard section.events.contains(where: { $0.rawValue == event.kind }) else { return }
        guard queue.count < Self.queueMax else { return metrics.dropped += 1 }
        let job = EventJob(
            event, section: section, configuration: view.configuration, role: view.leads ? "leader" : "follower")
        queue.append(Run(job: job, event: event, index: index, retry: section.retry))
    }

    private func advance(_ view: NodeView) {
        if let end = task.take(), let run = running.take() { finish(run, end, view) }
        if let run = queue.first, task.start({ run.job.run() }) { running = queue.removeFirst() }
    }

    private func finish(_ run: Run, _ end: EventJob.End, _ view: NodeView) {
        switch end {
        case .done:
            failing[run.event.kind]?.remove(run.index)
            return metrics.done += 1
        case .failed(let reason): (error, metrics.failed) = (reason, metrics.failed + 1)
        case .killed(let path):
            (error, metrics.killed) = ("\(path) was killed: it took longer than notify.timeout", metrics.killed + 1)
        }
        failing[run.event.kind, default: []].insert(run.index)
        guard let retry = run.retry, view.wallMs - run.event.atMs < Self.retriesMs, retries.count < Self.queueMax else {
            return
        }
        retries.append((run, view.now.advanced(by: retry)))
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
        var server: String?
        let serverKinds: [EventKind?] = [.serverUp, .serverDown, .serverOutlier, .serverSelected]
        if serverKinds.contains(EventKind(rawValue: event.kind)), case .server(let id) = event.subject {
            server = id.description
        }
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
