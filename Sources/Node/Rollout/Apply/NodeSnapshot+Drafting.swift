// NodeSnapshot+Drafting: the content of a change, from the operator's order to the revision for the log. These functions
// block and write only to the history directory. They never publish anything.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

package struct RevisionDraft: Sendable, Equatable {
    /// The revision log, ending with the new revision.
    package var log: RevisionLog
    /// Remarks for the operator, such as files that a rollback doesn't restore.
    var notes: [String] = []
    /// The entries that remove the revision's `StaleState`.
    var resets: [Command] = []
}

extension NodeSnapshot {
    /// Stores the order's configuration and files in the history, without secrets. A rollback takes them from the log.
    /// - Parameter driftedFrom: the revision that a manual edit has replaced on this node; 0 if there is none.
    package func propose(_ order: ChangeOrder, _ log: RevisionLog, driftedFrom: Int) throws -> Proposal {
        if order.files != nil, let restriction = order.client.restriction {
            throw ChangeError(description: "sending files is a privileged change: \(restriction)")
        }
        for edited in order.files?.files ?? [] where order.editedFrom != nil {
            try requireNoSecret(in: edited.bytes, of: edited.path)
        }
        // After a manual edit, the last revision is the configuration before the current one.
        let drifted = driftedFrom > 0 ? driftedFrom : nil
        let target = order.isRollback ? try Self.rollbackTarget(order.revision ?? drifted, in: log) : nil
        var text = try target.map { try content($0.text, .text, from: $0.node) } ?? order.text
        if case .forget(let node) = order.origin { text = try textInUse(without: node) }
        if order.origin != .join { try requireNoForgottenNode(in: text) }
        var proposal = Proposal(
            text: try file.history.keep(text, as: .text), coordinator: id,
            name: target.map { "revision \($0.number)" } ?? order.name, known: [log.last?.text ?? running],
            isAtOnce: order.isAtOnce && !order.checksServers || order.isPlan,
            isPrivileged: order.client.restriction == nil)
        proposal.rollbackTarget = target?.number
        proposal.hasConsent = order.acceptsPlan || order.isRollback
        if order.isRollback, !order.overwrites {
            text = try keepingDeployedServers(in: text, proposal)
            proposal.text = try file.history.keep(text, as: .text)
        }
        // Each node works out the files of a rollback itself. This node's result is for one that has missed the target.
        let files =
            order.isRollback
            ? try filePlan(for: proposal, text).changes.after.files
            : withoutSecrets(order.files?.files ?? [], text)
        proposal.files = try keep(files)
        return proposal
    }

    /// Nodes that have yet to join stay in the file, unless they can't make a cluster without the forgotten one.
    private func textInUse(without node: String) throws -> [UInt8] {
        let inUse = try SavedText.decode(configuration.source.text)
        let listed = NodeList.nodes(in: inUse).map(\.id)
        let remaining = listed.count { $0 != node }
        let allowsPair =
            configuration.leadership.servesWithoutQuorum && configuration.pairObstacle == nil
            && !NodeList.hasWitness(in: inUse)
        let isValid = remaining == 2 ? allowsPair : Limits.isClusterSize(remaining)
        guard let text = NodeList.text(inUse, without: isValid ? [node] : listed.filter { $0 != id }) else {
            throw ChangeError(
                description: "`nodes` can't be edited automatically; delete \(node) with `triad edit`")
        }
        return Array(text.utf8)
    }

    private func requireNoForgottenNode(in text: [UInt8]) throws(ChangeError) {
        guard let node = forgotten?.id, let text = try? SavedText.decode(text),
            NodeList.nodes(in: text).contains(where: { $0.id == node })
        else { return }
        throw ChangeError(
            description: "the configuration lists \(node), which was forgotten. Delete it from `nodes` and apply the "
                + "result (`triad show N` prints a revision); only `triad invite` and a join bring the machine back")
    }

    /// Builds the revision for a proposal that all reachable nodes have accepted.
    /// - Returns: nil if all nodes already use exactly this configuration and these files.
    /// - Throws: if manual edits would be lost and the order doesn't allow that.
    package func draft(
        _ order: ChangeOrder, _ proposal: Proposal, _ findings: [String: Examination], _ log: RevisionLog
    ) throws -> RevisionDraft? {
        let text = try content(proposal.text, .text, from: proposal.coordinator)
        let former = try formerText(text, findings, log, overwrites: order.overwrites)
        if let version = order.editedFrom, !order.overwrites { try requireNoOtherVersion(than: version, findings) }
        let changed = Set(findings.values.flatMap(\.changedFiles)).sorted().map(\.printable)
        let target = proposal.rollbackTarget.flatMap { log[$0] }
        var notes = Self.notes(findings, isRollback: target != nil)
        if let target, !order.overwrites {
            notes += try requireServersKept(
                proposal, text, of: target, changesFiles: !changed.isEmpty, isForced: !order.checksServers)
        }
        // New files need a revision even if all reachable nodes have them: other nodes get them from the log.
        if let last = log.last, last.text == proposal.text, order.confirmSeconds == 0 {
            let hasSameFiles = changed.isEmpty && (proposal.files == nil || proposal.files == last.ownFiles)
            let isAlreadyInUse = findings.values.allSatisfy {
                $0.ownText.isEmpty && !$0.hasEditedFiles && $0.running == last.text
            }
            if hasSameFiles, isAlreadyInUse { return nil }
        }

        var next = log.keepingSentFiles
        var number = max(log.last?.number ?? 0, findings.values.map(\.taken).max() ?? 0) + 1
        if log.last == nil, former != text || proposal.files != nil {
            var first = revision(number, text: try file.history.keep(former, as: .text), files: nil)
            first.note = "initial configuration"
            next.add(first)
            number += 1
        }
        var fresh = revision(number, text: proposal.text, files: proposal.files)
        (fresh.from, fresh.note, fresh.origin) = (order.from, order.note, target?.textNumber ?? 0)
        if let target, order.note.isEmpty { fresh.note = "back to revision \(target.number)" }
        fresh.sections = Self.sections(from: former, to: text)
        fresh.confirmSeconds = next.last == nil ? 0 : order.confirmSeconds
        fresh.fileNames = Self.shortened(changed)
        let sent = try carried(by: fresh)
        let replaces = target == nil && !sent.isEmpty
        let edited = replaces ? formerVersions(findings) : []
        next.add(fresh, replacing: replaces ? try keepReplaced(by: sent, edited, after: log.last, text) : nil)

        if fresh.fileNames != changed { notes.append("all changed files: \(changed.joined(separator: ", "))") }
        for file in order.files?.files ?? [] where !sent.contains(file) {
            notes.append("\(file.path.printable) is not sent, because it holds the admin token or a gossip key")
        }
        if target != nil { notes += secretNotes(text) }
        // A backend that only a manual edit on this node has removed is still in use.
        let isAgreed = running == log.last?.text || findings.values.allSatisfy { $0.running == running }
        return RevisionDraft(
            log: next, notes: notes, resets: target == nil && isAgreed ? try resets(for: proposal, text) : [])
    }

    private func resets(for proposal: Proposal, _ text: [UInt8]) throws -> [Command] {
        guard !agreed.deploys.all.isEmpty || agreed.records.contains(where: { $0.hasOverride || $0.hasOrders }) else {
            return []
        }
        return StaleState(in: agreed, from: configuration, to: try load(text, proposal)).commands
    }

    /// Builds the revision that returns to the last confirmed one.
    package func draftReversal(_ log: RevisionLog, from: String, note: String) throws -> RevisionDraft {
        guard let last = log.last, let target = log.confirmed(before: last.number) else {
            throw ChangeError(description: "there is no earlier revision to return to")
        }
        let text = try content(target.text, .text, from: target.node)
        var proposal = Proposal(text: target.text, coordinator: id, name: "", known: [])
        proposal.rollbackTarget = target.number
        let (plan, files) = try filePlan(for: proposal, text)
        let undone = log.revisions.filter { $0.number > target.number }
        var fresh = revision(last.number + 1, text: target.text, files: try keep(files.after.files))
        fresh.from = String(from.cut(toBytes: Revision.Limit.fromBytes))
        fresh.note = String(note.cut(toBytes: Revision.Limit.noteBytes))
        fresh.origin = target.textNumber
        fresh.sections =
            (try? content(last.text, .text, from: last.node)).map { Self.sections(from: $0, to: text) } ?? last.sections
        fresh.fileNames = Self.shortened(Set(files.paths.map(\.printable) + undone.flatMap(\.fileNames)).sorted())
        var next = log.keepingSentFiles
        next.add(fresh)
        return RevisionDraft(log: next, notes: plan.warnings.map(\.text))
    }

    private func revision(_ number: Int, text: String, files: String?) -> Revision {
        Revision(
            number: number, text: text, files: files, sentFiles: files ?? "", atMs: wallMs,
            node: id)
    }

    private static func rollbackTarget(_ number: Int?, in log: RevisionLog) throws(ChangeError) -> Revision {
        if let number { return try log.revision(number) }
        if let former = log.former {
            // After a rollback, the next one undoes the revision that the first returned to.
            guard let undone = log.last.flatMap({ log[$0.textNumber] }), undone.from == JoinServer.author else {
                return former
            }
            throw ChangeError(
                description:
                    "revision \(undone.number) added nodes, and a rollback would remove them. If that is intended, run `triad rollback \(former.number) --yes`"
            )
        }
        throw ChangeError(
            status: 404,
            description:
                "there is no earlier revision to return to; see `triad history`. To undo a deploy, run `triad deploy BACKEND --back`. "
                + "To discard an edit that isn't in use, run `triad show > FILE` and `triad apply FILE --overwrite`")
    }

    /// The configuration that the change replaces.
    /// - Throws: the manual edits that would be lost.
    private func formerText(
        _ text: [UInt8], _ findings: [String: Examination], _ log: RevisionLog, overwrites: Bool
    ) throws -> [UInt8] {
        let edited = findings.filter { !$0.value.ownText.isEmpty }.mapValues(\.ownText)
        let running = configuration.source.text
        // Before the first revision, the operator may have loaded the new file on this node only.
        if log.last == nil, running == text, Set(edited.values).count == 1, let others = edited.values.first {
            return others
        }
        let former = try log.last.map { try content($0.text, .text, from: $0.node) } ?? running
        let losses = edited.compactMap { node, own -> String? in
            let lost = TextDifference.lost(from: former, edited: own, to: text)
            return lost.isEmpty ? nil : "\(node) (\(lost.joined(separator: ", ")))"
        }
        if losses.isEmpty || overwrites { return former }
        throw ChangeError(
            description:
                "manual edits would be lost on \(losses.sorted().listed). Copy what you need from there, and "
                + "use --overwrite to discard the rest")
    }

    private static func sections(from old: [UInt8], to new: [UInt8]) -> [String] {
        TextDifference.sections(from: old, to: new).prefix(Revision.Limit.sections)
            .map { String($0.printable.cut(toBytes: Limits.nameBytesMax)) }
    }

    // MARK: - Files

    /// - Returns: their hash; nil if there are none.
    private func keep(_ files: [CarriedFile]) throws(DiskError) -> String? {
        files.isEmpty ? nil : try file.history.keep(CarriedFiles(files).bytes, as: .files)
    }

    private func withoutSecrets(_ files: [CarriedFile], _ text: [UInt8]) -> [CarriedFile] {
        if files.isEmpty { return [] }
        let secrets = SecretFiles(NamedFile.all(in: text, file: file.usual), inUse: configuration)
        return files.filter { !secrets.includes($0, in: file.folder) }
    }

    /// Stores this node's current version of the files that are sent, and of those that came with the last revision
    /// (`Revision.files`).
    /// - Parameter former: versions to store instead of this node's.
    private func keepReplaced(
        by sent: [CarriedFile], _ former: [CarriedFile], after last: Revision?, _ text: [UInt8]
    ) throws -> String {
        let known = try last.map { try carried(by: $0) } ?? []
        let present = try former + CarriedFiles(known + sent).present(in: file.folder).files
        return try file.history.keep(CarriedFiles(withoutSecrets(present, text)).bytes, as: .files)
    }

    /// The former content of files that the operator has changed in place: this node has the new content already, and
    /// all other nodes have the same different one. Without it, a rollback would leave this node with the new content.
    private func formerVersions(_ findings: [String: Examination]) -> [CarriedFile] {
        guard let own = findings[id] else { return [] }
        let others = findings.filter { $0.key != id }
        if others.values.allSatisfy({ Set($0.changedFiles).isSubset(of: own.changedFiles) }) { return [] }
        let replaced = others.map { replacedFiles(on: $0, $1) ?? [] }
        return (replaced.first ?? []).filter { file in
            !own.changedFiles.contains(file.path)
                && replaced.allSatisfy { $0.contains { ($0.path, $0.bytes) == (file.path, file.bytes) } }
        }
    }

    /// File names within the limits of a revision.
    private static func shortened(_ names: [String]) -> [String] {
        let shown = names.count > Revision.Limit.fileNames ? Revision.Limit.fileNames - 1 : names.count
        return names.prefix(shown).map { String($0.cut(toBytes: Revision.Limit.fileNameBytes)) }
            + (shown < names.count ? ["\(names.count - shown) more"] : [])
    }

    /// The nodes' warnings, and the files that a rollback restores only on some of them.
    private static func notes(_ findings: [String: Examination], isRollback: Bool) -> [String] {
        func nodes(where condition: (Examination) -> Bool) -> [String] {
            findings.filter { condition($0.value) }.keys.sorted()
        }
        var notes = Set(findings.values.flatMap(\.warnings).map(\.text)).sorted().map { text in
            "\(nodes { $0.warnings.map(\.text).contains(text) }.listed): \(text)"
        }
        for path in Set(findings.values.flatMap(\.changedFiles)).sorted() where isRollback {
            let unaffected = nodes { node in
                !node.changedFiles.contains(path)
                    && !node.warnings.contains { $0.kind == .notRestored(path: path.printable) }
            }
            if unaffected.isEmpty { continue }
            notes.append("\(unaffected.listed): \(path.printable) stays as it is, because no revision changed it there")
        }
        return notes
    }

    /// A rollback never writes a secret, but the earlier configuration may name another file for it.
    private func secretNotes(_ text: [UInt8]) -> [String] {
        let inUse = SecretFiles([], inUse: configuration)
        return NamedFile.all(in: text, file: file.usual).filter {
            $0.kind == .secret && !inUse.includes($0.path)
        }
        .map { "\($0.key) names \($0.path.printable) again; replace its content if it was revoked" }
    }
}
