// LabChildTests: what the child processes of the lab inherit.

import Glibc
import Testing

@testable import NodeDemo

@Suite struct LabChildTests {
    /// A socket that a child kept open would not end when its owner closes it.
    @Test func aChildInheritsNoDescriptors() throws {
        // Without close-on-exec, as sockets of code that knows nothing of children are.
        let stray = fcntl(STDERR_FILENO, F_DUPFD, 100)
        try #require(stray >= 100)
        defer { close(stray) }
        let child = try LabSystem.spawn(.init(command: ["sh", "-c", "test ! -e /proc/$$/fd/\(stray)"]))
        #expect(LabSystem.exitCode(child, wait: true) == 0)
    }
}
