// CertificatesCommand: `triad certificates`, which lists served and ordered certificates and changes the shared ones.

import NodeAdminAPI
import NodeCertificates
import NodeHTTPClient
package import NodeSupport
import Proxy

package enum CertificatesCommand {
    package static let command = Subcommand(
        name: "certificates", summary: "list TLS certificates; add, remove or renew those stored in the cluster",
        positionals: [
            .init(name: "ACTION", required: false, values: .words(["add", "remove", "renew"])),
            .init(name: "FILE|NAME", required: false, values: .file),
        ],
        options: AdminCommands.options + [
            .value("key", "FILE", "read the private key for add from this file instead of the certificate's", .file),
            .flag("json", "print the list as JSON: `certificates` and `certificateOrders` of the status"),
        ],
        details: [
            "add FILE     distributes a certificate to all nodes: a PEM file with its chain and private key",
            "remove NAME  removes the certificate for that host name from all nodes",
            "renew NAME   makes the leader order a new certificate now",
            "",
            "Works through any node. On success, all reachable nodes have the change, which survives a restart of all nodes.",
        ],
        run: { (arguments) throws(UsageError) in
            let what = arguments["FILE|NAME"]
            switch (arguments["ACTION"], what) {
            case (nil, _): return try list(arguments)
            case (let action?, _) where arguments.has("json"):
                throw UsageError("--json is only for the list; the exit code tells whether \(action) succeeded")
            case ("add", let file?): return try add(file, arguments)
            case ("remove", let name?): return try send(.remove(name: name.lowercased()), arguments)
            case ("renew", let name?): return try send(.renew(name: name.lowercased()), arguments)
            case (let action, _):
                throw UsageError(
                    "\(action ?? "") needs \(action == "add" ? "the certificate's FILE" : "a host name")")
            }
        })

    private static func send(_ operation: CertificateOperation, _ arguments: Arguments) throws(UsageError) -> Int32 {
        try AdminCommands.send(.certificate(operation), "certificates", arguments)
    }

    private static func list(_ arguments: Arguments) throws(UsageError) -> Int32 {
        let cluster = try ClusterClient(arguments)
        do throws(HTTPError) {
            let status = StatusCommand.json(try StatusCommand.fetch(cluster, isBrief: true).1)
            if arguments.has("json") {
                StatusCommand.print(["certificates", "certificateOrders"], of: status)
                return 0
            }
            let table = StatusTable(width: Terminal.size?.columns, usesColour: Terminal.hasColour)
            Console.out(table.certificates(in: status).joined(separator: "\n"))
            return 0
        } catch {
            Console.error("triad certificates: \(error)")
            return 1
        }
    }

    private static func add(_ file: String, _ arguments: Arguments) throws(UsageError) -> Int32 {
        let cluster = try ClusterClient(arguments)
        guard cluster.isPrivate else {
            Console.error(
                "triad certificates: a private key may cross the network only over TLS; run this on a node, or set "
                    + "status: { tls: true }")
            return 1
        }
        let certificate: TLSCertificate
        do throws(TLSError) {
            certificate = try TLSCertificate(file: file, keyFile: arguments["key"])
        } catch {
            // The error's own remedy is for files that a configuration names.
            let unreadable = error.unreadableFile.map { "can't read \($0); check its path and its permissions" }
            Console.error("triad certificates: \(unreadable ?? error.description)")
            return 1
        }
        return AdminCommands.sendAtOnce(.certificate(.add(pem: certificate.pem)), "certificates", cluster)
    }
}
