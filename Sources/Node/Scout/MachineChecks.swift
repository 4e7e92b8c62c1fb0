// MachineChecks: this node's leadership checks, as the scout runs them.

package import NodeConfiguration
import NodeSupport
import Proxy

package struct MachineChecks: Equatable {
    /// Of all checks, in the order of the configuration.
    package private(set) var ids: [String] = []
    private(set) var probes: [ProbeTarget] = []
    private(set) var commands: [CommandTarget] = []

    package init() {}

    init(ids: [String], probes: [ProbeTarget], commands: [CommandTarget]) {
        (self.ids, self.probes, self.commands) = (ids, probes, commands)
    }

    /// A check's ID among the scout's results. No server has such an ID.
    package static func id(of check: Configuration.LeadershipCheck) -> String { "leadership:\(check.name)" }
}

extension MachineChecks {
    /// - Parameter id: gives each check its ID among the scout's results.
    package init(
        _ checks: [Configuration.LeadershipCheck], of node: String, in configuration: Configuration,
        id: (Configuration.LeadershipCheck) -> String = Self.id
    ) {
        let environment = [Subprocess.pathEntry, "TRIAD_NODE=\(node)", "TRIAD_CLUSTER=\(configuration.cluster)"]
        ids = checks.map(id)
        for (id, check) in zip(ids, checks) {
            if check.command.isEmpty {
                probes.append(ProbeTarget(id: id, address: check.address, settings: check.probe))
            } else {
                commands.append(
                    CommandTarget(
                        id: id, command: check.command, environment: environment,
                        hiddenPaths: configuration.source.hiddenPaths[check.name] ?? [], settings: check.probe))
            }
        }
    }

    package func adding(_ other: MachineChecks) -> MachineChecks {
        MachineChecks(ids: ids + other.ids, probes: probes + other.probes, commands: commands + other.commands)
    }
}
