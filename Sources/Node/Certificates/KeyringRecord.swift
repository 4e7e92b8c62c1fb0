// KeyringRecord: one gossip key's entry in the file of `Keyring`: the keys before it, encrypted with it. Pure, apart from
// OpenSSL.

import Gossip

struct KeyringRecord {
    private static let purpose = "keyring"
    private static let keyBytes = 32
    private static let blockBytesMax = 4_096

    private let id: [UInt8]
    /// Empty if there is no earlier key, so a node that never changed its key doesn't load OpenSSL for this.
    private let sealed: [UInt8]

    init(_ key: Keyring.Key, earlier: ArraySlice<Keyring.Key>) {
        id = Self.id(of: key)
        sealed = earlier.isEmpty ? [] : Self.vault(key).seal(Array(earlier.joined()), as: Self.purpose) ?? []
    }

    private init?(from reader: inout ByteReader) {
        (id, sealed) = (reader.block(limit: Self.blockBytesMax), reader.block(limit: Self.blockBytesMax))
        if reader.failed { return nil }
    }

    /// A file's records, up to the first damaged one.
    static func all(in bytes: [UInt8]) -> [KeyringRecord] {
        var (reader, records) = (ByteReader(bytes), [KeyringRecord]())
        while reader.remaining > 0, let record = KeyringRecord(from: &reader) { records.append(record) }
        return records
    }

    func write(to writer: inout ByteWriter) {
        writer.block(id)
        writer.block(sealed)
    }

    /// The earlier keys, followed by the record's own; nil if it belongs to none of `keys`.
    func open(with keys: [Keyring.Key]) -> [Keyring.Key]? {
        guard let key = keys.first(where: { Self.id(of: $0) == id }) else { return nil }
        let bytes = sealed.isEmpty ? [] : Self.vault(key).open(sealed, as: Self.purpose) ?? []
        let starts = stride(from: 0, to: bytes.count, by: Self.keyBytes)
        var chain = starts.map { Keyring.Key(bytes.dropFirst($0).prefix(Self.keyBytes)) }
        chain.append(key)
        return chain
    }

    private static func id(of key: Keyring.Key) -> [UInt8] { HMAC(key: key).tag(Array("triad keyring id 1".utf8)) }

    private static func vault(_ key: Keyring.Key) -> Vault { Vault(gossipKeys: [key], purpose: purpose) }
}
