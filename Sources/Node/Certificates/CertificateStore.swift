// CertificateStore: gives the scout's ordering thread access to the replicated certificates. That is its only writer.
//
//   ordering thread ── DocumentChange ──▶ the scout's loop ──▶ the daemon (`Documents`)
//                   ◀── result, AgreedState ──┘
//
// A write waits until all live nodes have it and it appears in `state`. So the writer always reads its own writes.

import Gossip
import NodeSupport
package import Proxy

package final class CertificateStore: Sendable {
    /// Longer than the daemon's own timeout for a write.
    private static let commitTimeout = Duration.seconds(60)

    private struct Shared {
        var state = AgreedState()
        var vault = Vault(gossipKeys: [])
        /// The number of the last write, that write until the loop has fetched it, and its result.
        var count: UInt64 = 0
        var change: DocumentChange?
        var result: DocumentResult?
    }

    private let loop: SignaledState<Void>
    /// Wakes the writer.
    private let shared: SignaledState<Shared>

    /// - Parameter loop: signaled when `nextChange` has something.
    package init(waking loop: SignaledState<Void>) throws(SystemError) {
        self.loop = loop
        shared = try SignaledState(Shared())
    }

    package var state: AgreedState { shared.withLock { $0.state } }

    package func update(_ state: AgreedState?, _ vault: Vault) {
        shared.post { ($0.state, $0.vault) = (state ?? $0.state, vault) }
    }

    package func nextChange() -> DocumentChange? { shared.withLock { $0.change.take() } }

    package func finish(_ number: UInt64, _ result: DocumentResult) {
        shared.post { if $0.count == number { $0.result = result } }
    }

    /// - Parameters:
    ///   - bytes: the new content; nil deletes the document.
    ///   - replaced: the revision that the writer has seen; nil uses the one in `state`.
    @discardableResult
    func write(
        _ name: String, _ bytes: [UInt8]?, replacing replaced: UInt64? = nil
    ) throws(DocumentError) -> WrittenDocument {
        let (vault, known) = shared.withLock { ($0.vault, $0.state.revisions[name] ?? 0) }
        var change = try DocumentChange(name, bytes, replacing: replaced ?? known, sealedBy: vault)
        shared.withLock { shared in
            shared.count += 1
            change.number = shared.count
            (shared.change, shared.result) = (change, nil)
        }
        loop.signal()
        guard let written = try wait(Self.commitTimeout, for: \.result)?.get() else {
            throw DocumentError(description: "timed out waiting for the cluster to commit the change")
        }
        let applied = wait(DocumentChange.applyTimeout) { change.isApplied(written, in: $0.state) ? written : nil }
        guard let applied else { throw change.notApplied }
        return applied
    }

    private func wait<Value: Sendable>(_ timeout: Duration, for read: (Shared) -> Value?) -> Value? {
        let end = Instant.now.advanced(by: timeout)
        while true {
            if let value = shared.take({ read($0) }) { return value }
            let now = Instant.now
            if now >= end { return nil }
            shared.wait(timeoutMs: Int32(now.duration(to: end).milliseconds) + 1)
        }
    }
}
