// NodeFolder: the directory of a node that `triad init` or `triad join` makes, and the service that runs it. Its files are those that one
// writes by hand, and two more: `node` has the node's id, and `joining` says that the cluster's file doesn't name it yet.

import Glibc
import NodeBase
import NodeConfiguration
import NodeReport
import Proxy

struct NodeFolder: Sendable {
    /// Where the package's service looks.
    static let standard = "/etc/triad"
    static let option = Subcommand.Option.value(
        "directory", "DIR", "where the node's files are (\(standard))", .file)
    private static let settings = "/etc/default/triad"

    let path: String
    private let disk = Disk()

    init(_ path: String?) {
        var path = Disk.absolute(path ?? Self.standard)
        while path.count > 1, path.hasSuffix("/") { path.removeLast() }
        self.path = path
    }

    /// That of a configuration file.
    init(of file: String) {
        let path = Disk.absolute(file)
        self.init(path.lastIndex(of: "/").map { String(path[...$0]) })
    }

    var file: String { "\(path)/triad.json5" }
    var isStandard: Bool { path == Self.standard }
    /// For the node's votes and the agreed state.
    var data: String { isStandard ? Configuration.dataDirectory : "\(path)/data" }

    /// Which node this machine is; nil: nobody has made one here, or that was interrupted.
    var node: String? {
        guard let text = try? disk.read("\(path)/node", limit: 256), let file = ownText, !Self.examples.contains(file)
        else { return nil }
        let name = String(decoding: text, as: UTF8.self).trimmed
        return name.isEmpty ? nil : String(name)
    }

    /// The package's file, which anybody may replace. The archive's copy names paths in /usr/local.
    private static let examples = [FirstFile.packaged, FirstFile.example.text]
        .flatMap { [$0, $0.replacing("/usr/", with: "/usr/local/")] }.map { Array($0.utf8) }
    private var ownText: [UInt8]? { try? disk.read(file, limit: JSON5.Limit.bytes) }

    /// What this machine says to the cluster until that names it; nil: it doesn't wait.
    var newcomer: Newcomer? {
        let json = JSONValue((try? disk.read("\(path)/joining", limit: 4_096)).flatMap { JSON5.parse($0).value })
        guard let id = json["id"].text, let address = json["address"].text else { return nil }
        return Newcomer(id: id, address: address, interface: json["interface"].text ?? "")
    }

    private func write(_ newcomer: Newcomer) throws(DiskError) {
        var writer = JSONWriter()
        writer.object { writer in
            writer.field("id", newcomer.id)
            writer.field("address", newcomer.address)
            writer.field("interface", newcomer.interface)
        }
        try disk.replace("\(path)/joining", with: writer.bytes + [10])
    }

    /// `triad run` in words that can be copied.
    var command: String { "triad run --directory \(path)" }

    func forgetNewcomer() { try? disk.remove("\(path)/joining") }

    // MARK: Making a node

    /// Nothing of somebody's would be lost.
    func requireFree() throws(ChangeProblem) {
        if let node {
            throw ChangeProblem(
                description:
                    "this machine is node \(node) of a cluster already (\(path)). `triad invite` admits others; to "
                    + "begin anew, stop the node and move \(path)/* and \(data)/* away")
        }
        if let text = ownText, !Self.examples.contains(text) {
            throw ChangeProblem(
                description:
                    "\(file) has a configuration that somebody wrote: run it as it is (`triad check \(file)`), or "
                    + "move it away and repeat this")
        }
        if let names = Disk.names(in: data), names.contains(where: { $0 != "lost+found" }) {
            throw ChangeProblem(
                description: "\(data) has the votes and the state of a former node: move \(data)/* away and repeat this"
            )
        }
        let lines = (try? disk.read(Self.settings, limit: 64 << 10)).map { String(decoding: $0, as: UTF8.self) } ?? ""
        if isStandard, lines.split(whereSeparator: \.isNewline).contains(where: { $0.trimmed.hasPrefix("TRIAD_NODE=") })
        {
            throw ChangeProblem(
                description:
                    "\(Self.settings) says which node this machine is: take TRIAD_NODE out of it and repeat this")
        }
    }

    /// Keys and other files that the configuration names.
    func keep(_ files: CarriedFiles) throws(DiskError) {
        _ = try disk.makeDirectory(path)
        try files.write(to: path)
    }

    /// The rest of what a node starts with. The configuration comes last: as long as it isn't there, all may be done again.
    /// - Parameter newcomer: the cluster's file doesn't name it yet; nil: it does, and once it is here, the wait is over.
    func write(_ text: [UInt8], node: String, newcomer: Newcomer?) throws(DiskError) {
        if let newcomer { try write(newcomer) }
        try disk.replace("\(path)/node", with: Array("\(node)\n".utf8), mode: 0o644)
        try disk.replace(file, with: text, mode: 0o640)
        if newcomer == nil { forgetNewcomer() }
    }

    /// A key that is there already stays.
    func secret(_ name: String) -> String {
        let text = (try? disk.read("\(path)/\(name)", limit: 4_096)).map { String(decoding: $0, as: UTF8.self) }
        return text.flatMap { $0.trimmed.isEmpty ? nil : $0 } ?? Base64.encode(KeygenCommand.key()) + "\n"
    }

    // MARK: The service

    /// The package's, where systemd runs.
    var hasService: Bool {
        isStandard && access("/run/systemd/system", F_OK) == 0
            && Subprocess.output(of: "systemctl", ["cat", "triad.service"], patienceMs: 10_000)?.end == .exited(0)
    }

    /// Starts it, now and with the machine, and waits until its node serves.
    /// - Returns: what is still missing; nil: nothing.
    func startService(isAwaited: Bool) throws(ChangeProblem) -> String? {
        let said = Subprocess.output(of: "systemctl", ["enable", "--now", "triad.service"], patienceMs: 90_000)
        guard said?.end == .exited(0) else { throw failure("the service doesn't start") }
        guard isAwaited, let url = try? StatusURL(LocalNode.url) else { return nil }
        let end = HTTPCall.deadline(afterMs: 20_000)
        var problem = "no answer"
        while System.bootNanoseconds() < end {
            if let answer = try? HTTPClient(url: url, timeoutMs: 2_000).send("/ready") {
                if answer.status == 200 { return nil }
                problem = StatusCommand.firstLine(answer.text)
                // It may stay so.
                if problem == "no server is configured" { return problem }
            }
            usleep(100_000)
        }
        throw failure("the service runs, and doesn't serve yet (\(problem))")
    }

    private func failure(_ text: String) -> ChangeProblem {
        let journal = Subprocess.output(of: "journalctl", ["-u", "triad", "-n", "5", "-o", "cat"], patienceMs: 5_000)
        let lines = journal.map { ". The last lines of `journalctl -u triad`:\n\($0.text.trimmed)" } ?? ""
        return ChangeProblem(description: text + lines)
    }
}
