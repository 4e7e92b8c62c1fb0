// InventoryJob: one request about the containers, as the control thread hands it to a background task. It decides for
// which host an agent speaks, and returns the writes and the response.

package import Gossip
package import NodeAdminAPI
package import NodeCertificates
package import NodeConfiguration
import NodeSupport
package import Proxy

package struct InventoryJob: Sendable {
    private typealias Refusal = InventoryEditor.Refusal
    package typealias Stamp = (boot: String, sequence: Int, lines: AgentReport.Lines)

    package enum Work: Sendable {
        case report([UInt8], TokenScope?, RequestOrigin?)
        case forget(String, hasConsent: Bool)
        /// See `InventoryEditor.sweep`.
        case sweep(silent: [SocketAddress: Int], failed: [SocketAddress: Int])
        case clear
    }

    package struct Outcome: Sendable {
        package var changes: ArraySlice<DocumentChange> = []
        /// Valid once all changes are written.
        package let response: StatusResponse
        package var heard: (host: SocketAddress, stamp: Stamp)?

        package init(_ response: StatusResponse) { self.response = response }
    }

    /// The pages that one report may write, so that a long list doesn't delay other hosts.
    private static let changesMax = 8

    private let configuration: Configuration
    private let documents: [Document]
    private let keys: [[UInt8]]
    private let known: Inventory
    package var me = MemberID(0)
    package var leader: MemberID?
    package var leads = false
    package var wallMs: Int64 = 0
    /// The latest report of each host.
    package var stamps: [SocketAddress: Stamp] = [:]

    /// - Parameter known: may be older than the documents.
    package init(_ configuration: Configuration, _ documents: [Document], keys: [[UInt8]], known: Inventory) {
        self.configuration = configuration
        self.documents = documents
        self.keys = keys
        self.known = known
    }

    package func run(_ work: Work) -> Outcome {
        let vault = Vault(gossipKeys: keys)
        var editor = InventoryEditor(Inventory(documents, vault, former: known), configuration, nowMs: wallMs)
        var text = ""
        do {
            switch work {
            case .report(let body, let scope, let origin): return try answer(body, scope, origin, &editor, vault)
            case .forget(let name, let hasConsent): text = try editor.forget(name, hasConsent: hasConsent)
            case .sweep(let silent, let failed): editor.sweep(silent: silent, failed: failed)
            case .clear: editor.removeAll()
            }
            var outcome = Outcome(.admin(200, text))
            outcome.changes = try editor.changes(vault)[...]
            return outcome
        } catch let refusal as Refusal { return Outcome(.admin(refusal.status, refusal.description)) } catch {
            return Outcome(
                .admin(500, "the labels can't be encrypted: \(TLSLibrary.problem?.description ?? "\(error)")"))
        }
    }

    private func answer(
        _ body: [UInt8], _ scope: TokenScope?, _ origin: RequestOrigin?, _ editor: inout InventoryEditor, _ vault: Vault
    ) throws -> Outcome {
        guard let report = AgentReport(body, known: stamps.mapValues(\.lines)) else {
            throw Refusal(400, "the body isn't a report of `triad docker`")
        }
        guard let docker = configuration.docker else {
            throw Refusal(
                409, "the cluster serves no containers; add docker: { names: [\"*.example.com\"] } to its file")
        }
        var reply = settings(docker, for: try host(of: report, scope, origin))
        if scope == nil { editor.followFirstNode(reporter: reply.host) }
        var (changes, isHeard) = ([DocumentChange](), false)
        if report.isCheck {
            try editor.record(report, from: reply.host, isScoped: scope != nil)
            reply.containers = editor.statuses(on: reply.host)
        } else if !leads {
            reply.progress = .elsewhere
        } else if let last = stamps[reply.host], last.boot == report.boot, last.sequence >= report.sequence {
            throw Refusal(409, "a later report of this agent has arrived already")
        } else if report.containers != nil || !report.problem.isEmpty {
            try editor.record(report, from: reply.host, isScoped: scope != nil)
            (changes, isHeard) = (try editor.changes(vault), true)
            if !changes.isEmpty { reply.progress = .partial }
        }
        reply.reserved = editor.reservedPorts(on: reply.host)
        var outcome = Outcome(StatusResponse(200, type: "application/json", body: reply.bytes))
        outcome.changes = changes.prefix(Self.changesMax)
        if isHeard { outcome.heard = (reply.host, (report.boot, report.sequence, report.lines)) }
        return outcome
    }

    /// A scoped token speaks for its own address, and only from there.
    private func host(of report: AgentReport, _ scope: TokenScope?, _ origin: RequestOrigin?) throws -> SocketAddress {
        guard let origin else { throw Refusal(408, "the connection has ended") }
        let own = SocketAddress(address: configuration.nodes[me.index].address, port: 0)
        let source = (origin.hasMachineAddress && !origin.isForwarded ? own : nil) ?? origin.client.at(0)
        guard let scope else { return report.host ?? source }
        if let other = [source, report.host ?? source].first(where: { !scope.covers(machine: $0) }) {
            throw Refusal(
                403,
                "token \(scope.name) is for the host \(scope.address?.host ?? ""), not for \(other.host); give each host its own"
            )
        }
        return source
    }

    private func settings(_ docker: Configuration.DockerSection, for host: SocketAddress) -> AgentReply {
        var reply = AgentReply(docker, host: host)
        (reply.cluster, reply.hasLeader) = (configuration.cluster, leader != nil)
        let members = configuration.members
        reply.nodes = (members.filter { $0 == leader } + members.filter { $0 != leader }).compactMap {
            SocketAddress(
                address: configuration.nodes[$0.index].address, port: configuration.nodes[$0.index].statusPort)
        }
        let own = Set(reply.nodes.map(\.host) + configuration.vips.map(\.host) + (host.isLoopback ? ["127.0.0.1"] : []))
        reply.clients = own.sorted().compactMap { Network($0) } + docker.relayClients
        return reply
    }
}
