// FlowList: keeps a `FlowLog` current, from reports about single connections (flows) and from scans of all. Pure.
//
// A report takes effect at once. A scan is merged in steps, by mark and sweep: it adds the flows that nobody has
// reported, and then removes those that it hasn't found. A flow that was reported after the scan began stays.

public struct FlowList: Sendable {
    /// The numbers of the last scan that found a flow, and of the last one that began before its report.
    private struct Marks {
        var found = 0
        var reported = 0
    }

    /// The remaining work for a scan.
    private struct Merge {
        var unmarked: ArraySlice<FlowRecord>
        var unswept: Range<Int>
        var foundCount = 0
    }

    public private(set) var log = FlowLog()
    /// The number of flows in the last merged scan. The log may also have flows that have ended since their report.
    public private(set) var scannedCount = 0
    /// Each flow's slot. WHY in shards: growing a single dictionary would rehash all flows in one step.
    private var shards = [[FlowRecord: Int]](repeating: [:], count: 251)
    /// By slot.
    private var marks: [Marks] = []
    private var freeSlots: [Int] = []
    private var scan = 0
    private var merge: Merge?

    public init() {}

    public var isMerging: Bool { merge != nil }

    /// Flows beyond `Limits.flowsMax` are left out.
    public mutating func insert(_ flow: FlowRecord) {
        if let slot = findOrAdd(flow) { marks[slot].reported = scan }
    }

    public mutating func remove(_ flow: FlowRecord) {
        guard let slot = shards[shard(of: flow)].removeValue(forKey: flow) else { return }
        freeSlots.append(slot)
        log.apply(CollectionOfOne(FlowChange(slot: slot, record: nil)))
    }

    /// Call it before the kernel is asked. It cancels an unfinished merge.
    public mutating func beginScan() {
        scan += 1
        merge = nil
    }

    public mutating func endScan(found: [FlowRecord]) { merge = Merge(unmarked: found[...], unswept: marks.indices) }

    /// Continues to merge the last scan.
    /// - Parameter limit: the most flows and slots to visit.
    public mutating func continueMerge(limit: Int) {
        guard var rest = merge.take() else { return }
        for _ in 0..<limit {
            if let flow = rest.unmarked.popFirst() {
                // The kernel may list a connection twice.
                guard let slot = findOrAdd(flow), marks[slot].found < scan else { continue }
                marks[slot].found = scan
                rest.foundCount += 1
            } else if let slot = rest.unswept.popFirst() {
                if marks[slot].found < scan, marks[slot].reported < scan, let flow = log[slot] { remove(flow) }
            } else {
                scannedCount = rest.foundCount
                return
            }
        }
        merge = rest
    }

    /// - Returns: the flow's slot; nil if the list is full.
    private mutating func findOrAdd(_ flow: FlowRecord) -> Int? {
        let shard = shard(of: flow)
        if let slot = shards[shard][flow] { return slot }
        guard log.count < Limits.flowsMax else { return nil }
        let slot = freeSlots.popLast() ?? marks.count
        if slot == marks.count { marks.append(Marks()) } else { marks[slot] = Marks() }
        shards[shard][flow] = slot
        log.apply(CollectionOfOne(FlowChange(slot: slot, record: flow)))
        return slot
    }

    private func shard(of flow: FlowRecord) -> Int {
        Int((flow.client.high ^ flow.client.low ^ UInt64(flow.client.port)) % UInt64(shards.count))
    }
}
