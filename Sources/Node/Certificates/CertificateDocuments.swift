// CertificateDocuments: the formats of the replicated documents for certificates. Pure.
//
//   certificate.ID   a certificate with its key, obtained by ACME or added by an operator
//   order.ID         an order in progress, a scheduled renewal, or the last failure
//   records.ID       the TXT records that orders may have created, until they are deleted
//   account.ID       the key of the account at a CA
//
// Each document starts with a format number. Later versions may append fields, which this version ignores.

import Gossip
import Proxy

private enum Layout {
    static let number: UInt8 = 1
    static let textBytesMax = Limits.documentBytesMax
    static let textsMax = 400
    /// The end of the year 9999.
    static let latestMs: Int64 = 253_402_300_799_999
}

/// A certificate as the cluster replicates it.
struct AgreedCertificate: Sendable, Equatable {
    /// The requested names.
    var names: [String]
    /// The CA's directory URL; empty if an operator added the certificate.
    var directory: String
    /// The certificate, its chain and its private key.
    var pem: String

    static func name(of id: String) -> String { "certificate.\(id)" }

    var bytes: [UInt8] {
        var writer = ByteWriter(reserving: pem.utf8.count + 256)
        writer.byte(Layout.number)
        writer.texts(names)
        writer.string(directory)
        writer.string(pem)
        return writer.bytes
    }

    init(names: [String], directory: String, pem: String) {
        (self.names, self.directory, self.pem) = (names, directory, pem)
    }

    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        guard reader.byte() == Layout.number else { return nil }
        names = reader.texts()
        directory = reader.string(limit: Layout.textBytesMax)
        pem = reader.string(limit: Layout.textBytesMax)
        if reader.failed { return nil }
    }
}

/// An ACME challenge and its response (RFC 8555, 8).
package struct ACMEProof: Sendable, Equatable {
    package enum ChallengeType: String, Sendable, CaseIterable {
        case http = "http-01"
        case tls = "tls-alpn-01"
        case dns = "dns-01"
    }

    package var type: ChallengeType
    /// The host name, without `*.`.
    var name: String
    package var token: String
    /// The key authorization: the token and the account key's thumbprint.
    package var authorization: String

    /// The SHA-256 of the key authorization, as used by dns-01 and tls-alpn-01.
    var digest: [UInt8] { SHA256.digest(Array(authorization.utf8)) }
}

/// The state of one order, with everything that a new leader needs to resume it.
package struct AgreedOrder: Sendable, Equatable {
    var names: [String]
    var directory: String
    /// The certificate's private key; empty if no order is in progress. Replicated before the order is placed, so that
    /// any leader can finish it.
    var key: [UInt8] = []
    /// The order's URL; nil if it is unknown whether the order was placed.
    var url: String?
    var proofs: [ACMEProof] = []
    /// Consecutive attempts that the CA rejected. `silences` counts the transient failures since the last of them.
    var refusals = 0
    var silences = 0
    /// Why the last attempt failed, and the earliest time of the next one in Unix milliseconds.
    var problem = ""
    var notBeforeMs: Int64 = 0
    /// An operator requested a renewal although the certificate isn't due.
    package var isWanted = false

    var failures: Int { refusals +| silences }
    package var hasRecords: Bool { proofs.contains { $0.type == .dns } }

    static func name(of id: String) -> String { "order.\(id)" }

    init(names: [String], directory: String) { (self.names, self.directory) = (names, directory) }

    var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 1_024)
        writer.byte(Layout.number)
        writer.texts(names)
        writer.string(directory)
        writer.block(key)
        writer.string(url ?? "")
        writer.texts(proofs.flatMap { [$0.type.rawValue, $0.name, $0.token, $0.authorization] })
        writer.varint(refusals)
        writer.varint(silences)
        writer.string(problem)
        writer.varint(UInt64(clamping: notBeforeMs))
        writer.flag(isWanted)
        return writer.bytes
    }

    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        guard reader.byte() == Layout.number else { return nil }
        names = reader.texts()
        directory = reader.string(limit: Layout.textBytesMax)
        key = reader.block(limit: Layout.textBytesMax)
        url = reader.string(limit: Layout.textBytesMax)
        if url?.isEmpty == true { url = nil }
        let texts = reader.texts()
        for start in stride(from: 0, to: texts.count - 3, by: 4) {
            guard let type = ACMEProof.ChallengeType(rawValue: texts[start]) else { continue }
            proofs.append(
                ACMEProof(type: type, name: texts[start + 1], token: texts[start + 2], authorization: texts[start + 3]))
        }
        refusals = reader.count(limit: 1 << 20)
        silences = reader.count(limit: 1 << 20)
        problem = reader.string(limit: Layout.textBytesMax)
        notBeforeMs = min(Int64(clamping: reader.varint()), Layout.latestMs)
        isWanted = reader.flag()
        if reader.failed { return nil }
    }
}

/// The TXT records that may exist for a certificate's challenges.
struct AgreedRecords: Sendable, Equatable {
    struct Entry: Sendable, Hashable {
        let record: TXTRecord
        /// Only the provider that created a record can delete it.
        let provider: String
        /// Why the last attempt to delete it failed; empty if none has.
        var problem = ""

        var text: String { "the TXT record \(record.name) \"\(record.value)\" may be left behind" }
    }

    /// The document keeps the problems of this many records, and has room for them beside `bytesMax`.
    static let problemsMax = 4
    private static let bytesMax = Limits.documentBytesMax - 4_096

    /// The oldest first.
    var entries: [Entry] = []

    static func name(of id: String) -> String { "records.\(id)" }

    init() {}

    /// The name under which a cleanup that crashes the scout is quarantined.
    var workName: String { entries.first?.record.name ?? "" }

    /// Removes and returns the oldest entries, until the others fit into a document.
    mutating func trim() -> [Entry] {
        var lost: [Entry] = []
        while bytes.count > Self.bytesMax { lost.append(entries.removeFirst()) }
        return lost
    }

    var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 256)
        writer.byte(Layout.number)
        writer.list(entries) { writer, entry in
            for text in [entry.record.name, entry.record.value, entry.provider, entry.problem] { writer.string(text) }
        }
        return writer.bytes
    }

    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        guard reader.byte() == Layout.number else { return nil }
        entries = reader.list { reader in
            let record = TXTRecord(name: reader.string(limit: 1_024), value: reader.string(limit: 255))
            return Entry(
                record: record, provider: reader.string(limit: Layout.textBytesMax),
                problem: reader.string(limit: Layout.textBytesMax))
        }
        if reader.failed { return nil }
    }
}

/// An account's private key, by which the CA identifies the account.
enum AgreedAccount {
    static func name(of id: String) -> String { "account.\(id)" }

    static func bytes(_ key: SigningKey) -> [UInt8] { [[Layout.number], key.bytes].flatMap(\.self) }

    static func key(_ bytes: [UInt8]) -> SigningKey? {
        bytes.first == Layout.number ? SigningKey(Array(bytes.dropFirst())) : nil
    }
}

/// Derives a document's ID from a hash of its subject.
enum DocumentID {
    static func make(_ parts: [String]) -> String {
        SHA256.digest(Array(parts.joined(separator: "\n").utf8)).prefix(10).hexadecimal()
    }

    /// The ID of a CA's certificate for these names. Their order doesn't matter.
    static func site(_ names: [String], directory: String) -> String {
        make([[directory], names.sorted()].flatMap(\.self))
    }
}

extension ByteWriter {
    fileprivate mutating func texts(_ texts: [String]) {
        varint(texts.count)
        for text in texts { string(text) }
    }
}

extension ByteReader {
    fileprivate mutating func texts() -> [String] {
        let count = count(limit: Layout.textsMax)
        var texts: [String] = []
        while texts.count < count, !failed { texts.append(string(limit: Layout.textBytesMax)) }
        return texts
    }
}
