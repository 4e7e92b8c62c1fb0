// DocumentWriteQueue: lets background threads write replicated documents. A thread queues a change and blocks. The
// control thread proposes the change to the cluster (Runtime+Documents) and returns the result. The scout process has
// its own queue, whose changes it forwards to the main process.

import Glibc
import Gossip
import Proxy

/// Why a write failed.
package struct DocumentProblem: Error, Equatable, CustomStringConvertible {
    package var description: String
    /// Another writer changed the document first.
    package var isOvertaken: Bool

    package init(description: String, isOvertaken: Bool = false) {
        (self.description, self.isOvertaken) = (description, isOvertaken)
    }
}

/// A write that the cluster has committed.
package struct WrittenDocument: Sendable, Equatable {
    /// 0 if the document was deleted.
    package var revision: UInt64
    /// All live nodes have the change.
    package var isEverywhere: Bool

    package init(revision: UInt64, isEverywhere: Bool) { (self.revision, self.isEverywhere) = (revision, isEverywhere) }
}

/// A queued write.
package struct DocumentChange: Sendable, Equatable {
    package let number: UInt64
    package let name: String
    /// The new content; nil deletes the document.
    package let bytes: [UInt8]?
    /// The revision that the writer has seen; 0: none.
    package let replaced: UInt64
    /// The PID of the scout that queued the change; nil for this process.
    package var scout: Int32?

    package init(number: UInt64, name: String, bytes: [UInt8]?, replaced: UInt64) {
        (self.number, self.name, self.bytes, self.replaced) = (number, name, bytes, replaced)
    }
}

package final class DocumentWriteQueue: Sendable {
    /// Longer than the control thread's own timeout for a write.
    private static let timeoutMs = 60_000

    private struct State {
        var count: UInt64 = 0
        var waiting: [DocumentChange] = []
        var results: [UInt64: Result<WrittenDocument, DocumentProblem>] = [:]
    }

    /// Readable when there are changes to be made.
    package var descriptor: Int32 { state.descriptor }
    private let state: SignaledState<State>

    init() throws(SystemError) { state = try SignaledState(State()) }

    /// Writes a document, and waits up to a few seconds until all live nodes have it. Never call it on the control
    /// thread.
    package func change(
        _ name: String, to bytes: [UInt8]?, replacing replaced: UInt64
    ) throws(DocumentProblem) -> WrittenDocument {
        let number = state.post { state in
            state.count += 1
            state.waiting.append(DocumentChange(number: state.count, name: name, bytes: bytes, replaced: replaced))
            return state.count
        }
        for _ in 0..<(Self.timeoutMs / 2) {
            if let result = state.withLock({ $0.results.removeValue(forKey: number) }) { return try result.get() }
            usleep(2_000)
        }
        throw DocumentProblem(description: "timed out waiting for the cluster to commit the change")
    }

    /// Resets `descriptor`. Fetch the queued changes with `next`.
    package func clear() { state.drain() }

    /// Removes and returns the oldest queued change.
    package func next() -> DocumentChange? { state.withLock { $0.waiting.isEmpty ? nil : $0.waiting.removeFirst() } }

    package func finish(_ change: DocumentChange, _ result: Result<WrittenDocument, DocumentProblem>) {
        state.withLock { $0.results[change.number] = result }
    }
}
