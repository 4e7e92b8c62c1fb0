// FailedRequests: copies this node's failed requests from the workers into the journal, at a bounded rate.

import Gossip
import NodeConfiguration
import NodeRollout
import NodeStorage
import NodeSupport
import Proxy

final class FailedRequests: Component {
    /// A token bucket. It bounds the disk writes and the traffic between nodes while every request fails.
    static let bytesPerSecond = 32 << 10
    private static let burstBytes = 1 << 20
    private static let pause = Duration.milliseconds(250)
    /// A flood is read in fewer and larger batches, which also have room for the failures of quiet sites.
    private static let batchBytesMin = bytesPerSecond / 2

    private let dataPlane: any DataPlaneInspector
    private let collecting: BackgroundTask<(records: [Journal.Record], cursor: RequestCursor)>
    private let resealing: BackgroundTask<[Journal.Record]>
    private var cursor: RequestCursor?
    private var collectedMark: UInt64 = 0
    private var nextAt = Instant(nanoseconds: 0)
    private var budget: Int
    /// The gossip key that all of the journal was last encrypted with.
    private var sealingKey: [UInt8]?

    init(_ drivers: Drivers) {
        dataPlane = drivers.inspectors.dataPlane
        budget = Self.burstBytes
        collecting = BackgroundTask("failures", on: drivers.tasks)
        resealing = BackgroundTask("failures", on: drivers.tasks)
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .secondElapsed:
            budget = min(Self.burstBytes, budget + Self.bytesPerSecond)
            reseal(view)
        case .tick:
            if let records = resealing.take(), !records.isEmpty { announce(.keep(.requests, records, isUrgent: false)) }
            if let (records, cursor) = collecting.take() {
                self.cursor = cursor
                budget -= records.reduce(0) { $0 + $1.size }
                if !records.isEmpty { announce(.keep(.requests, records, isUrgent: true)) }
            }
            if view.now >= nextAt, budget >= Self.batchBytesMin { collect(view) }
        default: break
        }
    }

    private func archive(_ view: NodeView) -> FailureArchive {
        FailureArchive(view.configuration, node: view.node.id, keys: view.documentKeys)
    }

    private func collect(_ view: NodeView) {
        let mark = dataPlane.failureMark
        guard mark != collectedMark, !collecting.isPending else { return }
        let isStarted = collecting.start { [dataPlane, cursor, budget, archive = archive(view)] in
            let recent = dataPlane.failedRequests(after: cursor)
            return (archive.records(of: recent.requests, bytesMax: budget), recent.cursor)
        }
        if isStarted { collectedMark = mark }
        nextAt = view.now.advanced(by: Self.pause)
    }

    /// Encrypts the records again when the gossip key changes, so that they outlast the old key.
    private func reseal(_ view: NodeView) {
        let key = view.configuration.gossip.keys.first
        guard view.failedRequests.isLoaded, key != sealingKey else { return }
        let journal = view.failedRequests.journal
        if journal.size == 0 || resealing.start({ [archive = archive(view)] in archive.resealed(journal) }) {
            sealingKey = key
        }
    }
}
