// DocumentWriteQueue: how threads that may wait change agreed documents. They hand in what a document is to say and wait; the control
// thread takes it to the cluster (Runtime+Documents), and says what became of it. The scout has a desk, too, whose changes it passes on.

import Glibc
import Gossip
import Proxy
import Synchronization

/// Why a document is as it was.
package struct DocumentProblem: Error, Equatable, CustomStringConvertible {
    package var description: String
    /// Somebody else has changed it.
    package var isOvertaken: Bool

    package init(description: String, isOvertaken: Bool = false) {
        (self.description, self.isOvertaken) = (description, isOvertaken)
    }
}

/// A change that the cluster has agreed.
package struct WrittenDocument: Sendable, Equatable {
    /// 0 when it has gone.
    package var revision: UInt64
    /// All live nodes have it.
    package var isEverywhere: Bool

    package init(revision: UInt64, isEverywhere: Bool) { (self.revision, self.isEverywhere) = (revision, isEverywhere) }
}

/// What somebody waits for.
package struct DocumentChange: Sendable, Equatable {
    package let number: UInt64
    package let name: String
    /// nil: it is to go.
    package let bytes: [UInt8]?
    /// The revision that the writer has seen; 0: none.
    package let replaced: UInt64
    /// The process whose desk it comes from; nil: this one.
    package var scout: Int32?

    package init(number: UInt64, name: String, bytes: [UInt8]?, replaced: UInt64) {
        (self.number, self.name, self.bytes, self.replaced) = (number, name, bytes, replaced)
    }
}

package final class DocumentWriteQueue: Sendable {
    /// Longer than it takes the control thread to say that timed out waiting for the cluster to commit the change.
    private static let patienceMs = 60_000

    private struct State {
        var count: UInt64 = 0
        var waiting: [DocumentChange] = []
        var results: [UInt64: Result<WrittenDocument, DocumentProblem>] = [:]
    }

    /// Readable when there are changes to be made.
    package let descriptor: Int32
    private let state = Mutex(State())

    init() throws(SystemError) { descriptor = try System.eventDescriptor() }

    deinit { System.close(descriptor) }

    /// Waits until all live nodes have the document as it is to be, for some seconds. Any thread but the control thread.
    package func change(
        _ name: String, to bytes: [UInt8]?, replacing replaced: UInt64
    ) throws(DocumentProblem) -> WrittenDocument {
        let number = state.withLock { state in
            state.count += 1
            state.waiting.append(DocumentChange(number: state.count, name: name, bytes: bytes, replaced: replaced))
            return state.count
        }
        System.signal(descriptor)
        for _ in 0..<(Self.patienceMs / 2) {
            if let result = state.withLock({ $0.results.removeValue(forKey: number) }) { return try result.get() }
            usleep(2_000)
        }
        throw DocumentProblem(description: "timed out waiting for the cluster to commit the change")
    }

    /// Takes the news in; `next` has them.
    package func clear() { System.drain(descriptor) }

    /// The oldest that nobody has begun with.
    package func next() -> DocumentChange? { state.withLock { $0.waiting.isEmpty ? nil : $0.waiting.removeFirst() } }

    package func finish(_ change: DocumentChange, _ result: Result<WrittenDocument, DocumentProblem>) {
        state.withLock { $0.results[change.number] = result }
    }
}
