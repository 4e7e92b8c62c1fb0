// UpgradeReview: what `triad restart` shows before it replaces a version that has laxer defaults for the same file.
//
// The nodes still run that version, so this command's own binary examines their file and the containers of this machine.

import NodeAdminAPI
package import NodeConfiguration
import NodeStatus
package import NodeSupport

package struct UpgradeReview {
    /// The containers of this machine as `triad containers` would list them, without and with `docker.avoidLoopback`.
    package typealias ContainerSurvey =
        @Sendable (Arguments) throws -> (before: [ContainerStatus], after: [ContainerStatus])

    /// The last version with the former defaults.
    private static let lastLaxVersion = Version.number(of: "0.2.1964")

    let cluster: ClusterClient
    let report: StatusReport
    let arguments: Arguments
    let survey: ContainerSurvey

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
        let guards = ConfigurationReader.heldGuards(in: file, file: "triad.json5").map(\.description)
        return hasConsent(to: guards + (file["docker"]["avoidLoopback"].isMissing ? containerChanges() : []))
    }

    private func hasConsent(to changes: [String]) -> Bool {
        if changes.isEmpty { return true }
        Console.error("Triad \(Version.text) treats this cluster's file differently:")
        for change in changes { Console.error("  ! \(change.printable)") }
        if arguments.has("yes") || Console.canAsk && Console.ask("Restart with these changes? [y/N] ") { return true }
        Console.error("triad restart: nothing was restarted; change the file with `triad edit`, or consent with --yes")
        return false
    }

    private func containerChanges() -> [String] {
        var hosts = Set((report.containers ?? []).filter { $0.state == .served }.map(\.host))
        if hosts.isEmpty { return [] }
        var changes: [String] = []
        if let (before, after) = try? survey(arguments) {
            let served = before.filter { $0.state == .served }
            hosts.subtract(served.map(\.host))
            for container in after
            where container.state != .served && served.contains(where: { $0.name == container.name }) {
                changes.append(
                    "container \(container.name) on \(container.host) would get no requests, because only loopback "
                        + "reaches it; let its server listen on 0.0.0.0, or set docker.avoidLoopback: false")
            }
        }
        if !hosts.isEmpty {
            changes.append(
                "a container on the host's network gets no requests if only loopback reaches it, and the containers of "
                    + "\(hosts.sorted().listed) can't be examined from here; run "
                    + "`triad docker --check --config FILE` there, and consent if it names none")
        }
        return changes
    }
}
