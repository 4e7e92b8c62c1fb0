// TLSTickets: the keys that encrypt session tickets (RFC 5077, 4; RFC 8446, 4.6.1). Nodes with the same keys resume
// each other's sessions, so a failover needs no full handshakes.
//
// Three keys are known at a time. New tickets use the current key. Tickets under the previous key are accepted and
// renewed. Tickets under the next key come from nodes that have already rotated. Any thread may replace the keys while
// others use them.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL
import Synchronization

/// A ticket key: 80 random bytes. Anyone who has them can decrypt recorded TLS 1.2 sessions.
public struct TLSTicketKey: Equatable, Sendable {
    public static let byteCount = 80

    /// The key name, then the AES-256 key, then the HMAC-SHA256 key.
    public let bytes: [UInt8]

    /// nil unless there are `byteCount` bytes.
    public init?(_ bytes: [UInt8]) {
        guard bytes.count == Self.byteCount else { return nil }
        self.bytes = bytes
    }

    private init() {
        var generator = SystemRandomNumberGenerator()
        bytes = (0..<Self.byteCount).map { _ in UInt8.random(in: 0...255, using: &generator) }
    }

    /// Generates a key from the kernel's random number generator.
    public static func random() -> TLSTicketKey { TLSTicketKey() }

    fileprivate static let name = 0..<16
    fileprivate static let cipher = 16..<48
    fileprivate static let authenticator = 48..<80
}

/// The keys of all frontends of a node.
public final class TLSTicketRing: Sendable, Equatable {
    private struct Keys {
        var previous: TLSTicketKey?
        var current: TLSTicketKey
        var next: TLSTicketKey?
    }

    private let keys: Mutex<Keys>

    public static func == (left: TLSTicketRing, right: TLSTicketRing) -> Bool { left === right }

    /// Starts with a random key, unless one is given.
    public init(current: TLSTicketKey = .random()) { keys = Mutex(Keys(current: current)) }

    /// Replaces all three keys. Thread-safe.
    public func replace(previous: TLSTicketKey?, current: TLSTicketKey, next: TLSTicketKey?) {
        keys.withLock { $0 = Keys(previous: previous, current: current, next: next) }
    }

    public var current: TLSTicketKey { keys.withLock { $0.current } }

    /// Finds a key by name, and reports whether it is the previous key.
    fileprivate func find(_ name: UnsafePointer<UInt8>) -> (key: TLSTicketKey, isFormer: Bool)? {
        let wanted = UnsafeBufferPointer(start: name, count: TLSTicketKey.name.count)
        let keys = keys.withLock { $0 }
        let known: [(TLSTicketKey?, Bool)] = [(keys.current, false), (keys.next, false), (keys.previous, true)]
        for (key, isFormer) in known {
            if let key, key.bytes[TLSTicketKey.name].elementsEqual(wanted) { return (key, isFormer) }
        }
        return nil
    }
}

extension TLSTicketRing {
    /// The return values of OpenSSL's callback (SSL_CTX_set_tlsext_ticket_key_evp_cb(3)).
    private enum Answer {
        static let failed: Int32 = -1
        /// Issue no ticket, or fall back to a full handshake.
        static let none: Int32 = 0
        static let use: Int32 = 1
        static let useAndRenew: Int32 = 2
    }

    /// The EVP_MAC parameters for HMAC-SHA256. They are never changed or freed, and they point to strings that must
    /// stay valid too.
    nonisolated(unsafe) private static let digest: OpaquePointer? = {
        func text(_ constant: StaticString) -> UnsafePointer<CChar> {
            UnsafeRawPointer(constant.utf8Start).assumingMemoryBound(to: CChar.self)
        }
        let builder = OSSL_PARAM_BLD_new()
        defer { OSSL_PARAM_BLD_free(builder) }
        OSSL_PARAM_BLD_push_utf8_string(builder, text("digest"), text("SHA256"), 0)
        return OSSL_PARAM_BLD_to_param(builder)
    }()

    /// Fetched once, because OpenSSL would otherwise look the cipher up by name for every ticket.
    nonisolated(unsafe) private static let aes = EVP_CIPHER_fetch(nil, "AES-256-CBC", nil)

    /// Sets up OpenSSL to decrypt a ticket or, with `seals`, to encrypt one. Encryption also writes the key name and
    /// IV.
    func prepare(
        _ ssl: OpaquePointer?, name: UnsafeMutablePointer<UInt8>, vector: UnsafeMutablePointer<UInt8>,
        cipher: OpaquePointer?, authenticator: OpaquePointer?, seals: Bool
    ) -> Int32 {
        let key: TLSTicketKey
        var answer = Answer.use
        if seals {
            key = current
            for (position, byte) in key.bytes[TLSTicketKey.name].enumerated() { name[position] = byte }
            guard RAND_bytes(vector, 16) == 1 else { return Answer.failed }
        } else {
            guard let found = find(name) else { return Answer.none }
            key = found.key
            // A TLS 1.3 client uses a ticket only once (RFC 8446, C.4), so it always needs a new one.
            if found.isFormer || SSL_version(ssl) == TLSVersion.v13.rawValue { answer = Answer.useAndRenew }
        }
        let isReady = key.bytes.withUnsafeBufferPointer { bytes in
            let secrets = (bytes[TLSTicketKey.cipher], bytes[TLSTicketKey.authenticator])
            return EVP_CipherInit_ex(
                cipher, Self.aes, nil, UnsafeBufferPointer(rebasing: secrets.0).baseAddress, vector,
                seals ? 1 : 0)
                == 1
                && EVP_MAC_init(
                    authenticator, UnsafeBufferPointer(rebasing: secrets.1).baseAddress, secrets.1.count, Self.digest)
                    == 1
        }
        return isReady ? answer : Answer.failed
    }
}
