// Program: what the executable calls. It is a module of its own, so that a new version number costs one small file, not this module.

import CLinux
import Glibc
import NodeBase

package enum Program {
    /// - Parameter commits: how many there were when this program was built; 0 when nobody knows.
    package static func run(commits: Int) -> Never {
        Version.commits.store(commits, ordering: .relaxed)
        // In the container image, the binary's file capabilities are permitted but not yet effective.
        if geteuid() != 0 { _ = clinux_keep_capabilities(.max) }
        Console.ignoreBrokenPipes()
        exit(Commands.run(Array(CommandLine.arguments.dropFirst())))
    }
}
