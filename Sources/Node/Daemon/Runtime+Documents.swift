// Runtime+Documents: writes changes of agreed documents to the Raft log, one at a time (`DocumentWriteQueue`).
//
//   stage the pieces in order ──▶ all live nodes have them ──▶ publish ──▶ all live nodes have the document
//
// So the writer of a certificate knows that every live node has it.

import Gossip
import NodeCertificates
import Proxy

/// A document write in progress.
struct DocumentWriting {
    /// How long a live node that lags may delay the write.
    static let timeout = Duration.seconds(5)

    let change: DocumentChange
    /// The commands that remain to be proposed, in order.
    var commands: ArraySlice<Command>
    /// The proposal in flight.
    var request: RequestID?
    /// The log index that all live nodes must reach before the write continues, and the deadline for that.
    var awaited: (index: UInt64, until: Instant)?
    var isEverywhere = true
    var isRetry = false

    init(_ change: DocumentChange) {
        self.change = change
        guard let bytes = change.bytes else {
            commands = [.discard(document: change.name, revision: change.replaced)]
            return
        }
        let upload = UInt64.random(in: 1...UInt64.max)
        let pieces = DocumentPiece.pieces(of: bytes, name: change.name, upload: upload).map { Command.stage($0) }
        commands = pieces + [.publish(document: change.name, upload: upload, replacing: change.replaced)]
    }
}

extension Runtime {
    /// Continues the current write, or starts the next one.
    func writeDocuments(now: Instant) {
        while true {
            if proposals.document == nil {
                guard let change = certificates.desk.next() ?? scout.nextChange() else { return }
                proposals.document = DocumentWriting(change)
            }
            guard var writing = proposals.document, writing.request == nil else { return }
            if let awaited = writing.awaited {
                let isEverywhere = core.isEverywhere(awaited.index, now: now)
                guard isEverywhere || now >= awaited.until else { return }
                (writing.awaited, writing.isEverywhere) = (nil, isEverywhere)
            }
            if let command = writing.commands.popFirst() {
                let request = nextRequest()
                writing.request = request
                proposals.document = writing
                feed(.propose(command, request), now: now)
            } else {
                proposals.document = nil
                let revision = core.table.documents[writing.change.name]?.revision ?? 0
                finish(
                    writing.change, .success(WrittenDocument(revision: revision, isEverywhere: writing.isEverywhere)))
            }
        }
    }

    /// Handles the outcome of the write's last proposal.
    func resume(with writing: DocumentWriting, _ outcome: Outcome, now: Instant) {
        var writing = writing
        writing.request = nil
        switch outcome {
        case .done:
            // Pieces are sent without waiting. Wait for all nodes only before and after publishing.
            if writing.commands.count < 2 {
                writing.awaited = (core.appliedIndex, now.advanced(by: DocumentWriting.timeout))
            }
            proposals.document = writing
        case .refused(let reason), .unacknowledged(let reason):
            proposals.document = nil
            let isOvertaken = (core.table.documents[writing.change.name]?.revision ?? 0) != writing.change.replaced
            // A new leader discards all unfinished writes, also one that is in progress. Nobody else wrote, so begin
            // again.
            if case .refused = outcome, !isOvertaken, !writing.isRetry,
                !core.table.documents.unfinished.contains(writing.change.name)
            {
                proposals.document = DocumentWriting(writing.change)
                proposals.document?.isRetry = true
                return
            }
            finish(writing.change, .failure(DocumentProblem(description: reason, isOvertaken: isOvertaken)))
        }
    }

    /// Reports the result to the writer.
    private func finish(_ change: DocumentChange, _ result: Result<WrittenDocument, DocumentProblem>) {
        if change.scout == nil { certificates.desk.finish(change, result) } else { scout.finish(change, result) }
    }
}
