// StatusConnection: a client of the status port, and who gives way when all places are taken. StatusServer moves it through its phases.
//
// Nobody is counted out: one client may have every place while nobody else wants one. When they are all taken, a newcomer gets
// that of a client that says nothing, or hasn't finished its request, or of the address with the most places. What can't be had so
// are places that are kept: some for checks of balancers, some for the machine itself, whose operator may be needed now.

import Proxy

struct StatusConnection {
    /// Which places there are. A newcomer tries them in this order.
    enum Place: CaseIterable {
        case any
        /// For the machine itself.
        case machine
        /// For `/health` and `/ready`, which balancers ask.
        case checks

        var count: Int { self == .any ? StatusServer.Limit.connections : StatusServer.Limit.connectionsKept }
    }

    enum Phase: Equatable {
        case reading
        /// Its token or password is looked at later, since others from there were wrong.
        case waitingForTurn(StatusRequest, since: UInt64)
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
    /// It comes from this machine.
    var isMachine = false
    /// The client has closed its side of the connection.
    var isPeerClosed = false
    var openedNs: UInt64 = 0
    var place = Place.any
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
    /// A long body may come.
    var mayUpload = false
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
    var unsent: Int { output.count + body.count - sent }
    var isIdle: Bool { isOpen && phase == .reading && input.isEmpty && !isShaking }

    /// It waits for something that is being made, or done.
    fileprivate var isServed: Bool {
        switch phase {
        case .waitingForView, .takenView, .waitingForAnswer: true
        default: false
        }
    }
}

extension [StatusConnection] {
    /// Whose place of this kind a newcomer gets when all are taken; nil: nobody's.
    func whoGivesWay(to source: SocketAddress, in place: StatusConnection.Place) -> Int? {
        var places: [SocketAddress: Int] = [:]
        for client in self where client.isOpen { places[client.source, default: 0] += 1 }
        let own = places[source, default: 0] + 1
        let others = indices.filter { slot in
            let client = self[slot]
            guard client.isOpen, client.place == place, !client.isServed else { return false }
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
