// NodeSnapshot+Rollback: what a rollback does about deploys and evacuations, which it asks no
// consent for. These functions block.
//
// A rollback undoes changes of the file, and a deploy isn't one. So a backend whose deploy it would undo keeps its present
// `servers`, unless leaving them is a repair or the operator passes --overwrite.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

extension NodeSnapshot {
    /// The configuration that a rollback to `text` proposes.
    func keepingDeployedServers(in text: [UInt8], _ proposal: Proposal) throws -> [UInt8] {
        // The examination reports why a configuration can't be loaded.
        guard !agreed.deploys.all.isEmpty, let target = try? load(text, proposal) else { return text }
        return try target.text(
            keepingDeployedServersOf: configuration, agreed, reachesAny: inspectors.machine.reachesAny)
    }

    /// - Parameters:
    ///   - text: as proposed.
    ///   - changesFiles: the rollback restores files.
    /// - Returns: a note for each backend that keeps its deployed servers.
    /// - Throws: if the rollback needs --overwrite.
    func requireServersKept(
        _ proposal: Proposal, _ text: [UInt8], of target: Revision, changesFiles: Bool, isForced: Bool
    ) throws -> [String] {
        if agreed.deploys.all.isEmpty, agreed.evacuations.isEmpty { return [] }
        let new = try load(text, proposal)
        let before = ServerList(configuration: configuration, table: agreed)
        if let loss = ServerList(configuration: new, table: agreed).newlyEvacuated(since: before).first {
            throw ChangeError(
                description: "with \(proposal.name), \(loss). Run `triad restore` first, or consent with --overwrite")
        }
        let running = agreed.deploys.all.filter(\.isRunning).map(\.plan).filter { plan in
            new.backends.contains { $0.name == plan.backend && $0.serversDigest != plan.fileDigest }
        }
        let undone = new.undoneDeploys(of: configuration, agreed).filter(\.isServing)
        let replaced = Set(running.map(\.backend) + undone.map(\.backend))
        if !replaced.isEmpty, !isForced { throw Self.refusal(of: target, replacing: replaced.sorted()) }
        var kept: [String] = []
        if proposal.text != target.text {
            let original = try load(try content(target.text, .text, from: target.node), proposal)
            kept = zip(original.backends, new.backends).filter { $0.serversDigest != $1.serversDigest }.map(\.0.name)
            let hasEffect = changesFiles || TextDifference.changesSettings(from: configuration.source.text, to: text)
            guard hasEffect || isForced else { throw Self.refusal(of: target, replacing: kept) }
        }
        let after = ServerList(configuration: new, table: agreed.following(new))
        return zip(after.names, after.backends).compactMap { name, servers in
            // The operator may expect a rollback to end the outage of a deploy that no file has recorded.
            let isFailingDeploy = servers.contains { $0.origin == .deploy } && !servers.areServing
            guard kept.contains(name) || isFailingDeploy else { return nil }
            let state = servers.areServing ? "" : ", although none of them serves clients"
            return "backend \(name) keeps its deployed servers\(state); `triad deploy \(name) --back` undoes a deploy"
        }
    }

    private static func refusal(of target: Revision, replacing backends: [String]) -> ChangeError {
        ChangeError(
            description:
                "revision \(target.number) has other `servers` for \(backends.listed), which would replace the deployed ones. "
                + "To return to those servers, run `triad rollback \(target.number) --overwrite` while they are running. "
                + "To undo an earlier change, name a revision from `triad history`")
    }
}

extension Configuration {
    /// The backends whose deploys a change from `used` to this configuration would undo.
    fileprivate func undoneDeploys(of used: Configuration, _ table: BackendTable) -> [ServerChange] {
        ServerChange.all(from: used, to: self, table).filter { $0.undoesDeploy(table) }
    }

    /// This configuration's text, in which each backend whose deploy it would undo has the `servers` of `used`.
    func text(
        keepingDeployedServersOf used: Configuration, _ table: BackendTable, reachesAny: ([SocketAddress]) -> Bool
    ) throws -> [UInt8] {
        let undone = undoneDeploys(of: used, table).filter { !$0.isRepair(reachesAny: reachesAny) }
        if undone.isEmpty { return source.text }
        var editor = try JSON5Editor(SavedText.decode(source.text))
        let present = try JSON5Editor(SavedText.decode(used.source.text))
        let inUse = try JSON5Editor(EffectiveFile(used, table: table).text)
        for (backend, object) in zip(backends, editor.root["backends"].elements) {
            guard let change = undone.first(where: { $0.backend == backend.name }) else { continue }
            let name = change.before.first?.id.backend ?? backend.name
            // Overrides don't follow a backend to another name.
            let file = name == backend.name ? present : inUse
            guard let former = zip(used.backends, file.root["backends"].elements).first(where: { $0.0.name == name }),
                let servers = file.source(of: former.1["servers"])
            else { continue }
            editor.set("servers", of: object, to: servers)
            // The replaced entries may have turned TLS on with `https://`.
            if backend.tls != nil, object["tls"].isMissing { editor.set("tls", of: object, to: "true") }
        }
        return Array(editor.text.utf8)
    }
}
