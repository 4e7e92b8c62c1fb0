// InstalledBinary: the path of this process's binary. After an upgrade the file at that path is the new version.

import CLinux
import Glibc
import NodeConfiguration
import NodeSupport
import Proxy

package enum InstalledBinary {
    /// The name of `DataCheck`.
    package static let dataCheckCommand = "check-data"

    private static let timeoutMs: UInt64 = 10_000
    private static let goneMark = " (deleted)"

    /// Read once at startup, because /proc/self/exe follows a file that is renamed.
    package static let path: String = {
        let text = Disk.link(at: "/proc/self/exe") ?? ""
        return text.hasSuffix(goneMark) ? String(text.dropLast(goneMark.count)) : text
    }()

    private static func run(_ arguments: String...) -> (text: String, end: Subprocess.End)? {
        Subprocess.output(of: "sh", ["-c", "exec \"$0\" \"$@\"", path] + arguments, timeoutMs: timeoutMs)
    }

    /// The version that the installed binary reports.
    /// - Throws: why the binary can't be run.
    package static func version() throws(PeerRequestError) -> String {
        let output = run("version")
        guard let output, output.end == .exited(0), let words = output.text.split(separator: "\n").first,
            words.hasPrefix("triad ")
        else {
            let why = output.map { "\($0.end): \($0.text.prefix(200).printable)" } ?? "no answer"
            throw PeerRequestError(description: "\(path) can't be run (\(why)): reinstall Triad")
        }
        return String(words.dropFirst("triad ".count))
    }

    /// Checks that the installed binary can run beside this version.
    package static func checkRelease() throws(PeerRequestError) {
        let installed = try version()
        guard Version.isUnsupported(Version.number(of: installed)) else { return }
        throw PeerRequestError(
            description: "the installed binary is Triad \(installed): downgrade to \(Version.previous) first")
    }

    /// Checks that the installed binary, which may be an older version, knows every setting of a valid configuration.
    /// Other errors don't count, because `triad check` runs here without the node's environment.
    package static func checkSettings(in file: String) throws(PeerRequestError) {
        guard let output = run("check", file) else {
            throw PeerRequestError(
                description: "the installed binary didn't check the configuration in time; "
                    + "run `\(path) check \(file)` to see why, and try again")
        }
        let errors = output.end == .exited(1) ? output.text.split(separator: "\n") : []
        guard let error = errors.first(where: WireText.reportsUnknownSetting) else { return }
        throw PeerRequestError(
            description: "the installed binary can't read the configuration (\(error.prefix { $0 != ";" }.printable)); "
                + "remove that setting with `triad apply`, or install a newer version")
    }

    /// Checks that the installed binary can open the data directory.
    package static func checkData(in directory: String) throws(PeerRequestError) {
        let output = run(dataCheckCommand, directory)
        if output?.end == .exited(0) { return }
        let reason =
            output.map { $0.end == .exited(1) ? $0.text.trimmed.printable : "its check failed: \($0.end)" }
            ?? "its check didn't finish in time"
        throw PeerRequestError(description: "the installed binary can't open the data: \(reason)")
    }
}
