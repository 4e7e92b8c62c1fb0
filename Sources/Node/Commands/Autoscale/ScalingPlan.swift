// ScalingPlan: chooses the steps with which `triad autoscale` brings a backend to its desired server count. Pure: the
// status and the results of earlier steps in, steps out. All durable state is in the cluster, so the command can be
// stopped and restarted at any time.
//
//   server state       serving count   step
//   down               too low         start, then ready once it is up
//   drained and up     too low         ready
//   ready and up       too high        drain, starting from the end of the configured list
//   drained and up     sufficient      stop, when it has no sessions left or after `drainTimeout`
//   drained and down   any             ready, so that it serves if it is started by other means
//
// Backup servers and servers in `maint` are ignored. A server is drained or stopped only if the remaining ones meet the
// desired count.

import Gossip

struct ScalingPlan {
    /// A server as a status shows it.
    struct Server: Equatable {
        var id: String
        var isUp: Bool
        /// The server's health is unknown, or it requested a drain itself. It neither serves nor can be started.
        var isUnknown = false
        var admin: AdminState
        /// The total over all nodes.
        var sessions = 0
        var isBackup = false

        /// Whether autoscaling manages this server.
        var isOurs: Bool { !isBackup && admin != .maint }
        var serves: Bool { isUp && admin == .ready }
    }

    enum Step: Equatable {
        case start(String), stop(String), drain(String), ready(String)

        var server: String {
            switch self {
            case .start(let id), .stop(let id), .drain(let id), .ready(let id): id
            }
        }
    }

    struct Options: Equatable {
        /// How long to wait for open requests before a server is stopped anyway.
        var drainTimeout: Duration = .seconds(30)
        /// How long a server that was started may take to be up.
        var startTimeout: Duration = .seconds(60)
        /// The minimum drain time before the session count is trusted. Nodes report it once a second.
        var drainMin: Duration = .seconds(3)
    }

    static let pauseMin = Duration.seconds(1)
    static let pauseMax = Duration.seconds(60)

    private enum Phase: Equatable {
        /// A step is being carried out.
        case busy(Step)
        /// The server was started, but isn't up yet.
        case starting(until: Instant)
        /// The server was stopped, but is still reported as up.
        case stopping(until: Instant)
        case draining(since: Instant)
        /// A step failed, and the server is in backoff.
        case resting(until: Instant)
    }

    private struct Work {
        var phase: Phase?
        /// The backoff after the next failure.
        var pause = ScalingPlan.pauseMin
    }

    let options: Options
    private var works: [String: Work] = [:]

    init(options: Options = Options()) { self.options = options }

    /// Returns the steps to start now. A server gets no further step until its current one is reported to `ended`.
    mutating func steps(wanted: Int, servers: [Server], now: Instant) -> [Step] {
        let ours = servers.filter(\.isOurs)
        works = works.filter { work in ours.contains { $0.id == work.key } }
        for server in ours { observe(server, now: now) }
        let serving = ours.filter { $0.serves && !isLeaving($0.id) }
        var missing = wanted - serving.count - ours.count { isComing($0) }
        var steps: [Step] = []
        for server in ours where server.isUp && server.admin == .drain && isFree(server.id) && missing > 0 {
            steps.append(.ready(server.id))
            missing -= 1
        }
        for server in ours where !server.isUp && !server.isUnknown && isFree(server.id) {
            if missing > 0 {
                steps.append(.start(server.id))
                missing -= 1
            } else if server.admin == .drain {
                steps.append(.ready(server.id))
            }
        }
        if serving.count > wanted {
            steps += serving.suffix(serving.count - wanted).filter { isFree($0.id) }.map { .drain($0.id) }
        }
        if serving.count >= wanted, missing <= 0 {
            steps += ours.filter { $0.isUp && $0.admin == .drain && hasDrained($0, now: now) }.map { .stop($0.id) }
        }
        for step in steps { works[step.server, default: Work()].phase = .busy(step) }
        return steps
    }

    /// Whether exactly the desired number of servers is serving, and no step is in progress.
    func isDone(wanted: Int, servers: [Server]) -> Bool {
        let ours = servers.filter(\.isOurs)
        let serving = ours.count(where: \.serves)
        return serving == wanted && !ours.contains { $0.admin == .drain } && works.values.allSatisfy { $0.phase == nil }
    }

    /// Records the result of a step.
    mutating func ended(_ step: Step, succeeded: Bool, now: Instant) {
        guard succeeded else { return fail(step.server, now: now) }
        var work = works[step.server] ?? Work()
        switch step {
        case .start: work.phase = .starting(until: now.advanced(by: options.startTimeout))
        case .stop: work.phase = .stopping(until: now.advanced(by: options.startTimeout))
        case .drain: work.phase = .draining(since: now)
        case .ready: work.phase = nil
        }
        works[step.server] = work
    }

    /// The remaining backoff of a server after a failed step.
    func pause(of server: String, now: Instant) -> Duration? {
        guard case .resting(let until)? = works[server]?.phase else { return nil }
        return now.duration(to: until)
    }

    private mutating func fail(_ server: String, now: Instant) {
        var work = works[server] ?? Work()
        work.phase = .resting(until: now.advanced(by: work.pause))
        work.pause = min(Self.pauseMax, work.pause * 2)
        works[server] = work
    }

    /// Updates a server's phase from its reported status.
    private mutating func observe(_ server: Server, now: Instant) {
        var work = works[server.id] ?? Work()
        switch work.phase {
        case .starting(let until):
            if server.isUp {
                work = Work()
            } else if now >= until {
                works[server.id] = work
                return fail(server.id, now: now)
            }
        case .stopping(let until):
            if !server.isUp || now >= until { work = Work() }
        case .resting(let until):
            if now >= until { work.phase = nil }
        case .draining:
            if !server.isUp || server.admin != .drain { work.phase = nil }
        case .busy: break
        case nil:
            // An operator or an earlier run of this command drained the server.
            if server.isUp, server.admin == .drain { work.phase = .draining(since: now) }
        }
        works[server.id] = work
    }

    /// Whether the server is being started or set to ready, and isn't serving yet.
    private func isComing(_ server: Server) -> Bool {
        switch works[server.id]?.phase {
        case .starting: true
        case .busy(.start), .busy(.ready): !server.serves
        default: false
        }
    }

    private func isLeaving(_ id: String) -> Bool {
        switch works[id]?.phase {
        case .busy(.drain), .busy(.stop), .stopping: true
        default: false
        }
    }

    private func isFree(_ id: String) -> Bool {
        switch works[id]?.phase {
        case nil, .draining: true
        default: false
        }
    }

    private func hasDrained(_ server: Server, now: Instant) -> Bool {
        guard case .draining(let since)? = works[server.id]?.phase else { return false }
        let span = since.duration(to: now)
        return span >= options.drainTimeout || span >= options.drainMin && server.sessions == 0
    }
}
