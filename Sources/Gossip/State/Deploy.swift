// Deploy: the agreed state of one `triad deploy`: a plan that never changes, and its progress. The runtime decides on
// each step (Node/Rollout/Deploy), and `BackendTable` adds and removes the servers.

public struct Deploy: Equatable, Sendable {
    public enum Phase: String, Sendable, CaseIterable {
        case checking, shifting, watching, halted, draining, returning
        /// The ends: the new servers stay; they never got clients; their clients were moved back.
        case deployed, failed, returned

        public var isFinal: Bool { self == .deployed || self == .failed || self == .returned }
    }

    public struct Server: Equatable, Sendable {
        public enum Role: Sendable, CaseIterable {
            case new, kept, old
            /// Removed earlier, and no longer in the file. Its record would hide a later server of that name.
            /// With an address: see `Deploy.rejected`.
            case obsolete
        }

        public let name: String
        /// `ADDRESS:PORT`; empty if it isn't known.
        public let address: String
        public let role: Role
        /// A new server that the file lists returns with the file's settings.
        let isConfigured: Bool

        public init(_ name: String, at address: String, _ role: Role, isConfigured: Bool = false) {
            self.name = name
            self.address = address
            self.role = role
            self.isConfigured = isConfigured
        }
    }

    public struct Options: Equatable, Sendable {
        /// Ascending percentages of the clients, below 100.
        public var steps: [Int] = []
        public var stepTime = Duration.seconds(60)
        public var watch = Duration.seconds(30)
        public var startTimeout = Duration.seconds(60)
        public var drainTimeout = Duration.seconds(30)
        public var haltsOnFailure = false
        public var note = ""

        public init() {}
    }

    public struct Plan: Equatable, Sendable {
        public enum Origin: String, Sendable, CaseIterable {
            case command, back
            /// The file's servers have changed since the last deploy.
            case file
        }

        public let backend: String
        public let origin: Origin
        /// Chosen by the client, so that a repeated request starts nothing; may be empty.
        public var key = ""
        /// The name of the scoped token; empty for the admin token.
        public var token = ""
        public var options = Options()
        public var servers: [Server] = []
        /// `Deploy.previous` of the backend's last deploy.
        public var previous: [String] = []
        /// A digest of the file's servers, and whether deploys override them before and after this one.
        public var fileDigest: UInt64 = 0
        public var overridesBefore = false
        public var overridesAfter = false

        public init(backend: String, origin: Origin) { (self.backend, self.origin) = (backend, origin) }

        public func ids(_ roles: Server.Role...) -> [ServerID] {
            servers.filter { roles.contains($0.role) }.map { ServerID(backend: backend, server: $0.name) }
        }

        public func addresses(_ roles: Server.Role...) -> [String] {
            servers.filter { roles.contains($0.role) && !$0.address.isEmpty }.map(\.address)
        }
    }

    /// The old servers' traffic. It is agreed, because the node that has counted it may fail.
    public struct Baseline: Equatable, Sendable {
        public var requests = 0
        public var failures = 0
        public var waiting = 0
        public var meanLatencyUs = 0

        public init() {}
    }

    public struct Progress: Equatable, Sendable {
        public static let textBytesMax = 300

        public var phase = Phase.checking
        /// The share of clients on the new servers.
        public var percent = 0
        /// A regression still ends the deploy.
        public var isJudged = true
        /// The sessions that were left at the drain's timeout. From 1 on, all nodes close theirs.
        public var closed = 0
        public var baseline = Baseline()
        /// Why the deploy isn't a success; empty if it is.
        public var failure = ""
        /// The result of the last comparison.
        public var verdict = ""
        /// The unreachable nodes that the drain didn't wait for.
        public var ignored = ""
        /// By the wall clock of the node that proposed it, in milliseconds since 1970.
        public var atMs: Int64 = 0

        public init() {}
    }

    public let plan: Plan
    public internal(set) var progress: Progress
    /// The log indices of its first and its latest entry.
    public let id: UInt64
    public internal(set) var revision: UInt64

    public var isRunning: Bool { !progress.phase.isFinal }
    public var overridesFile: Bool { progress.phase == .deployed ? plan.overridesAfter : plan.overridesBefore }

    /// The backend's servers before the last deploy that changed them.
    public var previous: [String] {
        let (before, after) = (plan.addresses(.old, .kept), plan.addresses(.new, .kept))
        let isSame = before.allSatisfy(after.contains) && after.allSatisfy(before.contains)
        return progress.phase == .deployed && !isSame ? before : plan.previous
    }

    /// The addresses that the operator's last deploy took its clients back from. Deploys of a changed file pass them on.
    public var rejected: [String] { plan.addresses(progress.phase == .returned ? .new : .obsolete) }

    /// The servers that get no requests now, not even retries.
    public var withheld: Server.Role? {
        switch progress.phase {
        case .checking, .returning: .new
        case .draining: .old
        case .watching, .halted: plan.options.haltsOnFailure && progress.percent == 100 ? .old : nil
        case .shifting, .deployed, .failed, .returned: nil
        }
    }

    /// The state in one line, for events, the status and the command.
    public var text: String {
        func list(_ addresses: [String]) -> String {
            addresses.prefix(4).joined(separator: ", ")
                + (addresses.count > 4 ? " and \(addresses.count - 4) more" : "")
        }
        let (targets, old) = (list(plan.addresses(.new, .kept)), list(plan.addresses(.old)))
        let unused = old.isEmpty || plan.origin == .file ? "" : ", and drained \(old)"
        let state =
            switch progress.phase {
            case .checking: "checking \(targets)"
            case .shifting: "\(progress.percent)% of the clients use the new servers"
            case .watching: "switched to \(targets); watching for errors"
            case .halted: "halted with \(progress.percent)% of the clients on the new servers"
            case .draining: old.isEmpty ? "waiting for all nodes" : "draining \(old)"
            case .returning: "returning to the old servers"
            case .deployed: "done: switched to \(targets)\(unused)"
            case .failed: "nothing changed"
            case .returned: "returned to the old servers"
            }
        var parts = [state, progress.failure.isEmpty ? progress.verdict : progress.failure]
        if progress.closed > 0 {
            parts.append(
                "\(isRunning ? "closing" : "closed") \(progress.closed) session\(progress.closed == 1 ? "" : "s") at the drain timeout"
            )
        }
        if !progress.ignored.isEmpty { parts.append("didn't wait for \(progress.ignored) (unreachable)") }
        if progress.phase == .halted { parts.append("run `triad deploy \(plan.backend)` with --abort or --finish") }
        let author =
            plan.origin == .file ? " from the changed file" : plan.token.isEmpty ? "" : " by token \(plan.token)"
        return "deploy of \(plan.backend)\(author): " + parts.filter { !$0.isEmpty }.joined(separator: "; ")
    }
}
