// WireTextTests: pins the sentences from which other nodes and releases derive a meaning, and the code that writes them.
//
// The texts here are those of the previous release. If a test fails after a rewording, restore the words: a mixed
// cluster would decide otherwise, or show private detail to anonymous readers.

import Gossip
import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeAdminServer
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodePlatform
@testable import NodeRollout
@testable import NodeStatus
@testable import NodeStorage
@testable import NodeSupport

@Suite struct WireTextTests {
    private static let hint = " … (`triad status` on a node shows the details)"

    // MARK: - Verdicts

    /// The tests of each type of check pin the reasons that it gives.
    @Test func aReasonTellsTheCause() {
        let causes: [String: FailureCause] = [
            "no response in 400ms": .unanswered, "no connection in 400ms": .other,
            "HTTP 404, expected 200": .unavailable, "HTTP 503, expected 200": .unavailable,
            "gRPC: status 14": .unavailable, "gRPC: status 13": .other,
            "gRPC: not serving": .unavailable, "standby: HTTP 503": .standby, "Redis is a replica": .standby,
            "Redis is a master": .standby, "Redis is a sentinel": .other, "HTTP 500, expected 200": .other, "": .other,
        ]
        for (reason, cause) in causes { #expect(FailureCause(agreedReason: reason) == cause, "\(reason)") }
    }

    @Test func aDeployIsUnderstoodByItsTexts() {
        let verdict = "0 of 90 requests failed on the new servers, against 0 of 90 on the old ones"
        let refusals = "; but 40 got status 4xx where the old servers had served that URL or client, so check your site"
        #expect(WireText.reportsNewRefusals(verdict + refusals))
        #expect(!WireText.reportsNewRefusals(verdict))
        #expect(WireText.isDeployConflict("the backend or the leader changed at the same time; try again"))
        #expect(!WireText.isDeployConflict("backend api has no deploy"))
    }

    // MARK: - Warnings

    @Test func aWarningKeepsItsKindOnTheWayToTheCoordinator() throws {
        let edit = "file users was edited without a reload, and the change loads it"
        let reason = "it was modified after the revision"
        var sent = Examination()
        sent.warnings = [
            ChangeWarning(editOf: "users", locksOut: false), ChangeWarning(editOf: "users", locksOut: true),
            ChangeWarning(notRestored: "a is not restored", because: reason), ChangeWarning("users stays"),
        ]
        let texts = [
            edit, "\(edit), which removes a user or password", "a is not restored is not restored, because \(reason)",
            "users stays",
        ]
        let kinds: [WarningKind] = [
            .edit(locksOut: false), .edit(locksOut: true), .notRestored(path: "a is not restored"), .other,
        ]
        let received = try #require(Examination(sent.bytes))
        #expect(received == sent)
        #expect(received.warnings.map(\.text) == texts)
        #expect(received.warnings.map(\.kind) == kinds)
    }

    // MARK: - Responses and errors

    @Test func commandsRecognizeResponses() {
        #expect(WireText.reportsNoQuorum("no quorum: this node can't reach a majority of the cluster\n"))
        #expect(!WireText.reportsNoQuorum("no server is configured\n"))
        #expect(WireText.reportsNoServers("no server is configured"))
        #expect(WireText.reportsUnknownRoute("no such change; there are /admin/add"))
        #expect(WireText.reportsMissingFile("can't read a.pem: No such file or directory"))
        #expect(WireText.unknownField("a") == "unknown key \"a\"")
    }

    @Test(arguments: [
        ("hunter2: 1", "triad.json5:5:16:"),
        ("balance: \"hunter2\"", "triad.json5:5:25: backends[0].balance:"),
        ("maxConnections: \"hunter2\"", "triad.json5:5:32: backends[0].maxConnections:"),
    ]) func errorsOfTheReaderAreRecognized(keys: String, kept: String) throws {
        let error = try #require(Example.least.with(backend: keys).problems?.all.first).description
        #expect(error.contains("hunter2"))
        #expect(WireText.reportsUnknownSetting(error[...]))
        #expect(WireText.redacted(error) == kept + Self.hint)
    }

    @Test func errorsOfOtherReleasesAreRecognized() {
        #expect(WireText.reportsUnknownSetting("t.json5:1:2: a: unknown key; remove it"))
        #expect(WireText.reportsUnknownSetting("t.json5:1:2: workers: expected a number, found \"a\""))
        #expect(!WireText.reportsUnknownSetting("t.json5:1:2: alerts.urlsFile: urls: line 2: expected a URL"))
        let unreadable = "t.json5:1:2: certificates[0]: can't read hunter2: No such file or directory"
        #expect(!WireText.reportsUnknownSetting(unreadable[...]))
        #expect(WireText.redacted(unreadable) == "t.json5:1:2: certificates[0]:" + Self.hint)
        let expired = "t.json5:1:2: certificates[0]: a.pem has expired"
        #expect(WireText.redacted(expired) == expired)
    }

    // MARK: - Private detail

    /// Other nodes get no marks, and must hide the same parts.
    private func expect(
        _ text: MarkedText, of kind: EventKind, is whole: String, shown: String,
        at place: SourceLocation = #_sourceLocation
    ) {
        #expect(text.whole == whole, sourceLocation: place)
        #expect(text.publicText == shown, sourceLocation: place)
        #expect(WireText.redacted(whole, of: kind) == shown, sourceLocation: place)
    }

    @Test func noticesLoseTheirRequests() throws {
        let client = try #require(SocketAddress(address: "2001:db8::7", port: 0))
        let sent = "GET /a from 2001:db8::7"
        let notices: [(kind: ProxyNotice.Kind, request: String, before: String, detail: String, after: String)] = [
            (.requestRefused, "GET /a", "frontend web refused", sent, ""),
            (.requestRefused, "", "frontend web refused", "a request from 2001:db8::7", ""),
            (.clientTimeout, "GET /a", "frontend web ended", sent, ""),
            (.clientHandshake, "", "frontend web: no TLS connection", "with 2001:db8::7", ""),
            (.clientHandshake, "a.test", "frontend web: no TLS connection for", "a.test with 2001:db8::7", ""),
            (.responseRefused, "GET /a", "server api/a: its response to", "GET /a", " was refused"),
            (.serverTimeout, "GET /a", "server api/a: its response to", "GET /a", " timed out"),
            (.serverHandshake, "GET /a", "server api/a: no TLS connection for", "GET /a", ""),
            (.shortage, "GET /a", "server api/a got no connection for", "GET /a", ""),
        ]
        for (kind, request, before, detail, after) in notices {
            let notice = ProxyNotice(
                kind: kind, reason: "a reason", request: request, client: client, frontend: "web", backend: "api",
                server: "api/a")
            expect(
                notice.text, of: notice.event, is: "\(before) \(detail)\(after): a reason",
                shown: "\(before) …\(after): a reason")
        }
    }

    @Test func aDenialLosesItsAddress() throws {
        var guesses = StatusGuesses()
        guesses.record(wrongOneFrom: try #require(SocketAddress(address: "192.0.2.7", port: 0)), now: 1)
        let line = guesses.pollLogLine(now: 2)
        let shown = "the status port received a wrong admin token or password"
        let rest = " from 192.0.2.7: someone is guessing, or a client there uses outdated credentials"
        expect(try #require(line), of: .denied, is: shown + rest, shown: shown)
    }

    @Test func aCrashLosesItsRequest() {
        let shown = "this process crashed and restarted itself after 2s: a trap"
        let rest = "; it worked on GET /a; please report it with this line and the backtrace that follows it"
        let text = PreviousRun.text(away: .seconds(2), cause: "a trap", work: "GET /a")
        expect(text, of: .restarted, is: shown + rest, shown: shown)
    }

    @Test func aBanLosesItsNetworks() {
        let changes = [
            BanChange(.ban(durationMs: 0, note: "guessing"), ["192.0.2.7"]), BanChange(.unban, ["192.0.2.7"]),
            BanChange(.unban, ["192.0.2.7"], owner: "fail2ban"),
        ]
        #expect(changes.map { WireText.redacted($0.text, of: .ban) } == ["banned …", "unbanned …", "lifted …"])
    }

    @Test(arguments: [("exit 3", "/bin/sh exited with 3"), ("kill -9 $$", "/bin/sh was ended by signal 9")])
    func aFailedScriptLosesItsOutput(end: String, shown: String) {
        let job = EventJob(command: ["/bin/sh", "-c", "echo hunter2 >&2; \(end)"], timeoutMs: 60_000, environment: [])
        #expect(job.run() == .failed("\(shown): hunter2"))
        #expect(WireText.redacted("\(shown): hunter2") == shown + Self.hint)
    }

    @Test func aPlatformsScriptLosesItsOutput() {
        let text = "/bin/echo where printed \"where\"; expected here, elsewhere NAME or nowhere"
        #expect(PlatformScript(path: "/bin/echo", environment: []).ask(.locate, within: .seconds(60)) == .refused(text))
        #expect(WireText.redacted(text) == "/bin/echo where printed" + Self.hint)
    }

    @Test func aFailedCheckLosesItsOutput() throws {
        let cluster = try SimulatedCluster.settled(
            SimulatedCluster.site + "leadership: {checks: [{name: 'db', command: ['/bin/true']}]}")
        let owner = try #require(cluster.owner)
        owner.scout.failing = Set(owner.scout.machine.ids)
        try cluster.run { owner.events(.checkFailed).count == 1 }
        let event = try #require(owner.view.log.events.first { $0.kind == EventKind.checkFailed.rawValue })
        let output = try #require(owner.view.failedCheck(of: owner.view.me)).output
        expect(
            MarkedText(event.text, publicText: event.publicText), of: .checkFailed,
            is: "the check db fails: \(output)", shown: "the check db fails" + Self.hint)
    }

    @Test func anUnknownSentenceAboutAClientIsHiddenWhole() {
        let text = "frontend web turned down GET /a by 192.0.2.7"
        for kind in [EventKind.refusal, .shortage, .denied] { #expect(WireText.redacted(text, of: kind) == "…") }
        #expect(WireText.redacted(text, publicText: "frontend web turned …", of: .refusal) == "frontend web turned …")
    }
}
