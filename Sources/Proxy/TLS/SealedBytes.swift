// SealedBytes: authenticated encryption (AES-256-GCM). The output is a random nonce, the ciphertext and a tag.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL

public enum SealedBytes {
    public static let keyBytes = 32
    /// How much longer the output is than the input.
    public static let overheadBytes = nonceBytes +| tagBytes
    private static let nonceBytes = 12
    private static let tagBytes = 16

    /// Encrypts `bytes`. Returns nil if OpenSSL is missing or out of memory.
    /// - Parameters:
    ///   - key: `keyBytes` long.
    ///   - context: associated data that states the purpose of the bytes. `open` must get the same context.
    public static func seal(_ bytes: [UInt8], key: [UInt8], context: [UInt8] = []) -> [UInt8]? {
        var nonce = [UInt8](repeating: 0, count: nonceBytes)
        var tag = [UInt8](repeating: 0, count: tagBytes)
        guard TLSLibrary.problem == nil, RAND_bytes(&nonce, Int32(truncatingIfNeeded: nonceBytes)) == 1,
            let sealed = pass(bytes, key: key, context: context, nonce: nonce, tag: &tag, seals: true)
        else { return nil }
        return [nonce, sealed, tag].reduce(into: []) { $0.append(contentsOf: $1) }
    }

    /// Decrypts; nil for anything that wasn't encrypted with this key and context.
    public static func open(_ sealed: [UInt8], key: [UInt8], context: [UInt8] = []) -> [UInt8]? {
        let nonce = Array(sealed.prefix(nonceBytes))
        let rest = sealed.dropFirst(nonceBytes)
        var tag = Array(rest.suffix(tagBytes))
        guard TLSLibrary.problem == nil, tag.count == tagBytes else { return nil }
        return pass(Array(rest.dropLast(tagBytes)), key: key, context: context, nonce: nonce, tag: &tag, seals: false)
    }

    /// Encrypts and writes the tag, or decrypts and verifies it. Returns nil on failure or for a key of the wrong
    /// length.
    private static func pass(
        _ bytes: [UInt8], key: [UInt8], context: [UInt8], nonce: [UInt8], tag: inout [UInt8], seals: Bool
    ) -> [UInt8]? {
        guard key.count == keyBytes, let length = Int32(exactly: bytes.count),
            let contextLength = Int32(exactly: context.count), let state = EVP_CIPHER_CTX_new()
        else { return nil }
        defer { EVP_CIPHER_CTX_free(state) }
        let tagLength = Int32(truncatingIfNeeded: tagBytes)
        var passed = [UInt8](repeating: 0, count: bytes.count &+ tagBytes)
        var end = [UInt8](repeating: 0, count: tagBytes)
        var count: Int32 = 0
        guard EVP_CipherInit_ex(state, EVP_aes_256_gcm(), nil, key, nonce, seals ? 1 : 0) == 1,
            context.isEmpty || EVP_CipherUpdate(state, nil, &count, context, contextLength) == 1,
            EVP_CipherUpdate(state, &passed, &count, bytes, length) == 1,
            seals || EVP_CIPHER_CTX_ctrl(state, Int32(EVP_CTRL_AEAD_SET_TAG), tagLength, &tag) == 1,
            EVP_CipherFinal_ex(state, &end, &count) == 1,
            !seals || EVP_CIPHER_CTX_ctrl(state, Int32(EVP_CTRL_AEAD_GET_TAG), tagLength, &tag) == 1
        else { return nil }
        return Array(passed.prefix(bytes.count))
    }
}
