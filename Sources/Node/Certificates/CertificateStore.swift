// CertificateStore: gives all threads of a node access to the replicated certificates.
//
//   control thread ── documents, keys ──▶ decrypting thread ── AgreedState ──▶ control thread, orders, commands
//
// A write waits until all live nodes have it and it appears in this node's `state`. So a writer always reads its own
// writes.

import Glibc
package import Gossip
package import Proxy

package final class CertificateStore: Sendable {
    private struct Shared {
        var documents: [Document] = []
        var vault = Vault(gossipKeys: [])
        var isStale = false
        var state = AgreedState()
        var isNew = false
        var hasThread = false
    }

    /// Readable when `take` has something.
    package var descriptor: Int32 { shared.descriptor }
    package let desk: DocumentWriteQueue
    private let wake: SignaledState<Void>
    private let shared: SignaledState<Shared>

    private let challenges: TLSChallenges

    /// - Parameter challenges: receives the tls-alpn-01 certificates that the frontends present to the CA.
    package init(challenges: TLSChallenges) throws(SystemError) {
        self.challenges = challenges
        shared = try SignaledState(Shared())
        wake = try SignaledState(())
        desk = try DocumentWriteQueue()
    }

    package var state: AgreedState { shared.withLock { $0.state } }

    /// Replaces the documents and keys. The decrypting thread starts with the first document.
    package func update(_ documents: [Document], _ vault: Vault) throws(SystemError) {
        let needsThread = shared.withLock { shared in
            if documents != shared.documents || vault != shared.vault {
                (shared.documents, shared.vault, shared.isStale) = (documents, vault, true)
            }
            defer { shared.hasThread = shared.hasThread || !documents.isEmpty }
            return !shared.hasThread && !documents.isEmpty
        }
        wake.signal()
        guard needsThread else { return }
        do {
            _ = try BackgroundThread(name: "documents") { [self] in run() }
        } catch {
            shared.withLock { $0.hasThread = false }
            throw error
        }
    }

    /// Returns the state if it changed since the last call.
    package func take() -> AgreedState? {
        shared.take { shared in
            defer { shared.isNew = false }
            return shared.isNew ? shared.state : nil
        }
    }

    /// - Parameters:
    ///   - bytes: the new content; nil deletes the document.
    ///   - replaced: the revision that the writer has seen; nil uses the one in `state`.
    @discardableResult
    func write(
        _ name: String, _ bytes: [UInt8]?, replacing replaced: UInt64? = nil
    ) throws(DocumentProblem) -> WrittenDocument {
        let (vault, known) = shared.withLock { ($0.vault, $0.state.revisions[name] ?? 0) }
        var sealed: [UInt8]?
        if let bytes {
            sealed = vault.seal(bytes, as: name)
            if sealed == nil {
                throw DocumentProblem(
                    description: "shared certificates are encrypted with the gossip key, but none is configured")
            }
        }
        let written = try desk.change(name, to: sealed, replacing: replaced ?? known)
        for _ in 0..<2_500 {
            let seen = state.revisions[name]
            if bytes == nil ? seen == nil : seen ?? 0 >= written.revision { return written }
            usleep(2_000)
        }
        throw DocumentProblem(description: "timed out waiting for this node to apply its change to \(name)")
    }

    private static func shown(_ proofs: [ACMEProof]) -> [String: TLSCertificate] {
        var shown: [String: TLSCertificate] = [:]
        for proof in proofs where proof.way == .tls {
            shown[proof.name] = try? SigningKey().challenge(for: proof.name, digest: proof.digest)
        }
        return shown
    }

    private func run() {
        while true {
            wake.drain()
            let (documents, vault, former, isStale) = shared.withLock { shared in
                defer { shared.isStale = false }
                return (shared.documents, shared.vault, shared.state, shared.isStale)
            }
            if isStale {
                let state = AgreedState(documents, vault, former: former)
                if state.proofs != former.proofs { challenges.replace(Self.shown(state.proofs)) }
                shared.post { ($0.state, $0.isNew) = (state, true) }
            }
            wake.wait()
        }
    }
}
