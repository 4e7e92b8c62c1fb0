// FirewallWatch: reads the local firewall's rules on a background thread while a port is in doubt, because `nft list
// ruleset` can take seconds. The control thread owns it and never waits.

import NodeFirewall
import NodeSupport
import Proxy
import Synchronization

final class FirewallWatch: Sendable {
    /// The pause between two readings: at least a second, and long enough to keep `nft` below 2% of a CPU.
    private static let pause: (nsMin: UInt64, factor: UInt64) = (1_000_000_000, 50)

    private struct State {
        var causes: [SocketAddress: String]?
        var isReading = false
        /// Invalidates a reading that is under way.
        var generation = 0
        var nextAt: UInt64 = 0
    }

    private let state = Mutex(State())

    /// For each blocked port, the cause and the remedy; nil before the first reading, or if the rules can't be read.
    var causes: [SocketAddress: String]? { state.withLock { $0.causes } }

    /// Discards the last reading, which would be out of date at the next incident.
    func forget() { state.withLock { ($0.causes, $0.nextAt, $0.generation) = (nil, 0, $0.generation &+ 1) } }

    /// Starts a reading if one is due.
    func refresh(_ wanted: () -> [SocketAddress: LocalFirewall.NeededPort]) {
        let start = System.bootNanoseconds()
        let generation: Int? = state.withLock { state in
            if state.isReading || start < state.nextAt { return nil }
            state.isReading = true
            return state.generation
        }
        guard let generation else { return }
        let ports = wanted()
        let thread = try? BackgroundThread(name: "firewall") { [self] in
            let rules = LocalFirewall.rules().map { FirewallRules($0) }
            let causes = rules.map { rules in
                ports.compactMapValues { LocalFirewall.warnings(about: [$0], rules).first }
            }
            let end = System.bootNanoseconds()
            state.withLock { state in
                state.isReading = false
                guard state.generation == generation else { return }
                // A reading that failed doesn't refute the previous one.
                state.causes = causes ?? state.causes
                state.nextAt =
                    end + min(30 * Self.pause.nsMin, max(Self.pause.nsMin, (end - start) * Self.pause.factor))
            }
        }
        if thread == nil { state.withLock { $0.isReading = false } }
    }
}
