// ControlLoopTests: the order of effects, and what a heartbeat costs.

import Testing

@testable import Gossip
@testable import NodeConfiguration
@testable import NodeDaemon

@Suite struct ControlLoopTests {
    private final class Script: Component {
        var react: (Script, NodeEvent, NodeView) -> Void = { _, _, _ in }

        override func step(_ event: NodeEvent, _ view: NodeView) { react(self, event, view) }
    }

    @Test func effectsRunInOrderAfterTheStepAndAConfigurationOvertakesThem() throws {
        let (bench, script) = (try ComponentBench(), Script())
        let loop = ControlLoop(bench.node.start, bench.node.drivers) { $0 is AdminPort ? script : Component() }
        var seen: [String] = []
        script.react = { script, event, view in
            switch event {
            case .reloadSignal:
                script.record(.admin, "first")
                script.record(.admin, "second")
                script.emit(.reconfigure(.vips([])))
                seen.append("step")
            case .configurationChanged: seen.append("\(view.configuration.vips.count) VIPs")
            case .recorded(let event):
                seen.append(event.text)
                if event.text == "first" { script.record(.admin, "third") }
            default: break
            }
        }
        loop.handle(.reloadSignal)
        #expect(seen == ["step", "0 VIPs", "first", "second", "third"])
    }

    @Test func aReloadIsAdoptedOnceAndReportsNoUnchangedMembers() throws {
        let script = Script()
        let cluster = try SimulatedCluster { $0 is Disposal ? script : $0 }
        _ = try cluster.settle()
        var seen: [String] = []
        script.react = { _, event, view in
            guard view.node.id == "n1" else { return }
            if case .configurationChanged(let part) = event { seen.append("\(part)") }
            if case .fileAdopted = event { seen.append("adopted") }
        }
        try cluster.reload(SimulatedCluster.site(backend: "slowStart: '7s'"))
        #expect(seen == ["file", "adopted", "vips"])
    }

    @Test func aHeartbeatStepsNoComponent() throws {
        let script = Script()
        let cluster = try SimulatedCluster { $0 is Disposal ? script : $0 }
        let leader = try cluster.settle()
        let follower = cluster.followers[0]
        var (steps, quietHeartbeats) = (0, 0)
        script.react = { _, _, _ in steps += 1 }
        let handle = follower.process.handle
        follower.process.handle = { [gossip = follower.start.gossip, sender = leader.view.me.index] event in
            let before = (steps: steps, received: gossip.received[sender])
            handle(event)
            if steps == before.steps, gossip.received[sender] > before.received { quietHeartbeats += 1 }
        }
        try cluster.run(for: leader.view.configuration.gossip.heartbeat * 100)
        // The other heartbeats coincide with the periodic tick.
        #expect(quietHeartbeats >= 40)
    }

    @Test func aTurnIncludesTheDriversWork() throws {
        let bench = try ComponentBench()
        let loop = ControlLoop(bench.node.start, bench.node.drivers) { _ in Component() }
        loop.turn()
        loop.wake()
        bench.run(for: .milliseconds(30))
        loop.turn()
        #expect(loop.view.turns.longest.span == 30_000_000)
    }
}
