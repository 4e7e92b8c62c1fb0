// ShownTextTests: displayed text has no terminal escape sequences, line breaks or passwords, whatever its source.
// Covers status, page, streams, tables, logs and messages.

import Proxy
import Testing

@testable import NodeAdminAPI
@testable import NodeAdminServer
@testable import NodeCommands
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeStatus
@testable import NodeSupport
@testable import StatusTestSupport

@Suite struct ShownTextTests {
    /// ESC, the C1 control CSI, line separators, a bidi override and a password.
    private static let evil = "a\u{1b}[31m\u{9b}31m\r\u{85}\u{2028}\u{202e}\u{7f}b https://ops:geheim@a.example/x"
    private static let shown = "a?[31m?31m?????b https://ops:…@a.example/x"

    private static var report: StatusReport {
        var report = StatusReport.sample()
        let event = StatusEvent(atMs: 0, node: "n2", kind: "admin", text: evil)
        (report.events, report.eventsElsewhere, report.refusals) = ([event], [event], [event])
        report.problems = [
            Problem(.outage, .other, quoting: evil), Problem(.warning, .other, quoting: evil),
            Problem(.notice, .other, quoting: evil),
        ]
        report.backends[0].servers[0].reason = "a\u{9b}31m"
        report.nodes[1].version = "\u{1b}c"
        return report
    }

    private func expectPlain(_ text: String, _ place: String) {
        let steering = text.unicodeScalars.filter { $0 != "\n" && Printable.isSteering($0) }
        #expect(steering.isEmpty, "\(place) has \(steering.map { String($0.value, radix: 16) })")
        #expect(!text.contains("geheim"), "\(place) has a password")
    }

    @Test func textsArePrintable() {
        #expect(Self.evil.printable == Self.shown)
        #expect(Printable.lines("a\nb\u{9b}\n") == "a\nb?\n")
        let same = ["", "Grüße, 你好 👍🏽", "http://a.example:80/x@y", "mail@a.example", "://", "a://b@c"]
        for text in same { #expect(text.printable == text) }
        #expect("x http://u:p:q@h/ ws://:p@[::1]:80?x".printable == "x http://u:…@h/ ws://:…@[::1]:80?x")
    }

    @Test(arguments: [StatusView.Kind.json, .page, .live, .events], [true, false])
    func viewsArePlain(kind: StatusView.Kind, seesClients: Bool) throws {
        let body = StatusView(kind: kind, seesClients: seesClients).response(Self.report).body
        expectPlain(String(decoding: body, as: UTF8.self), "\(kind)")
        #expect(String(decoding: body, as: UTF8.self).contains("a.example"))
    }

    @Test func aCommandShowsAnyNodesAnswerPlainly() throws {
        // As a node of another version may say it.
        let report = try #require(StatusReport(json: Self.report.json()))
        expectPlain(StatusTable().lines(report).joined(separator: "\n"), "triad status")
        expectPlain(StatusText.firstLine(Self.evil), "an answer's first line")
        do throws(UsageError) {
            _ = try StatusURL("ops:geheim@\u{9b}31m:x", lookUp: { _ in nil })
            Issue.record("accepted")
        } catch { expectPlain("\(error)", "a refused --url") }
    }

    @Test(arguments: [Configuration.LogSection.Format.text, .json]) func logLinesArePlain(
        format: Configuration.LogSection.Format
    ) {
        var settings = Configuration.LogSection()
        settings.level = .error
        var log = EventLog(node: "n1", settings, SystemClock()) { _ in true }
        log.add(.admin, Self.evil)
        for event in log.events { expectPlain(EventLog.line(event, level: .info, format), "the log") }
    }
}
