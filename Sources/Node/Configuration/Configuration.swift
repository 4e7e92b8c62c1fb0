// Configuration: the parsed and validated configuration file, with all defaults filled in.
//
// Outside tests, only Reader/Reader.swift should create one. It is a plain value that any thread may use. Secrets
// (keys, token, password) are part of the value, but never of `digest` or of a description.

package import NodeSupport
package import Proxy

package struct Configuration: Sendable, Equatable {
    /// The file's path, for messages.
    package var file = ""
    package var cluster = ""
    /// Sorted by id, so that a node's index here is its `MemberID`. Their number is a `Limits.isClusterSize`.
    package var nodes: [NodeEntry] = []
    var vip = VIPSection()
    package var gossip = GossipSection()
    package var status = StatusSection()
    /// Absolute path of the directory that holds this node's term, vote, log and snapshot.
    package var data = Self.dataDirectory
    package static let dataDirectory = "/var/lib/triad"
    /// The top-level certificates, used by frontends with `tls`.
    package var certificates: [TLSCertificate] = []
    /// The certificates that the cluster orders through ACME.
    package var orderedSites: [OrderedSite] = []
    package var acme = ACMESection()
    /// The certificates in the replicated state, as opposed to those from files.
    package var agreedCertificates: [TLSCertificate] = []
    /// This node's id, if it started as a witness and still is one. It then has no listeners and no fence, and so needs
    /// no capabilities. A running node that becomes a witness keeps both, because it may still have clients.
    package var witness: String?
    package var source = ConfigurationSource()
    package var frontends: [Frontend] = []
    package var backends: [Backend] = []
    /// nil if the file lacks the key.
    var writtenAdaptive: Bool?
    package var docker: DockerSection?
    /// The sites of containers, which are also in `backends`, `orderedSites` and the frontends' routes.
    package var discovery = Discovery()
    package var resolvers = ResolversSection()
    package var leadership = LeadershipSection()
    /// Data-plane threads; nil: one for each core.
    package var workers: Int?
    package var timeouts = Timeouts()
    package var limits = ProxyLimits()
    package var log = LogSection()
    /// The command to run on events; nil if there is none.
    package var notify: [NotifySection] = []
    package var alerts: AlertsSection?
    /// 16 hex digits of a SHA-256 over the content, equal on nodes with the same configuration. Comments, spacing, key
    /// order, secrets and per-machine values (`data`, `workers`) don't count.
    package var digest = ""
    /// A digest of each section, in the order of `Section`. Nodes use them to find the sections that differ.
    package var sectionDigests: [UInt32] = []
    /// Settings that are valid but probably mistakes.
    package var warnings: [ConfigurationError] = []
    /// Every known way in which a guard fails. `warnings` describes only some of them.
    package var guardFindings: [GuardFinding] = []
    /// false if there are too many rules and routes to try every way past the guards.
    package var isBypassSearchComplete = true
    /// Warnings that only `triad check` prints. These settings are right in some networks, so nodes don't log them.
    package var advice: [ConfigurationError] = []

    /// A leader that loses packets hands over. Also the default of the backends: see `isAdaptive(_:)`.
    package var adaptive: Bool {
        get { writtenAdaptive ?? true }
        set { writtenAdaptive = newValue }
    }

    /// The `MemberID.index` of the node with this id.
    package func index(of id: String) -> Int? { nodes.firstIndex { $0.id == id } }

    /// A problem at the key that names a file.
    package func problem(with named: NamedFile, _ text: String) -> ConfigurationError {
        ConfigurationError(file: file, position: named.position, path: named.key, text: text)
    }
}

extension Configuration {
    static let keyTable = KeyTable("", "The file contains one object with these keys.", Configuration()) {
        Key(
            "cluster", \.cluster, .name("a cluster"),
            "The name of the cluster. Nodes ignore gossip from clusters with another name.", onChange: .trial,
            required: "a name for the cluster: cluster: \"web\""
        ).afterRestart
        Key(
            "nodes", \.nodes,
            Form(.list(.object(NodeEntry.keyTable, name: "NODE")), digested: { .objects(NodeEntry.keyTable, $0) }),
            "The nodes of the cluster: 1, 3, 5 or 7, or 2 with `leadership.withoutQuorum`. A majority of them is the quorum.",
            onChange: .trial,
            required: "the machines of the cluster: nodes: [{ id: \"n1\", address: \"10.0.0.11\" }, …]")
        Key(
            "vip", \.vip, Form(.oneOrList(.object(VIP.keyTable, name: "VIP")), digested: { $0.digested }),
            "The virtual IP address (VIP) that the leader owns, or a list of VIPs. Without one, the nodes only balance traffic.",
            onChange: .trial
        ).afterRestart(telling: { $0.fencing == $1.fencing || $1.vips.isEmpty ? [] : ["vip.fencing"] })
        Key(
            "gossip", object: \.gossip, GossipSection.keyTable,
            "Heartbeats and leader election between nodes. A cluster of several nodes needs `gossip.keyFile`.",
            onChange: .trial,
            read: { $1.gossip($0) }
        ).privileged
        Key(
            "status", object: \.status, StatusSection.keyTable,
            "The port for the status page, metrics and admin commands.", onChange: .trial, read: { $1.status($0) }
        ).privileged
        Key(
            "data", \.data, Form("PATH", files: .data, written: { "\"\($0)\"" }, digested: { .text($0) }),
            "The directory where the node stores its votes and the replicated state. `TRIAD_DATA` overrides it.",
            onChange: .trial
        ).privileged.ownToNode.afterRestart
        Key(
            "certificates", elsewhere: .list(.object(CertificateFile.keyTable, name: "CERTIFICATE")), standard: "[]",
            "TLS certificates for frontends with `tls`, from files or ordered through ACME.", onChange: .sample)
        Key(
            "acme", object: \.acme, ACMESection.keyTable,
            "The certificate authority (CA) for automatic certificates. By default Let's Encrypt.", onChange: .trial)
        Key(
            "frontends", \.frontends,
            Form(.list(.object(Frontend.keyTable, name: "FRONTEND")), digested: { .objects(Frontend.keyTable, $0) }),
            "The ports that clients connect to. Omit `frontends` and `backends` to only float a VIP for other services.",
            onChange: .sample
        )
        Key(
            "backends", \.backends,
            Form(.list(.object(Backend.keyTable, name: "BACKEND")), digested: { .objects(Backend.keyTable, $0) }),
            "The pools of servers that traffic is forwarded to. Required with `frontends`, unless `docker` is set.",
            onChange: .canary)
        Key(
            "adaptive", \.adaptive, .flag,
            "Adaptive balancing: avoids servers that fail, hang or lag although they pass their health checks, and retries GET and HEAD requests that meet one. A leader that loses packets hands over.",
            onChange: .canary)
        Key(
            "docker", optionalObject: \.docker, DockerSection.keyTable,
            "Serves Docker containers by their Traefik labels. Off by default.", onChange: .sample
        ).privileged
        Key(
            "resolvers", object: \.resolvers, ResolversSection.keyTable,
            "DNS servers for resolving the host names of servers.", onChange: .canary
        ).ownToNode
        Key(
            "leadership", object: \.leadership, LeadershipSection.keyTable,
            "When the leader hands over to a healthier or preferred node.", onChange: .trial)
        Key(
            "workers", optional: \.workers, .number(1...ConfigurationReader.Bound.workers, "a number of threads"),
            "The number of threads that forward traffic. By default one per core that the node's CPU affinity and quota allow. The defaults of `queue` and `limits.connections` then total as much as with one worker for each core of the machine. `TRIAD_WORKERS` overrides it.",
            onChange: .harmless
        ).ownToNode.afterRestart
        Key("timeouts", object: \.timeouts, Timeouts.keyTable, "Timeouts for clients and servers.", onChange: .canary)
        Key(
            "limits", object: \.limits, ProxyLimits.keyTable,
            "Limits on request sizes, connections and retries.", onChange: .canary, read: { $1.limits($0) })
        Key("log", object: \.log, LogSection.keyTable, "The node's event log and the access log.", onChange: .trial)
            .ownToNode
        Key(
            "notify", \.notify, .notifications,
            "A command to run on events such as a failover, or a list of commands for different events.",
            onChange: .trial)
        Key(
            "alerts", optionalObject: \.alerts, AlertsSection.keyTable,
            "Sends a message by mail or chat when a problem begins or ends. Off by default.", onChange: .untested,
            read: { $1.alerts($0) }, digested: AlertsSection.digested)
        Key(
            ConfigurationSchema.key, elsewhere: "URL",
            "Tells your editor where the JSON Schema of this file is, such as `\"/usr/share/triad/schema.json\"`. Triad ignores the value.",
            onChange: .harmless)
    }
}

/// One error or warning in a configuration, with its position and a remedy.
package struct ConfigurationError: Error, Sendable, Equatable, CustomStringConvertible {
    package var file: String
    /// nil when the file itself is the problem.
    package var position: JSON5.Position?
    /// As in `backends[0].servers[1].weight`; empty for the file as a whole.
    package var path: String
    /// The problem and its remedy, separated by a semicolon.
    package var text: String
    /// The path of the named file that can't be read, if that is the problem.
    package var unreadableFile: String?

    package init(file: String, position: JSON5.Position? = nil, path: String, text: String) {
        self.file = file
        self.position = position
        self.path = path
        self.text = text
    }

    package var description: String { described("") }

    /// The problem formatted as a warning: `FILE:LINE:COLUMN: warning: path: …`.
    package var asWarning: String { described(" warning:") }

    private func described(_ kind: String) -> String {
        let at = position.map { "\(file):\($0.line):\($0.column):" } ?? "\(file):"
        return "\(at)\(kind) \(path.isEmpty ? "" : "\(path): ")\(text)"
    }
}

/// The errors in a configuration, in file order. Never empty.
package struct ConfigurationProblems: Error, Sendable, Equatable, CustomStringConvertible {
    /// The first hundred at most.
    package var all: [ConfigurationError]
    /// The number of errors beyond those in `all`.
    var more = 0
    package var warnings: [ConfigurationError] = []

    package var description: String {
        let rest =
            more == 0
            ? [] : ["\(all[0].file): \(more) more \(more == 1 ? "error" : "errors"), \(all.count + more) in all"]
        return (all.map(\.description) + rest).joined(separator: "\n")
    }
}

extension ConfigurationProblems {
    package init(_ errors: [ConfigurationError]) { self.init(all: errors) }
}

/// The text and files that a configuration was read from. All values compare equal: the source isn't part of its
/// meaning.
package struct ConfigurationSource: Sendable, Equatable {
    package var text: [UInt8] = []
    /// The SHA-256 of `text`, in hexadecimal.
    package var hash = ""
    /// The path that `text` was read from, if it isn't the configuration file.
    package var readPath: String?
    /// The files and directories that contain certificates, keys and CAs.
    package var files: [FileState] = []
    /// The certificates and CAs that the settings use.
    package internal(set) var certificates = CertificateSet()
    /// Every file that a key names.
    package var namedFiles: [NamedFile] = []
    package var addressFiles: [AddressFile] = []
    /// By the name of a leadership check: the resolved paths that its command may not read.
    package var hiddenPaths: [String: [String]] = [:]
    /// The named files that `FileGuard` warns about.
    var misplacedFiles: [NamedFile] = []
    /// The files whose content isn't among `certificates`.
    package var heldBack = HeldBackCertificates()

    package static func == (left: ConfigurationSource, right: ConfigurationSource) -> Bool { true }
}
