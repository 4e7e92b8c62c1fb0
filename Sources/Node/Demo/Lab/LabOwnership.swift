// LabOwnership: the history of VIP ownership. It comes from the kernel's address events or, when the nftables gate lets
// a node keep the address without answering for it, from the observer's log (AnswerTracker.swift). No I/O.
//
// One netlink socket monitors every namespace (`ip -ts -o monitor all-nsid address`), so the lines are in the order of
// the kernel's changes across all nodes. Overlaps are detected by that order. Timestamps say when a line was printed,
// and are used only to measure durations.

import NodeSupport

/// Every change of ownership, in order. Times are CLOCK_BOOTTIME nanoseconds. Reordered replies can make times go
/// slightly backwards; such a span has zero length.
struct OwnershipRecord: Sendable {
    struct Change: Equatable, Sendable {
        var at: UInt64
        var node: String
        /// True if the node acquired the address, false if it lost it.
        var owns: Bool
    }

    /// A span in which two nodes or more had the address.
    struct Overlap: Equatable, Sendable {
        var nodes: [String]
        var from: UInt64
        /// nil: until the end of the record.
        var to: UInt64?
    }

    /// A span in which no node had the address.
    struct Gap: Equatable, Sendable {
        /// The previous owner; nil before the first owner.
        var after: String?
        var from: UInt64
        /// The next owner; nil if there is none in the record.
        var before: String?
        var to: UInt64?

        var milliseconds: Double { to.map { Double($0 - from) / 1e6 } ?? .infinity }
    }

    private(set) var changes: [Change] = []
    /// Spans in which an owner briefly stopped answering. Ownership didn't change, but clients saw a gap.
    var lapses: [Gap] = []

    init(changes: [Change]) {
        for change in changes { add(change) }
    }

    /// Ignores renewals of an address that the node already has.
    private mutating func add(_ change: Change) {
        guard owners.contains(change.node) != change.owns else { return }
        if change.owns { owners.append(change.node) } else { owners.removeAll { $0 == change.node } }
        changes.append(change)
    }

    /// The nodes that have the address at the end of the record.
    private(set) var owners: [String] = []

    /// The nodes that had the address at `moment`. More than one violates the single-owner guarantee.
    func owners(at moment: UInt64) -> [String] {
        var owners: [String] = []
        for change in changes.prefix(while: { $0.at <= moment }) {
            if change.owns { owners.append(change.node) } else { owners.removeAll { $0 == change.node } }
        }
        return owners
    }

    var overlaps: [Overlap] {
        var all: [Overlap] = []
        var owners: [String] = []
        for change in changes {
            if owners.count > 1 { all[all.count - 1].to = max(all[all.count - 1].from, change.at) }
            if change.owns { owners.append(change.node) } else { owners.removeAll { $0 == change.node } }
            if owners.count > 1 { all.append(Overlap(nodes: owners, from: change.at, to: nil)) }
        }
        return all
    }

    var gaps: [Gap] {
        var all: [Gap] = []
        var owners: [String] = []
        for change in changes {
            if owners.isEmpty, !all.isEmpty {
                all[all.count - 1].before = change.node
                all[all.count - 1].to = max(all[all.count - 1].from, change.at)
            }
            if change.owns { owners.append(change.node) } else { owners.removeAll { $0 == change.node } }
            if owners.isEmpty { all.append(Gap(after: change.node, from: change.at, before: nil, to: nil)) }
        }
        return all
    }

    /// The record after `moment`. The owners at that time become its first changes.
    func since(_ moment: UInt64) -> OwnershipRecord {
        let before = owners(at: moment).map { Change(at: moment, node: $0, owns: true) }
        var rest = OwnershipRecord(changes: before + changes.filter { $0.at > moment })
        rest.lapses = lapses.filter { ($0.to ?? .max) > moment }
        return rest
    }

}

/// One line of `ip -ts -o monitor all-nsid address`.
struct AddressEvent: Equatable, Sendable {
    /// Nanoseconds since 1970.
    var at: UInt64
    /// The namespace ID as seen from the monitor; nil for the monitor's own namespace.
    var namespace: Int?
    var isDeleted: Bool
    /// With its prefix: `10.77.0.100/32`.
    var address: String

    /// nil for a line that is no address event.
    init?(line: Substring) {
        // [2026-11-23T08:46:14.761610] [nsid 0]Deleted 2: eth0    inet 10.77.0.100/32 scope global …
        let parts = line.split(separator: "]", maxSplits: 2)
        guard parts.count == 3, parts[0].first == "[", let at = Self.time(parts[0].dropFirst()) else { return nil }
        let label = parts[1].drop { $0 == " " || $0 == "[" }.split(separator: " ")
        guard label.count == 2, label[0] == "nsid" else { return nil }
        self.at = at
        namespace = Int(label[1])
        isDeleted = parts[2].hasPrefix("Deleted")
        let words = parts[2].split(separator: " ")
        guard let family = words.firstIndex(where: { $0 == "inet" || $0 == "inet6" }), family + 1 < words.count else {
            return nil
        }
        let bare = String(words[family + 1])
        address = bare.contains("/") ? bare : bare + (words[family] == "inet" ? "/32" : "/128")
    }

    /// `2026-11-23T08:46:14.761610`, UTC.
    private static func time(_ text: Substring) -> UInt64? {
        let fraction = text.drop { $0 != "." }.dropFirst()
        guard let ms = WallTime.ms("\(text)Z"), let micro = UInt64(fraction) else { return nil }
        return UInt64(ms / 1000) * 1_000_000_000 + micro * 1000
    }
}
