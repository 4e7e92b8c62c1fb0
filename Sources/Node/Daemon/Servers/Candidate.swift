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
        let entries: [BackendServers]
        let checks: [ProbeTarget]
        /// All names are looked up, and all checks have a result.
        let areKnown: Bool

        init(_ proposed: Configuration, agreed: Configuration, _ inputs: ServerInputs) {
            var preview = ServerPreview(
                from: agreed.located(by: inputs.names), to: proposed.located(by: inputs.names), inputs.table,
                label: "canary")
            preview.record(inputs.checks)
            entries =
                preview.table(version: 0, selections: inputs.table.selections, ownHealth: inputs.ownHealth).backends
            checks = preview.candidates
            areKnown = preview.isChecked && proposed.names.allSatisfy { inputs.names[$0] != nil }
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
