// AutoscaleCommand: `triad autoscale` reads each backend's desired server count from a node's status, and runs the
// operator's script to start and stop servers. Single-threaded. ScalingPlan chooses the steps, and all durable state is
// in the cluster.

import Glibc
import Gossip
import NodeAdminAPI
import NodeConfiguration
import NodeHTTPClient
import NodeStatus
package import NodeSupport
import Proxy

package enum AutoscaleCommand {
    package static let command = Subcommand(
        name: "autoscale", summary: "start and stop servers to match a backend's load",
        positionals: [.init(name: "URL", required: false, isList: true)],
        options: [
            .value("exec", "CMD", "run this script as CMD start I and CMD stop I", .file, required: true),
            .value("backend", "NAME", "scale only this backend (default: all with autoscale)"),
            .flag("once", "exit when the desired number of servers is reached, or with code 1 on a failure"),
            .value("drain-timeout", "DURATION", "wait this long for requests to finish before stopping a server (30s)"),
            .value("start-timeout", "DURATION", "wait this long for CMD, and again for the server to come up (60s)"),
            .value("token-file", "FILE", "read the admin token from this file (default: TRIAD_TOKEN)", .file),
        ],
        details: [
            "URL is a node's status port (default: TRIAD_URL, or \(StatusURL.standard)). Give several for failover.",
            "I is the number at the end of the server's id (8 for api_8), or the whole id if it has none. CMD also gets",
            "TRIAD_BACKEND, TRIAD_SERVER and TRIAD_ADDRESS, and must succeed when there is nothing to do. Servers in",
            "maint are ignored. A server in drain is stopped once it has drained, or set to ready if it is needed.",
        ],
        run: { (arguments) throws(UsageError) in
            let urls = arguments["URL"] ?? Environment.variable("TRIAD_URL")
            let cluster = try ClusterClient(urls, tokenFile: arguments["token-file"])
            var options = ScalingPlan.Options()
            options.drainTimeout = try span("drain-timeout", arguments) ?? options.drainTimeout
            options.startTimeout = try span("start-timeout", arguments) ?? options.startTimeout
            let path = arguments.required("exec")
            guard path.contains("/"), access(path, X_OK) == 0 else {
                throw UsageError("--exec \(path): expected the path of an executable file, such as ./instance")
            }
            do throws(HTTPError) {
                try cluster.loadToken()
                var executor = ScalingExecutor(
                    cluster: cluster, path: path, only: arguments["backend"], options: options,
                    isOnce: arguments.has("once"))
                return executor.run()
            } catch {
                Console.error("triad autoscale: \(error)")
                return 1
            }
        })

    private static func span(_ name: String, _ arguments: Arguments) throws(UsageError) -> Duration? {
        guard let text = arguments[name] else { return nil }
        guard let span = Quantity.duration(text), span >= .seconds(1), span <= .seconds(86400) else {
            throw UsageError("--\(name) must be a duration from \"1s\" to \"1d\", not \"\(text)\"")
        }
        return span
    }
}

struct ScalingExecutor {
    private static let pollMs: UInt64 = 500
    /// With `--once`, give up after this many failed polls, which is longer than an election takes.
    private static let failedPollsMax = 4

    private struct Child {
        var process: ChildProcess
        var backend: String
        var step: ScalingPlan.Step
        var deadline: Instant
    }

    let path: String
    let only: String?
    let options: ScalingPlan.Options
    let isOnce: Bool
    private let cluster: ClusterClient
    private var plans: [String: ScalingPlan] = [:]
    private var children: [Child] = []
    /// The last message, kept to suppress repetitions.
    private var said = ""
    private var hasFailed = false
    private var failedPolls = 0

    init(
        cluster: ClusterClient, path: String, only: String?, options: ScalingPlan.Options, isOnce: Bool
    ) {
        self.cluster = cluster
        self.path = path
        self.only = only
        self.options = options
        self.isOnce = isOnce
    }

    /// - Returns: the exit code.
    mutating func run() -> Int32 {
        let signals = (try? SignalDescriptor.open([SIGINT, SIGTERM, SIGHUP])) ?? -1
        while true {
            let isDone = pollStatus()
            if isOnce, children.isEmpty, isDone || hasFailed { return hasFailed ? 1 : 0 }
            var entry = pollfd(fd: signals, events: Int16(POLLIN), revents: 0)
            // On a signal, leave running scripts alone: a restarted `triad autoscale` would take the same steps.
            if poll(&entry, 1, Int32(Self.pollMs)) > 0 { return 0 }
        }
    }

    /// Polls the status once and starts the resulting steps. Returns true when nothing is left to do.
    private mutating func pollStatus() -> Bool {
        reap(now: Instant.now)
        guard let report = ask() else {
            failedPolls += 1
            if isOnce, failedPolls == Self.failedPollsMax { hasFailed = true }
            return false
        }
        failedPolls = 0
        let scaled = report.backends.filter { $0.autoscale != nil && (only == nil || $0.name == only) }
        guard !scaled.isEmpty else {
            if let only, report.backends.contains(where: { $0.name == only && $0.servesFiles }) {
                say(Configuration.Backend.refusalOfServers(for: only))
            } else {
                say(only.map { "there is no backend \($0) with autoscale" } ?? "no backend has autoscale")
            }
            hasFailed = true
            return false
        }
        var isDone = true
        for backend in scaled where !scale(backend) { isDone = false }
        return isDone
    }

    private mutating func scale(_ backend: StatusReport.Backend) -> Bool {
        guard let wanted = backend.autoscale?.desired else {
            say("\(backend.name): \(backend.autoscale?.text ?? "")")
            return false
        }
        let servers = backend.servers.map(ScalingPlan.Server.init)
        var plan = plans[backend.name] ?? ScalingPlan(options: options)
        let steps = plan.steps(wanted: wanted, servers: servers, now: Instant.now)
        let isDone = steps.isEmpty && plan.isDone(wanted: wanted, servers: servers)
        plans[backend.name] = plan
        let serving = servers.count { $0.serves && !$0.isBackup }
        for step in steps {
            Console.out("\(clock) \(backend.name): \(wanted) desired, \(serving) serving: \(step)")
            switch step {
            case .drain(let id): change(.setAdmin(ServerID(backend: backend.name, server: id), .drain), step, backend)
            case .ready(let id): change(.setAdmin(ServerID(backend: backend.name, server: id), .ready), step, backend)
            case .start, .stop: spawn(step, backend)
            }
        }
        if steps.isEmpty, !isDone, serving < wanted, children.isEmpty, !servers.contains(where: { !$0.isUp }) {
            say(
                "\(backend.name): \(wanted) desired, \(serving) serving, and the configuration has no other server to start"
            )
        }
        return isDone
    }

    // MARK: Requests

    /// Fetches the status from a node that has a quorum.
    private mutating func ask() -> StatusReport? {
        do throws(HTTPError) {
            let report = try StatusCommand.fetch(cluster, timeoutMs: 2000, token: .ifLocalOrNamed).0
            guard report.quorum else { throw HTTPError(description: "\(cluster.current.text): no quorum") }
            if failedPolls > 0 { say("\(cluster.current.text) is reachable again") }
            return report
        } catch {
            if failedPolls == 0 { say("no node with a quorum is reachable, so scaling is paused: \(error)") }
            cluster.moveOn()
            return nil
        }
    }

    private mutating func change(_ request: AdminRequest, _ step: ScalingPlan.Step, _ backend: StatusReport.Backend) {
        var problem = ""
        do throws(HTTPError) {
            let answer = try cluster.send(request, timeoutMs: 8000)
            let json = JSON5.parse(answer.body).value
            if !(200..<300).contains(answer.status) || json?["ok"].flag != true {
                problem = cluster.message(of: answer)
            }
        } catch {
            problem = "\(error)"
        }
        ended(step, backend.name, problem: problem.isEmpty ? nil : problem)
    }

    // MARK: Commands

    private mutating func spawn(_ step: ScalingPlan.Step, _ backend: StatusReport.Backend) {
        let id = step.server
        let digits = String(id.reversed().prefix { $0.isASCII && $0.isNumber }.reversed())
        let verb = if case .start = step { "start" } else { "stop" }
        let address = backend.servers.first { $0.id == id }?.address ?? ""
        let environment =
            Environment.all.filter { !$0.hasPrefix("TRIAD_TOKEN=") } + [
                "TRIAD_BACKEND=\(backend.name)", "TRIAD_SERVER=\(id)", "TRIAD_ADDRESS=\(address)",
            ]
        do throws(SystemError) {
            let process = try Subprocess.spawnCommand(path, [path, verb, digits.isEmpty ? id : digits], environment)
            System.close(process.descriptor)
            let deadline = Instant.now.advanced(by: options.startTimeout)
            children.append(Child(process: process, backend: backend.name, step: step, deadline: deadline))
        } catch {
            ended(step, backend.name, problem: "\(path) can't be started: \(error)")
        }
    }

    private mutating func reap(now: Instant) {
        var open: [Child] = []
        let running = children
        children = []
        for child in running {
            switch Subprocess.end(of: child.process.process) {
            case .exited(0): ended(child.step, child.backend, problem: nil)
            case .exited(let code): ended(child.step, child.backend, problem: "\(path) exited with \(code)")
            case .signalled(let number):
                let isLate = now >= child.deadline
                let took = "\(path) was killed: it took longer than \(Quantity.text(options.startTimeout))"
                ended(child.step, child.backend, problem: isLate ? took : "\(path) was terminated by signal \(number)")
            case nil:
                if now >= child.deadline { kill(-child.process.process, SIGKILL) }
                open.append(child)
            }
        }
        children = open
    }

    private mutating func ended(_ step: ScalingPlan.Step, _ backend: String, problem: String?) {
        let now = Instant.now
        plans[backend]?.ended(step, succeeded: problem == nil, now: now)
        guard let problem else { return }
        hasFailed = true
        let pause = plans[backend]?.pause(of: step.server, now: now) ?? .zero
        let again = isOnce ? "" : "; retrying in \(StatusText.span(pause.milliseconds / 1000))"
        Console.error("\(clock) \(backend): \(step) failed: \(problem)\(again)")
    }

    // MARK: Output

    private var clock: String { StatusText.time(System.wallMilliseconds()) }

    private mutating func say(_ text: String) {
        guard text != said else { return }
        said = text
        Console.error("\(clock) \(text)")
    }
}

extension ScalingPlan.Server {
    init(_ server: StatusReport.Server) {
        self.init(
            id: server.id, isUp: server.health == "up", isUnknown: server.health != "up" && server.health != "down",
            admin: server.isEvacuated ? .maint : AdminState(rawValue: server.admin) ?? .maint,
            sessions: Int(clamping: server.work[.sessions]),
            isBackup: server.isBackup)
    }
}

extension ScalingPlan.Step: CustomStringConvertible {
    var description: String {
        switch self {
        case .start(let id): "start \(id)"
        case .stop(let id): "stop \(id)"
        case .drain(let id): "drain \(id)"
        case .ready(let id): "ready \(id)"
        }
    }
}
