// Runtime+Checks: passes the results of this node's leadership checks from the scout to the core, the event log and the
// other nodes. The core decides about a handover (Gossip, Member+Checks).

import CLinux
import Gossip
import NodeConfiguration
import NodeScout
import NodeStatus
import Proxy

/// The results of all nodes' leadership checks.
struct LeadershipChecks {
    /// Nodes load a new configuration one by one. For this long a changed check can't fail a node, or a check that fails
    /// everywhere would push the VIP to the node that loads it last.
    static let reloadGrace = Duration.seconds(3)

    /// The checks that this node runs; nil until the node has started.
    var configured: [Configuration.LeadershipCheck]?
    /// The names of the checks that a reload added or changed, and the end of their grace.
    var changed: (names: [String], until: Instant)?
    var own: [CheckReport] = []
    /// The result that the core knows.
    var result = CheckResult.noChecks
    var heard: [MemberID: (reports: [CheckReport], at: Instant)] = [:]
}

extension Runtime {
    /// A witness never owns the VIP, so it runs no checks and needs no scripts.
    private var ownChecks: [Configuration.LeadershipCheck] {
        configuration.nodes[me.index].votesOnly ? [] : configuration.leadership.checks
    }

    var machineChecks: MachineChecks {
        MachineChecks(ownChecks, of: name(me), in: configuration).adding(changes.candidateChecks)
    }

    func settleChecks(now: Instant) {
        let wanted = ownChecks
        if wanted != checks.configured {
            checks.changed = checks.configured.map { former in
                (wanted.filter { !former.contains($0) }.map(\.name), now.advanced(by: LeadershipChecks.reloadGrace))
            }
            (checks.configured, published.stale) = (wanted, .all)
            if wanted.contains(where: { !$0.command.isEmpty }), clinux_has_landlock() == 0 {
                log.log(
                    .warning,
                    "leadership.checks: the commands can read this node's key files, because Landlock isn't available; "
                        + "enable it in the kernel, and allow its system calls in a container")
            }
        }
        let (before, reports) = (checks.own, wanted.map(report))
        checks.own = reports
        for report in reports {
            let former = before.first { $0.name == report.name }?.state
            if report.state == .failing, former != .failing {
                log.add(.checkFailed, "the check \(report.name) fails: \(report.output)", level: .warning)
            } else if report.state == .passing, former == .failing {
                log.add(.checkPassed, "the check \(report.name) passes again")
            }
        }
        if reports.map(\.state) != before.map(\.state) { shareChecks() }
        let result = result(of: wanted, now: now)
        guard result != checks.result else { return }
        checks.result = result
        feed(.checked(result), now: now)
    }

    private func report(of check: Configuration.LeadershipCheck) -> CheckReport {
        guard let view = scout.views[MachineChecks.id(of: check)], view.checkedNs > 0 else {
            return CheckReport(name: check.name, state: .pending, output: "")
        }
        // A check that this node was unable to run has no verdict, and fails.
        return CheckReport(name: check.name, state: view.verdict == .up ? .passing : .failing, output: view.reason)
    }

    private func result(of wanted: [Configuration.LeadershipCheck], now: Instant) -> CheckResult {
        if wanted.isEmpty { return .noChecks }
        let excused = checks.changed.flatMap { now < $0.until && checks.result != .failing ? $0.names : nil } ?? []
        if checks.own.contains(where: { $0.state == .failing && !excused.contains($0.name) }) { return .failing }
        guard checks.own.allSatisfy({ $0.state == .passing }) else {
            // A check that a reload added doesn't change the result until it has run.
            if checks.changed == nil || checks.result == .pending { return .pending }
            return checks.result == .failing ? .failing : .passing(at: nil)
        }
        let oldest = wanted.compactMap { scout.views[MachineChecks.id(of: $0)]?.checkedNs }.min()
        return .passing(at: scout.failedRuns.isEmpty ? oldest.map { Instant(nanoseconds: $0) } : nil)
    }

    /// Sends the results to the other nodes: once a second, and when one changes.
    func shareChecks() {
        guard !checks.own.isEmpty else { return }
        let payload = Bulletin.checks(checks.own).encode()
        for member in configuration.members
        where member != me && core.wireVersion(of: member) ?? 0 >= WireVersion.checks {
            gossip.send(payload, to: member)
        }
    }

    /// A node's results; empty if it has no checks or is unreachable.
    func checkReports(of member: MemberID, now: Instant) -> [CheckReport] {
        if member == me { return checks.own }
        guard let heard = checks.heard[member], core.isAlive(member, now: now) else { return [] }
        return heard.at.duration(to: now) <= ClusterMetrics.freshFor ? heard.reports : []
    }

    func failedCheck(of member: MemberID, now: Instant) -> CheckReport? {
        checkReports(of: member, now: now).first { $0.state == .failing }
    }

    func checkFacts(now: Instant) -> [any Fact] {
        let fact = ChecksFact(
            nodes: possibleOwners(now: now).map { (name($0), checkReports(of: $0, now: now)) },
            owner: core.owner(now: now).map(name))
        guard let (failures, wait) = core.checkProbation(now: now) else { return [fact] }
        return [fact, CheckProbationFact(failures: failures, waitSeconds: wait.wholeSeconds)]
    }

    /// Why an operator's handover would be undone at once or bring back an old configuration; nil if it wouldn't.
    /// - Parameter target: nil for any node.
    func checkObjection(toHandoverFrom leader: MemberID, to target: MemberID?, now: Instant) -> String? {
        guard failedCheck(of: leader, now: now) == nil else { return nil }
        let candidates = possibleOwners(now: now).filter { $0 != leader && (target == nil || $0 == target) }
        let isLeaderCurrent = revisionProblem(of: leader, now: now) == nil
        let reasons = candidates.compactMap { member -> String? in
            let check = failedCheck(of: member, now: now).map { "it fails the check \($0.summary)" }
            let reason = check ?? (isLeaderCurrent ? revisionProblem(of: member, now: now) : nil)
            return reason.map { "\(name(member)) can't take over: \($0)" }
        }
        return reasons.isEmpty || reasons.count < candidates.count ? nil : reasons.joined(separator: "; ")
    }

    /// Why the member doesn't use the agreed revision. Earlier versions say so only in their list of problems.
    private func revisionProblem(of member: MemberID, now: Instant) -> String? {
        if member == me { return changes.follower.problem }
        guard let told = overview.heard[member], told.at.duration(to: now) <= ClusterMetrics.freshFor else {
            return nil
        }
        let reported = told.parts.values.joined().map(\.text)
        return reported.first { $0.hasPrefix("revision ") && $0.contains(" isn't used here: ") }?
            .replacing(" isn't used here: ", with: " isn't used there: ")
    }

    private func possibleOwners(now: Instant) -> [MemberID] {
        configuration.members.filter { core.isAlive($0, now: now) && !configuration.nodes[$0.index].votesOnly }
    }

    private func name(_ member: MemberID) -> String { configuration.nodes[member.index].id }
}
