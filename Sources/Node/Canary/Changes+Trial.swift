// Changes+Trial: a trial from its beginning to its end, on a thread of the node that was asked for a change, and what each node answers in it.
//
//   borrow ──▶ own requests ──▶ the text ──▶ own requests ──▶ clients ──▶ as good: the cluster decides
//                                 │                │             └──────▶ worse ─┐
//                                 └── it ends, or no server is up ──▶ worse ─────┴──▶ the node goes back to its file
//
// Whoever lends, borrows or runs by a text does so for some seconds, and for longer only when it is asked again. So nothing is left behind,
// whichever node dies.

import Glibc
import Gossip
import NodeBase
import NodeConfiguration
import NodeFence
import Proxy

/// What is tried.
enum TrialSubject: Sendable, Equatable {
    /// A configuration that changes these sections.
    case text(sections: [String])
    /// The program that a node has already.
    case program

    func problem(_ complaint: Complaint, on node: String) -> ChangeProblem {
        switch self {
        case .text(let sections):
            let changed = sections.isEmpty ? "" : "; it changes \(sections.listed(atMost: 5))"
            return ChangeProblem(
                description:
                    "nothing was changed: \(node) tried it first, and \(complaint)\(changed). --at-once leaves this "
                    + "trial out")
        case .program:
            return ChangeProblem(
                description:
                    "\(node) has started anew, and \(complaint). The other nodes go on as they are: install the former "
                    + "program on \(node) and `triad restart \(node)`, or leave the trial out with --at-once")
        }
    }

    func end(of node: String, _ problem: NodeProblem) -> ChangeProblem {
        let what =
            switch self {
            case .text: "nothing was changed: \(node) tried it first"
            case .program: "the other nodes go on as they are: \(node) started anew"
            }
        return ChangeProblem(description: "\(what), and was gone then (\(problem)); its journal says why")
    }
}

/// How a trial went that found nothing worse.
enum TrialOutcome: Sendable, Equatable {
    case withClients(node: String, requests: Int)
    /// By the node's own requests.
    case alone(node: String, why: String)
    /// The node ran by it for a moment, and its checks passed.
    case checked(why: String)

    var text: String {
        switch self {
        case .withClients(let node, let requests):
            "tried first on \(node), where \(requests) requests of one in \(LoanTable.clients) clients fared no worse"
        case .alone(let node, let why): "tried first on \(node) by its own requests alone: \(why)"
        case .checked(let why): "only checked, not tried: \(why)"
        }
    }
}

extension Changes {
    private static let lookUs: UInt32 = 500_000
    private static let askMs = 30_000
    private static let ownerMs = 3_000

    /// Has one node run by a text, with clients if that can be.
    /// - Throws: what is worse, and for whom.
    func tryFirst(
        _ proposal: Proposal, _ subject: TrialSubject, _ snapshot: NodeSnapshot
    ) throws(ChangeProblem) -> TrialOutcome {
        // Files are in place only when the cluster has agreed.
        if proposal.files != nil { return .checked(why: "files travel with it") }
        let prospects = prospects(snapshot)
        guard let owner = trial.facts.owner, let node = borrower(prospects, snapshot) else {
            // Better for a moment than not at all.
            if let spare = snapshot.living.first(where: \.isSpare)?.id { try attempt(proposal.text, on: spare, subject) }
            return .checked(why: prospects.hindrance.isEmpty ? "no other node is there" : prospects.hindrance)
        }
        do {
            let outcome = try run(proposal.text, on: node, lentBy: owner, prospects, subject)
            end(node, owner, keepsText: true)
            return outcome
        } catch {
            end(node, owner, keepsText: false)
            throw error
        }
    }

    private func prospects(_ snapshot: NodeSnapshot) -> Prospects {
        if snapshot.configuration.vips.isEmpty { return Prospects(hindrance: "the cluster has no VIP") }
        // It may be on its way.
        guard let owner = wait(Self.ownerMs, { trial.facts.owner }) else {
            return Prospects(hindrance: "no node has the VIP now")
        }
        do throws(NodeProblem) {
            var reader = try consult(owner, .prospects)
            let prospects = Prospects(from: &reader)
            return reader.failed ? Prospects(hindrance: "\(owner) can't be understood") : prospects
        } catch { return Prospects(hindrance: "\(owner) says: \(error)") }
    }

    /// Another one than this, so that there is an answer whatever happens to it.
    private func borrower(_ prospects: Prospects, _ snapshot: NodeSnapshot) -> String? {
        let spare = Set(snapshot.living.filter(\.isSpare).map(\.id) + [snapshot.node])
        let able = prospects.borrowers.filter(spare.contains)
        return able.first { $0 != snapshot.node } ?? able.first
    }

    private func run(
        _ text: String, on node: String, lentBy owner: String, _ prospects: Prospects, _ subject: TrialSubject
    ) throws(ChangeProblem) -> TrialOutcome {
        do throws(NodeProblem) { _ = try consult(node, .borrow) } catch {
            try attempt(text, on: node, subject)
            return .checked(why: "\(node) can't take clients: \(error)")
        }
        let errands = prospects.errands
        let before = try receptions(of: errands, on: node, subject)
        try attempt(text, on: node, subject)
        let after = try receptions(of: errands, on: node, after: before, subject)
        if let complaint = Errands.complaint(errands, before, after) { throw subject.problem(complaint, on: node) }
        if Errands.areFailing(errands, before) {
            return .alone(node: node, why: "most requests fail without it, so that nobody waited for clients")
        }
        if !prospects.hindrance.isEmpty { return .alone(node: node, why: prospects.hindrance) }
        return try serveClients(on: node, lentBy: owner, subject)
    }

    /// The same for a node that has another program already; what the VIPs' owner answers is what there was.
    func tryProgram(on node: String) throws(ChangeProblem) -> TrialOutcome {
        let prospects = prospects(snapshot)
        guard let owner = trial.facts.owner, owner != node, prospects.borrowers.contains(node) else {
            return .checked(why: prospects.hindrance.isEmpty ? "\(node) can't take clients" : prospects.hindrance)
        }
        defer { end(node, owner, keepsText: false) }
        do throws(NodeProblem) { _ = try consult(node, .borrow) } catch {
            return .checked(why: "\(node) can't take clients: \(error)")
        }
        let errands = prospects.errands
        let before = try receptions(of: errands, on: owner, .program)
        let after = try receptions(of: errands, on: node, after: before, .program)
        if let complaint = Errands.complaint(errands, before, after) {
            throw TrialSubject.program.problem(complaint, on: node)
        }
        if !prospects.hindrance.isEmpty { return .alone(node: node, why: prospects.hindrance) }
        return try serveClients(on: node, lentBy: owner, .program)
    }

    /// New connections of some clients go to the node, until it is clear how they fare.
    private func serveClients(
        on node: String, lentBy owner: String, _ subject: TrialSubject
    ) throws(ChangeProblem) -> TrialOutcome {
        let seed = UInt32.random(in: 0...UInt32.max)
        let beginNs = System.bootNanoseconds()
        var start: (usual: Experiences, tried: Experiences)?
        while true {
            let usual: Experiences
            do throws(NodeProblem) { usual = try experiences(owner, .lend(to: node, seed: seed)) } catch {
                if start == nil { return .alone(node: node, why: "\(owner) can't lend it clients: \(error)") }
                throw subject.problem(
                    Complaint(description: "then \(owner) lent it no more clients (\(error)): try again"), on: node)
            }
            let tried: Experiences
            do throws(NodeProblem) { tried = try experiences(node, .borrow) } catch {
                throw subject.end(of: node, error)
            }
            let begun = start ?? (usual, tried)
            start = begun
            let found = tried.since(begun.tried)
            let milliseconds = Int(clamping: (System.bootNanoseconds() -| beginNs) / 1_000_000)
            switch Judge.verdict(usual.since(begun.usual), found, afterMs: milliseconds) {
            case .goOn: usleep(Self.lookUs)
            case .asGood: return .withClients(node: node, requests: found.requests)
            case .worse(let complaint): throw subject.problem(complaint, on: node)
            }
        }
    }

    private func end(_ node: String, _ owner: String, keepsText: Bool) {
        // Whoever doesn't hear it ends by itself.
        for node in [owner, node] { _ = try? consult(node, .end(keepsText: keepsText)) }
    }

    // MARK: - Asking

    private func attempt(_ text: String, on node: String, _ subject: TrialSubject) throws(ChangeProblem) {
        let found: [UInt8]
        do throws(NodeProblem) {
            found = try answer(of: node, to: .attempt(text: text), timeoutMs: Limit.attemptMs)
        } catch {
            throw subject.end(of: node, error)
        }
        if found.isEmpty { return }
        throw subject.problem(Complaint(description: String(decoding: found, as: UTF8.self)), on: node)
    }

    private func receptions(
        of errands: [Errand], on node: String, after before: [Reception] = [], _ subject: TrialSubject
    ) throws(ChangeProblem) -> [Reception] {
        do throws(NodeProblem) {
            var reader = try consult(node, .run(errands, after: before))
            let receptions = reader.receptions()
            guard !reader.failed else { throw NodeProblem(description: "its answer can't be understood") }
            return receptions
        } catch { throw subject.end(of: node, error) }
    }

    private func experiences(_ node: String, _ question: TrialQuestion) throws(NodeProblem) -> Experiences {
        var reader = try consult(node, question)
        let experiences = Experiences(from: &reader)
        guard !reader.failed else { throw NodeProblem(description: "its answer can't be understood") }
        return experiences
    }

    /// - Throws: why the node can't do it.
    func consult(_ node: String, _ question: TrialQuestion) throws(NodeProblem) -> ByteReader {
        var reader = ByteReader(try answer(of: node, to: .trial(question), timeoutMs: Self.askMs))
        let problem = reader.string(limit: 4_096)
        if reader.failed { throw NodeProblem(description: "its answer can't be understood") }
        if !problem.isEmpty { throw NodeProblem(description: problem) }
        return reader
    }

    /// This node answers itself.
    private func answer(of node: String, to question: PeerRequest, timeoutMs: Int) throws(NodeProblem) -> [UInt8] {
        node == snapshot.node ? answer(to: question) : try ask(node, question, timeoutMs: timeoutMs)
    }
}

// MARK: - Answers

extension Changes {
    /// Between the question and the fence's word.
    private static let borrowingMs = 3_000

    func answer(to question: TrialQuestion) -> [UInt8] {
        var writer = ByteWriter()
        do throws(NodeProblem) {
            switch question {
            case .prospects:
                writer.string("")
                prospectsHere.write(to: &writer)
            case .borrow:
                try borrow()
                writer.string("")
                experiences.write(to: &writer)
            case .run(let errands, let before):
                if trial.facts.owner != snapshot.node { try borrow() }
                writer.string("")
                writer.receptions(ErrandRunner(snapshot.configuration).run(errands, after: before))
            case .lend(let node, let seed):
                try lend(to: node, seed)
                writer.string("")
                experiences.write(to: &writer)
            case .end(let keepsText):
                trial.finish()
                if !keepsText { endAttempt() }
                writer.string("")
            case .program:
                if let problem = trial.facts.addressProblem { throw NodeProblem(description: problem) }
                let version = try ProgramFile.version()
                writer.string("")
                writer.string(version)
            case .restart:
                trial.restart()
                writer.string("")
            case .standing:
                writer.string("")
                writer.string(trial.facts.unready ?? "")
                writer.string(Version.text)
                writer.varint(trial.facts.index)
            }
        } catch {
            writer = ByteWriter()
            writer.string(error.description)
        }
        return writer.bytes
    }

    /// Of clients at this node.
    private var experiences: Experiences {
        Experiences(dataPlane.figures, snapshot.configuration, workers: dataPlane.workers)
    }

    private var prospectsHere: Prospects {
        let facts = trial.facts
        guard !facts.borrowers.isEmpty else { return Prospects(hindrance: facts.problem) }
        let usual = dataPlane.usualWork()
        var prospects = Prospects(borrowers: facts.borrowers, errands: snapshot.configuration.errands(usual.requests))
        let expected = facts.requestsPerMinute * Judge.Limit.endMs / 60_000 / LoanTable.clients
        if expected < Judge.Limit.requestsMin {
            prospects.hindrance =
                "one in \(LoanTable.clients) clients would send \(expected) requests in a minute, which says too little"
        } else if usual.busiestClient > Self.busiestMax {
            prospects.hindrance =
                "\(StatusText.share(usual.busiestClient)) of the requests come from one address, such as a proxy's, which can't be divided"
        }
        return prospects
    }

    /// One address that has a larger part of all requests would be much more than one client in twenty.
    private static let busiestMax = 0.1

    private func borrow() throws(NodeProblem) {
        trial.borrow()
        prolongAttempt()
        let borrowing = wait(Self.borrowingMs) { [self] () -> TrialDesk.Borrowing? in
            let borrowing = trial.facts.borrowing
            return borrowing == .no || borrowing == .begun ? nil : borrowing
        }
        switch borrowing {
        case .yes: return
        case .refused(let reason): throw NodeProblem(description: reason)
        default: throw NodeProblem(description: "the VIPs didn't come to its interface in time")
        }
    }

    private func lend(to node: String, _ seed: UInt32) throws(NodeProblem) {
        if let loan = trial.loan {
            guard loan.isLending else { throw NodeProblem(description: "\(node) or the VIP is gone") }
            return loan.renew()
        }
        let (snapshot, facts) = (snapshot, trial.facts)
        guard facts.borrowers.contains(node), let place = snapshot.configuration.index(of: node),
            let address = SocketAddress(address: snapshot.configuration.nodes[place].address, port: 0)
        else { throw NodeProblem(description: facts.problem) }
        let vips = zip(snapshot.configuration.vips, snapshot.configuration.fenceAddresses(on: snapshot.me)).compactMap {
            vip, fenced in
            SocketAddress(address: vip.host, port: 0).map { LoanTable.VIP(address: $0, interface: fenced.interface) }
        }
        let table = LoanTable(
            gate: GateTable.name(cluster: snapshot.configuration.cluster, node: snapshot.node), vips: vips, borrower: address,
            seed: seed)
        do {
            let drainMs = snapshot.configuration.timeouts.drain.wholeMilliseconds + 2_000
            trial.begin(try Loan(table, to: MemberID(place), drainMs: drainMs))
        } catch {
            throw error as? NodeProblem ?? NodeProblem(description: "\(error)")
        }
    }
}
