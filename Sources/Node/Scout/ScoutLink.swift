// ScoutLink: the main process's handle on the scout, the process that runs health checks, DNS lookups and certificate
// orders. It starts the scout, sends it work, keeps its results, and restarts it when it ends. The next scout continues
// from those results.
//
// Control thread only. Nothing blocks, except for starting a process (a fraction of a millisecond) and collecting an
// exit status (at most a millisecond).

import CLinux
package import Gossip
package import NodeCertificates
import NodeStorage
package import NodeSupport
package import Proxy

package final class ScoutLink {
    /// The scout's name in messages.
    private static let name = "the process that checks servers and looks names up"

    private enum Limit {
        /// The exponential backoff between restarts of scouts that keep crashing with no work to quarantine.
        static let pauseNs: ClosedRange<UInt64> = 100_000_000...5_000_000_000
        /// A scout that ran for this long resets the backoff.
        static let lifeNs: UInt64 = 10_000_000_000
        /// The scout reports every second. After this silence it gets `doubtNs` more before it is killed, because the
        /// main process may have been frozen itself.
        static let silenceNs: UInt64 = 4_000_000_000
        static let doubtNs: UInt64 = 1_000_000_000
        /// A slow machine may need longer to start a scout. Each one that never reported doubles the startup timeout,
        /// up to this.
        static let startupNsMax: UInt64 = 64_000_000_000
        /// The retry interval while the scout's socket is full.
        static let retryNs: UInt64 = 5_000_000
        /// Many checks are sent in batches, so that encoding them doesn't delay a heartbeat. The interval is the time
        /// that the scout takes to start a batch.
        static let batch = 256
        static let batchIntervalNs = UInt64(batch) * Prober.firstCheckStepNs
    }

    /// The parts of the scout's work. Each is sent in full, except that `targets` are sent as changes.
    private struct Parts: OptionSet {
        let rawValue: UInt8
        static let targets = Parts(rawValue: 1)
        static let names = Parts(rawValue: 2)
        static let orders = Parts(rawValue: 4)
        static let all: Parts = [.targets, .names, .orders]
    }

    /// The state of the restart backoff, the write retry, the batches and the watchdog.
    private struct Timers {
        var startedAt: UInt64 = 0
        var startAt: UInt64 = 0
        var pauseNs: UInt64 = 0
        var retryAt: UInt64 = 0
        var batchAt: UInt64 = 0
        var silentAt: UInt64 = 0
        var isDoubted = false
        var startupNs = Limit.silenceNs
        var hasReported = false
    }

    /// The work that the scout is to do.
    private struct Work {
        /// All probes, by id.
        var targets: [String: ProbeTarget] = [:]
        /// The ids of the latest `setTargets`.
        var requested: Set<String> = []
        /// The ids of the ICMP checks.
        var pings: Set<String> = []
        var machine = MachineChecks()
        var names: Set<HostName> = []
        var resolvers: [SocketAddress] = []
        var duty = CertificateOrders.Duty()
        var documents: [Document] = []
        var gossipKeys: [[UInt8]] = []
    }

    /// The scout's results, kept for the daemon to collect.
    private struct Results {
        var changes: [ProbeChange] = []
        var answers: [HostName: NameAnswer] = [:]
        var hasNewAnswers = false
        var documentChanges: [DocumentChange] = []
        var outcomes: [CertificateOrders.Outcome] = []
        var crashes: [String] = []
    }

    private let node: Int
    private let nodeCount: Int
    private let token: Token
    private let program: String
    private let environment = Environment.all
    private var child: (process: ChildProcess, stream: FrameStream, faultFile: Int32)?
    /// The scout keeps CAP_NET_RAW, for ICMP checks.
    private var mayPing = false
    /// The parts that still have to be sent.
    private var stale: Parts = []
    /// The ids of the probes that were added, changed or removed since the scout was last told.
    private var unsent: [String] = []
    /// The scout process has just started. Its first work includes the last known DNS results.
    private var isNew = false
    /// The revisions of the documents that the scout has, by name.
    private var sentRevisions: [String: UInt64] = [:]

    private var timers = Timers()
    private var work = Work()
    private var results = Results()

    /// The latest health check result of each server, by id.
    package private(set) var views: Prober.Views = [:]
    /// The leadership checks whose latest run failed.
    package private(set) var failedRuns: Set<String> = []
    package private(set) var quarantine = Quarantine.kept()

    /// - Parameters:
    ///   - node: this node's index among `nodeCount`.
    ///   - token: the reactor token for the scout's socket.
    ///   - program: this binary, unless a test says otherwise.
    package init(node: Int, of nodeCount: Int, token: Token, program: String = "/proc/self/exe") {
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
    package var process: Int32? { child?.process.process }

    /// Descriptions of the scout crashes since the last call.
    package func drainCrashes() -> [String] { exchange(&results.crashes, with: []) }

    /// Re-enables quarantined work.
    /// - Returns: the re-enabled entries; empty for an unknown name.
    package func retry(_ name: String) -> [String] {
        let found = quarantine.retry(name)
        if !found.isEmpty {
            quarantine.keep()
            stale = .all
            unsent += work.targets.keys.sorted()
            sendStale()
        }
        return found
    }

    // MARK: checks

    /// Replaces the checks of the previous call. One that stays (same id and address) keeps its health.
    package func setTargets(_ servers: [ProbeTarget], machine: MachineChecks = MachineChecks()) {
        let wanted = servers + machine.probes
        let former = exchange(&work.requested, with: Set(wanted.map(\.id)))
        if machine != work.machine {
            for id in work.machine.ids where !machine.ids.contains(id) { views[id] = nil }
            failedRuns.formIntersection(machine.ids)
            work.machine = machine
            stale.insert(.targets)
        }
        changeTargets(wanted, removing: former.subtracting(work.requested).sorted())
    }

    /// Adds, replaces and removes checks, at a cost that doesn't depend on how many others there are.
    package func changeTargets(_ changed: [ProbeTarget], removing ids: [String]) {
        for id in ids {
            work.targets[id] = nil
            work.pings.remove(id)
            views[id] = nil
        }
        var changedIDs = ids
        for target in changed where work.targets[target.id] != target {
            let former = work.targets.updateValue(target, forKey: target.id)
            if former?.address != target.address { views[target.id] = nil }
            if target.settings.kind == .icmp { work.pings.insert(target.id) } else { work.pings.remove(target.id) }
            changedIDs.append(target.id)
        }
        // A process can't regain a capability, so another scout takes over.
        if let child, needsPing, !mayPing {
            Subprocess.destroy(child.process)
            System.close(child.faultFile)
            (self.child, timers.startAt) = (nil, 0)
        }
        // A deploy must not wait behind thousands of new servers.
        unsent.insert(contentsOf: changedIDs, at: 0)
        if !changedIDs.isEmpty { stale.insert(.targets) }
        sendStale()
    }

    /// Check this server at once, because something suggests that it isn't well.
    package func probeNow(_ id: String) {
        // Don't queue the request: it would arrive too late.
        if stale.isEmpty, child?.stream.isIdle == true { put(.suspect(id)) }
    }

    /// Run the leadership checks at once.
    package func recheckMachine() { put(.recheckMachine) }

    /// nil for a server that wasn't checked yet.
    package func verdict(of id: String) -> CheckVerdict? { views[id]?.verdict }

    /// Servers whose health changed since the last call, in order.
    package func drainChanges() -> [ProbeChange] { exchange(&results.changes, with: []) }

    private func record(_ view: ProbeView) {
        // Ignore results for a server that was removed or moved meanwhile.
        let isCommand = work.machine.commands.contains { $0.id == view.id }
        guard isCommand || work.targets[view.id]?.address == view.address else { return }
        let before = views.updateValue(view, forKey: view.id)
        if work.machine.ids.contains(view.id) {
            guard view.checkedNs != before?.checkedNs else { return }
            let hasPassed = view.passes > (before?.passes ?? 0)
            if hasPassed { failedRuns.remove(view.id) } else { failedRuns.insert(view.id) }
            return
        }
        let isSame = view.verdict == before?.verdict && view.isUnavailable == before?.isUnavailable
        if isSame || view.verdict == .unknown { return }
        results.changes.append(ProbeChange(id: view.id, verdict: view.verdict, reason: view.reason))
    }

    // MARK: names

    /// Resolve exactly these names from now on.
    /// - Parameter resolvers: as in `NameLookup`.
    package func lookUp(_ wanted: Set<HostName>, asking resolvers: [SocketAddress]) {
        if wanted == work.names, resolvers == work.resolvers { return }
        (work.names, work.resolvers) = (wanted, resolvers)
        results.answers = results.answers.filter { wanted.contains($0.key) }
        stale.insert(.names)
        sendStale()
    }

    /// All DNS answers, if any changed since the last call.
    package func pollAnswers() -> [HostName: NameAnswer]? {
        defer { results.hasNewAnswers = false }
        return results.hasNewAnswers ? results.answers : nil
    }

    // MARK: orders

    /// Order certificates, if this node is the leader.
    /// - Parameter documents: all that the cluster has agreed on.
    package func order(_ duty: CertificateOrders.Duty, _ documents: [Document], gossipKeys: [[UInt8]]) {
        if duty == work.duty, !duty.leads || documents == work.documents && gossipKeys == work.gossipKeys { return }
        (work.duty, work.documents, work.gossipKeys) = (duty, documents, gossipKeys)
        stale.insert(.orders)
        sendStale()
    }

    /// The scout's oldest document change that hasn't been started.
    package func nextChange() -> DocumentChange? {
        results.documentChanges.isEmpty ? nil : results.documentChanges.removeFirst()
    }

    package func finish(_ change: DocumentChange, _ result: Result<WrittenDocument, DocumentError>) {
        if change.scout == process { put(.written(change.number, result)) }
    }

    package func drainOutcomes() -> [CertificateOrders.Outcome] { exchange(&results.outcomes, with: []) }

    // MARK: the process

    /// When `tick` is next due; nil: no scout runs and there is no work.
    package var deadline: UInt64? {
        guard let child else { return hasWork ? timers.startAt : nil }
        guard child.stream.isIdle, stale.isEmpty else { return min(timers.retryAt, timers.silentAt) }
        return unsent.isEmpty ? timers.silentAt : min(timers.batchAt, timers.silentAt)
    }

    private var needsPing: Bool { !work.pings.isEmpty }

    private var hasWork: Bool {
        !work.targets.isEmpty || !work.machine.commands.isEmpty || !work.names.isEmpty
            || work.duty.leads && !(work.duty.sites.isEmpty && work.documents.isEmpty)
    }

    package func tick(now: UInt64, reactor: borrowing Reactor) {
        guard child != nil else {
            if hasWork, now >= timers.startAt { start(now: now, reactor: reactor) }
            return
        }
        child?.stream.flush()
        if !unsent.isEmpty, now >= timers.batchAt { stale.insert(.targets) }
        sendStale()
        timers.retryAt = now + Limit.retryNs
        guard now >= timers.silentAt else { return }
        if timers.isDoubted {
            if !timers.hasReported { timers.startupNs = min(timers.startupNs * 2, Limit.startupNsMax) }
            return end("\(Self.name) hung and is restarted", now: now)
        }
        (timers.isDoubted, timers.silentAt) = (true, now + Limit.doubtNs)
    }

    /// Call when the reactor reports `token`.
    package func receive(now: UInt64) {
        guard let frames = child?.stream.receive() else { return died(now: now) }
        for frame in frames {
            switch ScoutAnswer.decoded(frame) {
            case .checked(let views): for view in views { record(view) }
            case .found(let found):
                for (name, answer) in found where work.names.contains(name) { results.answers[name] = answer }
                results.hasNewAnswers = true
            case .change(var change):
                change.scout = process
                results.documentChanges.append(change)
            case .ordered(let order): results.outcomes.append(order)
            case nil: return died(now: now)
            }
        }
        (timers.hasReported, timers.isDoubted, timers.silentAt) = (true, false, now + Limit.silenceNs)
    }

    private func put(_ command: ScoutCommand) { child?.stream.put(command.encoded()) }

    private func start(now: UInt64, reactor: borrowing Reactor) {
        (timers.startedAt, timers.silentAt) = (now, now + timers.startupNs)
        (timers.hasReported, timers.isDoubted) = (false, false)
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
        (stale, isNew, sentRevisions) = (.all, true, [:])
        unsent = work.targets.keys.sorted()
        sendStale()
    }

    /// Sends the stale parts, once everything sent before has been written.
    private func sendStale() {
        guard !stale.isEmpty, child?.stream.isIdle == true else { return }
        if stale.contains(.targets) { sendChecks() }
        if stale.contains(.names) {
            let wanted = work.names.filter { !quarantine.contains(.name, $0.description) }
            put(.lookUp(Array(wanted), asking: work.resolvers, known: isNew ? results.answers : [:]))
        }
        if stale.contains(.orders) { sendOrders() }
        (stale, isNew) = ([], false)
    }

    private func sendChecks() {
        let ids = Array(unsent.prefix(Limit.batch))
        unsent.removeFirst(ids.count)
        timers.batchAt = System.bootNanoseconds() + Limit.batchIntervalNs
        let wanted = ids.compactMap { work.targets[$0] }.filter { !quarantine.contains(.check, $0.id) }
        let removed = ids.filter { work.targets[$0] == nil }
        put(.check(wanted, removed: removed, known: ids.compactMap { views[$0] }))
        let known = work.machine.ids.compactMap { views[$0] }
        put(.checkMachine(work.machine.ids, commands: work.machine.commands, known: known))
    }

    private func sendOrders() {
        if work.duty.leads {
            let fresh = work.documents.filter { sentRevisions[$0.name] != $0.revision }
            let kept = Set(work.documents.map(\.name))
            put(.documents(fresh, gone: sentRevisions.keys.filter { !kept.contains($0) }, gossipKeys: work.gossipKeys))
            sentRevisions = Dictionary(work.documents.map { ($0.name, $0.revision) }) { first, _ in first }
        }
        var duty = work.duty
        duty.quarantined = quarantine.names(.order)
        put(.order(duty))
    }

    private func died(now: UInt64) {
        guard let child else { return }
        guard let fault = Fault(recordedIn: child.faultFile) else {
            let how = Subprocess.endSoon(of: child.process.process)
            let text = how.map { " (\($0))" } ?? ""
            return end("\(Self.name) ended\(text) and is restarted", isGone: how != nil, now: now)
        }
        let isKnown = !fault.work.isEmpty
        let isOut = isKnown && quarantine.recordCrash(fault.work)
        if isOut { quarantine.keep() }
        end(
            "\(Self.name) crashed and is restarted: \(fault.cause)"
                + (isKnown ? "; it worked on \(fault.work)" : "")
                + (isOut ? ", not for the first time, so this node has quarantined that work" : "")
                + "; please report it with this line and the backtrace that follows it", isKnown: isKnown, now: now)
    }

    /// - Parameters:
    ///   - isKnown: the work that crashed it is known, and is quarantined if that recurs, so no backoff is needed.
    ///   - isGone: the process was reaped, so its pid may have been reused.
    private func end(_ text: String, isKnown: Bool = false, isGone: Bool = false, now: UInt64) {
        results.crashes.append(text)
        if let child {
            // The process stays a zombie for a second (`clinux_reap_strays`).
            if isGone { System.close(child.process.descriptor) } else { Subprocess.destroy(child.process) }
            System.close(child.faultFile)
        }
        child = nil
        let hasWorked = now -| timers.startedAt >= Limit.lifeNs
        timers.pauseNs =
            hasWorked || isKnown ? 0 : min(max(timers.pauseNs * 2, Limit.pauseNs.lowerBound), Limit.pauseNs.upperBound)
        timers.startAt = now + timers.pauseNs
    }
}
