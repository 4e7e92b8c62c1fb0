// Runtime+Documents: takes changes of agreed documents to the cluster, one after the other (`DocumentWriteQueue`).
//
//   its pieces, one after the other ──▶ all live nodes have them ──▶ it is published ──▶ all live nodes have that
//
// So whoever wrote a certificate knows that no node is without it.

import Gossip
import Proxy
import NodeCertificates

/// A change on its way.
struct DocumentWriting {
    /// A node that lives and can't follow doesn't keep the others from their certificates for longer.
    static let patience = Duration.seconds(5)

    let change: DocumentChange
    /// What the cluster is still to be asked for, in this order.
    var commands: ArraySlice<Command>
    /// What it has been asked for.
    var request: RequestID?
    /// All live nodes are to come to this index before it goes on; it doesn't wait for longer.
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
    /// Goes on with the change that is under way, and begins with the next one.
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

    /// What became of the last thing that it asked for.
    func goOn(with writing: DocumentWriting, _ outcome: Outcome, now: Instant) {
        var writing = writing
        writing.request = nil
        switch outcome {
        case .done:
            // The pieces follow each other; all nodes have them, and what they come to, before it goes on.
            if writing.commands.count < 2 {
                writing.awaited = (core.appliedIndex, now.advanced(by: DocumentWriting.patience))
            }
            proposals.document = writing
        case .refused(let reason), .unacknowledged(let reason):
            proposals.document = nil
            let isOvertaken = (core.table.documents[writing.change.name]?.revision ?? 0) != writing.change.replaced
            // A new leader discards all unfinished writes, also one that is in progress. Nobody else wrote, so begin again.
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

    /// Tells whoever waits for it.
    private func finish(_ change: DocumentChange, _ result: Result<WrittenDocument, DocumentProblem>) {
        if change.scout == nil { certificates.desk.finish(change, result) } else { scout.finish(change, result) }
    }
}
