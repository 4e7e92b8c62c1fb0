// Project: the repository's own files, for tests that read documents and fixtures.

import Foundation

enum Project {
    static let root = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        .deletingLastPathComponent().path

    static func file(_ path: String) -> String { "\(root)/\(path)" }

    static func text(_ path: String) throws -> String { try String(contentsOfFile: file(path), encoding: .utf8) }
}
