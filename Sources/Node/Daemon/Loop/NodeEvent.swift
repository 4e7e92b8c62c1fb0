// NodeEvent and NodeEffect: the inputs and outputs of components. Every component gets every event.

import Gossip
import NodeAdminAPI
import NodeCertificates
import NodeConfiguration
import NodeFence
import NodeRollout
import NodeScout
import NodeStatus
import NodeStorage
import NodeSupport
import Proxy

indirect enum NodeEvent {
    // MARK: From the loop

    /// The first event, before the node sends anything.
    case started
    /// The previous run has crashed, and started this one. It follows `started`.
    case recoveredFromCrash
    case secondElapsed
    /// Something may have changed, a deadline has passed, or a background task has a result.
    case tick
    /// A driver has input.
    case ready(InputSource)
    /// An effect of the core, except those of every heartbeat (`send`, `hold`).
    case core(Effect)
    /// The fence is about to get the first order to hold the VIP.
    case acquiringVIP
    /// The fence has added the VIP. There is no move if this node has seen no other owner since it last had the VIP.
    case vipAcquired(RoleHistory.Move?)
    case vipReleased
    /// The process ends after this turn.
    case stopped(NodeExit)
    case bulletin(Bulletin, from: MemberID, boot: UInt64)
    /// A member was heard at another address.
    case gossipMoved
    /// `NodeView.configuration` has changed.
    case configurationChanged(ConfigurationPart)
    /// A reloaded file is in the view, with the members and VIPs that follow from it.
    case fileAdopted
    case recorded(StatusEvent)
    /// An event that happened while this node was down or cut off, and is too old to be published.
    case recordedLate(StatusEvent)
    /// The results of the `collect…` effects.
    case factsCollected(Situation)
    case statusCollected(StatusReport, Situation)
    case metricsCollected(NodeRow)

    // MARK: From operators

    case request(AdminRequest, AdminTicket)
    case stopSignal, reloadSignal, reopenLogSignal

    // MARK: Commands from component to component

    case propose(Command, Proposer)
    /// Replaces what the scout checks, or resolves, for one requester.
    case check([ProbeTarget], MachineChecks, for: ScoutRequester)
    case resolve(Set<HostName>, for: ScoutRequester)
    /// Replaces one requester's watches. The results are in `NodeView.usage(of:)`.
    case watchServers([ServerWatch], for: ServerWatch.Requester)
    /// Raises `NodeView.selectionNumber`, so that the workers and the kernel acknowledge the latest server table.
    case syncDataPlane
    /// Reads the file again. The next `reloadFinished` is the result of a read that began after this event.
    case reloadFile
    /// Gives the data plane new settings. The result is `configurationChanged` or `installFailed`.
    case install(PreparedConfiguration, from: SettingsSource)
    /// - Parameter text: returns the configuration with this hash. It may block.
    case canary(CanaryDemand, text: @Sendable (String) throws -> [UInt8])
    /// The result is `documentWritten`.
    case writeDocument(DocumentChange, DocumentWriter)
    /// The result is `procedureFinished` with the same id.
    case startProcedure(UInt64, OperatorRequest)
    case procedure(UInt64, ProcedureEvent)
    case query(Query)
    /// Gives the store content from `triad publish`. The result is `piecesStored`.
    case storePieces(backend: String, [[UInt8]], AdminTicket)
    /// Hands over, drains, and executes the installed binary.
    case restart
    /// Ends all drains now, and resets their connections.
    case abortDrain
    /// Adds this node's records to a journal. Urgent ones go to the peers at once.
    case keep(Journal.Kind, [Journal.Record], isUrgent: Bool)
    /// Frees a large value off the control thread.
    case discard(any Sendable)

    // MARK: Results from component to component

    case decided(Proposer, Outcome)
    /// An operator's request to this node has become an entry of the cluster's log.
    case attributed(LogEvent, author: String)
    case documentWritten(DocumentChange, DocumentWriter, DocumentResult)
    case procedureFinished(UInt64, ChangeOutcome)
    case piecesStored(AdminTicket, refusal: String?)
    case answer(Query, PeerResult)
    /// This node's state after a query of a canary's coordinator.
    case canaryStepped(Query, CanaryState)
    /// Nobody has confirmed this revision, and this node has to undo it alone.
    case revisionExpired(Int)
    case fence(FenceAnswer)
    /// This node's own checks of these servers have a new result.
    case healthChanged([ProbeChange])
    case namesResolved
    /// These servers have new addresses, which a forced owner can't get into the log.
    case relocated([LocatedServer])
    /// How many of the datagrams that a member sent in about a second have arrived.
    case gossipCounted(from: MemberID, PathRound)
    /// - Parameter isRebuilt: servers may have been added or removed.
    case serversPublished(isRebuilt: Bool)
    /// - Parameter changes: nil unless a setting in use has changed.
    case reloadFinished(problem: String?, changes: String?)
    case installFailed(String)
    case candidatePrepared(session: UInt64, Result<Candidate, ChangeError>)
    case certificateFilesChanged
    /// The data plane uses address lists whose files have changed.
    case listsReread
    /// `NodeView.certificates` has changed.
    case agreedCertificatesChanged
    /// `NodeView.containers` has changed.
    case containersChanged
    /// The data plane serves other containers than before, or has refused them.
    case containersApplied(summary: String)
    case problemsFound(Findings)
    /// The load of each backend with `autoscale`, once a second.
    case loadsMeasured([String: Double])
    /// The reporter has encoded the last hour for other nodes.
    case hourExported([UInt8])
    /// The node has begun to stop or restart, which takes at most this long.
    case stopping(isRestart: Bool, within: Duration)
}

indirect enum NodeEffect {
    /// Steps the core.
    case feed(Event)
    /// Steps all components.
    case announce(NodeEvent)
    case send([UInt8], to: [MemberID])
    /// Adds an event to the status and the log.
    case record(EventKind, MarkedText, LogLevel, about: EventSubject? = nil)
    /// Writes a log line that isn't an event.
    case log(LogLevel, String)
    case respond(AdminTicket, StatusResponse)
    /// Changes `NodeView.configuration` before any other component runs.
    case reconfigure(ConfigurationUpdate)
    /// Lets all components add their part.
    case collectFacts, collectStatus(StatusReport), collectMetrics
    /// An output has changed in a turn that may have no `tick`.
    case needsTick
    case exit(NodeExit)
}

/// The raw values are the token kinds of the control thread's reactor.
enum InputSource: UInt8 {
    case signals = 1
    case gossip, storage, fence, workers, statusListener, statusConnection, scout, tasks, gateway, reporter, links,
        kernel

    var token: Token { Token(kind: rawValue, slot: 0) }
}

enum ConfigurationPart {
    /// A reload. The members and VIPs may still be the former ones; code that reads them waits for `fileAdopted`.
    case file
    case certificates, containers, members, vips
}

enum SettingsSource {
    case file(FileProposal)
    case certificates, containers

    var isFile: Bool { if case .file = self { true } else { false } }
}

enum ConfigurationUpdate {
    /// Replaces all but the members and VIPs, which the cluster agrees on.
    case settings(Configuration, from: SettingsSource)
    case members([Configuration.NodeEntry])
    case vips([Configuration.VIP])
}

/// The nodes and VIPs in this node's file, which may differ from the agreed ones.
struct FileProposal: Sendable {
    let nodes: [Configuration.NodeEntry]
    let vips: [Configuration.VIP]
    let wanted: [Roster.Node]

    init(_ file: Configuration) { (nodes, vips, wanted) = (file.nodes, file.vips, file.wantedNodes) }
}

/// The recipient of a proposal's outcome. Components get it as `decided`.
enum Proposer {
    case nobody, documents, overrides
    /// The leader's own steps have no ticket.
    case deploy(backend: String, AdminTicket?)
    /// An apply that removes stale state, with the entries that follow.
    case reset(procedure: UInt64, remaining: [Command])
    /// The component that is handling this request.
    case request(AdminTicket)
    /// An operator, with the response to a success.
    case client(AdminTicket, code: Int, text: String)

    var ticket: AdminTicket? {
        switch self {
        case .deploy(_, let ticket): ticket
        case .request(let ticket), .client(let ticket, _, _): ticket
        case .nobody, .documents, .overrides, .reset: nil
        }
    }
}

enum ScoutRequester: CaseIterable {
    case servers, leadership, examination, statusPorts, deploys, removedNodes, reload
}

enum NodeExit {
    case stop
    /// Executes the installed binary.
    case restart
    /// Executes the running binary, because the cluster has assigned another member id.
    case renumber
}
