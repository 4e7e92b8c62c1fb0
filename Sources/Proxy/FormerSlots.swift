// FormerSlots: chooses which slot of a removed frontend, backend or server is given to a new one. Pure.
//
// Each slot costs memory in every worker, so new names must not always get new slots. The most recently removed ones are
// spared: a rollback, the end of a canary or a restarted container finds its counters again.

struct FormerSlots {
    /// The number of former slots that even the smallest site spares.
    static let sparedMin = 64

    /// The slot that was removed first is last.
    private var slots: [Int]
    private let spared: Int

    /// - Parameters:
    ///   - former: each slot with a number that grows with the time of its removal.
    ///   - peak: the most slots that were configured at one time. One change can remove that many.
    init(_ former: [(removal: Int, slot: Int)], peak: Int) {
        slots = former.sorted(by: >).map(\.slot)
        spared = max(Self.sparedMin, peak)
    }

    /// Returns the free slot that was removed first, if there is one.
    /// - Parameter isFull: no slot can be added, so none is spared.
    mutating func take(isFull: Bool, where isFree: (Int) -> Bool) -> Int? {
        while isFull || slots.count > spared, let slot = slots.popLast() {
            if isFree(slot) { return slot }
        }
        return nil
    }
}
