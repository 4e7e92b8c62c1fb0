// FileProbe: opens files that may be on a file system that hangs, and tells another thread where it is stuck.

import NodeSupport
import Synchronization

package final class FileProbe: Sendable {
    package static let timeout = Duration.seconds(5)

    private let remaining: Mutex<ArraySlice<String>>

    init(_ paths: [String]) { remaining = Mutex(paths[...]) }

    package var isDone: Bool { remaining.withLock { $0.isEmpty } }

    /// May never return.
    package func run() {
        while let path = remaining.withLock({ $0.first }) {
            if Disk.isRegularFile(path) { _ = try? Disk().read(path, limit: 0) }
            _ = remaining.withLock { $0.popFirst() }
        }
    }

    /// Skips the remaining files.
    /// - Returns: the error, unless all files have opened.
    package func stop() -> String? {
        remaining.withLock { exchange(&$0, with: []).first }.map {
            "\($0.printable) doesn't open within \(Self.timeout.components.seconds)s; does its file system hang?"
        }
    }
}
