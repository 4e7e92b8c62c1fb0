// YoungFlows: the owner's flows that aren't sessions yet, or never will be. Pure.
//
// These are half-open TCP connections, UDP flows in their first seconds, and all DNS flows. They can be far more numerous than
// sessions, and each takes one of its server's source ports for as long as the kernel keeps it. So most of them aren't replicated,
// and the older ones make room before the ports run out: a path has two generations, and starting a third ends the first.

import Gossip

struct YoungFlows {
    struct Record {
        let flow: KernelFlow
        /// It is in the replicated table too.
        let isCopied: Bool
        /// Its client has used it again.
        var isReused = false
    }

    private struct Generations {
        var current: [UInt64: Record] = [:]
        var previous: [UInt64: Record] = [:]
        var uncopied = 0
        var since: Instant
        /// How long the previous generation took to fill.
        var lifetime: Duration?
    }

    /// The source ports that flows to one server address and port can use.
    static let ports = 64_512
    /// The kernel tries only some ports for a new flow, so it fails before all are taken.
    private static let portsInUseMax = 48_000
    private static let generationMin = 2_048
    private static let copiedMax = 8_192

    private var paths: [KernelFlow.Path: Generations] = [:]

    var all: [Record] { paths.values.flatMap { Array($0.current.values) + $0.previous.values } }

    /// The number of flows on each path that the replicated table lacks.
    var uncopied: [KernelFlow.Path: Int] { paths.mapValues(\.uncopied) }

    func record(of flow: KernelFlow) -> Record? {
        let key = KernelFlowTable.key(flow)
        return paths[flow.path].flatMap { $0.current[key] ?? $0.previous[key] }
    }

    /// Adds a flow, or replaces the one with the same client.
    /// - Returns: whether to replicate it now. A path with many young flows has its sessions replicated only.
    mutating func add(_ flow: KernelFlow, now: Instant) -> Bool {
        remove(flow)
        if paths[flow.path] == nil { paths[flow.path] = Generations(since: now) }
        let isCopied = flow.path.isUDP && count(on: flow.path) < Self.copiedMax
        paths[flow.path]?.current[KernelFlowTable.key(flow)] = Record(flow: flow, isCopied: isCopied)
        if !isCopied { paths[flow.path]?.uncopied += 1 }
        return isCopied
    }

    mutating func recordReuse(of flow: KernelFlow) {
        let key = KernelFlowTable.key(flow)
        paths[flow.path]?.current[key]?.isReused = true
        paths[flow.path]?.previous[key]?.isReused = true
    }

    @discardableResult mutating func remove(_ flow: KernelFlow) -> Record? {
        let key = KernelFlowTable.key(flow)
        let record =
            paths[flow.path]?.current.removeValue(forKey: key) ?? paths[flow.path]?.previous.removeValue(forKey: key)
        if record?.isCopied == false { paths[flow.path]?.uncopied -= 1 }
        return record
    }

    /// Removes and returns the flows that must end to free ports.
    /// - Parameter used: the number of all flows to each server.
    mutating func makeRoom(used: [ForwardingPlan.Port: Int], now: Instant) -> [KernelFlow] {
        var ended: [KernelFlow] = []
        for path in Array(paths.keys) {
            let room = (Self.portsInUseMax - used[path.back, default: 0] + count(on: path)) / 2
            if count(on: path) == 0 { paths[path] = nil }
            let isFull = (paths[path]?.current.count ?? 0) >= max(room, Self.generationMin)
            guard isFull, let full = paths[path] else {
                continue
            }
            ended += full.previous.values.map(\.flow)
            paths[path] = Generations(
                previous: full.current, uncopied: full.current.values.count { !$0.isCopied }, since: now,
                lifetime: full.since.duration(to: now))
        }
        return ended
    }

    /// The paths whose flows end within a second, which is too soon for a slow server's response.
    func crowded(now: Instant) -> [KernelFlow.Path] {
        paths.filter {
            $0.value.lifetime.map { $0 < .seconds(1) } == true && $0.value.since.duration(to: now) < .seconds(10)
        }
        .map(\.key)
    }

    private func count(on path: KernelFlow.Path) -> Int {
        paths[path].map { $0.current.count + $0.previous.count } ?? 0
    }
}
