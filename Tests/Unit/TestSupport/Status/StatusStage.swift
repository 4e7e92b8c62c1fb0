// StatusStage: a status port and its clients over real sockets on loopback, for tests. All share one thread and one reactor; every
// wait has a deadline.

import CLinux
import Glibc
import Gossip
import Proxy
import Testing

@testable import CommonTestSupport
@testable import NodeAdminAPI
@testable import NodeAdminServer
@testable import NodeConfiguration
@testable import NodeStatus

/// The server, its clients and the reactor that drives both; the runtime's part is played with a sample report.
struct StatusStage: ~Copyable {
    let reactor: Reactor
    var server: StatusServer
    var report = StatusReport.sample()
    private(set) var asked: [(ticket: AdminTicket, request: AdminRequest)] = []
    private var clients: [Int32] = []
    private(set) var received: [[UInt8]] = []
    private(set) var closed: [Bool] = []
    /// Views other than `/health` are left to the test.
    var holdsViews = false
    /// Clients that read nothing.
    var idleReaders: Set<Int> = []
    /// Added to the clock, to make deadlines pass.
    var skippedNs: UInt64 = 0
    /// The clock goes with the loop's turns, so that no deadline passes because this thread stood still.
    private var turnsNs: UInt64 = 1_000_000_000_000

    init(_ access: StatusAccess = StatusAccess(token: "sesame", names: StatusNames())) throws {
        let reactor = try Reactor()
        let server = StatusServer(listenerKind: 6, connectionKind: 7, access: access)
        let any = SocketAddress(high: 0x7f00_0001 << 32, low: 0, port: 0, isIPv6: false)
        if let problem = server.listeners.listen(at: [any], reactor: reactor).first { throw problem }
        self.reactor = reactor
        self.server = server
    }

    deinit { for client in clients where client >= 0 { System.close(client) } }

    var now: UInt64 { turnsNs + skippedNs }

    /// - Parameter source: the client's own address, of those that are the machine itself.
    mutating func connect(from source: String = "127.0.0.1") throws -> Int {
        let port = try #require(server.listeners.ports.first)
        let address = try #require(SocketAddress("127.0.0.1:\(port)"))
        let client = try System.socket(AF_INET, SOCK_STREAM.rawValue)
        try System.bind(client, try #require(SocketAddress(address: source, port: 0)))
        try #require(System.connect(client, address) == 0)
        clients.append(client)
        received.append([])
        closed.append(false)
        try reactor.register(client, Token(kind: 1, slot: clients.count - 1))
        return clients.count - 1
    }

    func send(_ client: Int, _ text: String) {
        let bytes = Array(text.utf8)
        guard case .moved(bytes.count) = System.write(clients[client], bytes, from: 0) else {
            Issue.record("the client could not send \(bytes.count) bytes")
            return
        }
    }

    mutating func hangUp(_ client: Int) {
        System.close(clients[client])
        clients[client] = -1
    }

    func text(_ client: Int) -> String { String(decoding: received[client], as: UTF8.self) }

    /// Turns the loop until `condition` holds; false when it didn't within `limitMs`.
    mutating func run(limitMs: Int = waitMsMax, until condition: (borrowing StatusStage) -> Bool) -> Bool {
        let end = System.bootNanoseconds() + UInt64(limitMs) * 1_000_000
        while !condition(self) {
            if System.bootNanoseconds() > end { return false }
            turn()
        }
        return true
    }

    /// Turns the loop a few times: long enough for what is under way on the loopback interface.
    mutating func settle(_ turns: Int = 10) { for _ in 0..<turns { turn() } }

    private mutating func turn() {
        turnsNs += 1_000_000
        let count = reactor.wait(timeoutMs: 5)
        for index in 0..<count {
            let (token, readiness) = reactor.event(at: index)
            if token.kind == 1 {
                if !idleReaders.contains(token.slot) { receive(token.slot) }
            } else {
                server.handle(token, readiness, now: now, reactor: reactor)
            }
        }
        if let deadline = server.deadline, deadline <= now { server.tick(now: now, reactor: reactor) }
        for view in server.drainViews(where: { [holdsViews] in !holdsViews || $0 == .health }) {
            server.respond(view, view.response(report), now: now)
        }
        for (ticket, request) in server.drainAdminRequests() { asked.append((ticket, request)) }
    }

    mutating func receive(_ client: Int) {
        while clients[client] >= 0 {
            switch System.read(clients[client], onto: &received[client], atMost: 65_536) {
            case .moved: continue
            case .wouldBlock: return
            case .ended, .failed:
                closed[client] = true
                return
            }
        }
    }

    /// One request on a connection of its own: what came until the server closed.
    mutating func exchange(_ request: String, from source: String = "127.0.0.1") throws -> String {
        let client = try connect(from: source)
        #expect(run { _ in true })
        send(client, request)
        #expect(run { $0.closed[client] }, "no end of the answer to \(request.debugDescription)")
        return text(client)
    }

    mutating func get(_ path: String, _ fields: String = "") throws -> String {
        try exchange("GET \(path) HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\(fields)\r\n")
    }

    mutating func post(_ path: String, _ body: String, _ fields: String = "Authorization: Bearer sesame\r\n") throws
        -> Int
    {
        let client = try connect()
        send(
            client,
            "POST \(path) HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: \(body.utf8.count)\r\n\(fields)\r\n\(body)"
        )
        return client
    }
}

func status(_ answer: String) -> Int? {
    answer.hasPrefix("HTTP/1.1 ") ? Int(answer.dropFirst(9).prefix(3)) : nil
}

func body(_ answer: String) -> String {
    guard let end = answer.firstRange(of: "\r\n\r\n") else { return "" }
    return String(answer[end.upperBound...])
}
