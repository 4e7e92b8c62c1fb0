// Changes+Examining: whether this node could load a proposed configuration, write its files, and restart with it. Writes only to the
// history directory. Blocks, so it never runs on the control thread.

import Glibc
import Gossip
package import NodeConfiguration
import NodeFence
import NodeSupport
import Proxy

extension Changes {
    func examine(_ proposal: Proposal) -> Examination {
        noteExamination()
        let snapshot = snapshot
        let file = snapshot.file
        var findings = Examination()
        (findings.taken, findings.running) = (file.history.record?.taken ?? 0, snapshot.running)
        let own = try? file.read().text
        findings.fileDigest = History.hash(own ?? [])
        do {
            let text = try content(proposal.text, .text, from: proposal.asker)
            // A rollback needs it.
            if proposal.known.contains(snapshot.running) {
                try file.history.keep(snapshot.configuration.source.text, as: .text)
            }
            if let own, own != text, !proposal.known.contains(findings.fileDigest) { findings.ownText = own }
            let named = try requireAllowed(text, proposal, snapshot.configuration)
            let (plan, changes) = try filePlan(for: proposal, text, snapshot)
            if let path = changes.paths.first(where: {
                snapshot.configuration.isInDataDirectory("\(file.folder)/\($0)")
            }) {
                throw ChangeProblem(description: "\(path.printable) would be written into the data directory")
            }
            (findings.changedFiles, findings.warnings) = (changes.paths, plan.warnings)
            // The node must have room for the files that it replaces.
            findings.replacedFiles = try file.history.keep(changes).first ?? ""
            try plan.net.rehearse(in: file.folder)
            try plan.net.preview(text, of: file) { result in
                switch result {
                case .failure(var problems):
                    for index in problems.all.indices { problems.all[index].file = proposal.name }
                    throw ChangeProblem(description: problems.explained(by: named).description)
                case .success(let fresh): try examine(fresh, proposal, plan.net, snapshot, into: &findings)
                }
            }
        } catch { findings.objection = (error as? DiskError)?.explained ?? "\(error)" }
        return findings
    }

    /// Refuses a change that the client may not make, or whose files would hang the reader. No file's content is read before this.
    /// - Returns: the files that the configuration names.
    private func requireAllowed(_ text: [UInt8], _ proposal: Proposal, _ used: Configuration) throws -> [NamedFile] {
        let named = NamedFile.all(in: text, file: used.file)
        let added = named.filter { !used.source.namedFiles.contains(where: $0.isSame) }
        if let path = try hungFile(among: added.map(\.path)) {
            throw ChangeProblem(
                description:
                    "\(path.printable) doesn't open within \(Limit.openMs / 1_000)s; does its file system hang?")
        }
        if !proposal.isPrivileged, let reason = PrivilegedChange.reason(from: used, to: text, naming: named) {
            throw ChangeProblem(
                description: "\(reason) is a privileged change, and the request wasn't local: \(AdminClient.remedy). "
                    + "A request through a frontend or proxy is never local")
        }
        for file in added where FileAccess(file)?.use == .read {
            guard let mode = Disk.mode(of: file.path), ![S_IFREG, S_IFDIR].contains(mode & S_IFMT) else { continue }
            throw ChangeProblem(
                description: "\(file.key): \(file.path.printable) is a pipe or device; name a regular file")
        }
        return named
    }

    /// The configuration that this node would load after the change, including the files that come with it.
    package func configuration(of proposal: Proposal) throws -> Configuration {
        let (snapshot, text) = (snapshot, try content(proposal.text, .text, from: proposal.asker))
        return try filePlan(for: proposal, text, snapshot).plan.net.preview(text, of: snapshot.file) { try $0.get() }
    }

    /// A digest of this node's configuration file as it is on disk now.
    func fileDigest() -> String { History.hash((try? snapshot.file.read().text) ?? []) }

    /// A plan for this node's files that starts from the disk and has no changes yet.
    /// - Parameter text: the configuration that the node will use.
    func filePlan(_ text: [UInt8], _ log: RevisionLog, _ record: NodeRecord, _ snapshot: NodeSnapshot) -> FilePlan {
        FilePlan(file: snapshot.file, text: text, inUse: snapshot.configuration, log: log, record: record) { [self] in
            CarriedFiles(try content($0, .files, from: $1))?.files ?? []
        }
    }

    /// - Returns: all that this node would write, and the part of it that the proposal causes.
    func filePlan(
        for proposal: Proposal, _ text: [UInt8], _ snapshot: NodeSnapshot
    ) throws -> (plan: FilePlan, changes: FileChanges) {
        let (log, record) = (snapshot.log ?? RevisionLog(), snapshot.file.record(of: snapshot.node))
        var plan = filePlan(text, log, record, snapshot)
        try plan.catchUp(after: record.taken ?? log.last?.number ?? 0)
        plan.warnings = []
        let changes =
            if let target = proposal.rollbackTarget { plan.undo(after: target) } else {
                try plan.put(proposal.files, from: proposal.asker)
            }
        return (plan, changes)
    }

    /// - Throws: the reason why this node refuses the configuration.
    private func examine(
        _ fresh: Configuration, _ proposal: Proposal, _ files: FileChanges, _ snapshot: NodeSnapshot,
        into findings: inout Examination
    ) throws(ChangeProblem) {
        let used = snapshot.configuration
        let after = used.after(fresh, connectionsMax: dataPlane.connectionPlaces)
        findings.awaitsRestart = after.whatNeedsRestart(comparedTo: fresh)
        let written = Set(files.paths.map { Disk.absolute("\(snapshot.file.folder)/\($0)") })
        let edits = used.source.edits(in: fresh.source).filter { !written.contains(Disk.absolute($0.file.path)) }
        findings.warnings += edits.map { Examination.warning(ofEdit: $0.file.name, locksOut: $0.locksOut) }
        let objection =
            used.objection(to: fresh, node: snapshot.me) ?? snapshot.ports.problem(in: fresh)
            ?? used.objection(toFilesOf: fresh)?.replacing(fresh.file + ":", with: proposal.name + ":")
            ?? dataPlane.objection(to: after.ownProxySettings(workers: dataPlane.workers))?.description
        if let objection { throw ChangeProblem(description: objection) }

        let startup = StartupCheck(node: snapshot.node)
        let problems = startup.problems(of: fresh, with: files, replacing: used)
        let refusals = problems.filter { $0.isFatal || proposal.rollbackTarget == nil }
        if !refusals.isEmpty { throw ChangeProblem(description: refusals.map(\.text).joined(separator: "\n")) }
        findings.warnings += problems.map(\.text) + startup.warnings(of: fresh, replacing: used)

        if !snapshot.nodesWithoutSelections.isEmpty, let single = fresh.backends.first(where: { $0.balance == .single })
        {
            let obstacle = SelectionObstacle.oldNodes(snapshot.nodesWithoutSelections)
            throw ChangeProblem(description: obstacle.text(backend: single.name))
        }

        // A witness may reach neither the servers nor the VIPs' network.
        if after.witness != nil { return findings.leadership = .ineligible }
        if proposal.isAtOnce { return }
        let losses = check(after, with: files, into: &findings)
        guard let problem = losses.isEmpty ? used.conflict(ofVIPsIn: fresh, on: snapshot.node) : losses else { return }
        throw ChangeProblem(description: "\(problem). \(Examination.override)")
    }
}

extension Configuration {
    /// Why nodes can't go from this one to that one after another; nil: they can.
    fileprivate func objection(to fresh: Configuration, node me: MemberID) -> String? {
        if cluster != fresh.cluster {
            return
                "another `cluster` name makes it another cluster: stop all nodes, move their data away, and start them with the file"
        }
        if members.count > 1, let key = fresh.gossip.keys.first, !gossip.keys.contains(key) {
            return "the other nodes don't know the first gossip key yet: add it as the last one first"
        }
        return vipProblem(in: fresh, on: me)
    }

    /// Probes the network for the VIPs that `fresh` adds, except in a cloud, whose network responds for every address.
    fileprivate func conflict(ofVIPsIn fresh: Configuration, on node: String) -> String? {
        guard let index = fresh.index(of: node) else { return nil }
        let added = zip(fresh.vips, fresh.fenceAddresses(on: MemberID(index))).filter { vip, _ in
            vip.platform == nil && !vips.contains { $0.host == vip.host }
        }
        return ProposedVIPCheck.conflict(of: added.map(\.1), members: nodes.compactMap(\.gossipAddress))
    }
}
