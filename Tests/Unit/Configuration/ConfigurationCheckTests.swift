// ConfigurationCheckTests: what `backends[].check` may say.

import Gossip
import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration

@Suite struct ConfigurationCheckTests {
    private func checked(by check: String) throws -> Configuration {
        try Example.least.with(backend: "check: \(check)").load()
    }

    private func http(_ check: String) throws -> HTTPCheck {
        let kind = try checked(by: check).backends[0].check.kind
        guard case .http(let check) = kind else { throw UnexpectedKind(kind: "\(kind)") }
        return check
    }

    @Test(arguments: [
        ("200", "200"), ("\"200-399\"", "200–399"), ("[404, \"200-299\", 300]", "200–300, 404"), ("[204]", "204"),
    ])
    func statusesMayBeListsAndRanges(_ expect: String, _ understood: String) throws {
        #expect(try http("{ type: \"http\", expect: \(expect) }").expect.description == understood)
    }

    @Test func theBodyMayBeLookedAt() throws {
        let check = try http(
            "{ type: \"http\", path: \"/v\", host: \"a.example\", expectBody: \"all \\\"well\\\"\", sameContent: true }"
        )
        #expect(
            check == HTTPCheck(path: "/v", host: "a.example", expectBody: "all \"well\"", sameContent: true))
    }

    @Test func itMayGoElsewhereWithHeadersOfItsOwn() throws {
        let configuration = try checked(
            by: "{ type: \"http\", port: 8008, address: \"10.0.0.5\", headers: { Authorization: \"Basic c2VjcmV0\" } }")
        let check = configuration.backends[0].check
        #expect(check.port == 8008 && check.address?.host == "10.0.0.5")
        guard case .http(let http) = check.kind else { throw UnexpectedKind(kind: "\(check.kind)") }
        #expect(http.headers == [CheckField(name: "Authorization", value: "Basic c2VjcmV0")])
        #expect(!"\(configuration)".contains("c2VjcmV0"))
        let probe = ServerList(configuration: configuration, table: BackendTable()).probeTargets(
            configuration: configuration)[0]
        #expect(probe.settings.port == 8008 && probe.settings.address == check.address)
        let plain = try checked(by: "{ type: \"http\" }")
        #expect(configuration.sectionsDiffering(from: plain.sectionDigests) == [.backends])
        #expect(plain.changes(to: configuration) == "backend api: changed check")
    }

    @Test func serversOverrideTheCheck() throws {
        let more = """
            { id: "b", address: "10.0.0.22:443", check: { port: 8008 } },
            { id: "c", address: "10.0.0.23:443", check: false }
            """
        let configuration = try Example.least.with(backend: "tls: true, check: { type: \"http\" }")
            .with("9001\" }", "9001\" }, \(more)").load()
        let checks = ServerList(configuration: configuration, table: BackendTable())
            .probeTargets(configuration: configuration).map(\.settings)
        #expect(checks.map(\.port) == [nil, 8008, nil] && checks.map { $0.tls != nil } == [true, false, false])
        #expect(try checks[2] == .disabled && checked(by: "false").backends[0].probe == .disabled)
    }

    @Test func aHandshakeVerifiesOnlyOnRequest() throws {
        #expect(try checked(by: "{ type: \"tls\" }").backends[0].probe.tls?.trust == .anyone)
        #expect(try checked(by: "{ type: \"tls\", tls: true }").backends[0].probe.tls?.trust == .system)
    }

    @Test func anEchoHasAnAddress() throws {
        #expect(
            try checked(by: "{ type: \"icmp\", address: \"10.0.0.5\" }").backends[0].check.address?.host == "10.0.0.5")
    }

    @Test func anEchoCheckHasTheTimesOfTheOthers() throws {
        let check = try checked(by: "{ type: \"icmp\", interval: \"2s\", timeout: \"300ms\", rise: 3, fall: 4 }")
            .backends[0].check
        #expect(
            check
                == ProbeSettings(
                    kind: .icmp, interval: .seconds(2), timeout: .milliseconds(300), rise: 3, fall: 4))
        let tcp = try checked(by: "{ type: \"tcp\" }")
        #expect(try checked(by: "{ type: \"icmp\" }").sectionsDiffering(from: tcp.sectionDigests) == [.backends])
    }

    @Test(arguments: ["expect: [200, 204]", "expectBody: \"x\"", "sameContent: true", "host: \"\(1)\""])
    func nodesNoticeAnotherCheck(_ member: String) throws {
        let (one, other) = (
            try checked(by: "{ type: \"http\" }"), try checked(by: "{ type: \"http\", \(member) }")
        )
        #expect(one.sectionsDiffering(from: other.sectionDigests) == [.backends])
    }
}

private struct UnexpectedKind: Error {
    let kind: String
}
