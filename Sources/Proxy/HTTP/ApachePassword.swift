// ApachePassword: verifies the default hash of `htpasswd` (`$apr1$SALT$HASH`, apr_md5_encode), which crypt(5) doesn't
// support. Pure. The hash is weak: prefer `htpasswd -B`.

import Glibc

struct ApachePassword {
    private static let magic = "$apr1$"
    private static let letters = Array("./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz".utf8)
    private static let saltBytesMax = 8

    private static let passwordBytesMax = 512

    private let salt: [UInt8]
    private let hash: [UInt8]

    /// Returns nil for any other hash format.
    init?(_ text: String) {
        guard text.hasPrefix(Self.magic) else { return nil }
        let parts = text.dropFirst(Self.magic.count).split(separator: "$", omittingEmptySubsequences: false)
        guard parts.count == 2, parts[1].utf8.count == 22, parts[1].utf8.allSatisfy(Self.letters.contains) else {
            return nil
        }
        (salt, hash) = (Array(parts[0].utf8.prefix(Self.saltBytesMax)), Array(parts[1].utf8))
    }

    func fits(_ password: [UInt8]) -> Bool {
        // Limit the length, because the password is hashed a thousand times while other checks wait.
        guard password.count <= Self.passwordBytesMax else { return false }
        // Compare in constant time.
        return zip(hashed(password), hash).reduce(0) { $0 | ($1.0 ^ $1.1) } == 0
    }

    private func hashed(_ password: [UInt8]) -> [UInt8] {
        let first = MD5.digest([password, salt, password].flatMap(\.self))
        var text = [password, Array(Self.magic.utf8), salt].flatMap(\.self)
        for position in password.indices { text.append(first[position % 16]) }
        var count = password.count
        while count > 0 {
            text.append(count & 1 == 1 ? 0 : password[0])
            count >>= 1
        }
        var digest = MD5.digest(text)
        for round in 0..<1_000 {
            let isOdd = round & 1 == 1
            digest = MD5.digest(
                [
                    isOdd ? password : digest, round % 3 == 0 ? [] : salt, round % 7 == 0 ? [] : password,
                    isOdd ? digest : password,
                ].flatMap(\.self))
        }
        return Self.text(digest)
    }

    /// Encodes six bits per character, three bytes at a time, in the byte order that apr1 defines.
    private static func text(_ digest: [UInt8]) -> [UInt8] {
        let groups = [[0, 6, 12], [1, 7, 13], [2, 8, 14], [3, 9, 15], [4, 10, 5], [11]]
        return groups.flatMap { positions in
            let number = positions.reduce(0) { $0 << 8 | Int(digest[$1]) }
            return (0..<(positions.count == 3 ? 4 : 2)).map { letters[number >> (6 * $0) & 63] }
        }
    }
}

/// MD5 (RFC 1321), used only for these passwords.
enum MD5 {
    private static let shifts = [[7, 12, 17, 22], [5, 9, 14, 20], [4, 11, 16, 23], [6, 10, 15, 21]]
    private static let sines = (1...64).map { UInt32(abs(sin(Double($0))) * 4_294_967_296) }

    static func digest(_ message: [UInt8]) -> [UInt8] {
        var bytes = message + [0x80]
        bytes += [UInt8](repeating: 0, count: (120 - bytes.count % 64) % 64)
        let bits = UInt64(message.count) * 8
        bytes += (0..<8).map { UInt8(truncatingIfNeeded: bits >> (8 * UInt64($0))) }
        var state: [UInt32] = [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476]
        for start in stride(from: 0, to: bytes.count, by: 64) {
            let words = (0..<16).map { word in
                (0..<4).reduce(UInt32(0)) { $0 | UInt32(bytes[start + 4 * word + $1]) << (8 * UInt32($1)) }
            }
            state = zip(state, mixed(state, words)).map { $0 &+ $1 }
        }
        return state.flatMap { word in (0..<4).map { UInt8(truncatingIfNeeded: word >> (8 * UInt32($0))) } }
    }

    private static func mixed(_ state: [UInt32], _ words: [UInt32]) -> [UInt32] {
        var (a, b, c, d) = (state[0], state[1], state[2], state[3])
        for step in 0..<64 {
            let (mix, position): (UInt32, Int) =
                switch step / 16 {
                case 0: (b & c | ~b & d, step)
                case 1: (d & b | ~d & c, (5 * step + 1) % 16)
                case 2: (b ^ c ^ d, (3 * step + 5) % 16)
                default: (c ^ (b | ~d), 7 * step % 16)
                }
            let sum = a &+ mix &+ sines[step] &+ words[position]
            let shift = UInt32(shifts[step / 16][step % 4])
            (a, d, c, b) = (d, c, b, b &+ (sum << shift | sum >> (32 - shift)))
        }
        return [a, b, c, d]
    }
}
