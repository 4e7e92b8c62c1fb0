// SimulatedPorts: a node's gossip sockets and its status port. Datagrams are delayed, reordered and lost.

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeAdminServer
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeFence
@testable import NodeStatus
@testable import NodeSupport
@testable import Proxy

final class SimulatedGossipPorts: DatagramPorts {
    private let process: SimulatedProcess
    private(set) var addresses: [SocketAddress] = []
    /// Other programs have bound these.
    var taken: [SocketAddress] = []
    private var inbox: [(bytes: [UInt8], source: SocketAddress, target: SocketAddress)] = []

    init(_ process: SimulatedProcess) { self.process = process }

    func listen(at wanted: [SocketAddress], to members: [SocketAddress]) -> [(
        address: SocketAddress, error: SystemError
    )] {
        addresses = wanted.filter { !taken.contains($0) }
        return wanted.filter(taken.contains).map { ($0, SystemError(call: "bind", code: 98)) }
    }

    func send(_ datagram: [UInt8], from source: SocketAddress, to target: SocketAddress) -> Transfer? {
        process.world.send(datagram, of: process.id, from: source, to: target)
        return .moved(datagram.count)
    }

    func receive() -> (bytes: [UInt8], source: SocketAddress, target: SocketAddress)? { inbox.popLast() }

    func dropsOfKernel() -> UInt64 { 0 }

    fileprivate func deliver(_ datagram: [UInt8], from source: SocketAddress, to target: SocketAddress) {
        process.wake(.gossip, withinMs: 2) { self.inbox.append((datagram, source, target)) }
    }
}

extension SimulatedWorld {
    func send(_ datagram: [UInt8], of sender: String, from source: SocketAddress, to target: SocketAddress) {
        guard let node = nodes.first(where: { $0.gossipPorts.addresses.contains(target) }), connects(sender, node.id),
            number(below: 100) >= lossPercent
        else { return }
        node.gossipPorts.deliver(datagram, from: source, to: target)
    }
}

/// A request to the status port.
final class SimulatedCall {
    let request: AdminRequest
    var hasDisconnected = false
    fileprivate(set) var response: StatusResponse?

    init(_ request: AdminRequest) { self.request = request }
}

final class SimulatedStatusPort: StatusPortDriver {
    private let process: SimulatedProcess
    var access: StatusAccess
    var tls: TLSServer?
    var denied: UInt64 = 0
    var turnedAway: UInt64 = 0
    var livePages: [[String]] = []
    var denial: MarkedText?
    var origin = RequestOrigin(
        client: SocketAddress("127.0.0.1:50000") ?? .nowhere, server: SocketAddress("127.0.0.1:8084"), isTLS: false)
    /// A ticket's slot is an index.
    private(set) var calls: [SimulatedCall] = []
    private(set) var published: [StatusEvent] = []
    private(set) var frames: [[UInt8]] = []
    /// The response to the last `get`.
    private(set) var page: StatusResponse?
    private var takenCount = 0
    private var views: [StatusView] = []

    init(_ process: SimulatedProcess, access: StatusAccess) { (self.process, self.access) = (process, access) }

    @discardableResult
    func post(_ request: AdminRequest) -> SimulatedCall {
        calls.append(SimulatedCall(request))
        process.wake(.statusConnection)
        return calls[calls.count - 1]
    }

    func get(_ view: StatusView) {
        page = nil
        process.wake(.statusConnection) { self.views.append(view) }
    }

    func drainAdminRequests() -> [(AdminTicket, AdminRequest)] {
        (exchange(&takenCount, with: calls.count)..<calls.count).map {
            (AdminTicket(slot: $0, generation: 0), calls[$0].request)
        }
    }

    func answer(_ ticket: AdminTicket, _ response: StatusResponse, now: UInt64) {
        let call = calls[ticket.slot]
        if call.response != nil {
            process.world.fail("one response: \(process.id) responded twice to \(call.request.path)")
        }
        call.response = response
    }

    func drainViews(where isWanted: (StatusView) -> Bool) -> [StatusView] {
        if views.isEmpty { return [] }
        defer { views.removeAll(where: isWanted) }
        return views.filter(isWanted)
    }

    func hasDisconnected(_ ticket: AdminTicket) -> Bool {
        calls.indices.contains(ticket.slot) && calls[ticket.slot].hasDisconnected
    }
    func origin(of ticket: AdminTicket) -> RequestOrigin? { origin }
    func respond(_ view: StatusView, _ response: StatusResponse, now: UInt64) { page = response }
    func publish(_ events: [StatusEvent], now: UInt64) { published += events }
    func show(_ frame: [UInt8], opened: [String], now: UInt64) { frames.append(frame) }
    func pollDenials(now: UInt64) -> MarkedText? { denial.take() }
}

extension StatusResponse {
    var bodyText: String { String(decoding: body, as: UTF8.self) }
}
