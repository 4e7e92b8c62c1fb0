// Comparison+Deploys: what a change of the configuration does to backends whose servers come from `triad deploy`.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

extension Comparison {
    func deployChanges(_ table: BackendTable?, _ following: BackendTable?, _ servers: [ServerChange]) -> [Plan.Change] {
        guard let table else { return [] }
        return overrideChanges(table, following, servers) + servers.compactMap { Self.returnChange($0, table) }
            + staleStateChanges(table)
    }

    private static func returnChange(_ change: ServerChange, _ table: BackendTable) -> Plan.Change? {
        let relisted = change.relisted(table)
        if relisted.isEmpty { return nil }
        let text =
            "backend \(change.backend) would return to \(relisted.listed(atMost: 4)), which a deploy has replaced; "
        return Plan.Change(kind: .deploy, text: text + change.remedy, isDisruptive: change.isServing)
    }

    private func staleStateChanges(_ table: BackendTable) -> [Plan.Change] {
        let servers = StaleState(in: table, from: old.configuration, to: new.configuration).servers
        if servers.isEmpty { return [] }
        let text =
            "added backends and servers start without stored state, so earlier commands and deploys no longer apply to "
            + servers.map(\.description).listed(atMost: 6)
        return [Plan.Change(kind: .serverState, text: text)]
    }

    private func overrideChanges(_ table: BackendTable, _ following: BackendTable?, _ servers: [ServerChange])
        -> [Plan.Change]
    {
        table.deploys.all.filter { $0.isRunning || $0.overridesFile }.compactMap { deploy in
            let name = deploy.plan.backend
            guard old.backend(named: name)?.servesFiles == false else { return nil }
            let isUndone = deploy.progress.phase == .failed || deploy.progress.phase == .returned
            let addresses = deploy.plan.addresses(isUndone ? .old : .new, .kept).listed(atMost: 4)
            func change(_ text: String, isDisruptive: Bool = false) -> Plan.Change {
                let state = "backend \(name) \(deploy.isRunning ? "is being" : "was") deployed to \(addresses)"
                return Plan.Change(kind: .deploy, text: state + text, isDisruptive: isDisruptive)
            }
            guard let after = new.backend(named: name) else {
                let heirs = servers.filter { $0.before.first?.id.backend == name }
                if !deploy.isRunning, !heirs.isEmpty, heirs.allSatisfy(\.keepsAddresses) {
                    return change("; the file lists these for backend \(heirs.map(\.backend).listed)")
                }
                let wait = deploy.isRunning ? "wait for the deploy to end, and " : ""
                return change(
                    "; under another name, it would use the file's servers again. To keep the deployed servers, "
                        + "\(wait)rename it in the output of `triad show --effective`", isDisruptive: true)
            }
            if after.servesFiles { return change("; with `files`, it would no longer use them", isDisruptive: true) }
            if deploy.isRunning, after.serversDigest != deploy.plan.fileDigest {
                return change("; its changed `servers` may replace these after the deploy", isDisruptive: true)
            }
            if let replacement = servers.first(where: { $0.backend == name && $0.replacesDeployed }) {
                return change(
                    "; its changed `servers` would replace these as soon as they are up",
                    isDisruptive: replacement.isServing)
            }
            let remains = deploy.isRunning || following?.deploys[name]?.overridesFile == true
            return change(
                remains ? ", which still overrides its `servers`" : "; the file lists these, so the override ends")
        }
    }
}
