// PeerCall and IncomingCall: the two ends of a request between nodes. They seal and open the messages, and do no I/O.
//
//     POST /nodes     sealed: a unique number, the incarnation of the receiving node, the request
//     200             sealed for that number: the response
//
// Configurations may hold secrets, and the status port may use plain HTTP. So both directions are sealed with a key
// derived from the gossip key. A recording can't be replayed: a request is valid once, for one incarnation of one node,
// and a response for one request.

import Gossip
package import NodeAdminAPI
import NodeCertificates
package import NodeConfiguration
package import NodeSupport
package import Proxy

package typealias PeerResult = Result<PeerResponse, PeerRequestError>

package struct PeerCall: Sendable, Equatable {
    private let number: UInt64
    package let peer: NodeSnapshot.Peer
    package let address: SocketAddress
    package let usesTLS: Bool
    package let request: PeerRequest
    package let body: [UInt8]
    private let vault: Vault

    package init(
        _ request: PeerRequest, to peer: NodeSnapshot.Peer, _ configuration: Configuration, wallMs: Int64,
        random: UInt64
    ) throws(PeerRequestError) {
        // The numbers grow, as `ReplayWindow` needs. A wrong clock matters only once the window is full.
        number = UInt64(clamping: wallMs) << 20 | random & 0xf_ffff
        self.request = request
        self.peer = peer
        usesTLS = configuration.status.usesTLS
        vault = .calls(configuration)
        var writer = ByteWriter(reserving: 512)
        writer.fixed64(number)
        writer.fixed64(peer.boot)
        writer.block(request.bytes)
        guard let address = peer.address, let body = vault.seal(writer.bytes, as: "question to \(peer.id)") else {
            throw PeerRequestError(description: "requests between nodes need OpenSSL and a gossip key")
        }
        (self.address, self.body) = (address, body)
    }

    package var timeoutMs: Int {
        switch request {
        case .examine, .binary: 20_000
        case .sample, .canary, .search: 3_000
        // A returning node serves with its old files meanwhile.
        case .files: 1_000
        default: 10_000
        }
    }

    package func unreachable(_ reason: String) -> PeerResult {
        let text = "its status port (\(address)) doesn't respond: \(reason). Nodes must reach each other's status ports"
        return .failure(PeerRequestError(description: text, isUnreachable: true))
    }

    package func result(status: Int, body: [UInt8]) -> PeerResult {
        switch status {
        case 200:
            guard let bytes = vault.open(body, as: "answer to \(number)") else {
                return .failure(PeerRequestError(description: "its response is sealed with another gossip key"))
            }
            return Result { () throws(PeerRequestError) in try PeerResponse(bytes, to: request) }
        case 400, 404:
            let text = "its version of Triad doesn't support this; upgrade it first"
            return .failure(PeerRequestError(description: text))
        default:
            let text =
                "it responds with status \(status): \(StatusText.firstLine(String(decoding: body, as: UTF8.self)))"
            return .failure(PeerRequestError(description: text, isStale: status == 409))
        }
    }
}

/// An authenticated request of another node. The control thread opens it, so that junk and replays never occupy a
/// thread.
package struct IncomingCall: Sendable {
    package let request: PeerRequest
    private let number: UInt64
    private let vault: Vault

    package init(
        _ body: [UInt8], to node: String, boot: UInt64, _ configuration: Configuration, _ replays: inout ReplayWindow
    ) throws(ChangeError) {
        vault = .calls(configuration)
        guard let bytes = vault.open(body, as: "question to \(node)") else {
            throw ChangeError(status: 403, description: "the request isn't sealed for this node with its gossip key")
        }
        var reader = ByteReader(bytes)
        let (number, addressed) = (reader.fixed64(), reader.fixed64())
        guard let request = PeerRequest(reader.block(limit: 64 << 10)), reader.finished else {
            throw ChangeError(status: 400, description: "triad \(Version.text) doesn't support this request")
        }
        guard addressed == boot, replays.accept(number) else {
            throw ChangeError(
                status: 409, description: "the request was a duplicate, or this node has restarted since")
        }
        (self.number, self.request) = (number, request)
    }

    package func response(_ result: PeerResult) -> StatusResponse {
        if case .failure(.busy) = result { return .busy }
        return StatusResponse(sealed: vault.seal(PeerResponse.encode(result, to: request), as: "answer to \(number)"))
    }
}

extension Vault {
    fileprivate static func calls(_ configuration: Configuration) -> Vault {
        Vault(gossipKeys: configuration.gossip.keys, purpose: "changes")
    }
}

extension PeerRequestError {
    /// A kind of background task has reached its limit.
    package static let busy = PeerRequestError(description: "too many requests at once")
}

extension StatusResponse {
    package static let busy = admin(503, PeerRequestError.busy.description)

    /// - Parameter bytes: nil if sealing failed.
    init(sealed bytes: [UInt8]?) {
        self =
            bytes.map { StatusResponse(200, type: "application/octet-stream", body: $0) }
            ?? StatusResponse(503, "the response can't be sealed")
    }
}
