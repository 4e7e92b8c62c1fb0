// StatusClientTests: the commands' URL, HTTP client and whole command lines, against a status port on a thread of its
// own and against ports that refuse, freeze or answer nonsense.

import CLinux
import Glibc
import Proxy
import Synchronization
import Testing

@testable import CommonTestSupport
@testable import NodeAdminAPI
@testable import NodeAdminServer
@testable import NodeCommands
@testable import NodeConfiguration
@testable import NodeHTTPClient
@testable import NodeStatus
@testable import NodeSupport
@testable import StatusTestSupport
@testable import Triad

/// A status port that runs beside the test until `stop`; it answers changes as a runtime would.
private final class Port: Sendable {
    private let port = Mutex<UInt16>(0)
    /// The changes that a raw port has received.
    let posts = Count()
    private let stopped = Atomic(false)
    private let thread = Mutex<pthread_t?>(nil)

    /// A thread of its own: the pool's are few, and all tests share them.
    private final class Work {
        let body: () -> Void
        init(_ body: @escaping () -> Void) { self.body = body }
    }

    /// - Parameter raw: answer every connection with these bytes and close, instead of running a status server;
    ///   empty: never answer.
    /// - Parameter ready: with `raw`, the response to `/ready`.
    init(
        _ access: StatusAccess = StatusAccess(token: "sesame"), raw: String? = nil, ready: String? = nil,
        until isTime: @escaping @Sendable () -> Bool = { true }
    ) throws {
        let work = Work { [self] in
            do {
                if let raw { try serveRaw(raw, ready, isTime) } else { try serve(access) }
            } catch { Issue.record(error) }
        }
        var started = pthread_t()
        let outcome = pthread_create(
            &started, nil,
            { argument in
                if let argument { Unmanaged<Work>.fromOpaque(argument).takeRetainedValue().body() }
                return nil
            }, Unmanaged.passRetained(work).toOpaque())
        try #require(outcome == 0)
        thread.withLock { $0 = started }
        let isThere = eventually { port.withLock { $0 } != 0 }
        try #require(isThere)
    }

    var url: String { "http://127.0.0.1:\(port.withLock { $0 })" }

    func client(timeoutMs: Int = waitMsMax, token: String? = nil) throws -> HTTPClient {
        HTTPClient(url: try StatusURL(url), timeoutMs: timeoutMs, token: token)
    }

    func stop() {
        stopped.store(true, ordering: .relaxed)
        if let thread = thread.withLock({ $0 }) { pthread_join(thread, nil) }
    }

    private static let any = SocketAddress(high: 0x7f00_0001 << 32, low: 0, port: 0, isIPv6: false)

    private func serve(_ access: StatusAccess) throws {
        let reactor = try Reactor()
        let server = StatusServer(listenerKind: 6, connectionKind: 7, access: access)
        if let problem = server.listeners.listen(at: [Self.any], reactor: reactor).first { throw problem }
        port.withLock { $0 = server.listeners.ports[0] }
        while !stopped.load(ordering: .relaxed) {
            let count = reactor.wait(timeoutMs: 10)
            let now = System.bootNanoseconds()
            for index in 0..<count {
                let (token, readiness) = reactor.event(at: index)
                server.handle(token, readiness, now: now, reactor: reactor)
            }
            server.tick(now: now, reactor: reactor)
            for view in server.drainViews(where: { _ in true }) {
                server.respond(view, view.response(.sample()), now: now)
            }
            for (ticket, request) in server.drainAdminRequests() {
                if case .remove(let id) = request {
                    server.answer(ticket, status: 404, text: "there is no server \(id)", now: now)
                } else {
                    server.answer(ticket, status: 200, text: "done: \(request.path)", now: now)
                }
            }
        }
    }

    private func serveRaw(_ raw: String, _ ready: String?, _ isTime: () -> Bool) throws {
        let listener = try System.socket(AF_INET, SOCK_STREAM.rawValue)
        defer { System.close(listener) }
        try System.bind(listener, Self.any)
        try System.listen(listener, backlog: 16)
        port.withLock { $0 = System.localPort(listener) }
        while !stopped.load(ordering: .relaxed) {
            usleep(2000)
            var peer = Self.any
            guard !raw.isEmpty, let connection = System.accept(listener, &peer).descriptor else { continue }
            // The whole request first, and the client's end last: closing before would reset the connection.
            var bytes: [UInt8] = []
            _ = eventually { System.read(connection, onto: &bytes, atMost: 65_536) != .wouldBlock }
            _ = eventually(isTime)
            if bytes.starts(with: "POST ".utf8) { posts.add() }
            let response = bytes.starts(with: "GET /ready ".utf8) ? ready ?? raw : raw
            _ = System.write(connection, Array(response.utf8), from: 0)
            System.shutdownWrite(connection)
            _ = eventually {
                switch System.read(connection, onto: &bytes, atMost: 65_536) {
                case .moved, .wouldBlock: false
                case .ended, .failed: true
                }
            }
            System.close(connection)
        }
    }
}

/// What two threads count.
private final class Count: Sendable {
    private let number = Atomic(0)
    var value: Int { number.load(ordering: .sequentiallyConsistent) }
    func add() { number.wrappingAdd(1, ordering: .sequentiallyConsistent) }
}

@Suite struct StatusClientTests {
    @Test(arguments: [
        ("http://127.0.0.1:8084", "127.0.0.1:8084", ""), ("10.0.0.11", "10.0.0.11:8084", ""),
        ("http://10.0.0.11/", "10.0.0.11:8084", ""), ("HTTP://[::1]:99/status", "[::1]:99", ""),
        ("http://[2001:db8::1]", "[2001:db8::1]:8084", ""), ("http://10.0.0.11:80/triad/", "10.0.0.11:80", "/triad"),
        ("http://u:p@10.0.0.11:80/triad/status", "10.0.0.11:80", "/triad"),
    ])
    func urls(_ text: String, _ address: String, _ prefix: String) throws {
        let url = try StatusURL(text)
        #expect(url.addresses.map(\.description) == [address])
        #expect(url.prefix == prefix)
        #expect(!url.text.contains("@"))
        #expect((url.authorization == "Basic dTpw") == text.contains("@"))
    }

    @Test func localhostIsBoth() throws {
        #expect(try StatusURL("localhost").addresses.map(\.description) == ["127.0.0.1:8084", "[::1]:8084"])
        #expect(try StatusURL("http://localhost:99").addresses.map(\.description) == ["127.0.0.1:99", "[::1]:99"])
    }

    @Test(arguments: [
        "", "ftp://10.0.0.11", "https://", "http://", "http://example.com", "http://10.0.0.11:0",
        "http://10.0.0.11:99999",
        "http://localhost:x", "http://::1:80", "http://10.0.0.11/a b",
    ])
    func wrongURLs(_ text: String) { #expect(throws: UsageError.self) { try StatusURL(text) } }

    @Test func aStatusIsFetched() throws {
        let port = try Port()
        let (report, bytes) = try StatusCommand.fetch(
            ClusterClient(port.url), timeoutMs: waitMsMax, token: .ifLocalOrNamed)
        #expect(report.node == "n1")
        #expect(bytes == StatusReport.sample().json() + [10])
        port.stop()
    }

    @Test func changesAreMadeAndRefusalsTold() throws {
        let port = try Port()
        let drain = AdminRequest.handover(to: "n2")
        var answer = try port.client(token: "sesame").send(drain.path, body: drain.body)
        #expect(answer.status == 200)
        #expect(answer.text.contains("done: /admin/handover"))
        answer = try port.client().send(drain.path, body: drain.body)
        #expect(answer.status == 401)
        port.stop()
    }

    @Test func aLongWaitIsExplainedOnceAndAQuickAnswerNotAtAll() throws {
        let told = Count()
        let slow = try Port(raw: "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok") { told.value > 0 }
        var client = try slow.client()
        client.onSilence = (20, { told.add() })
        #expect(try client.send("/admin/handover", body: []).text == "ok")
        #expect(told.value == 1)
        slow.stop()
        let quick = try Port()
        client = try quick.client(token: "sesame")
        client.onSilence = (waitMsMax, { told.add() })
        let request = AdminRequest.handover(to: nil)
        #expect(try client.send(request.path, body: request.body).status == 200)
        #expect(told.value == 1)
        quick.stop()
    }

    @Test func commandLinesEndWithTheRightCode() throws {
        let port = try Port()
        let url = "--url=\(port.url)"
        // No token here: TRIAD_TOKEN is not set in a test run.
        #expect(Commands.run(["status", url]) == 0)
        #expect(Commands.run(["status", url, "--json"]) == 0)
        #expect(Commands.run(["watch", url, "--interval", "100", "--count", "2"]) == 0)
        #expect(Commands.run(["drain", "api/api_1", url]) == 1)
        #expect(Commands.run(["drain", "api/api_1", url, "--token-file", "/nonexistent"]) == 1)
        let wrong: [[String]] = [
            ["status", "extra"], ["status", "--url", "https://x"], ["drain"], ["drain", "api_1"],
            ["weight", "api/api_1"], ["weight", "api/api_1", "257"], ["weight", "api/api_1", "-1"],
            ["add", "api/api_1"], ["add", "api/api_1", "example.com:80"], ["handover", "--to", "no such name"],
            ["add", "10.0.0.29:80"], ["add", "api/https://10.0.0.29"], ["deploy", "api", "https://10.0.0.29"],
            ["remove", "api/api_1", "--sudo"], ["watch", "--interval", "5"],
            ["force-leader"], ["force-leader", "--i-accept-two-owners"], ["force-leader", "--node", "n1", url],
            ["force-leader", "--node", "no such name", "--i-accept-two-owners", url],
        ]
        for words in wrong { #expect(Commands.run(words) == 2, "\(words)") }
        port.stop()
        #expect(Commands.run(["status", url]) == 1)
        #expect(Commands.run(["watch", url]) == 1)
    }

    @Test func aTokenFileWorks() throws {
        let port = try Port()
        let file = "/tmp/status-token-\(getpid())"
        let disk = Disk()
        let opened = try disk.open(file, .create)
        try disk.write(opened, Array("sesame\n".utf8), at: 0)
        disk.close(opened)
        defer { unlink(file) }
        let common = ["--url", port.url, "--token-file", file]
        for words in [
            ["drain", "api/api_1"], ["ready", "api/api_1"], ["maint", "api/api_1"], ["weight", "api/api_1", "0"],
            ["add", "api/api_9", "10.0.0.29:8080"], ["handover"], ["handover", "--to", "n2"],
            ["retry", "api/api_1"], ["retry", "web.internal:8080"], ["add", "api/10.0.0.29:8080"],
            ["force-leader", "--node", "n1", "--i-accept-two-owners"],
        ] {
            #expect(Commands.run(words + common) == 0, "\(words)")
        }
        #expect(Commands.run(["remove", "api/api_77"] + common) == 1)
        port.stop()
    }

    @Test func aPasswordTravelsInTheURL() throws {
        let port = try Port(StatusAccess(user: "u", password: "pass"))
        #expect(throws: HTTPError.self) {
            try StatusCommand.fetch(ClusterClient(port.url), timeoutMs: waitMsMax, token: .ifLocalOrNamed)
        }
        let url = port.url.replacing("http://", with: "http://u:pass@")
        #expect(try StatusCommand.fetch(ClusterClient(url)).0.node == "n1")
        port.stop()
    }

    @Test func failuresAreOneClearLine() throws {
        let cases: [(String, String)] = [
            ("", "no response within 300ms"), ("garbage", "the response isn't HTTP"),
            ("HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\nshort", "the response is truncated"),
            ("HTTP/1.1 200 OK\r\nContent-Le", "the response is truncated"),
            ("HTTP/1.1 200 OK\r\n\r\n<html>\nother\n", "isn't a node's status"),
            ("HTTP/1.1 500 Oops\r\nContent-Length: 9\r\n\r\none\ntwo\nx", "answered 500: one"),
        ]
        for (raw, expected) in cases {
            let port = try Port(raw: raw)
            let cluster = try ClusterClient(port.url)
            do throws(HTTPError) {
                _ = try StatusCommand.fetch(cluster, timeoutMs: raw.isEmpty ? 300 : 10_000, token: .ifLocalOrNamed)
                Issue.record("\(raw.debugDescription) was taken for a status")
            } catch {
                #expect(error.description.contains(expected), "\(error)")
                #expect(!error.description.contains("\n"))
                #expect(error.description.contains("http://127.0.0.1:"))
            }
            port.stop()
        }
    }
}

@Suite struct ClusterClientTests {
    private static let ok = "HTTP/1.1 200 OK\r\n\r\n{\"ok\": true}"
    private static let unavailable = "HTTP/1.1 503 Service Unavailable\r\n\r\n"
    private let change = AdminRequest.handover(to: nil)

    private func client(_ ports: [Port], probeMs: Int = waitMsMax) throws -> ClusterClient {
        try ClusterClient(ports.map(\.url).joined(separator: ","), probeMs: probeMs)
    }

    @Test(arguments: [
        ("a,b:1, c d,", ["a", "b:1", "c", "d"]), ("http://u:p, w@a", ["http://u:p, w@a"]),
        ("u:p@a,u:p,w@b", ["u:p@a", "u:p,w@b"]), ("a:1,http://u:p@b", ["a:1", "http://u:p@b"]),
        ("a,https://b,http://c", ["https://a", "https://b", "http://c"]),
    ])
    func listsAreSplit(_ list: String, _ entries: [String]) { #expect(StatusURL.entries(of: list) == entries) }

    @Test func oneNameMustResolveAndAllMustBeWellFormed() throws {
        #expect(try StatusURL.list("gone,127.0.0.2", lookUp: { _ in nil }).map(\.text) == ["http://127.0.0.2"])
        for list in ["", ",", "gone,lost", "127.0.0.2,127.0.0.3:x"] {
            #expect(throws: UsageError.self) { try StatusURL.list(list, lookUp: { _ in nil }) }
        }
    }

    @Test func aChangeGoesToTheNodeWithAQuorumEvenIfNoneIsReady() throws {
        let isolated = StatusReport.unready(quorum: false, unreachable: nil, lacksServers: false, outage: nil) ?? ""
        let ports = try ["garbage", Self.unavailable + isolated, Self.unavailable].map {
            try Port(raw: Self.ok, ready: $0)
        }
        defer { for port in ports { port.stop() } }
        #expect(try client(ports).send(change, timeoutMs: waitMsMax).status == 200)
        #expect(ports.map(\.posts.value) == [0, 0, 1])
    }

    @Test func frozenNodesGetNoChangeAndAreAllNamed() throws {
        let ports = [try Port(raw: ""), try Port(raw: "")]
        defer { for port in ports { port.stop() } }
        let error = try #require(throws: HTTPError.self) { try client(ports, probeMs: 50).send(change, timeoutMs: 50) }
        #expect(!error.wasSent)
        for port in ports { #expect(error.description.contains(port.url)) }
    }

    @Test(arguments: ["HTTP/1.1 200 OK\r\nContent-Le", unavailable])
    func onlyASafeRequestIsRepeated(after failure: String) throws {
        let ports = [try Port(raw: failure, ready: Self.ok), try Port(raw: Self.ok)]
        defer { for port in ports { port.stop() } }
        _ = try? client(ports).send(change, timeoutMs: waitMsMax)
        #expect(ports.map(\.posts.value) == [1, 0])
        let cluster = try client(ports)
        for _ in 0..<2 { #expect(try cluster.send(.restore(machine: "n1"), timeoutMs: waitMsMax).status == 200) }
        #expect(ports.map(\.posts.value) == [2, 2])
    }

    @Test func commandsForOneNodeNeverMoveOn() throws {
        let ports = [try Port(raw: "garbage"), try Port(raw: Self.ok)]
        defer { for port in ports { port.stop() } }
        for words in [
            ["reload"], ["retry", "api/api_1"], ["retry", "web.internal:8080"],
            ["force-leader", "--node", "n1", "--i-accept-two-owners"],
        ] {
            #expect(Commands.run(words + ["--url", "\(ports[0].url),\(ports[1].url)"]) == 1)
        }
        #expect(ports.map(\.posts.value) == [4, 0])
    }

    @Test func learnedNodesKeepTLSAndItsName() throws {
        let cluster = try ClusterClient("https://localhost")
        cluster.learn([try StatusURL("http://127.0.0.2"), try StatusURL("https://127.0.0.3")])
        #expect(cluster.urls.map(\.text) == ["https://localhost", "https://127.0.0.3"])
        let names = try NodeTrust.known(for: cluster.urls[1], caFile: nil).compactMap(\.settings.name)
        #expect(names == ["localhost", "127.0.0.3"])
        let leader = try #require(SocketAddress("127.0.0.4:8084"))
        cluster.learn(addresses: [leader])
        cluster.prefer(leader)
        #expect(cluster.urls.map(\.text) == ["https://127.0.0.4:8084", "https://localhost"])
    }

    @Test func anUnreadableCAFileTrustsNobody() {
        #expect(throws: HTTPError.self) {
            try NodeTrust.known(for: StatusURL("https://localhost"), caFile: "/nonexistent")
        }
    }

    @Test func keysNeedEveryNodeToBePrivate() throws {
        #expect(try ClusterClient("127.0.0.1,127.0.0.2").isPrivate)
        #expect(try !ClusterClient("127.0.0.1,192.0.2.1").isPrivate)
    }
}
