// Changes: one configuration for all of the cluster. What the threads share that change it, answer other nodes about it, and follow it.
//
//     control thread ── NodeSnapshot, operators' requests, other nodes' questions ──▶ Changes
//                    ◀── answers, and what it is to do: read the file, tell something ──
//
// The control thread never waits here. Each request and each question has a thread of its own; one more follows the log (RevisionFollower).

import Glibc
import Gossip
import NodeBase
import NodeCertificates
import NodeConfiguration
import NodeReport
import Proxy
import Synchronization

/// Why nothing came of a change, and the status of the answer.
struct ChangeProblem: Error, Sendable, Equatable, CustomStringConvertible {
    var status = 409
    var description: String
}

final class Changes: Sendable {
    enum Limit {
        /// Of other nodes at once.
        static let questions = 16
        /// Numbers of questions that are remembered.
        static let numbers = 4_096
        static let callMs = 10_000
        static let examinationMs = 20_000
        static let readingMs = 20_000
        /// A text is tried for so long, and for longer when it is asked for again, before the file counts again.
        static let attemptMs = 20_000
        static let takingMs = 20_000
        /// A dead node is missed by then, and a living one has said which version it is.
        static let missingMs = 3_000
        /// Servers have so long to answer before they are in use.
        static let checkMs = 8_000
    }

    /// What the control thread is to do.
    enum Wish: Sendable {
        /// Read the file again, or run by a text until that is done.
        case read(instead: [UInt8]?)
        /// Ask the `candidates`, and no longer those before them.
        case check
        case tell(String, isBad: Bool)
    }

    struct Answer: Sendable {
        let ticket: AdminTicket
        let response: StatusResponse
    }

    private struct State {
        var snapshot: NodeSnapshot
        var log = RevisionLog()
        var answers: [Answer] = []
        var wishes: [Wish] = []
        var questions = 0
        /// The latest last.
        var numbers: [UInt64] = []
        /// Readings of the file before the last that was wished for began.
        var readBefore: Int?
        var isChecking = false
        var candidates: [ProbeTarget] = []
        /// The last revision when this node was first asked about a text.
        var askedAt: Int?
        var taken = 0
        var problem: String?
        var attemptEndsNs: UInt64?
    }

    /// Readable when there are answers or wishes.
    let descriptor: Int32
    let desk: DocumentDesk
    let dataPlane: DataPlane
    let newcomers = Newcomers()
    let trial = TrialDesk()
    private let wake: Int32
    private let state: Mutex<State>

    /// - Parameter configuration: by which the node starts.
    init(_ desk: DocumentDesk, _ dataPlane: DataPlane, _ configuration: Configuration) throws(SystemError) {
        (self.desk, self.dataPlane) = (desk, dataPlane)
        state = Mutex(State(snapshot: NodeSnapshot(configuration: configuration)))
        descriptor = try System.eventDescriptor()
        wake = try System.eventDescriptor()
    }

    deinit {
        System.close(descriptor)
        System.close(wake)
    }

    // MARK: - Control thread. Nothing here waits.

    /// Follows the log from now on.
    func start(_ snapshot: NodeSnapshot) throws(SystemError) {
        update(snapshot)
        _ = try BackgroundThread(name: "changes") { [self] in
            var follower = RevisionFollower(self)
            follower.run()
        }
    }

    /// Tells how things are: when something changed, and each second.
    func update(_ snapshot: NodeSnapshot) {
        let isNew = state.withLock { state in
            defer { state.snapshot = snapshot }
            let former = state.snapshot
            return (former.document?.revision, former.readings) != (snapshot.document?.revision, snapshot.readings)
                || (former.hasQuorum, former.leads) != (snapshot.hasQuorum, snapshot.leads)
                || former.running != snapshot.running
        }
        if isNew { System.signal(wake) }
    }

    /// A reading begins now that somebody waits for.
    func noteReading(after count: Int) { state.withLock { $0.readBefore = count } }

    func take() -> (answers: [Answer], wishes: [Wish]) {
        System.drain(descriptor)
        return state.withLock { state in
            defer { (state.answers, state.wishes) = ([], []) }
            return (state.answers, state.wishes)
        }
    }

    /// What an operator wants.
    /// - Parameter client: where he is.
    func begin(_ request: ChangeRequest, _ ticket: AdminTicket, from client: String) {
        if [.question, .join].contains(request.verb) { return answer(request, ticket) }
        _ = run("change", ticket) { [self] in carryOut(request, from: client) }
    }

    /// What another node asks, or a machine that joins.
    private func answer(_ request: ChangeRequest, _ ticket: AdminTicket) {
        let hasRoom = state.withLock { state in
            state.questions += 1
            return state.questions <= Limit.questions
        }
        let isBegun =
            hasRoom
            && run("question", ticket) { [self] in
                defer { state.withLock { $0.questions -= 1 } }
                return request.verb == .join ? join(request.body) : answer(request.body)
            }
        if isBegun { return }
        state.withLock { $0.questions -= 1 }
        if !hasRoom { post(Answer(ticket: ticket, response: StatusResponse(503, "too many questions at once"))) }
    }

    private func run(_ name: String, _ ticket: AdminTicket, _ work: @escaping @Sendable () -> StatusResponse) -> Bool {
        do {
            _ = try BackgroundThread(name: name) { [self] in post(Answer(ticket: ticket, response: work())) }
            return true
        } catch {
            post(Answer(ticket: ticket, response: .admin(503, "\(error)")))
            return false
        }
    }

    private func post(_ answer: Answer) {
        state.withLock { $0.answers.append(answer) }
        System.signal(descriptor)
    }

    // MARK: - What all know

    var snapshot: NodeSnapshot { state.withLock { $0.snapshot } }

    /// The last that could be read.
    var log: RevisionLog { state.withLock { $0.log } }

    /// Why this node doesn't run by the last revision; nil: nothing hinders it.
    var problem: String? { state.withLock { $0.problem } }

    /// It runs by a text that isn't its file's.
    var isTrying: Bool { state.withLock { $0.attemptEndsNs != nil } }

    /// Somebody waits for what is known of servers.
    var wantsChecks: Bool { state.withLock { $0.attemptEndsNs != nil || $0.isChecking } }

    /// Servers that are checked although nobody uses them yet.
    var candidates: [ProbeTarget] { state.withLock { $0.candidates } }

    /// In this process's life it was asked whether it could run by a text: it takes part in what follows on this revision.
    var askedAt: Int? { state.withLock { $0.askedAt } }

    func noteQuestion() {
        if askedAt != nil { return }
        let known = snapshot.log?.last?.number ?? 0
        state.withLock { $0.askedAt = $0.askedAt ?? known }
    }

    func note(_ log: RevisionLog) { state.withLock { $0.log = log } }

    func note(taken: Int, problem: String?) { state.withLock { ($0.taken, $0.problem) = (taken, problem) } }

    func tell(_ text: String, isBad: Bool = false) { wish(.tell(text, isBad: isBad)) }

    private func wish(_ wish: Wish) {
        state.withLock { $0.wishes.append(wish) }
        System.signal(descriptor)
    }

    var progress: Progress {
        state.withLock { Progress(taken: $0.taken, running: $0.snapshot.running, problem: $0.problem ?? "") }
    }

    // MARK: - Waiting. Any thread but the control thread.

    /// Has this node read its file again, or run by a text that isn't there.
    /// - Returns: why nothing changed; nil: it runs by that.
    func read(instead text: [UInt8]? = nil) -> String? {
        state.withLock { $0.readBefore = nil }
        wish(.read(instead: text))
        let after = wait(Limit.readingMs) { [self] in
            // A reading that was under way isn't this one.
            state.withLock { state in state.readBefore.flatMap { state.snapshot.readings > $0 ? state.snapshot : nil } }
        }
        guard let after else { return "the file wasn't read in time" }
        return after.refusal
    }

    /// Looks again and again; nil: it didn't come in time.
    func wait<Value>(_ milliseconds: Int, everyMs: UInt32 = 10, _ look: () -> Value?) -> Value? {
        let end = HTTPCall.deadline(afterMs: milliseconds)
        while true {
            if let value = look() { return value }
            if System.bootNanoseconds() >= end { return nil }
            usleep(everyMs * 1_000)
        }
    }

    /// Lets `body` ask servers that aren't in use yet: one examination at a time.
    /// - Returns: nil when others took too long.
    func checking<Value>(_ body: () -> Value) -> Value? {
        let hasTurn: Bool? = wait(Limit.checkMs) { [self] in
            state.withLock { state in
                if state.isChecking { return nil }
                state.isChecking = true
                return true
            }
        }
        guard hasTurn != nil else { return nil }
        wish(.check)
        defer {
            state.withLock { ($0.isChecking, $0.candidates) = (false, []) }
            wish(.check)
        }
        return body()
    }

    /// What this node's own checks say of these, within `checking`; nothing of those that don't answer in time.
    func views(of targets: [ProbeTarget]) -> Prober.Views {
        if targets.isEmpty { return [:] }
        state.withLock { $0.candidates = targets }
        wish(.check)
        let ids = targets.map(\.id)
        let known: Prober.Views? = wait(Limit.checkMs) { [self] in
            guard let checks = snapshot.checks, ids.allSatisfy({ checks[$0].map { $0.verdict != .unknown } ?? false })
            else { return nil }
            return checks
        }
        return known ?? snapshot.checks ?? [:]
    }

    /// Sleeps until something is new.
    /// - Parameter milliseconds: at most; -1: for any time.
    func sleep(_ milliseconds: Int32) {
        var entry = pollfd(fd: wake, events: Int16(POLLIN), revents: 0)
        _ = poll(&entry, 1, milliseconds)
        System.drain(wake)
    }

    /// Asks another node, once more if it has just begun anew.
    func ask(_ id: String, _ question: PeerRequest, timeoutMs: Int = Limit.callMs) throws(NodeProblem) -> [UInt8] {
        for _ in 0..<5 {
            let snapshot = snapshot
            guard let peer = snapshot.peers.first(where: { $0.id == id }) else { break }
            do throws(NodeProblem) {
                return try peer.answer(to: question, in: snapshot, timeoutMs: timeoutMs)
            } catch {
                if !error.isStale { throw error }
                usleep(300_000)
            }
        }
        throw NodeProblem(description: "it keeps starting anew")
    }

    /// A text or files, from here or from another node.
    /// - Parameter node: who has them most likely.
    func content(_ hash: String, _ kind: History.Kind, from node: String) throws -> [UInt8] {
        let (history, living) = (snapshot.file.history, snapshot.living.map(\.id))
        if let own = history.bytes(hash, kind) { return own }
        var problem = "no other node is there"
        for id in living.filter({ $0 == node }) + living.filter({ $0 != node }) {
            let bytes: [UInt8]
            do throws(NodeProblem) { bytes = try ask(id, .content(hash, kind)) } catch {
                problem = "\(id): \(error)"
                continue
            }
            guard History.hash(bytes) == hash else {
                problem = "\(id) doesn't have it"
                continue
            }
            try history.keep(bytes, as: kind)
            return bytes
        }
        throw ChangeProblem(status: 503, description: "the text can't be had: \(problem)")
    }

    /// The files that a revision has.
    func carried(by revision: Revision) throws -> [CarriedFile] {
        try revision.files.flatMap { CarriedFiles(try content($0, .files, from: revision.node)) }?.files ?? []
    }
}

// MARK: - Other nodes' questions

extension Changes {
    private func answer(_ body: [UInt8]) -> StatusResponse {
        let snapshot = snapshot
        guard let bytes = snapshot.vault.open(body, as: "question to \(snapshot.node)") else {
            return StatusResponse(403, "it isn't sealed for this node with its gossip key")
        }
        var reader = ByteReader(bytes)
        let number = reader.fixed64()
        let boot = reader.fixed64()
        guard let question = PeerRequest(reader.block(limit: 64 << 10)), reader.finished else {
            return StatusResponse(400, "triad \(Version.text) doesn't know this question")
        }
        guard boot == snapshot.boot, isNew(number) else {
            return StatusResponse(409, "the question was for another start of this node, or has been asked before")
        }
        guard let sealed = snapshot.vault.seal(answer(to: question), as: "answer to \(number)") else {
            return StatusResponse(503, "the answer can't be sealed")
        }
        return StatusResponse(200, type: "application/octet-stream", body: sealed)
    }

    /// What this node says to a question, whoever has it.
    func answer(to question: PeerRequest) -> [UInt8] {
        switch question {
        case .content(let hash, let kind): snapshot.file.history.bytes(hash, kind) ?? []
        case .examine(let proposal): examine(proposal).bytes
        case .attempt(let text): Array(attempt(text).utf8)
        case .progress: progress.bytes
        case .trial(let question): answer(to: question)
        }
    }

    private func isNew(_ number: UInt64) -> Bool {
        state.withLock { state in
            if state.numbers.contains(number) { return false }
            if state.numbers.count >= Limit.numbers { state.numbers.removeFirst(Limit.numbers / 2) }
            state.numbers.append(number)
            return true
        }
    }
}

// MARK: - A text that is tried

extension Changes {
    /// A fault that comes at once has come by then.
    private static let attemptMsMin = 1_000
    private static let attemptMsMax = 5_000

    /// Runs by a text, until the cluster has it or `endAttempt`.
    /// - Returns: what is worse with it than before; empty: nothing.
    fileprivate func attempt(_ hash: String) -> String {
        guard let text = snapshot.file.history.bytes(hash, .text) else { return "it doesn't have the text" }
        state.withLock { $0.attemptEndsNs = HTTPCall.deadline(afterMs: Limit.attemptMs) }
        System.signal(descriptor)
        let before = wait(Self.attemptMsMax) { [self] in snapshot.checks.map { _ in snapshot } }
        if let refusal = read(instead: text) {
            endAttempt()
            return "can't use it: \(refusal)"
        }
        usleep(UInt32(Self.attemptMsMin) * 1_000)
        let served = before?.backendsUp ?? []
        let worse = wait(Self.attemptMsMax) { [self] () -> [String]? in
            let now = snapshot
            let lost = served.subtracting(now.backendsUp).intersection(now.configuration.backends.map(\.name))
            // Those that aren't checked yet may still come up.
            return lost.isEmpty || lost.isDisjoint(with: now.backendsUndecided) ? lost.sorted() : nil
        }
        guard let worse, !worse.isEmpty else { return "" }
        let why = snapshot.reason(ofBackend: worse[0])
        endAttempt()
        return "found no server of backend \(worse.listed) up any more\(why)"
    }

    /// The text is tried for as long again.
    func prolongAttempt() {
        state.withLock { state in
            if state.attemptEndsNs != nil { state.attemptEndsNs = HTTPCall.deadline(afterMs: Limit.attemptMs) }
        }
    }

    /// The file counts again.
    /// - Parameter isDue: only if it should have been over by now.
    func endAttempt(ifDue isDue: Bool = false) {
        let isOver = state.withLock { state in
            guard let end = state.attemptEndsNs, !isDue || System.bootNanoseconds() >= end else { return false }
            state.attemptEndsNs = nil
            return true
        }
        if isOver { _ = read() }
    }

    /// The cluster has the text: the file says the same.
    func forgetAttempt() { state.withLock { $0.attemptEndsNs = nil } }
}

extension NodeSnapshot {
    private func verdicts(_ backend: Configuration.Backend) -> [CheckVerdict] {
        backend.servers.map { checks?["\(backend.name)/\($0.id)"]?.verdict ?? .unknown }
    }

    /// Backends with a server that answers this node's checks.
    fileprivate var backendsUp: Set<String> {
        Set(configuration.backends.filter { verdicts($0).contains(.up) }.map(\.name))
    }

    fileprivate var backendsUndecided: Set<String> {
        Set(configuration.backends.filter { verdicts($0).contains(.unknown) }.map(\.name))
    }

    fileprivate func reason(ofBackend name: String) -> String {
        let server = checks?.first { $0.key.hasPrefix("\(name)/") && $0.value.verdict == .down }
        return server.map { " (\($0.key): \($0.value.reason))" } ?? ""
    }
}
