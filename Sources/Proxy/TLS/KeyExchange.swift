// KeyExchange: encrypts short secrets from one node to another. Each process generates an X25519 key at startup and
// keeps it only in memory, so an attacker who later obtains a node's disk or the gossip key can't decrypt recorded
// traffic. The caller must authenticate the peer: public keys travel in authenticated datagrams.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL

// WHY: @unchecked: the object is immutable.
public final class KeyExchange: @unchecked Sendable {
    public static let keyBytes = 32

    private let key: OpaquePointer
    public let publicKey: [UInt8]

    public init() throws(TLSError) {
        try TLSLibrary.require()
        var secret = [UInt8](repeating: 0, count: Self.keyBytes)
        RAND_bytes(&secret, Int32(secret.count))
        var bytes = secret
        var count = secret.count
        guard let key = EVP_PKEY_new_raw_private_key(Int32(EVP_PKEY_X25519), nil, secret, secret.count),
            EVP_PKEY_get_raw_public_key(key, &bytes, &count) == 1
        else { throw TLSPolicy.failed("an X25519 key") }
        self.key = key
        publicKey = bytes
    }

    deinit { EVP_PKEY_free(key) }

    /// Encrypts `bytes` for the owner of the public key `peer`; nil if that key is invalid.
    public func seal(_ bytes: [UInt8], for peer: [UInt8]) -> [UInt8]? {
        secret(with: peer).flatMap { SealedBytes.seal(bytes, key: $0) }
    }

    /// Decrypts what the owner of `peer` encrypted for this process; nil for any other input.
    public func open(_ sealed: [UInt8], from peer: [UInt8]) -> [UInt8]? {
        secret(with: peer).flatMap { SealedBytes.open(sealed, key: $0) }
    }

    /// Derives the 32-byte shared secret.
    private func secret(with peer: [UInt8]) -> [UInt8]? {
        defer { ERR_clear_error() }
        guard peer.count == Self.keyBytes,
            let other = EVP_PKEY_new_raw_public_key(Int32(EVP_PKEY_X25519), nil, peer, peer.count)
        else { return nil }
        defer { EVP_PKEY_free(other) }
        guard let state = EVP_PKEY_CTX_new(key, nil) else { return nil }
        defer { EVP_PKEY_CTX_free(state) }
        var shared = [UInt8](repeating: 0, count: Self.keyBytes)
        var count = shared.count
        guard EVP_PKEY_derive_init(state) == 1, EVP_PKEY_derive_set_peer(state, other) == 1,
            EVP_PKEY_derive(state, &shared, &count) == 1
        else { return nil }
        // Hash in both public keys, sorted so that both ends agree, to bind the secret to this pair (RFC 7748, 6.1).
        let pair = publicKey.lexicographicallyPrecedes(peer) ? publicKey + peer : peer + publicKey
        let seed = shared + pair + "triad tickets".utf8
        var digest = [UInt8](repeating: 0, count: Self.keyBytes)
        var length: UInt32 = 0
        return EVP_Digest(seed, seed.count, &digest, &length, EVP_sha256(), nil) == 1 ? digest : nil
    }
}
