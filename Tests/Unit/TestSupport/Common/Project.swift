// Project: the repository's own files, for tests that read documents and fixtures.

import Foundation

enum Project {
    static let root = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent().path

    /// The `triad` that was built beside the tests.
    static let program = URL(
        filePath: (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")) ?? ""
    )
    .deletingLastPathComponent().appending(path: "triad").path

    static func file(_ path: String) -> String { "\(root)/\(path)" }

    static func text(_ path: String) throws -> String { try String(contentsOfFile: file(path), encoding: .utf8) }
}
