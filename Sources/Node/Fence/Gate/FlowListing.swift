// FlowListing: lists this machine's connections at the VIPs for the gate's flow sets. The fence's thread owns it.
//
// A short list is read at once, because a move may wait for it. A long one would delay the gate's renewals, so a
// temporary thread reads it.

import Gossip
import NodeNetlink
import NodeSupport
import ProxySystem

struct FlowListing {
    private struct Lists: Sendable {
        var all: [FlowRecord] = []
        /// The flows to write to the gate.
        var wanted: [FlowRecord] = []
    }

    private static let shortMax = 512

    private var lists = Lists()
    private let task = BackgroundTask<Lists>("flows", limit: .max, on: ThreadRunner())
    private(set) var isRunning = false

    /// Starts a listing, which replaces any earlier one.
    /// - Parameters:
    ///   - lastingOnly: want only the connections that the previous listing had too.
    ///   - hasServed: the VIPs' packets have reached this machine lately. Otherwise NAT passes no connection on, and a
    ///     successor needn't wait for that list.
    /// - Returns: the number of parts, or nil if `finish` will return it.
    mutating func start(_ vips: [SocketAddress], lastingOnly: Bool, hasServed: Bool) -> Int? {
        let previous = lastingOnly ? lists.all : nil
        let scope = ConnectionScope(vips: vips)
        task.discard()
        let list: @Sendable () -> Lists = {
            let all = ConnectionList.records(in: scope, limit: GateTable.flowsMax) ?? previous ?? []
            return Lists(all: all, wanted: previous.map { Array(Set($0).intersection(all)) } ?? all)
        }
        if !lastingOnly, !(hasServed && TranslatedConnections.mayExist),
            let all = ConnectionList.records(in: scope, hasSocket: true, limit: Self.shortMax),
            all.count < Self.shortMax
        {
            return use(Lists(all: all, wanted: all))
        }
        isRunning = task.start(list)
        return isRunning ? finish() : use(list())
    }

    /// The number of parts, once, when the listing is complete.
    mutating func finish() -> Int? { task.take().map { use($0) } }

    private mutating func use(_ result: Lists) -> Int {
        (lists, isRunning) = (result, false)
        return (lists.wanted.count + GateTable.flowsPerLine - 1) / GateTable.flowsPerLine
    }

    /// The flows of one command.
    func part(_ index: Int) -> ArraySlice<Flow> {
        lists.wanted.dropFirst(index * GateTable.flowsPerLine).prefix(GateTable.flowsPerLine).map(Flow.init)[...]
    }
}
