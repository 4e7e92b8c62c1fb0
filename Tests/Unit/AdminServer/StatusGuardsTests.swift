// StatusGuardsTests: the status port's connection slots, password guessing limits, accepted host names and
// unauthenticated views.

import Proxy
import Testing

@testable import NodeAdminServer
@testable import NodeConfiguration
@testable import NodeStatus
@testable import StatusTestSupport

@Suite struct StatusGuardsTests {
    private static let begun = "GET /status HTTP/1.1\r\nHost: x\r\n"

    private static func address(_ text: String) throws -> SocketAddress {
        try #require(SocketAddress(address: text, port: 0))
    }

    private static func client(
        _ source: String, _ phase: StatusConnection.Phase = .reading, openedNs: UInt64 = 0, input: String = "GET "
    ) throws -> StatusConnection {
        var client = StatusConnection()
        // Nothing is read or written here.
        client.channel = Channel(1 << 20)
        (client.source, client.phase, client.openedNs) = (try address(source).source, phase, openedNs)
        client.input = Array(input.utf8)
        return client
    }

    // MARK: - Places

    @Test func oneClientDoesNotShutOthersOut() throws {
        var stage = try StatusStage()
        for _ in 0..<StatusServer.Limit.connections + 5 {
            stage.send(try stage.connect(from: "127.0.0.9"), Self.begun)
            stage.settle(2)
        }
        #expect(try stage.get("/health").hasPrefix("HTTP/1.1 200 "))
        let change = try stage.post("/admin/reload", "")
        #expect(stage.run { !$0.asked.isEmpty })
        #expect(!stage.closed[change])
    }

    @Test func theSourceWithTheMostSlotsIsEvictedFirst() throws {
        let view = StatusView(kind: .json)
        let clients = [
            try Self.client("10.0.0.1", openedNs: 1), try Self.client("10.0.0.9", openedNs: 3),
            try Self.client("10.0.0.9", openedNs: 2), try Self.client("10.0.0.9", .waitingForView(view)),
            try Self.client("10.0.0.2", input: ""),
        ]
        #expect(clients.slotToEvict(to: try Self.address("10.0.0.3"), in: .any) == 2)
        // With equal age and one slot per source, the idle client is evicted.
        #expect([clients[0], clients[4]].slotToEvict(to: try Self.address("10.0.0.3"), in: .any) == 1)
        #expect(clients.slotToEvict(to: try Self.address("10.0.0.3"), in: .checks) == nil)
        // A stream is evicted only for a source with clearly fewer slots. Work in progress isn't evicted.
        let streams = try (0..<3).map { _ in try Self.client("2001:db8::9", .streaming) }
        #expect(streams.slotToEvict(to: try Self.address("10.0.0.3"), in: .any) != nil)
        #expect(streams.slotToEvict(to: try Self.address("2001:db8::8").source, in: .any) == nil)
        #expect([clients[3]].slotToEvict(to: try Self.address("10.0.0.3"), in: .any) == nil)
    }

    // MARK: - Guesses

    @Test func eachWrongOneMakesTheNextWaitLonger() throws {
        var guesses = StatusGuesses()
        let (guesser, other) = (try Self.address("10.0.0.9"), try Self.address("10.0.0.1"))
        var now: UInt64 = 1_000_000_000
        var pauses: [UInt64] = []
        for _ in 0..<100 {
            guesses.record(wrongOneFrom: guesser, now: now)
            pauses.append(guesses.turnNs(of: guesser) - now)
            now = guesses.turnNs(of: guesser)
        }
        #expect(pauses == pauses.sorted() && pauses[0] < pauses[10] && pauses.last == StatusGuesses.Limit.pauseNsMax)
        #expect(guesses.turnNs(of: other) == 0 && guesses.count == 100)
        now += StatusGuesses.Limit.memoryNs + 1
        guesses.record(wrongOneFrom: guesser, now: now)
        #expect(guesses.turnNs(of: guesser) - now == pauses[0])
    }

    @Test func guessesAreToldAtOnceAndThenOnceAMinute() throws {
        var guesses = StatusGuesses()
        let none = guesses.pollLogLine(now: 5)
        #expect(none == nil)
        guesses.record(wrongOneFrom: try Self.address("10.0.0.9"), now: 5)
        let first = guesses.pollLogLine(now: 5) ?? ""
        #expect(first.whole.hasPrefix("the status port received a wrong admin token or password from 10.0.0.9:"))
        for _ in 0..<9 { guesses.record(wrongOneFrom: try Self.address("10.0.0.9"), now: 6) }
        guesses.record(wrongOneFrom: try Self.address("10.0.0.8"), now: 6)
        let early = guesses.pollLogLine(now: 7)
        #expect(early == nil)
        let later = guesses.pollLogLine(now: 5 + StatusGuesses.Limit.silenceNs) ?? ""
        #expect(
            later.whole.hasPrefix(
                "the status port received 10 wrong admin tokens or passwords from 10.0.0.9 and 1 more:"))
        let rest = guesses.pollLogLine(now: .max)
        #expect(rest == nil)
    }

    @Test func guessesFromManyAddressesTakeNoMemory() {
        var guesses = StatusGuesses()
        for number in 0..<UInt64(3 * StatusGuesses.Limit.sources) {
            guesses.record(wrongOneFrom: SocketAddress(high: number << 32, low: 0, port: 0, isIPv6: false), now: number)
        }
        let known = (0..<UInt64(3 * StatusGuesses.Limit.sources)).count {
            guesses.turnNs(of: SocketAddress(high: $0 << 32, low: 0, port: 0, isIPv6: false)) > 0
        }
        #expect(known == StatusGuesses.Limit.sources)
    }

    /// An operator behind the same router as somebody who guesses on many connections.
    @Test func theRightTokenGetsThroughAmongGuesses() throws {
        var stage = try StatusStage()
        let guess = "POST /admin/reload HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer guess\r\nContent-Length: 0\r\n\r\n"
        var guessers: [Int] = []
        for _ in 0..<30 { guessers.append(try stage.connect()) }
        for _ in 0..<3 { for client in guessers { stage.send(client, guess) } }
        #expect(stage.run { $0.server.denied >= 10 })
        let before = stage.now
        _ = try stage.post("/admin/reload", "")
        #expect(stage.run { !$0.asked.isEmpty })
        #expect(stage.now - before < 4_000_000_000)
        #expect(stage.run { $0.server.denied == 90 })
        for client in guessers { #expect(stage.text(client).contains("this isn't the admin token")) }
        let news = stage.server.pollDenials(now: stage.now)
        #expect(news?.whole.contains("from 127.0.0.1") == true)
    }

    // MARK: - Names

    @Test func onlyNamesThatBelongHereAreAnswered() throws {
        let names = StatusNames(known: ["n1.example.com", "*.corp.example"])
        let good = [
            nil, "", "x", "n1:8084", "localhost", "a.localhost:80", "triad.web.svc.cluster.local",
            "host.docker.internal:1", "10.0.0.1", "10.0.0.1:8084", "[::1]:8084",
            "N1.Example.com.", "a.b.corp.example:1",
        ]
        for host in good { #expect(names.has(host), "\(host ?? "no Host")") }
        for host in [
            "evil.example", "10.0.0.1.evil.example", "n1.example.com.evil.example", "corp.example", "xcorp.example:80",
        ] {
            #expect(!names.has(host), "\(host)")
        }
        let machine = MachineNames(
            host: "lb1\n", hosts: "127.0.0.1 localhost\n127.0.1.1 lb1.example.com lb1 # own\n0.0.0.0 ads.example\n",
            resolver: "nameserver 10.0.0.1\nsearch example.net example.org\n")
        let all = machine.all(with: ["n1"])
        for name in ["lb1", "lb1.example.com", "lb1.example.net", "n1.example.org", "n1"] {
            #expect(all.contains(name), "\(name)")
        }
        #expect(!all.contains("ads.example"))
    }

    @Test func aSiteElsewhereReadsNothing() throws {
        var stage = try StatusStage()
        func get(_ path: String, _ fields: String = "") -> String {
            "GET \(path) HTTP/1.1\r\nHost: evil.example\r\nAccept-Language: en\r\nConnection: close\r\n\(fields)\r\n"
        }
        for path in ["/", "/status", "/metrics", "/events", "/live", "/stats;csv"] {
            for fields in ["", "Authorization: Bearer guess\r\n"] {
                let answer = try stage.exchange(get(path, fields))
                #expect(
                    answer.hasPrefix("HTTP/1.1 421 ") && answer.contains("status.names") && !answer.contains("n1"),
                    "\(path)")
            }
            if !["/events", "/live"].contains(path) {
                #expect(
                    try stage.exchange(get(path, "Authorization: Bearer sesame\r\n")).hasPrefix("HTTP/1.1 200 "),
                    "\(path)")
            }
        }
        for path in ["/health", "/ready"] { #expect(try stage.exchange(get(path)).hasPrefix("HTTP/1.1 200 ")) }
    }

    // MARK: - What is seen without a password

    @Test func onlyReadersWithAPasswordSeeClients() throws {
        var stage = try StatusStage()
        let refusal = StatusEvent(
            atMs: 0, node: "n2", kind: "refusal",
            text: "frontend web refused GET /reset/secret from 192.0.2.7: a reason")
        (stage.report.events, stage.report.eventsElsewhere, stage.report.refusals) = ([refusal], [refusal], [refusal])
        for path in ["/status", "/"] {
            let (open, whole) = (try stage.get(path), try stage.get(path, "Authorization: Bearer sesame\r\n"))
            #expect(open.contains("a reason") && !open.contains("secret") && !open.contains("192.0.2.7"), "\(path)")
            #expect(whole.contains("/reset/secret") && whole.contains("192.0.2.7"), "\(path)")
        }
        let streams = [try stage.connect(), try stage.connect()]
        stage.send(streams[0], "GET /events HTTP/1.1\r\nHost: x\r\n\r\n")
        stage.send(streams[1], "GET /events HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer sesame\r\n\r\n")
        #expect(stage.run { stage in streams.allSatisfy { stage.text($0).contains("a reason") } })
        var next = refusal
        next.text = next.text.replacing("a reason", with: "the next one")
        stage.server.publish([next], now: stage.now)
        #expect(stage.run { stage in streams.allSatisfy { stage.text($0).contains("the next one") } })
        #expect(!stage.text(streams[0]).contains("secret") && stage.text(streams[1]).contains("/reset/secret"))
    }
}
