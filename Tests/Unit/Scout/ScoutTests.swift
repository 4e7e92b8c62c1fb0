// ScoutTests: messages between main process and scout decode unchanged or are rejected. A real scout is also killed and
// frozen during checks.

import CLinux
import Glibc
import Gossip
import Proxy
import Testing

@testable import CommonTestSupport
@testable import NodeCertificates
@testable import NodeConfiguration
@testable import NodeScout
@testable import NodeSupport

@Suite struct ScoutTests {
    // MARK: messages

    private static func address(_ text: String) throws -> SocketAddress { try #require(SocketAddress(text)) }

    /// One check of each kind, with every property set to a non-default value.
    private static func settings() throws -> [ProbeSettings] {
        let certificate = try SigningKey().challenge(for: "a.example", digest: [UInt8](repeating: 7, count: 32))
        var tls = TLSClientSettings(name: "a.example")
        tls.trust = .bundle(try CABundle("a", pem: Array(certificate.pem.utf8)))
        tls.certificate = certificate
        tls.versionMin = .v13
        tls.protocols = ["h2"]
        let http = HTTPCheck(
            method: "HEAD", path: "/health", host: "a.example", expect: StatusRanges([200...299, 404...404]),
            expectBody: "ok", sameContent: true, headers: [CheckField(name: "Authorization", value: "Basic YQ==")])
        var service = ServiceCheck(.redis)
        (service.user, service.database, service.password) = ("u", "d", "p")
        (service.role, service.send, service.receive) = (.any, "PING\r\n", "PONG")
        (service.hello, service.name, service.isBehindTLS) = ("h", "n", true)
        (service.steps, service.query, service.usesTCP) = ([ServiceCheck.Step(send: [0], receive: [255])], "q", true)
        return try [ProbeSettings.Kind.http(http), .service(service)].map { kind in
            var settings = ProbeSettings(
                kind: kind, interval: .milliseconds(50), timeout: .milliseconds(20), rise: 3, fall: 4, greeting: .v2,
                port: 8081, address: try address("[2001:db8::1]:80"))
            settings.tls = tls
            return settings
        }
    }

    private static func targets() throws -> [ProbeTarget] {
        let settings = try settings() + [ProbeSettings(), ProbeSettings(kind: .icmp), .disabled]
        return try settings.enumerated().flatMap { index, settings in
            // A backend's servers share their settings.
            try ["a", "b"].map { (server: String) in
                ProbeTarget(
                    id: "\(index)/\(server)", address: try address("10.0.0.1:80"), settings: settings,
                    names: ServerNames(host: server, certificate: "c", relayKey: RelayKey(high: 1, low: .max)))
            }
        }
    }

    private static func view(_ id: String, _ address: String, _ verdict: CheckVerdict) throws -> ProbeView {
        var view = ProbeView(id: id, address: try Self.address(address))
        (view.verdict, view.reason, view.latencyNs) = (verdict, "HTTP 200 in 1 ms", 1_000_000)
        (view.checkedNs, view.reachedNs, view.passes, view.failures) = (.max, 4, 5, 6)
        view.cause = .standby
        return view
    }

    @Test func commandsComeThrough() throws {
        let views = [try Self.view("a/b", "10.0.0.1:80", .drain), try Self.view("a/c", "[2001:db8::1]:80", .unknown)]
        let commands: [ScoutCommand] = [
            .begin(node: 2, of: 7), .lookUp(Self.names.keys.map(\.self), asking: [views[0].address], known: Self.names),
            .lookUp([], asking: [], known: [:]), .order(try Self.duty()), .order(CertificateOrders.Duty()),
            .documents([Document(name: "a", revision: 3, bytes: [1, 2])], gone: ["b"], gossipKeys: [[3], []]),
            .written(5, .success(WrittenDocument(revision: 6, isEverywhere: true))),
            .written(6, .failure(DocumentError(description: "no", isOvertaken: true))),
            .check(try Self.targets(), known: views), .check([], known: []), .suspect("api/a"),
        ]
        for command in commands {
            let bytes = command.encoded()
            #expect(ScoutCommand.decoded(bytes) == command)
            for length in 0..<min(bytes.count, 300) {
                #expect(ScoutCommand.decoded(Array(bytes.prefix(length))) == nil)
            }
            #expect(ScoutCommand.decoded(bytes + [0]) == nil)
        }
        let answers: [ScoutAnswer] = [
            .checked(views), .found(Self.names), .ordered(CertificateOrders.Outcome(text: "a", isGood: true)),
            .change(DocumentChange(number: 1, name: "a", bytes: nil, replaced: 2)),
            .change(DocumentChange(number: 1, name: "a", bytes: [3], replaced: 0)),
        ]
        for answer in answers {
            #expect(ScoutAnswer.decoded(answer.encoded()) == answer)
            #expect(ScoutAnswer.decoded(Array(answer.encoded().dropLast())) == nil)
        }
    }

    private static let names: [HostName: NameAnswer] = {
        let places = ["10.0.0.1:80", "[2001:db8::1]:80"].compactMap { SocketAddress($0) }
        let shares = [places[0]: ServerShare(weight: 5, isBackup: true)]
        return [
            HostName(name: "a.example", port: 80): NameAnswer(
                latest: places, recent: places, shares: shares, problem: "none"),
            HostName(name: "_web._tcp.example"): NameAnswer(),
        ]
    }()

    private static func duty() throws -> CertificateOrders.Duty {
        var duty = CertificateOrders.Duty(
            leads: true,
            sites: [OrderedSite(names: ["a.example"], email: "a@a.example", challenge: .tls), OrderedSite(names: [])],
            challengeTypes: [.dns, .tls], quarantined: ["b.example"])
        let certificate = try SigningKey().challenge(for: "a.example", digest: [UInt8](repeating: 7, count: 32))
        duty.acme.directory = "https://a.example/"
        (duty.acme.isStaging, duty.acme.profile) = (true, "shortlived")
        duty.acme.caBundle = try CABundle("a", pem: Array(certificate.pem.utf8))
        duty.acme.account = Configuration.ExternalAccount(id: "i", key: [1])
        var dns = Configuration.DNSSection()
        (dns.provider, dns.command, dns.credentials.values) = (.lexicon("ovh"), ["/bin/dns", "x"], ["DNS_KEY": "k"])
        (dns.timeout, dns.wait, dns.hasFixedWait, dns.followsCNAME) = (.seconds(9), .seconds(5), true, true)
        dns.resolvers = [try address("10.0.0.53:53")]
        dns.credentials.problem = "unreadable"
        duty.acme.dns = dns
        return duty
    }

    /// A property missing from `ScoutCoder` never reaches the scout. Add new ones to `settings()`, then to the coder.
    @Test func everyPropertyIsAmongThem() throws {
        func expectOther(_ value: Any, than plain: Any) {
            for (child, plain) in zip(Mirror(reflecting: value).children, Mirror(reflecting: plain).children) {
                let name = "\(type(of: value)).\(child.label ?? "")"
                // An OpenSSL context, which the scout derives from the other properties.
                if name == "TLSClientSettings.prepared" { continue }
                #expect("\(child.value)" != "\(plain.value)", "\(name): say in this test and in ScoutCoder what it is")
            }
        }
        let target = try #require(try Self.targets().first)
        expectOther(target.names, than: ServerNames())
        expectOther(
            target, than: ProbeTarget(id: "", address: try Self.address("0.0.0.0:0"), settings: ProbeSettings()))
        let duty = try Self.duty()
        expectOther(duty, than: CertificateOrders.Duty())
        expectOther(duty.acme, than: Configuration.ACMESection())
        expectOther(try #require(duty.acme.dns), than: Configuration.DNSSection())
        for settings in try Self.settings() {
            expectOther(settings, than: ProbeSettings())
            expectOther(try #require(settings.tls), than: TLSClientSettings())
            switch settings.kind {
            case .http(let check): expectOther(check, than: HTTPCheck(path: "/"))
            case .service(let check): expectOther(check, than: ServiceCheck(.text))
            case .tcp, .icmp, .disabled: break
            }
        }
    }

    @Test func noiseIsNoCommand() {
        var generator = SplitMix(seed: 7)
        for kind in UInt8(0)...4 {
            for _ in 0..<300 {
                let noise = (0..<Int(generator.next() % 60)).map { _ in UInt8(truncatingIfNeeded: generator.next()) }
                for bytes in [[kind] + noise, [kind, 1] + noise] {
                    if let command = ScoutCommand.decoded(bytes) {
                        #expect(ScoutCommand.decoded(command.encoded()) == command)
                    }
                    _ = ScoutAnswer.decoded(bytes)
                }
            }
        }
    }

    // MARK: what is left out

    @Test func theSecondEndLeavesItOut() {
        var quarantine = Quarantine()
        #expect(
            !quarantine.recordCrash("check api/b") && !quarantine.recordCrash("check api/a") && quarantine.works.isEmpty
        )
        #expect(
            quarantine.recordCrash("check api/b") && !quarantine.recordCrash("check api/b")
                && quarantine.recordCrash("check api/a"))
        #expect(quarantine.works == ["check api/a", "check api/b"])
        #expect(quarantine.contains(.check, "api/a") && !quarantine.contains(.name, "api/a"))
        #expect(quarantine.names(.check) == ["api/a", "api/b"] && quarantine.names(.order) == [])
        #expect(quarantine.retry("api/c") == [] && quarantine.retry("check") == [])
        #expect(quarantine.retry("api/a") == ["check api/a"] && quarantine.retry("check api/b") == ["check api/b"])
        // It has two new tries.
        #expect(
            quarantine.works.isEmpty && !quarantine.recordCrash("check api/a") && quarantine.recordCrash("check api/a"))
    }

    // MARK: a real scout

    /// A listener that the kernel answers for, a link to a scout, and the reactor between.
    private final class Bench {
        let reactor: Reactor
        var link: ScoutLink
        let listener: Int32
        var ends: [String] = []
        var changes: [ProbeChange] = []

        init() throws {
            reactor = try Reactor()
            link = ScoutLink(node: 0, of: 1, token: Token(kind: 1, slot: 0), program: Project.program)
            listener = try System.socket(AF_INET, SOCK_STREAM.rawValue)
            try System.bind(listener, try ScoutTests.address("127.0.0.1:0"))
            try System.listen(listener, backlog: 16)
            let settings = ProbeSettings(interval: .milliseconds(50), timeout: .milliseconds(50))
            link.setTargets([
                ProbeTarget(id: "api/a", address: try #require(System.localAddress(listener)), settings: settings)
            ])
        }

        deinit { System.close(listener) }

        func turn(until condition: (Bench) -> Bool) -> Bool {
            eventually {
                let now = System.bootNanoseconds()
                if let deadline = link.deadline, now >= deadline { link.tick(now: now, reactor: reactor) }
                for _ in 0..<reactor.wait(timeoutMs: 5) { link.receive(now: System.bootNanoseconds()) }
                ends += link.drainCrashes()
                changes += link.drainChanges()
                return condition(self)
            }
        }
    }

    /// The link is never read, so every scout appears unresponsive.
    @Test func aSlowMachineGetsMoreTimeToStartAScout() throws {
        let bench = try Bench()
        var (now, lives) = (System.bootNanoseconds(), [UInt64]())
        while lives.count < 3 {
            bench.link.tick(now: now, reactor: bench.reactor)
            var lived: UInt64 = 0
            while bench.link.process != nil {
                (now, lived) = (now + 1_000_000_000, lived + 1)
                bench.link.tick(now: now, reactor: bench.reactor)
            }
            if lived > 0 { lives.append(lived) }
            now += 1_000_000_000
        }
        #expect(lives == [5, 9, 17])
    }

    @Test func checksThatFillSeveralBatchesAllRun() throws {
        let bench = try Bench()
        let listening = try #require(System.localAddress(bench.listener))
        let settings = ProbeSettings(interval: .seconds(600), timeout: .seconds(1))
        let targets = (0..<1_250).map { ProbeTarget(id: "many/s\($0)", address: listening, settings: settings) }
        bench.link.changeTargets(targets, removing: [])
        #expect(bench.turn { $0.link.views.values.count { $0.checkedNs > 0 } == targets.count + 1 }, "\(bench.ends)")
    }

    @Test func itIsToldHowAScoutEnded() throws {
        let bench = try Bench()
        // On a busy machine one may take longer to be gone than the link waits.
        #expect(
            bench.turn { bench in
                if let process = bench.link.process { kill(process, SIGKILL) }
                return bench.ends.contains { $0.contains(" ended (signal 9, ") }
            }, "\(bench.ends)")
    }

    @Test(arguments: [SIGKILL, SIGSTOP, SIGILL]) func verdictsGoOnWhenTheScoutEnds(_ signal: Int32) throws {
        let bench = try Bench()
        try #require(bench.turn { $0.link.views["api/a"]?.passes ?? 0 > 3 }, "\(bench.ends)")
        let (running, passes) = (bench.link.process, bench.link.views["api/a"]?.passes ?? 0)
        let process = try #require(running)
        #expect(kill(process, signal) == 0)
        #expect(bench.turn { $0.ends.count == 1 })
        #expect(bench.link.verdict(of: "api/a") == .up && bench.changes.map(\.verdict) == [.up])
        #expect(bench.turn { $0.link.views["api/a"]?.passes ?? 0 > passes + 3 }, "\(bench.ends)")
        #expect(bench.link.process != process && bench.changes.count == 1)
        #expect(bench.ends.first?.contains("SIGILL, sent by process \(getpid())") == (signal == SIGILL))
        // The next one goes on from there, and knows when the server is gone.
        #expect(shutdown(bench.listener, Int32(SHUT_RDWR)) == 0)
        #expect(bench.turn { $0.changes.last?.verdict == .down })
    }
}
