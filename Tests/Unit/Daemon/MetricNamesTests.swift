// MetricNamesTests: metrics keep their names, positions and order in `/status`, `/metrics`, `/stats;csv` and bulletins,
// because scripts, dashboards and other versions rely on them.
//
// Fixtures/ has a recorded report. Entries may be added, but not removed or changed.
// `TRIAD_REWRITE=1 swift test --filter MetricNamesTests` regenerates the files; review them with `git diff`.

import Foundation
import Testing

@testable import NodeStatus

@Suite struct MetricNamesTests {
    private static let folder = URL(filePath: #filePath).deletingLastPathComponent().appending(path: "Fixtures")

    /// Reads the fixture, regenerating it if requested.
    private func written(_ name: String, now text: String) throws -> String {
        let url = Self.folder.appending(path: name)
        if ProcessInfo.processInfo.environment["TRIAD_REWRITE"] == "1" { try Data(text.utf8).write(to: url) }
        return String(decoding: try Data(contentsOf: url), as: UTF8.self)
    }

    /// Expects `pieces` among `all`, in the same order.
    private func expect(_ pieces: [Substring], among all: [Substring], _ what: String) {
        #expect(pieces.count > 20)
        var rest = all[...]
        for (index, piece) in pieces.enumerated() {
            guard let place = rest.firstIndex(of: piece) else {
                let before = pieces[..<index].suffix(3).joined(separator: " ")
                Issue.record("\(what): nothing is \(piece) any more, after \(before)")
                return
            }
            rest = rest[(place + 1)...]
        }
    }

    @Test func statusFieldsStay() throws {
        let json = String(decoding: try FullReport().report.json(), as: UTF8.self)
        /// Names with their values, and the brackets around them.
        func pieces(_ text: String) -> [Substring] {
            var text = text
            for bracket in ["{", "}", "[", "]"] { text.replace(bracket, with: ",\(bracket),") }
            return text.split { $0 == "," || $0 == "\n" }
        }
        let lines = json.replacing("},", with: "},\n").replacing("],", with: "],\n") + "\n"
        expect(pieces(try written("status.json", now: lines)), among: pieces(json), "/status")
    }

    @Test func metricsStay() throws {
        let text = String(decoding: StatusMetrics.text(try FullReport().report), as: UTF8.self)
        let before = try written("metrics.txt", now: text)
        expect(before.split(separator: "\n"), among: text.split(separator: "\n"), "/metrics")
    }

    /// Of two frontends, and of one, which has the metrics of the whole node.
    @Test func columnsStay() throws {
        var report = try FullReport().report
        var text = String(decoding: StatusCSV.text(report), as: UTF8.self)
        report.traffic.frontends.removeLast()
        text += String(decoding: StatusCSV.text(report), as: UTF8.self)
        func cells(_ text: String) -> [[Substring]] {
            text.split(separator: "\n").map { $0.split(separator: ",", omittingEmptySubsequences: false) }
        }
        let (before, now) = (cells(try written("stats.csv", now: text)), cells(text))
        #expect(before.count == now.count && zip(before, now).allSatisfy { $0.count <= $1.count })
        for (before, now) in zip(before, now) {
            for (column, (old, new)) in zip(before, now).enumerated() where !old.isEmpty {
                #expect(old == new, "\(now[0])/\(now[1]), column \(column)")
            }
        }
    }

    @Test func bulletinsKeepTheirPlaces() throws {
        let full = try FullReport()
        let rows = [full.ownRow] + full.serverRows
        let text = rows.map { row in "\(([row.name] + row.values.map(String.init)).joined(separator: " "))\n" }.joined()
        let before = try written("bulletins.txt", now: text).split(separator: "\n")
        #expect(before.count == rows.count)
        for (old, new) in zip(before, text.split(separator: "\n")) { #expect("\(new) ".hasPrefix("\(old) ")) }
    }
}
