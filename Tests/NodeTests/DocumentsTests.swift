// DocumentsTests: links in the documents lead somewhere, and commands that a sentence names are there. ShippedFilesTests has the lines
// that are to be typed.

import Foundation
import Testing

@testable import Node
@testable import NodeCommandLine
@testable import NodeBase

@Suite struct DocumentsTests {
    /// Paths from the project's folder.
    private static let pages: [String] = {
        let all = FileManager.default.enumerator(
            at: URL(filePath: Project.root), includingPropertiesForKeys: nil, options: .skipsHiddenFiles)
        let paths = sequence(state: all) { ($0?.nextObject() as? URL)?.path }
        return paths.filter { $0.hasSuffix(".md") }.map { String($0.dropFirst(Project.root.count + 1)) }.sorted()
    }()

    /// What GitHub makes of the headings.
    private static func anchors(_ page: String) throws -> Set<String> {
        var isCode = false
        var anchors: Set<String> = []
        for line in try Project.text(page).split(separator: "\n") {
            if line.hasPrefix("```") { isCode.toggle() }
            guard !isCode, line.hasPrefix("#") else { continue }
            let title = line.drop { $0 == "#" }.dropFirst().replacing(/\[([^\]]*)\]\([^)]*\)/) { $0.output.1 }
            let kept = title.lowercased().filter { $0.isLetter || $0.isNumber || "-_ ".contains($0) }
            anchors.insert(kept.replacing(" ", with: "-"))
        }
        return anchors
    }

    @Test func linksLeadSomewhere() throws {
        #expect(Self.pages.contains("cluster/OPERATIONS.md"))
        for page in Self.pages {
            let folder = URL(filePath: "\(Project.root)/\(page)").deletingLastPathComponent()
            for link in try Project.text(page).matches(of: /\]\(([^)\s#]*)#?([^)\s]*)\)/) {
                let (path, anchor) = (String(link.output.1), String(link.output.2))
                if path.contains(":") { continue }
                let target =
                    path.isEmpty ? "\(Project.root)/\(page)" : folder.appending(path: path).standardizedFileURL.path
                #expect(FileManager.default.fileExists(atPath: target), "\(page): there is no \(path)")
                if anchor.isEmpty || !target.hasSuffix(".md") { continue }
                let anchors = try Self.anchors(String(target.dropFirst(Project.root.count + 1)))
                #expect(anchors.contains(anchor), "\(page): \(path) has no heading for #\(anchor)")
            }
        }
    }

    @Test func namedCommandsAreThere() throws {
        let known = Set(Commands.all.map(\.name) + [Completion.word])
        for page in Self.pages {
            for command in try Project.text(page).matches(of: /`triad ([a-z][a-z-]*)/) {
                #expect(known.contains(String(command.output.1)), "\(page): there is no command \(command.output.0)`")
            }
        }
    }
}
