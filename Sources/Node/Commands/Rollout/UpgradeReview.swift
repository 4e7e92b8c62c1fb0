// UpgradeReview: what `triad restart` shows before it replaces a version that has laxer defaults for the same file.
//
// The nodes still run that version, so this command's own binary examines their file and their status.

import NodeAdminAPI
import NodeConfiguration
import NodeStatus
import NodeSupport

struct UpgradeReview {
    /// The last version with the former defaults.
    private static let lastLaxVersion = Version.number(of: "0.2.2059")
    /// The reasons of the failed checks after which that version still fails open, and this one doesn't.
    private static let newRefusals = ["HTTP 404", "gRPC: status 14"]

    let cluster: ClusterClient
    let report: StatusReport
    let arguments: Arguments

    /// Whether the restart of a node with this version changes what its file means.
    static func isUpgrade(from version: String?, to own: String = Version.text) -> Bool {
        // A build without its history has the number 0, whatever its age.
        guard let version, version != own else { return false }
        return Version.number(of: version) <= lastLaxVersion
    }

    /// Shows what changes, and asks for consent if anything does. Prints the reason if the result is false.
    func accepts(restartOf nodes: [String]) -> Bool {
        let versions = report.nodes.filter { nodes.contains($0.id) }.map {
            $0.id == report.node ? report.version : $0.version
        }
        guard versions.contains(where: { Self.isUpgrade(from: $0) }) else { return true }
        guard let shown = ChangeCommands.fetch(nil, "restart", cluster) else { return false }
        guard let file = JSON5.parse(Array(shown.text.utf8)).value else {
            return hasConsent(to: ["this version can't parse the cluster's file; see `triad show` and `triad check`"])
        }
        var guards = ConfigurationReader.heldGuards(in: file, file: "triad.json5").map(\.description)
        if !guards.isEmpty {
            guards.append(
                "an `unless` can open more than is open today. Before you add one, run `triad explain` on a URL that "
                    + "the guard protects, and exempt only what passes")
        }
        return hasConsent(to: guards + report.backends.compactMap(Self.outage))
    }

    /// Says that the backend would stop serving; nil if it wouldn't. A quiet backend isn't reported as failing open.
    static func outage(of backend: StatusReport.Backend) -> String? {
        let candidates = backend.servers.filter { $0.canServe(isPanicking: true) }
        guard backend.isAdaptive, !backend.panic, candidates.allSatisfy({ $0.health == "down" }),
            let refusing = candidates.first(where: { newRefusals.contains(where: $0.reason.hasPrefix) })
        else { return nil }
        return
            "all servers of backend \(backend.name) fail their check (\(refusing.reason)), and clients may get 503; "
            + "if the servers work, check a path that they serve"
    }

    private func hasConsent(to changes: [String]) -> Bool {
        if changes.isEmpty { return true }
        Console.error("Triad \(Version.text) may treat this cluster's file differently:")
        for change in changes { Console.error("  ! \(change.printable)") }
        if arguments.has("yes") || Console.canAsk && Console.ask("Restart with these changes? [y/N] ") { return true }
        Console.error("triad restart: nothing was restarted; change the file with `triad edit`, or consent with --yes")
        return false
    }
}
