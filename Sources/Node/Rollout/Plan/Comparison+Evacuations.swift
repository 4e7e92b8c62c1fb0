// Comparison+Evacuations: what a change of the configuration does to evacuated machines.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

extension Comparison {
    func evacuationChanges(_ table: BackendTable?) -> [Plan.Change] {
        let removed = (table?.evacuations.records ?? []).filter {
            $0.isConfigured && !new.servers.uses(anyOf: new.servers.machines.hosts(of: $0))
        }
        let ends = removed.map {
            Plan.Change(
                kind: .serverState, text: "the evacuation of \($0.machine) ends, because the machine is removed")
        }
        let losses = new.servers.newlyEvacuated(since: old.servers)
        return ends + losses.map { Plan.Change(kind: .serverState, text: $0, isDisruptive: true) }
    }
}

extension ServerList {
    /// A sentence for each evacuated machine that gains addresses which were in service.
    func newlyEvacuated(since old: ServerList) -> [String] {
        let gained = evacuatedHosts.filter { old.evacuatedHosts[$0.key] == nil && old.uses(anyOf: [$0.key]) }
        return Dictionary(grouping: gained, by: \.value).map { machine, hosts in
            "\(hosts.map(\.key.host).sorted().listed) would go out of service with the evacuated \(machine)"
        }.sorted()
    }
}
