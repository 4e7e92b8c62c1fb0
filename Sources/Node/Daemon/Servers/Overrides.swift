// Overrides: the leader proposes `FileFollower`'s steps, once all live nodes have the file and its revision is confirmed.
// So a canary or an automatic rollback finds the overrides as they were.

import Gossip
import NodeConfiguration
import NodeRollout
import NodeScout
import NodeStatus

final class Overrides: Component {
    /// Short, so that a script's next step finds the previous one recorded.
    private static let interval = Duration.milliseconds(50)
    /// Operators' changes share the queue.
    private static let commandsMax = 32

    private var needsReview = true
    private var reviewAt = Instant(nanoseconds: 0)
    private var isProposing = false

    override func deadline(now: Instant) -> Instant? { needsReview && reviewAt > now ? reviewAt : nil }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .core(.tableChanged), .configurationChanged(.file), .secondElapsed: needsReview = true
        case .core(.serverChanged(let id)): if view.table[id]?.hasOverride == true { needsReview = true }
        case .decided(.overrides, let outcome):
            isProposing = false
            reviewAt = outcome == .done ? view.now : view.now.advanced(by: .seconds(1))
        case .tick where needsReview && !isProposing && view.now >= reviewAt: review(view)
        default: break
        }
    }

    private func review(_ view: NodeView) {
        let mayRollBack = view.revisions.log?.last?.awaitsConfirmation == true
        guard view.maintainsDocuments, !mayRollBack else { return }
        let isFileFinal = view.revisions.isSettled && view.nodesWithOtherBackends.isEmpty
        guard isFileFinal else { return reviewAt = view.now.advanced(by: Self.interval) }
        needsReview = false
        let commands = nextCommands(view)
        isProposing = !commands.isEmpty
        for (index, command) in commands.enumerated() {
            announce(.propose(command, index == commands.count - 1 ? .overrides : .nobody))
        }
    }

    private func nextCommands(_ view: NodeView) -> [Command] {
        let table = view.table
        guard !table.deploys.all.isEmpty || !table.overriddenBackends.isEmpty else {
            return table.commands(storing: [])
        }
        reviewAt = view.now.advanced(by: Self.interval)
        let next = FileFollower(view.configuration.located(by: view.names), table) {
            // The baselines may be newer than the list.
            var site = view.servers.site
            site.refresh([], of: view.configuration, view.serverInputs(checks: [:]))
            return site.list
        }
        if !next.commands.isEmpty { return Array(next.commands.prefix(Self.commandsMax)) }
        let begins = next.plans.compactMap {
            DeployChange.begin($0, after: table.deploys[$0.backend], by: view.me, atMs: view.wallMs)
        }
        return begins.first ?? table.commands(storing: next.baselines)
    }
}
