// VersionCommand: `triad version`, which prints the version number.

package import NodeSupport

package enum VersionCommand {
    package static let command = Subcommand(name: "version", summary: "print the version") { _ in
        Console.out("triad \(Version.text)")
        #if TRIAD_QUICK_BUILD
            // Scripts parse the standard output.
            Console.error(
                "this is the quick build, which is only partly optimized; for production, set TRIAD_BUILD=full")
        #endif
        return 0
    }
}
