// ActionQueue: a simulation's scheduled actions, ordered by time and then by insertion.
//
// A binary heap of small keys. Actions are stored separately, because moving them would dominate the run time.

import Gossip

struct ActionQueue {
    private struct Key {
        let at: UInt64
        let order: UInt64
        let slot: Int

        func isBefore(_ other: Key) -> Bool { at != other.at ? at < other.at : order < other.order }
    }

    private var keys: [Key] = []
    private var actions: [ClusterAction?] = []
    private var freeSlots: [Int] = []
    private var planned: UInt64 = 0

    mutating func push(_ action: ClusterAction, at time: UInt64) {
        planned += 1
        let slot: Int
        if let free = freeSlots.popLast() {
            slot = free
            actions[slot] = action
        } else {
            slot = actions.count
            actions.append(action)
        }
        let key = Key(at: time, order: planned, slot: slot)
        keys.append(key)
        var position = keys.count - 1
        while position > 0, key.isBefore(keys[(position - 1) / 2]) {
            keys[position] = keys[(position - 1) / 2]
            position = (position - 1) / 2
        }
        keys[position] = key
    }

    /// The next action, unless it is planned for later than `end`.
    mutating func pop(before end: UInt64) -> (UInt64, ClusterAction)? {
        guard let first = keys.first, first.at <= end, let last = keys.popLast() else { return nil }
        if !keys.isEmpty { sink(last) }
        freeSlots.append(first.slot)
        guard let action = actions[first.slot] else { preconditionFailure("a key without an action") }
        actions[first.slot] = nil
        return (first.at, action)
    }

    /// Sifts a key down from the root.
    private mutating func sink(_ key: Key) {
        var position = 0
        while true {
            var child = 2 * position + 1
            guard child < keys.count else { break }
            if child + 1 < keys.count, keys[child + 1].isBefore(keys[child]) { child += 1 }
            guard keys[child].isBefore(key) else { break }
            keys[position] = keys[child]
            position = child
        }
        keys[position] = key
    }
}

extension SplitMix64 {
    /// A number below `bound` (0 when that is 0).
    mutating func below(_ bound: UInt64) -> UInt64 { bound == 0 ? 0 : next() % bound }

    mutating func within(_ range: ClosedRange<UInt64>) -> UInt64 {
        range.lowerBound + below(range.upperBound - range.lowerBound + 1)
    }

    /// True this many times in a thousand.
    mutating func happens(_ thousandths: UInt64) -> Bool { thousandths > 0 && below(1000) < thousandths }

    mutating func pick<Element>(_ elements: [Element]) -> Element? {
        elements.isEmpty ? nil : elements[Int(below(UInt64(elements.count)))]
    }
}
