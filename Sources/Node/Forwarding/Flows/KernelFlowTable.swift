// KernelFlowTable: the forwarded flows that this node's kernel has, as a log that it can send to peers. Pure.

import Gossip

struct KernelFlowTable: Sendable {
    /// The slot of a peer's log that a flow was copied from. Only a change of that slot removes the copy.
    struct Origin: Equatable, Sendable {
        /// Numbers the logs that this node has received; 0 for a flow from its own kernel.
        var stream: UInt32 = 0
        var slot: UInt32 = 0
    }

    private(set) var log = SlotLog<KernelFlow>()
    private var origins: [Origin] = []
    private var slots: [UInt64: Int32] = [:]
    private var free: [Int32] = []
    /// The number of flows on each path.
    private(set) var paths: [KernelFlow.Path: Int] = [:]

    var slotCount: Int { log.slotCount }

    subscript(slot: Int) -> KernelFlow? { log[slot] }

    /// Identifies a flow by its client's side, and is never 0.
    /// WHY a hash: the addresses would take five times the memory. A collision, at most 1 in 2^46, loses one flow's copy.
    static func key(_ flow: KernelFlow) -> UInt64 {
        var hasher = Hasher()
        hasher.combine(flow.client)
        hasher.combine(flow.path.vip)
        hasher.combine((flow.path.isIPv6 ? 1 : 0) | (flow.path.isUDP ? 2 : 0) as UInt8)
        return max(1, UInt64(truncatingIfNeeded: hasher.finalize()))
    }

    func flow(_ key: UInt64) -> KernelFlow? { slots[key].flatMap { log[Int($0)] } }

    /// The table's own record of a flow, which knows when it began.
    func flow(like other: KernelFlow) -> KernelFlow? {
        flow(Self.key(other)).flatMap { $0.hasSameEntry(as: other) ? $0 : nil }
    }

    func origin(_ key: UInt64) -> Origin? { slots[key].map { origins[Int($0)] } }

    func origin(ofSlot slot: Int) -> Origin { origins[slot] }

    /// Adds a flow, replaces the one with the same key, or only changes its origin.
    /// - Returns: whether the table has the flow now, and didn't before. A full table adds nothing.
    mutating func put(_ flow: KernelFlow, key: UInt64, origin: Origin) -> Bool {
        if let slot = slots[key], log[Int(slot)]?.hasSameEntry(as: flow) == true {
            origins[Int(slot)] = origin
            return false
        }
        remove(key)
        guard log.count < Limits.flowsMax else { return false }
        let slot = free.popLast().map(Int.init) ?? origins.count
        if slot == origins.count { origins.append(origin) } else { origins[slot] = origin }
        slots[key] = Int32(slot)
        paths[flow.path, default: 0] += 1
        log.apply(CollectionOfOne(SlotChange(slot: slot, record: flow)))
        return true
    }

    @discardableResult mutating func remove(_ key: UInt64) -> KernelFlow? {
        guard let slot = slots.removeValue(forKey: key), let flow = log[Int(slot)] else { return nil }
        free.append(slot)
        paths[flow.path] = paths[flow.path].flatMap { $0 > 1 ? $0 - 1 : nil }
        log.apply(CollectionOfOne(SlotChange(slot: Int(slot), record: nil)))
        return flow
    }
}
