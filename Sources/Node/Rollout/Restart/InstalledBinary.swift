// InstalledBinary: the path of this process's binary. After an upgrade the file at that path is the new version.

import CLinux
import Glibc
import Gossip
import NodeConfiguration
import NodeStorage
import NodeSupport
import Proxy

package enum InstalledBinary {
    /// The name of `DataCheck`, in every version that has it.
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

    private static func has(command: String) -> Bool { run("help", command)?.end == .exited(0) }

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

    /// How older versions refuse a server's URL, a server without an id, a check without a type, and a quantity such as "10MB".
    private static let newerFormErrors = [
        " is not an address with a port", "].id: is missing", ".check.type: is missing", " is not a size",
        " is not a duration", " is not a rate", " isn't a percentage",
    ]

    /// Checks that the installed binary, which may be an older version, knows every setting of a valid configuration.
    /// Other errors don't count, because `triad check` runs here without the node's environment.
    package static func checkSettings(in file: String) throws(PeerRequestError) {
        guard let output = run("check", file) else {
            throw PeerRequestError(
                description: "the installed binary didn't check the configuration in time; "
                    + "run `\(path) check \(file)` to see why, and try again")
        }
        let errors = output.end == .exited(1) ? output.text.split(separator: "\n") : []
        // Versions without `check-data` read fewer forms of address lists, and keep no last good copy.
        if let error = errors.first(where: { $0.contains(".fromFile") || $0.contains(".notFromFile") }),
            !has(command: dataCheckCommand)
        {
            throw PeerRequestError(
                description: "the installed binary can't start with an address list: \(error.printable)")
        }
        // A node starts despite a bad line in its credentials.
        let settings = errors.filter { error in
            let isOfCredentials = error.contains("acme.dns.credentialsFile: ") || error.contains("alerts.urlsFile: ")
            return !(isOfCredentials && error.contains(": line "))
        }
        let marks = [WirePhrase.unknown, WirePhrase.expected].map { ": \($0) " } + newerFormErrors
        guard let error = settings.first(where: { line in marks.contains { line.contains($0) } }) else { return }
        throw PeerRequestError(
            description: "the installed binary can't read the configuration (\(error.prefix { $0 != ";" }.printable)); "
                + "remove that setting with `triad apply`, or install a newer version")
    }

    /// Checks that the installed binary can open the data directory.
    package static func checkData(in directory: String) throws(PeerRequestError) {
        let output = run(dataCheckCommand, directory)
        if output?.end == .exited(0) { return }
        // A version that doesn't know the command exits with 2.
        let reason =
            output?.end == .exited(2)
            ? dataError(in: directory, forWireVersion: earlierWireVersion)
            : output.map { $0.end == .exited(1) ? $0.text.trimmed.printable : "its check failed: \($0.end)" }
                ?? "its check didn't finish in time"
        guard let reason else { return }
        // An earlier version can't name the features that it doesn't know.
        let remedy =
            reason.contains(StorageError.newerVersionMark) && output?.end == .exited(1)
            ? dataError(in: directory, forWireVersion: WireVersion.newestTable - 1) : nil
        throw PeerRequestError(description: "the installed binary can't open the data: \(remedy ?? reason)")
    }

    /// The wire version of a release without `check-data`, judged by its commands. Its version number doesn't tell: that is
    /// 0.1.0 for several releases, and 0.2.0 for any build from an archive.
    private static var earlierWireVersion: Int {
        [("ban", WireVersion.bans), ("apply", WireVersion.members), ("certificates", WireVersion.documents)]
            .first { has(command: $0.0) }?.1 ?? Command.scale(backend: "", nil).wireVersion
    }

    private static func dataError(in directory: String, forWireVersion version: Int) -> String? {
        do {
            guard let state = try StorageFile.inspect(directory), state.wireVersion > version else { return nil }
            let features = state.features(after: version)
            if features.isEmpty { return "the log still has entries of a newer version; try again in a minute" }
            return "it is an earlier version, and the data has \(features.joined(separator: "; and "))"
        } catch {
            return error.description
        }
    }
}
