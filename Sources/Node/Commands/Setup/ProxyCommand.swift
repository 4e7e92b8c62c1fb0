// ProxyCommand: `triad proxy` runs one ordinary node from a configuration that it writes itself.
//
// The node's directory outlasts the command, because a CA limits how often it issues the same certificate.

import Glibc
import Gossip
import NodeAdminAPI
import NodeConfiguration
package import NodeRollout
import NodeStorage
package import NodeSupport
import Proxy

package enum ProxyCommand {
    package static func command(runNode: @escaping @Sendable (NodeFolder) -> Int32) -> Subcommand {
        Subcommand(
            name: "proxy", summary: "balance one site on this machine, without a configuration file",
            options: [
                .value("from", "[HOST][:PORT]", "where clients connect; a host name enables HTTPS", required: true),
                .repeatable(
                    "to", "A:P,B:P", "the servers; a port alone means 127.0.0.1, and https:// means TLS", required: true
                ),
                .flag("print", "only print the equivalent configuration"),
                .value("email", "ADDRESS", "the contact address for the CA"),
                .value("acme", "URL", "the ACME directory of another CA than Let's Encrypt"),
                .value("acme-ca", "FILE", "the root certificate for that URL", .file),
                .value("directory", "DIR", "the directory for state (default: ~/.local/state/triad/PORT)", .file),
            ],
            details: [
                "  triad proxy --from :8080 --to 127.0.0.1:3000,127.0.0.1:3001",
                "  triad proxy --from shop.example.com --to 3000",
                "Runs in the foreground until Ctrl-C. A host name must resolve to this machine. Its certificate comes from",
                "Let's Encrypt, whose terms you thereby accept.",
            ],
            run: { (arguments) throws(UsageError) in
                var file = try ProxyFile(arguments)
                do {
                    if arguments.has("print") {
                        try choosePorts(for: &file) { _, _ in true }
                        Console.raw(file.instructions + file.text)
                        return 0
                    }
                    try choosePorts(for: &file) { refusal($0, port: $1) == nil }
                    try requireFreePort(of: file)
                    let folder = NodeFolder(try arguments["directory"] ?? "\(stateDirectory())/\(file.port)")
                    try write(file, to: folder)
                    provideToken(port: file.statusPort)
                    let url = "http://127.0.0.1:\(file.statusPort)"
                    Console.out("proxy:       \(file.url) -> \(file.servers.joined(separator: ", "))")
                    Console.out("status page: \(url)/")
                    Console.out("state:       \(folder.path)")
                    Console.out("requests:    triad requests --failed\(url == LocalNode.url ? "" : " --url \(url)")")
                    if file.hasTLSServers { Console.error(tlsAdvice) }
                    warnOfOverrides(in: folder)
                    return runNode(folder)
                } catch {
                    Console.error("triad proxy: \(error)")
                    return 1
                }
            })
    }

    /// A failed check names keys of the configuration, for which this command has no options.
    private static let tlsAdvice =
        "note: the servers need certificates that this machine trusts. To set tls.caFile, tls.name or tls.verify, "
        + "repeat this command with --print, and edit and run the file that it prints"

    /// Gives the node an admin token that this user's commands find, unless the user has set one.
    private static func provideToken(port: UInt16) {
        guard Environment.variable("TRIAD_TOKEN") ?? "" == "" else { return }
        do {
            try makeDirectories(stateDirectory())
            setenv("TRIAD_TOKEN", try ProxyToken.publish(port: port), 1)
        } catch {
            Console.error("warning: `triad requests` needs TRIAD_TOKEN here, because no token can be saved: \(error)")
        }
    }

    /// The effects of `triad add`, `drain` and `deploy` outlast a restart, as on any node.
    private static func warnOfOverrides(in folder: NodeFolder) {
        let changed = ((try? StorageFile.inspect(folder.data))?.latestTable.records ?? []).filter {
            $0.origin == .operator || $0.isRemoved || $0.admin != .ready || $0.weight != nil
        }
        if changed.isEmpty { return }
        Console.error(
            "warning: earlier commands for \(changed.map(\.id.description).listed(atMost: 3)) override --to (see `triad status`); "
                + "to start afresh, stop Triad and delete \(folder.data)")
    }

    /// Moves the ports that the user didn't name out of the way, and validates the result.
    private static func choosePorts(for file: inout ProxyFile, isFree: (__socket_type, UInt16) -> Bool) throws {
        let named = [file.port] + file.servers.compactMap { UInt16($0.split(separator: ":").last ?? "") }
        func free(_ kind: __socket_type, from first: UInt16) -> UInt16 {
            (first..<first + 100).first { !named.contains($0) && isFree(kind, $0) } ?? first
        }
        file.statusPort = free(SOCK_STREAM, from: file.statusPort)
        file.gossipPort = free(SOCK_DGRAM, from: file.gossipPort)
        if !isFree(SOCK_STREAM, 80) || file.servers.contains("127.0.0.1:80") { file.redirects = false }
        let key = Base64.encode(RandomKey.bytes())
        var reader = ConfigurationReader(file: "triad.json5") { $0 == "TRIAD_GOSSIP_KEY" ? key : nil }
        let configuration = try reader.read(
            file.text,
            madeFrom: [
                "backends": "--to", "frontends": "--from",
                "frontends[0].tls.acme": "--email", "acme.directory": "--acme", "acme.caFile": "--acme-ca",
            ])
        guard let name = file.name, configuration.orderedSites.isEmpty else { return }
        let isPrivate =
            configuration.acme.gap(for: name.withoutFinalDot, options: OrderedSite(names: [])) == .privateName
        let plainHTTP = "or serve plain HTTP with --from http://\(name)"
        guard isPrivate else {
            throw ChangeError(
                description: "--from: a CA can't certify \(name); use a name such as shop.example.com, \(plainHTTP)")
        }
        // WHY no error: `triad certificates add`, or an edit of the printed file, may supply the certificate.
        Console.error(
            "warning: clients can't connect to \(name), because Let's Encrypt doesn't certify private names; "
                + "name your own CA with --acme, \(plainHTTP)")
    }

    private static func refusal(_ kind: __socket_type, host: String? = nil, port: UInt16) -> SystemError? {
        SocketAddress(address: host ?? "0.0.0.0", port: port).flatMap { OwnPorts.refusal(kind, at: $0) }
    }

    /// A second command for the same port must not replace the file of the running one.
    private static func requireFreePort(of file: ProxyFile) throws {
        guard let error = refusal(SOCK_STREAM, host: file.address, port: file.port) else { return }
        let reason =
            switch error.code {
            case EADDRINUSE: "another process uses it (`ss -ltnp` names it); stop that one, or change --from"
            case EACCES: "ports below 1024 need root; use sudo, or a higher port in --from"
            default: "\(error)"
            }
        throw ChangeError(description: "can't listen on port \(file.port): \(reason)")
    }

    private static func stateDirectory() throws -> String {
        let path = ProxyToken.folder
        if path == ProxyToken.temporaryFolder { _ = try Disk().makeDirectory(path) }
        if ProxyToken.isFolderSafe { return path }
        throw ChangeError(description: "other users have access to \(path); name a directory with --directory")
    }

    private static func write(_ file: ProxyFile, to folder: NodeFolder) throws {
        let present = try? Disk().read(folder.file, limit: JSON5.Limit.bytes)
        if Disk.mode(of: folder.file) != nil, present?.starts(with: ProxyFile.generatedMark.utf8) != true {
            throw ChangeError(
                description: "\(folder.file) is another configuration; name an empty directory with --directory")
        }
        try makeDirectories(folder.path)
        if file.name != nil {
            try Disk().replace("\(folder.path)/gossip.key", with: Array(folder.secret("gossip.key").utf8))
        }
        try folder.write(Array((ProxyFile.generatedMark + file.text).utf8), node: "n1", newcomer: nil)
    }

    private static func makeDirectories(_ path: String) throws {
        guard Disk.mode(of: path) == nil else { return }
        try makeDirectories(Disk.parent(of: path))
        _ = try Disk().makeDirectory(path)
    }
}
