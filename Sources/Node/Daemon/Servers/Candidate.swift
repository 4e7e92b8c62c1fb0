// Candidate: a proposed configuration, prepared for the data plane of a canary node. It is built in the background.

import Gossip
import NodeConfiguration
import NodeRollout
import NodeScout
import Proxy

final class Candidate: Sendable {
    /// The candidate's servers at one moment. The cluster's health doesn't apply to new or changed ones, so this node
    /// checks them itself.
    struct Servers: Sendable {
        private let list: ServerList
        private let entries: [BackendServers]
        /// The `ServerState.revision` of that moment.
        let revision: UInt64
        let checks: [ProbeTarget]
        /// All names are looked up, and all checks have a result.
        let areKnown: Bool

        init(_ proposed: Configuration, agreed: Configuration, _ inputs: ServerInputs) {
            var preview = ServerPreview(
                from: agreed.located(by: inputs.names), to: proposed.located(by: inputs.names), inputs.table,
                label: "canary")
            preview.record(inputs.checks)
            list = preview.after
            entries =
                preview.table(version: 0, ownHealth: inputs.ownHealth, isUnavailable: inputs.isUnavailable).backends
            revision = inputs.revision
            checks = preview.candidates
            areKnown = preview.isChecked && proposed.names.allSatisfy { inputs.names[$0] != nil }
        }

        /// The entries under the present selections, and without the servers that have left service since that moment.
        /// - Parameter hasChanged: whether a backend has changed since.
        func current(beside site: SiteServers, _ agreed: BackendTable, hasChanged: (String) -> Bool) -> [BackendServers]
        {
            var table = ServerTable(version: 0, backends: entries)
            for (index, name) in list.names.enumerated() where hasChanged(name) {
                for (number, server) in list.backends[index].enumerated() {
                    let isReady = agreed[server.id]?.admin ?? .ready == .ready
                    let isEvacuated = site.list.evacuatedHosts[server.address.at(0)] != nil
                    let isUsable = entries[index].servers[number].isCanary ? isReady : site.isUsable(server.id)
                    if !isUsable || isEvacuated { table.backends[index].servers[number].usable = false }
                }
            }
            return list.restrict(table, to: agreed.selections, isProposed: true).backends
        }
    }

    let configuration: Configuration
    let proxy: ProxySettings
    let agreedProxy: ProxySettings
    let firstServers: Servers

    init(_ configuration: Configuration, agreed: Configuration, workers: Int, _ inputs: ServerInputs) {
        self.configuration = configuration
        proxy = configuration.ownProxySettings(workers: workers)
        agreedProxy = agreed.ownProxySettings(workers: workers)
        firstServers = Servers(configuration, agreed: agreed, inputs)
    }
}
