// LeadershipPreview: runs the leadership checks that a proposed configuration adds or changes, before they can move the
// VIP. Pure.

import NodeConfiguration
import NodeScout
import NodeSupport
import Proxy

struct LeadershipPreview {
    /// The checks for the scout, under IDs that no check in use has.
    let checks: MachineChecks
    /// The new and changed checks that can't run before the change has written their script.
    let awaitingScripts: [String]
    private let tried: [Configuration.LeadershipCheck]
    private let isWitness: Bool
    private let current: [Configuration.LeadershipCheck]
    private let proposed: [Configuration.LeadershipCheck]

    /// - Parameter files: a script among them isn't on the disk yet, so its check isn't tried.
    init(from old: Configuration, to new: Configuration, with files: FileChanges, on node: String) {
        isWitness = new.nodes.first { $0.id == node }?.votesOnly ?? true
        (current, proposed) = (old.leadership.checks, isWitness ? [] : new.leadership.checks)
        let sent = Set(files.paths.map { Disk.absolute("\(Disk.parent(of: new.file))/\($0)") })
        let changed = proposed.filter { !old.leadership.checks.contains($0) }
        tried = changed.filter { sent.isDisjoint(with: $0.command) }
        awaitingScripts = changed.filter { !sent.isDisjoint(with: $0.command) }.map(Self.title)
        checks = MachineChecks(tried, of: node, in: new, id: Self.id)
    }

    /// - Parameters:
    ///   - views: the results of `checks`. A check without a result counts as passed.
    ///   - today: the results of the checks in use.
    func result(_ views: Prober.Views, today: Prober.Views) -> Examination.Leadership {
        if isWitness { return .ineligible }
        let failures = proposed.compactMap { check -> String? in
            let view = current.contains(check) ? today[MachineChecks.id(of: check)] : views[Self.id(of: check)]
            guard let view, view.verdict == .down else { return nil }
            return "the check \(check.name) fails: \(view.reason)"
        }
        guard let reason = failures.first else { return .eligible }
        return current.contains { today[MachineChecks.id(of: $0)]?.verdict == .down } ? .ineligible : .fails(reason)
    }

    /// The checks that were tried and have no result.
    func untested(_ views: Prober.Views) -> [String] {
        tried.filter { !views.hasVerdict(Self.id(of: $0)) }.map(Self.title)
    }

    private static func title(of check: Configuration.LeadershipCheck) -> String { "leadership check \(check.name)" }

    private static func id(of check: Configuration.LeadershipCheck) -> String { "new \(MachineChecks.id(of: check))" }
}
