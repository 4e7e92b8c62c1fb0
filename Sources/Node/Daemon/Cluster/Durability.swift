// Durability: tells the core which of its writes are on disk, and reports slow, full and failing disks.

import Gossip
import NodeStatus
import NodeStorage

final class Durability: Component {
    private let storage: any StorageDriver
    private var counters = StatusReport.Storage()
    private var timedWrite: (ticket: UInt64, at: Instant)?

    init(_ storage: any StorageDriver) { self.storage = storage }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .secondElapsed: storage.detectHang(now: view.now.nanoseconds)
        case .core(.persist(_, let ticket)): timedWrite = timedWrite ?? (ticket, view.now)
        case .ready(.storage): for completion in storage.drainCompletions() { complete(completion, now: view.now) }
        default: break
        }
    }

    private func complete(_ completion: Storage.Completion, now: Instant) {
        switch completion {
        case .persisted(let ticket):
            counters.writes += 1
            if let timed = timedWrite, ticket >= timed.ticket {
                (counters.syncSeconds, timedWrite) = (timed.at.duration(to: now).milliseconds / 1000, nil)
            }
            feed(.persisted(ticket: ticket))
        case .failed(let reason):
            counters.failures += 1
            feed(.storageFailed(reason: reason))
        }
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) { report.storage = counters }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        let slowest = storage.slowestWrite(now: view.now.nanoseconds)
        if slowest >= view.configuration.gossip.electionTimeoutMin {
            situation.node.slowWriteMs = slowest.wholeMilliseconds
        }
        (situation.node.storageProblem, situation.node.data) = (view.core.storageProblem, view.configuration.data)
        situation.node.isRecovering = view.core.isRecovering && view.peers.contains(where: \.isAlive)
        var disks = DiskFact(data: view.configuration.data)
        disks.lacksRoom = storage.lacksRoom && view.core.storageProblem == nil
        disks.others = view.core.failingDisks.filter { $0 != view.me && view.isAlive($0) }.map(view.name)
        disks.standstill = view.core.disksProblem(now: view.now)
        situation.facts.append(disks)
    }
}
