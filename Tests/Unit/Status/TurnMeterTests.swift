// TurnMeterTests: the longest turns of the control thread, and what of them was computing.

import Gossip
import Testing

@testable import NodeStatus

@Suite struct TurnMeterTests {
    private var meter = TurnMeter()

    /// A turn that begins at a time, in milliseconds.
    private mutating func turn(_ from: UInt64, for span: UInt64, processor: UInt64) -> TurnMeter.Turn? {
        meter.begin(at: Instant(nanoseconds: from * 1_000_000))
        return meter.end(at: Instant(nanoseconds: (from + span) * 1_000_000)) { processor * 1_000_000 }
    }

    private static func ms(_ span: UInt64, _ computed: UInt64) -> TurnMeter.Turn {
        TurnMeter.Turn(span: span * 1_000_000, computed: computed * 1_000_000)
    }

    @Test mutating func aMachineThatStoodStillIsToldFromWork() {
        var long = turn(10_000, for: 1, processor: 500)
        #expect(long == nil)
        long = turn(10_100, for: 2, processor: 0)
        #expect(long == nil)
        // Since the first look the thread had 43 ms of processor, 2 of them in the short turn.
        long = turn(10_200, for: 100, processor: 543)
        #expect(long == Self.ms(100, 41))
        long = turn(10_400, for: 60, processor: 603)
        #expect(long == Self.ms(60, 60))
        #expect(meter.longest == Self.ms(100, 60))
    }

    @Test mutating func theStartOfALargeSiteRaisesNoAlarm() {
        let long = turn(10_000, for: 200, processor: 700)
        #expect(long == nil && meter.longest == Self.ms(0, 0))
    }

    @Test mutating func aMaximumIsForgotten() {
        _ = turn(100_000, for: 1, processor: 0)
        _ = turn(101_000, for: 80, processor: 80)
        _ = turn(159_000, for: 1, processor: 81)
        #expect(meter.longest == Self.ms(80, 80))
        _ = turn(161_000, for: 20, processor: 101)
        #expect(meter.longest == Self.ms(80, 80))
        _ = turn(222_000, for: 3, processor: 104)
        #expect(meter.longest == Self.ms(20, 20))
        _ = turn(500_000, for: 3, processor: 107)
        #expect(meter.longest == Self.ms(3, 3))
    }
}
