// SampleTests: the traffic sample keeps rare requests, right shares and no secrets, and a dry run agrees with a worker.

import Testing

@testable import Proxy

@Suite("Traffic sample") struct SampleTests {
    /// A filter and a table, with a clock of their own.
    private struct Sampler {
        let store = SampleStore()
        var filter = SampleFilter(workers: 1, seed: 1)
        var nowMs: UInt64 = 0
        var passed = 0

        mutating func offer(_ host: String, _ path: String = "/", client number: UInt64 = 1) {
            let text = Array("\(host)\n\(path)\n".utf8)
            let path = host.utf8.count + 1..<text.count - 1
            let client = SocketAddress(high: number << 32, low: 0, port: 0, isIPv6: false)
            let keys = SampleKeys(
                kind: 1, text.span, host: 0..<host.utf8.count, directory: path, path: path,
                client: client)
            guard let weight = filter.admit(keys, nowMs: nowMs) else { return }
            passed += 1
            let record = SampleRecord(local: client, sender: client, peer: client)
            store.table.add(record, text.span, keys: keys, weight: Int(weight), nowMs: nowMs)
        }

        var weights: [String: Int] {
            Dictionary(
                store.table.entries(backends: [], nowMs: nowMs).map { ($0.request.head[0], $0.weight) },
                uniquingKeysWith: +)
        }
    }

    private static func rule(_ conditions: [RuleCondition], _ change: (inout RequestRule) -> Void) -> RequestRule {
        var rule = RequestRule()
        rule.conditions = conditions
        change(&rule)
        return rule
    }

    private static func path(_ text: String) -> [RuleCondition] { [.text(.path, [TextPattern(text, .segments)])] }

    @Test func theSampleHasAtMostFourMebibytes() {
        // The filters have 8 KiB each for up to 32 workers, and 1 KiB each beyond.
        #expect(SampleTable.bytesMax + ProxyLimits.workersMax * (1_024 + 384) <= 4 << 20)
    }

    @Test func aBusySiteKeepsSharesAndASingleRequest() throws {
        var sampler = Sampler()
        for number in 0..<30_000 {
            sampler.nowMs = UInt64(number / 10)
            let host = number == 25_555 ? "rare" : number % 10 < 3 ? "shop" : "www"
            sampler.offer(host, "/\(number % 50)", client: UInt64(number % 97))
        }
        let weights = sampler.weights
        let total = weights.values.reduce(0, +)
        #expect(weights["rare"] != nil && (22_000...38_000).contains(total), "\(weights)")
        #expect(abs(Double(try #require(weights["shop"])) / Double(total) - 0.3) < 0.12, "\(weights)")
        // Keys that share a slot of the filter pass again and again, so the exact number depends on the hash seed.
        #expect(sampler.passed < 10_000)
    }

    @Test("a scanner does not push out real hosts", arguments: [1, 2] as [UInt64]) func scanner(client: UInt64) {
        var sampler = Sampler()
        for number in 0..<40 { sampler.offer("real\(number)") }
        for number in 0..<3_000 {
            sampler.nowMs += 5
            sampler.offer("random\(number)", "/\(number)", client: client)
            if number == 2_000, client == 2 { sampler.offer("late") }
        }
        let weights = sampler.weights
        #expect((0..<40).allSatisfy { weights["real\($0)"] != nil } && (client == 1 || weights["late"] != nil))
    }

    @Test func weightsLastTwoHoursAndExamplesADay() {
        var sampler = Sampler()
        for _ in 0..<120 { sampler.offer("shop") }
        for (hours, expected) in [(1, ["shop": 120]), (2, ["shop": 0]), (25, [:])] as [(UInt64, [String: Int])] {
            sampler.nowMs = hours * SampleTable.hourMs
            #expect(sampler.weights == expected)
        }
    }

    @Test func secretsAreWithheld() throws {
        let server = try TestServer.saying("a")
        let plane = try TestPlane([server.route], workers: 2)
        let wire = try plane.connect()
        let head = """
            PROPFIND /cart;jsessionid=SECRET/x?token=SECRET&debug=1&SECRETSECRETSECRET== HTTP/1.1
            Host: shop.example:8080
            Cookie: session=SECRET; a=1; SECRET
            X-Api-Key: SECRET
            Referer: https://a/SECRET
            User-Agent: curl
            Authorization: Basic SECRET
            """
        for _ in 0..<3 {
            try wire.send(head.replacing("\n", with: "\r\n") + "\r\n\r\n")
            #expect(try wire.readMessage().status == 200)
        }
        let entries = plane.plane.trafficSample()
        #expect(entries.map(\.weight) == [1, 2] || entries.map(\.weight) == [2, 1])
        let expected = [
            "PROPFIND /cart;jsessionid=…/x?token=…&debug=1&… HTTP/1.1", "Host: shop.example:8080",
            "Authorization: Basic …",
            "Cookie: session=…; a=…; …", "X-Api-Key: …", "Referer: …", "User-Agent: curl",
        ]
        for request in entries.map(\.request) {
            #expect(request.head == expected && request.backend == "api")
            #expect(request.local.description == "127.0.0.1:\(plane.port)")
        }
        #expect(plane.plane.busiestClientShare() == 1)
    }

    @Test func aHugeHeadIsCutAndStaysValid() throws {
        let server = try TestServer.saying("a")
        let plane = try TestPlane([server.route])
        let wire = try plane.connect()
        let long = String(repeating: "a=bb;", count: 500)
        try wire.send(
            "GET /\(long)?\(long.replacing(";", with: "&")) HTTP/1.1\r\nCookie: \(long)\r\nHost: shop\r\n\r\n")
        #expect(try wire.readMessage().status == 200)
        let request = try #require(plane.plane.trafficSample().first?.request)
        #expect(request.traits.contains(.truncated) && request.head.count == 2 && request.head[1] == "Host: shop")
        #expect(request.head[0].hasSuffix(" HTTP/1.1"))
    }

    @Test func aConnectionCountsForAsLongAsItIsOpen() throws {
        let server = try TestServer.saying("a")
        let any = SocketAddress(high: 0x7f00_0001 << 32, low: 0, port: 0, isIPv6: false)
        let settings = ProxySettings(
            frontends: [FrontendSettings(name: "db", address: any, mode: .tcp, backend: 0)],
            backends: [BackendSettings(name: "api")], timeouts: .endless)
        let plane = try DataPlane(settings)
        plane.publish(ServerTable(version: 1, backends: [BackendServers(name: "api", servers: [server.route])]))
        let wires = try (0..<3).map { _ in try Wire(port: plane.ports[0]) }
        let thread = plane.threads[0]
        let isOpen = eventually {
            let count = thread.worker.reactor.wait(timeoutMs: 1)
            thread.worker.turn(count, atUs: System.bootNanoseconds() / 1_000)
            return server.connections == wires.count
        }
        #expect(isOpen)
        for hours in [0, 72, 0] as [UInt64] {
            thread.worker.nowMs += hours * SampleTable.hourMs
            thread.worker.sampleOpenConnections()
            let entries = thread.worker.sample.entries(backends: ["api"], nowMs: thread.worker.nowMs)
            #expect(entries.map(\.weight) == [3] && entries.first?.request.backend == "api")
            #expect(entries.first?.request.traits.isSuperset(of: [.tcp, .unknownServerName]) == true)
        }
        thread.worker.closeEverything()
    }

    @Test("a dry run of each sampled request gives what the worker did") func dryRun() throws {
        let server = try TestServer.answering {
            "HTTP/1.1 200 OK\r\nX-Line: \($0.startLine)\r\nContent-Length: 0\r\n\r\n"
        }
        let inside = Network(try #require(SocketAddress("10.0.0.0:0")), prefix: 8)
        var settings = ProxySettings(frontends: [], backends: [])
        let plane = try TestPlane([server.route]) {
            let target = RuleText([.text("https://"), .value(.host)])
            $0.backends.append(BackendSettings(name: "none"))
            $0.frontends[0].trustedProxies = [Network($0.frontends[0].address, prefix: 8)]
            $0.frontends[0].routes = [RouteRule(host: "*.b", path: "/v1", backend: 1)]
            $0.frontends[0].requestRules = [
                Self.rule(Self.path("/admin")) { ($0.exceptions, $0.answer) = ([[.source([inside])]], .status(403)) },
                Self.rule(Self.path("/staff")) { $0.users = UserList(realm: "r", hashes: [:]) },
                Self.rule([.text(.parameter("debug"), [TextPattern("1")])]) { $0.answer = .status(500) },
                Self.rule([.text(.method, [TextPattern("PUT")]), .isSecure(false)]) {
                    $0.answer = .redirection(
                        Redirection(status: 308, target: target, keepsPath: true, keepsQuery: false))
                },
                Self.rule([.text(.field("User-Agent"), [TextPattern("bot", .within)])]) { $0.backend = 1 },
                Self.rule([]) { $0.path = PathChange(from: "/v1", to: "/v2") },
            ]
            settings = $0
        }
        settings.frontends[0].address.port = plane.port
        let targets = [
            "/", "/v1", "/v1/x?debug=1", "/v1//x?debug=0", "/%61dmin/x", "/staff", "/x/%2e%2e/admin", "/v1/../x",
        ]
        let fields = ["A: b", "X-Forwarded-For: 10.1.1.1", "X-Forwarded-Proto: https", "User-Agent: a Bot"]
        var responses: [String: WireMessage] = [:]
        for number in 0..<128 {
            let wire = try plane.connect()
            let host = "h\(number).\(number & 64 == 0 ? "a" : "b")"
            let line = "\(number & 32 == 0 ? "GET" : "PUT") \(targets[number % 8]) HTTP/1.1"
            try wire.send("\(line)\r\nHost: \(host)\r\n\(fields[number / 8 % 4])\r\n\r\n")
            responses["Host: \(host)"] = try wire.readMessage()
        }
        let (run, entries) = (DryRun(settings), plane.plane.trafficSample())
        // Requests that are refused as malformed are not sampled.
        #expect(entries.count == responses.values.count { $0.status != 400 } && entries.count >= 96)
        for request in entries.map(\.request) {
            let response = try #require(responses[request.head[1]])
            switch run.run(request, admits: { _ in false }).outcome {
            case .response(let status, let location):
                #expect(status == response.status && status == request.status && location == response["location"].first)
            case .forwarded(let backend, let path):
                #expect(
                    backend == request.backend && response.status == (backend == "api" ? 200 : 503), "\(request.head)")
                guard let line = response["x-line"].first else { continue }
                let sent = request.head[0].split { $0 == " " || $0 == "?" }[1]
                #expect(line.split { $0 == " " || $0 == "?" }[1] == path?[...] ?? sent)
            case let other: Issue.record("\(other) for \(request.head)")
            }
        }
        let metrics = try #require(plane.plane.metrics.frontends["http"])
        func count(_ statuses: ClosedRange<Int>) -> Int { responses.values.count { statuses ~= $0.status } }
        #expect(metrics[.responses2] == count(200...299) && metrics[.responses5] == count(500...599))
        #expect(metrics[.ruleResponses4] == count(400...499) && metrics[.ruleResponses5] == count(500...500))
    }
}
