// StatusConnection: a client of the status port, and which client is evicted when all slots are taken. StatusServer drives its phases.
//
// No source has a limit of its own while slots are free. When all are taken, a new client evicts one that is idle, hasn't finished its
// request, or belongs to the source with the most connections. Some slots are reserved: for the other nodes, for the machine itself,
// and for health checks.

import Gossip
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
        /// Its token or password is looked at later, since others from there were wrong.
        case waitingForTurn(StatusRequest, since: UInt64)
        /// The head is authenticated, and another upload is in progress.
        case waitingToUpload(StatusRequest, since: UInt64)
        case uploading(StatusRequest)
        case waitingForView(StatusView)
        /// It is being made.
        case takenView(StatusView)
        case waitingForAnswer
        case writing
        case streaming
        /// A page that is shown live.
        case watching
        case lingering
    }

    var generation: UInt32 = 0
    /// -1: the slot is free.
    var channel = Channel.none
    /// Whose places it counts among: an address, or a network of IPv6.
    var source = SocketAddress(high: 0, low: 0, port: 0, isIPv6: false)
    var origin: RequestOrigin?
    /// The client has closed its side of the connection.
    var isPeerClosed = false
    var openedNs: UInt64 = 0
    var pool = Pool.any
    var phase = Phase.reading
    var input: [UInt8] = []
    var output: [UInt8] = []
    /// Follows `output`. Shared with all who get the same answer, which has a number.
    var body: [UInt8] = []
    var answer = 0
    /// Of both.
    var sent = 0
    var keepsAlive = false
    var omitsBody = false
    /// Of an event stream: clients' paths and addresses, too.
    var seesClients = false
    var toldToContinue = false
    /// The digest of an upload so far. Hashing it at the end would delay the heartbeats.
    var uploadDigest = SHA256()
    var refused = false
    /// A request isn't looked for before the input has that many bytes; below it, `searched` were in vain.
    var neededBytes = 1
    var searched = 0
    /// Bytes read only to be forgotten.
    var forgotten = 0
    /// It stopped in the middle for the sake of others.
    var goesOn = false
    /// Its TLS handshake isn't complete.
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

    var unsent: Int { output.count + body.count - sent }
    var isIdle: Bool { isOpen && phase == .reading && input.isEmpty && !isShaking }

    /// It waits for something that is being made, or done.
    fileprivate var isServed: Bool {
        switch phase {
        case .uploading, .waitingForView, .takenView, .waitingForAnswer: true
        default: false
        }
    }
}

extension [StatusConnection] {
    /// Whose place of this kind a newcomer gets when all are taken; nil: nobody's.
    func whoGivesWay(to source: SocketAddress, in pool: StatusConnection.Pool) -> Int? {
        var places: [SocketAddress: Int] = [:]
        for client in self where client.isOpen { places[client.source, default: 0] += 1 }
        let own = places[source, default: 0] + 1
        let others = indices.filter { slot in
            let client = self[slot]
            guard client.isOpen, client.pool == pool, !client.isServed else { return false }
            // Whose request was taken gives way only to a source that has clearly less.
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
    /// Who a client is to the status port. An IPv6 client has at least a /64 to choose addresses from.
    var source: SocketAddress { SocketAddress(high: high, low: 0, port: 0, isIPv6: isIPv6) }
}
