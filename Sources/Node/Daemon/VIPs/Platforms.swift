// Platforms: makes cloud platforms route the VIPs to this node while it owns them, and reports their routes.
//
// When the node loses the VIP, the running script's process group is killed. If this process dies, a child of the script
// keeps running.

import Gossip
import NodePlatform
import NodeStatus
import NodeSupport
import Synchronization

final class Platforms: Component {
    private let tasks: any WorkRunner
    private let environment = Environment.all
    /// One per VIP; nil for a VIP that moves by ARP alone.
    private var links: [PlatformLink?] = []
    @Output private var states: [PlatformRouting?]

    init(_ tasks: any WorkRunner, _ output: Output<[PlatformRouting?]>) { (self.tasks, _states) = (tasks, output) }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        // Scripts are passed addresses and interfaces.
        case .configurationChanged(.vips), .configurationChanged(.members), .fileAdopted: rebuild(view)
        case .tick where links.contains { $0 != nil }:
            let stage: PlatformRouting.Stage =
                view.core.holdsAddress ? .owns : view.leads ? .leads : view.node.votesOnly ? .votes : .standsBy
            for link in links.compactMap(\.self) {
                for change in link.update(stage, now: view.now) { report(change, of: link.vip) }
            }
        default: return
        }
        states = links.map { $0?.state }
    }

    private func rebuild(_ view: NodeView) {
        let before = links.compactMap(\.self)
        let scripts = view.configuration.platformPrograms(on: view.me.index, inherited: environment)
        links = zip(view.configuration.vips, scripts).map { vip, script in
            guard let script else { return nil }
            let link = before.first { $0.vip == vip.host && $0.script.path == script.path }
            link?.script = script
            return link ?? PlatformLink(vip: vip.host, script, tasks)
        }
        // Stop the scripts of links that were removed.
        for link in before where !links.contains(where: { $0 === link }) { _ = link.update(.votes, now: view.now) }
    }

    private func report(_ change: PlatformRouting.Event, of vip: String) {
        switch change {
        case .arrived(let after):
            // Scripts look for "leads VIP here".
            record(
                .network, "the platform's route leads \(vip) here after \(StatusText.span(after.milliseconds / 1000))")
        case .strayed(let destination):
            record(
                .network, "reclaiming \(vip): the platform routed it \(destination.report().destinationText)",
                level: .warning)
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        situation.facts += view.platformFacts as [any Fact]
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) {
        for (index, fact) in view.platformFacts.enumerated() { report.vips[index].platform = fact.platform }
    }
}

/// Runs the script of one VIP, one call at a time.
final class PlatformLink {
    /// A running script ends when this number changes.
    private final class Generation: Sendable {
        let number = Atomic(0)
    }

    let vip: String
    var script: PlatformScript
    private(set) var state = PlatformRouting()
    private let generation = Generation()
    private let task: BackgroundTask<(PlatformRouting.Call, PlatformRouting.Answer)>

    init(vip: String, _ script: PlatformScript, _ tasks: any WorkRunner) {
        (self.vip, self.script, task) = (vip, script, BackgroundTask("platform", on: tasks))
    }

    /// Starts any call that is due, and returns the changes since the last call.
    func update(_ stage: PlatformRouting.Stage, now: Instant) -> [PlatformRouting.Event] {
        state.vipCount = script.vipCount
        state.enter(stage, now: now)
        let number = state.generation
        if generation.number.exchange(number, ordering: .relaxed) != number { task.discard() }
        if let (call, answer) = task.take() { state.receive(answer, to: call, now: now) }
        if !task.isPending, let (call, timeout) = state.begin(now: now) {
            let isStarted = task.start { [script, generation] in
                (call, script.ask(call, within: timeout) { generation.number.load(ordering: .relaxed) == number })
            }
            if !isStarted { state.receive(.refused("no thread can be started for \(script.path)"), to: call, now: now) }
        }
        return state.drainEvents()
    }
}

extension NodeView {
    /// One per VIP, if any has a platform.
    var platformFacts: [PlatformFact] {
        guard configuration.hasPlatform else { return [] }
        return zip(configuration.vips, platforms).map { vip, state in
            PlatformFact(
                vip: vip.host, node: node.id, platform: state?.stage == .owns ? state?.report(now: now) : nil,
                failureReason: state?.stage == .standsBy ? state?.problem : nil)
        }
    }
}

extension PlatformRouting {
    func report(now: Instant) -> StatusReport.VIP.Platform {
        let seconds = since.duration(to: now).milliseconds / 1000
        return destination?.report(sinceSeconds: seconds, problem: problem)
            ?? .init(leads: .unknown, sinceSeconds: seconds, problem: problem)
    }
}
