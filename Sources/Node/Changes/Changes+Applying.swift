// Changes+Applying: what operators ask for: `triad apply`, `rollback`, `confirm` and `show`. Each runs on a thread of its own, on the node
// that was asked.
//
//   every living node keeps the text, and looks whether it could run by it      one refusal ends it here
//   one that neither leads nor only votes runs by it, for some clients (Trial)   likewise (ChangeOrder.isAtOnce leaves it out)
//   the log gets a revision, if it is as it was at the beginning                 of two who apply at once, one ends here
//   all nodes follow the log (RevisionFollower)
//
// Until the third step nothing has changed, whichever node dies; after it nothing else is needed.

import Gossip
import NodeBase
import NodeCertificates
import NodeConfiguration
import NodeReport
import Proxy
import Synchronization

extension Changes {
    func carryOut(_ request: ChangeRequest, from client: String) -> StatusResponse {
        do {
            let text =
                switch request.verb {
                case .apply: try apply(ChangeOrder(request.body, isRollback: false, client: client))
                case .rollback: try apply(ChangeOrder(request.body, isRollback: true, client: client))
                case .confirm: try confirm()
                case .show: try show(request.body)
                case .restart: try restart(request.body)
                case .invite: try invite(from: client)
                case .question, .join: ""
                }
            return .admin(200, text)
        } catch {
            let problem =
                error as? ChangeProblem
                ?? ChangeProblem(status: 503, description: "nothing was changed, because of \(snapshot.node): \(error)")
            return .admin(problem.status, problem.description)
        }
    }

    /// The text of a revision, or the one that this node runs by.
    private func show(_ body: [UInt8]) throws -> String {
        let json = JSONValue(JSON5.parse(body).value)
        let number = json["revision"].isMissing ? nil : Int(clamping: json["revision"].count)
        let text = try number.map { try content(revision($0).text, .text, from: "") }
        return try SavedText.decode(text ?? snapshot.configuration.source.text)
    }

    private func revision(_ number: Int) throws(ChangeProblem) -> Revision {
        if let found = log[number] { return found }
        let known =
            log.revisions.first.map { "there are \($0.number) to \(log.last?.number ?? 0)" } ?? "there is none yet"
        throw ChangeProblem(status: 404, description: "there is no revision \(number); \(known)")
    }

    /// The present one stays.
    private func confirm() throws -> String {
        let snapshot = snapshot
        var log = try agreedLog(snapshot)
        guard let last = log.last, last.awaitsConfirmation else {
            throw ChangeProblem(
                description: "no revision waits to be confirmed; `triad history` shows what became of it")
        }
        log.confirm()
        try publish(log, snapshot)
        return "revision \(last.number) stays"
    }

    /// Nobody has confirmed the last one.
    func takeBack(_ revision: Revision, _ log: RevisionLog, _ snapshot: NodeSnapshot) throws {
        guard let former = log.previous else { return }
        var fresh = former
        (fresh.number, fresh.atMs, fresh.node) = (revision.number + 1, System.wallMilliseconds(), snapshot.node)
        (fresh.from, fresh.note) = ("triad", "nobody confirmed revision \(revision.number)")
        (fresh.sections, fresh.confirmSeconds, fresh.origin) = (revision.sections, 0, former.textNumber)
        // Files that nobody replaced stay as they are.
        if revision.files == nil { fresh.files = nil }
        var next = log
        next.add(fresh)
        try publish(next, snapshot)
    }

    // MARK: - One text for all

    func apply(_ order: ChangeOrder) throws -> String {
        let snapshot = snapshot
        if order.files != nil, !order.isLocal, !snapshot.configuration.status.usesTLS {
            throw ChangeProblem(
                description: "nothing was changed: files are taken only from a node, or over `status: { tls: true }`")
        }
        let log = try agreedLog(snapshot)
        let history = snapshot.file.history
        let order = order.isRollback ? try completed(order, log) : order
        let proposal = Proposal(
            text: try history.keep(order.text, as: .text),
            files: try order.files.map { try history.keep($0.bytes, as: .files) },
            asker: snapshot.node, name: order.name, known: [log.last?.text ?? snapshot.running], isAtOnce: order.isAtOnce,
            isLocal: order.isLocal)
        let findings = try examineEverywhere(proposal, snapshot)
        let former = try formerText(findings, order, log, snapshot)
        if let last = log.last, (last.text, last.files) == (proposal.text, proposal.files), order.confirmSeconds == 0,
            findings.allSatisfy({ $0.findings.ownText.isEmpty && $0.findings.running == last.text })
        {
            return "all nodes run by this already: it is revision \(last.number)"
        }
        try awaitVersions()
        let sections = Array(
            TextDifference.sections(from: former, to: order.text).prefix(Revision.Limit.sections)
                .map { String($0.printable.cut(toBytes: Limits.nameBytesMax)) })
        let trial = order.isAtOnce ? nil : try tryFirst(proposal, .text(sections: sections), snapshot)

        var next = log
        var number = max(log.last?.number ?? 0, findings.map(\.findings.taken).max() ?? 0) + 1
        let formerHash = try history.keep(former, as: .text)
        if log.last == nil, formerHash != proposal.text || order.files != nil {
            next.add(
                Revision(
                    number: number, text: formerHash, atMs: System.wallMilliseconds(), node: snapshot.node,
                    note: "what the nodes had before"))
            number += 1
        }
        var revision = Revision(number: number, text: proposal.text, files: proposal.files)
        (revision.atMs, revision.node, revision.from) = (System.wallMilliseconds(), snapshot.node, order.from)
        revision.note = order.note
        revision.sections = sections
        revision.confirmSeconds = next.last == nil ? 0 : order.confirmSeconds
        revision.origin = order.revision.flatMap { log[$0]?.textNumber } ?? 0
        next.add(revision, replacing: try order.files.map { try keepReplaced(by: $0, after: log.last, snapshot) })
        try publish(next, snapshot)
        return try awaitAll(revision, findings) + (trial.map { "; \($0.text)" } ?? "")
    }

    /// Keeps the files that these are to replace, as they stand here, and those that came before.
    private func keepReplaced(
        by files: CarriedFiles, after last: Revision?, _ snapshot: NodeSnapshot
    ) throws -> String {
        let known = try last.map { try carried(by: $0) } ?? []
        let present = try CarriedFiles(known + files.files).present(in: snapshot.file.folder)
        return try snapshot.file.history.keep(present.bytes, as: .files)
    }

    /// With text and files of the revision that it goes back to.
    private func completed(_ order: ChangeOrder, _ log: RevisionLog) throws -> ChangeOrder {
        guard let number = order.revision ?? log.former?.number else {
            throw ChangeProblem(
                status: 404,
                description:
                    "nothing was changed: there is no earlier revision to go back to; `triad rollback N` takes any that "
                    + "`triad history` shows")
        }
        let former = try revision(number)
        var order = order
        order.revision = number
        order.text = try content(former.text, .text, from: former.node)
        let later = log.revisions.filter { $0.number >= number }
        // What a revision with files replaced, the one before it has.
        let files = try zip(later, later.dropFirst()).filter { $1.files != nil }.flatMap { try carried(by: $0.0) }
        order.files = files.isEmpty ? nil : CarriedFiles(files)
        order.name = "revision \(number)"
        if order.note.isEmpty { order.note = "back to revision \(number)" }
        return order
    }

    private func agreedLog(_ snapshot: NodeSnapshot) throws(ChangeProblem) -> RevisionLog {
        guard snapshot.hasQuorum else {
            throw ChangeProblem(
                status: 503,
                description:
                    "nothing was changed: this node isn't in touch with a majority. Put the file in place on each node, and "
                    + "`triad reload` there; `triad show N` prints an earlier one")
        }
        guard let log = snapshot.log else {
            throw ChangeProblem(
                status: 503,
                description:
                    "nothing was changed: a later version of triad wrote the list of revisions: upgrade this node, or ask "
                    + "another one")
        }
        return log
    }

    private typealias NodeFindings = (node: String, findings: Examination)

    /// - Throws: why a node can't run by it.
    private func examineEverywhere(_ proposal: Proposal, _ snapshot: NodeSnapshot) throws(ChangeProblem) -> [NodeFindings]
    {
        let nodes = (snapshot.living.map(\.id) + [snapshot.node]).sorted()
        let answers = Answers.all(nodes) { [self] node -> Examination? in
            if node == snapshot.node { return examine(proposal) }
            var findings = Examination()
            do throws(NodeProblem) {
                let bytes = try ask(node, .examine(proposal), timeoutMs: Limit.examinationMs)
                if let heard = Examination(bytes) { return heard }
                findings.objection = "its version of triad answers otherwise: upgrade it first"
            } catch {
                // One that has just died takes it when it is back.
                if error.isSilent, hasGone(node) { return nil }
                findings.objection = error.description
            }
            return findings
        }
        let findings = answers.compactMap { node, answer in answer.map { (node: node, findings: $0) } }
        let refusals = Dictionary(
            grouping: findings.filter { !$0.findings.objection.isEmpty }, by: \.findings.objection)
        if refusals.isEmpty { return findings }
        let reasons = refusals.map { "because of \($1.map(\.node).listed): \($0)" }.sorted()
        throw ChangeProblem(description: "nothing was changed, \(reasons.joined(separator: "\nand "))")
    }

    /// Waits for as long as it takes to miss a node.
    private func hasGone(_ node: String) -> Bool {
        wait(Limit.missingMs) { [self] in snapshot.living.contains { $0.id == node } ? nil : true } ?? false
    }

    /// The first revision needs a word of every node: an earlier version couldn't read it, and would lose track.
    private func awaitVersions() throws(ChangeProblem) {
        let isReady = wait(Limit.missingMs) { [self] in snapshot.unready.isEmpty ? true : nil }
        if isReady != nil { return }
        throw ChangeProblem(
            status: 503,
            description:
                "nothing was changed: nobody has heard yet which version of triad runs on \(snapshot.unready.listed), and the first "
                + "revision needs a new one everywhere. Start triad there, or edit the file on each node and `triad reload` there"
        )
    }

    /// What the nodes ran by so far.
    /// - Throws: which edits by hand would be lost.
    private func formerText(
        _ findings: [NodeFindings], _ order: ChangeOrder, _ log: RevisionLog, _ snapshot: NodeSnapshot
    ) throws -> [UInt8] {
        let edited = findings.filter { !$0.findings.ownText.isEmpty }
        let texts = Set(edited.map(\.findings.ownText))
        // The first time somebody may have tried the new text on this node already.
        if log.last == nil, snapshot.configuration.source.text == order.text, texts.count == 1, let text = texts.first {
            return text
        }
        let former = try log.last.map { try content($0.text, .text, from: $0.node) } ?? snapshot.configuration.source.text
        let edits = edited.compactMap { node, findings -> String? in
            let lost = TextDifference.lost(from: former, edited: findings.ownText, to: order.text)
            return lost.isEmpty ? nil : "\(node) (\(lost.joined(separator: ", ")))"
        }
        if edits.isEmpty || order.overwrites { return former }
        throw ChangeProblem(
            description:
                "nothing was changed: files that were edited by hand would be lost: \(edits.listed). Put these edits "
                + "into the new file, or leave them out with --overwrite")
    }

    // MARK: - The log

    /// - Parameter snapshot: when the log was read.
    private func publish(_ log: RevisionLog, _ snapshot: NodeSnapshot) throws(ChangeProblem) {
        let keys = snapshot.configuration.gossip.keys
        guard let bytes = keys.isEmpty ? log.bytes : Vault(gossipKeys: keys).seal(log.bytes, as: RevisionLog.document)
        else {
            throw ChangeProblem(status: 503, description: "nothing was changed: it can't be sealed without OpenSSL")
        }
        do throws(DocumentProblem) {
            _ = try desk.change(RevisionLog.document, to: bytes, replacing: snapshot.document?.revision ?? 0)
        } catch {
            // What nobody has acknowledged may have happened, and what another one began may be there in a moment.
            let now = wait(Limit.callMs / 4) { [self] () -> RevisionLog? in
                let now = self.snapshot
                return now.document?.revision == snapshot.document?.revision ? nil : now.log
            }
            if let last = log.last, now?[last.number] == last { return }
            guard let other = now?.last else {
                throw ChangeProblem(status: 503, description: "nothing was changed: \(error)")
            }
            throw ChangeProblem(
                description:
                    "nothing was changed: meanwhile there is \(other.story). See `triad diff`, and apply yours again")
        }
    }

    /// What has become of a revision on a node.
    private enum Arrival: Sendable, Equatable {
        case isInUse, isAway
        case isLate(String)
    }

    private func arrival(of revision: Revision, on node: String) -> Arrival {
        let snapshot = snapshot
        let isAway = node != snapshot.node && !snapshot.living.contains { $0.id == node }
        if isAway { return .isAway }
        let answer = node == snapshot.node ? progress : (try? ask(node, .progress)).flatMap { Progress($0) }
        guard let answer, answer.taken >= revision.number else { return .isLate("") }
        return answer.taken > revision.number || answer.running == revision.text ? .isInUse : .isLate(answer.problem)
    }

    /// Waits until all living nodes run by it.
    private func awaitAll(_ revision: Revision, _ findings: [NodeFindings]) throws(ChangeProblem) -> String {
        let arrivals = Answers.all(findings.map(\.node)) { [self] node -> Arrival in
            wait(Limit.takingMs, everyMs: 50) { [self] () -> Arrival? in
                let arrival = arrival(of: revision, on: node)
                return arrival == .isLate("") ? nil : arrival
            } ?? .isLate("no answer yet")
        }
        let late = arrivals.compactMap { node, arrival in
            if case .isLate(let why) = arrival { "\(node): \(why)" } else { nil }
        }
        if !late.isEmpty {
            throw ChangeProblem(
                description: "revision \(revision.number) is agreed on, and not in use everywhere: "
                    + "\(late.joined(separator: "; ")). `triad rollback` goes back")
        }
        let users = arrivals.filter { $0.answer == .isInUse }.map(\.node)
        var text = "revision \(revision.number) is in use on \(users.listed)"
        text += revision.sections.isEmpty ? "" : ": \(revision.sections.joined(separator: ", "))"
        let waiting = findings.flatMap(\.findings.awaitsRestart)
        if !waiting.isEmpty { text += "; only after a restart: \(Set(waiting).sorted().joined(separator: ", "))" }
        for note in Set(findings.map(\.findings.note)).sorted() where !note.isEmpty { text += "; \(note)" }
        let away = snapshot.peers.map(\.id).filter { !users.contains($0) }
        if !away.isEmpty { text += "; \(away.listed) will have it when back" }
        guard revision.awaitsConfirmation else { return text }
        let span = Quantity.text(.seconds(revision.confirmSeconds))
        return "\(text); it is taken back unless `triad confirm` follows within \(span)"
    }
}

/// What several nodes answer, asked at the same time.
private final class Answers<Value: Sendable>: Sendable {
    private let values = Mutex<[String: Value]>([:])

    /// Waits for all.
    static func all(
        _ nodes: [String], _ ask: @escaping @Sendable (String) -> Value
    ) -> [(node: String, answer: Value)] {
        let answers = Answers()
        let threads = nodes.map { node in
            try? BackgroundThread(name: "asks") {
                let value = ask(node)
                answers.values.withLock { $0[node] = value }
            }
        }
        for thread in threads { thread?.join() }
        let known = answers.values.withLock { $0 }
        return nodes.map { ($0, known[$0] ?? ask($0)) }
    }
}
