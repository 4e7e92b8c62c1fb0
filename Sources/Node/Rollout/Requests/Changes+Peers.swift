// Changes+Peers: sends requests to other nodes' status ports, and responds to theirs. Only `PeerCall` runs on the
// control thread.
//
//     POST /nodes     sealed: a unique number, the incarnation of the receiving node, the request
//     200             sealed for that number: the response
//
// Configurations may hold secrets, and the status port may use plain HTTP. So both directions are sealed with a key
// derived from the gossip key. A recording can't be replayed: a request is valid once, for one incarnation of one node,
// and a response for one request.

import Gossip
package import NodeAdminAPI
import NodeConfiguration
import NodeHTTPClient
package import NodeSupport
import Proxy

extension Changes {
    /// Sends a request to a node, which may be this one, and waits for the response.
    func request(_ request: PeerRequest, of node: String) -> Result<PeerResponse, NodeProblem> {
        if node == snapshot.node { return respond(to: request) }
        func peer() -> NodeSnapshot.Peer? { snapshot.peers.first { $0.id == node } }
        guard let known = peer() else { return .failure(NodeProblem(description: "it isn't a member any more")) }
        let result = Result { () throws(NodeProblem) in try send(request, to: known) }
        guard case .failure(let problem) = result, problem.isStale,
            let restarted = wait(Limit.heartbeatMs, { peer().flatMap { $0.boot == known.boot ? nil : $0 } })
        else { return result }
        return Result { () throws(NodeProblem) in try send(request, to: restarted) }
    }

    /// A configuration or files, from this node's history or from another node's.
    /// - Parameter node: the node that most likely has them.
    package func content(_ hash: String, _ kind: History.Kind, from node: String) throws -> [UInt8] {
        let (history, living) = (snapshot.file.history, snapshot.living.map(\.id))
        if let own = history.bytes(hash, kind) { return own }
        var problem = "no other node is reachable"
        for id in living.filter({ $0 == node }) + living.filter({ $0 != node }) {
            switch request(.content(hash, kind), of: id) {
            case .success(.content(let bytes)) where History.hash(bytes) == hash:
                try history.keep(bytes, as: kind)
                return bytes
            case .success: problem = "\(id) doesn't have it"
            case .failure(let failure): problem = "\(id): \(failure)"
            }
        }
        throw ChangeProblem(status: 503, description: "the revision's content can't be fetched: \(problem)")
    }

    /// The files that came with a revision.
    func carried(by revision: Revision) throws -> [CarriedFile] {
        try revision.files.flatMap { CarriedFiles(try content($0, .files, from: revision.node)) }?.files ?? []
    }

    private func send(_ request: PeerRequest, to peer: NodeSnapshot.Peer) throws(NodeProblem) -> PeerResponse {
        // The numbers grow, as `ReplayWindow` needs. A wrong clock matters only once the window is full.
        let (snapshot, number) = (
            snapshot, UInt64(clamping: System.wallMilliseconds()) << 20 | UInt64.random(in: 0..<1 << 20)
        )
        var writer = ByteWriter(reserving: 512)
        writer.fixed64(number)
        writer.fixed64(peer.boot)
        writer.block(request.bytes)
        guard let address = peer.address, let sealed = snapshot.vault.seal(writer.bytes, as: "question to \(peer.id)")
        else { throw NodeProblem(description: "requests between nodes need OpenSSL and a gossip key") }
        let response: HTTPAnswer
        do {
            response = try HTTPCall.post(
                sealed, to: ChangeRequest.nodesPath, at: address, usesTLS: snapshot.configuration.status.usesTLS,
                timeoutMs: request.timeoutMs)
        } catch {
            let text =
                "its status port (\(address)) doesn't respond: \(error). Nodes must reach each other's status ports"
            throw NodeProblem(description: text, isUnreachable: true)
        }
        switch response.status {
        case 200: break
        case 400, 404:
            throw NodeProblem(
                description: "its version of Triad doesn't support this; upgrade it first", isUnsupported: true)
        default:
            let text = "it responds with status \(response.status): \(StatusText.firstLine(response.text))"
            throw NodeProblem(description: text, isStale: response.status == 409)
        }
        guard let bytes = snapshot.vault.open(response.body, as: "answer to \(number)") else {
            throw NodeProblem(description: "its response is sealed with another gossip key")
        }
        return try PeerResponse(bytes, to: request)
    }

    package func respond(to call: PeerCall) -> StatusResponse {
        let response = PeerResponse.encode(respond(to: call.request), to: call.request)
        return StatusResponse(sealed: snapshot.vault.seal(response, as: "answer to \(call.number)"))
    }

    private func respond(to request: PeerRequest) -> Result<PeerResponse, NodeProblem> {
        switch request {
        case .content(let hash, let kind): return .success(.content(snapshot.file.history.bytes(hash, kind) ?? []))
        case .examine(let proposal): return .success(.examination(examine(proposal)))
        case .attempt: return .success(.content([]))
        case .progress: return .success(.progress(progress))
        case .sample: return .success(.sample(TrafficSample(dataPlane, snapshot.configuration)))
        case .fileDigest: return .success(.text(fileDigest()))
        case .binary:
            return askControlThread(request).flatMap { _ in
                Result { () throws(NodeProblem) in
                    let (version, used) = (try InstalledBinary.version(), snapshot.configuration)
                    if let obstacle = RestartCheck(used, node: snapshot.node).run().obstacle {
                        throw NodeProblem(description: "it wouldn't start again: \(obstacle)")
                    }
                    if fileDigest() == used.source.hash { try InstalledBinary.checkSettings(in: used.file) }
                    try InstalledBinary.checkData(in: used.data)
                    return .text(version)
                }
            }
        case .restart, .standing, .canaryOffer, .canary: return askControlThread(request).map(addingTraffic)
        }
    }

    /// Reading the data plane's counters takes too long for the control thread.
    private func addingTraffic(_ response: PeerResponse) -> PeerResponse {
        func stats(_ configuration: Configuration) -> TrafficStats {
            TrafficStats(dataPlane.metrics, configuration, workers: dataPlane.workers)
        }
        let snapshot = snapshot
        switch response {
        case .offer(var offer):
            if offer.obstacle.isEmpty, !snapshot.configuration.frontends.contains(where: { $0.mode == .http }) {
                offer.obstacle = "there is no HTTP frontend"
            } else if offer.obstacle.isEmpty {
                let obstacle = CanaryAnalysis.obstacle(
                    requestsPerMinute: snapshot.rates.requests, connectionsPerMinute: snapshot.rates.connections,
                    busiestClientShare: dataPlane.busiestClientShare())
                offer.obstacle = obstacle ?? ""
            }
            offer.stats = stats(snapshot.configuration)
            return .offer(offer)
        case .canary(let report):
            return .canary(
                CanaryReport(state: report.state, stats: stats(snapshot.candidate ?? snapshot.configuration)))
        default: return response
        }
    }
}

/// An authenticated request of another node. The control thread opens it, so that junk and replays never occupy a
/// thread.
package struct PeerCall: Sendable {
    package let number: UInt64
    let request: PeerRequest

    package init(_ body: [UInt8], _ snapshot: NodeSnapshot, _ replays: inout ReplayWindow) throws(ChangeProblem) {
        guard let bytes = snapshot.vault.open(body, as: "question to \(snapshot.node)") else {
            throw ChangeProblem(status: 403, description: "the request isn't sealed for this node with its gossip key")
        }
        var reader = ByteReader(bytes)
        let (number, boot) = (reader.fixed64(), reader.fixed64())
        guard let request = PeerRequest(reader.block(limit: 64 << 10)), reader.finished else {
            throw ChangeProblem(status: 400, description: "triad \(Version.text) doesn't support this request")
        }
        guard boot == snapshot.boot, replays.accept(number) else {
            throw ChangeProblem(
                status: 409, description: "the request was a duplicate, or this node has restarted since")
        }
        (self.number, self.request) = (number, request)
    }
}

extension PeerRequest {
    fileprivate var timeoutMs: Int {
        switch self {
        case .examine, .binary: 20_000
        case .sample, .canary: 3_000
        default: 10_000
        }
    }
}

extension StatusResponse {
    /// - Parameter bytes: nil if sealing failed.
    init(sealed bytes: [UInt8]?) {
        self =
            bytes.map { StatusResponse(200, type: "application/octet-stream", body: $0) }
            ?? StatusResponse(503, "the response can't be sealed")
    }
}
