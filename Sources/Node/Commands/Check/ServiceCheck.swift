// ServiceCheck: tests a configuration's files and scripts as the systemd service will see them, for `triad check`.
//
// Root sees files that the service doesn't. So the test (`triad access`) runs in a transient unit with the service's user and sandbox.

import CLinux
import Glibc
package import NodeConfiguration
import NodeRollout
package import NodeSupport

package struct ServiceCheck {
    /// The service's directories. systemd creates them and gives them to its user when the service starts.
    private static let ownFolders = [configurationFolder, Configuration.dataDirectory, PrivilegedChange.logFolder]
    static let configurationFolder = "/etc/triad"
    private static let copiedProperties = [
        "User", "Group", "SupplementaryGroups", "CapabilityBoundingSet", "AmbientCapabilities", "NoNewPrivileges",
        "ProtectSystem",
        "ProtectHome", "PrivateTmp", "PrivateDevices", "ReadWritePaths", "ReadOnlyPaths", "InaccessiblePaths",
        "BindPaths",
        "BindReadOnlyPaths", "TemporaryFileSystem", "MemoryDenyWriteExecute", "Environment", "EnvironmentFiles",
    ]

    /// Prints one line for each file in TRIAD_FILES: the remedy's name and the problem, or `ok`.
    package static let command = Subcommand(
        name: "access", summary: "test access to files for `triad check`, which starts it", hidden: true,
        run: { _ in
            var lines: [String] = []
            for entry in JSONValue(JSON5.parse(Array((Environment.variable("TRIAD_FILES") ?? "").utf8)).value).elements
            {
                guard let use = FileAccess.Use(rawValue: entry["use"].text ?? ""), let path = entry["path"].text else {
                    return 2
                }
                lines.append(FileAccess(use, path).failure.map { "\($0.remedy.rawValue) \($0.text)" } ?? "ok")
            }
            Console.out(lines.joined(separator: "\n"))
            return 0
        })

    /// `NAME=value`, as `systemd-run --property` takes them.
    private let properties: [String]

    /// nil unless this is root on a machine where the service is installed.
    package init?() {
        guard geteuid() == 0, access("/run/systemd/system", F_OK) == 0,
            let shown = Subprocess.output(
                of: "systemctl",
                [
                    "show", ServiceUnit.standard, "--property",
                    (["LoadState"] + Self.copiedProperties).joined(separator: ","),
                ],
                timeoutMs: 10_000),
            shown.text.contains("LoadState=loaded")
        else { return nil }
        let lines = shown.text.split(separator: "\n").filter { !$0.hasSuffix("=") && !$0.hasPrefix("LoadState=") }
        properties = lines.map { line in
            // `EnvironmentFiles=/etc/default/triad (ignore_errors=yes)`
            guard line.hasPrefix("EnvironmentFiles=") else { return String(line) }
            return
                "EnvironmentFile=-\(line.trimmingPrefix("EnvironmentFiles=").split(separator: " (ignore_errors").first ?? "")"
        }
    }

    /// The command that runs a program with the service's user, environment and sandbox.
    var launcher: [String] {
        [
            Subprocess.find("systemd-run") ?? "systemd-run", "--quiet", "--wait", "--pipe", "--collect",
            "--unit=triad-check-\(getpid())",
        ]
            + (properties + Self.ownFolders.map { "ReadWritePaths=-\($0)" } + ["RuntimeMaxSec=120"]).map {
                "--property=\($0)"
            }
    }

    private var runsAsRoot: Bool { !properties.contains { $0.hasPrefix("User=") && $0 != "User=root" } }

    /// The one step that makes an installation run as the user triad; nil if it doesn't run as root.
    var advice: String? {
        guard runsAsRoot else { return nil }
        let script = ["/usr", "/usr/local"].map { "\($0)/share/triad/run-as-triad" }.first(where: Disk.isRegularFile)
        return script.map {
            "the service runs as root; to switch it to the user triad, run \($0) on one node at a time"
        }
    }

    /// - Returns: what the service can't use; and as warnings, root's files in its directory, which it gets at the next start or reload.
    package func problems(of configuration: Configuration) -> (
        errors: [ConfigurationError], warnings: [ConfigurationError]
    ) {
        let isInstalled =
            Disk.target(of: Disk.parent(of: Disk.absolute(configuration.file))) == Self.configurationFolder
        // `triad apply` resolves relative names against the node's directory, and tests them there.
        let files = configuration.source.namedFiles.filter { isInstalled || $0.name.hasPrefix("/") }
            .compactMap { file in FileAccess(file).map { (file, $0) } }
        let (pending, others) = (files.filter { isPending($1) }, files.filter { !isPending($1) })
        let found =
            zip(others, testInSandbox(others.map(\.1))).map { ($0.0, $1) }
            + pending.map { ($0, $1.use == .run ? $1.failure : nil) }
        var result: (errors: [ConfigurationError], warnings: [ConfigurationError]) = ([], [])
        for case (let file, let failure?) in found {
            let problem = configuration.problem(with: file, failure.text)
            if failure.remedy == .reload, !runsAsRoot {
                result.warnings.append(problem)
            } else {
                result.errors.append(problem)
            }
        }
        return result
    }

    /// Whether the file is in one of the service's directories that systemd has yet to create or to give to the service's user.
    private func isPending(_ access: FileAccess) -> Bool {
        guard let folder = Self.ownFolders.first(where: { Disk.relative(Disk.target(of: access.path), to: $0) != nil })
        else { return false }
        return Disk.owner(of: folder).map { $0.user == 0 && !runsAsRoot } ?? true
    }

    private func testInSandbox(_ files: [FileAccess]) -> [FileAccess.Failure?] {
        if files.isEmpty { return [] }
        var writer = JSONWriter()
        writer.array { writer in
            for file in files {
                writer.object {
                    $0.field("use", file.use.rawValue)
                    $0.field("path", file.path)
                }
            }
        }
        let options = launcher.dropFirst() + ["--setenv=TRIAD_FILES=\(String(decoding: writer.bytes, as: UTF8.self))"]
        let output = Subprocess.output(
            of: "systemd-run", Array(options) + [InstalledBinary.path, "access"], timeoutMs: 30_000)
        let lines = output?.text.split(separator: "\n").map(String.init) ?? []
        guard output?.end == .exited(0), lines.count == files.count else {
            Console.error(
                "warning: the files can't be tested in the service's sandbox: \(lines.first ?? "systemd-run failed")")
            return []
        }
        return lines.map { line in
            let name = line.prefix { $0 != " " }
            guard let remedy = FileAccess.Failure.Remedy(rawValue: String(name)) else {
                return line == "ok" ? nil : FileAccess.Failure(line)
            }
            return FileAccess.Failure(String(line.dropFirst(name.count + 1)), remedy: remedy)
        }
    }

    /// Takes the identity of the service's user for the rest of this process. That user can write the cloud credentials, which are
    /// shell scripts, so root must not run them.
    static func becomeServiceUser() -> Bool {
        guard geteuid() == 0, let owner = Disk.owner(of: configurationFolder), owner.user != 0 else { return true }
        return clinux_become_user(owner.user, owner.group) == 0
    }
}
