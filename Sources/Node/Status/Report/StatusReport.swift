// StatusReport: a snapshot of everything one node reports about itself and the cluster, as plain values.
//
// The control thread starts a report on demand, and the reporter completes it (ReportDraft). `/status`, `/metrics`,
// `/ready`, the page and the commands display it. Nothing here reads a clock or a socket.

package import NodeCertificates
package import NodeConfiguration
import NodeSupport
package import Proxy

/// One node's view. JSON through `json()`.
package struct StatusReport: Sendable, Equatable {
    package var node: String
    package var cluster: String
    package var version: String
    package var uptimeSeconds: Double
    /// `leader`, `follower`, `candidate`, …
    package var role: String
    package var term: UInt64
    /// nil while none is known.
    package var leader: String?
    /// Whether this node can reach a majority.
    package var quorum: Bool
    package var vips: [VIP] = []
    /// 0 for a node that holds no lease.
    package var leaseRemainingMs: Int = 0
    /// The minimum remaining lease time in the last second; 0 without a lease.
    package var leaseLowMs: Int {
        nodes.first { $0.id == node }?.sample.map { Int(clamping: $0.metrics[.leaseLowMs]) } ?? 0
    }
    /// The whole lease, as configured.
    package var leaseMs: Int = 0
    /// How long the leader has been in office, as far as this node knows; nil without a leader.
    package var leaderSinceSeconds: Double?
    package var state: State
    /// Every node of the configuration, this one too, by id.
    package var nodes: [Peer] = []
    package var backends: [Backend] = []
    /// Oldest first.
    package var events: [StatusEvent] = []
    /// A count for every event kind, since this process started.
    package var eventCounts: [EventCount] = []
    /// Log lines dropped because stderr was full.
    package var logLinesDropped: UInt64 = 0

    // `writeExtras` writes the following fields.

    /// The fencing mode in effect: `gate`, `wait` or `trust`; nil without a VIP.
    package var fencing: String?
    /// This node owns the VIP without a quorum.
    package var forced = false
    /// nil without kernel frontends.
    package var conntrack: Conntrack?
    /// The current problems, the most severe first.
    package var problems: [Problem] = []
    /// Why no server of some backend responds; nil if every backend in use has a server that does.
    package var unserved: String?
    /// Health checks, DNS lookups and certificate orders quarantined after crashes: `check api/api_1`.
    package var quarantined: [String] = []
    /// nil without the `docker` section.
    package var containers: [ContainerStatus]?
    package var elections = Elections()
    package var gossip = Gossip()
    package var traffic = Traffic()
    package var storage = Storage()
    package var commands = EventCommandMetrics()
    package var process = ProcessMetrics()
    /// The longest iterations of the control loop in the last one to two minutes.
    package var control = TurnMeter.Turn()
    package var statusPort = StatusPort()
    /// Traffic totals over all nodes.
    package var work = ClusterWork()
    /// The events received from the other nodes, oldest first.
    package var eventsElsewhere: [StatusEvent] = []
    /// For each cause, the latest request, response or connection that this node refused or lacked resources for.
    /// Newest first.
    package var refusals: [StatusEvent] = []
    /// The certificates that can be presented to clients.
    package var certificates: [TLSCertificate] = []
    /// The fingerprints of those that may expire, because no client will need them (`RetiredCertificates`).
    package var unusedCertificates: Set<String> = []
    /// The certificates that the cluster is configured to order.
    package var orders: [SitePlan] = []
    /// The path of this node's configuration file, and the cluster revision that it matches; 0: none.
    package var configurationFile = ""
    package var revision = 0
    /// The last changes of the cluster's configuration, the newest last.
    package var revisions: [Revision] = []
    package var change: Change?
    package var denials = Denials()
    package var evacuations: [EvacuatedMachine] = []
    package var sites: [Site] = []

    /// `/status` has only the last move, and `/timeline` all rows.
    package var timeline = Timeline()
    package var lastMove: Timeline.Row?
    /// Why the timeline may be incomplete.
    package var timelineProblems: [String] = []

    /// Only the page shows it.
    package var hour = Hour()

    package init(
        node: String, cluster: String, version: String, uptimeSeconds: Double, role: String, term: UInt64,
        leader: String? = nil, quorum: Bool, state: State
    ) {
        self.node = node
        self.cluster = cluster
        self.version = version
        self.uptimeSeconds = uptimeSeconds
        self.role = role
        self.term = term
        self.leader = leader
        self.quorum = quorum
        self.state = state
    }

    package struct VIP: Sendable, Equatable {
        /// With its prefix: `10.0.0.100/32`.
        package var address: String
        package var interface: String
        /// The node that owns it as far as this one knows.
        package var owner: String?
        /// The node that was last known to own it.
        var lastOwner: String?
        /// The address is on this node's interface now.
        package var heldHere: Bool
        /// How long the owner has held the VIP, as far as this node knows; nil without an owner.
        var sinceSeconds: Double?
        /// Where a cloud platform routes the VIP; nil without a platform, or if this node doesn't hold the VIP.
        package var platform: Platform?

        package init(
            address: String, interface: String, owner: String? = nil, lastOwner: String? = nil, heldHere: Bool,
            sinceSeconds: Double? = nil, platform: Platform? = nil
        ) {
            self.address = address
            self.interface = interface
            self.owner = owner
            self.lastOwner = lastOwner
            (self.heldHere, self.sinceSeconds, self.platform) = (heldHere, sinceSeconds, platform)
        }
    }

    package struct State: Sendable, Equatable {
        package var index: UInt64
        package var digest: String
        package var configDigest: String
        /// The wire version of new log entries: the highest that all nodes are known to read.
        package var wireVersion: Int

        package init(index: UInt64, digest: String, configDigest: String, wireVersion: Int = 0) {
            (self.index, self.digest, self.configDigest) = (index, digest, configDigest)
            self.wireVersion = wireVersion
        }
    }

    package struct Peer: Sendable, Equatable {
        /// The reasons why a node can be unfit to lead: a VIP's interface has no link, the node can't serve clients for
        /// another reason, it can't reach the gateway or most servers, it fails a leadership check, lacks the kernel's
        /// flows, misses a backend, or loses packets.
        static let faults = [
            "link", "clients", "gateway", "servers", "checks", "flows", "backends", "loss", "route", "names",
            "resources", "releases",
        ]

        package var id: String
        /// The URL of the node's status page.
        package var url: String?
        package var alive: Bool
        /// 0 for this node itself; nil: never since the start.
        package var lastHeardMs: Int?
        package var rttMs: Double?
        /// `unknown` until the node has been reachable.
        package var role: String
        package var index: UInt64
        package var configDigest: String
        /// The sections in which its configuration differs from this node's.
        package var configDiffers: [String]
        /// The node still serves connections of a VIP that it has handed over.
        package var draining: Bool
        /// Whether the node has the gate (nftables rules that expire with the lease); nil if unknown or without a VIP.
        package var gate: Bool?
        /// The entries of `faults` that apply to the node.
        package var unfit: [String]
        /// The node's latest metrics; nil if none have arrived.
        package var sample: PeerSample?
        /// The packet loss of the node's gossip to this node, 0 to 1; nil: not known yet.
        package var loss: Double?
        /// The node has a different state than this node at the same log index.
        package var disagrees: Bool
        /// The version of the node's binary; nil if not received yet, or if that version doesn't send it.
        package var version: String?
        /// The node's wire version; nil if not received since the node started.
        package var wireVersion: Int?
        /// The node never owns the VIP.
        package var votesOnly = false
        package var isEvacuated = false
        /// The node gets no gossip from any other node, so it can't take over.
        package var isIsolated = false
        /// The client connections that the node serves at the VIPs; nil if unknown.
        package var vipConnections: Int?
        /// nil without kernel frontends, or if unknown.
        package var kernelFlows: KernelFlows?
        /// The results of the node's leadership checks.
        package var checks: [CheckReport] = []

        package init(
            id: String, url: String? = nil, alive: Bool, lastHeardMs: Int? = nil, rttMs: Double? = nil, role: String,
            index: UInt64, configDigest: String, configDiffers: [String] = [], draining: Bool = false,
            gate: Bool? = nil, unfit: [String] = [], sample: PeerSample? = nil, loss: Double? = nil,
            disagrees: Bool = false, version: String? = nil, wireVersion: Int? = nil
        ) {
            self.id = id
            self.url = url
            self.alive = alive
            self.lastHeardMs = lastHeardMs
            self.rttMs = rttMs
            (self.role, self.index, self.configDigest) = (role, index, configDigest)
            self.configDiffers = configDiffers
            self.draining = draining
            self.gate = gate
            self.unfit = unfit
            self.sample = sample
            self.loss = loss
            self.disagrees = disagrees
            self.version = version
            self.wireVersion = wireVersion
        }
    }

    package struct Backend: Sendable, Equatable {
        package var name: String
        package var balance: String
        /// The name of the cookie for sticky sessions.
        package var stickCookie: String?
        package var servers: [Server]
        /// The backend serves a published site, and has no servers.
        package var servesFiles = false
        /// With `servesFiles`: the backend has an outage, or no release on this node.
        package var isSiteDown = false
        /// This node's queue of requests that wait for a server below `maxConnections`.
        var queue = BackendMetrics()
        /// The requests that found no server, on all nodes together: in the last ten to twenty seconds, and the last minute.
        var unservedLately: UInt64 = 0
        var unservedInMinute: UInt64 = 0
        /// What clients got, on all nodes together.
        package var clients = OutcomeSummary()
        /// Panic mode: so few servers are up that health is ignored, and all ready servers get requests.
        package var panic: Bool
        /// How long a server takes to reach its full weight after coming up; nil: no slow start.
        package var slowStartMs: Int?
        /// nil: outlier detection is off.
        package var outlier: Outlier?
        package var isAdaptive = false
        /// All servers fail their health checks, but serve requests.
        package var failsOpen = false
        /// nil: autoscaling is off.
        package var autoscale: Autoscale?
        /// The host names whose requests go here.
        package var hosts: [String] = []
        /// nil unless the backend uses one server at a time.
        var selected: Selection?
        package var deploy: DeployStatus?

        package init(
            name: String, balance: String = "roundrobin", stickCookie: String? = nil, servers: [Server],
            panic: Bool = false, slowStartMs: Int? = nil, outlier: Outlier? = nil, autoscale: Autoscale? = nil
        ) {
            self.name = name
            self.balance = balance
            self.stickCookie = stickCookie
            self.servers = servers
            self.panic = panic
            self.slowStartMs = slowStartMs
            self.outlier = outlier
            self.autoscale = autoscale
        }
    }

    package struct Server: Sendable, Equatable {
        package var id: String
        package var address: String
        /// The agreed health: `up`, `down`, `drain`, `unknown`.
        package var health: String
        /// `ready`, `drain`, `maint`.
        package var admin: String
        package var weight: Int
        /// Gets requests only while no other server of its backend is usable.
        package var isBackup = false
        /// The limit on sessions from each node; 0: unlimited.
        package var maxConnections: Int = 0
        package var reason: String
        /// The time since the agreed health last changed.
        package var sinceSeconds: Double
        /// Each node's own view, by node id.
        package var views: [View]
        /// This node's traffic to the server.
        package var metrics = ServerMetrics()
        /// nil unless a slow start is in progress.
        package var slowStart: SlowStart?
        /// The nodes that have ejected the server for consecutive errors; nil without outlier detection.
        package var setAsideBy: [String]?
        /// The duration of this node's last health check; nil before the first.
        var checkSeconds: Double?
        /// All nodes' traffic to the server.
        package var work = ServerWork()
        /// The server responds much more slowly than the others in its backend.
        package var isSlow = false
        /// Why the server gets no requests by design; nil if it does, or has failed.
        package var idle: Idleness?
        /// The server's machine is evacuated, so it gets no requests whatever `admin` says.
        package var isEvacuated = false
        /// Why adaptive balancing avoids the server; nil if no node does.
        package var avoidance: Avoidance?
        /// `file`, `added`, `deploy`, `discovery`, `docker`; nil in the status of an earlier version.
        package var origin: String?
    }

    package struct View: Sendable, Equatable {
        package var node: String
        package var health: String
    }

    /// Counters since this process started.
    package struct Elections: Sendable, Equatable {
        /// Elections that this node started.
        package var campaigns: UInt64
        /// Times this node became leader.
        package var won: UInt64
        package var leaderChanges: UInt64
        package var leaseLapses: UInt64
        package var handovers: UInt64
        package var vipAcquisitions: UInt64
        package var vipLosses: UInt64
        package var fenceFailures: UInt64

        package init(
            campaigns: UInt64 = 0, won: UInt64 = 0, leaderChanges: UInt64 = 0, leaseLapses: UInt64 = 0,
            handovers: UInt64 = 0, vipAcquisitions: UInt64 = 0, vipLosses: UInt64 = 0, fenceFailures: UInt64 = 0
        ) {
            (self.campaigns, self.won, self.leaderChanges) = (campaigns, won, leaderChanges)
            (self.leaseLapses, self.handovers, self.vipAcquisitions) = (leaseLapses, handovers, vipAcquisitions)
            (self.vipLosses, self.fenceFailures) = (vipLosses, fenceFailures)
        }
    }

    package struct Gossip: Sendable, Equatable {
        package var datagramsSent: UInt64
        package var bytesSent: UInt64
        package var datagramsReceived: UInt64
        package var bytesReceived: UInt64
        package var sendErrors: UInt64
        /// Datagrams refused, by reason.
        package var drops: [Drop]

        package init(
            datagramsSent: UInt64 = 0, bytesSent: UInt64 = 0, datagramsReceived: UInt64 = 0, bytesReceived: UInt64 = 0,
            sendErrors: UInt64 = 0, drops: [Drop] = []
        ) {
            (self.datagramsSent, self.bytesSent) = (datagramsSent, bytesSent)
            (self.datagramsReceived, self.bytesReceived) = (datagramsReceived, bytesReceived)
            (self.sendErrors, self.drops) = (sendErrors, drops)
        }
    }

    package struct Drop: Sendable, Equatable {
        var reason: String
        var count: UInt64

        package init(reason: String, count: UInt64) { (self.reason, self.count) = (reason, count) }
    }

    /// The metrics of this node's data plane.
    package struct Traffic: Sendable, Equatable {
        package var totals = Tally<WorkerMetric>()
        var accessLog = AccessLogMetrics()
        package var frontends: [Frontend] = []
        var causes = Tally<ErrorCause>()
    }

    package struct Frontend: Sendable, Equatable {
        package var name: String
        package var address: String
        /// The default backend; nil if unmatched requests are redirected or answered by Triad itself.
        package var backend: String?
        /// `http`, `tcp` or `udp`.
        var mode = "http"
        var isForwardedByKernel = false
        /// The rules, which are evaluated before the routes.
        package var rules: [Rule] = []
        package var routes: [Route] = []
        /// The action for requests that match no rule or route.
        package var rest = Rule(asked: "anything", outcome: "")
        /// The names that the frontend's certificates cover; nil without TLS.
        package var certifiedNames: [String]?
        /// The limit on client connections at this node; 0: unlimited.
        package var maxConnections = 0
        package var metrics = Tally<FrontendMetric>()
    }

    /// Requests of a frontend that go to another backend.
    package struct Route: Sendable, Equatable {
        package var host: String?
        package var path: String?
        package var backend: String
    }

    /// The status port's counters since this process started.
    package struct StatusPort: Sendable, Equatable {
        /// Wrong admin tokens and passwords.
        var denied: UInt64
        /// Connections rejected because all slots were taken.
        var turnedAway: UInt64

        package init(denied: UInt64 = 0, turnedAway: UInt64 = 0) {
            (self.denied, self.turnedAway) = (denied, turnedAway)
        }
    }

    package struct Storage: Sendable, Equatable {
        package var writes: UInt64
        package var failures: UInt64
        /// The duration of the last write.
        package var syncSeconds: Double?

        package init(writes: UInt64 = 0, failures: UInt64 = 0, syncSeconds: Double? = nil) {
            (self.writes, self.failures, self.syncSeconds) = (writes, failures, syncSeconds)
        }
    }
}

extension StatusReport {
    /// nil when this node can serve; else why it can't.
    package var unready: String? {
        let isCutOff = nodes.contains { $0.id == node && $0.unfit.contains("link") }
        let unreachable = isCutOff ? "clients can't reach node \(node): a VIP's interface has no link" : nil
        return Self.unready(
            quorum: quorum || nodes.count == 2 && problems.contains { $0.id.kind == .servesAlone },
            unreachable: unreachable,
            lacksServers: !isVIPOnly && backends.allSatisfy { $0.servers.isEmpty && !$0.servesFiles },
            outage: unserved)
    }

    /// The cluster balances nothing, and only floats VIPs for other services.
    package var isVIPOnly: Bool { backends.isEmpty && !vips.isEmpty && containers == nil }

    /// Every backend serves a published site.
    package var servesOnlyFiles: Bool { !backends.isEmpty && backends.allSatisfy(\.servesFiles) }

    /// The most severe problem; nil if there are only notices.
    package var worst: Problem? { problems.first { $0.level != .notice } }

    /// A lost quorum isn't always a problem: the other machine of a pair may be off for maintenance.
    package var isWell: Bool { worst == nil && quorum }

    /// This node owns the VIP without a quorum, and no operator has forced it.
    package var servesAlone: Bool { forced && problems.contains { $0.id.kind == .servesAlone } }

    /// The peer is this node, which serves clients although it may be isolated.
    package func ownsWithoutQuorum(_ peer: Peer) -> Bool { forced && peer.id == node }

    /// The cluster can commit an operator's change.
    package var canChange: Bool { quorum && leader != nil && !forced }

    /// The messages of the problems at this level.
    package func problems(_ level: Problem.Level) -> [String] { problems.filter { $0.level == level }.map(\.text) }

    /// - Parameters:
    ///   - unreachable: why clients can't reach this node, if they can't.
    ///   - outage: why clients get errors, if they do.
    package static func unready(quorum: Bool, unreachable: String?, lacksServers: Bool, outage: String?) -> String? {
        if !quorum { return WireText.noQuorum }
        if let unreachable { return unreachable }
        return lacksServers ? WireText.noServers : outage
    }
}

/// The outcomes of the `notify` command since this process started.
package struct EventCommandMetrics: Sendable, Equatable {
    package var done: UInt64
    /// Exited with a nonzero status, or could not be started.
    package var failed: UInt64
    /// Killed at the timeout.
    package var killed: UInt64
    /// Events for which there was no room in the queue.
    package var dropped: UInt64

    package init(done: UInt64 = 0, failed: UInt64 = 0, killed: UInt64 = 0, dropped: UInt64 = 0) {
        self.done = done
        self.failed = failed
        self.killed = killed
        self.dropped = dropped
    }
}

extension StatusReport.Server {
    /// The nodes disagree about the server's health.
    package var isSeenDifferently: Bool { Set(views.map(\.health)).subtracting(["unknown"]).count > 1 }
}
