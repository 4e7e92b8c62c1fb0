// ConfigurationDriftTests: nodes with different files find out in which sections they differ.

import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration

@Suite struct ConfigurationDriftTests {
    @Test(arguments: [
        ("\"web\"", "\"web2\"", Configuration.Section.cluster),
        ("10.0.0.13", "10.0.0.14", .nodes), ("priority: 10", "priority: 11", .nodes),
        ("7950", "7951", .nodes), ("8090", "8091", .nodes),
        ("\"wait\"", "\"trust\"", .vip), ("eth0", "eth1", .vip), ("100/32", "100/24", .vip),
        ("lease: \"150ms\"", "lease: \"140ms\"", .gossip), ("\"30ms\"", "\"31ms\"", .gossip),
        ("[\"200ms\"", "[\"201ms\"", .gossip), ("\"300ms\"]", "\"301ms\"]", .gossip),
        ("tokenFile", "address: \"0.0.0.0\", tokenFile", .status),
        ("port: 80,", "port: 81,", .frontends), ("name: \"http\"", "name: \"web\"", .frontends),
        ("roundrobin", "leastconn", .backends), ("/health", "/healthz", .backends),
        ("port: 80,", "port: 80, compress: true,", .frontends),
        ("expect: 200", "expect: 204", .backends), ("rise: 2", "rise: 3", .backends),
        ("weight: 3", "weight: 4", .backends), ("api_2", "api_3", .backends),
        ("22:8080", "23:8080", .backends), ("interval: \"1s\"", "interval: \"2s\"", .backends),
        ("fitnessHold: \"2s\"", "fitnessHold: \"3s\"", .leadership),
        ("preemptHold: \"10s\"", "preemptHold: \"11s\"", .leadership),
        ("gateway: \"10.0.0.1\"", "gateway: \"10.0.0.2\"", .leadership),
        ("keepAlive: \"1m\"", "keepAlive: \"2m\"", .timeouts),
        ("drain: \"5s\"", "drain: \"6s\"", .timeouts),
        ("retries: 2", "retries: 1", .limits), ("headers: 100", "headers: 101", .limits),
    ])
    func aChangeShowsInItsSectionAndInTheWhole(_ old: String, _ new: String, _ section: Configuration.Section) throws {
        let (one, other) = (try Example.full.load(), try Example.full.with(old, new).load())
        #expect(one.sectionsDiffering(from: other.sectionDigests) == [section])
        #expect(other.sectionsDiffering(from: one.sectionDigests) == [section])
        #expect(one.digest != other.digest)
    }

    @Test func severalAreNamedInTheOrderOfTheFile() throws {
        let other = Example.full.with("retries: 2", "retries: 1").with("\"wait\"", "\"auto\"")
            .with("weight: 3", "weight: 4")
        let differing = try Example.full.load().sectionsDiffering(from: other.load().sectionDigests)
        #expect(differing.map(\.rawValue) == ["vip", "backends", "limits"])
    }

    @Test func nodeLocalSettingsAreNotDrift() throws {
        let other = Example.full.with("workers: 2", "workers: 3").with("\"info\"", "\"debug\"")
            .with("/var/lib/triad", "/elsewhere")
        let (one, two) = (try Example.full.load(), try other.load())
        #expect(one.sectionsDiffering(from: two.sectionDigests).isEmpty && one.digest == two.digest)
    }

    @Test func aNodeThatSaidNothingOrKnowsFewerSectionsIsComparedAsFarAsItGoes() throws {
        let one = try Example.full.load()
        let two = try Example.full.with("\"web\"", "\"web2\"").with("retries: 2", "retries: 1").load()
        #expect(one.sectionsDiffering(from: []).isEmpty)
        #expect(one.sectionsDiffering(from: Array(two.sectionDigests.prefix(3))) == [.cluster])
        #expect(one.sectionsDiffering(from: two.sectionDigests + [7]) == [.cluster, .limits])
    }

    @Test func aSectionThatAwaitsARestartStillDiffers() throws {
        var running = try Example.full.load()
        let before = running.digest
        let file = try Example.full.with("retries: 2", "retries: 1").with("api_2", "api_3").load()
        running.adoptDigests(of: file, without: [.limits])
        #expect(running.sectionsDiffering(from: file.sectionDigests) == [.limits])
        #expect(running.sectionsDiffering(from: try Example.full.load().sectionDigests) == [.backends])
        #expect(running.digest != before && running.digest != file.digest)
        running.adoptDigests(of: file, without: [])
        #expect(running.digest == file.digest)
        running.adoptDigests(of: try Example.full.load(), without: [])
        #expect(running.digest == before)
    }

    /// The digests that nodes of the first version have for these files: in an upgrade nobody's file differs.
    @Test func filesWithoutLaterKeysKeepTheirDigest() throws {
        #expect(try Example.full.load().digest == "ad93a0c4e1a5a305")
        #expect(try Example.least.load().digest == "538724f3bedc4769")
        let rich = """
            {
              cluster: "web", nodes: [{ id: "n1", address: "127.0.0.1" }],
              frontends: [{
                name: "http", port: 8000, backend: "api", forwarded: "both", trustedProxies: ["10.0.0.0/8"],
                perSource: { connections: 5 }, maxConnections: 9, routes: [{ path: "/a", backend: "api" }],
              }],
              backends: [{
                name: "api", balance: "hash", hashOn: "uri", slowStart: "30s", sendProxy: "v1", stickCookie: "srv",
                maxConnections: 5, retries: { max: 1 }, outlier: {}, panicThreshold: "50%",
                autoscale: { min: 1, max: 2, requestsPerServer: 5 },
                check: { type: "http", expectBody: "x", sameContent: true },
                servers: [{ id: "api_1", address: "127.0.0.1:9001", backup: true }],
              }],
              timeouts: { tunnel: "2h" }, notify: { command: ["/bin/true"] },
            }
            """
        #expect(try Example(text: rich, environment: Examples.secrets).load().digest == "c3810d6f1d0534a4")
    }

    /// Those of files with later keys, as the first versions that had them wrote them.
    @Test func filesWithLaterKeysKeepTheirDigest() throws {
        let text = """
            {
              cluster: "web",
              nodes: [
                { id: "n1", address: "10.0.0.11", priority: 10, interface: "ens18" },
                { id: "n2", address: "10.0.0.12", gossipPort: 7947 }, { id: "n3", address: "10.0.0.13", votesOnly: true },
              ],
              vip: { address: "10.0.0.100/24", interface: "eth0", fencing: "wait", routes: [{ to: "default", via: "10.0.0.1" }] },
              gossip: { keyFile: "gossip.key", lease: "140ms" }, status: { address: "0.0.0.0" },
              frontends: [
                {
                  name: "http", port: 8000, backend: "api", clientScheme: "https", timeouts: { client: "2m", request: "3s" },
                  hideHeaders: ["Via"], routes: [{ host: "a.example", backend: "db" }, { path: "/b", backend: "api" }],
                  perSource: { connectionRate: "600/m", exemptSources: ["10.0.0.0/8", "::1"] },
                },
                { name: "db", port: 5432, mode: "tcp", backend: "db", acceptProxy: ["10.0.0.0/8"], address: "::" },
              ],
              backends: [
                {
                  name: "api", balance: "hash", hashOn: "header:X-User", hashBound: "none", backups: "first", reuse: "never",
                  onDown: "reset", abortOnClose: true, timeouts: { idleServer: "4s", queue: "1s" }, queue: 5,
                  check: { type: "http", host: "a.example", headers: { Authorization: "Basic x" }, port: 8008, address: "10.0.0.5" },
                  servers: [{ id: "a", address: "10.0.0.21:80", weight: 3, maxConnections: 7 }, { id: "b", address: "10.0.0.22:80" }],
                  retries: { max: 0, budget: "10%" }, replayBody: "64KiB", outlier: { statusErrors: true },
                  stickCookie: { name: "srv", secure: true }, autoscale: { min: 1, max: 2, sessionsPerServer: 5, window: "6s" },
                },
                { name: "db", hashBound: "130%", balance: "hash", check: { type: "icmp", interval: "2s" }, servers: [] },
              ],
              leadership: { gateway: "10.0.0.1" }, timeouts: { idleServer: "21s", queue: "2s", drain: "0s" },
              limits: { requestBody: "10MiB", minimumRate: "0B", connections: 100 },
              notify: { command: ["/bin/true", ""], events: ["vip-acquired"], timeout: "1s" },
            }
            """
        #expect(try Example(text: text, environment: Examples.secrets).load().digest == "09a4e3cc52f9011d")
    }

    @Test func aSectionIsWhatNodesMustAgreeOn() {
        let agreed = Configuration.keyTable.keys.filter(\.isAgreed).map(\.name)
        // `adaptive` is part of the digest of `backends`: see AdaptiveKeyTests.
        #expect(Set(agreed) == Set(Configuration.Section.allCases.map(\.rawValue) + ["adaptive"]))
    }

    /// What nodes send each other is short, and fits what the rest of a digest leaves of a datagram.
    @Test func aSectionCostsFourBytes() throws {
        #expect(try Example.full.load().sectionDigests.count == Configuration.Section.allCases.count)
        #expect(Configuration.Section.allCases.count <= 16)
    }
}
