// AdminRequest: a change that an operator requests through the status port. Only its syntax is validated here. The
// cluster decides whether it is possible (does the server exist? is there a leader?).

package import Gossip
package import NodeCertificates
package import NodeConfiguration
import NodeSupport
package import Proxy

package enum AdminRequest: Sendable, Equatable {
    case setAdmin(ServerID, AdminState)
    case setWeight(ServerID, Int)
    case add(ServerID, SocketAddress)
    case remove(ServerID)
    /// nil: to the most suitable node.
    case handover(to: String?)
    case evacuate(EvacuationRequest)
    case restore(machine: String)
    /// Reloads this node's configuration file.
    case reload
    /// Makes this node own the VIP without a quorum. The operator must have accepted the risk of two owners.
    case forceLeader(node: String)
    case certificate(CertificateOperation)
    case bans(BanRequest)
    case deploy(DeployRequest)
    /// The report of a Docker host. It may be large, so a background task parses it.
    case docker([UInt8])
    /// A `PublishRequest`.
    case publish([UInt8])
    case forgetContainers(String, hasConsent: Bool)
    /// Re-enables work that this node has quarantined.
    case retry(String)
    /// A request about the configuration of the whole cluster.
    case configuration(ChangeRequest)
    /// Reads the recent requests of all nodes.
    case search(RequestSearch)

    /// The path components below `/admin/`.
    package static let verbs = [
        [
            "drain", "ready", "maint", "weight", "add", "remove", "handover", "reload", "force-leader",
            "certificate-add", "certificate-remove", "certificate-renew", "retry", "ban", "unban", "deploy",
            "evacuate", "restore",
            "docker", "publish", "containers-forget", RequestSearch.verb,
        ], ChangeRequest.Verb.admin,
    ].flatMap(\.self)

    /// By verb, the permission that a scoped token needs. All other verbs need the admin token.
    package static let permissions: [String: TokenScope.Permission] = [
        "deploy": .deploy, "docker": .docker, "evacuate": .evacuate, "restore": .evacuate, "publish": .publish,
    ]

    package static let forceMeaning =
        "it makes that node own the VIP without a quorum, and is meant for the last survivor when the other nodes are "
        + "down permanently or for a long time. If one of them is still running and is only unreachable, two nodes own the VIP "
        + "at the same time (split brain). Make sure that the others are off. Forced ownership ends when a leader is elected "
        + "or the node stops"

    /// What is wrong with a request's body.
    package struct ParseError: Error, Equatable {
        package var text: String

        package init(text: String) { self.text = text }
    }

    /// Reads the body of `POST /admin/VERB`; an empty one counts as `{}`.
    package init(verb: String, body: [UInt8]) throws(ParseError) {
        if ChangeRequest.Verb.admin.contains(verb), let verb = ChangeRequest.Verb(rawValue: verb) {
            self = .configuration(ChangeRequest(verb: verb, body: body))
            return
        }
        if verb == "docker" || verb == "publish" {
            self = verb == "docker" ? .docker(body) : .publish(body)
            return
        }
        var fields = try AdminFields(body)
        switch verb {
        case "drain": self = .setAdmin(try fields.server(), .drain)
        case "ready": self = .setAdmin(try fields.server(), .ready)
        case "maint": self = .setAdmin(try fields.server(), .maint)
        case "weight": self = .setWeight(try fields.server(), try fields.weight())
        case "add": self = .add(try fields.server(), try fields.address())
        case "remove": self = .remove(try fields.server())
        case "handover": self = .handover(to: try fields.node("to"))
        case "evacuate": self = .evacuate(try EvacuationRequest(&fields))
        case "restore": self = .restore(machine: try EvacuationRequest.machine(fields.requiredText("machine")))
        case "reload": self = .reload
        case RequestSearch.verb: self = .search(try RequestSearch(&fields))
        case "deploy": self = .deploy(try DeployRequest(&fields))
        case "ban", "unban": self = .bans(try BanRequest(&fields, isBan: verb == "ban"))
        case "force-leader":
            guard let node = try fields.node("node") else { throw ParseError(text: "\"node\" is missing") }
            guard try fields.flag("acceptTwoOwners") else {
                throw ParseError(text: "\"acceptTwoOwners\" must be true: \(Self.forceMeaning)")
            }
            self = .forceLeader(node: node)
        case "containers-forget":
            self = .forgetContainers(try fields.requiredText("name"), hasConsent: try fields.flag("yes"))
        case "retry": self = .retry(try fields.requiredText("what"))
        case "certificate-add": self = .certificate(.add(pem: try fields.requiredText("pem")))
        case "certificate-remove": self = .certificate(.remove(name: try fields.requiredText("name").lowercased()))
        case "certificate-renew": self = .certificate(.renew(name: try fields.requiredText("name").lowercased()))
        default: throw ParseError(text: "unknown change \"\(verb)\"; known: \(Self.verbs.joined(separator: ", "))")
        }
        try fields.finish()
    }

    /// The path to which the commands post this request.
    package var path: String {
        switch self {
        case .setAdmin(_, let state): "/admin/\(state.rawValue)"
        case .setWeight: "/admin/weight"
        case .add: "/admin/add"
        case .remove: "/admin/remove"
        case .handover: "/admin/handover"
        case .evacuate: "/admin/evacuate"
        case .restore: "/admin/restore"
        case .reload: "/admin/reload"
        case .deploy: "/admin/deploy"
        case .bans(let request): request.action == .unban ? "/admin/unban" : "/admin/ban"
        case .forceLeader: "/admin/force-leader"
        case .docker: "/admin/docker"
        case .publish: "/admin/publish"
        case .forgetContainers: "/admin/containers-forget"
        case .retry: "/admin/retry"
        case .search: "/admin/\(RequestSearch.verb)"
        case .configuration(let request): "/admin/\(request.verb.rawValue)"
        case .certificate(.add): "/admin/certificate-add"
        case .certificate(.remove): "/admin/certificate-remove"
        case .certificate(.renew): "/admin/certificate-renew"
        }
    }

    /// The body that `init(verb:body:)` reads back.
    package var body: [UInt8] {
        if case .configuration(let request) = self { return request.body }
        if case .docker(let report) = self { return report }
        if case .publish(let request) = self { return request }
        var writer = JSONWriter()
        writer.object { writer in
            switch self {
            case .setAdmin(let id, _), .remove(let id): writer.field("server", id.description)
            case .setWeight(let id, let weight):
                writer.field("server", id.description)
                writer.field("weight", weight)
            case .add(let id, let address):
                writer.field("server", id.description)
                writer.field("address", address.description)
            case .evacuate(let request): request.write(to: &writer)
            case .restore(let machine): writer.field("machine", machine)
            case .handover(let node):
                if let node { writer.field("to", node) }
            case .deploy(let request): request.write(to: &writer)
            case .search(let search): search.write(to: &writer)
            case .reload, .configuration, .docker, .publish: break
            case .forgetContainers(let name, let hasConsent):
                writer.field("name", name)
                if hasConsent { writer.field("yes", true) }
            case .bans(let request): request.write(to: &writer)
            case .forceLeader(let node):
                writer.field("node", node)
                writer.field("acceptTwoOwners", true)
            case .retry(let name): writer.field("what", name)
            case .certificate(.add(let pem)): writer.field("pem", pem)
            case .certificate(.remove(let name)), .certificate(.renew(let name)): writer.field("name", name)
            }
        }
        return writer.bytes
    }
}

extension AdminFields {
    fileprivate mutating func server() throws(AdminRequest.ParseError) -> ServerID {
        guard let id = ServerID(try requiredText("server")) else {
            throw AdminRequest.ParseError(text: "\"server\" must be BACKEND/SERVER, as in \"api/api_1\"")
        }
        return id
    }

    fileprivate mutating func weight() throws(AdminRequest.ParseError) -> Int {
        guard let weight = try integer("weight", in: 0...Limits.weightMax) else {
            throw AdminRequest.ParseError(text: "\"weight\" must be a whole number from 0 to \(Limits.weightMax)")
        }
        return weight
    }

    fileprivate mutating func address() throws(AdminRequest.ParseError) -> SocketAddress {
        guard let text = try text("address"), let address = SocketAddress(text), address.port != 0 else {
            throw AdminRequest.ParseError(text: "\"address\" must be ADDRESS:PORT, as in \"10.0.0.21:8080\"")
        }
        return address
    }

    fileprivate mutating func node(_ key: String) throws(AdminRequest.ParseError) -> String? {
        guard let text = try text(key) else { return nil }
        guard Limits.isName(text) else { throw AdminRequest.ParseError(text: "\"\(key)\" must be a node's id") }
        return text
    }
}

extension AdminRequest {
    package static let answerNs: UInt64 = 15_000_000_000
    /// The timeout of a handover, which drains first. The node reports the outcome in time (`requestMove`), so this
    /// only has to be longer.
    package static let moveNs = UInt64(clamping: Configuration.Timeouts.drainMax.nanoseconds) +| answerNs
}
