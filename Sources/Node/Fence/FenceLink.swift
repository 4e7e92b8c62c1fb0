// FenceLink: the main process's end of its fence: starts it, tells it what to do, hears what it did, and starts another
// one when it ends.
//
// Control thread only; nothing here waits, except the fraction of a millisecond that starting a process takes. What
// the fence can't take at the moment (it is stopped, so its queue is full) is left out if it is a `hold`, since the next
// one says the same and more, and repeated until it is taken if it is anything else.

import CLinux
import Glibc
package import Gossip
package import Proxy
import NodeBase

package struct FenceLink: ~Copyable {
    /// Between two starts of a fence that keeps ending.
    static let restartPause: Duration = .milliseconds(100)

    /// Between two tries to tell something to a fence that has no room for it.
    static let retryPause: Duration = .milliseconds(20)

    /// A process that closed its end may take this long to be gone, and to say how it ended.
    private static let endingMax: Duration = .milliseconds(50)
    private static let endingLook: Duration = .milliseconds(2)

    private struct Ending {
        let process: Int32
        /// Of what is to be said of it, among `answers`.
        let place: Int
        let by: Instant
        var lookAt: Instant
    }

    private var settings: FenceSettings
    private let program: String
    private let token: Token
    private var child: ChildProcess?
    private var startAt = Instant(nanoseconds: 0)
    private var retryAt = Instant(nanoseconds: 0)
    private var endedProcesses: [Int32] = []
    /// The last fence, until it is known how it ended: then that is told, and what its successor said meanwhile.
    private var ending: Ending?
    /// What the present fence said last of what it can't do.
    private var lastWords = ""
    private var boots: [UInt64] = []
    private var forwardTo: FlowRoute?
    private var newVIPs: [Int] = []
    /// The main process has heard what this fence can do.
    private var isReady = false
    /// Not taken yet, oldest first; whoever says a `hold` again and again says everything else once.
    private var waiting: [FenceCommand] = []
    private var answers: [FenceAnswer] = []
    /// The term of a hold that the present or the last fence may act on.
    private var heldTerm: UInt64?
    private var finishing = false
    /// The last order given, and the last one that the fence gets: a hold it had no room for never reaches it.
    package private(set) var lastOrder: UInt64 = 0
    private var lastSentOrder: UInt64 = 0

    /// - Parameters:
    ///   - token: what the reactor reports the fence's descriptor with.
    ///   - program: this program itself, unless a test says otherwise.
    package init(settings: FenceSettings, token: Token, program: String = "/proc/self/exe") {
        self.settings = settings
        self.token = token
        self.program = program
    }

    deinit { if let child { System.close(child.descriptor) } }

    /// Starts the fence, or a new one when the last has ended; retries by `deadline` if it can't.
    package mutating func start(on reactor: borrowing Reactor, now: Instant) {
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
        if !newVIPs.isEmpty { waiting.append(.inquire(newVIPs)) }
        if forwardTo != nil { waiting.append(.forward(to: forwardTo)) }
        flush()
    }

    /// The process id of the fence that runs.
    package var process: Int32? { child?.process }

    /// Own the VIPs until `until`. Call it with every renewed lease.
    /// - Parameters:
    ///   - order: numbers the orders to hold or drop; grows by one.
    ///   - release: the payload by which the fence tells the peers that `term`'s lease is released, if this
    ///     process is killed.
    package mutating func hold(until: Instant, term: UInt64, order: UInt64, release: [UInt8]) {
        lastOrder = order
        yields = false
        // Lost; the next fence's `ready` ends it. Before that nobody knows whether this fence has a gate, and a lease that was
        // granted to one behind a gate must not be held by one without.
        guard child != nil, isReady else { return lostOrder = order }
        heldTerm = term
        guard waiting.isEmpty else { return flush() }
        // Not queued: what can't be said now is out of date when it can.
        if send(.hold(until: until, term: term, order: order, release: release)) { lastSentOrder = order }
    }

    /// Let go; answered with `dropped`.
    package mutating func drop(order: UInt64) {
        lastOrder = order
        yields = false
        guard child != nil else { return lostOrder = order }
        lastSentOrder = order
        put(.drop(order: order))
    }

    /// Stop answering for the VIP, but go on with what still comes for it; answered with `dropped`. Without a usable gate
    /// the same as `drop`. It outlives the fence: a new one is told again.
    package mutating func yield(order: UInt64) {
        lastOrder = order
        yields = true
        guard child != nil else { return lostOrder = order }
        lastSentOrder = order
        put(.yield(order: order))
    }

    /// From now on packets of connections that didn't begin here go this way; nil: no more. To be said before the
    /// `hold` that it belongs to. It outlives the fence: a new one is told again.
    package mutating func forward(to route: FlowRoute?) {
        if route == forwardTo { return }
        forwardTo = route
        put(.forward(to: route))
    }

    /// Replaces the traffic split. New connections are diverted until `until`. Repeat an order that has targets: it is dropped
    /// when the fence has no room for it, and a new fence doesn't get it.
    package mutating func split(_ order: SplitOrder, until: Instant) {
        let command = FenceCommand.split(order, until: until)
        if order.targets.isEmpty { return put(command) }
        if waiting.isEmpty { send(command) }
    }

    /// The file has these VIPs now, for this fence and for those to come; only changes are passed on.
    /// - Parameter new: places of those that nobody in the cluster has had yet; see `inquire`.
    package mutating func use(_ vips: [FenceAddress], new: [Int]) {
        if vips == settings.vips { return }
        settings.vips = vips
        newVIPs = new
        put(.vips(vips, new: new))
    }

    /// Nobody in the cluster has had these VIPs yet: the network is asked for them before one is taken. It outlives the fence: a new
    /// one is told again.
    package mutating func inquire(_ vips: [Int]) {
        if vips == newVIPs { return }
        newVIPs = vips
        put(.inquire(vips))
    }

    /// The members' boots by index, as `Envelope.knownBoots` gives them; only changes are passed on.
    package mutating func peers(boots: [UInt64]) {
        if boots == self.boots { return }
        self.boots = boots
        put(.peers(boots: boots))
    }

    /// Where the members are and which keys they know, for this fence and for those to come; only changes are passed on.
    package mutating func reconfigure(members: [SocketAddress], naming: Naming? = nil, keys: [[UInt8]]) {
        if members == settings.members, naming == settings.naming, keys == settings.keys { return }
        (settings.members, settings.naming, settings.keys) = (members, naming, keys)
        put(.reconfigured(members: members, naming: naming, keys: keys))
    }

    /// The fence lets go and ends, and none is started again: for an orderly stop, after `dropped`.
    package mutating func finish() {
        finishing = true
        put(.bye)
    }

    /// Call when the reactor reports `token`.
    package mutating func ready(on reactor: borrowing Reactor, now: Instant) {
        flush()
        while let descriptor = child?.descriptor {
            switch Subprocess.read(descriptor, max: FenceAnswer.bytesMax) {
            case .bytes(let bytes):
                if let answer = FenceAnswer.decoded(bytes) { note(answer) }
            case .nothing: return
            case .ended, .failed: return died(on: reactor, now)
            }
        }
    }

    /// Call at `deadline`, and as often as it suits.
    package mutating func tick(on reactor: borrowing Reactor, now: Instant) {
        endedProcesses.removeAll { Subprocess.reap($0) }
        explainEnd(now)
        if child == nil, now >= startAt { start(on: reactor, now: now) }
        flush()
        retryAt = now.advanced(by: Self.retryPause)
    }

    /// nil: nothing to do before the fence speaks.
    package var deadline: Instant? {
        if let ending { return ending.lookAt }
        if child == nil { return finishing ? nil : startAt }
        // Soon: whatever isn't a hold must reach the fence.
        return waiting.isEmpty ? nil : retryAt
    }

    /// What the fence said, oldest first.
    ///
    /// A `ready` after `died` says also that nothing is held, and the first one the same of the process's former life; so that
    /// nobody has to remember, it is preceded by a `dropped` for every order that the fence which ended was given.
    package mutating func nextAnswer() -> FenceAnswer? {
        guard !answers.isEmpty, ending == nil else { return nil }
        let answer = answers.removeFirst()
        if answer == .ready { isReady = child != nil }
        return answer
    }

    // MARK: private

    private mutating func note(_ answer: FenceAnswer) {
        switch answer {
        case .ready:
            // Not `lastOrder`: later ones have been said to the fence that has just become ready.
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
        case .failed(let reason): lastWords = reason
        case .recovered: lastWords = ""
        default: break
        }
        answers.append(answer)
    }

    /// The last order was to yield.
    private var yields = false
    /// The term that a fence which ended may have held, and the last order that ended with it.
    private var lostTerm: UInt64?
    private var lostOrder: UInt64? = 0

    private mutating func died(on reactor: borrowing Reactor, _ now: Instant) {
        guard let ended = child, !finishing else { return end() }
        // What became of its predecessor is known by now, or never will be.
        explainEnd(Instant(nanoseconds: .max))
        Subprocess.destroy(ended)
        child = nil
        waiting = []
        lostTerm = heldTerm ?? lostTerm
        lostOrder = lastOrder
        heldTerm = nil
        ending = Ending(
            process: ended.process, place: answers.count, by: now.advanced(by: Self.endingMax), lookAt: now)
        answers.append(.died(lastWords))
        lastWords = ""
        // The first time at once, then with a pause: what it left has to be swept.
        if now >= startAt { start(on: reactor, now: now) }
    }

    /// Nothing is waited for: a process is gone some milliseconds after it closed its end.
    private mutating func explainEnd(_ now: Instant) {
        guard let last = ending, case .died(let words) = answers[last.place] else { return }
        let end = Subprocess.end(of: last.process)
        guard end != nil || now >= last.by else {
            ending?.lookAt = now.advanced(by: Self.endingLook)
            return
        }
        ending = nil
        answers[last.place] = .died(Self.explain(end, words))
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

    private mutating func end() {
        guard let child else { return }
        Subprocess.destroy(child)
        endedProcesses.append(child.process)
        self.child = nil
        waiting = []
    }

    private mutating func put(_ command: FenceCommand) {
        guard child != nil else { return }
        waiting.append(command)
        flush()
    }

    private mutating func flush() {
        while let command = waiting.first, send(command) { waiting.removeFirst() }
    }

    /// False when the fence can't take it now. A fence that ended is noticed by reading.
    @discardableResult
    private func send(_ command: FenceCommand) -> Bool {
        guard let child else { return true }
        return Subprocess.write(child.descriptor, command.encoded()) != .wouldBlock
    }
}
