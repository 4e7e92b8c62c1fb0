// NodeStart: a node's initial state, from its file and its data directory.

import Gossip
import NodeCertificates
import NodeConfiguration
import NodeContainers
import NodeRollout
import NodeStorage
import Proxy

/// Why a node can't start, with the remedy.
struct StartError: Error, CustomStringConvertible {
    var description: String
}

struct NodeStart {
    /// The settings to start with, with the nodes indexed by member id.
    private(set) var configuration: Configuration
    let file: FileProposal
    let me: MemberID
    let now: Instant
    let core: Member
    let gossip: GossipSocket
    let keyring = Keyring()
    let inventory: Inventory
    /// Why the node starts with its last good configuration instead of the file.
    var fileError: String?
    let editedFile: EditedFile?

    /// - Parameter promises: those of a previous run that crashed.
    /// - Throws: if the file's gossip address can't be bound. A failure at the agreed address becomes a problem.
    init(
        _ file: Configuration, node: String, _ storage: any StorageDriver, _ ports: any DatagramPorts,
        _ clock: any NodeClock, promises: Promises? = nil
    ) throws(StartError) {
        keyring.remember(file.gossip.keys, in: file.data)
        var recovered = storage.recovered
        recovered.lastRoster = MembersFile.read(in: file.data)
        let (roster, me) = Roster.atStart(recovered, of: node, wanted: file.wantedNodes, timing: file.timing)
        // A full disk must not prevent the start. Without the members file, the configuration file defines the members.
        if recovered.roster != nil {
            MembersFile.remove(in: file.data)
        } else if recovered.lastRoster != roster {
            try? MembersFile.write(roster, in: file.data)
        }
        configuration = file
        self.file = FileProposal(file)
        self.me = me
        now = clock.now
        let table = recovered.latestTable
        let keys = keyring.documentKeys(file.gossip.keys)
        editedFile = EditedFile(file, node: node, table, keys: keys)
        if case .deferred(_, let interim, _) = editedFile { configuration = interim }
        configuration.nodes = file.nodes.seated(roster)
        // The first clients must not get 404 for the sites of containers.
        inventory = Inventory(table.documents.published, Vault(gossipKeys: keys))
        configuration.discover(from: inventory)
        core = Member(
            configuration.clusterConfiguration(roster, me: me, wanted: file.wantedNodes), recovered: storage.recovered,
            boot: storage.boot, seed: storage.boot ^ UInt64(me.index) << 56, now: now, kept: promises)

        let named = file.nodes.gossipAddresses(roster)
        let envelope = Envelope(
            file.naming(roster), me: me, memberCount: named.count, boot: storage.boot, keys: file.gossip.keys)
        gossip = GossipSocket(named, envelope: envelope, ports, clock)
        for (address, error) in gossip.listen() where address == named[me.index].file {
            throw StartError(description: OwnPorts.gossipProblem(error, at: address))
        }
    }
}

extension Configuration {
    /// Whether this process holds sites' private keys in memory.
    var hasPrivateKeys: Bool {
        !agreedCertificates.isEmpty || !certificates.isEmpty || !orderedSites.isEmpty
            || frontends.contains { $0.settings.tls != nil }
    }

    var timing: Timing {
        Timing(
            heartbeat: gossip.heartbeat, lease: gossip.lease, electionTimeoutMin: gossip.electionTimeoutMin,
            electionTimeoutMax: gossip.electionTimeoutMax)
    }

    /// The settings that the consensus core needs.
    func clusterConfiguration(_ roster: Roster, me: MemberID, wanted: [Roster.Node]) -> ClusterConfiguration {
        ClusterConfiguration(
            roster: roster, me: me, wanted: wanted, timing: timing,
            fencing: Gossip.Fencing(rawValue: fencing.rawValue) ?? .auto, hasVIP: !vips.isEmpty,
            digest: UInt64(digest, radix: 16) ?? 0,
            sections: sectionDigests, leadership: leadershipRules(for: usedBackends), servers: serverIDs)
    }

    /// The core's configuration for a node without stored state.
    func clusterConfiguration(me: MemberID) -> ClusterConfiguration {
        let (roster, seat) = Roster.atStart(
            RecoveredState(), of: nodes[me.index].id, wanted: wantedNodes, timing: timing)
        return clusterConfiguration(roster, me: seat, wanted: wantedNodes)
    }

    func leadershipRules(for usedBackends: [UsedBackend]) -> LeadershipRules {
        LeadershipRules(
            fitnessHold: leadership.fitnessHold, preemptHold: leadership.preemptHold, priorities: nodes.map(\.priority),
            // Unused member ids must not count when the core asks whether all nodes only vote.
            votesOnly: nodes.map { $0.votesOnly || $0.id.isEmpty }, usedBackends: usedBackends)
    }

    var usedBackends: [UsedBackend] {
        backendsInUse.filter { backends.indices.contains($0) && !backends[$0].servesFiles }
            .map { UsedBackend(backends[$0].name, backends[$0].probe) }
    }
}

extension UsedBackend {
    /// Derives the skews from the schedule of `CheckState`.
    init(_ name: String, _ check: ProbeSettings) {
        let attempt = min(check.timeout, max(check.interval, .seconds(1)))
        // An outage that only one node notices ends within an interval. That node's next check follows within another
        // one, and the rest of its `rise` checks come four times as fast.
        let regular = check.interval * 2 + check.interval / 4 * (check.rise - 1) + attempt
        // How often the core repeats its request.
        let pace = Duration.milliseconds(300)
        let requested = max(max(attempt, pace) * check.fall, attempt + pace * check.rise) + pace
        // A server that loses everybody's packets for a moment fails some nodes' checks by chance. A site that is checked
        // rarely has time for more rounds.
        let patient = max(requested, min(check.interval / 2, requested * 3))
        self.init(name: name, checkSkew: regular, recheckSkew: min(regular, patient))
    }
}
