// Runtime+Start: from a checked configuration to a running node, or the reason why not.
//
// The order: what needs no undoing first (checks of the machine), then whatever another process might hold (data
// directory, ports), then threads. The control thread raises its own priority last, so that no thread inherits it.

import CLinux
import Glibc
import Gossip
import NodeAdminServer
import NodeCertificates
import NodeConfiguration
import NodeFence
import NodeRollout
import NodeStorage
import NodeSupport
import Proxy

/// The components from which a node's runtime is built.
struct RuntimeParts: ~Copyable {
    let configuration: Configuration
    /// The nodes as listed in the file.
    let fileNodes: [Configuration.NodeEntry]
    let me: MemberID
    let boot: UInt64
    let now: Instant
    let core: Member
    let gossip: GossipSocket
    let storage: Storage
    let status: StatusServer
    let dataPlane: DataPlane
    let signals: Int32
    let loader: ConfigurationLoader
    let certificateWatch: CertificateWatch
    let certificates: CertificateStore
    let changes: Changes
    let reporter: Reporter
    let log: EventLog
    let reactor: Reactor
}

extension Runtime {
    /// - Parameter former: the previous run of this process, if it crashed.
    /// - Throws: everything that keeps this node from starting, with remedies.
    static func start(
        _ configuration: Configuration, node: String, after former: PreviousRun?
    ) throws(RuntimeProblem) -> Runtime {
        let place: Int
        do {
            place = try configuration.requireIndex(of: node)
        } catch {
            throw RuntimeProblem(description: error.description)
        }
        var configuration = configuration
        if configuration.nodes[place].votesOnly, !configuration.vips.isEmpty { configuration.witness = node }
        let problems = FencePreflight.check(
            vips: configuration.fenceAddresses(on: MemberID(place)), gate: configuration.gateUse)
        for problem in problems where !problem.isFatal { Console.error("warning: \(problem.text)") }
        let fatal = problems.filter(\.isFatal).map(\.text)
        if !fatal.isEmpty { throw RuntimeProblem(description: fatal.joined(separator: "\n")) }
        do {
            return try assemble(configuration, node: node, after: former, now: Instant.now)
        } catch let problem as RuntimeProblem {
            throw problem
        } catch {
            throw RuntimeProblem(description: "\(error)")
        }
    }

    private static func assemble(
        _ file: Configuration, node: String, after former: PreviousRun?, now: Instant
    ) throws -> Runtime {
        var configuration = file
        if configuration.hasPrivateKeys { System.forbidCoreDumps() }
        let signals = try SignalDescriptor.open([SIGTERM, SIGINT, SIGHUP, SIGUSR1])
        let reactor = try Reactor()
        try reactor.registerForReading(signals, Token(kind: ControlToken.signals, slot: 0))
        let loader = try ConfigurationLoader()
        try reactor.registerForReading(loader.descriptor, Token(kind: ControlToken.loader, slot: 0))
        let certificateWatch = try CertificateWatch(configuration.source.files)
        try reactor.registerForReading(certificateWatch.descriptor, Token(kind: ControlToken.certificates, slot: 0))
        let certificates = try CertificateStore(challenges: Configuration.challenges)
        try reactor.registerForReading(certificates.descriptor, Token(kind: ControlToken.agreed, slot: 0))
        try reactor.registerForReading(certificates.desk.descriptor, Token(kind: ControlToken.documents, slot: 0))
        let reporter = try Reporter()
        try reactor.registerForReading(reporter.descriptor, Token(kind: ControlToken.reporter, slot: 0))

        let storage = try Storage(directory: configuration.data, identity: "\(configuration.cluster)/\(node)")
        try reactor.registerForReading(storage.eventDescriptor, Token(kind: ControlToken.storage, slot: 0))

        try storage.recovered.requireReadableSnapshot(in: configuration.data)
        loader.keyring.remember(configuration.gossip.keys, in: configuration.data)

        let (roster, me) = seat(node, file, storage.recovered)
        configuration.nodes = file.nodes.seated(roster)
        let gossip = try openGossip(file, roster, me: me, boot: storage.boot, reactor: reactor)

        var status = StatusServer(
            listenerKind: ControlToken.statusListener, connectionKind: ControlToken.statusConnection,
            access: configuration.statusAccess)
        status.tls = configuration.statusTLS
        let own = configuration.nodes[me.index].statusAddresses(host: configuration.status.address)
        if let problem = status.listeners.listen(at: own, reactor: reactor).first { throw problem }

        let workers = configuration.workers ?? max(1, sysconf(Int32(_SC_NPROCESSORS_ONLN)))
        let dataPlane = try DataPlane(configuration.ownProxySettings(workers: workers))
        try reactor.registerForReading(dataPlane.suspicionDescriptor, Token(kind: ControlToken.suspicions, slot: 0))

        let changes = try Changes(certificates.desk, dataPlane, configuration)
        try reactor.registerForReading(changes.descriptor, Token(kind: ControlToken.changes, slot: 0))

        former?.endFence()
        try dataPlane.start()
        try reporter.start(nodeCount: Limits.seatsMax, dataPlane: dataPlane)
        _ = clinux_raise_priority()

        let core = Member(
            configuration.clusterConfiguration(roster, me: me, wanted: file.wantedNodes), recovered: storage.recovered,
            boot: storage.boot, seed: storage.boot ^ UInt64(me.index) << 56, now: now, kept: former?.promises)
        var log = EventLog(node: node, configuration.log)
        for note in storage.notes { log.log(.warning, note) }
        if let text = Shortages.clientLimit(configured: configuration.limits.connectionsMax, dataPlane) {
            log.log(.warning, text)
        }
        return Runtime(
            parts: RuntimeParts(
                configuration: configuration, fileNodes: file.nodes, me: me, boot: storage.boot, now: now, core: core,
                gossip: gossip, storage: storage, status: status, dataPlane: dataPlane, signals: signals,
                loader: loader, certificateWatch: certificateWatch, certificates: certificates,
                changes: changes, reporter: reporter, log: log, reactor: reactor))
    }

    /// The members as far as this node knows them, and its own member id.
    private static func seat(
        _ node: String, _ file: Configuration, _ recovered: RecoveredState
    ) -> (Roster, MemberID) {
        var recovered = recovered
        recovered.lastRoster = MembersFile.read(in: file.data)
        let (roster, me) = Roster.atStart(recovered, of: node, wanted: file.wantedNodes, timing: file.timing)
        // A full disk must not prevent the start. Without the members file, the configuration file defines the members.
        if recovered.roster != nil {
            MembersFile.remove(in: file.data)
        } else if recovered.lastRoster != roster {
            try? MembersFile.write(roster, in: file.data)
        }
        return (roster, me)
    }

    /// Fails only if the file's address can't be bound. A failure at the agreed address becomes a problem
    /// (`AddressFact`).
    private static func openGossip(
        _ file: Configuration, _ roster: Roster, me: MemberID, boot: UInt64, reactor: borrowing Reactor
    ) throws(RuntimeProblem) -> GossipSocket {
        let named = file.nodes.gossipAddresses(roster)
        var envelope = Envelope(
            clusterTag: file.clusterTag(roster), me: me, memberCount: named.count, boot: boot, keys: file.gossip.keys)
        envelope.name(file.naming(roster))
        var gossip = GossipSocket(named, envelope: envelope)
        for (address, error) in gossip.listen(reactor: reactor) where address == named[me.index].file {
            throw RuntimeProblem(description: OwnPorts.gossipProblem(error, at: address))
        }
        return gossip
    }
}

extension Configuration {
    /// Whether this process holds sites' private keys in memory.
    var hasPrivateKeys: Bool {
        !agreedCertificates.isEmpty || !certificates.isEmpty || !orderedSites.isEmpty
            || frontends.contains { $0.settings.tls != nil }
    }

    func clusterTag(_ roster: Roster) -> UInt64 {
        Gossip.clusterTag(
            name: cluster, members: roster.members.map(roster.name), lease: gossip.lease,
            electionTimeoutMin: gossip.electionTimeoutMin)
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
            sections: sectionDigests, leadership: leadershipRules, servers: serverIDs)
    }

    /// The core's configuration for a node without stored state.
    func clusterConfiguration(me: MemberID) -> ClusterConfiguration {
        let (roster, seat) = Roster.atStart(
            RecoveredState(), of: nodes[me.index].id, wanted: wantedNodes, timing: timing)
        return clusterConfiguration(roster, me: seat, wanted: wantedNodes)
    }

    var leadershipRules: LeadershipRules {
        LeadershipRules(
            fitnessHold: leadership.fitnessHold, preemptHold: leadership.preemptHold, priorities: nodes.map(\.priority),
            // Unused member ids must not count when the core asks whether all nodes only vote.
            votesOnly: nodes.map { $0.votesOnly || $0.id.isEmpty })
    }
}
