// ScoutLink: the main process's end of its scout: starts it, tells it what to ask, keeps what it found out, and starts another one when it
// ends. What was known stays meanwhile, and the next scout goes on with it.
//
// Control thread only; nothing here waits, except the fraction of a millisecond that starting a process takes, and a millisecond at most
// for how one ended.

import CLinux
import Gossip
import Proxy
import NodeBase
import NodeCertificates

struct ScoutLink: ~Copyable {
    /// For people.
    private static let name = "the process that checks servers and looks names up"

    private enum Limit {
        /// Between the starts of scouts that keep ending without a reason that could be left out. It doubles.
        static let pauseNs: ClosedRange<UInt64> = 100_000_000...5_000_000_000
        /// A scout that lived for so long has worked.
        static let lifeNs: UInt64 = 10_000_000_000
        /// It says something each second. After this time it is doubted, and after another second taken for dead: this process may
        /// have stood still itself.
        static let silenceNs: UInt64 = 4_000_000_000
        static let doubtNs: UInt64 = 1_000_000_000
        /// For its first word a slow machine may need longer: each scout that never spoke gives the next one twice the time, up to this.
        static let firstWordNsMax: UInt64 = 64_000_000_000
        /// Between two tries to tell a scout what it has no room for.
        static let retryNs: UInt64 = 5_000_000
    }

    /// What the scout is told as a whole.
    private struct Parts: OptionSet {
        let rawValue: UInt8
        static let targets = Parts(rawValue: 1)
        static let names = Parts(rawValue: 2)
        static let orders = Parts(rawValue: 4)
        static let all: Parts = [.targets, .names, .orders]
    }

    // The process.
    private let node: Int
    private let nodeCount: Int
    private let token: Token
    private let program: String
    private let environment = Environment.all
    private var child: (process: ChildProcess, stream: FrameStream, faultFile: Int32)?
    private var startedAt: UInt64 = 0
    private var startAt: UInt64 = 0
    private var pauseNs: UInt64 = 0
    private var retryAt: UInt64 = 0
    private var silentAt: UInt64 = 0
    private var isDoubted = false
    private var firstWordNs = Limit.silenceNs
    private var hasSpoken = false
    /// The scout keeps CAP_NET_RAW, for ICMP checks.
    private var mayPing = false
    /// What it hasn't been told yet.
    private var stale: Parts = []
    /// Nor what an earlier one found out.
    private var isNew = false

    // What it is to ask.
    private var targets: [ProbeTarget] = []
    private var addresses: [String: SocketAddress] = [:]
    private var names: Set<HostName> = []
    private var resolvers: [SocketAddress] = []
    private var duty = CertificateOrders.Duty()
    private var documents: [Document] = []
    private var gossipKeys: [[UInt8]] = []
    /// The documents that it has, by their revisions.
    private var toldRevisions: [String: UInt64] = [:]

    // What it said.
    private var changes: [ProbeChange] = []
    private var answers: [HostName: NameAnswer] = [:]
    private var hasNewAnswers = false
    private var documentChanges: [DocumentChange] = []
    private var news: [CertificateOrders.News] = []
    private var ends: [String] = []

    /// What is known of the servers that are checked, by their ids.
    private(set) var views: Prober.Views = [:]
    private(set) var leftOut = Quarantine.kept()

    /// - Parameters:
    ///   - node: this node's place among `nodeCount`.
    ///   - token: what the reactor reports the scout's words with.
    ///   - program: this program itself, unless a test says otherwise.
    init(node: Int, of nodeCount: Int, token: Token, program: String = "/proc/self/exe") {
        self.node = node
        self.nodeCount = nodeCount
        self.token = token
        self.program = program
    }

    deinit {
        guard let child else { return }
        System.close(child.process.descriptor)
        System.close(child.faultFile)
    }

    /// The process id of the scout that runs.
    var process: Int32? { child?.process.process }

    /// How scouts ended since the last call, for people.
    mutating func takeEnds() -> [String] {
        defer { ends = [] }
        return ends
    }

    /// Takes in again what was left out.
    /// - Returns: what that was; nothing for an unknown name.
    mutating func retry(_ name: String) -> [String] {
        let found = leftOut.retry(name)
        if !found.isEmpty {
            leftOut.keep()
            stale = .all
            tell()
        }
        return found
    }

    // MARK: checks

    /// Check exactly these servers from now on. One that stays (same id and address) keeps its verdict.
    mutating func setTargets(_ wanted: [ProbeTarget]) {
        if wanted == targets { return }
        targets = wanted
        // A process can't regain a capability, so another scout takes over.
        if let child, needsPing, !mayPing {
            Subprocess.destroy(child.process)
            System.close(child.faultFile)
            (self.child, startAt) = (nil, 0)
        }
        addresses = Dictionary(wanted.map { ($0.id, $0.address) }) { first, _ in first }
        views = views.filter { addresses[$0.key] == $0.value.address }
        stale.insert(.targets)
        tell()
    }

    /// Check this server at once, because something suggests that it isn't well.
    mutating func probeNow(_ id: String) {
        // What the scout has no room for now would come too late.
        if stale.isEmpty, child?.stream.isIdle == true { put(.suspect(id)) }
    }

    /// nil for a server that wasn't checked yet.
    func verdict(of id: String) -> CheckVerdict? { views[id]?.verdict }

    /// Verdicts that changed since the last call, in order.
    mutating func takeChanges() -> [ProbeChange] {
        defer { changes = [] }
        return changes
    }

    private mutating func take(_ view: ProbeView) {
        // It may not know yet that the server has gone, or moved.
        guard addresses[view.id] == view.address else { return }
        let before = views.updateValue(view, forKey: view.id)?.verdict ?? .unknown
        if view.verdict == before || view.verdict == .unknown { return }
        changes.append(ProbeChange(id: view.id, verdict: view.verdict, reason: view.reason))
    }

    // MARK: names

    /// Look exactly these up from now on.
    /// - Parameter resolvers: as in `NameLookup`.
    mutating func lookUp(_ wanted: Set<HostName>, asking resolvers: [SocketAddress]) {
        if wanted == names, resolvers == self.resolvers { return }
        (names, self.resolvers) = (wanted, resolvers)
        answers = answers.filter { wanted.contains($0.key) }
        stale.insert(.names)
        tell()
    }

    /// Where all of them lead, if that is new for one.
    mutating func takeAnswers() -> [HostName: NameAnswer]? {
        defer { hasNewAnswers = false }
        return hasNewAnswers ? answers : nil
    }

    // MARK: orders

    /// Order certificates, if this node leads.
    /// - Parameter documents: all that the cluster has agreed on.
    mutating func order(_ duty: CertificateOrders.Duty, _ documents: [Document], gossipKeys: [[UInt8]]) {
        if duty == self.duty, !duty.leads || documents == self.documents && gossipKeys == self.gossipKeys { return }
        (self.duty, self.documents, self.gossipKeys) = (duty, documents, gossipKeys)
        stale.insert(.orders)
        tell()
    }

    /// The oldest change of a document that the scout wants and nobody has begun with.
    mutating func nextChange() -> DocumentChange? { documentChanges.isEmpty ? nil : documentChanges.removeFirst() }

    mutating func finish(_ change: DocumentChange, _ result: Result<WrittenDocument, DocumentProblem>) {
        if change.scout == process { put(.written(change.number, result)) }
    }

    mutating func takeNews() -> [CertificateOrders.News] {
        defer { news = [] }
        return news
    }

    // MARK: the process

    /// When `tick` is next due; nil with nothing to ask.
    var deadline: UInt64? {
        guard let child else { return hasWork ? startAt : nil }
        return child.stream.isIdle && stale.isEmpty ? silentAt : min(retryAt, silentAt)
    }

    private var needsPing: Bool { targets.contains { $0.settings.kind == .icmp } }

    private var hasWork: Bool {
        !targets.isEmpty || !names.isEmpty || duty.leads && !(duty.sites.isEmpty && documents.isEmpty)
    }

    mutating func tick(now: UInt64, reactor: borrowing Reactor) {
        guard child != nil else {
            if hasWork, now >= startAt { start(now: now, reactor: reactor) }
            return
        }
        child?.stream.flush()
        tell()
        retryAt = now + Limit.retryNs
        guard now >= silentAt else { return }
        if isDoubted {
            if !hasSpoken { firstWordNs = min(firstWordNs * 2, Limit.firstWordNsMax) }
            return end("\(Self.name) hung, and is started again", now: now)
        }
        (isDoubted, silentAt) = (true, now + Limit.doubtNs)
    }

    /// Call when the reactor reports `token`.
    mutating func hear(now: UInt64) {
        guard let frames = child?.stream.receive() else { return died(now: now) }
        for frame in frames {
            switch ScoutAnswer.decoded(frame) {
            case .checked(let views): for view in views { take(view) }
            case .found(let found):
                for (name, answer) in found where names.contains(name) { answers[name] = answer }
                hasNewAnswers = true
            case .change(var change):
                change.scout = process
                documentChanges.append(change)
            case .ordered(let order): news.append(order)
            case nil: return died(now: now)
            }
        }
        (hasSpoken, isDoubted, silentAt) = (true, false, now + Limit.silenceNs)
    }

    private mutating func put(_ command: ScoutCommand) { child?.stream.put(command.encoded()) }

    private mutating func start(now: UInt64, reactor: borrowing Reactor) {
        (startedAt, hasSpoken, isDoubted, silentAt) = (now, false, false, now + firstWordNs)
        let file = clinux_faults_file()
        mayPing = needsPing
        do throws(SystemError) {
            let process = try Subprocess.spawnScout(
                program: program, options: mayPing ? ["--icmp"] : [], environment: environment, keep: file)
            child = (process, FrameStream(process.descriptor), file)
            try reactor.registerForReading(process.descriptor, token)
        } catch {
            if child == nil { System.close(file) }
            return end("\(Self.name) can't be started: \(error)", now: now)
        }
        put(.begin(node: node, of: nodeCount))
        (stale, isNew, toldRevisions) = (.all, true, [:])
        tell()
    }

    /// Tells the scout what is new, when it has taken what was said before.
    private mutating func tell() {
        guard !stale.isEmpty, child?.stream.isIdle == true else { return }
        if stale.contains(.targets) {
            let wanted = targets.filter { !leftOut.contains(.check, $0.id) }
            put(.check(wanted, known: isNew ? Array(views.values) : []))
        }
        if stale.contains(.names) {
            let wanted = names.filter { !leftOut.contains(.name, $0.description) }
            put(.lookUp(Array(wanted), asking: resolvers, known: isNew ? answers : [:]))
        }
        if stale.contains(.orders) { tellOrders() }
        (stale, isNew) = ([], false)
    }

    private mutating func tellOrders() {
        if duty.leads {
            let fresh = documents.filter { toldRevisions[$0.name] != $0.revision }
            let kept = Set(documents.map(\.name))
            put(.documents(fresh, gone: toldRevisions.keys.filter { !kept.contains($0) }, gossipKeys: gossipKeys))
            toldRevisions = Dictionary(documents.map { ($0.name, $0.revision) }) { first, _ in first }
        }
        var duty = duty
        duty.leftOut = leftOut.names(.order)
        put(.order(duty))
    }

    private mutating func died(now: UInt64) {
        guard let child else { return }
        guard let fault = Fault(notedIn: child.faultFile) else {
            let how = Subprocess.endSoon(of: child.process.process)
            let text = how.map { " (\($0))" } ?? ""
            return end("\(Self.name) ended\(text), and is started again", isGone: how != nil, now: now)
        }
        let isKnown = !fault.work.isEmpty
        let isOut = isKnown && leftOut.note(fault.work)
        if isOut { leftOut.keep() }
        end(
            "\(Self.name) met a fault, and is started again: \(fault.cause)"
                + (isKnown ? "; it worked on \(fault.work)" : "")
                + (isOut ? ", not for the first time, so this node leaves that out from now on" : "")
                + "; please report it with this line and the backtrace that follows it", isKnown: isKnown, now: now)
    }

    /// - Parameters:
    ///   - isKnown: what it was at is known, and left out if it happens again: so the next one needn't wait.
    ///   - isGone: its status was taken, so that its number may be another process's.
    private mutating func end(_ text: String, isKnown: Bool = false, isGone: Bool = false, now: UInt64) {
        ends.append(text)
        if let child {
            // It leaves a zombie for a second (`clinux_reap_strays`).
            if isGone { System.close(child.process.descriptor) } else { Subprocess.destroy(child.process) }
            System.close(child.faultFile)
        }
        child = nil
        let hasWorked = now -| startedAt >= Limit.lifeNs
        pauseNs = hasWorked || isKnown ? 0 : min(max(pauseNs * 2, Limit.pauseNs.lowerBound), Limit.pauseNs.upperBound)
        startAt = now + pauseNs
    }
}
