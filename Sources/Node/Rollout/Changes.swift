// Changes: the mailbox between the control thread and the threads that do the blocking work of configuration changes.
//
//     control thread ── NodeSnapshot, jobs, replies ──▶ Changes ── jobs: disk, requests to other nodes, writes of the log
//     (ChangeMachine)  ◀── messages ──────────────────          └─ the follower (RevisionFollower)
//
// The control thread makes all decisions (Runtime+Changes) and never waits here. A job has a thread of its own and does
// one thing.

import Glibc
import Gossip
package import NodeAdminAPI
package import NodeCertificates
package import NodeConfiguration
package import NodeScout
package import NodeSupport
package import Proxy

package final class Changes: Sendable {
    enum Limit {
        /// For a file that a proposed configuration names to open.
        static let openMs = 5_000
        /// For the control thread to reply or to reload the file.
        static let replyMs = 20_000
        /// For the snapshot to show what another node has done.
        static let heartbeatMs = 2_500
        /// For new servers to respond to their first check.
        static let checkMs = 8_000
        /// For an operator's request. Every procedure ends sooner by its own timeouts.
        static let procedureMs = 7_200_000
    }

    /// The kinds of threads, by their names. Each has its own limit, so that one kind can't use up the threads of
    /// another.
    package enum Work: String {
        /// A request of another node.
        case peer
        /// A request of a joining machine.
        case join
        /// Opens files that may be on a file system that hangs.
        case open
        case admin, job

        var countMax: Int { self == .job ? 128 : 16 }
    }

    /// For the control thread.
    package enum Message: Sendable {
        case respond(AdminTicket, StatusResponse)
        /// Wants `reply(to:outcome:)`.
        case start(UInt64, OperatorRequest, ticket: AdminTicket?)
        case event(UInt64, ProcedureEvent)
        /// Wants `reply(to:response:)`.
        case peerRequest(UInt64, PeerRequest)
        case reload
        /// `candidates`, `candidateChecks` or `candidateNames` has changed.
        case check
        case log(String, isError: Bool)
    }

    private struct State {
        var snapshot: NodeSnapshot
        var messages: [Message] = []
        var outcomes: [UInt64: ChangeOutcome] = [:]
        var responses: [UInt64: Result<PeerResponse, NodeProblem>] = [:]
        /// An event descriptor for each thread in `wait`.
        var waiters: Set<Int32> = []
        var running: [Work: Int] = [:]
        /// The file that each thread of `hungFile` is opening.
        var opening: [UInt64: String] = [:]
        /// `NodeSnapshot.readings` when the follower's last reload began.
        var readBefore: Int?
        var isChecking = false
        var candidates: [ProbeTarget] = []
        var machineChecks = MachineChecks()
        var names: Set<HostName> = []
        var askedAt: Int?
        var follower = FollowerState()
    }

    /// The state that `RevisionFollower` reports.
    package struct FollowerState {
        /// The last revision that this node took.
        var taken = 0
        /// Why this node doesn't use the last revision.
        package var problem: String?
        /// The unconfirmed revision that this node has undone alone.
        package var undoneAlone: Int?
        /// The revision that this node took and then replaced with a different file; 0 if there is none.
        package var driftedFrom = 0
    }

    /// Readable when there are messages.
    package var descriptor: Int32 { state.descriptor }
    package let desk: DocumentWriteQueue
    package let dataPlane: DataPlane
    private let state: SignaledState<State>

    /// - Parameter configuration: the one that the node starts with.
    package init(_ desk: DocumentWriteQueue, _ dataPlane: DataPlane, _ configuration: Configuration) throws(SystemError)
    {
        (self.desk, self.dataPlane) = (desk, dataPlane)
        state = try SignaledState(State(snapshot: NodeSnapshot(configuration: configuration)))
    }

    /// Changes the state, and wakes the threads that wait for it.
    private func change(_ body: (inout State) -> Void) {
        state.withLock { state in
            body(&state)
            for waiter in state.waiters { System.signal(waiter) }
        }
    }

    // MARK: - Control thread. Nothing here waits.

    /// Called when something has changed, and once a second.
    package func update(_ snapshot: NodeSnapshot) { change { $0.snapshot = snapshot } }

    /// The reload that the follower has asked for begins now.
    package func noteReading(after count: Int) { change { $0.readBefore = count } }

    package func takeMessages() -> [Message] {
        state.take { state in
            defer { state.messages = [] }
            return state.messages
        }
    }

    package func reply(to id: UInt64, outcome: ChangeOutcome) { change { $0.outcomes[id] = outcome } }

    package func reply(to id: UInt64, response: Result<PeerResponse, NodeProblem>) {
        change { $0.responses[id] = response }
    }

    /// Runs `work` on a thread of its own.
    /// - Throws: if too many of its kind are running, or the system has no room for a thread.
    func spawn(_ kind: Work, _ work: @escaping @Sendable () -> Void) throws {
        let end: @Sendable () -> Void = { [self] in state.withLock { $0.running[kind, default: 0] -= 1 } }
        let count = state.withLock { state in
            state.running[kind, default: 0] += 1
            return state.running[kind, default: 0]
        }
        do {
            if count > kind.countMax { throw ChangeProblem(status: 503, description: "too many requests at once") }
            _ = try BackgroundThread(name: kind.rawValue) {
                work()
                end()
            }
        } catch {
            end()
            throw error
        }
    }

    /// Responds to a request to the status port from a thread of its own.
    package func respond(to ticket: AdminTicket, as kind: Work, with work: @escaping @Sendable () -> StatusResponse) {
        do { try spawn(kind) { [self] in post(.respond(ticket, work())) } } catch {
            post(.respond(ticket, .admin(503, "\(error)")))
        }
    }

    // MARK: - Any thread

    package var snapshot: NodeSnapshot { state.withLock { $0.snapshot } }

    package var follower: FollowerState {
        get { state.withLock { $0.follower } }
        set { state.withLock { $0.follower = newValue } }
    }

    var progress: Progress {
        state.withLock {
            Progress(taken: $0.follower.taken, running: $0.snapshot.running, problem: $0.follower.problem ?? "")
        }
    }

    /// An examination is waiting for the results of checks.
    package var wantsChecks: Bool { state.withLock { $0.isChecking } }

    /// Servers that are checked although no frontend uses them yet.
    package var candidates: [ProbeTarget] { state.withLock { $0.candidates } }

    /// Leadership checks that run although the configuration doesn't have them yet.
    package var candidateChecks: MachineChecks { state.withLock { $0.machineChecks } }

    /// Host names that are resolved although no server uses them yet.
    package var candidateNames: Set<HostName> { state.withLock { $0.names } }

    /// The last revision when this process first examined a configuration. It takes all later revisions.
    var askedAt: Int? { state.withLock { $0.askedAt } }

    func noteExamination() { state.withLock { $0.askedAt = $0.askedAt ?? $0.snapshot.log?.last?.number ?? 0 } }

    package func tell(_ text: String, isError: Bool = false) { post(.log(text, isError: isError)) }

    func post(_ message: Message) { state.post { $0.messages.append(message) } }

    // MARK: - Waiting. Any thread but the control thread.

    /// Calls `look` whenever the state has changed, until it returns a value; nil after the timeout.
    package func wait<Value>(_ milliseconds: Int, _ look: () -> Value?) -> Value? {
        let end = System.deadline(afterMs: milliseconds)
        // Without a descriptor, poll only sleeps.
        let wake = try? System.eventDescriptor()
        if let wake { state.withLock { _ = $0.waiters.insert(wake) } }
        defer {
            if let wake {
                state.withLock { _ = $0.waiters.remove(wake) }
                System.close(wake)
            }
        }
        while true {
            if let value = look() { return value }
            let left = end -| System.bootNanoseconds()
            if left == 0 { return nil }
            var entry = pollfd(fd: wake ?? -1, events: Int16(POLLIN), revents: 0)
            _ = poll(&entry, 1, wake == nil ? 100 : Int32(clamping: left / 1_000_000 +| 1))
            if let wake { System.drain(wake) }
        }
    }

    /// Has `ChangeMachine` carry out a request, and waits for the outcome.
    /// - Parameter ticket: the request is cancelled when this client of the status port disconnects.
    func perform(_ request: OperatorRequest, cancelledBy ticket: AdminTicket? = nil) -> ChangeOutcome {
        let id = UInt64.random(in: 1...UInt64.max)
        post(.start(id, request, ticket: ticket))
        return wait(Limit.procedureMs) { state.withLock { $0.outcomes.removeValue(forKey: id) } }
            ?? ChangeOutcome(result: .unknown, status: 503, text: "the request didn't finish in time")
    }

    func askControlThread(_ request: PeerRequest) -> Result<PeerResponse, NodeProblem> {
        let id = UInt64.random(in: 1...UInt64.max)
        post(.peerRequest(id, request))
        return wait(Limit.replyMs) { state.withLock { $0.responses.removeValue(forKey: id) } }
            ?? .failure(NodeProblem(description: "its control thread is stalled"))
    }

    /// Opens the files on a thread of their own, so that a file system that hangs doesn't keep the caller's thread.
    /// - Returns: the first file that doesn't open in time.
    func hungFile(among paths: [String]) throws -> String? {
        if paths.isEmpty { return nil }
        let id = UInt64.random(in: 1...UInt64.max)
        change { $0.opening[id] = paths[0] }
        defer { change { $0.opening[id] = nil } }
        try spawn(.open) { [self] in
            for path in paths where state.withLock({ $0.opening[id] != nil }) {
                change { $0.opening[id] = $0.opening[id].map { _ in path } }
                if Disk.isRegularFile(path) { _ = try? Disk().read(path, limit: 0) }
            }
            change { $0.opening[id] = nil }
        }
        _ = wait(Limit.openMs) { state.withLock { $0.opening[id] == nil ? true : nil } }
        return state.withLock { $0.opening[id] }
    }

    /// Reloads this node's configuration file.
    /// - Returns: why nothing changed; nil: the node uses the file.
    package func reload() -> String? {
        state.withLock { $0.readBefore = nil }
        post(.reload)
        let after = wait(Limit.replyMs) {
            // A reload that was already under way doesn't count.
            state.withLock { state in state.readBefore.flatMap { state.snapshot.readings > $0 ? state.snapshot : nil } }
        }
        guard let after else { return "the file wasn't read in time" }
        return after.refusal
    }

    /// Lets `body` check servers that aren't in use yet. One examination does so at a time.
    /// - Returns: nil if another one took too long.
    package func checking<Value>(_ body: () -> Value) -> Value? {
        let hasTurn: Bool? = wait(Limit.checkMs) {
            state.withLock { state in
                if state.isChecking { return nil }
                state.isChecking = true
                return true
            }
        }
        guard hasTurn != nil else { return nil }
        post(.check)
        defer {
            change { ($0.isChecking, $0.candidates, $0.names, $0.machineChecks) = (false, [], [], MachineChecks()) }
            post(.check)
        }
        return body()
    }

    /// Resolves host names, within `checking`.
    /// - Returns: a snapshot with the state of the servers, and with the results that arrived in time.
    func resolve(_ names: Set<HostName>) -> NodeSnapshot {
        state.withLock { $0.names = names }
        post(.check)
        let resolved = wait(Limit.checkMs) { () -> NodeSnapshot? in
            let snapshot = snapshot
            return snapshot.table != nil && names.allSatisfy { snapshot.answers[$0] != nil } ? snapshot : nil
        }
        return resolved ?? snapshot
    }

    /// The results of this node's checks of these servers and of its machine, within `checking`. A check that takes
    /// too long has no result.
    package func views(of targets: [ProbeTarget], and machine: MachineChecks) -> Prober.Views {
        let ids = targets.map(\.id) + machine.ids
        if ids.isEmpty { return [:] }
        state.withLock { ($0.candidates, $0.machineChecks) = (targets, machine) }
        post(.check)
        let known: Prober.Views? = wait(Limit.checkMs) {
            guard let checks = snapshot.checks, ids.allSatisfy({ checks[$0].map { $0.verdict != .unknown } ?? false })
            else { return nil }
            return checks
        }
        return known ?? snapshot.checks ?? [:]
    }
}
