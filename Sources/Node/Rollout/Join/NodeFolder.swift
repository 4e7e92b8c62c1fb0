// NodeFolder: the directory that `triad init` or `triad join` creates for a node, and the service that runs it. It has
// the files of a manual setup and two more: `node` holds the node's id, and `joining` marks a node that the cluster's
// file doesn't list yet.

import Glibc
import NodeAdminAPI
import NodeConfiguration
package import NodeSupport
import Proxy

package struct NodeFolder: Sendable {
    /// The directory that the package's service uses.
    static let standard = "/etc/triad"
    package static let option = Subcommand.Option.value(
        "directory", "DIR", "the directory for the node's files (default: \(standard))", .file)
    private static let settings = "/etc/default/triad"

    package let path: String
    private let disk = Disk()

    package init(_ path: String?) {
        var path = Disk.absolute(path ?? Self.standard)
        while path.count > 1, path.hasSuffix("/") { path.removeLast() }
        self.path = path
    }

    /// The directory of a configuration file.
    package init(of file: String) {
        let path = Disk.absolute(file)
        self.init(path.lastIndex(of: "/").map { String(path[...$0]) })
    }

    package var file: String { "\(path)/triad.json5" }
    package var isStandard: Bool { path == Self.standard }
    /// For the node's votes and the agreed state.
    package var data: String { isStandard ? Configuration.dataDirectory : "\(path)/data" }

    /// This machine's node id; nil: no node was created here, or its creation was interrupted.
    package var node: String? {
        guard let text = try? disk.read("\(path)/node", limit: 256), let file = ownText, !Self.examples.contains(file)
        else { return nil }
        let name = String(decoding: text, as: UTF8.self).trimmed
        return name.isEmpty ? nil : String(name)
    }

    /// The packages' placeholder files, which may be overwritten. The archive's copy names paths in /usr/local.
    private static let examples = [FirstFile.packaged, FirstFile.example]
        .flatMap { [$0, $0.replacing("/usr/", with: "/usr/local/")] }.map { Array($0.utf8) }
    private var ownText: [UInt8]? { try? disk.read(file, limit: JSON5.Limit.bytes) }

    /// The entry that this machine sends while it waits to be added; nil: it isn't waiting.
    package var newcomer: Newcomer? {
        let json = JSONValue((try? disk.read("\(path)/joining", limit: 4_096)).flatMap { JSON5.parse($0).value })
        guard let id = json["id"].text, let address = json["address"].text else { return nil }
        return Newcomer(
            id: id, address: address, interface: json["interface"].text ?? "", isWitness: json["witness"].flag,
            makesPair: json["pair"].flag)
    }

    private func write(_ newcomer: Newcomer) throws(DiskError) {
        var writer = JSONWriter()
        writer.object { writer in
            writer.field("id", newcomer.id)
            writer.field("address", newcomer.address)
            writer.field("interface", newcomer.interface)
            writer.field("witness", newcomer.isWitness)
            writer.field("pair", newcomer.makesPair)
        }
        try disk.replace("\(path)/joining", with: writer.bytes + [10])
    }

    /// The command that runs this node.
    package var command: String { "triad run --directory \(path)" }

    package func forgetNewcomer() { try? disk.remove("\(path)/joining") }

    // MARK: Creating a node

    /// The file, if it is for one node that serves containers, as `triad docker --print` writes it.
    package var preparedText: [UInt8]? {
        let text = ownText
        let json = JSONValue(text.flatMap { JSON5.parse($0).value })
        return json["nodes"].elements.count == 1 && !json["docker"].isMissing ? text : nil
    }

    /// Throws if creating a node here would overwrite an existing configuration or state.
    package func requireFree(keepsFile: Bool = false) throws(ChangeError) {
        if let node {
            throw ChangeError(
                description:
                    "this machine is node \(node) of a cluster already (\(path)). Use `triad invite` to add machines; to "
                    + "start over, stop the node and move \(path)/* and \(data)/* away")
        }
        if !keepsFile, let text = ownText, !Self.examples.contains(text) {
            throw ChangeError(
                description:
                    "\(file) already has a configuration: use it as it is (`triad check \(file)`), or "
                    + "move it away and repeat the command")
        }
        if let names = Disk.names(in: data), names.contains(where: { $0 != "lost+found" }) {
            throw ChangeError(
                description:
                    "\(data) has the votes and the state of a former node: move \(data)/* away and repeat the command"
            )
        }
        let lines = (try? disk.read(Self.settings, limit: 64 << 10)).map { String(decoding: $0, as: UTF8.self) } ?? ""
        if isStandard, lines.split(whereSeparator: \.isNewline).contains(where: { $0.trimmed.hasPrefix("TRIAD_NODE=") })
        {
            throw ChangeError(
                description:
                    "\(Self.settings) already assigns a node to this machine: remove TRIAD_NODE from it and repeat the command"
            )
        }
    }

    /// Writes the keys and other files that the configuration names.
    package func keep(_ files: CarriedFiles) throws(DiskError) {
        _ = try disk.makeDirectory(path)
        try files.write(to: path)
    }

    /// Writes the node's id and configuration. The configuration comes last, so an interrupted command can be repeated.
    /// - Parameter newcomer: the machine's entry while the cluster's file doesn't list it; nil ends the wait.
    package func write(_ text: [UInt8], node: String, newcomer: Newcomer?) throws(DiskError) {
        if let newcomer { try write(newcomer) }
        try disk.replace("\(path)/node", with: Array("\(node)\n".utf8), mode: 0o644)
        try disk.replace(file, with: text, mode: 0o640)
        if newcomer == nil { forgetNewcomer() }
    }

    /// Returns the existing key of that name, or a new one.
    package func secret(_ name: String) -> String {
        let text = (try? disk.read("\(path)/\(name)", limit: 4_096)).map { String(decoding: $0, as: UTF8.self) }
        return text.flatMap { $0.trimmed.isEmpty ? nil : $0 } ?? Base64.encode(RandomKey.bytes()) + "\n"
    }

    // MARK: The service

    /// Whether systemd runs and has the package's service.
    package var hasService: Bool {
        isStandard && access("/run/systemd/system", F_OK) == 0
            && Subprocess.output(of: "systemctl", ["cat", "triad.service"], timeoutMs: 10_000)?.end == .exited(0)
    }

    /// Enables and starts the service, and waits until the node is ready if `isAwaited`.
    /// - Returns: what the node still lacks; nil: nothing.
    package func startService(isAwaited: Bool) throws(ChangeError) -> String? {
        let output = Subprocess.output(of: "systemctl", ["enable", "--now", "triad.service"], timeoutMs: 90_000)
        guard output?.end == .exited(0) else { throw failure("the service doesn't start") }
        guard isAwaited, let url = try? StatusURL(LocalNode.url) else { return nil }
        let end = System.deadline(afterMs: 20_000)
        var problem = "no response"
        while System.bootNanoseconds() < end {
            if let answer = try? HTTPClient(url: url, timeoutMs: 2_000).send("/ready") {
                if answer.status == 200 { return nil }
                problem = StatusText.firstLine(answer.text)
                // Waiting doesn't help with this one.
                if WireText.reportsNoServers(problem) { return problem }
            }
            usleep(100_000)
        }
        throw failure("the service is running but isn't ready yet (\(problem))")
    }

    private func failure(_ text: String) -> ChangeError {
        let journal = Subprocess.output(of: "journalctl", ["-u", "triad", "-n", "5", "-o", "cat"], timeoutMs: 5_000)
        let lines = journal.map { ". The last lines of `journalctl -u triad`:\n\($0.text.trimmed)" } ?? ""
        return ChangeError(description: text + lines)
    }
}
