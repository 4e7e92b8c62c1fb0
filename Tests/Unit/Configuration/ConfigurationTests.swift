// ConfigurationTests: parsed values and error positions. The error messages are in Tests/Unit/Configuration/Fixtures/messages.txt.

import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeSupport

@Suite struct ConfigurationTests {
    // MARK: Valid files

    @Test func readsEverything() throws {
        let configuration = try Example.full.load()
        #expect(configuration.cluster == "web")
        #expect(configuration.nodes.map(\.id) == ["n1", "n2", "n3"])
        #expect(configuration.nodes.map(\.priority) == [10, 0, 0])
        #expect(configuration.nodes.map(\.gossipPort) == [7946, 7946, 7950])
        #expect(configuration.nodes.map(\.statusPort) == [8084, 8084, 8090])
        #expect(configuration.vips.map(\.address) == ["10.0.0.100/32"])
        #expect(configuration.vips.map(\.interface) == ["eth0"])
        #expect(configuration.fencing == .wait)
        #expect(configuration.gossip.keys == [Array(0...31)])
        #expect(configuration.gossip.lease == .milliseconds(150))
        #expect(configuration.gossip.electionTimeoutMax == .milliseconds(300))
        #expect(configuration.status.token == "a-test-token")
        #expect(configuration.data == "/var/lib/triad")
        let frontend = try #require(configuration.frontends.first)
        #expect((frontend.name, frontend.endpoint, frontend.mode, frontend.backend) == ("http", "*:80", .http, 0))
        let backend = try #require(configuration.backends.first)
        #expect(backend.balance == .roundRobin)
        #expect(backend.check.kind == .http(HTTPCheck(path: "/health")))
        #expect(backend.check.interval == .seconds(1))
        #expect(backend.servers.map(\.id) == ["api_1", "api_2"])
        #expect(backend.servers.map(\.weight) == [1, 3])
        #expect(backend.servers.map(\.address.description) == ["10.0.0.21:8080", "10.0.0.22:8080"])
        #expect(configuration.workers == 2)
        #expect(configuration.timeouts.proxy == ProxyTimeouts() && configuration.timeouts.drain == .seconds(5))
        var limits = ProxyLimits()
        limits.areConnectionsExplicit = true
        #expect(configuration.limits == limits)
        #expect(configuration.log.level == .info)
        #expect(configuration.leadership.gateway == "10.0.0.1")
    }

    @Test func readsTCPAndProxyHeaders() throws {
        let example = Example.least
            .with(
                "frontends: [",
                """
                timeouts: { tunnel: "2h", halfClosed: "10s" }, frontends: [
                  { name: "db", port: 5432, mode: "tcp", backend: "api", acceptProxy: ["10.0.0.0/8", "::1"] },
                """
            )
            .with("backends: [{ ", "backends: [{ sendProxy: \"v2\", ")
        let configuration = try example.load()
        let frontend = try #require(configuration.frontends.first { $0.name == "db" })
        #expect(frontend.mode == .tcp)
        #expect(frontend.acceptProxy.map(\.description) == ["10.0.0.0/8", "::1/128"])
        #expect(configuration.backends[0].sendProxy == .v2)
        #expect(
            configuration.timeouts[.tunnel] == .seconds(7200) && configuration.timeouts[.halfClosed] == .seconds(10))
        let settings = configuration.proxySettings(workers: 1)
        #expect(settings.frontends.map(\.mode).contains(.tcp) && settings.backends[0].sendProxy == .v2)
        #expect(settings.timeouts.tunnelMs == 7_200_000 && settings.timeouts.halfClosedMs == 10_000)
        // Each is something that nodes must agree on.
        for (key, other) in [
            ("\"2h\"", "\"3h\""), ("\"10s\"", "\"11s\""), ("\"tcp\"", "\"http\""), ("\"::1\"", "\"::2\""),
            ("\"v2\"", "\"v1\""),
        ] {
            #expect(try example.with(key, other).load().digest != configuration.digest)
        }
    }

    @Test func fillsInDefaults() throws {
        let configuration = try Example.least.load()
        #expect(configuration.vips.isEmpty)
        #expect(configuration.fencing == .auto)
        #expect(configuration.gossip.port == 7946)
        #expect(configuration.gossip.keys.isEmpty)
        #expect(configuration.gossip.heartbeat == .milliseconds(30))
        #expect(configuration.gossip.electionTimeoutMin == .milliseconds(200))
        #expect(configuration.status == .init(port: 8084))
        #expect(configuration.data == "/var/lib/triad")
        #expect(configuration.workers == nil)
        #expect(
            configuration.leadership == .init(fitnessHold: .milliseconds(1500), preemptHold: .seconds(10), gateway: nil)
        )
        #expect(configuration.timeouts[.request] == .seconds(10))
        #expect(configuration.limits.retriesMax == 2)
        #expect(configuration.backends[0].check.kind == .tcp)
        #expect(configuration.backends[0].check.timeout == .milliseconds(500))
        #expect(configuration.backends[0].servers[0].weight == 1)
    }

    @Test func sortsNodesById() throws {
        let example = Example.full.with("\"n1\"", "\"z\"")
        #expect(try example.load().nodes.map(\.id) == ["n2", "n3", "z"])
    }

    @Test func takesSeveralVIPsOfBothFamilies() throws {
        let list = """
            [{ address: "10.0.0.100", interface: "eth0" }, { address: "2001:DB8::64/64", interface: "eth0", fencing: "trust" }]
            """
        let example = Example.full.with("{ address: \"10.0.0.100/32\", interface: \"eth0\", fencing: \"wait\" }", list)
        let configuration = try example.load()
        #expect(configuration.vips.map(\.address) == ["10.0.0.100/32", "2001:db8::64/64"])
        #expect(configuration.vips.map(\.isIPv6) == [false, true])
        #expect(configuration.fencing == .trust)
        #expect(try example.with("trust", "gate").load().fencing == .gate)
    }

    @Test func takesIPv6Nodes() throws {
        var example = Example.full.with("10.0.0.1", "2001:db8::1")
        example = example.with("2001:db8::100/32", "2001:db8::100/128")
        let configuration = try example.load()
        #expect(configuration.nodes.map(\.address) == ["2001:db8::11", "2001:db8::12", "2001:db8::13"])
        #expect(configuration.nodes[0].gossipAddress?.description == "[2001:db8::11]:7946")
    }

    @Test func theEnvironmentOverridesWhatBelongsToAMachine() throws {
        var example = Example.full
        example.environment.merge(["TRIAD_WORKERS": "7", "TRIAD_DATA": "/elsewhere"]) { $1 }
        let configuration = try example.load()
        #expect(configuration.workers == 7)
        #expect(configuration.data == "/elsewhere")
    }

    @Test func requiresAKnownNode() throws {
        let configuration = try Example.full.load()
        #expect(try configuration.requireIndex(of: "n2") == 1)
    }

    // MARK: Digest

    @Test func theDigestIsOfTheContentAlone() throws {
        let digest = try Example.full.load().digest
        #expect(digest.utf8.count == 16)
        let spaced = Example.full.with("\", ", "\" /* x */ ,\n  ").with("\"30s\"", "'0.5m'")
        #expect(try spaced.load().digest == digest)
        let otherSecrets = [
            "TRIAD_GOSSIP_KEY": Base64.encode([UInt8](repeating: 9, count: 32)), "TRIAD_DATA": "/d",
            "TRIAD_TOKEN": "battery-staple",
        ]
        #expect(try Example(text: Examples.full, environment: otherSecrets).load().digest == digest)
    }

    // MARK: Unusual and wrong values

    /// One node alone may have its servers on its own address.
    @Test func theLeastGetsNoWarning() throws { #expect(try Example.least.load().warnings == []) }

    @Test func zeroIsNoLimit() throws {
        let limits = try Example.full.adding("requestBody: \"0B\", minimumRate: \"0B\"", to: "limits").settings().limits
        #expect(limits.requestBodyBytesMax == .max && limits.minimumRate == 0)
    }

    @Test func oneAddressMayHaveEachPortOnce() throws {
        let frontends =
            "[{ name: 'a', port: 80, address: '10.0.0.1', backend: 'api' }, { name: 'b', port: 80, address: '10.0.0.2', backend: 'api' }]"
        let example = Example.least.with("[{ name: \"http\", port: 8000, backend: \"api\" }]", frontends)
        #expect(try example.load().frontends.map(\.address) == ["10.0.0.1", "10.0.0.2"])
    }

    /// Replaces each value of a realistic file in turn. Any error must have a position.
    @Test func anyValueAnywhereIsAnswered() {
        let words = Examples.full.split(separator: " ", omittingEmptySubsequences: false).map(String.init)
        for (index, word) in words.enumerated() {
            guard let first = word.first, first == "\"" || first == "[" || first.isNumber else { continue }
            for wrong in ["null", "-1", "1e99", "NaN", "\"\"", "'\\u001b[2J'", "[]", "{}", "true", "[{}]", "[[]]"] {
                var changed = words
                changed[index] = wrong + word.filter { ",]}".contains($0) }
                let example = Example(text: changed.joined(separator: " "), environment: Examples.secrets)
                for problem in example.problems?.all ?? [] {
                    #expect(problem.position != nil)
                    #expect(!problem.description.utf8.contains { $0 < 32 })
                }
            }
        }
    }

    @Test func reportsEverythingInTheOrderOfTheFile() {
        let text = """
            {
              clutser: "web",
              nodes: [{ id: "n1", address: "host" }, { id: "n1", address: "10.0.0.2", x: 1 }],
              gossip: { lease: "1s" },
              frontends: [{ name: "http", port: 0, backend: "web" }],
              backends: [{ name: "api", servers: [{ id: "a b", address: "10.0.0.1" }] }],
            }
            """
        let found = Example(text: text).problems?.all.map(\.description) ?? []
        #expect(
            found.map { $0.split(separator: ": ").prefix(2).joined(separator: ": ") } == [
                "triad.json5:1:1: cluster", "triad.json5:2:3: clutser", "triad.json5:3:10: nodes",
                "triad.json5:3:32: nodes[0].address", "triad.json5:3:42: nodes[1]", "triad.json5:3:75: nodes[1].x",
                "triad.json5:4:11: gossip.keyFile", "triad.json5:4:20: gossip.lease",
                "triad.json5:5:37: frontends[0].port",
                "triad.json5:5:49: frontends[0].backend", "triad.json5:6:45: backends[0].servers[0].id",
                "triad.json5:6:61: backends[0].servers[0].address",
            ])
    }

    @Test func theFirstHundredAreTold() throws {
        let servers = (0..<3000).map { "{ idd: 1, address: \"x\($0)\" }" }.joined(separator: ",\n")
        let problems = try #require(Example.least.with("servers: [", "servers: [\n\(servers),\n").problems)
        #expect(problems.all.count == 100 && problems.more == 5900)
        #expect(problems.all.map(\.position?.line).first == 6 && problems.all.last?.position?.line == 55)
    }

    /// Errors are reported in file order.
    @Test func theFirstAreThoseOfTheFile() {
        var report = ConfigurationReport(file: "t")
        for number in (0..<1_000).reversed() { report.add(.init(line: number, column: 1), "", "\(number)") }
        report.add(nil, "", "the file")
        #expect(report.count == 1_001)
        #expect(report.problems.map(\.text) == (0..<100).map { "\($0)" })
    }
}
