// NodeSnapshot+Rollback: what a rollback does about deploys and evacuations, since it has no plan that could ask for
// consent. These functions block.
//
// A rollback undoes changes of the file, and a deploy isn't one. So a backend whose deploy it would undo keeps its present
// `servers`, unless the operator passes --overwrite.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

extension NodeSnapshot {
    /// The configuration that a rollback to `text` proposes.
    func keepingDeployedServers(in text: [UInt8], _ proposal: Proposal) throws -> [UInt8] {
        // The examination reports why a configuration can't be loaded.
        guard !agreed.deploys.all.isEmpty, let target = try? load(text, proposal) else { return text }
        return try target.text(keepingDeployedServersOf: configuration, agreed)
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
        let replaced = Set(running.map(\.backend) + new.undoneDeploys(of: configuration, agreed).map(\.backend))
        if !replaced.isEmpty, !isForced { throw Self.refusal(of: target, replacing: replaced.sorted()) }
        guard proposal.text != target.text else { return [] }

        let original = try load(try content(target.text, .text, from: target.node), proposal)
        let kept = original.undoneDeploys(of: configuration, agreed)
        let hasEffect = changesFiles || TextDifference.changesSettings(from: configuration.source.text, to: text)
        guard hasEffect || isForced else { throw Self.refusal(of: target, replacing: kept.map(\.backend)) }
        return kept.map { change in
            let isDown = !change.before.contains { $0.isEligible && $0.health == .up }
            let next =
                isDown
                ? ", and none of them is up; `triad rollback \(target.number) --overwrite` returns to the revision's servers"
                : "; `triad deploy \(change.backend) --back` undoes a deploy"
            return "backend \(change.backend) keeps its deployed servers\(next)"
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
    func text(keepingDeployedServersOf used: Configuration, _ table: BackendTable) throws -> [UInt8] {
        let undone = undoneDeploys(of: used, table)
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
