// CommandChecks: runs the commands of leadership checks in the scout, as `Prober` runs the other checks.
//
// Each run has a supervisor (CLinux, Supervisor.h) that confines the command, reads its output, enforces the timeout and
// kills its descendants. So the scout only waits for one report, and a command can't delay other checks.

import CLinux
import Glibc
import NodeSupport
import Proxy

/// A command that is run as a check.
struct CommandTarget: Sendable, Equatable {
    var id = ""
    var command: [String] = []
    /// `NAME=value`
    var environment: [String] = []
    /// The paths that the command may not read.
    var hiddenPaths: [String] = []
    /// Only the interval, the timeout and the counts apply.
    var settings = ProbeSettings()
}

struct CommandChecks: ~Copyable {
    /// The time for a supervisor to kill a command after its timeout.
    private static let killTime = Duration.seconds(1)

    private struct Check {
        var target: CommandTarget
        var state: CheckState
        var view: ProbeView
        var running: ChildProcess?
        /// A supervisor that didn't report in time. Further runs wait for it, so that hung commands don't pile up.
        var stuck: Int32?
    }

    private let kind: UInt8
    private var checks: [Check] = []
    /// Supervisors that have yet to be reaped.
    private var exiting: [Int32] = []

    /// - Parameter kind: token kind for the reactor.
    init(kind: UInt8) { self.kind = kind }

    var deadline: UInt64? { checks.map(\.state.deadlineNs).min() }

    func view(of id: String) -> ProbeView? { checks.first { $0.target.id == id }?.view }

    /// Replaces the commands. One with an unchanged ID keeps its result.
    /// - Parameter known: the previous scout's results.
    mutating func setTargets(_ wanted: [CommandTarget], known: Prober.Views, now: UInt64, reactor: borrowing Reactor) {
        for index in checks.indices where !wanted.contains(checks[index].target) { release(index, reactor: reactor) }
        checks = wanted.map { target in
            let old = checks.first { $0.target.id == target.id }
            if let old, old.target == target { return old }
            let view = old?.view ?? known[target.id] ?? ProbeView(id: target.id, address: .nowhere)
            let settings = target.settings
            let pacing = CheckPacing(
                interval: settings.interval, timeout: settings.timeout + Self.killTime, rise: settings.rise,
                fall: settings.fall)
            let state = CheckState(pacing: pacing, phaseNs: now, firstNs: now, verdict: view.verdict)
            return Check(target: target, state: state, view: view)
        }
    }

    mutating func recheck(now: UInt64) {
        for index in checks.indices { checks[index].state.step(.recheck, nowNs: now) }
    }

    mutating func tick(now: UInt64, reactor: borrowing Reactor) {
        exiting.removeAll(where: Subprocess.reap)
        for index in checks.indices {
            checks[index].state.step(.tick, nowNs: now)
            while let effect = checks[index].state.nextEffect() {
                switch effect {
                case .start: start(index, now: now, reactor: reactor)
                case .abandon:
                    checks[index].stuck = checks[index].running?.process
                    record(index, passed: false, timedOut(index), now: now, reactor: reactor)
                case .decided: break
                }
            }
        }
    }

    /// Handles an event of this token kind.
    mutating func handle(_ token: Token, now: UInt64, reactor: borrowing Reactor) {
        guard let index = checks.firstIndex(where: { $0.running?.descriptor == Int32(clamping: token.slot) }) else {
            return
        }
        let result = Subprocess.read(Int32(clamping: token.slot), max: 2048)
        if result == .nothing { return }
        guard case .bytes(let report) = result, report.count >= 2 else {
            return finish(
                index, passed: false, "was interrupted: its supervisor was killed", now: now, reactor: reactor)
        }
        let (ending, value, output) = (Int(report[0]), Int32(report[1]), report.dropFirst(2).lastLine)
        if ending == clinux_command_exited, value == 0 {
            return finish(index, passed: true, output, now: now, reactor: reactor)
        }
        let cause =
            switch ending {
            case clinux_command_exited: Subprocess.End.exited(value).description
            case clinux_command_signalled: "killed by \(Subprocess.End.signalled(value))"
            case clinux_command_timed_out: timedOut(index)
            default: cantRun(index, System.explain(value))
            }
        finish(index, passed: false, output.isEmpty ? cause : "\(cause): \(output)", now: now, reactor: reactor)
    }

    private func timedOut(_ index: Int) -> String {
        "timed out after \(Quantity.text(checks[index].target.settings.timeout))"
    }

    private func cantRun(_ index: Int, _ reason: String) -> String {
        // A whole command line in one string may hold a password.
        let path = checks[index].target.command.first ?? ""
        guard path.contains(" ") else { return "can't run \(path.printable): \(reason)" }
        return
            "can't run \(path.prefix { $0 != " " }.printable) …: \(reason); write each argument as a string of its own"
    }

    private mutating func start(_ index: Int, now: UInt64, reactor: borrowing Reactor) {
        let target = checks[index].target
        if let stuck = checks[index].stuck, exiting.contains(stuck) {
            let reason = "\(timedOut(index)), and can't be killed; does a file system hang?"
            return finish(index, passed: false, reason, now: now, reactor: reactor)
        }
        checks[index].stuck = nil
        do throws(SystemError) {
            let child = try Subprocess.spawnSupervised(
                target.command, target.environment, hidden: target.hiddenPaths,
                timeoutMs: target.settings.timeout.wholeMilliseconds)
            checks[index].running = child
            checks[index].state.step(.connected, nowNs: now)
            try reactor.registerForReading(child.descriptor, Token(kind: kind, slot: Int(child.descriptor)))
        } catch {
            finish(index, passed: false, cantRun(index, "\(error)"), now: now, reactor: reactor)
        }
    }

    private mutating func finish(_ index: Int, passed: Bool, _ reason: String, now: UInt64, reactor: borrowing Reactor)
    {
        checks[index].state.step(.finished(passed: passed), nowNs: now)
        record(index, passed: passed, reason, now: now, reactor: reactor)
    }

    private mutating func record(_ index: Int, passed: Bool, _ reason: String, now: UInt64, reactor: borrowing Reactor)
    {
        release(index, reactor: reactor)
        checks[index].view.verdict = checks[index].state.verdict
        checks[index].view.reason = reason
        checks[index].view.checkedNs = now
        if passed { checks[index].view.passes += 1 } else { checks[index].view.failures += 1 }
    }

    /// Closes the supervisor's socket, which kills a command that still runs.
    private mutating func release(_ index: Int, reactor: borrowing Reactor) {
        guard let child = checks[index].running.take() else { return }
        // Another supervisor may have a copy of the descriptor for a moment, so closing doesn't unregister it.
        reactor.unregister(child.descriptor)
        Subprocess.disconnect(child)
        exiting.append(child.process)
    }
}
