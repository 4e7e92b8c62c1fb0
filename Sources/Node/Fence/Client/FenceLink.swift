// FenceLink: the main process's connection to the fence, the child process that adds and removes the VIPs. Starts the
// fence, sends it commands, reads its reports, and restarts it when it exits.
//
// Control thread only. Nothing blocks, except for the fraction of a millisecond that spawning takes. When the fence is
// stopped and its socket is full, a `hold` is dropped, because the next one supersedes it. Other commands are retried
// until they are sent. Every command rings the doorbell (FenceInbox), except a hold that only extends the one before it.

import CLinux
import Glibc
package import Gossip
import NodeSupport
package import ProxySystem

package final class FenceLink {
    /// Minimum time between two starts of the fence.
    static let restartPause: Duration = .milliseconds(100)

    /// Retry interval for commands while the fence's socket is full.
    static let retryPause: Duration = .milliseconds(20)

    /// How long to wait for the exit status of a fence that has closed its socket.
    private static let endingMax: Duration = .milliseconds(50)
    private static let exitPollInterval: Duration = .milliseconds(2)

    private struct Ending {
        let process: Int32
        /// Index of the `died` report in `answers`.
        let index: Int
        let by: Instant
        var pollAt: Instant
    }

    private var settings: FenceSettings
    private let program: String
    private let token: Token
    private var child: ChildProcess?
    private var startAt = Instant(nanoseconds: 0)
    private var retryAt = Instant(nanoseconds: 0)
    private var endedProcesses: [Int32] = []
    /// The previous fence, until its exit status is known. All reports are held back until then.
    private var ending: Ending?
    /// The last failure that the current fence reported.
    private var lastError = ""
    private var boots: [UInt64] = []
    private var forwardTo: FlowRoute?
    private var newVIPs: [Int] = []
    /// The main process has read the current fence's `ready`, so it knows whether there is a gate.
    private var isReady = false
    /// Unsent commands, oldest first. Unlike `hold`, the caller issues these only once.
    private var waiting: [FenceCommand] = []
    private var answers: [FenceAnswer] = []
    /// The term of a hold that the current or previous fence may still act on.
    private var heldTerm: UInt64?
    /// The last command that the fence was sent, if that was a hold.
    private var lastHold: (until: Instant, term: UInt64)?
    private var finishing = false
    /// Numbers of the last order issued and the last order sent. They differ when a hold was dropped on a full socket.
    package private(set) var lastOrder: UInt64 = 0
    private var lastSentOrder: UInt64 = 0

    /// - Parameters:
    ///   - token: the reactor token for the fence's socket.
    ///   - program: the binary to run. Only tests override it.
    package init(settings: FenceSettings, token: Token, program: String = "/proc/self/exe") {
        self.settings = settings
        self.token = token
        self.program = program
    }

    deinit { if let child { Subprocess.disconnect(child) } }

    /// Starts the fence unless one is running. After a failure, `tick` retries at `deadline`.
    package func start(on reactor: borrowing Reactor, now: Instant) {
        guard child == nil, !finishing else { return }
        startAt = now.advanced(by: Self.restartPause)
        do throws(SystemError) {
            let made = try Subprocess.spawnFence(program: program, environment: [Subprocess.pathEntry])
            child = made
            clinux_faults_watch(made.process)
            try reactor.registerForReading(made.descriptor, token)
        } catch {
            answers.append(.died("the fence can't be started: \(error)"))
            return end()
        }
        isReady = false
        waiting = [.hello(settings), .peers(boots: boots)]
        if !newVIPs.isEmpty { waiting.append(.probeConflicts(newVIPs)) }
        if forwardTo != nil { waiting.append(.forward(to: forwardTo)) }
        flush()
    }

    /// The PID of the running fence.
    package var process: Int32? { child?.process }

    /// Own the VIPs until `until`. Call it with every renewed lease.
    /// - Parameters:
    ///   - order: numbers the orders to hold or drop; grows by one.
    ///   - release: the payload by which the fence tells the peers that `term`'s lease is released, if this
    ///     process is killed.
    package func hold(until: Instant, term: UInt64, order: UInt64, release: [UInt8]) {
        lastOrder = order
        yields = false
        // The order is lost, and the next `ready` reports it as dropped. Before `ready` it is unknown whether the fence
        // has a gate, and a lease that was granted on the assumption of a gate must not be held without one.
        guard child != nil, isReady else { return lostOrder = order }
        heldTerm = term
        guard waiting.isEmpty else { return flush() }
        // Not queued: a hold would be out of date by the time it could be sent.
        if send(.hold(until: until, term: term, order: order, release: release)) { lastSentOrder = order }
    }

    /// Releases the VIPs. The fence replies with `dropped`.
    package func drop(order: UInt64) {
        lastOrder = order
        yields = false
        guard child != nil else { return lostOrder = order }
        lastSentOrder = order
        put(.drop(order: order))
    }

    /// Stops answering ARP and NDP for the VIPs, but keeps accepting their packets. The fence replies with `dropped`.
    /// Without a usable gate this equals `drop`. Resent to a restarted fence.
    package func yield(order: UInt64) {
        lastOrder = order
        yields = true
        guard child != nil else { return lostOrder = order }
        lastSentOrder = order
        put(.yield(order: order))
    }

    /// Forwards packets of connections that didn't start here along `route`; nil stops forwarding. Call it before the
    /// corresponding `hold`. Resent to a restarted fence.
    package func forward(to route: FlowRoute?) {
        if route == forwardTo { return }
        forwardTo = route
        put(.forward(to: route))
    }

    /// Replaces the traffic split. New connections are diverted until `until`. Repeat an order that has targets: it is dropped
    /// when the fence has no room for it, and a new fence doesn't get it.
    package func split(_ order: SplitOrder, until: Instant) {
        let command = FenceCommand.split(order, until: until)
        if order.targets.isEmpty { return put(command) }
        if waiting.isEmpty { send(command) }
    }

    /// Sets the configured VIPs for this fence and its successors. Only changes are sent.
    /// - Parameter new: indices of the VIPs that the cluster has never owned; see `probeConflicts`.
    package func use(_ vips: [FenceAddress], new: [Int]) {
        if vips == settings.vips { return }
        settings.vips = vips
        newVIPs = new
        put(.vips(vips, new: new))
    }

    /// Makes the fence probe for address conflicts before it adds these VIPs, which the cluster has never owned. Resent
    /// to a restarted fence.
    package func probeConflicts(_ vips: [Int]) {
        if vips == newVIPs { return }
        newVIPs = vips
        put(.probeConflicts(vips))
    }

    /// Sets the routers of the VIPs' links for this fence and its successors. Unless they are nil, the fence reports
    /// what it receives on those links. Only changes are sent.
    package func watchLinks(routers: [FenceRouter]?) {
        if assign(routers, to: &settings.routers) { put(.routers(routers)) }
    }

    /// The order isn't queued, because it would be out of date by the time it could be sent.
    package func link(_ order: LinkOrder) { if waiting.isEmpty { send(.link(order)) } }

    /// Sets the frontends' ports for this fence and its successors. Only changes are sent.
    package func use(ports: [FencePorts]) { if assign(ports, to: &settings.ports) { put(.ports(ports)) } }

    /// Sets the members' boot IDs by index, as returned by `Envelope.knownBoots`. Only changes are sent.
    package func peers(boots: [UInt64]) {
        if boots == self.boots { return }
        self.boots = boots
        put(.peers(boots: boots))
    }

    /// Sets the members' addresses and the gossip keys for this fence and its successors. Only changes are sent.
    package func reconfigure(members: [SocketAddress], naming: Naming, keys: [[UInt8]]) {
        if members == settings.members, naming == settings.naming, keys == settings.keys { return }
        (settings.members, settings.naming, settings.keys) = (members, naming, keys)
        put(.reconfigured(members: members, naming: naming, keys: keys))
    }

    /// Tells the fence to release the VIPs and exit, and disables restarts. Call it on shutdown, after `dropped`.
    package func finish() {
        finishing = true
        put(.bye)
    }

    /// Call when the reactor reports `token`.
    package func ready(on reactor: borrowing Reactor, now: Instant) {
        flush()
        while let descriptor = child?.descriptor {
            switch Subprocess.read(descriptor, max: FenceAnswer.bytesMax) {
            case .bytes(let bytes):
                if let answer = FenceAnswer.decoded(bytes) { record(answer) }
            case .nothing: return
            case .ended, .failed: return died(on: reactor, now)
            }
        }
    }

    /// Call at `deadline`. Extra calls are harmless.
    package func tick(on reactor: borrowing Reactor, now: Instant) {
        endedProcesses.removeAll { Subprocess.reap($0) }
        explainEnd(now)
        if child == nil, now >= startAt { start(on: reactor, now: now) }
        flush()
        retryAt = now.advanced(by: Self.retryPause)
    }

    /// When `tick` is due; nil if there is nothing to do until the fence sends a report.
    package var deadline: Instant? {
        if let ending { return ending.pollAt }
        if child == nil { return finishing ? nil : startAt }
        // Every command other than a hold must reach the fence, so retry soon.
        return waiting.isEmpty ? nil : retryAt
    }

    /// Returns the fence's next report, oldest first.
    ///
    /// `ready` implies that the previous fence, or the previous run of this process, holds nothing any more. To spare
    /// the caller that rule, `ready` is preceded by a `dropped` that covers all orders given to the previous fence.
    package func nextAnswer() -> FenceAnswer? {
        guard !answers.isEmpty, ending == nil else { return nil }
        let answer = answers.removeFirst()
        if answer == .ready { isReady = child != nil }
        return answer
    }

    // MARK: private

    private func record(_ answer: FenceAnswer) {
        switch answer {
        case .ready:
            // Not `lastOrder`: later orders were sent to the fence that has just become ready.
            if let order = lostOrder {
                answers.append(.dropped(order: order, term: lostTerm ?? 0, cause: .expired))
            }
            lostOrder = nil
            lostTerm = nil
            if yields {
                answers.append(answer)
                lastSentOrder = lastOrder
                return put(.yield(order: lastOrder))
            }
        case .dropped(lastSentOrder, let term, let cause):
            heldTerm = nil
            return answers.append(.dropped(order: lastOrder, term: term, cause: cause))
        case .failed(let reason): lastError = reason
        case .recovered: lastError = ""
        default: break
        }
        answers.append(answer)
    }

    /// The last order was to yield.
    private var yields = false
    /// The term that a dead fence may have held, and the last order that was lost with it.
    private var lostTerm: UInt64?
    private var lostOrder: UInt64? = 0

    private func died(on reactor: borrowing Reactor, _ now: Instant) {
        guard let ended = child, !finishing else { return end() }
        // Stop waiting for the exit status of the fence before this one.
        explainEnd(Instant(nanoseconds: .max))
        Subprocess.destroy(ended)
        child = nil
        waiting = []
        lostTerm = heldTerm ?? lostTerm
        lostOrder = lastOrder
        heldTerm = nil
        ending = Ending(
            process: ended.process, index: answers.count, by: now.advanced(by: Self.endingMax), pollAt: now)
        answers.append(.died(lastError))
        lastError = ""
        // Restart at once, subject to `restartPause`: the dead fence's addresses must be cleaned up.
        if now >= startAt { start(on: reactor, now: now) }
    }

    /// Polls for the exit status, which is available a few milliseconds after the fence closed its socket.
    private func explainEnd(_ now: Instant) {
        guard let last = ending, case .died(let words) = answers[last.index] else { return }
        let end = Subprocess.end(of: last.process)
        guard end != nil || now >= last.by else {
            ending?.pollAt = now.advanced(by: Self.exitPollInterval)
            return
        }
        ending = nil
        answers[last.index] = .died(Self.explain(end, words))
        if end == nil { endedProcesses.append(last.process) }
    }

    private static func explain(_ end: Subprocess.End?, _ words: String) -> String {
        let how =
            switch end {
            case .signalled(SIGKILL):
                "the fence was killed (signal 9): it stalled past its lease, the machine ran out of memory, or "
                    + "another process killed it"
            case let end?: "the fence ended (\(end))"
            case nil: "the fence ended"
            }
        return how + (words.isEmpty ? "" : "; its last error: \(words)") + "; starting a new fence"
    }

    private func end() {
        guard let child else { return }
        Subprocess.destroy(child)
        endedProcesses.append(child.process)
        self.child = nil
        waiting = []
    }

    private func put(_ command: FenceCommand) {
        guard child != nil else { return }
        waiting.append(command)
        flush()
    }

    private func flush() {
        while let command = waiting.first, send(command) { waiting.removeFirst() }
    }

    /// Returns false when the socket is full. A dead fence is detected on read, not here.
    @discardableResult
    private func send(_ command: FenceCommand) -> Bool {
        guard let child else { return true }
        let isSent = Subprocess.write(child.descriptor, command.encoded()) != .wouldBlock
        var mayWait = false
        if isSent, case .hold(let until, let term, _, _) = command {
            mayWait = lastHold.map { term == $0.term && until >= $0.until } ?? false
            lastHold = (until, term)
        } else {
            lastHold = nil
        }
        if !mayWait { _ = Subprocess.write(child.doorbell, [1]) }
        return isSent
    }
}
