// SimulatedProcess: one run of a node's main process. It runs background work and timers unless it is frozen or has ended.

@testable import Gossip
@testable import NodeDaemon
@testable import NodeSupport
@testable import Proxy

final class SimulatedProcess: WorkRunner, @unchecked Sendable {
    let world: SimulatedWorld
    let id: String
    /// Passes an event to the control thread.
    var handle: (NodeEvent) -> Void = { _ in }
    var canStartThreads = true
    /// By task: how much longer its next run takes.
    var delays: [String: Duration] = [:]
    private(set) var hasEnded = false
    private var postponed: [() -> Void] = []

    init(_ id: String, _ world: SimulatedWorld) { (self.id, self.world) = (id, world) }

    var isFrozen = false {
        didSet { for action in exchange(&postponed, with: []) { schedule(at: world.now, action) } }
    }

    func schedule(at time: Instant, _ action: @escaping () -> Void) {
        world.schedule(at: time) { [self] in
            if hasEnded { return }
            if isFrozen { postponed.append(action) } else { action() }
        }
    }

    /// Does a driver's work after a random delay, and then tells the control thread.
    func wake(_ source: InputSource, withinMs limit: UInt64 = 1, after work: @escaping () -> Void = {}) {
        schedule(at: world.time(withinMs: limit)) { [self] in
            work()
            handle(.ready(source))
        }
    }

    func run(_ name: String, _ work: @escaping @Sendable () -> Void) throws(SystemError) {
        guard canStartThreads else { throw SystemError(call: "pthread_create", code: 11) }
        if let delay = delays.removeValue(forKey: name) {
            return schedule(at: world.now.advanced(by: delay)) { [self] in wake(.tasks, after: work) }
        }
        wake(.tasks, withinMs: world.number(below: 10) == 0 ? 100 : 5, after: work)
    }

    func end() { (hasEnded, postponed, handle) = (true, [], { _ in }) }
}
