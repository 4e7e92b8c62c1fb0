// DocumentsTests: every command that a document names exists. ShippedFilesTests parses whole command lines, and
// Tests/System/test_manual.py checks the links.

import Foundation
import Testing

@testable import CommonTestSupport
@testable import NodeSupport
@testable import Triad

@Suite struct DocumentsTests {
    /// Paths from the project's folder.
    private static let pages: [String] = {
        let all = FileManager.default.enumerator(
            at: URL(filePath: Project.root), includingPropertiesForKeys: nil, options: .skipsHiddenFiles)
        let paths = sequence(state: all) { ($0?.nextObject() as? URL)?.path }
        return paths.filter { $0.hasSuffix(".md") }.map { String($0.dropFirst(Project.root.count + 1)) }.sorted()
    }()

    @Test func namedCommandsAreThere() throws {
        #expect(Self.pages.contains("cluster/docs/runbook.md"))
        let known = Set(Commands.all.map(\.name) + [Completion.word])
        for page in Self.pages {
            for command in try Project.text(page).matches(of: /`triad ([a-z][a-z-]*)/) {
                #expect(known.contains(String(command.output.1)), "\(page): there is no command \(command.output.0)`")
            }
        }
    }
}
