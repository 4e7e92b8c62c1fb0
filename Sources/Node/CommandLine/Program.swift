// Program: the entry point. The executable is a separate module, so that a new version number recompiles only one small
// file.

import CLinux
import Glibc
import NodeBase

package enum Program {
    /// - Parameter commits: the number of commits at build time; 0 if unknown.
    package static func run(commits: Int) -> Never {
        Version.commits.store(commits, ordering: .relaxed)
        // In the container image, the binary's file capabilities are permitted but not yet effective.
        if geteuid() != 0 { _ = clinux_keep_capabilities(.max) }
        Console.ignoreBrokenPipes()
        exit(Commands.run(Array(CommandLine.arguments.dropFirst())))
    }
}
