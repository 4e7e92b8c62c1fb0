// PublishReport: the result of `triad publish`, as text or as JSON. Pure.

import NodeSites
import NodeSupport
import Proxy

struct PublishReport {
    enum Result: String { case done, refused, unknown }

    var result = Result.done
    var text = ""
    var warning: String?
    /// The current release comes first; nil if no node has listed them.
    var releases: [Release]?
    /// After a change: the nodes that serve the current release.
    var nodes: [String]?
    /// For `--status`: the reachable nodes that lack a current release.
    var lacking: [String]?
    var leftOut: [String]?
    var sentBytes: Int?

    var json: String {
        var writer = JSONWriter()
        writer.object { writer in
            writer.field("ok", result == .done)
            writer.field("result", result.rawValue)
            writer.field("text", text)
            writer.field("warning", warning)
            if let sentBytes { writer.field("sentBytes", sentBytes) }
            for case (let name, let texts?) in [("nodes", nodes), ("lacking", lacking), ("leftOut", leftOut)] {
                writer.array(name) { writer in for text in texts { writer.element(text) } }
            }
            guard let releases else { return }
            writer.array("releases") { writer in
                for release in releases { writer.object { Self.write(release, to: &$0) } }
            }
        }
        return String(decoding: writer.bytes, as: UTF8.self)
    }

    static func table(of releases: [Release]) -> String {
        var rows = [["RELEASE", "STATE", "PUBLISHED (UTC)", "FILES", "SIZE", "BY", "NOTE"]]
        for (position, release) in releases.enumerated() {
            rows.append([
                release.name, position == 0 ? "current" : "kept", StatusText.date(release.atMs), String(release.files),
                StatusText.size(release.bytes), release.author.printable, release.note.printable,
            ])
        }
        let widths = rows[0].indices.map { column in rows.reduce(0) { max($0, $1[column].count) } }
        return rows.map { row in
            zip(row, widths).map { $0 + String(repeating: " ", count: $1 - $0.count) }.joined(separator: "  ").trimmed
        }.joined(separator: "\n")
    }

    private static func write(_ release: Release, to writer: inout JSONWriter) {
        writer.field("name", release.name)
        writer.field("number", release.number)
        writer.field("at", WallTime.text(ms: release.atMs))
        writer.field("files", release.files)
        writer.field("bytes", release.bytes)
        writer.field("author", release.author)
        writer.field("note", release.note)
    }
}
