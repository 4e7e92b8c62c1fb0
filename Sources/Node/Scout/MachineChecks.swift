// MachineChecks: this node's leadership checks, as the scout runs them.

import NodeBase
import NodeConfiguration
import Proxy

struct MachineChecks: Equatable {
    /// Of all checks, in the order of the configuration.
    private(set) var ids: [String] = []
    private(set) var probes: [ProbeTarget] = []
    private(set) var commands: [CommandTarget] = []

    /// A check's ID among the scout's results. No server has such an ID.
    static func id(of check: Configuration.LeadershipCheck) -> String { "leadership:\(check.name)" }
}

extension MachineChecks {
    /// - Parameter id: gives each check its ID among the scout's results.
    init(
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

    func adding(_ other: MachineChecks) -> MachineChecks {
        MachineChecks(ids: ids + other.ids, probes: probes + other.probes, commands: commands + other.commands)
    }
}
