// Comparison+Deploys: what a change of the configuration does to backends whose servers come from `triad deploy`.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

extension Comparison {
    /// Without a deploy's record, a removed server stays removed whatever the file says.
    func ignoredAddresses(_ table: BackendTable?) -> [Plan.Change] {
        (table?.records ?? []).filter { $0.isRemoved && table?.deploys[$0.id.backend]?.overridesFile != true }
            .compactMap { record in
                let (id, backends) = (record.id, [old, new].map { $0.backend(named: record.id.backend) })
                let addresses = backends.map { $0?.servers.first { $0.id == id.server }?.address }
                guard let address = addresses[1], address != addresses[0], address.unusableKind == nil else {
                    return nil
                }
                return Plan.Change(
                    kind: .serverState,
                    text: "server \(id) was removed at run time, and stays unused until `triad add \(id) \(address)`")
            }
    }

    func deployChanges(_ table: BackendTable?) -> [Plan.Change] {
        (table?.deploys.all ?? []).filter { $0.isRunning || $0.overridesFile }.compactMap { deploy in
            let name = deploy.plan.backend
            guard old.backend(named: name) != nil else { return nil }
            let isUndone = deploy.progress.phase == .failed || deploy.progress.phase == .returned
            let servers = deploy.plan.addresses(isUndone ? .old : .new, .kept).listed(atMost: 4)
            let state = "backend \(name) \(deploy.isRunning ? "is being" : "was") deployed to \(servers)"
            guard let after = new.backend(named: name) else {
                let text = "\(state); under another name, it would use the file's servers again"
                return Plan.Change(kind: .deploy, text: text, isDisruptive: true)
            }
            if after.serversDigest == deploy.plan.fileDigest {
                return Plan.Change(kind: .deploy, text: "\(state), which still overrides its `servers`")
            }
            let text = "\(state); its changed `servers` would replace these as soon as one is up"
            return Plan.Change(kind: .deploy, text: text, isDisruptive: true)
        }
    }
}
