// SplitStateTests: what the fence writes and reports for a traffic split, event by event, without nft or a kernel.

import Gossip
import Proxy
import Testing

@testable import NodeFence

private struct SplitStage {
    var state = SplitState()
    var nowMs = 1000
    var lastLine: UInt32 = 0
    var lastText = ""

    static func at(_ milliseconds: Int) -> Instant { Instant(nanoseconds: UInt64(milliseconds) * 1_000_000) }

    /// The effects, with the text of lines removed.
    @discardableResult
    mutating func step(_ event: SplitState.Event) -> [SplitState.Effect] {
        state.step(event, now: Self.at(nowMs))
        var effects: [SplitState.Effect] = []
        while var effect = state.nextEffect() {
            if case .write(let text, let line) = effect { (lastText, lastLine, effect) = (text, line, .line) }
            effects.append(effect)
        }
        return effects
    }

    /// - Parameter selected: the member that gets new connections. It is also the split's id.
    @discardableResult
    mutating func order(_ targets: [Int], selected: Int? = nil, forMs: Int = 1500) -> [SplitState.Effect] {
        let members = (1...3).compactMap { SocketAddress("10.0.0.1\($0):7946") }
        let vips = [SocketAddress("10.0.0.100:80")].compactMap { $0 }.map {
            FenceAddress(address: $0, prefix: 32, interface: "eth0")
        }
        let selection = selected.map {
            SplitOrder.Selection(id: UInt64($0), target: MemberID($0), ports: [80], clients: 20, seed: 7)
        }
        let order = SplitOrder(targets: targets.map { MemberID($0) }, selection: selection)
        let table = SplitTable(order, gate: "triad_a", vips: vips, members: members, recipients: [])
        return step(.order(table, until: Self.at(nowMs + forMs)))
    }

    @discardableResult
    mutating func commit() -> [SplitState.Effect] { step(.committed(line: lastLine)) }

    static func active() -> SplitStage {
        var stage = SplitStage()
        stage.order([1], selected: 1)
        stage.commit()
        return stage
    }
}

extension SplitState.Effect {
    fileprivate static var line: Self { .write("", line: 0) }
}

@Suite struct SplitStateTests {
    @Test func aSplitIsActiveWhenTheKernelHasConfirmedIt() {
        var stage = SplitStage()
        #expect(stage.order([]) == [] && stage.state.deadline == nil)
        #expect(stage.order([1], selected: 1) == [.start, .line])
        #expect(stage.step(.committed(line: stage.lastLine + 1)) == [])
        #expect(stage.commit() == [.report(.active(id: 1))])
        #expect(stage.state.deadline == nil, "only the main process renews a split")
        #expect(stage.order([1], selected: 1) == [.line])
        #expect(stage.lastText.contains("timeout 1500ms") && !stage.lastText.contains("rule"))
    }

    @Test func anOrderThatWaitedDivertsNoLongerThanItAsked() {
        var stage = SplitStage()
        stage.order([1], selected: 1)
        #expect(stage.order([1], selected: 1) == [])
        stage.nowMs += 1000
        #expect(stage.commit() == [.report(.active(id: 1)), .line])
        #expect(stage.lastText.contains("timeout 500ms"))
        stage.order([1], selected: 1)
        stage.nowMs += 1495
        #expect(stage.commit() == [.report(.active(id: 1))], "a timeout below one kernel tick may never expire")
    }

    @Test func connectionsOutliveTheirSplitAndTheNextOne() {
        var stage = SplitStage.active()
        #expect(stage.order([1]) == [.line])
        #expect(!stage.lastText.contains("jhash") && !stage.lastText.contains("delete set"))
        #expect(stage.commit() == [] && stage.order([1]) == [])
        stage.order([1, 2], selected: 2)
        #expect(!stage.lastText.contains("delete set"))
        #expect(stage.commit() == [.report(.active(id: 2))])
        stage.order([2], selected: 2)
        #expect(stage.lastText.contains("delete set netdev split_triad_a ip_flows1"))
    }

    @Test func aRefusalLeavesEarlierConnectionsAlone() {
        var stage = SplitStage.active()
        stage.order([1, 2], selected: 2)
        let refusal = SplitState.Event.refused(line: stage.lastLine, reason: "no")
        #expect(stage.step(refusal) == [.report(.refused(id: 2, reason: "no"))])
        #expect(stage.step(refusal) == [])
        #expect(stage.order([1]) == [.line])
        #expect(!stage.lastText.contains("delete set"), "the refused line created no set")
    }

    @Test(arguments: [true, false]) func nftIsStoppedAfterTheLastConnection(responds: Bool) {
        var stage = SplitStage.active()
        #expect(stage.order([]) == [.line] && stage.lastText.contains("delete table"))
        if responds { stage.commit() }
        #expect(stage.step(.tick) == [] && stage.state.deadline == SplitStage.at(3000))
        stage.nowMs = 3000
        #expect(stage.step(.tick) == [.stop] && stage.state.deadline == nil)
        #expect(stage.order([1], selected: 1) == [.start, .line] && stage.lastText.contains("add table"))
    }

    @Test func aNewSplitKeepsNftRunning() {
        var stage = SplitStage.active()
        stage.order([])
        stage.order([2], selected: 2)
        #expect(stage.commit() == [.line] && stage.lastText.contains("add table"))
        stage.nowMs += 60_000
        #expect(stage.step(.tick) == [])
    }

    @Test func theTableIsLostWithNft() {
        var stage = SplitStage.active()
        #expect(stage.step(.ended(reason: "killed")) == [.report(.lost(reason: "killed"))])
        #expect(stage.order([]) == [])
        #expect(stage.order([1], selected: 1) == [.start, .line] && stage.lastText.contains("add table"))
    }

    @Test func aLostConfirmationBlocksNoLaterLine() {
        var stage = SplitStage()
        stage.order([1], selected: 1)
        stage.order([1], selected: 1)
        #expect(stage.step(.overrun) == [.line])
    }
}
