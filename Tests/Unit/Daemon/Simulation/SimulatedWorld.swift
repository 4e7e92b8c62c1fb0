// SimulatedWorld: what simulated nodes share: the clock, the seed's random numbers, the network, the servers and DNS.
// Everything runs on the test's thread, so the drivers are `@unchecked Sendable`.

import Foundation

@testable import Gossip
@testable import NodeDaemon
@testable import NodeSupport
@testable import Proxy

final class SimulatedWorld: NodeClock {
    /// A real directory, which is removed with the world. On a disk, fsync would take most of a test's time.
    let folder = (access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp") + "/triad-test-\(UUID().uuidString)"
    private(set) var now = Instant(nanoseconds: 1_000_000_000_000)
    /// The latest run of each node, by id.
    var nodes: [SimulatedNode] = []
    /// The pairs of nodes that can't reach each other.
    var cuts: Set<Set<String>> = []
    var lossPercent = 0
    /// By node, how often it was killed.
    var kills: [String: Int] = [:]
    let inbox = SimulatedInbox()
    /// Checks of these hosts (`10.0.0.21`) or addresses (`10.0.0.21:80`) fail.
    var failingServers: Set<String> = []
    /// The hosts that each name resolves to.
    var names: [String: [String]] = [:]
    /// A driver has changed what clients get. `onChange` is called after the current action.
    var hasChanged = false
    var onChange: () -> Void = {}
    private(set) var trace: [String] = []
    /// A hash of the times of all actions.
    private(set) var fingerprint: UInt64 = 0
    private(set) var violation: String?
    private var random: SplitMix64
    /// The next action is the last.
    private var actions: [(at: UInt64, run: () -> Void)] = []

    init(seed: UInt64) { random = SplitMix64(state: seed) }

    deinit { try? FileManager.default.removeItem(atPath: folder) }

    var wallMs: Int64 { 1_800_000_000_000 + Int64(now.nanoseconds / 1_000_000) }
    var elapsedSeconds: Double { Double(now.nanoseconds) / 1e9 - 1_000 }

    func node(_ id: String) -> SimulatedNode? { nodes.first { $0.id == id } }

    func connects(_ one: String, _ other: String) -> Bool { cuts.isEmpty || !cuts.contains([one, other]) }

    func isFailing(_ server: SocketAddress) -> Bool {
        !failingServers.isDisjoint(with: [server.host, server.description])
    }

    /// Cuts a node off from the other nodes, but not from clients and servers.
    func isolate(_ id: String) { for node in nodes where node.id != id { cuts.insert([id, node.id]) } }

    // MARK: Chance

    func uniqueID() -> UInt64 { max(1, random.next()) }

    func number(below bound: Int) -> Int { Int(random.next() % UInt64(bound)) }

    func pick<Element>(_ elements: [Element]) -> Element { elements[number(below: elements.count)] }

    /// A time between now and that many milliseconds later.
    func time(withinMs limit: UInt64) -> Instant {
        Instant(nanoseconds: now.nanoseconds + 1 + random.next() % (limit * 1_000_000))
    }

    // MARK: Time

    /// Actions with the same time run in the order of these calls.
    func schedule(at time: Instant, _ action: @escaping () -> Void) {
        let at = max(time.nanoseconds, now.nanoseconds)
        var index = actions.count
        while index > 0, actions[index - 1].at <= at { index -= 1 }
        actions.insert((at, action), at: index)
    }

    /// Runs the next action. If there is none until `end`, moves the clock there and returns false.
    func runNext(until end: Instant) -> Bool {
        guard !actions.isEmpty, actions[actions.count - 1].at <= end.nanoseconds else {
            now = max(now, end)
            return false
        }
        let action = actions.remove(at: actions.count - 1)
        (now, fingerprint) = (Instant(nanoseconds: action.at), fingerprint &* 31 &+ action.at)
        action.run()
        if exchange(&hasChanged, with: false) { onChange() }
        return true
    }

    /// Ends all nodes, which breaks their reference cycles with the world.
    func close() {
        for node in nodes { node.kill() }
        (nodes, actions) = ([], [])
    }

    // MARK: The record

    func log(_ text: String) {
        trace.append(String(format: "%8.3f ", elapsedSeconds) + text.replacingOccurrences(of: folder, with: ""))
    }

    /// Records the first violation of an invariant.
    func fail(_ text: String) {
        guard violation == nil else { return }
        violation = text
        log("VIOLATION \(text)")
    }
}
