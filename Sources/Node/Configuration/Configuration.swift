// Configuration: what the file says, as plain values with every default filled in and every rule already checked.
//
// ConfigurationReader.swift makes one from a file or says all that is wrong with it; nothing else should make one
// outside tests. A value of this type is immutable once made, belongs to no thread and is handed around freely.
// Secrets (keys, token, password) are part of the value, and never part of `digest` or of a description.

package import Proxy
package import NodeBase

package struct Configuration: Sendable, Equatable {
    /// Where it was read from, for messages.
    package var file = ""
    package var cluster = ""
    /// Sorted by id, so that a node's index here is its `MemberID`. An odd number, at most `Limits.membersMax`.
    package var nodes: [NodeEntry] = []
    var vip = VIPSection()
    package var gossip = GossipSection()
    package var status = StatusSection()
    /// Absolute path of the directory that holds this node's term, vote, log and snapshot.
    package var data = Self.dataDirectory
    package static let dataDirectory = "/var/lib/triad"
    /// Those that frontends with `tls` have.
    package var certificates: [TLSCertificate] = []
    /// Those that the cluster orders, and who from.
    package var orderedSites: [OrderedSite] = []
    package var acme = ACMESection()
    /// What the cluster has agreed on, and no file has.
    package var agreedCertificates: [TLSCertificate] = []
    package var source = ConfigurationSource()
    package var frontends: [Frontend] = []
    package var backends: [Backend] = []
    package var resolvers = ResolversSection()
    package var leadership = LeadershipSection()
    /// Data-plane threads; nil: one for each core.
    package var workers: Int?
    package var timeouts = Timeouts()
    package var limits = ProxyLimits()
    package var log = LogSection()
    /// The command that hears of events; nil: none.
    package var notify: NotifySection?
    /// 16 hex digits of a SHA-256 over the content, the same on nodes that read the same file. Comments,
    /// spacing, key order, secrets and what belongs to one machine (`data`, `workers`) don't count.
    package var digest = ""
    /// The same for each section, in the order of `Section`; tells nodes what differs between their files.
    package var sectionDigests: [UInt32] = []
    /// What is valid in the file, and likely not what was meant.
    package var warnings: [ConfigurationProblem] = []
    /// What `triad check` says besides: a choice that is right in some networks, so that a node doesn't repeat it at each start.
    package var advice: [ConfigurationProblem] = []

    /// Of the node with this id: its `MemberID.index`.
    package func index(of id: String) -> Int? { nodes.firstIndex { $0.id == id } }

    /// A problem at the key that names a file.
    package func problem(with named: NamedFile, _ text: String) -> ConfigurationProblem {
        ConfigurationProblem(file: file, position: named.position, path: named.key, text: text)
    }
}

extension Configuration {
    static let keyTable = KeyTable("", "The file is one object with these keys.", Configuration()) {
        Key(
            "cluster", \.cluster, .name("a cluster"),
            "The cluster's name. Nodes ignore gossip from a cluster with another name.",
            required: "a name for the cluster: cluster: \"web\""
        ).afterRestart
        Key(
            "nodes", \.nodes, Form("[ NODE… ]", digested: { .objects(NodeEntry.keyTable, $0) }),
            "The cluster's machines: 1, 3, 5 or 7.",
            required: "the machines of the cluster: nodes: [{ id: \"n1\", address: \"10.0.0.11\" }, …]")
        Key(
            "vip", \.vip, Form("VIP | [ VIP… ]", digested: { $0.digested }),
            "The virtual IP that the leader owns. Without it the nodes only balance."
        ).afterRestart(telling: { $0.fencing == $1.fencing || $1.vips.isEmpty ? [] : ["vip.fencing"] })
        Key(
            "gossip", object: \.gossip, GossipSection.keyTable,
            "How the nodes talk to each other. Two nodes or more need a key.", read: { $1.gossip($0) }
        ).privileged
        Key(
            "status", object: \.status, StatusSection.keyTable,
            "The port for the status, the page and the admin commands.", read: { $1.status($0) }
        ).privileged
        Key(
            "data", \.data, Form("PATH", files: .data, written: { "\"\($0)\"" }, digested: { .text($0) }),
            "The directory for the node's votes and the agreed state. `TRIAD_DATA` overrides it."
        ).privileged.ownToNode.afterRestart
        Key(
            "certificates", elsewhere: "[ CERTIFICATE… ]", standard: "[]",
            "Certificates for frontends with `tls`.")
        Key(
            "acme", object: \.acme, ACMESection.keyTable,
            "Who issues the certificates that the cluster orders.")
        Key(
            "frontends", \.frontends, Form("[ FRONTEND… ]", digested: { .objects(Frontend.keyTable, $0) }),
            "What clients connect to.", required: ConfigurationReader.frontendsExample)
        Key(
            "backends", \.backends, Form("[ BACKEND… ]", digested: { .objects(Backend.keyTable, $0) }),
            "Groups of servers.", required: ConfigurationReader.backendsExample)
        Key(
            "resolvers", object: \.resolvers, ResolversSection.keyTable,
            "Name servers of one's own for the names of servers."
        ).ownToNode
        Key(
            "leadership", object: \.leadership, LeadershipSection.keyTable,
            "When a leader hands over to a node that is fitter or preferred.")
        Key(
            "workers", optional: \.workers, .number(1...ConfigurationReader.Bound.workers, "a number of threads"),
            "Threads that forward traffic; by default one per core. `TRIAD_WORKERS` overrides it."
        ).ownToNode.afterRestart
        Key("timeouts", object: \.timeouts, Timeouts.keyTable, "How long to wait for clients and servers.")
        Key(
            "limits", object: \.limits, ProxyLimits.keyTable,
            "The largest requests and the most connections that a node accepts.", read: { $1.limits($0) })
        Key("log", object: \.log, LogSection.keyTable, "The node's own log and the access log.").ownToNode
        Key("notify", optionalObject: \.notify, NotifySection.keyTable, "A command to run when something happens.")
    }
}

/// One thing that is wrong with a configuration, with its place in the file and what would be right.
package struct ConfigurationProblem: Error, Sendable, Equatable, CustomStringConvertible {
    package var file: String
    /// nil when the file itself is the problem.
    var position: JSON5.Position?
    /// As in `backends[0].servers[1].weight`; empty for the file as a whole.
    package var path: String
    /// What is wrong; what would be right.
    package var text: String

    package init(file: String, position: JSON5.Position? = nil, path: String, text: String) {
        (self.file, self.position, self.path, self.text) = (file, position, path, text)
    }

    package var description: String { described("") }

    /// For a file that is valid all the same: `FILE:LINE:COLUMN: warning: path: …`.
    package var asWarning: String { described(" warning:") }

    private func described(_ kind: String) -> String {
        let at = position.map { "\(file):\($0.line):\($0.column):" } ?? "\(file):"
        return "\(at)\(kind) \(path.isEmpty ? "" : "\(path): ")\(text)"
    }
}

/// What is wrong with a configuration, in the order of the file. Never empty.
package struct ConfigurationProblems: Error, Sendable, Equatable, CustomStringConvertible {
    /// The first hundred at most.
    package var all: [ConfigurationProblem]
    /// How many more there are.
    var more = 0
    /// What is only to be thought about.
    package var warnings: [ConfigurationProblem] = []

    package var description: String {
        let rest = more == 0 ? [] : ["\(all[0].file): \(more) more mistakes, \(all.count + more) in all"]
        return (all.map(\.description) + rest).joined(separator: "\n")
    }
}

/// What a configuration was read from. That says nothing of its meaning, so all are equal.
package struct ConfigurationSource: Sendable, Equatable {
    package var text: [UInt8] = []
    /// SHA-256 of it, in hexadecimal digits.
    package var hash = ""
    /// Where it stands, if that isn't the configuration's file.
    package var place: String?
    /// Files and folders that certificates, keys and authorities are in.
    package var files: [FileState] = []
    /// Every file that a key names.
    package var namedFiles: [NamedFile] = []
    /// The named files that `FileGuard` warns about.
    var misplacedFiles: [NamedFile] = []
    /// Why certificates of these aren't used (`KeptCertificates`); nil: all are.
    package var certificateProblem: String?

    package static func == (left: ConfigurationSource, right: ConfigurationSource) -> Bool { true }
}
