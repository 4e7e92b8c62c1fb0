// VersionCommand: `triad version`, which prints the version number.

package import NodeSupport

package enum VersionCommand {
    package static let command = Subcommand(name: "version", summary: "print the version") { _ in
        Console.out("triad \(Version.text)")
        return 0
    }
}
