// JoinCode: the argument of `triad join`. It holds a node's address, an expiry time, and a secret that the nodes can
// derive.
//
//   kind 1 · the node's status address · expiry 4 · random 4 · secret 16 · checksum 4        in base64url
//
// The secret is derived from the gossip key and the eight bytes before it. So every node can verify a code without a
// list of codes. A code that makes a pair differs only in the label of that derivation.

import Gossip
import NodeSupport
package import Proxy

package struct JoinCode: Sendable, Equatable {
    static let lifeSeconds: UInt64 = 3_600
    /// The longest input that is parsed, including surrounding whitespace.
    private static let textBytesMax = 512
    /// The kinds are chosen so that the code starts with `t`. A leading dash would make it an option.
    private static let (clear, secured): (UInt8, UInt8) = (0xb4, 0xb5)
    private static let secretBytes = 16
    private static let checkBytes = 4

    /// A node's status port.
    package let address: SocketAddress
    package let usesTLS: Bool
    /// The expiry time in seconds since 1970, followed by 32 random bits.
    package let id: UInt64
    package let secret: [UInt8]

    /// Creates a new code.
    /// - Parameter key: the first of the gossip keys.
    package init(
        to address: SocketAddress, usesTLS: Bool, key: [UInt8], makesPair: Bool = false,
        wallMs: Int64 = System.wallMilliseconds()
    ) {
        (self.address, self.usesTLS) = (address, usesTLS)
        id = (UInt64(clamping: wallMs / 1_000) +| Self.lifeSeconds) << 32 | UInt64.random(in: 0...0xffff_ffff)
        secret = Self.secret(of: id, key: key, makesPair: makesPair)
    }

    /// - Returns: nil for an incomplete or mistyped code.
    package init?(_ text: String) {
        guard text.utf8.count <= Self.textBytesMax, let bytes = Base64.decodeURL(text.trimmed) else { return nil }
        let payload = Array(bytes.dropLast(Self.checkBytes))
        guard !payload.isEmpty, Self.checksum(payload).elementsEqual(bytes.suffix(Self.checkBytes)) else { return nil }
        var reader = ByteReader(payload)
        let kind = reader.byte()
        let address = SocketAddress(reader.string(limit: 64))
        (id, secret) = (reader.fixed64(), reader.raw(Self.secretBytes))
        guard reader.finished, let address, [Self.clear, Self.secured].contains(kind) else { return nil }
        (self.address, usesTLS) = (address, kind == Self.secured)
    }

    package var text: String {
        var writer = ByteWriter(reserving: 64)
        writer.byte(usesTLS ? Self.secured : Self.clear)
        writer.string(address.description)
        writer.fixed64(id)
        writer.raw(secret)
        writer.raw(Self.checksum(writer.bytes))
        return Base64.urlText(writer.bytes)
    }

    private static func checksum(_ bytes: [UInt8]) -> ArraySlice<UInt8> { SHA256.digest(bytes).prefix(checkBytes) }

    // MARK: Values derived from a code's id

    package static func secret(of id: UInt64, key: [UInt8], makesPair: Bool = false) -> [UInt8] {
        var writer = ByteWriter(reserving: 8)
        writer.fixed64(id)
        let label = makesPair ? "triad join pair 1" : "triad join 1"
        return Array(HMAC(key: HMAC(key: key).tag(Array(label.utf8))).tag(writer.bytes).prefix(secretBytes))
    }

    /// Whether the code has expired by this machine's clock.
    static func hasExpired(_ id: UInt64, wallMs: Int64) -> Bool { id >> 32 < UInt64(clamping: wallMs / 1_000) }

    /// `14:05 UTC`
    static func end(of id: UInt64) -> String {
        let time = WallTime.text(ms: Int64(clamping: id >> 32) *| 1_000)
        return "\(time.dropFirst(11).prefix(5)) UTC"
    }
}
