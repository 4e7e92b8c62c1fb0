// KeyExchange: encrypts short secrets from one node to another. Each process generates its keys at startup and keeps
// them only in memory, so an attacker who later obtains a node's disk or the gossip key can't decrypt recorded
// traffic. The caller must authenticate the peer: public keys travel in authenticated datagrams.
//
// The curve is X25519, or P-256 if either side lacks X25519 (FIPS mode). Both kinds of public key have 32 bytes, because
// ECDH needs only the x-coordinate of a P-256 point (RFC 6090, 4.2). The top bit of the last byte tells them apart: it
// is clear in every X25519 key (RFC 7748, 5), and P-256 keys are generated until it is set.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL

public final class KeyExchange: Sendable {
    public static let keyBytes = 32

    private typealias Pair = (secret: PrivateKey, publicKey: [UInt8])

    private let p256: Pair
    /// X25519 if OpenSSL provides it; otherwise the same as `p256`.
    private let preferred: Pair

    /// - Parameter allowsX25519: false behaves like a machine in FIPS mode.
    public init(allowsX25519: Bool = true) throws(TLSError) {
        var key = try SigningKey()
        while !Self.isP256(key.coordinates.x) { key = try SigningKey() }
        p256 = (key.key, key.coordinates.x)
        preferred = (allowsX25519 ? Self.generateX25519() : nil) ?? p256
    }

    /// The key to offer to a peer whose own key isn't known yet.
    public var publicKey: [UInt8] { preferred.publicKey }

    /// The key to offer to the owner of the public key `peer`.
    public func publicKey(for peer: [UInt8]) -> [UInt8] { pair(for: peer).publicKey }

    /// Encrypts `bytes` for the owner of the public key `peer`; nil if that key is invalid or its curve is unavailable.
    public func seal(_ bytes: [UInt8], for peer: [UInt8]) -> [UInt8]? {
        Self.secret(of: pair(for: peer), with: peer).flatMap { SealedBytes.seal(bytes, key: $0) }
    }

    /// Decrypts what the owner of `peer` encrypted for this process; nil for any other input.
    public func open(_ sealed: [UInt8], from peer: [UInt8]) -> [UInt8]? {
        Self.secret(of: pair(for: peer), with: peer).flatMap { SealedBytes.open(sealed, key: $0) }
    }

    private static func isP256(_ key: [UInt8]) -> Bool { key.last ?? 0 >= 0x80 }

    private func pair(for peer: [UInt8]) -> Pair { Self.isP256(peer) ? p256 : preferred }

    private static func generateX25519() -> Pair? {
        defer { ERR_clear_error() }
        var bytes = [UInt8](repeating: 0, count: keyBytes)
        var count = bytes.count
        guard RAND_bytes(&bytes, Int32(count)) == 1,
            let key = EVP_PKEY_new_raw_private_key(Int32(EVP_PKEY_X25519), nil, bytes, count).map(PrivateKey.init),
            EVP_PKEY_get_raw_public_key(key.pointer, &bytes, &count) == 1,
            // OpenSSL may create a key that its providers can't use.
            secret(of: (key, bytes), with: bytes) != nil
        else { return nil }
        return (key, bytes)
    }

    /// Parses a public key. The caller frees the result.
    private static func parse(_ key: [UInt8]) -> OpaquePointer? {
        guard key.count == keyBytes else { return nil }
        guard isP256(key) else { return EVP_PKEY_new_raw_public_key(Int32(EVP_PKEY_X25519), nil, key, key.count) }
        // A SubjectPublicKeyInfo with a compressed point (RFC 5480, 2). Either sign of y gives the same secret.
        let algorithm = DER.sequence(DER.identifier("1.2.840.10045.2.1"), DER.identifier("1.2.840.10045.3.1.7"))
        return DER.sequence(algorithm, DER.bits([2] + key)).withUnsafeBufferPointer { info in
            var start = info.baseAddress
            return d2i_PUBKEY(nil, &start, info.count)
        }
    }

    /// Derives the 32-byte shared secret.
    private static func secret(of own: Pair, with peer: [UInt8]) -> [UInt8]? {
        defer { ERR_clear_error() }
        guard let other = parse(peer) else { return nil }
        defer { EVP_PKEY_free(other) }
        guard let state = EVP_PKEY_CTX_new(own.secret.pointer, nil) else { return nil }
        defer { EVP_PKEY_CTX_free(state) }
        var shared = [UInt8](repeating: 0, count: keyBytes)
        var count = shared.count
        guard EVP_PKEY_derive_init(state) == 1, EVP_PKEY_derive_set_peer(state, other) == 1,
            EVP_PKEY_derive(state, &shared, &count) == 1
        else { return nil }
        // Hash in both public keys, sorted so that both ends agree, to bind the secret to this pair (RFC 7748, 6.1).
        let pair = own.publicKey.lexicographicallyPrecedes(peer) ? own.publicKey + peer : peer + own.publicKey
        let seed = shared + pair + "triad tickets".utf8
        var digest = [UInt8](repeating: 0, count: keyBytes)
        var length: UInt32 = 0
        return EVP_Digest(seed, seed.count, &digest, &length, EVP_sha256(), nil) == 1 ? digest : nil
    }
}
