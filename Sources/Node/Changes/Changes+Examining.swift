// Changes+Examining: whether this node could run by a text: what `triad check` and a reload would find, without changing anything.

import Gossip
import NodeBase
import NodeConfiguration
import Proxy

extension Changes {
    /// Any thread but the control thread.
    func examine(_ proposal: Proposal) -> Examination {
        noteQuestion()
        let snapshot = snapshot
        var findings = Examination()
        (findings.taken, findings.running) = (snapshot.file.history.record?.taken ?? 0, snapshot.running)
        do {
            let text = try content(proposal.text, .text, from: proposal.asker)
            let files = try proposal.files.flatMap { CarriedFiles(try content($0, .files, from: proposal.asker)) }
            for hash in proposal.known where hash == snapshot.running {
                // Whoever goes back needs it.
                try snapshot.file.history.keep(snapshot.configuration.source.text, as: .text)
            }
            if let own = try? snapshot.file.read().text, own != text, !proposal.known.contains(History.hash(own)) {
                findings.ownText = own
            }
            guard let files else { return examine(text, proposal, findings, snapshot) { $0 } }
            let (home, folder) = (
                snapshot.file.folder, "\(snapshot.file.history.folder)/\(UInt32.random(in: 1...UInt32.max))"
            )
            findings = try files.trying(insteadOf: home, in: folder) { place in
                examine(text, proposal, findings, snapshot, place)
            }
            findings.objection = findings.objection.replacing(folder, with: home)
            return findings
        } catch {
            findings.objection = "\(error)"
            return findings
        }
    }

    private func examine(
        _ text: [UInt8], _ proposal: Proposal, _ known: Examination, _ snapshot: NodeSnapshot,
        _ place: @escaping @Sendable (String) -> String
    ) -> Examination {
        var findings = known
        var reader = ConfigurationReader(file: snapshot.configuration.file) { Environment.variable($0) }
        reader.place = place
        switch reader.read(text) {
        case .failure(var problems):
            for index in problems.all.indices { problems.all[index].file = proposal.name }
            findings.objection = problems.description
        case .success(let fresh):
            let after = snapshot.configuration.after(fresh, connectionsMax: dataPlane.connectionPlaces)
            findings.awaitsRestart = after.whatNeedsRestart(comparedTo: fresh)
            findings.objection =
                snapshot.configuration.objection(to: fresh, node: snapshot.me) ?? snapshot.ports.problem(in: fresh)
                ?? snapshot.configuration.objection(toProgramsOf: fresh, isLocal: proposal.isLocal)
                ?? dataPlane.objection(to: after.proxySettings(workers: dataPlane.workers))?.description ?? ""
            if findings.objection.isEmpty, !proposal.isAtOnce {
                let servers = check(after)
                findings.note = servers.note
                if !servers.objection.isEmpty {
                    findings.objection = "\(servers.objection); --at-once takes it all the same"
                }
            }
        }
        return findings
    }
}

extension Configuration {
    /// Why nodes can't go from this one to that one after another; nil: they can.
    fileprivate func objection(to fresh: Configuration, node me: MemberID) -> String? {
        if cluster != fresh.cluster {
            return
                "cluster has to change on all nodes at the same moment: copy the file to all, and restart them together"
        }
        if members.count > 1, let key = fresh.gossip.keys.first, !gossip.keys.contains(key) {
            return "the other nodes don't know the first gossip key yet: add it as the last one first"
        }
        return vipProblem(in: fresh, on: me)
    }

    /// Whoever reads the admin token on its way to another node may change what clients get, but not have nodes run programs.
    fileprivate func objection(toProgramsOf fresh: Configuration, isLocal: Bool) -> String? {
        let known = programs
        guard !isLocal, let other = fresh.programs.first(where: { !known.contains($0) }) else { return nil }
        return
            "it has nodes run \(other.joined(separator: " ").printable), which this one doesn't yet: that can be "
            + "changed only from a node, so run the command there"
    }

    /// With their arguments.
    private var programs: [[String]] {
        vips.compactMap(\.platform).map { [$0] } + [notify?.command, acme.dns?.command].compactMap(\.self)
    }
}
