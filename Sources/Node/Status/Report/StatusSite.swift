// StatusSite: a backend with `files` in a status report: its releases, and the problems of one that this node can't serve.

import NodeSupport

extension StatusReport {
    package struct Site: Equatable, Fact {
        package struct Release: Equatable, Sendable {
            package let name: String
            package let files: Int
            package let bytes: Int
            package let note: String
            package let atMs: Int64

            package init(name: String, files: Int, bytes: Int, note: String, atMs: Int64) {
                self.name = name
                self.files = files
                self.bytes = bytes
                self.note = note
                self.atMs = min(atMs, WallTime.msMax)
            }
        }

        package let backend: String
        /// The current release comes first.
        package var releases: [Release] = []
        /// The name of the release that this node serves; empty if there is none.
        package var served = ""
        /// Why this node doesn't have all of the current release, and the remedy; empty if it has.
        package var lack = ""

        package init(backend: String) { self.backend = backend }

        init(_ json: JSONValue) {
            backend = json["backend"].text ?? ""
            served = json["served"].text ?? ""
            releases = json["releases"].elements.map {
                Release(
                    name: $0["name"].text ?? "", files: $0["files"].integer, bytes: $0["bytes"].integer,
                    note: $0["note"].text ?? "", atMs: WallTime.ms($0["published"].text ?? "") ?? 0)
            }
        }

        /// The titles of a table of sites.
        package static let columns = ["site", "release", "files", "size", "published (UTC)", "kept", "note"]

        package var cells: [String] {
            guard let current = releases.first else { return [backend, "none", "–", "–", "–", "0", ""] }
            return [
                backend, current.name, String(current.files), StatusText.size(current.bytes),
                StatusText.date(current.atMs), String(releases.count), current.note,
            ]
        }

        package var problems: [Problem] {
            guard !lack.isEmpty else {
                let text =
                    "backend \(backend) answers 503: nothing is published yet; run `triad publish \(backend) FOLDER`"
                return releases.isEmpty
                    ? [Problem(.warning, .nothingPublished, of: backend, text).ofBackend.about([backend])] : []
            }
            let effect =
                served.isEmpty
                ? "answers 503"
                : served == releases.first?.name ? "answers 503 for the damaged files" : "serves release \(served)"
            let text = "\(Problem.thisNode) lacks the current release of \(backend), and \(effect): \(lack)"
            return [
                Problem(.warning, .releaseMissing, node: Problem.thisNode, of: backend, text).ofBackend.about([backend])
            ]
        }

        package var isOwn: Bool { !lack.isEmpty }

        func write(to writer: inout JSONWriter) {
            writer.object { writer in
                writer.field("backend", backend)
                writer.field("served", served)
                writer.array("releases") { writer in
                    for release in releases {
                        writer.object { writer in
                            writer.field("name", release.name)
                            writer.field("files", release.files)
                            writer.field("bytes", release.bytes)
                            writer.field("published", WallTime.text(ms: release.atMs))
                            writer.field("note", release.note)
                        }
                    }
                }
            }
        }
    }
}
