// Main: the entry point of `triad`. Only this module is recompiled after each commit, since it has their count.

import CLinux
import Glibc
import NodeSupport

@main
enum Main {
    static func main() {
        Version.commits.store(commits, ordering: .relaxed)
        // In the container image, the binary's file capabilities are permitted but not yet effective.
        if geteuid() != 0 { _ = clinux_keep_capabilities(.max) }
        Console.ignoreBrokenPipes()
        exit(Commands.run(Array(CommandLine.arguments.dropFirst())))
    }
}
