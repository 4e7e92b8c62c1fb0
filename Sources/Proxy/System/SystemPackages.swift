// SystemPackages: the command that installs a package on this system, for error messages.

import Glibc

public enum SystemPackages {
    private static let commands = [
        ("apt-get", "install"), ("dnf", "install"), ("yum", "install"), ("zypper", "install"), ("pacman", "-S"),
    ]

    /// `dnf install nftables`, or a general instruction if no known package manager is installed.
    /// - Parameter package: a name that the package has in all distributions.
    public static func command(installing package: String, in directory: String = "/usr/bin") -> String {
        commands.first { access("\(directory)/\($0.0)", X_OK) == 0 }.map { "\($0.0) \($0.1) \(package)" }
            ?? "install the package \(package)"
    }
}
