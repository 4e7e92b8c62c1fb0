// ConfigurationDigest: what tells whether two nodes read the same file, and if not, in which sections it differs.
//
// Each section is written as bytes, and SHA-256 makes a short number of them. Secrets never go in, nor what belongs to one
// machine. The bytes of a file may not change from version to version, or nodes of two versions would see a difference
// where there is none. So the keys of the first versions are written in the order that they had there, and a key that came
// later only where it doesn't have its default.

import Gossip
import Proxy

/// What of a value goes into a digest.
enum DigestValue {
    case number(Int)
    case flag(Bool)
    case text(String)
    case optional(String?)
    case list([String])
    /// Of an object, or of what has a form of its own.
    case bytes([UInt8])

    static func span(_ span: Duration) -> DigestValue { .number(Int(max(0, span.nanoseconds))) }

    static func numbers(_ numbers: [Int]) -> DigestValue { composed { for number in numbers { $0.varint(number) } } }

    /// Values with names that the file gives them.
    static func named(_ values: [(String, String)]) -> DigestValue {
        composed { for value in values { $0.added(value.0, value.1) } }
    }

    static func composed(_ write: (inout ByteWriter) -> Void) -> DigestValue {
        var writer = ByteWriter()
        write(&writer)
        return .bytes(writer.bytes)
    }

    /// Those of objects one after the other.
    static func objects<Owner>(_ table: KeyTable<Owner>, _ objects: [Owner]) -> DigestValue {
        composed { for object in objects { $0.digest(table.digested(object)) } }
    }

    /// The same in one word.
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
struct DigestEntry<Owner: Sendable>: Sendable {
    let key: Key<Owner>
    let rule: Rule

    enum Rule: Sendable {
        /// Its value alone.
        case always
        /// The same, but nothing where the key can't stand.
        case whereItMayStand
        /// With its name, and nothing of it where it has its default.
        case unlessDefault
    }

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

/// The keys that have a place in the digests of earlier versions, by their object's path. A new key isn't added here.
/// `+` stands before one that is written like a new key, `?` before one that is written only where it may stand.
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
    func digested(_ object: Owner) -> DigestValue {
        var writer = ByteWriter(reserving: 64)
        for entry in digestOrder {
            let key = entry.key
            switch entry.rule {
            case .always: writer.digest(key.digested(object))
            case .whereItMayStand: if key.refusal(object) == nil { writer.digest(key.digested(object)) }
            case .unlessDefault:
                if !key.isSame(object, initial) { writer.added(key.name, key.digested(object).word) }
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
        case cluster, nodes, vip, gossip, status, frontends, backends, leadership, timeouts, limits, notify, acme
    }

    mutating func setDigests() {
        sectionDigests = Section.allCases.map { section in
            var writer = ByteWriter()
            for key in Self.keyTable.keys where key.name == section.rawValue { writer.digest(key.digested(self)) }
            if section == .acme {
                for site in orderedSites { writer.added(site.email ?? "", site.names.joined(separator: ",")) }
            }
            return Self.digest(ofSection: writer.bytes)
        }
        setWholeDigest()
    }

    static func digest(ofSection value: DigestValue) -> UInt32 {
        var writer = ByteWriter()
        writer.digest(value)
        return digest(ofSection: writer.bytes)
    }

    private static func digest(ofSection bytes: [UInt8]) -> UInt32 {
        SHA256.digest(bytes).prefix(4).reduce(0) { $0 << 8 | UInt32($1) }
    }

    /// A node that reloaded runs by the new file, but for the sections in which something waits for a restart: others must
    /// see that these differ. Its VIPs are proposed at once, whatever becomes of their fencing.
    package mutating func adoptDigests(of fresh: Configuration, without waiting: [Section]) {
        for (index, section) in Section.allCases.enumerated() {
            if !waiting.contains(section) {
                sectionDigests[index] = fresh.sectionDigests[index]
            } else if section == .vip {
                sectionDigests[index] = VIPSection(all: fresh.vips, fencing: fencing).digest
            }
        }
        setWholeDigest()
    }

    private mutating func setWholeDigest() {
        // Earlier versions know nothing of sections that came later: an empty one of those doesn't count.
        let isEmptyACME = sectionDigests.last == Self.digest(ofSection: [])
        let bytes = sectionDigests.dropLast(isEmptyACME ? 1 : 0).flatMap { (word: UInt32) -> [UInt8] in
            [24, 16, 8, 0].map { (shift: UInt32) in UInt8(truncatingIfNeeded: word >> shift) }
        }
        digest = SHA256.digest(bytes).prefix(8).hexadecimal()
    }

    /// The sections in which another node's file differs, by what it told; empty when it told nothing yet. A node of
    /// another version may know fewer or more sections than this one: those both know are compared.
    package func sectionsDiffering(from other: [UInt32]) -> [Section] {
        zip(Section.allCases, zip(sectionDigests, other)).filter { $0.1.0 != $0.1.1 }.map(\.0)
    }
}
