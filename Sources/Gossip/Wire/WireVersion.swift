// WireVersion: the format version of messages, log entries and snapshots. It lets two releases coexist during a rolling
// upgrade. "Two versions at once" in DESIGN.md says how the format may change.

public enum WireVersion {
    /// The newest version that this code writes, once all members can read it.
    public static let current = 9
    /// The version of the previous release. A member counts as having it until it announces its own.
    public static let oldest = 9
}

/// The versions that added parts to a snapshot. Stored snapshots may have any of them.
enum SnapshotVersion {
    static let scalings = 2
    static let locatedServers = 3
    static let documents = 4
    /// Also the table's capacity and the selections.
    static let bans = 6
    /// Several bans of one network.
    static let banOwners = 7
    /// Also the evacuations.
    static let deploys = 8
}

extension Command {
    /// The first version that can read this command.
    package var wireVersion: Int {
        switch self {
        case .scale: 2
        case .locate: 3
        case .stage, .publish, .discard: 4
        case .enlarge, .select: 6
        case .bans(let change): change.sparesOthers ? 7 : 6
        case .deploy, .evacuation: 8
        case .endOverride: 9
        default: 1
        }
    }
}

extension BackendTable {
    /// The first version that can read a snapshot of this table. A snapshot with any other number is refused.
    package var wireVersion: Int {
        if !deploys.all.isEmpty || !evacuations.isEmpty { return SnapshotVersion.deploys }
        if bans.extraCount > 0 { return SnapshotVersion.banOwners }
        if !bans.isEmpty || capacity == .large || !selections.isEmpty { return SnapshotVersion.bans }
        if !documents.isEmpty { return SnapshotVersion.documents }
        return hasLocatedServers ? SnapshotVersion.locatedServers : scalings.isEmpty ? 1 : SnapshotVersion.scalings
    }

    /// Some server has its address from a DNS lookup.
    public var hasLocatedServers: Bool { records.contains { $0.origin == .name } }
}

extension RecoveredState {
    /// The table after all entries, including those that may not be committed.
    public var latestTable: BackendTable {
        var latest = snapshot.flatMap { BackendTable.decode($0.bytes) } ?? BackendTable()
        for entry in entries { _ = latest.apply(entry) }
        return latest
    }
}

extension Member {
    /// The version used for new log entries: the lowest that the voters have announced in their current runs. It is
    /// never lower than the table's version, because a member that can't read the table gains nothing from holding
    /// back.
    public var wireVersion: Int {
        let lowest = configuration.roster.voters.filter { $0 != me }.map {
            peers[$0.index].wireVersion ?? WireVersion.oldest
        }.min()
        return max(table.wireVersion, min(configuration.wireVersion, lowest ?? configuration.wireVersion))
    }

    /// The version that a member has announced since its last start; nil if it hasn't.
    public func wireVersion(of member: MemberID) -> Int? {
        member == me ? configuration.wireVersion : peers[member.index].wireVersion
    }

    mutating func learnWireVersion(of member: MemberID, boot: UInt64, _ version: Int) {
        guard member != me, peers.indices.contains(member.index), peers[member.index].boot == boot else { return }
        peers[member.index].wireVersion = version
    }

    /// The entries up to the first that the member can't read. That member falls behind, but still acknowledges
    /// heartbeats and runs health checks.
    func readable(_ entries: [Entry], by member: MemberID) -> [Entry] {
        guard let version = peers[member.index].wireVersion else { return entries }
        return Array(entries.prefix { $0.command.wireVersion <= version })
    }
}
