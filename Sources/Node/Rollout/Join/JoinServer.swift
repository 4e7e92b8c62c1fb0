// JoinServer: the node's side of joining (`POST /join`, `triad invite`). It admits machines and adds them to the
// cluster's file. Each request runs on its own thread.
//
// A cluster has an odd number of nodes. An admitted machine therefore polls, and as soon as two are waiting, a file
// that lists both is applied as by `triad apply`.

import Gossip
package import NodeAdminAPI
import NodeCertificates
import NodeConfiguration
import NodeSupport
import Proxy

package struct JoinServer: Sendable {
    /// The author of the revisions that add nodes.
    static let author = "triad join"

    package let newcomers = Newcomers()
    private let changes: Changes

    package init(_ changes: Changes) { self.changes = changes }

    private var snapshot: NodeSnapshot { changes.snapshot }

    /// A new code for two machines.
    package func invite(from client: AdminClient) -> StatusResponse {
        do { return .admin(200, try code(for: client)) } catch { return .admin(error.status, error.description) }
    }

    private func code(for client: AdminClient) throws(ChangeProblem) -> String {
        let configuration = snapshot.configuration
        if let restriction = client.restriction {
            throw ChangeProblem(description: "a join code gives access to the cluster's keys: \(restriction)")
        }
        guard let key = configuration.gossip.keys.first else {
            throw ChangeProblem(
                description:
                    "a cluster of several nodes needs a gossip key: `triad keygen > gossip.key`, gossip: { keyFile: "
                    + "\"gossip.key\" } in the file, and a restart")
        }
        if let problem = TLSLibrary.problem { throw ChangeProblem(status: 503, description: "\(problem)") }
        if let only = configuration.status.address, SocketAddress(address: only, port: 0)?.isLoopback == true {
            throw ChangeProblem(description: "other machines can't reach the status port: status.address is \(only)")
        }
        let own = configuration.nodes[snapshot.me.index]
        guard let address = SocketAddress(address: configuration.status.address ?? own.address, port: own.statusPort)
        else { throw ChangeProblem(description: "this node has no address") }
        return JoinCode(to: address, usesTLS: configuration.status.usesTLS, key: key).text
    }

    /// Checks that another machine knows a code or the gossip key. That is cheap, so the control thread does it.
    /// - Returns: the work that makes the response.
    package func authenticate(_ body: [UInt8]) throws(ChangeProblem) -> @Sendable () -> StatusResponse {
        switch JoinMessage(body) {
        case .hello(let code, let key, let proof):
            let secret = snapshot.configuration.gossip.keys.map { JoinCode.secret(of: code, key: $0) }.first {
                equalInConstantTime(proof, JoinSide.machine.proof($0, code: code, keys: [key]))
            }
            guard let secret else { throw ChangeProblem(status: 403, description: "unknown join code") }
            if JoinCode.isOver(code) {
                throw ChangeProblem(status: 410, description: "the join code expired at \(JoinCode.end(of: code))")
            }
            return { welcome(code, key, secret) }
        case .request(let key, let sealed):
            guard let exchange = newcomers.take(key) else {
                throw ChangeProblem(status: 403, description: "unknown key exchange")
            }
            return { admit(exchange, sealed) }
        case .presence(let sealed):
            guard
                let presence = Vault.joining(snapshot.configuration).open(sealed, as: "presence").flatMap({
                    Presence($0)
                })
            else {
                throw ChangeProblem(status: 403, description: "the request isn't sealed with this cluster's gossip key")
            }
            return { attend(presence) }
        case nil: throw ChangeProblem(status: 400, description: "triad \(Version.text) doesn't support this request")
        }
    }

    // MARK: By a code

    private func welcome(_ code: UInt64, _ key: [UInt8], _ secret: [UInt8]) -> StatusResponse {
        guard let own = try? KeyExchange() else { return StatusResponse(503, "joining needs OpenSSL 3 or 4") }
        newcomers.begin(Newcomers.Exchange(own: own, peer: key, code: code))
        let ownKey = own.publicKey(for: key)
        return StatusResponse(
            sealed: [ownKey, JoinSide.node.proof(secret, code: code, keys: [key, ownKey])].flatMap(\.self))
    }

    private func admit(_ exchange: Newcomers.Exchange, _ sealed: [UInt8]) -> StatusResponse {
        guard let request = exchange.own.open(sealed, from: exchange.peer).flatMap({ JoinRequest($0) })
        else { return StatusResponse(403, "the request isn't sealed for this key exchange") }
        var admission = Admission()
        do { admission = try answer(to: request.address, by: exchange.code) } catch { admission.problem = "\(error)" }
        return StatusResponse(sealed: exchange.own.seal(admission.bytes, for: exchange.peer))
    }

    private func answer(to address: String, by code: UInt64) throws -> Admission {
        let text = try SavedText.decode(snapshot.configuration.source.text)
        let nodes = NodeList.nodes(in: text)
        try require(address, beside: nodes)
        var admission = Admission()
        admission.file = try sharedFile()
        let (node, admissions) = try name(address, by: code, beside: nodes)
        admission.node = node
        // A machine that used the same code a moment ago hasn't polled yet.
        let others = Set(newcomers.present.map(\.id)).union(admissions.nodes(by: code)).subtracting(nodes.map(\.id))
        admission.waits =
            !nodes.contains(NodeList.Machine(id: node, address: address))
            && others.subtracting([node]).count.isMultiple(of: 2)
        return admission
    }

    /// Checks that `address` can be the address of a new node.
    private func require(_ address: String, beside nodes: [NodeList.Machine]) throws(ChangeProblem) {
        let first = nodes.first.flatMap { SocketAddress(address: $0.address, port: 0) }
        guard let own = SocketAddress(address: address, port: 0), own.unusableKind == nil,
            first.map({ $0.isIPv6 == own.isIPv6 && $0.isLoopback == own.isLoopback }) ?? true
        else {
            throw ChangeProblem(
                description: "the other nodes can't reach this machine at \(address): choose an address like "
                    + "\(first?.host ?? "theirs") with --address")
        }
        let (node, living) = (snapshot.node, snapshot.living.map(\.id))
        if let twin = nodes.first(where: { $0.address == address }), twin.id == node || living.contains(twin.id) {
            throw ChangeProblem(
                description:
                    "node \(twin.id) is already running with the address \(address): stop it first, or choose another address of "
                    + "this machine with --address")
        }
        if nodes.count >= Limits.membersMax, !nodes.contains(where: { $0.address == address }) {
            throw ChangeProblem(
                description:
                    "the cluster has \(nodes.count) nodes and can't have more. Remove some from the file and `triad "
                    + "apply` it first")
        }
    }

    /// Assigns the machine's node id through the log, so that no other node assigns the same one.
    private func name(
        _ address: String, by code: UInt64, beside nodes: [NodeList.Machine]
    ) throws(ChangeProblem) -> (String, Admissions) {
        for _ in 0..<5 {
            let snapshot = snapshot
            guard snapshot.hasQuorum else {
                throw ChangeProblem(
                    description:
                        "the node in the code has no quorum (it can't reach a majority of its cluster): run `triad status` there"
                )
            }
            let vault = Vault(gossipKeys: snapshot.documentKeys)
            let known = snapshot.admissions.map { vault.open($0).flatMap { Admissions($0.bytes) } } ?? Admissions()
            guard var admissions = known else {
                throw ChangeProblem(
                    description:
                        "the cluster's list of admissions is sealed with a key that this node doesn't know, or a later version "
                        + "of Triad wrote it: run `triad invite` on another node")
            }
            let former = admissions
            guard let name = admissions.admit(address, by: code, beside: nodes) else {
                throw ChangeProblem(
                    description:
                        "\(Admissions.perCode) other machines have used this code: run `triad invite` on a node to get a "
                        + "new one")
            }
            if admissions == former { return (name, admissions) }
            do throws(DocumentProblem) {
                guard let bytes = vault.seal(admissions.bytes, as: Admissions.document) else { break }
                _ = try changes.desk.change(
                    Admissions.document, to: bytes, replacing: snapshot.admissions?.revision ?? 0)
                return (name, admissions)
            } catch {
                if !error.isOvertaken {
                    throw ChangeProblem(description: "the cluster can't commit the admission now: \(error)")
                }
                // Another machine was admitted at the same time.
                let seen = snapshot.admissions?.revision
                _ = changes.wait(Changes.Limit.heartbeatMs) { self.snapshot.admissions?.revision == seen ? nil : true }
            }
        }
        throw ChangeProblem(description: "the cluster is busy: repeat the command")
    }

    /// This node's configuration, with the keys and files that belong to it.
    private func sharedFile() throws -> SharedFile {
        let configuration = snapshot.configuration
        var file = SharedFile()
        file.text = try snapshot.ownText()
        let json = JSONValue(JSON5.parse(Array(try SavedText.decode(file.text).utf8)).value)
        // The current content of every file that a revision has distributed. `join` reports the missing ones.
        let travelled = (snapshot.log?.revisions ?? []).flatMap { (try? changes.carried(by: $0)) ?? [] }
        file.others = try CarriedFiles(travelled).present(in: snapshot.file.folder)
        let keys = configuration.gossip.keys.map { Base64.encode($0) + "\n" }.joined()
        var secrets = [(name: json["gossip"]["keyFile"].text, bytes: Array(keys.utf8))]
        if let name = json["status"]["tokenFile"].text {
            let path = ConfigurationReader(file: configuration.file) { _ in nil }.resolve(name)
            secrets.append((name, try Disk().read(path, limit: 4_096)))
        }
        for (name, bytes) in secrets {
            let folder = "\(snapshot.file.folder)/"
            let path = name.map { $0.hasPrefix(folder) ? String($0.dropFirst(folder.count)) : $0 }
            guard let path, CarriedFiles.isPath(path) else {
                throw ChangeProblem(
                    description:
                        "this cluster's keys aren't in the directory of its configuration (\(name ?? "they are in environment variables")), so they "
                        + "can't be sent: set the machine up manually")
            }
            file.others.files.append(CarriedFile(path: path, mode: 0o600, bytes: bytes))
        }
        return file
    }

    // MARK: With the gossip key

    private func attend(_ presence: Presence) -> StatusResponse {
        let vault = Vault.joining(snapshot.configuration)
        var answer: PresenceAnswer
        do {
            let own = NodeList.Machine(id: presence.newcomer.id, address: presence.newcomer.address)
            if NodeList.nodes(in: try SavedText.decode(snapshot.configuration.source.text)).contains(own) {
                newcomers.forget(own.id)
                answer = .belongs(try sharedFile())
            } else {
                answer = .waits(ticket: newcomers.note(presence), problem: newcomers.problem)
                grow()
            }
        } catch { answer = .waits(ticket: newcomers.note(presence), problem: "\(error)") }
        return StatusResponse(sealed: vault.seal(answer.bytes, as: "answer to \(presence.number)"))
    }

    /// Adds the waiting machines to the cluster as soon as there are two.
    private func grow() {
        guard newcomers.present.count > 1, newcomers.beginGrowth() else { return }
        do {
            _ = try BackgroundThread(name: "grows") {
                var problem = ""
                do { try takeIn(newcomers.present) } catch { problem = "\(error)" }
                if newcomers.endGrowth(problem), !problem.isEmpty { changes.tell(problem, isError: true) }
            }
        } catch { newcomers.endGrowth("\(error)") }
    }

    private func takeIn(_ present: [Newcomer]) throws {
        // Reread the file: other machines may have been added a moment ago.
        let text = try SavedText.decode(snapshot.ownText())
        let nodes = NodeList.nodes(in: text)
        let missing = present.filter { newcomer in !nodes.contains { $0.id == newcomer.id } }
        let chosen = Array(missing.prefix(min(missing.count, Limits.membersMax -| nodes.count) / 2 * 2))
        if chosen.isEmpty { return }
        let names = chosen.map(\.id).listed
        func problem(_ text: String) -> ChangeProblem {
            ChangeProblem(description: "the cluster can't add \(names): \(text)")
        }
        guard let fresh = NodeList.text(text, with: chosen) else {
            let entries = chosen.map(\.entry).joined(separator: ", ")
            throw problem(
                "`nodes` in its file can't be edited automatically: add \(entries) there, and `triad apply` it")
        }
        // The health of servers has nothing to do with new members.
        let order = ChangeOrder(
            text: Array(fresh.utf8), name: "the file with \(names)", note: "\(names) joined", from: Self.author,
            atMs: System.wallMilliseconds(), isAtOnce: true)
        let outcome = changes.perform(.apply(order))
        if outcome.status != 200 { throw problem(outcome.text) }
    }
}
