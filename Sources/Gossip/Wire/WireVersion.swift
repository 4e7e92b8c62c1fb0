// WireVersion: the format version of messages, log entries and snapshots. It lets two releases coexist during a rolling
// upgrade. "Two versions at once" in DESIGN.md says how the format may change.
//
//   1   everything up to 0.1.0
//   2   the number of servers that a backend should have (Command.scale)
//   3   server addresses resolved from host names (Command.locate)
//   4   documents, such as certificates (Command.stage, .publish and .discard)
//   5   membership changes (Message.wanted), and lease terms in heartbeats (LeaseTerms)
//   6   a larger table (Command.enlarge), more than 16 VIPs, selected servers (Command.select), bans (Command.bans),
//       and leadership checks (Message.checkRequest)
//   7   several bans of one network (BanChange.sparesOthers), and Summary.Condition.lacksRevision
//   8   deploys (Command.deploy), and evacuated machines (Command.evacuation)
//   9   the end of an override (Command.endOverride); snapshots don't change

public enum WireVersion {
    /// The newest version that this code writes, once all members can read it.
    public static let current = 9
    /// The first version in which the file can end an override.
    public static let overrides = 9
    /// The newest version that a snapshot can have.
    public static let newestTable = 8
    /// The first version with deploys.
    public static let deploys = 8
    /// The first version with evacuated machines.
    public static let evacuations = 8
    /// The first version that serves containers. Older ones store their documents, but ignore them.
    public static let containers = 8
    /// The first version in which a network has one ban for each owner.
    public static let banOwners = 7
    /// The first version whose summaries tell that a member can't use the agreed revision.
    public static let revisionFitness = 7
    /// The first version with leadership checks.
    public static let checks = 6
    /// The first version with bans.
    public static let bans = 6
    /// The first version with `TableCapacity.large`.
    public static let largeTables = 6
    /// The first version with selected servers.
    public static let selections = 6
    /// The first version with membership changes.
    public static let members = 5
    /// The first version with documents.
    public static let documents = 4
    /// The version assumed for a node that hasn't announced one: that of the oldest release that may run beside this one.
    public static let assumed = 9
    /// This code reads all versions from here to `current`.
    public static let oldest = 1
}

extension Command {
    /// The first version that can read this command.
    package var wireVersion: Int {
        switch self {
        case .scale: 2
        case .locate: 3
        case .stage, .publish, .discard: WireVersion.documents
        case .enlarge: WireVersion.largeTables
        case .evacuation: WireVersion.evacuations
        case .endOverride: WireVersion.overrides
        case .select: WireVersion.selections
        case .deploy: WireVersion.deploys
        case .bans(let change): change.sparesOthers ? WireVersion.banOwners : WireVersion.bans
        default: 1
        }
    }
}

extension BackendTable {
    /// The first version that can read a snapshot of this table.
    package var wireVersion: Int {
        if !deploys.all.isEmpty { return WireVersion.deploys }
        if !evacuations.isEmpty { return WireVersion.evacuations }
        if bans.extraCount > 0 { return WireVersion.banOwners }
        if !bans.isEmpty { return WireVersion.bans }
        if capacity == .large { return WireVersion.largeTables }
        if !selections.isEmpty { return WireVersion.selections }
        if !documents.isEmpty { return 4 }
        return hasLocatedServers ? 3 : scalings.isEmpty ? 1 : 2
    }

    /// Some server has its address from a DNS lookup.
    public var hasLocatedServers: Bool { records.contains { $0.origin == .name } }
}

extension RecoveredState {
    /// The first version that can read this state. A snapshot begins with its version.
    public var wireVersion: Int {
        entries.reduce(Int(snapshot?.bytes.first ?? 1)) { max($0, $1.command.wireVersion) }
    }

    /// The table after all entries, including those that may not be committed.
    public var latestTable: BackendTable {
        var latest = snapshot.flatMap { BackendTable.decode($0.bytes) } ?? BackendTable()
        for entry in entries { _ = latest.apply(entry) }
        return latest
    }

    /// The stored features that a version can't read, each with the way to remove it.
    public func features(after version: Int) -> [String] {
        let table = latestTable
        let deployed = table.deploys.all.map(\.plan.backend).joined(separator: ", ")
        let shared = table.bans.sharedNetworks
        let names = shared.prefix(5).joined(separator: ", ") + (shared.count > 5 ? " and \(shared.count - 5) more" : "")
        let features: [(version: Int, isUsed: Bool, text: String)] = [
            (WireVersion.evacuations, !table.evacuations.isEmpty, "evacuated machines (`triad restore` each)"),
            (
                WireVersion.deploys, !deployed.isEmpty,
                "the deploys of \(deployed) (`triad deploy BACKEND --forget` keeps the servers)"
            ),
            (
                WireVersion.banOwners, !shared.isEmpty,
                "bans of several owners for \(names) (`triad unban` each, and ban it once)"
            ),
            (WireVersion.bans, !table.bans.isEmpty, "bans (lift them with `triad unban`)"),
            (WireVersion.selections, !table.selections.isEmpty, "selected servers (remove `balance: \"single\"`)"),
            (
                WireVersion.largeTables, table.capacity == .large,
                "a table beyond that version's limits (it can't shrink)"
            ),
            (WireVersion.documents, !table.documents.isEmpty, "shared certificates, revisions or the list of members"),
            (3, table.hasLocatedServers, "resolved host names (give the servers IP addresses)"),
            (2, !table.scalings.isEmpty, "autoscaling decisions (remove `autoscale`)"),
        ]
        return features.filter { $0.version > version && $0.isUsed }.map(\.text)
    }
}

extension Member {
    /// The version used for new log entries: the lowest that the voters have announced in their current runs. It is
    /// never lower than the table's version, because a member that can't read the table gains nothing from holding
    /// back.
    public var wireVersion: Int {
        let lowest = configuration.roster.voters.filter { $0 != me }.map {
            peers[$0.index].wireVersion ?? configuration.assumedWireVersion
        }.min()
        return max(table.wireVersion, min(configuration.wireVersion, lowest ?? configuration.wireVersion))
    }

    /// The version that a member has announced since its last start; nil if it hasn't.
    public func wireVersion(of member: MemberID) -> Int? {
        member == me ? configuration.wireVersion : peers[member.index].wireVersion
    }

    mutating func learnWireVersion(of member: MemberID, boot: UInt64, _ version: Int) {
        guard member != me, peers.indices.contains(member.index), peers[member.index].boot == boot else { return }
        peers[member.index].wireVersion = max(WireVersion.oldest, version)
    }

    /// The entries up to the first that the member can't read. That member falls behind, but still acknowledges
    /// heartbeats and runs health checks.
    func readable(_ entries: [Entry], by member: MemberID) -> [Entry] {
        guard let version = peers[member.index].wireVersion else { return entries }
        return Array(entries.prefix { $0.command.wireVersion <= version })
    }
}
