// ViewTable: each member's view, that is its own health check results for each server, spread by gossip.
//
// A member changes only its own view, and gives each change a version. Peers apply changes in order. Each delta names
// the version range that it covers, so the next summary reveals a lost delta, and any peer that has it resends it. So a
// node also gets the view of a member that it can't reach directly (scuttlebutt reconciliation, van Renesse et al.
// 2008).

/// One server as one member sees it.
public struct ViewEntry: Equatable, Sendable {
    public let server: ServerID
    public var health: Health
    public var reason: String
    /// The origin's version at which this entry last changed.
    public var version: UInt64
}

/// The view of one member.
struct View: Sendable {
    var boot: UInt64
    var version: UInt64 = 0
    /// Sorted by server.
    private(set) var entries: [ViewEntry] = []

    init(boot: UInt64) { self.boot = boot }

    subscript(server: ServerID) -> ViewEntry? {
        let position = position(of: server)
        return position < entries.count && entries[position].server == server ? entries[position] : nil
    }

    /// Updates this member's own view.
    /// - Returns: the new entry; nil if the health is unchanged. A new reason alone is ignored.
    mutating func observe(_ observation: Observation) -> ViewEntry? {
        if self[observation.server]?.health ?? .unknown == observation.health { return nil }
        version += 1
        let entry = ViewEntry(
            server: observation.server, health: observation.health, reason: Limits.cut(observation.reason),
            version: version)
        set(entry)
        return entry
    }

    /// Applies the new part of a delta. Returns false if it has nothing new or would leave a gap.
    mutating func merge(_ delta: ViewDelta) -> Bool {
        if delta.boot < boot { return false }
        if delta.boot > boot {
            guard delta.after == 0 else { return false }
            self = View(boot: delta.boot)
        }
        guard delta.after <= version, delta.upTo > version else { return false }
        for entry in delta.entries where entry.version > version { set(entry) }
        version = delta.upTo
        return true
    }

    /// The first `count` changes after version `known`, oldest first, and the version that they lead to.
    func changes(after known: UInt64, count: Int) -> (entries: [ViewEntry], upTo: UInt64) {
        // Sorting all entries of a large view would take much longer than sorting their versions.
        let versions = entries.indices.map { entries[$0].version }.filter { $0 > known }.sorted()
        let upTo = versions.count > count ? versions[count - 1] : version
        let places = entries.indices.filter { entries[$0].version > known && entries[$0].version <= upTo }
        return (places.map { entries[$0] }.sorted { $0.version < $1.version }, upTo)
    }

    /// Splits changes into deltas that each fit a datagram.
    /// - Parameter fresh: the changes after version `known` and up to `upTo`, oldest first.
    func deltas(of fresh: [ViewEntry], origin: MemberID, after known: UInt64, upTo: UInt64, bytesMax: Int)
        -> [ViewDelta]
    {
        var deltas: [ViewDelta] = []
        var current = ViewDelta(origin: origin, boot: boot, after: known, upTo: known, entries: [])
        var bytes = 0
        for entry in fresh {
            let size = entry.size
            if bytes &+ size > bytesMax, !current.entries.isEmpty {
                deltas.append(current)
                current = ViewDelta(origin: origin, boot: boot, after: current.upTo, upTo: current.upTo, entries: [])
                bytes = 0
            }
            bytes &+= size
            current.entries.append(entry)
            current.upTo = entry.version
        }
        current.upTo = upTo
        if current.upTo > current.after { deltas.append(current) }
        return deltas
    }

    /// Removes the entries of all other servers.
    /// - Parameter servers: sorted.
    mutating func keep(only servers: [ServerID]) {
        var position = 0
        var kept = 0
        for index in entries.indices {
            let server = entries[index].server
            // Equality is the usual case, and the quicker test.
            while position < servers.count, servers[position] != server, servers[position] < server { position += 1 }
            guard position < servers.count, servers[position] == server else { continue }
            entries.swapAt(kept, index)
            kept += 1
            position += 1
        }
        entries.removeLast(entries.count &- kept)
    }

    private mutating func set(_ entry: ViewEntry) {
        let position = position(of: entry.server)
        if position < entries.count, entries[position].server == entry.server {
            entries[position] = entry
        } else if entries.count < Limits.serversMax {
            entries.insert(entry, at: position)
        }
    }

    private func position(of server: ServerID) -> Int { entries.partitioningIndex { $0.server < server } }
}

extension ViewEntry {
    /// Bytes on the wire, at most.
    var size: Int { server.backend.utf8.count &+ server.server.utf8.count &+ reason.utf8.count &+ 16 }

    func write(to writer: inout ByteWriter) {
        server.write(to: &writer)
        health.write(to: &writer)
        writer.string(reason)
        writer.varint(version)
    }

    init(from reader: inout ByteReader) {
        server = ServerID(from: &reader)
        health = Health(from: &reader)
        reason = reader.string(limit: Limits.reasonBytesMax)
        version = reader.ordinal()
    }
}
