// BanTable: the clients that the cluster refuses on all frontends. The runtime interprets the networks.
//
// Times are milliseconds of the *ban clock*, which every change carries (Member+Bans). So all members remove an expired
// ban at the same log entry, whatever their own clocks say.
//
// A network has at most one ban for each owner. The owner is stored at the start of the note, so the table keeps the format
// of `SnapshotVersion.bans` for as long as no network has several bans.

public struct Ban: Equatable, Sendable {
    /// An address or a network, in the runtime's canonical spelling.
    public let network: String
    /// The tool that the ban belongs to; empty for an operator's ban.
    public let owner: String
    public let note: String
    public let sinceMs: UInt64
    /// 0: until an operator lifts it.
    public let durationMs: UInt64

    /// `.max` for a ban that doesn't expire.
    public var endMs: UInt64 { durationMs == 0 ? .max : sinceMs &+ durationMs }
}

extension [Ban] {
    /// At most `count` bans, the latest first.
    public func latest(_ count: Int) -> [Ban] {
        let oldestMs = map(\.sinceMs).sorted().suffix(count).first ?? 0
        return Array(filter { $0.sinceMs >= oldestMs }.sorted { $0.sinceMs > $1.sinceMs }.prefix(count))
    }
}

/// The content of a log entry about bans.
public struct BanChange: Equatable, Sendable {
    public enum Action: Equatable, Sendable {
        /// Replaces the owner's ban of the same network.
        case ban(durationMs: UInt64, note: String)
        case unban
    }

    public let action: Action
    /// At most `Limits.bansPerChangeMax`. Without any, the entry only advances the clock.
    public let networks: [String]
    /// A name (`Limits.isName`); empty for an operator.
    public private(set) var owner: String
    /// The change spares the bans of other owners. Otherwise it removes them, as stored entries may.
    private(set) var sparesOthers: Bool
    /// The leader sets it when it appends the entry.
    var clockMs: UInt64 = 0

    /// An unban without an owner lifts all bans of its networks.
    public init(_ action: Action, _ networks: [String], owner: String = "") {
        (self.networks, self.owner, sparesOthers) = (networks, owner, action != .unban || !owner.isEmpty)
        guard case .ban(let durationMs, let note) = action else {
            self.action = action
            return
        }
        self.action = .ban(durationMs: durationMs, note: BanLabel(BanLabel(owner: owner, note: note).text).note)
    }
}

/// A ban's owner and note as one stored text. The separator is a tab, which no note contains.
private struct BanLabel {
    let owner: String
    let note: String

    init(owner: String, note: String) { (self.owner, self.note) = (owner, note) }

    init(_ text: String) {
        let name = text.prefix { $0 != "\t" }
        let hasOwner = name.endIndex < text.endIndex && Limits.isName(name)
        (owner, note) = hasOwner ? (String(name), String(text.dropFirst(name.count + 1))) : ("", text)
    }

    var text: String { Limits.cut(owner.isEmpty ? note : "\(owner)\t\(note)") }
}

public struct BanTable: Equatable, Sendable {
    /// Sorted by `network`, then by `owner`.
    public private(set) var all: [Ban] = []
    /// The time of the latest change; 0 without bans.
    private(set) var clockMs: UInt64 = 0
    /// The earliest `endMs`.
    public private(set) var nextEndMs = UInt64.max
    private var hashes: UInt64 = 0
    private var byteCount = 0
    /// The number of bans that aren't the first of their network.
    private(set) var extraCount = 0

    public init() {}

    public var isEmpty: Bool { all.isEmpty }
    public var digest: UInt64 { hashes &+ clockMs }

    /// The bans of exactly this network.
    public subscript(network: String) -> ArraySlice<Ban> {
        all.suffix(from: all.partitioningIndex { $0.network < network }).prefix { $0.network == network }
    }

    /// The bans that haven't expired at this time. Without a quorum the table keeps expired ones.
    public func active(at timeMs: UInt64) -> [Ban] { timeMs < nextEndMs ? all : all.filter { $0.endMs > timeMs } }

    mutating func apply(_ change: BanChange) -> Outcome {
        clockMs = max(clockMs, change.clockMs)
        var mustScan = nextEndMs <= clockMs
        defer {
            if mustScan { nextEndMs = all.reduce(.max) { min($0, $1.endMs) } }
            if all.isEmpty { self = BanTable() }
        }
        if mustScan {
            for ban in all where ban.endMs <= clockMs { subtract(ban) }
            all.removeAll { [clockMs] in $0.endMs <= clockMs }
            if extraCount > 0 { countExtras() }
        }
        func isReplaced(_ ban: Ban) -> Bool { !change.sparesOthers || ban.owner == change.owner }
        var added: [Ban] = []
        if case .ban(let durationMs, let note) = change.action {
            added = change.networks.map {
                Ban(network: $0, owner: change.owner, note: note, sinceMs: clockMs, durationMs: durationMs)
            }
            let replaced = change.networks.flatMap { self[$0].filter(isReplaced) }
            let growth = added.reduce(0) { $0 &+ $1.byteCount } &- replaced.reduce(0) { $0 &+ $1.byteCount }
            guard all.count &+ added.count &- replaced.count <= Limits.bansMax,
                byteCount &+ growth <= Limits.bansBytesMax
            else {
                return .refused("the ban table is full (\(all.count) bans); put long lists into a file for fromFile")
            }
        }
        for (index, network) in change.networks.enumerated() {
            let range = self[network].indices
            var bans = range.map { all[$0] }
            for ban in bans where isReplaced(ban) {
                mustScan = mustScan || ban.endMs == nextEndMs
                subtract(ban)
            }
            bans.removeAll(where: isReplaced)
            if index < added.count {
                bans.insert(added[index], at: bans.partitioningIndex { $0.owner < change.owner })
                add(added[index])
            }
            extraCount &+= max(1, bans.count) &- max(1, range.count)
            all.replaceSubrange(range, with: bans)
        }
        return .done
    }

    private mutating func countExtras() { extraCount = zip(all, all.dropFirst()).count { $0.network == $1.network } }

    private mutating func add(_ ban: Ban) {
        (hashes, byteCount, nextEndMs) = (hashes &+ ban.hash, byteCount &+ ban.byteCount, min(nextEndMs, ban.endMs))
    }

    private mutating func subtract(_ ban: Ban) {
        (hashes, byteCount) = (hashes &- ban.hash, byteCount &- ban.byteCount)
    }
}

// MARK: - Bytes

extension BanTable {
    func write(to writer: inout ByteWriter) {
        writer.varint(clockMs)
        writer.list(all) { $1.write(to: &$0) }
    }

    init(from reader: inout ByteReader) {
        clockMs = reader.ordinal()
        all = reader.list { Ban(from: &$0) }
        for ban in all { add(ban) }
        countExtras()
        let isSorted = zip(all, all.dropFirst()).allSatisfy { ($0.network, $0.owner) < ($1.network, $1.owner) }
        if all.count > Limits.bansMax || !isSorted { reader.fail() }
    }
}

extension Ban {
    /// Its share of a snapshot.
    fileprivate var byteCount: Int { network.utf8.count &+ label.utf8.count + 14 }

    private var label: String { BanLabel(owner: owner, note: note).text }

    fileprivate var hash: UInt64 {
        var writer = ByteWriter(reserving: byteCount)
        write(to: &writer)
        return writer.bytes.fnv
    }

    fileprivate func write(to writer: inout ByteWriter) {
        writer.string(network)
        writer.string(label)
        writer.varint(sinceMs)
        writer.varint(durationMs)
    }

    fileprivate init(from reader: inout ByteReader) {
        network = reader.string(limit: Limits.networkBytesMax)
        let label = BanLabel(reader.string(limit: Limits.reasonBytesMax))
        (owner, note) = (label.owner, label.note)
        sinceMs = reader.ordinal()
        durationMs = reader.ordinal()
    }
}

extension BanChange {
    func write(to writer: inout ByteWriter) {
        writer.varint(clockMs)
        writer.list(networks) { $0.string($1) }
        writer.flag(action != .unban)
        guard case .ban(let durationMs, let note) = action else {
            if sparesOthers { writer.string(owner) }
            return
        }
        writer.varint(durationMs)
        writer.string(BanLabel(owner: owner, note: note).text)
    }

    init(from reader: inout ByteReader, sparesOthers: Bool) {
        self.sparesOthers = sparesOthers
        clockMs = reader.ordinal()
        networks = reader.list { $0.string(limit: Limits.networkBytesMax) }
        if networks.count > Limits.bansPerChangeMax { reader.fail() }
        guard reader.flag() else {
            (action, owner) = (.unban, sparesOthers ? reader.name() : "")
            return
        }
        let (durationMs, label) = (reader.ordinal(), BanLabel(reader.string(limit: Limits.reasonBytesMax)))
        (action, owner) = (.ban(durationMs: durationMs, note: label.note), label.owner)
    }
}
