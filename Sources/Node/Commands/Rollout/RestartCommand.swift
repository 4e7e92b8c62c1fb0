// RestartCommand: `triad restart` restarts the nodes one at a time, the leader last. The command drives the sequence,
// because the node that it talks to restarts, too.

import Glibc
import Gossip
import NodeAdminAPI
import NodeStatus
package import NodeSupport
import Proxy

package enum RestartCommand {
    package static let command = Subcommand(
        name: "restart", summary: "restart nodes one at a time, for a new binary or settings that need it",
        positionals: [.init(name: "NODE", required: false, values: .node, isList: true)],
        options: AdminCommands.options + [
            .flag("at-once", "skip the canary"),
            .flag("yes", "consent to what the new version changes for the cluster's file"),
        ],
        details: [
            "By default restarts all nodes, the leader last, so that the VIP moves only once. Each must be ready before the next one stops.",
            "The first one is a canary: it serves one client in twenty for up to a minute. If it has more errors or is slower than",
            "the leader, no other node is restarted.",
            "Connections that outlast timeouts.drain on a restarting node are cut. The command first says how many are open.",
            "Before an upgrade from 0.2.2059, it shows the guards that may apply to more requests, and the backends that would stop",
            "serving. If there are any, it needs consent.",
        ],
        run: run)

    private static func run(_ arguments: Arguments) throws(UsageError) -> Int32 {
        let cluster = try ClusterClient(arguments)
        let before: StatusReport
        do { before = try report(cluster) } catch {
            // The oldest releases can't check this command's token.
            if let open = try? StatusCommand.fetch(cluster, token: .never).0, !acceptsReleases(in: open) { return 1 }
            Console.error("triad restart: can't get the cluster's status: \(error)")
            return 1
        }
        guard acceptsReleases(in: before) else { return 1 }
        // The order of the restarts, and the wait for each, depend on which node receives the requests.
        cluster.pin()
        let known = before.nodes.map(\.id)
        let wanted = arguments["NODE"].map { $0.split(separator: " ").map(String.init) } ?? known
        if let stranger = wanted.first(where: { !known.contains($0) }) {
            throw UsageError("there is no node \(stranger); the nodes are \(known.listed)")
        }
        // The node that receives the request waits for the others to return.
        func turn(_ node: String) -> Int { node == before.leader ? 2 : node == before.node ? 1 : 0 }
        let order = known.filter(wanted.contains).sorted { (turn($0), $0) < (turn($1), $1) }
        let review = UpgradeReview(cluster: cluster, report: before, arguments: arguments)
        guard review.accepts(restartOf: order) else { return 1 }
        announceCuts(before.nodes.filter { order.contains($0.id) })
        for (position, node) in order.enumerated() {
            let isTried = position == 0 && order.count > 1 && node != before.node && !arguments.has("at-once")
            var writer = JSONWriter()
            writer.object { writer in
                writer.field("node", node)
                writer.field("tries", isTried)
                writer.field("from", Environment.user)
                writer.field("cancelOnDisconnect", true)
            }
            if isTried { Console.error("restarting \(node); its canary takes up to a minute, and Ctrl-C cancels") }
            let request = AdminRequest.configuration(ChangeRequest(verb: .restart, body: writer.bytes))
            let begunNs = System.bootNanoseconds()
            guard let text = AdminCommands.answer(to: request, "restart", cluster) else { return 1 }
            Console.out(Printable.lines(text))
            if node == before.node, !isBack(cluster, since: begunNs) {
                Console.error(
                    "triad restart: \(node) isn't back after \(Quantity.text(.milliseconds(Limit.returnMs))); see its journal"
                )
                return 1
            }
        }
        return 0
    }

    /// Prints the reason if the result is false.
    private static func acceptsReleases(in report: StatusReport) -> Bool {
        let old = report.nodes.compactMap { node -> String? in
            guard let version = node.id == report.node ? report.version : node.version else { return nil }
            // A build without its history has no release number. Its peers know its exact wire version only after a second.
            let hasOldWire = node.id == report.node && node.wireVersion ?? .max < WireVersion.oldest
            let isOld = hasOldWire || Version.isUnsupported(Version.number(of: version))
            return isOld ? "\(node.id) runs \(version.printable)" : nil
        }
        if old.isEmpty { return true }
        Console.error("triad restart: nothing was restarted, because \(old.listed): \(Version.upgradeRemedy)")
        return false
    }

    private static func announceCuts(_ nodes: [StatusReport.Peer]) {
        for node in nodes {
            guard let count = node.vipConnections, count > 0 else { continue }
            let connections = StatusText.count(count, "connection")
            Console.error("\(node.id) serves \(connections); its restart will cut those that outlast timeouts.drain")
        }
    }

    private enum Limit {
        static let returnMs: UInt64 = 120_000
        static let pollUs: UInt32 = 200_000
        static let settlingUs: UInt32 = 2_000_000
    }

    private static func report(_ cluster: ClusterClient) throws -> StatusReport {
        try StatusCommand.fetch(cluster, token: .always).0
    }

    /// Waits until the node that received the request has restarted and caught up with the others.
    private static func isBack(_ cluster: ClusterClient, since begunNs: UInt64) -> Bool {
        let endNs = begunNs +| Limit.returnMs *| 1_000_000
        while System.bootNanoseconds() < endNs {
            usleep(Limit.pollUs)
            let passed = Double(System.bootNanoseconds() -| begunNs) / 1e9
            guard let now = try? report(cluster), now.uptimeSeconds < passed, now.quorum,
                now.nodes.allSatisfy({ $0.index <= now.state.index })
            else { continue }
            usleep(Limit.settlingUs)
            return true
        }
        return false
    }
}
