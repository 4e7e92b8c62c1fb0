// Digest: the digests that show whether two nodes have the same configuration, and which sections differ.
//
// Each section is serialized and hashed with SHA-256, without secrets and per-machine values. The serialization must be
// stable across versions, or nodes of different versions would report false differences. So the original keys keep
// their order, and a newer key is written only if its value isn't the default. A key whose default has changed is written
// as it was under its first default.

import Gossip
import Proxy

/// A value as it is encoded in a digest.
enum DigestValue {
    case number(Int)
    case flag(Bool)
    case text(String)
    case optional(String?)
    case list([String])
    /// An object, or a value with a custom encoding.
    case bytes([UInt8])

    static func span(_ span: Duration) -> DigestValue { .number(Int(max(0, span.nanoseconds))) }

    static func numbers(_ numbers: [Int]) -> DigestValue { composed { for number in numbers { $0.varint(number) } } }

    /// Name-value pairs whose names come from the configuration.
    static func named(_ values: [(String, String)]) -> DigestValue {
        composed { for value in values { $0.added(value.0, value.1) } }
    }

    static func composed(_ write: (inout ByteWriter) -> Void) -> DigestValue {
        var writer = ByteWriter()
        write(&writer)
        return .bytes(writer.bytes)
    }

    /// The concatenated encodings of several objects.
    static func objects<Owner>(_ table: KeyTable<Owner>, _ objects: [Owner]) -> DigestValue {
        composed { for object in objects { $0.digest(table.digested(object)) } }
    }

    /// The value as one string.
    var word: String {
        switch self {
        case .number(let number): String(number)
        case .flag(let flag): String(flag)
        case .text(let text): text
        case .optional(let text): text ?? ""
        case .list(let texts): texts.joined(separator: ",")
        case .bytes(let bytes): Base64.encode(bytes)
        }
    }
}

/// How a key of a table is written into digests.
final class DigestEntry<Owner: Sendable>: Sendable {
    let key: Key<Owner>
    let rule: Rule

    enum Rule: Sendable {
        /// Writes the value without a name.
        case always
        /// Writes the value without a name, unless the key isn't allowed in this object.
        case whereItMayStand
        /// Writes the name and the value, unless the value is the default.
        case unlessDefault
    }

    init(key: Key<Owner>, rule: Rule) { (self.key, self.rule) = (key, rule) }

    /// In the order of the first versions, then the keys that came later.
    static func order(of keys: [Key<Owner>], path: String) -> [DigestEntry] {
        var later = keys.filter(\.isAgreed)
        var entries: [DigestEntry] = []
        for word in (DigestOrder.byPath[path] ?? "").split(separator: " ") {
            let name = word.drop { $0 == "+" || $0 == "?" }
            guard let index = later.firstIndex(where: { $0.name == name }) else { continue }
            let rule: Rule = word.hasPrefix("+") ? .unlessDefault : word.hasPrefix("?") ? .whereItMayStand : .always
            entries.append(DigestEntry(key: later.remove(at: index), rule: rule))
        }
        return entries + later.map { DigestEntry(key: $0, rule: .unlessDefault) }
    }
}

/// The order of keys in the digests of older versions, by object path. Never add a new key here. The prefix `+` selects
/// `unlessDefault`, and `?` selects `whereItMayStand`.
private enum DigestOrder {
    static let byPath = [
        "nodes[]": "id address priority gossipPort statusPort interface",
        "vip": "address interface routes",
        "gossip": "port heartbeat lease electionTimeout",
        "status": "port address",
        "frontends[]":
            "name address port mode acceptProxy perSource forwarded trustedProxies hideHeaders errorPages "
            + "maxConnections backend routes timeouts",
        "frontends[].perSource": "connections connectionRate requestRate prefixV6 exemptSources",
        "frontends[].routes[]": "host path backend",
        "backends[]":
            "name balance hashOn slowStart +hashBound +backups sendProxy check servers maxConnections queue outlier "
            + "panicThreshold retries replayBody timeouts +reuse +onDown +abortOnClose autoscale stickCookie",
        "backends[].check":
            "type ?method ?path ?host ?expect ?expectBody ?sameContent headers +port +address interval timeout rise fall",
        "backends[].servers[]": "id address weight maxConnections backup",
        "backends[].retries": "max budget perSecondMin",
        "backends[].outlier": "errors statusErrors",
        "backends[].autoscale": "min max requestsPerServer window upCoolDown coolDown",
        "leadership": "fitnessHold preemptHold gateway",
        "timeouts": "connect request client server keepAlive drain tunnel halfClosed queue",
        "limits": "requestHead headers connections retries buffer minimumRate requestBody",
        "notify": "command events timeout",
    ]
}

extension KeyTable {
    @inline(never) @_semantics("optimize.sil.specialize.generic.never")
    func digested(_ object: Owner) -> DigestValue {
        var writer = ByteWriter(reserving: 64)
        for entry in digestOrder {
            switch entry.rule {
            case .always: writer.digest(entry.key.digested(object))
            case .whereItMayStand: if entry.key.refusal(object) == nil { writer.digest(entry.key.digested(object)) }
            case .unlessDefault:
                if entry.key.isOmitted(object) || entry.key.isSame(object, initial) { continue }
                writer.added(entry.key.name, entry.key.digested(object).word)
            }
        }
        return .bytes(writer.bytes)
    }
}

extension ByteWriter {
    mutating func digest(_ value: DigestValue) {
        switch value {
        case .number(let number): varint(number)
        case .flag(let flag): self.flag(flag)
        case .text(let text): string(text)
        case .optional(let text):
            flag(text != nil)
            string(text ?? "")
        case .list(let texts):
            varint(texts.count)
            for text in texts { string(text) }
        case .bytes(let bytes): raw(bytes)
        }
    }

    /// A value with its name.
    mutating func added(_ name: String, _ value: String) {
        string(name)
        string(value)
    }
}

extension Configuration {
    /// The sections of the file that must be the same on every node, as the file calls them. Nodes send their digests in
    /// this order: add new ones at the end.
    package enum Section: String, CaseIterable, Sendable {
        case cluster, nodes, vip, gossip, status, frontends, backends, leadership, timeouts, limits, notify, acme,
            docker, alerts
    }

    mutating func setDigests() {
        sectionDigests = Section.allCases.map { section in
            var writer = ByteWriter()
            for key in Self.keyTable.keys where key.name == section.rawValue { writer.digest(key.digested(self)) }
            if section == .backends, writtenAdaptive == true { writer.added("adaptive", "true") }
            if section == .acme {
                for site in orderedSites { writer.added(site.digestedOptions, site.names.joined(separator: ",")) }
            }
            return Self.digest(ofSection: writer.bytes)
        }
        setTotalDigest()
    }

    static func digest(ofSection value: DigestValue) -> UInt32 {
        var writer = ByteWriter()
        writer.digest(value)
        return digest(ofSection: writer.bytes)
    }

    private static func digest(ofSection bytes: [UInt8]) -> UInt32 {
        SHA256.digest(bytes).prefix(4).reduce(0) { $0 << 8 | UInt32($1) }
    }

    /// Takes the digests of a reloaded file. Sections that await a restart keep their old digest, so that other nodes
    /// see the difference. The VIPs count as changed at once, even if their fencing awaits a restart.
    package mutating func adoptDigests(of fresh: Configuration, without waiting: [Section]) {
        for (index, section) in Section.allCases.enumerated() {
            if !waiting.contains(section) {
                sectionDigests[index] = fresh.sectionDigests[index]
            } else if section == .vip {
                sectionDigests[index] = VIPSection(all: fresh.vips, fencing: fencing).digest
            }
        }
        setTotalDigest()
    }

    private mutating func setTotalDigest() {
        // Older versions don't know the last three sections, so empty ones are omitted.
        let empty = sectionDigests.suffix(3).reversed().prefix { $0 == Self.digest(ofSection: []) }
        let bytes = sectionDigests.dropLast(empty.count).flatMap { (word: UInt32) -> [UInt8] in
            [24, 16, 8, 0].map { (shift: UInt32) in UInt8(truncatingIfNeeded: word >> shift) }
        }
        digest = SHA256.digest(bytes).prefix(8).hexadecimal()
    }

    /// The sections that differ from another node's digests; empty if it hasn't sent any. If that node's version has
    /// more or fewer sections, only the common ones are compared.
    package func sectionsDiffering(from other: [UInt32]) -> [Section] {
        zip(Section.allCases, zip(sectionDigests, other)).filter { $0.1.0 != $0.1.1 }.map(\.0)
    }
}
