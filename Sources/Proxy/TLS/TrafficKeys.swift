// TrafficKeys: encrypts or decrypts one direction of a TLS 1.3 connection in Triad's own record layer (RFC 8446, 5.2
// and 7.3). Supports only the preferred cipher suite, TLS_AES_128_GCM_SHA256.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL

/// A record's content type (RFC 8446, 5.1).
enum RecordKind: UInt8 {
    case alert = 21
    case handshake = 22
    case data = 23
}

struct TrafficKeys: BitwiseCopyable {
    typealias Secret = InlineArray<32, UInt8>

    static let headerBytes = 5
    private static let tagBytes = 16
    /// The bytes that a record adds to its content: header, content type and tag.
    static let overhead = headerBytes + 1 + tagBytes
    /// A key must be updated after this many records (RFC 8446, 5.5).
    private static let recordsMax: UInt64 = 1 << 24

    private var secret: Secret
    private var key = InlineArray<16, UInt8>(repeating: 0)
    private var vector = InlineArray<12, UInt8>(repeating: 0)
    private var records: UInt64

    /// - Parameter records: the number of records already encrypted with this secret.
    init(_ secret: Secret, records: Int = 0) {
        self.secret = secret
        self.records = UInt64(records)
        derive()
    }

    var needsUpdate: Bool { records >= Self.recordsMax }

    /// Derives the next key for a key update (RFC 8446, 7.2).
    mutating func renew() {
        secret = expand("traffic upd", 32)
        records = 0
        derive()
    }

    private mutating func derive() {
        let (key, vector) = (expand("key", 16), expand("iv", 12))
        for place in self.key.indices { self.key[place] = key[place] }
        for place in self.vector.indices { self.vector[place] = vector[place] }
    }

    /// HKDF-Expand-Label with an empty context (RFC 8446, 7.1). Only the first `count` bytes of the result are used.
    private func expand(_ label: StaticString, _ count: UInt8) -> Secret {
        let name = Array("tls13 ".utf8) + UnsafeBufferPointer(start: label.utf8Start, count: label.utf8CodeUnitCount)
        let text = [0, count, UInt8(name.count)] + name + [0, 1]
        var digest = Secret(repeating: 0)
        withUnsafeBytes(of: secret) { secret in
            withUnsafeMutableBytes(of: &digest) { digest in
                var length: UInt32 = 0
                HMAC(
                    EVP_sha256(), secret.baseAddress, Int32(secret.count), text, text.count,
                    digest.baseAddress?.assumingMemoryBound(to: UInt8.self), &length)
            }
        }
        return digest
    }

    /// The thread's cipher, ready for the next record.
    private mutating func next(seals: Bool) -> OpaquePointer? {
        guard let cipher = copenssl_thread_cipher(seals ? 1 : 0) else { return nil }
        var nonce = vector
        for place in 0..<8 { nonce[11 - place] ^= UInt8(truncatingIfNeeded: records >> UInt64(8 * place)) }
        records += 1
        let isReady = withUnsafeBytes(of: key) { key in
            withUnsafeBytes(of: nonce) { nonce in
                EVP_CipherInit_ex(
                    cipher, nil, nil, key.baseAddress?.assumingMemoryBound(to: UInt8.self),
                    nonce.baseAddress?.assumingMemoryBound(to: UInt8.self), seals ? 1 : 0)
            }
        }
        return isReady == 1 ? cipher : nil
    }

    /// Writes `content` as a record to `output`, which has room for it and `overhead`.
    /// - Returns: the record's length; 0 when OpenSSL fails.
    mutating func seal(
        _ kind: UInt8, _ content: UnsafeRawBufferPointer, into output: UnsafeMutablePointer<UInt8>
    ) -> Int {
        let length = content.count + 1 + Self.tagBytes
        (output[0], output[1], output[2]) = (RecordKind.data.rawValue, 3, 3)
        (output[3], output[4]) = (UInt8(length >> 8), UInt8(length & 0xff))
        guard let cipher = next(seals: true) else { return 0 }
        var (count, kind) = (Int32(0), kind)
        let bytes = content.baseAddress?.assumingMemoryBound(to: UInt8.self)
        let start = output + Self.headerBytes
        let end = start + content.count + 1
        let isSealed =
            EVP_CipherUpdate(cipher, nil, &count, output, Int32(Self.headerBytes)) == 1
            && EVP_CipherUpdate(cipher, start, &count, bytes, Int32(content.count)) == 1
            && EVP_CipherUpdate(cipher, end - 1, &count, &kind, 1) == 1
            && EVP_CipherFinal_ex(cipher, end, &count) == 1
            && EVP_CIPHER_CTX_ctrl(cipher, Int32(EVP_CTRL_AEAD_GET_TAG), Int32(Self.tagBytes), end) == 1
        return isSealed ? Self.headerBytes + length : 0
    }

    /// Decrypts a complete record in place.
    /// - Returns: its content type (0 if missing) and content; nil if authentication fails.
    mutating func open(
        _ record: UnsafeMutableBufferPointer<UInt8>
    ) -> (kind: UInt8, content: UnsafeRawBufferPointer)? {
        let count = record.count - Self.headerBytes - Self.tagBytes
        guard count > 0, let header = record.baseAddress, let cipher = next(seals: false) else { return nil }
        let content = header + Self.headerBytes
        var moved: Int32 = 0
        let isOpen =
            EVP_CipherUpdate(cipher, nil, &moved, header, Int32(Self.headerBytes)) == 1
            && EVP_CipherUpdate(cipher, content, &moved, content, Int32(count)) == 1
            && EVP_CIPHER_CTX_ctrl(
                cipher, Int32(EVP_CTRL_AEAD_SET_TAG), Int32(Self.tagBytes), content + count) == 1
            && EVP_CipherFinal_ex(cipher, content + count, &moved) == 1
        guard isOpen else {
            ERR_clear_error()
            return nil
        }
        // Strip the zero padding that may follow the content type to hide the length.
        var end = count
        while end > 0, content[end - 1] == 0 { end -= 1 }
        return (end > 0 ? content[end - 1] : 0, UnsafeRawBufferPointer(start: content, count: max(0, end - 1)))
    }
}
