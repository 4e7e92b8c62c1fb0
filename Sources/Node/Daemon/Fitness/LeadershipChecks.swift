// LeadershipChecks: has the scout run this node's leadership checks, and passes the results to the core, the event log
// and the other nodes. The core decides about a handover (Gossip, Member+Checks).

import CLinux
import Gossip
import NodeConfiguration
import NodeScout
import NodeStatus
import NodeSupport

struct LeadershipCheckState {
    /// The result that the core knows.
    var result = CheckResult.noChecks
    fileprivate var own: [CheckReport] = []
    fileprivate var received: [MemberID: (reports: [CheckReport], at: Instant)] = [:]
}

final class LeadershipChecks: Component {
    /// Nodes load a new configuration one by one. For this long a changed check can't fail a node, or a check that fails
    /// everywhere would push the VIP to the node that loads it last.
    private static let reloadGrace = Duration.seconds(3)

    private let scout: any ScoutDriver
    @Output private var state: LeadershipCheckState
    private var checks: [Configuration.LeadershipCheck] = []
    /// The names of the checks that a reload added or changed, and the end of their grace.
    private var changed: (names: [String], until: Instant)?

    init(_ scout: any ScoutDriver, _ output: Output<LeadershipCheckState>) { (self.scout, _state) = (scout, output) }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .started:
            configure(view)
            changed = nil
            evaluate(view)
        case .configurationChanged(.members), .fileAdopted: configure(view)
        case .tick where !checks.isEmpty || state.result != .noChecks: evaluate(view)
        case .secondElapsed: share(view)
        case .core(.runChecks): scout.recheckMachine()
        case .bulletin(.checks(let reports), let sender, _): state.received[sender] = (reports, view.now)
        default: break
        }
    }

    private func configure(_ view: NodeView) {
        // A witness never owns the VIP, so it runs no checks and needs no scripts.
        let wanted = view.node.votesOnly ? [] : view.configuration.leadership.checks
        announce(.check([], MachineChecks(wanted, of: view.node.id, in: view.configuration), for: .leadership))
        guard wanted != checks else { return }
        changed = (wanted.filter { !checks.contains($0) }.map(\.name), view.now.advanced(by: Self.reloadGrace))
        checks = wanted
        guard wanted.contains(where: { !$0.command.isEmpty }), clinux_has_landlock() == 0 else { return }
        log(
            .warning,
            "leadership.checks: the commands can read this node's key files, because Landlock isn't available; "
                + "enable it in the kernel, and allow its system calls in a container")
    }

    private func evaluate(_ view: NodeView) {
        let (before, reports) = (state.own, checks.map(report))
        state.own = reports
        for report in reports {
            let former = before.first { $0.name == report.name }?.state
            if report.state == .failing, former != .failing {
                record(
                    .checkFailed, marked: "the check \(report.name) fails\(scriptOutput: ": \(report.output)")",
                    about: .check(report.name), level: .warning)
            } else if report.state == .passing, former == .failing {
                record(.checkPassed, "the check \(report.name) passes again", about: .check(report.name))
            }
        }
        if reports.map(\.state) != before.map(\.state) { share(view) }
        let result = result(now: view.now)
        if assign(result, to: &state.result) { feed(.checked(result)) }
    }

    private func report(of check: Configuration.LeadershipCheck) -> CheckReport {
        guard let run = scout.views[MachineChecks.id(of: check)], run.checkedNs > 0 else {
            return CheckReport(name: check.name, state: .pending, output: "")
        }
        // A check that this node was unable to run has no verdict, and fails.
        return CheckReport(name: check.name, state: run.verdict == .up ? .passing : .failing, output: run.reason)
    }

    private func result(now: Instant) -> CheckResult {
        if checks.isEmpty { return .noChecks }
        let excused = changed.flatMap { now < $0.until && state.result != .failing ? $0.names : nil } ?? []
        if state.own.contains(where: { $0.state == .failing && !excused.contains($0.name) }) { return .failing }
        guard state.own.allSatisfy({ $0.state == .passing }) else {
            // A check that a reload added doesn't change the result until it has run.
            if changed == nil || state.result == .pending { return .pending }
            return state.result == .failing ? .failing : .passing(at: nil)
        }
        let oldest = checks.compactMap { scout.views[MachineChecks.id(of: $0)]?.checkedNs }.min()
        return .passing(at: scout.failedRuns.isEmpty ? oldest.map { Instant(nanoseconds: $0) } : nil)
    }

    private func share(_ view: NodeView) {
        if !state.own.isEmpty { send(.checks(state.own), to: view.otherMembers) }
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) {
        report.updateNodes(view) { $0.checks = view.checkReports(of: $1) }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        let nodes = view.possibleOwners.map { (view.name($0), view.checkReports(of: $0)) }
        situation.facts.append(ChecksFact(nodes: nodes, owner: view.owner.map(view.name)))
        guard let (failures, wait) = view.core.checkProbation(now: view.now) else { return }
        situation.facts.append(CheckProbationFact(failures: failures, waitSeconds: wait.wholeSeconds))
    }
}

extension NodeView {
    func failedCheck(of member: MemberID) -> CheckReport? { checkReports(of: member).first { $0.state == .failing } }

    /// Empty if the node has no checks or is unreachable.
    fileprivate func checkReports(of member: MemberID) -> [CheckReport] {
        if member == me { return checks.own }
        guard let received = checks.received[member], isAlive(member), isFresh(received.at) else { return [] }
        return received.reports
    }
}
