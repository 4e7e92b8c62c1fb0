// AgentTests: how the agent reads the engine, and what it tells the relay.

import Gossip
import NodeAdminAPI
import NodeConfiguration
import NodeContainers
import NodeSupport
import Proxy
import Testing

@testable import NodeDockerAgent

@Suite struct AgentTests {
    private let now = Instant(nanoseconds: 0)
    private var settings = AgentReply()

    init() {
        (settings.host, settings.relayPorts) = (SocketAddress("10.0.0.1:0") ?? .nowhere, 20_000...20_001)
        settings.usesPublishedPorts = true
    }

    private func json(_ text: String) -> JSONValue { JSONValue(JSON5.parse(Array(text.utf8)).value) }

    private func inspect(
        _ id: String = "a", labels: String = "", host: String = "", binding: String = "",
        image: Inspection.Image = .labels([:]), startedAt: String = ""
    )
        throws -> Inspection
    {
        let description = json(
            """
            { Id: '\(id)', State: { Running: true, Pid: 7, StartedAt: '\(startedAt)' }, HostConfig: { \(host) },
              Config: { StopSignal: 'SIGQUIT', Labels: { 'traefik.enable': 'true', 'traefik.http.routers.r.rule': 'Host(`a.test`)', \(labels) } },
              NetworkSettings: { Ports: { '53/udp': null, '80/tcp': [\(binding)] },
                                 Networks: { y: { IPAddress: '172.19.0.2' }, x: { IPAddress: '172.18.0.2' } } } }
            """)
        var inspection = try #require(Inspection(description, network: description, image: image))
        inspection.accepted[80] = inspection.targets(of: 80, settings).first
        return inspection
    }

    @Test(arguments: [("1.12", "1.41", "1.41"), ("1.44", "1.99", "1.56"), ("1.100", "1.120", "1.100")])
    func theVersionIsNegotiated(oldest: String, newest: String, chosen: String) throws {
        #expect(try Engine.version(of: json("{ MinAPIVersion: '\(oldest)', ApiVersion: '\(newest)' }")) == chosen)
    }

    @Test func onlyAFixedAndReachablePortIsUsedDirectly() throws {
        let any = "{ HostIp: '0.0.0.0', HostPort: '8001' }"
        let best = [
            try inspect(), try inspect(labels: "'traefik.docker.network': 'y'"), try inspect(binding: any),
            try inspect(binding: "{ HostIp: '127.0.0.1', HostPort: '8001' }"),
            try inspect(host: "PortBindings: { '80/tcp': [{ HostPort: '' }] }", binding: any),
            try inspect(host: "NetworkMode: 'host'"),
        ].map { $0.accepted[80]?.address.description }
        #expect(
            best == [
                "172.18.0.2:80", "172.19.0.2:80", "10.0.0.1:8001", "172.18.0.2:80", "172.18.0.2:80", "10.0.0.1:80",
            ])
    }

    @Test(arguments: [["172.17.0.1:0"], []])
    func aContainerOnTheHostsNetworkNeedNotSeeLoopback(bridges: [String]) throws {
        var settings = settings
        settings.host = try #require(SocketAddress("127.0.0.1:0"))
        settings.avoidsLoopback = true
        let targets = try inspect(host: "NetworkMode: 'host'").targets(
            of: 80, try #require(AgentReply(settings.bytes)), bound: { _ in [settings.host] },
            bridges: { bridges.compactMap { SocketAddress($0) } })
        #expect(targets.map(\.address.description) == bridges.map { $0.replacing(":0", with: ":80") })
        var inspection = try inspect(host: "NetworkMode: 'host'")
        #expect(inspection.caution == nil)
        inspection.accepted[80] = targets.first
        #expect((inspection.caution != nil) == !bridges.isEmpty)
    }

    @Test(arguments: ["", "'traefik.enable': 'false', 'traefik.http.routers.r.rule': 'Host(`a.test`)'"])
    func aListedLoginServiceIsReportedWithoutASite(labels: String) throws {
        let entry = json("{ Id: 'a', Names: ['/a-1'], Labels: { 'com.docker.compose.service': 'sso', \(labels) } }")
        var defaults = LabelDefaults()
        defaults.host = "{service}.test"
        #expect(!Inspection.isRelevant(entry, defaults))
        defaults.loginServices = ["sso:9091", "other:80"]
        #expect(Inspection.isRelevant(entry, defaults))
        let found = try #require(Inspection(listed: entry, image: .hidden, defaults))
        #expect(found.ports == [9_091] && found.container.finding == .usable && found.container.labels.names.isEmpty)
    }

    @Test func anImagesLabelNeitherCountsNorRemovesAGuard() throws {
        let found = try ["traefik.http.routers.own.rule", "traefik.http.routers.r.middlewares"].map {
            try inspect(labels: "'\($0)': 'x'", image: .labels([$0: "x"])).container
        }
        #expect(found.map { "\($0.finding) \($0.labels.all.count)" } == ["usable 2", "closed 2"])
        #expect(try inspect(image: .hidden).container.finding == .unverified)
    }

    @Test func aContainerWithTooManyLabelsKeepsItsRouters() throws {
        let users = "'traefik.http.middlewares.m.basicauth.users': '\(String(repeating: "x", count: Labels.bytesMax))'"
        let found = try inspect(labels: "'traefik.http.routers.r.middlewares': 'm', \(users)")
        #expect(found.container.finding == .refused && found.ports.isEmpty)
        #expect(found.container.labels.all.values.sorted() == ["Host(`a.test`)", "m"])
    }

    @Test(arguments: [(7, "01", false), (7, "03", true), (0, "01", true)])
    func aContainerLosesItsNetworkWithTheOwnersRun(process: Int, day: String, isLost: Bool) throws {
        let guest = json(
            "{ Id: 'a', State: { Running: true, Pid: 8, StartedAt: '2026-01-02T00:00:00Z' }, Config: { Labels: { 'traefik.enable': '1' } } }"
        )
        let owner = json("{ Id: 'vpn', State: { Pid: \(process), StartedAt: '2026-01-\(day)T00:00:00Z' } }")
        #expect(
            Inspection(guest, network: owner, image: .labels([:]))?.container.remark.contains("restart this one")
                == isLost)
    }

    @Test(arguments: [("first", Container.State.stopping), ("second", .running)])
    func aStopSignalConcernsOneRun(run: String, state: Container.State) throws {
        var host = HostState()
        host.finishSurvey(["a": try inspect(startedAt: "first")], now: now)
        host.apply(EngineEvent(container: "a", kind: .signal(3)), now: now)
        _ = host.beginSurvey()
        host.finishSurvey(["a": try inspect(startedAt: run)], now: now)
        #expect(host.list.map(\.state) == [state])
    }

    @Test func aRootlessContainerIsReachedOnlyThroughAPublishedPort() throws {
        var published = try inspect(binding: "{ HostIp: '127.0.0.1', HostPort: '8001' }")
        published.markRootless()
        #expect(published.targets(of: 80, settings).map(\.address.description) == ["127.0.0.1:8001"])
        #expect(published.container.finding == .usable)
        var unpublished = try inspect()
        unpublished.markRootless()
        #expect(unpublished.targets(of: 80, settings).isEmpty)
        #expect(unpublished.container.finding == .closed)
    }

    @Test func macvlanIsNamedOnlyIfNothingReachesTheContainer() throws {
        var known = try inspect()
        known.drivers = ["macvlan"]
        #expect(known.obstacle == nil)
        known.accepted = [:]
        #expect(known.obstacle?.contains("macvlan") == true)
        known.drivers.insert("bridge")
        #expect(known.obstacle == nil)
    }

    @Test(arguments: [
        ("00010000", "docker.sock", true), ("00010000", "engine", true), ("00010000", "other", false),
        ("00000000", "docker.sock", false),
    ])
    func aSocketIsStaleOnlyWhileItsSuccessorListens(flags: String, name: String, isStale: Bool) {
        let sockets = "0000: 00000002 00000000 \(flags) 0001 01  4711 /run/\(name)\n"
        let mounts = "90 80 0:25 /engine//deleted /run/docker.sock rw - tmpfs tmpfs rw\n"
        #expect(StaleSocket.hasSuccessor("/var/run/docker.sock", sockets: sockets, mounts: mounts) == isStale)
    }

    @Test func aNodesNameMayResolveLateAndChange() throws {
        let client = try ClusterClient(unresolved: "lb.test", tokenFile: nil, probeMs: 1)
        let answers: [String?] = [nil, "10.0.0.1", nil, "10.0.0.2"]
        let used = answers.map { answer in
            client.resolve("lb.test") { _ in answer }
            return client.current.addresses.map(\.host).joined()
        }
        #expect(used == ["", "10.0.0.1", "10.0.0.1", "10.0.0.2"])
        #expect(throws: UsageError.self) { try ClusterClient(unresolved: "ftp://lb.test", tokenFile: nil, probeMs: 1) }
    }

    @Test func theRelayFollowsEventsAndReusesNoReservedPort() throws {
        var (host, lines, settings) = (HostState(), [String](), settings)
        func step(_ change: (inout HostState) throws -> Void) rethrows {
            try change(&host)
            lines.append(
                host.updateRoutes().map { $0.line.split { " -".contains($0) }.prefix(2).joined(separator: " ") }
                    .joined())
        }
        settings.reserved = ["a:80": RelayPort(number: 20_000)]
        host.adopt(settings)
        try step { $0.finishSurvey(["a": try inspect()], now: now) }
        for signal in [1, 15, 3] { step { $0.apply(EngineEvent(container: "a", kind: .signal(signal)), now: now) } }
        for kind in [EngineEvent.Kind.exit, .start] { host.apply(EngineEvent(container: "a", kind: kind), now: now) }
        // This survey began before the container ended.
        try step { $0.finishSurvey(["a": try inspect()], now: now) }
        _ = host.beginSurvey()
        try step { $0.finishSurvey(["b": try inspect("b")], now: now) }
        step { $0.apply(.busy(20_001)) }
        #expect(lines == ["open 20000", "", "", "close 20000", "", "open 20001", ""])
        #expect(host.list.map(\.remark).joined().contains("no relay port"))
    }

    @Test func theLeadersPortsReplaceThoseOfAnOutdatedNode() throws {
        var host = HostState()
        host.finishSurvey(["a": try inspect(), "b": try inspect("b")], now: now)
        func ports(after progress: AgentReply.Progress, reserving key: String) -> [UInt16?] {
            var reply = settings
            reply.progress = progress
            reply.reserved = [key: RelayPort(number: 20_000)]
            host.adopt(reply)
            _ = host.updateRoutes()
            return host.list.map { $0.endpoints.first?.relay?.number }
        }
        #expect(ports(after: .elsewhere, reserving: "a:80") == [20_000, nil])
        #expect(ports(after: .stored, reserving: "b:80") == [20_001, 20_000])
    }
}
