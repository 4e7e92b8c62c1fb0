// JoinServer: the node's side of joining (`POST /join`, `triad invite`). It works out responses and changes nothing;
// the daemon's `Joins` keeps the state. Only `authenticate` and `response` may run on the control thread.

package import Gossip
package import NodeAdminAPI
package import NodeCertificates
import NodeConfiguration
import NodeSupport
import Proxy

package struct JoinServer: Sendable {
    /// An authenticated request.
    package enum Request: Sendable {
        case hello(code: UInt64, key: [UInt8], secret: [UInt8], makesPair: Bool)
        case admission(Newcomers.Exchange, sealed: [UInt8])
        case poll(Presence)
    }

    package enum Reply: Sendable {
        case respond(StatusResponse)
        case welcome(Newcomers.Exchange, StatusResponse)
        /// The response may be sent once the write has succeeded.
        case admit(DocumentChange, Newcomers.Exchange, StatusResponse)
        /// The cluster's file lists this machine.
        case belongs(String, StatusResponse)
        case waits(Presence, error: String?)
    }

    /// The change that adds waiting machines.
    package struct Growth: Sendable {
        let names: String
        package var order = ChangeOrder()

        package func error(_ reason: String) -> String { "the cluster can't add \(names): \(reason)" }
    }

    /// The author of the revisions that add nodes.
    static let author = "triad join"
    package static let busy = "the cluster is busy: repeat the command"

    private let snapshot: NodeSnapshot
    /// The agreed `Admissions`.
    private let document: Document?
    package let waiting: [Newcomer]

    package init(_ snapshot: NodeSnapshot, _ admissions: Document? = nil, waiting: [Newcomer] = []) {
        (self.snapshot, document, self.waiting) = (snapshot, admissions, waiting)
    }

    /// A new code for two machines, or for one that makes a pair.
    func invite(from client: AdminClient, makesPair: Bool) -> StatusResponse {
        do { return .admin(200, try code(for: client, makesPair: makesPair)) } catch {
            return .admin(error.status, error.description)
        }
    }

    private func code(for client: AdminClient, makesPair: Bool) throws(ChangeError) -> String {
        let configuration = snapshot.configuration
        if let restriction = client.restriction {
            throw ChangeError(description: "a join code gives access to the cluster's keys: \(restriction)")
        }
        guard let key = configuration.gossip.keys.first else {
            throw ChangeError(
                description:
                    "a cluster of several nodes needs a gossip key: `triad keygen > gossip.key`, gossip: { keyFile: "
                    + "\"gossip.key\" } in the file, and a restart")
        }
        if let problem = TLSLibrary.problem { throw ChangeError(status: 503, description: "\(problem)") }
        if let only = configuration.status.address, SocketAddress(address: only, port: 0)?.isLoopback == true {
            throw ChangeError(
                description:
                    "other machines can't reach the status port: status.address is \(only); remove that key with `triad apply`, and run `triad restart`"
            )
        }
        var own = configuration.nodes[snapshot.me.index]
        if configuration.members.count == 1 {
            // The node listens at its file's new address a moment before the log has it.
            let listed = NodeList.nodes(in: (try? SavedText.decode(configuration.source.text)) ?? "")
            own.address = listed.first { $0.id == snapshot.id }?.address ?? own.address
            if own.gossipAddress?.isLoopback == true { throw ChangeError(description: Self.stepsToGrow(own)) }
        }
        try requirePartner()
        if makesPair, configuration.members.count > 1 {
            let cause = "the cluster has \(configuration.members.count) nodes, and --pair adds the second"
            let remedy = "To replace a lost node of a pair, run `triad forget` first; otherwise omit --pair"
            throw ChangeError(description: "\(cause). \(remedy)")
        }
        if makesPair, let obstacle = configuration.pairObstacle { throw ChangeError(description: obstacle) }
        guard let address = SocketAddress(address: configuration.status.address ?? own.address, port: own.statusPort)
        else { throw ChangeError(description: "this node has no address") }
        let usesTLS = configuration.status.usesTLS
        return JoinCode(to: address, usesTLS: usesTLS, key: key, makesPair: makesPair, wallMs: snapshot.wallMs).text
    }

    private static func stepsToGrow(_ node: Configuration.NodeEntry) -> String {
        """
        other machines can't reach node \(node.id) at \(node.address). To grow it into a cluster (cluster.md in the manual):
          1. Run `triad edit --effective`.
          2. In the editor, replace \(node.address) and localhost with this machine's fixed address, in `nodes` and in `servers`.
          3. Add an unused address for clients, such as vip: { address: "10.0.0.100/24", interface: "eth0" }.
          4. Save the file, leave the editor, and run `triad invite` again.
        """
    }

    /// Checks that another machine knows a code or the gossip key. That is cheap, so the control thread does it.
    package func authenticate(_ body: [UInt8], _ newcomers: inout Newcomers, now: Instant) throws(ChangeError)
        -> Request
    {
        switch JoinMessage(body) {
        case .hello(let code, let key, let proof):
            let secrets = snapshot.configuration.gossip.keys.flatMap { key in
                [false, true].map { (JoinCode.secret(of: code, key: key, makesPair: $0), makesPair: $0) }
            }
            let proven = secrets.first {
                equalInConstantTime(proof, JoinSide.machine.proof($0.0, code: code, keys: [key]))
            }
            guard let (secret, makesPair) = proven else {
                throw ChangeError(status: 403, description: "unknown join code")
            }
            if JoinCode.hasExpired(code, wallMs: snapshot.wallMs) {
                throw ChangeError(status: 410, description: "the join code expired at \(JoinCode.end(of: code))")
            }
            return .hello(code: code, key: key, secret: secret, makesPair: makesPair)
        case .request(let key, let sealed):
            guard let exchange = newcomers.removeExchange(with: key, now: now) else {
                throw ChangeError(status: 403, description: "unknown key exchange")
            }
            return .admission(exchange, sealed: sealed)
        case .presence(let sealed):
            let bytes = Vault.joining(snapshot.configuration).open(sealed, as: "presence")
            guard let presence = bytes.flatMap({ Presence($0) }) else {
                throw ChangeError(status: 403, description: "the request isn't sealed with this cluster's gossip key")
            }
            return .poll(presence)
        case nil: throw ChangeError(status: 400, description: "triad \(Version.text) doesn't support this request")
        }
    }

    package func reply(to request: Request) -> Reply {
        switch request {
        case .hello(let code, let key, let secret, let makesPair): welcome(code, key, secret, makesPair: makesPair)
        case .admission(let exchange, let sealed): admit(exchange, sealed)
        case .poll(let presence): poll(presence)
        }
    }

    // MARK: By a code

    private func welcome(_ code: UInt64, _ key: [UInt8], _ secret: [UInt8], makesPair: Bool) -> Reply {
        guard let own = try? KeyExchange() else { return .respond(StatusResponse(503, "joining needs OpenSSL 3 or 4")) }
        let ownKey = own.publicKey(for: key)
        let proof = JoinSide.node.proof(secret, code: code, keys: [key, ownKey])
        let exchange = Newcomers.Exchange(own: own, peer: key, code: code, makesPair: makesPair)
        return .welcome(exchange, StatusResponse(sealed: ownKey + proof))
    }

    private func admit(_ exchange: Newcomers.Exchange, _ sealed: [UInt8]) -> Reply {
        guard let request = exchange.own.open(sealed, from: exchange.peer).flatMap({ JoinRequest($0) })
        else { return .respond(StatusResponse(403, "the request isn't sealed for this key exchange")) }
        do {
            let (admission, change) = try admission(of: request, in: exchange)
            let response = exchange.response(admission)
            return change.map { .admit($0, exchange, response) } ?? .respond(response)
        } catch { return .respond(exchange.refusal("\(error)")) }
    }

    private func admission(of request: JoinRequest, in exchange: Newcomers.Exchange) throws -> (
        Admission, DocumentChange?
    ) {
        let address = request.address
        let code = exchange.code
        let text = try SavedText.decode(snapshot.configuration.source.text)
        let nodes = NodeList.nodes(in: text)
        try require(address, beside: nodes)
        if exchange.makesPair || nodes.count == 2, !request.supportsPairs {
            throw ChangeError(description: "a pair needs Triad \(Version.text) on this machine too: upgrade it first")
        }
        var admission = Admission()
        admission.makesPair = exchange.makesPair && nodes.count == 1
        admission.file = try sharedFile()
        let vault = Vault(gossipKeys: snapshot.documentKeys)
        let agreed = try agreedAdmissions(vault)
        var admissions = agreed
        // A forgotten machine gets its former name, and no other machine does.
        let known =
            nodes + [snapshot.forgotten].compactMap { $0.map { NodeList.Machine(id: $0.id, address: $0.address) } }
        guard let node = admissions.admit(address, by: code, beside: known, limit: exchange.makesPair ? 1 : 2) else {
            let users = exchange.makesPair ? "another machine has" : "2 other machines have"
            throw ChangeError(description: "\(users) used this code: run `triad invite` on a node to get a new one")
        }
        admission.node = node
        // A machine that used the same code a moment ago hasn't polled yet.
        let others = Set(waiting.map(\.id)).union(admissions.nodes(by: code)).subtracting(nodes.map(\.id))
        admission.waits =
            !nodes.contains(NodeList.Machine(id: node, address: address)) && !admission.makesPair
            && others.subtracting([node]).count.isMultiple(of: 2) != nodes.count.isMultiple(of: 2)
        if admissions == agreed { return (admission, nil) }
        // The node id goes through the log, so that no other node assigns the same one.
        guard let bytes = vault.seal(admissions.bytes, as: Admissions.document) else {
            throw ChangeError(description: Self.busy)
        }
        return (admission, DocumentChange(name: Admissions.document, bytes: bytes, replaced: document?.revision ?? 0))
    }

    /// Checks that `address` can be the address of a new node.
    private func require(_ address: String, beside nodes: [NodeList.Machine]) throws(ChangeError) {
        let first = nodes.first.flatMap { SocketAddress(address: $0.address, port: 0) }
        guard let own = SocketAddress(address: address, port: 0), own.unusableKind == nil,
            first.map({ $0.isIPv6 == own.isIPv6 && $0.isLoopback == own.isLoopback }) ?? true
        else {
            throw ChangeError(
                description: "the other nodes can't reach this machine at \(address): choose an address like "
                    + "\(first?.host ?? "theirs") with --address")
        }
        let (node, living) = (snapshot.id, snapshot.living.map(\.id))
        if let duplicate = nodes.first(where: { $0.address == address }),
            duplicate.id == node || living.contains(duplicate.id)
        {
            throw ChangeError(
                description:
                    "node \(duplicate.id) is already running with the address \(address): stop it first, or choose another address of "
                    + "this machine with --address")
        }
        if nodes.count >= Limits.membersMax, !nodes.contains(where: { $0.address == address }) {
            throw ChangeError(
                description:
                    "the cluster has \(nodes.count) nodes and can't have more. Remove some from the file and `triad "
                    + "apply` it first")
        }
    }

    private func requirePartner() throws(ChangeError) {
        guard !snapshot.hasQuorum, snapshot.peers.count == 1, let partner = snapshot.peers.first, !partner.isAlive
        else { return }
        throw ChangeError(description: "on \(snapshot.id): \(Member.pairProblem(without: partner.id))")
    }

    private func agreedAdmissions(_ vault: Vault) throws(ChangeError) -> Admissions {
        guard snapshot.hasQuorum else {
            try requirePartner()
            throw ChangeError(
                description:
                    "the node in the code has no quorum (it can't reach a majority of its cluster): run `triad status` there"
            )
        }
        guard let document else { return Admissions() }
        guard let admissions = vault.open(document).flatMap({ Admissions($0.bytes) }) else {
            throw ChangeError(
                description:
                    "the cluster's list of admissions is sealed with a key that this node doesn't know, or a later version "
                    + "of Triad wrote it: run `triad invite` on another node")
        }
        return admissions
    }

    /// This node's configuration, with the keys and files that belong to it.
    private func sharedFile() throws -> SharedFile {
        let configuration = snapshot.configuration
        var file = SharedFile()
        file.text = configuration.source.text
        try snapshot.file.requireUnedited(file.text, on: snapshot.id)
        let json = JSONValue(JSON5.parse(Array(try SavedText.decode(file.text).utf8)).value)
        // The current content of every file that a revision has distributed. `join` reports the missing ones.
        let travelled = (snapshot.log?.revisions ?? []).flatMap { (try? snapshot.carried(by: $0)) ?? [] }
        file.others = try CarriedFiles(travelled).present(in: snapshot.file.folder)
        let keys = configuration.gossip.keys.map { Base64.encode($0) + "\n" }.joined()
        var secrets = [(name: json["gossip"]["keyFile"].text, bytes: Array(keys.utf8))]
        let tokens = [json["status"]["tokenFile"]] + json["status"]["tokens"].elements.map { $0["file"] }
        // The operator provides credentials that are in another directory.
        let credentials = [json["acme"]["dns"]["credentialsFile"], json["alerts"]["urlsFile"]].compactMap(\.text).filter
        {
            CarriedFiles.isPath(String($0.trimmingPrefix("\(snapshot.file.folder)/")))
        }
        for name in tokens.compactMap(\.text) + credentials {
            let path = ConfigurationReader(file: configuration.file) { _ in nil }.resolve(name)
            secrets.append((name, try Disk().read(path, limit: 64 << 10)))
        }
        for (name, bytes) in secrets {
            let folder = "\(snapshot.file.folder)/"
            let path = name.map { $0.hasPrefix(folder) ? String($0.dropFirst(folder.count)) : $0 }
            guard let path, CarriedFiles.isPath(path) else {
                throw ChangeError(
                    description:
                        "this cluster's keys aren't in the directory of its configuration (\(name ?? "they are in environment variables")), so they "
                        + "can't be sent: set the machine up manually")
            }
            file.others.files.append(CarriedFile(path: path, mode: 0o600, bytes: bytes))
        }
        return file
    }

    // MARK: With the gossip key

    private func poll(_ presence: Presence) -> Reply {
        do {
            let own = NodeList.Machine(id: presence.newcomer.id, address: presence.newcomer.address)
            let nodes = NodeList.nodes(in: try SavedText.decode(snapshot.configuration.source.text))
            guard nodes.contains(own) else { return .waits(presence, error: nil) }
            return .belongs(own.id, response(.belongs(try sharedFile()), to: presence))
        } catch { return .waits(presence, error: "\(error)") }
    }

    package func response(_ answer: PresenceResponse, to presence: Presence) -> StatusResponse {
        let vault = Vault.joining(snapshot.configuration)
        return StatusResponse(sealed: vault.seal(answer.bytes, as: "answer to \(presence.number)"))
    }

    /// - Returns: nil unless enough of the waiting machines are missing from the file.
    package func growth() throws -> Growth? {
        // Other machines may have been added a moment ago.
        try snapshot.file.requireUnedited(snapshot.configuration.source.text, on: snapshot.id)
        let text = try SavedText.decode(snapshot.configuration.source.text)
        let nodes = NodeList.nodes(in: text)
        let missing = waiting.filter { newcomer in !nodes.contains { $0.id == newcomer.id } }
        let chosen = Newcomers.addable(missing, to: nodes.count)
        if chosen.isEmpty { return nil }
        let names = chosen.map(\.id).listed
        guard let fresh = NodeList.text(text, with: chosen, makesPair: nodes.count +| chosen.count == 2) else {
            let entries = chosen.map(\.entry).joined(separator: ", ")
            let reason = "`nodes` in its file can't be edited automatically: add \(entries) there, and `triad apply` it"
            throw ChangeError(description: Growth(names: names).error(reason))
        }
        // The health of servers has nothing to do with new members, and the invitation was the consent.
        let order = ChangeOrder(
            text: Array(fresh.utf8), name: "the file with \(names)", note: "\(names) joined", from: Self.author,
            atMs: snapshot.wallMs, isAtOnce: true, acceptsPlan: true, origin: .join)
        return Growth(names: names, order: order)
    }
}

extension Newcomers.Exchange {
    fileprivate func response(_ admission: Admission) -> StatusResponse {
        StatusResponse(sealed: own.seal(admission.bytes, for: peer))
    }

    package func refusal(_ reason: String) -> StatusResponse {
        var admission = Admission()
        admission.problem = reason
        return response(admission)
    }
}
