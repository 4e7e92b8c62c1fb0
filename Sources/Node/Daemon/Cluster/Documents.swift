// Documents: writes changes of agreed documents to the Raft log, one at a time, for the other components and the scout.
//
//   stage the pieces in order ──▶ all live nodes have them ──▶ publish ──▶ all live nodes have the document
//
// So the writer of a certificate knows that every live node has it.

import Gossip
import NodeAdminAPI
import NodeCertificates
import NodeSupport

/// The recipient of a write's result.
enum DocumentWriter: Equatable {
    case scout, containers
    case procedure(UInt64)
    case publication(UInt64)
    /// The component that is handling this request.
    case request(AdminTicket)
}

final class Documents: Component {
    /// How long a live node that lags may delay a write.
    private static let lagTimeout = Duration.seconds(5)

    private struct Write {
        let change: DocumentChange
        let writer: DocumentWriter
        let isRetry: Bool
        /// The commands that remain to be proposed, in order.
        var commands: ArraySlice<Command>
        /// The log index that all live nodes must reach before the write continues, and the deadline for that.
        var awaited: (index: UInt64, until: Instant)?
    }

    private let scout: any ScoutDriver
    private let clock: any NodeClock
    private var queue: ArraySlice<(DocumentChange, DocumentWriter)> = []
    private var write: Write?
    /// The last term in which this node has discarded the unfinished writes.
    private var tidiedTerm: UInt64?

    init(_ scout: any ScoutDriver, _ clock: any NodeClock) { (self.scout, self.clock) = (scout, clock) }

    /// The other nodes' progress is not an event, so a write polls.
    override func deadline(now: Instant) -> Instant? {
        write?.awaited == nil ? nil : now.advanced(by: .milliseconds(10))
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .writeDocument(let change, let writer): queue.append((change, writer))
        case .decided(.documents, let outcome): resume(after: outcome, view)
        case .secondElapsed: return discardUnfinished(view)
        case .tick: break
        default: return
        }
        if let (index, until) = write?.awaited {
            let isEverywhere = view.core.isEverywhere(index, now: view.now)
            if isEverywhere || view.now >= until { proceed(isEverywhere: isEverywhere, view) }
        }
        if write == nil, let (change, writer) = queue.popFirst() ?? scout.nextChange().map({ ($0, .scout) }) {
            begin(change, for: writer, isRetry: false, view)
        }
    }

    private func begin(_ change: DocumentChange, for writer: DocumentWriter, isRetry: Bool, _ view: NodeView) {
        var commands = [Command.discard(document: change.name, revision: change.replaced)]
        if let bytes = change.bytes {
            let upload = clock.uniqueID()
            commands = DocumentPiece.pieces(of: bytes, name: change.name, upload: upload).map { .stage($0) }
            commands.append(.publish(document: change.name, upload: upload, replacing: change.replaced))
        }
        write = Write(change: change, writer: writer, isRetry: isRetry, commands: commands[...])
        proceed(view)
    }

    private func proceed(isEverywhere: Bool = true, _ view: NodeView) {
        write?.awaited = nil
        if let command = write?.commands.popFirst() { return announce(.propose(command, .documents)) }
        finish(.success(WrittenDocument(revision: agreedRevision(view), isEverywhere: isEverywhere)))
    }

    private func resume(after outcome: Outcome, _ view: NodeView) {
        guard let write else { return }
        switch outcome {
        // Pieces are sent without waiting. All nodes are awaited only before and after publishing.
        case .done where write.commands.count > 1: proceed(view)
        case .done: self.write?.awaited = (view.core.appliedIndex, view.now.advanced(by: Self.lagTimeout))
        case .refused(let reason), .unacknowledged(let reason):
            let isOvertaken = agreedRevision(view) != write.change.replaced
            // A new leader discards all unfinished writes, also one in progress. Nobody else wrote, so begin again.
            if case .refused = outcome, !isOvertaken, !write.isRetry,
                !view.core.table.documents.unfinished.contains(write.change.name)
            {
                return begin(write.change, for: write.writer, isRetry: true, view)
            }
            finish(.failure(DocumentError(description: reason, isOvertaken: isOvertaken)))
        }
    }

    private func agreedRevision(_ view: NodeView) -> UInt64 {
        write.flatMap { view.core.table.documents[$0.change.name] }?.revision ?? 0
    }

    private func finish(_ result: DocumentResult) {
        guard let write = write.take() else { return }
        if write.writer == .scout { return scout.finish(write.change, result) }
        announce(.documentWritten(write.change, write.writer, result))
    }

    /// Discards the unfinished writes of earlier terms. A writer that is still active is refused and starts again.
    private func discardUnfinished(_ view: NodeView) {
        guard view.maintainsDocuments, assign(view.core.term, to: &tidiedTerm) else { return }
        for name in view.core.table.documents.unfinished {
            announce(.propose(.discard(document: name, revision: 0), .nobody))
        }
    }
}
