// StatusConnection: a client of the status port, and which client is evicted when all slots are taken. StatusServer
// drives its phases.
//
// No source has a limit of its own while slots are free. When all are taken, a new client evicts one that is idle,
// hasn't finished its request, or belongs to the source with the most connections. Some slots are reserved: for the
// other nodes, for the machine itself, and for health checks.

import Gossip
import NodeAdminAPI
import NodeConfiguration
import Proxy

struct StatusConnection {
    /// The groups of slots. A new client tries those that it may use in this order.
    enum Pool: CaseIterable {
        /// For the other nodes.
        case peers
        case any
        /// For the machine itself.
        case machine
        /// For `/health` and `/ready`, which load balancers poll.
        case checks

        var count: Int {
            switch self {
            case .any: StatusServer.Limit.connections
            case .peers: StatusServer.Limit.connectionsKept * 4
            case .machine, .checks: StatusServer.Limit.connectionsKept
            }
        }
    }

    enum Phase: Equatable {
        case reading
        /// Authentication is delayed, because the source recently sent wrong credentials.
        case waitingForTurn(StatusRequest, since: UInt64)
        /// The head is authenticated, and another upload is in progress.
        case waitingToUpload(StatusRequest, since: UInt64)
        case uploading(StatusRequest)
        case waitingForView(StatusView)
        /// The reporter is rendering the view.
        case takenView(StatusView)
        case waitingForAnswer
        case writing
        case streaming
        /// The client receives the live page's updates.
        case watching
        case lingering
    }

    struct Sealing {
        let seal: BodySeal
        /// Takes the place of `body`. It is sealed record by record as it is sent, and nil after the last.
        var response: StatusResponse?
        var nextRecord = 0
    }

    var generation: UInt32 = 0
    /// -1: the slot is free.
    var channel = Channel.none
    /// The source whose slots this connection counts toward: an IPv4 address or an IPv6 /64.
    var source = SocketAddress.nowhere
    var origin: RequestOrigin?
    /// The client has closed its side of the connection.
    var isPeerClosed = false
    var openedNs: UInt64 = 0
    var pool = Pool.any
    var phase = Phase.reading
    var input: [UInt8] = []
    var output: [UInt8] = []
    /// Sent after `output`. Shared by all clients that get the same response, which `answer` identifies.
    var body: [UInt8] = []
    var answer = 0
    /// Bytes sent of `output` and `body` together.
    var sent = 0
    var keepsAlive = false
    var omitsBody = false
    /// What the reader of an event stream or a live page sees.
    var stream = StatusView.events
    var sentContinue = false
    /// The sender of the current request.
    var caller = StatusAccess.Caller.anybody
    /// nil unless the current request and its response are encrypted.
    var sealing: Sealing?
    /// The digest of an upload so far. Hashing it at the end would delay the heartbeats.
    var uploadDigest = SHA256()
    var refused = false
    /// Parsing waits until the input has this many bytes. The first `searched` bytes contain no end of a head.
    var neededBytes = 1
    var searched = 0
    /// Bytes that were read and discarded.
    var forgotten = 0
    /// The connection yielded to others with work left to do.
    var goesOn = false
    /// The TLS handshake is in progress.
    var isShaking = false
    var deadlineNs: UInt64 = .max

    var isOpen: Bool { channel.isThere }

    mutating func receive() -> Transfer { channel.receive(onto: &input, atMost: 16 << 10) }

    /// The input that has arrived behind the head is the beginning of the upload, which is longer than one read.
    mutating func beginUpload(of length: Int) {
        input.reserveCapacity(length)
        uploadDigest = SHA256()
        uploadDigest.update(input)
    }

    mutating func receiveUpload(of length: Int) -> Transfer {
        var piece: [UInt8] = []
        let transfer = channel.receive(onto: &piece, atMost: min(16 << 10, length - input.count))
        uploadDigest.update(piece)
        input += piece
        return transfer
    }

    /// A small body goes out with the head, and a large one is shared among its readers.
    mutating func begin(_ response: StatusResponse, answer: Int) {
        output += response.head(keepsAlive: keepsAlive, isSealed: sealing != nil)
        if omitsBody { return }
        self.answer = answer
        if sealing != nil {
            sealing?.response = response
            // After a failure, the server tries again and closes the connection.
            _ = sealNextRecord()
        } else if response.body.count < StatusServer.Limit.streamBacklogBytes / 4 {
            output += response.body
        } else {
            body = response.body
        }
    }

    /// Appends the next record of a sealed response to `output`; false if OpenSSL fails.
    mutating func sealNextRecord() -> Bool {
        guard let next = sealing, let response = next.response else { return true }
        guard let record = next.seal.record(next.nextRecord, of: response.body, status: response.status) else {
            return false
        }
        output += record
        sealing?.nextRecord += 1
        if sealing?.nextRecord == BodySeal.records(for: response.body.count) { sealing?.response = nil }
        return true
    }

    /// The size of the response that this connection keeps in memory, maybe together with others.
    var heldBytes: Int { sealing?.response?.body.count ?? body.count }
    var unsent: Int { output.count + body.count - sent }
    var isIdle: Bool { isOpen && phase == .reading && input.isEmpty && !isShaking }

    /// The request is being uploaded or processed.
    fileprivate var isServed: Bool {
        switch phase {
        case .uploading, .waitingForView, .takenView, .waitingForAnswer: true
        default: false
        }
    }
}

extension [StatusConnection] {
    /// The slot in `pool` to evict for a new client when all are taken; nil if none may be evicted.
    func slotToEvict(to source: SocketAddress, in pool: StatusConnection.Pool) -> Int? {
        var places: [SocketAddress: Int] = [:]
        for client in self where client.isOpen { places[client.source, default: 0] += 1 }
        let own = places[source, default: 0] + 1
        let others = indices.filter { slot in
            let client = self[slot]
            guard client.isOpen, client.pool == pool, !client.isServed else { return false }
            // A client whose request was accepted is evicted only for a source with clearly fewer connections.
            return client.phase == .reading || places[client.source, default: 0] > own
        }
        return others.max { rank($0, places) < rank($1, places) }
    }

    private func rank(_ slot: Int, _ places: [SocketAddress: Int]) -> (Int, Int, Int, UInt64) {
        let client = self[slot]
        return (
            client.phase == .reading ? 1 : 0, places[client.source, default: 0], client.isIdle ? 1 : 0,
            .max - client.openedNs
        )
    }
}

extension SocketAddress {
    /// The client's identity for the status port's limits. An IPv6 client can choose from at least a /64.
    var source: SocketAddress { SocketAddress(high: high, low: 0, port: 0, isIPv6: isIPv6) }
}

extension StatusConnection {
    /// The client's address; nil if it is this machine's.
    var remote: SocketAddress? { origin?.hasMachineAddress == true ? nil : origin?.client ?? .nowhere }
}
