// StickCookie: creates and reads the cookie for sticky sessions, which keeps a client on one server. Pure.
//
// A value is 16 bytes in base64url (RFC 4648, 5): a nonce, and the server's fingerprint XOR a pad derived from the
// nonce. Fingerprint and pad are SipHashes under keys that all nodes share. So any node can read any other node's
// cookies without a table, and a client can't even tell whether two values name the same server. Values aren't signed:
// a forged one matches a given server with probability 2^-64, and only reaches a server that the client may use anyway.

/// A key that creates and reads cookie values.
public struct StickKey: Sendable, Equatable, BitwiseCopyable {
    /// The length of a secret.
    public static let bytes = 32

    private let fingerprints: SipHash
    private let pads: SipHash

    /// - Parameter secret: `bytes` bytes that all nodes share and clients don't know.
    public init(secret: [UInt8]) {
        func word(_ index: Int) -> UInt64 {
            secret.part(8 &* index, count: 8).reduce(0) { $0 << 8 | UInt64(truncatingIfNeeded: $1) }
        }
        fingerprints = SipHash(key0: word(0), key1: word(1))
        pads = SipHash(key0: word(2), key1: word(3))
    }

    /// - Parameter server: the hash of the server's ID.
    func fingerprint(of server: UInt64) -> UInt64 { fingerprints.hash(server) }

    /// - Parameter nonce: must differ for each cookie.
    func value(for server: UInt64, nonce: UInt64) -> StickValue {
        StickValue(nonce: nonce, sealed: fingerprint(of: server) ^ pads.hash(nonce))
    }

    /// Recovers the fingerprint from a value. The result is arbitrary if another key made the value.
    func fingerprint(in value: StickValue) -> UInt64 { value.sealed ^ pads.hash(value.nonce) }
}

/// Whether browsers send a cookie with requests that another site's page makes (RFC 6265bis, 4.1.2.7).
public enum SameSite: String, Sendable, CaseIterable, BitwiseCopyable {
    /// Only when the user follows a link.
    case lax
    case strict
    /// Always, even from a frame in another site. Browsers require such a cookie to be `Secure`.
    case none
}

/// The settings of a backend's sticky session cookie.
public struct StickCookie: Sendable, Equatable {
    /// A token (RFC 9110, 5.6.2) of at most `nameBytesMax`.
    public let name: String
    /// Browsers send the cookie over TLS only.
    public let isSecure: Bool
    public let sameSite: SameSite
    /// At least one key. The first creates cookies, and all of them read cookies.
    public let keys: [StickKey]

    public static let nameBytesMax = 64

    /// Returns nil if there is no key, or if the name is empty or too long.
    public init?(name: String, isSecure: Bool = false, sameSite: SameSite = .lax, keys: [StickKey]) {
        guard 1...Self.nameBytesMax ~= name.utf8.count, !keys.isEmpty else { return nil }
        self.name = name
        self.isSecure = isSecure || sameSite == .none
        self.sameSite = sameSite
        self.keys = keys
    }
}

struct StickValue: BitwiseCopyable, Equatable {
    let nonce: UInt64
    let sealed: UInt64

    /// 128 bits at six per character; the last four bits are 0.
    static let characters = 22

    init(nonce: UInt64, sealed: UInt64) {
        self.nonce = nonce
        self.sealed = sealed
    }

    /// Parses `bytes[range]`; nil if it is not a well-formed value.
    init?(_ bytes: Span<UInt8>, _ range: Range<Int>) {
        guard range.count == Self.characters else { return nil }
        var (high, low): (UInt64, UInt64) = (0, 0)
        for at in range {
            guard let bits = Base64.value(of: bytes[at], isURL: true) else { return nil }
            let isLast = at == range.upperBound - 1
            if isLast, bits & 15 != 0 { return nil }
            let count: UInt64 = isLast ? 2 : 6
            high = high << count | low >> (64 - count)
            low = low << count | (isLast ? bits >> 4 : bits)
        }
        (nonce, sealed) = (high, low)
    }

    /// Character `index`, 0 ..< `characters`.
    func character(_ index: Int) -> UInt8 {
        let end = 6 &* (index + 1)
        // WHY: in Swift a shift by 64 or more yields 0, and a negative shift goes in the other direction.
        return Base64.digit(nonce >> (64 - end) | sealed >> (128 - end), isURL: true)
    }
}

/// A backend's servers by their fingerprints, under every key.
struct StickTable {
    struct Member: BitwiseCopyable, Equatable {
        let slot: Int32
        /// The hash of the server's ID.
        let key: UInt64
    }

    /// The server that a cookie value names.
    struct Meaning: BitwiseCopyable, Equatable {
        let slot: Int32
        /// The value was made with the first key.
        let isFresh: Bool
    }

    private struct Entry: BitwiseCopyable {
        let fingerprint: UInt64
        let slot: Int32
    }

    private var keys: ContiguousArray<StickKey> = []
    private var members: ContiguousArray<Member> = []
    /// The entries of all keys, sorted by fingerprint. A match under the wrong key is as unlikely as any other
    /// collision.
    private var entries: ContiguousArray<Entry> = []

    /// Rebuilds the table if keys or servers have changed. Health changes and drains don't affect it.
    mutating func update(_ freshKeys: ContiguousArray<StickKey>, _ freshMembers: ContiguousArray<Member>) {
        guard freshKeys != keys || freshMembers != members else { return }
        (keys, members) = (freshKeys, freshMembers)
        entries = []
        entries.reserveCapacity(keys.count &* members.count)
        for key in keys {
            for member in members {
                entries.append(Entry(fingerprint: key.fingerprint(of: member.key), slot: member.slot))
            }
        }
        entries.sort { $0.fingerprint < $1.fingerprint }
    }

    /// Looks up the server that a value names; nil if it names none in this backend.
    func meaning(of value: StickValue) -> Meaning? {
        for index in keys.indices {
            if let slot = slot(with: keys[index].fingerprint(in: value)) {
                return Meaning(slot: slot, isFresh: index == 0)
            }
        }
        return nil
    }

    private func slot(with fingerprint: UInt64) -> Int32? {
        var (low, high) = (0, entries.count)
        while low < high {
            let middle = (low &+ high) / 2
            if entries[middle].fingerprint < fingerprint { low = middle + 1 } else { high = middle }
        }
        return low < entries.count && entries[low].fingerprint == fingerprint ? entries[low].slot : nil
    }

    /// - Precondition: there is a key.
    func value(for server: UInt64, nonce: UInt64) -> StickValue { keys[0].value(for: server, nonce: nonce) }
}
