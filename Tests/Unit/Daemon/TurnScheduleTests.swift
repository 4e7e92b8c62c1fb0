// TurnScheduleTests: which turns of the control loop are full.

import Gossip
import Testing

@testable import NodeDaemon

@Suite struct TurnScheduleTests {
    private func at(_ milliseconds: UInt64) -> Instant { Instant(nanoseconds: milliseconds * 1_000_000) }

    /// The times, of those given, at which a turn is full after a full turn at 1000 ms and then `change`.
    private func fullTurns(_ times: [UInt64], after change: (inout TurnSchedule) -> Void) -> [UInt64] {
        var schedule = TurnSchedule()
        _ = schedule.beginFullTurn(now: at(1000))
        schedule.deadline = at(2000)
        change(&schedule)
        return times.filter { schedule.beginFullTurn(now: at($0)) }
    }

    @Test func heartbeatsCauseAFullTurnOnlyAfterThePause() {
        let full = fullTurns([1030, 1060, 1090, 1120, 1150]) { schedule in
            schedule.record(Event.tick)
            schedule.record(Effect.hold(until: at(1150), term: 1, order: 1))
        }
        #expect(full == [1120])
    }

    @Test func aChangeCausesOneFullTurn() {
        #expect(fullTurns([1001, 1002]) { $0.record(Effect.tableChanged(backends: [])) } == [1001])
        #expect(fullTurns([1001, 1002]) { $0.record(Event.link(isUp: false)) } == [1001])
    }

    @Test func aDeadlineCausesAFullTurn() {
        #expect(fullTurns([1009, 1010]) { $0.deadline = at(1010) } == [1010])
    }
}
