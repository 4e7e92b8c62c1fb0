// Mailbox: messages from other threads to a worker, and from workers to the control thread.
// Both sides hold the lock only to copy a few words, never during a system call. The request path does not use it.

/// An update to one server.
struct ServerChange: Sendable, Equatable {
    /// The slot of the server's backend.
    let slot: Int
    /// The server's index in its backend's list.
    let number: Int
    let entry: ServerSlot
}

/// The messages that a worker reads when its mailbox wakes it.
struct Mail: Sendable {
    /// nil if unchanged since the last mail. The same applies to `servers`.
    var settings: WorkerSettings?
    /// Frontends that were added and removed again since the last mail.
    var leaving: [FrontendEntry] = []
    var servers: [BackendSlots]?
    /// Updates to apply after `servers`, in order.
    var changes: [ServerChange] = []
    /// Counts the settings and servers posted so far. Workers with the same number have installed the same.
    var tableVersion = 0
    var sessionLease = SessionLease()
    var draining = false
    var isStarting = false
    var reportsConnections = false
    /// The ACME http-01 challenges to answer.
    var challenges: [HTTPChallenge] = []
    /// The content of an address list has changed.
    var refreshesLists = false
    /// nil if unchanged.
    var bans: AddressSet?
    var closeIdle = false
    var endsStreams = false
    /// The slots of servers whose connections are reset.
    var closedServers: Set<Int> = []
    /// A reader of the traffic sample waits for the worker to add its long-lived connections.
    var wantsSample = false
    /// A reader of the request history waits for the worker to list its unanswered requests.
    var wantsWaiting = false
    /// Client connections to these local addresses are reset, whatever their state.
    var abandoned: [SocketAddress] = []
    /// The results of password checks.
    var passwords: [PasswordAnswer] = []
    /// By backend name; nil if unchanged.
    var sites: [String: PublishedSite]?
    /// The blocks of published files that the worker has waited for.
    var loadedBlocks: [LoadedBlock] = []
    var stop = false

    /// Replaces settings that the worker has not read yet. Frontends that only the replaced settings had are still
    /// drained.
    mutating func replace(_ fresh: WorkerSettings) {
        leaving += settings?.frontends ?? []
        leaving.removeAll { old in fresh.frontends.contains { $0.slot == old.slot || $0.socket === old.socket } }
        settings = fresh
    }

    mutating func replace(_ fresh: [BackendSlots]) {
        servers = fresh
        changes = []
    }

    /// Bounded: at most one change per server.
    mutating func add(_ fresh: [ServerChange]) {
        let backends = Dictionary(fresh.map { ($0.entry.slot, $0.slot) }) { _, last in last }
        changes.removeAll { backends[$0.entry.slot] == $0.slot }
        changes += fresh
    }
}

/// Control thread → worker. Newer mail replaces mail that the worker has not read yet.
final class Mailbox: Sendable {
    /// Readable when there is mail.
    var descriptor: Int32 { mail.descriptor }
    private let mail: SignaledState<(content: Mail, hasMail: Bool, isPinged: Bool)>

    init() throws(SystemError) { mail = try SignaledState((Mail(), false, false)) }

    func post(_ change: (inout Mail) -> Void) {
        mail.post {
            change(&$0.content)
            $0.hasMail = true
        }
    }

    /// Wakes the worker. Returns false if it has not read its mailbox since the previous ping.
    func ping() -> Bool {
        mail.post { mail in
            defer { mail.isPinged = true }
            return !mail.isPinged
        }
    }

    /// Returns the mail posted since the last call; nil if the worker was only pinged.
    func drain() -> Mail? {
        mail.take {
            $0.isPinged = false
            guard $0.hasMail else { return nil }
            $0.hasMail = false
            let taken = $0.content
            $0.content.settings = nil
            $0.content.leaving = []
            $0.content.servers = nil
            $0.content.changes = []
            $0.content.refreshesLists = false
            $0.content.bans = nil
            $0.content.closeIdle = false
            $0.content.endsStreams = false
            $0.content.closedServers = []
            $0.content.wantsSample = false
            $0.content.wantsWaiting = false
            $0.content.abandoned = []
            $0.content.passwords = []
            $0.content.sites = nil
            $0.content.loadedBlocks = []
            return taken
        }
    }
}

/// Workers → control thread: servers whose connection failed while forwarding, by slot.
final class SuspicionBox: Sendable {
    /// Readable when a suspicion waits.
    var descriptor: Int32 { suspects.descriptor }
    private let suspects: SignaledState<[(slot: Int, isOutlier: Bool)]>

    init() throws(SystemError) { suspects = try SignaledState([]) }

    func post(_ slot: Int, isOutlier: Bool = false) {
        // Bounded: at most one entry per server.
        let isFirst = suspects.withLock { suspects in
            if let known = suspects.firstIndex(where: { $0.slot == slot }) {
                if isOutlier { suspects[known].isOutlier = true }
                return false
            }
            suspects.append((slot, isOutlier))
            return suspects.count == 1
        }
        if isFirst { suspects.signal() }
    }

    /// Wakes the control thread without a suspicion.
    func wake() { suspects.signal() }

    func drain() -> [(slot: Int, isOutlier: Bool)] {
        suspects.take {
            let taken = $0
            $0 = []
            return taken
        }
    }
}
