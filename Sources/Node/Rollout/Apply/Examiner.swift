// Examiner: finds out whether this node could load a proposed configuration, write its files, and restart with it.
//
//   fetch ──▶ open the new files ──▶ validate ──▶ resolve new names ──▶ check new servers ──▶ probe new VIPs
//
// Each step blocks, and writes only to the history directory. The control thread does the waiting between the steps.

import Glibc
package import Gossip
import NodeConfiguration
package import NodeScout
package import NodeSupport
package import Proxy

/// What an examination needs next. `then` continues it, in a background task.
package enum ExaminationStep: Sendable {
    package typealias Next<Input> = @Sendable (Input) -> ExaminationStep

    /// Continues with the reason why the files didn't open, if they didn't.
    case open(FileProbe, then: Next<String?>)
    /// Continues with nil if another examination keeps the scout busy for too long.
    case resolve(Set<HostName>, then: Next<(answers: [HostName: NameAnswer], table: BackendTable)?>)
    /// Continues with the results that arrived in time.
    case check([ProbeTarget], MachineChecks, then: Next<Prober.Views>)
    case done(Examination)
}

package struct Examiner: Sendable {
    /// A configuration that this node can load.
    private struct Candidate {
        let file: Configuration
        /// The part of `file` that takes effect without a restart.
        let effective: Configuration
        let files: FileChanges
    }

    private let proposal: Proposal
    private let node: NodeSnapshot
    private var findings = Examination()

    package init(_ proposal: Proposal, on node: NodeSnapshot) { (self.proposal, self.node) = (proposal, node) }

    package func begin() -> ExaminationStep { attempt { try $0.fetch() } }

    /// An error ends the examination, and becomes its objection.
    private func attempt(_ step: (inout Examiner) throws -> ExaminationStep) -> ExaminationStep {
        var examiner = self
        do { return try step(&examiner) } catch {
            examiner.findings.objection = (error as? DiskError)?.explained ?? "\(error)"
            return .done(examiner.findings)
        }
    }

    private func next<Input>(
        _ step: @escaping @Sendable (inout Examiner, Input) throws -> ExaminationStep
    ) -> ExaminationStep.Next<Input> {
        { input in attempt { try step(&$0, input) } }
    }

    // MARK: Files

    private mutating func fetch() throws -> ExaminationStep {
        let (file, used) = (node.file, node.configuration)
        (findings.taken, findings.running) = (file.history.record?.taken ?? 0, node.running)
        let own = try? file.read().text
        findings.fileDigest = History.hash(own ?? [])
        let text = try node.content(proposal.text, .text, from: proposal.coordinator)
        // A rollback needs it.
        if proposal.known.contains(node.running) { try file.history.keep(used.source.text, as: .text) }
        if let own, own != text, !proposal.known.contains(findings.fileDigest) { findings.ownText = own }
        let named = NamedFile.all(in: text, file: used.file)
        let added = named.filter { !used.source.namedFiles.contains(where: $0.isSame) }
        let load = next { (examiner, error: String?) in
            if let error { throw ChangeError(description: error) }
            try examiner.requireAllowed(text, naming: named, added: added)
            return try examiner.load(text, naming: named)
        }
        return added.isEmpty ? load(nil) : .open(FileProbe(added.map(\.path)), then: load)
    }

    /// Refuses a change that the client may not make, or whose files would hang the reader. No file's content is read
    /// before this.
    private func requireAllowed(_ text: [UInt8], naming named: [NamedFile], added: [NamedFile]) throws {
        if !proposal.isPrivileged,
            let reason = PrivilegedChange.reason(from: node.configuration, to: text, naming: named)
        {
            throw ChangeError(
                description: "\(reason) is a privileged change, and the request wasn't local: \(AdminClient.remedy). "
                    + "A request through a frontend or proxy is never local")
        }
        for file in added where FileAccess(file)?.use == .read {
            guard let mode = Disk.mode(of: file.path), ![S_IFREG, S_IFDIR].contains(mode & S_IFMT) else { continue }
            throw ChangeError(
                description: "\(file.key): \(file.path.printable) is a pipe or device; name a regular file")
        }
    }

    private mutating func load(_ text: [UInt8], naming named: [NamedFile]) throws -> ExaminationStep {
        let file = node.file
        let (plan, changes) = try node.filePlan(for: proposal, text)
        if let path = changes.paths.first(where: { node.configuration.isInDataDirectory("\(file.folder)/\($0)") }) {
            throw ChangeError(description: "\(path.printable) would be written into the data directory")
        }
        (findings.changedFiles, findings.warnings) = (changes.paths, plan.warnings)
        // The node must have room for the files that it replaces.
        findings.replacedFiles = try file.history.keep(changes).first ?? ""
        try plan.net.rehearse(in: file.folder)
        return try plan.net.preview(text, of: file) { result in
            switch result {
            case .failure(var problems):
                for index in problems.all.indices { problems.all[index].file = proposal.name }
                throw ChangeError(description: problems.explained(by: named).description)
            case .success(let fresh): return resolve(try validate(fresh, with: plan.net))
            }
        }
    }

    private mutating func validate(_ fresh: Configuration, with files: FileChanges) throws -> Candidate {
        let (used, dataPlane, machine) = (node.configuration, node.inspectors.dataPlane, node.inspectors.machine)
        let effective = used.after(fresh, connectionsMax: dataPlane.connectionSlots)
        findings.awaitsRestart = effective.whatNeedsRestart(comparedTo: fresh)
        let edits = used.source.edits(in: fresh.source).filter { edit in
            Disk.relative(edit.file.path, to: node.file.folder).flatMap { files.byPath[$0] } == nil
        }
        findings.warnings += edits.map { ChangeWarning(editOf: $0.file.name, locksOut: $0.locksOut) }
        let objection =
            used.incompatibility(with: fresh) ?? machine.error(in: fresh, node)
            ?? used.objection(toFilesOf: fresh)?.replacing("\(fresh.file):", with: "\(proposal.name):")
            ?? dataPlane.objection(to: effective.ownProxySettings(workers: dataPlane.workers))?.description
        if let objection { throw ChangeError(description: objection) }
        try judgeCertificates(of: effective)

        let startup = StartupCheck(node: node.id, addresses: machine.addresses)
        var problems = startup.problems(of: fresh, with: files, replacing: used)
        if fresh.gateUse != used.gateUse, let index = fresh.index(of: node.id), !fresh.nodes[index].votesOnly {
            problems += machine.fenceErrors(in: fresh, on: MemberID(index)).map { .init(text: $0, isFatal: true) }
        }
        let refusals = problems.filter { $0.isFatal || proposal.rollbackTarget == nil }
        if !refusals.isEmpty { throw ChangeError(description: refusals.map(\.text).joined(separator: "\n")) }
        findings.warnings.add(problems.map(\.text) + startup.warnings(of: fresh, replacing: used))
        return Candidate(file: fresh, effective: effective, files: files)
    }

    /// Refuses a faulty certificate only if the change itself puts it in place of a working one.
    private mutating func judgeCertificates(of effective: Configuration) throws {
        let regressions = node.configuration.certificateRegressions(in: effective, now: Int(node.wallMs / 1_000))
        if !proposal.isAtOnce, !isRollback {
            if let faulty = regressions.first(where: { $0.kind == .served || $0.kind == .heldBack }) {
                throw ChangeError(description: faulty.text)
            }
            if let doubtful = regressions.first(where: { $0.kind == .doubtful }), !proposal.hasConsent {
                throw ChangeError(description: "\(doubtful.text), or add --yes if this one is trusted")
            }
        }
        let kept = "the last good certificate stays in use"
        // Other changes have a plan, which names older certificates.
        let shown = regressions.filter { $0.kind != .older || proposal.isAtOnce || isRollback }
        findings.warnings.add(shown.prefix(5).map { $0.kind == .heldBack ? "\(kept): \($0.text)" : $0.text })
        if let problem = effective.source.heldBack.problem { findings.warnings.add("\(kept): \(problem)") }
    }

    // MARK: Servers and VIPs

    private mutating func resolve(_ candidate: Candidate) -> ExaminationStep {
        let (used, fresh) = (node.configuration, candidate.effective)
        // A witness may reach neither the servers nor the VIPs' network.
        if fresh.witness != nil { findings.leadership = .ineligible }
        let names = fresh.names.subtracting(used.names)
        // Other changes have a plan, which tells these effects.
        if proposal.isAtOnce || isRollback {
            let changes = ServerChange.all(from: used, to: fresh, node.agreed)
            findings.warnings.add(changes.flatMap(\.endedStates).prefix(20))
            if isRollback { findings.warnings.add(changes.flatMap(\.trafficLines).prefix(20)) }
            let keepsServers = changes.allSatisfy(\.lost.isEmpty) && names.isEmpty
            if proposal.isAtOnce || keepsServers { return .done(findings) }
        }
        if fresh.witness != nil { return .done(findings) }
        return .resolve(
            names,
            then: next { examiner, known in
                guard let (answers, table) = known else {
                    examiner.recordUntested(
                        ["new names", "servers", "leadership checks"], because: "the node was examining another change")
                    return try examiner.conclude(candidate, harms: [])
                }
                var preview = ServerPreview(
                    from: used.located(by: answers), to: fresh.located(by: answers), table,
                    scope: examiner.isRollback ? .moved : .all)
                for name in names.sorted(by: { $0.name < $1.name }) where answers[name]?.latest.isEmpty ?? true {
                    preview.record(unresolved: name, answers[name]?.problem ?? "no response", in: fresh)
                }
                return examiner.check(candidate, preview)
            })
    }

    /// A rollback checks only the servers.
    private var isRollback: Bool { proposal.rollbackTarget != nil }

    private func check(_ candidate: Candidate, _ preview: ServerPreview) -> ExaminationStep {
        let leadership = LeadershipPreview(
            from: node.configuration, to: isRollback ? node.configuration : candidate.effective,
            with: isRollback ? FileChanges(before: CarriedFiles([]), after: CarriedFiles([])) : candidate.files,
            on: node.id)
        return .check(
            preview.candidates + preview.portChecks, leadership.checks,
            then: next { examiner, views in
                var checked = preview
                checked.record(views)
                examiner.recordUntested(
                    checked.untested + leadership.untested(views), because: "no result arrived in time")
                examiner.recordUntested(checked.omitted, because: "the change affects too many servers")
                examiner.recordUntested(leadership.awaitingScripts, because: "the script isn't on the node yet")
                let harms = examiner.record(checked, leadership.result(views, today: views))
                return try examiner.conclude(candidate, harms: harms)
            })
    }

    /// A check that couldn't run doesn't stop the change, but the operator must not take it for passed.
    private mutating func recordUntested(_ subjects: [String], because reason: String) {
        if subjects.isEmpty { return }
        findings.warnings.add(
            "\(subjects.listed(atMost: 5)) couldn't be tested in advance, because \(reason); "
                + "check `triad status` after the change")
    }

    /// - Returns: what would stop working.
    private mutating func record(_ preview: ServerPreview, _ leadership: Examination.Leadership)
        -> [ServerPreview.Harm]
    {
        let (waiting, closed) = (preview.waiting, preview.closedPorts)
        findings.note = waiting.isEmpty ? "" : "no requests yet for \(waiting.listed(atMost: 5))"
        findings.leadership = leadership
        findings.warnings.add(closed.filter { !$0.isServed }.prefix(5).map(\.text))
        if case .fails(let reason) = leadership { findings.warnings.add("it can't own the VIP, because \(reason)") }
        let unreachable = closed.filter(\.isServed).map {
            ServerPreview.Harm(
                isOutage: true, reasons: [$0.text], remedy: "Start the server first, or correct its port")
        }
        return unreachable + preview.harms
    }

    private mutating func conclude(_ candidate: Candidate, harms: [ServerPreview.Harm]) throws -> ExaminationStep {
        if let refusal = harms.unaccepted(hasConsent: proposal.hasConsent).refusal(consent: "add --yes") {
            let editing = proposal.rollbackTarget.map { ". `triad show \($0)` prints a file to correct and apply" }
            throw ChangeError(description: refusal + (editing ?? ""))
        }
        findings.warnings.add(harms.flatMap(\.reasons).prefix(20))
        if !isRollback, let conflict = conflict(ofVIPsIn: candidate.file) {
            throw ChangeError(description: "\(conflict). Choose another address, or free this one first")
        }
        return .done(findings)
    }

    /// Probes the network for the VIPs that `fresh` adds, except in a cloud, whose network responds for every address.
    private mutating func conflict(ofVIPsIn fresh: Configuration) -> String? {
        guard let index = fresh.index(of: node.id) else { return nil }
        let used = node.configuration
        let added = zip(fresh.vips, fresh.fenceAddresses(on: MemberID(index))).filter { vip, _ in
            vip.platform == nil && !used.vips.contains { $0.host == vip.host }
        }
        do {
            return try node.inspectors.machine.conflict(
                of: added.map(\.1), members: used.nodes.compactMap(\.gossipAddress))
        } catch {
            recordUntested(added.map { "VIP \($0.0.host)" }, because: "the node can't probe the network (\(error))")
            return nil
        }
    }
}

extension Configuration {
    /// Why the nodes can't switch to `fresh` one after another; nil if they can.
    fileprivate func incompatibility(with fresh: Configuration) -> String? {
        if cluster != fresh.cluster {
            return
                "the file is for the cluster \"\(fresh.cluster)\", but these nodes are \"\(cluster)\": check the file, "
                + "and --url or TRIAD_URL. A new name makes it another cluster: only to start that one on these "
                + "machines, stop all nodes, and move their data away"
        }
        guard members.count > 1, let key = fresh.gossip.keys.first, !gossip.keys.contains(key) else { return nil }
        return "the other nodes don't know the first gossip key yet: add it as the last one first"
    }
}
