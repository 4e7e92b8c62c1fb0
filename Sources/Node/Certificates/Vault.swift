// Vault: encrypts replicated documents, so that neither captured gossip nor a node's disk reveals a private key.
//
// The encryption key is derived from the gossip key. During a key rotation, any known key decrypts, and the leader
// re-encrypts the documents with the first key (`CertificateOrders`). `Keyring` keeps a key that is removed before that.

package import Gossip
import Proxy

package struct Vault: Sendable, Equatable {
    /// The first key encrypts. All keys decrypt.
    private let keys: [[UInt8]]

    /// - Parameter purpose: selects an independent key, so that leaking one purpose's key doesn't reveal the others.
    package init(gossipKeys: [[UInt8]], purpose: String = "documents") {
        keys = gossipKeys.map { HMAC(key: $0).tag(Array("triad \(purpose) 1".utf8)) }
    }

    /// nil without a key, or without OpenSSL.
    package func seal(_ bytes: [UInt8], as name: String) -> [UInt8]? {
        keys.first.flatMap { SealedBytes.seal(bytes, key: $0, context: Array(name.utf8)) }
    }

    /// - Returns: the plaintext, and whether the first key encrypted it; nil if no key decrypts it.
    package func open(_ document: Document) -> (bytes: [UInt8], isCurrent: Bool)? {
        for (index, key) in keys.enumerated() {
            if let bytes = SealedBytes.open(document.bytes, key: key, context: Array(document.name.utf8)) {
                return (bytes, index == 0)
            }
        }
        return nil
    }

    /// Decrypts bytes that were sealed under `name`; nil if no key decrypts them.
    package func open(_ bytes: [UInt8], as name: String) -> [UInt8]? {
        open(Document(name: name, revision: 0, bytes: bytes))?.bytes
    }
}
