// FlowListing: lists this machine's connections at the VIPs for the gate's flow sets. The fence's thread owns it.
//
// A short list is read at once, because a move may wait for it. A long one would delay the gate's renewals, so a
// temporary thread reads it.

import Gossip
import NodeNetlink
import ProxySystem
import Synchronization

struct FlowListing {
    private struct Lists: Sendable {
        var all: [FlowRecord] = []
        /// The flows to write to the gate.
        var wanted: [FlowRecord] = []
    }

    private final class Job: Sendable {
        let result = Mutex<Lists?>(nil)
    }

    private static let shortMax = 512

    private var lists = Lists()
    private var job: Job?

    var isRunning: Bool { job != nil }

    /// Starts a listing, which replaces any earlier one.
    /// - Parameters:
    ///   - lastingOnly: want only the connections that the previous listing had too.
    ///   - hasServed: the VIPs' packets have reached this machine lately. Otherwise NAT passes no connection on, and a
    ///     successor needn't wait for that list.
    /// - Returns: the number of parts, or nil if `finish` will return it.
    mutating func start(_ vips: [SocketAddress], lastingOnly: Bool, hasServed: Bool) -> Int? {
        let previous = lastingOnly ? lists.all : nil
        let job = Job()
        self.job = job
        let list: @Sendable () -> Void = {
            let all = ConnectionList.records(local: vips, limit: GateTable.flowsMax) ?? previous ?? []
            let lists = Lists(all: all, wanted: previous.map { Array(Set($0).intersection(all)) } ?? all)
            job.result.withLock { $0 = lists }
        }
        if !lastingOnly, !(hasServed && TranslatedConnections.mayExist),
            let all = ConnectionList.records(local: vips, hasSocket: true, limit: Self.shortMax),
            all.count < Self.shortMax
        {
            job.result.withLock { $0 = Lists(all: all, wanted: all) }
        } else if (try? BackgroundThread(name: "flows", list)) == nil {
            list()
        }
        return finish()
    }

    /// The number of parts, once, when the listing is complete.
    mutating func finish() -> Int? {
        guard let running = job, let result = running.result.withLock({ $0 }) else { return nil }
        (lists, job) = (result, nil)
        return (lists.wanted.count + GateTable.flowsPerLine - 1) / GateTable.flowsPerLine
    }

    /// The flows of one command.
    func part(_ index: Int) -> ArraySlice<Flow> {
        lists.wanted.dropFirst(index * GateTable.flowsPerLine).prefix(GateTable.flowsPerLine).map(Flow.init)[...]
    }
}
