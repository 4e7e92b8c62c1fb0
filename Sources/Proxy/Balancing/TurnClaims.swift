// TurnClaims: the turns of round robin that one worker has claimed from a backend's shared counters.
//
// A worker claims one turn at a time, so requests that follow each other rotate exactly. From 4,000 requests a second
// it claims half a millisecond's worth at once, so that busy workers seldom write to the same cache line.

struct TurnClaims {
    /// A deploy's two cohorts each take their own turns, or one would skip the turns of the other.
    static var rotations: Int { 3 }
    private static var windowMs: UInt64 { 16 }
    private static var batchesPerWindow: Int { 32 }
    private static var batchMax: Int { 64 }

    /// By rotation, the turns that are claimed and unused.
    private var claimed = InlineArray<3, Range<UInt64>>(repeating: 0..<0)
    private var batch = 1
    private var choices = 0
    private var windowEndMs: UInt64 = 0

    /// The worker chooses so often that it may trade exactness for speed.
    var isBusy: Bool { batch > 1 }

    @inline(__always) mutating func noteChoice(nowMs: UInt64) {
        if nowMs >= windowEndMs { beginWindow(nowMs) }
        choices += 1
    }

    private mutating func beginWindow(_ nowMs: UInt64) {
        let hasPaused = nowMs >= windowEndMs + Self.windowMs
        batch = hasPaused ? 1 : min(max(choices / Self.batchesPerWindow, 1), Self.batchMax)
        choices = 0
        windowEndMs = nowMs + Self.windowMs
        if !isBusy { claimed = InlineArray(repeating: 0..<0) }
    }

    /// The number of the next turn among the servers that aren't in the `shunned` cohort.
    @inline(__always) mutating func take(shunned: Cohort?, backend: Int, from shared: SharedBalancing) -> UInt64 {
        let rotation = shunned == .old ? 1 : shunned == .new ? 2 : 0
        if claimed[rotation].isEmpty {
            claimed[rotation] = shared.claimTurns(batch, rotation: rotation, backend: backend)
        }
        let turn = claimed[rotation].lowerBound
        claimed[rotation] = turn + 1..<claimed[rotation].upperBound
        return turn
    }
}
