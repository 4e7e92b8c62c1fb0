// StatusLogTests: long messages in log lines and in the status's events.

import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeStatus
@testable import NodeSupport

@Suite struct StatusLogTests {
    private let problems = (1...200).map { "triad.json5:\($0):7: backends[0].servers[\($0)]: unknown key \"wieght\"" }

    private func event(_ text: String) -> StatusEvent { StatusEvent(atMs: 0, node: "n1", kind: "reload", text: text) }

    /// A longer line could block on a pipe, and would be lost.
    @Test(arguments: [Configuration.LogSection.Format.text, .json])
    func aLongMessageIsLoggedWhole(_ format: Configuration.LogSection.Format) {
        let lines = EventLog.lines(event(problems.joined(separator: "\n")), level: .error, format)
        #expect(lines.count > 2 && lines.allSatisfy { $0.utf8.count <= EventLog.lineBytesMax })
        let start = format == .text ? "1970-01-01T00:00:00.000Z n1 reload: " : "{\"time\":\"1970-01-01T00:00:00.000Z\","
        #expect(lines.allSatisfy { $0.hasPrefix(start) && $0.hasSuffix("\n") })
        // Every problem is in one piece, in order.
        let said = lines.flatMap { line -> [String] in
            let text =
                format == .text
                ? String(line.dropFirst(start.count).dropLast()).replacing("\\n", with: "\n")
                : JSONValue(JSON5.parse(Array(line.utf8)).value)["text"].text ?? ""
            return text.split(separator: "\n").map(String.init)
        }
        #expect(said == problems)
    }

    @Test func aLineBreakInTheTextBeginsNoLine() {
        let lines = EventLog.lines(event("certs/a\nb.pem has no key"), level: .error, .text)
        #expect(lines == ["1970-01-01T00:00:00.000Z n1 reload: certs/a\\nb.pem has no key\n"])
    }

    @Test func anEventIsSplitOnlyIfItExceedsTheLineLimit() {
        for text in ["", "short", "two\nlines", String(repeating: "x", count: 4000)] {
            #expect(
                EventLog.lines(event(text), level: .info, .text) == [EventLog.line(event(text), level: .info, .text)])
        }
        // Escaped it is six times as long.
        let bells = String(repeating: "\u{7}", count: 4000)
        let lines = EventLog.lines(event(bells), level: .info, .json)
        #expect(lines.allSatisfy { $0.utf8.count <= EventLog.lineBytesMax })
        let said = lines.compactMap { JSONValue(JSON5.parse(Array($0.utf8)).value)["text"].text }
        #expect(said.joined() == bells)
    }

    @Test func anEventKeepsSoMuchOfItsText() throws {
        var log = EventLog(node: "n1", .onlyErrors, SystemClock()) { _ in true }
        log.add(.reload, String(repeating: "ü", count: EventLog.textBytesMax), level: .debug)
        log.add(.reload, "short", level: .debug)
        let kept = try #require(log.events.first?.text)
        #expect(kept.hasSuffix("ü …") && kept.utf8.count <= EventLog.textBytesMax + 4)
        #expect(log.events.last?.text == "short")
    }

    @Test(arguments: [
        ("abc", 3, "abc"), ("abcd", 3, "abc"), ("aü", 2, "a"), ("👨‍👩‍👧x", 18, "👨‍👩‍👧"), ("👨‍👩‍👧x", 17, ""), ("a\r\nb", 2, "a"),
        ("", 0, ""), ("a", 0, ""),
    ])
    func aCutIsNeverWithinACharacter(_ text: String, _ limit: Int, _ expected: String) {
        #expect(text.cut(toBytes: limit) == expected)
    }

    @Test func piecesAreTheWhole() {
        let text = "one two\nthree\n\nfour and a half\nfive"
        #expect(text.pieces(ofBytes: 14) == ["one two\nthree", "four and a hal", "f\nfive"])
        #expect("\nabcdef".pieces(ofBytes: 4) == ["\nabc", "def"])
        #expect("👨‍👩‍👧".pieces(ofBytes: 4) == ["👨‍👩‍👧"])
        #expect("".pieces(ofBytes: 4).isEmpty)
    }
}
