// StatusGuesses: throttles and logs wrong admin tokens and passwords per source. Pure.
//
// After a failure, a source's attempts are checked one at a time, with a delay that grows with each failure. The delay
// applies to the source, however many connections it has. A correct token from the same source, such as an operator's
// behind the same NAT, waits in the same queue: at most the port's slots times `pauseNsMax`, which is 3 seconds.
// Rejected: locking a source out, which would let an attacker lock out operators.

import NodeSupport
import Proxy

struct StatusGuesses {
    enum Limit {
        /// Each failure adds this to the delay.
        static let stepNs: UInt64 = 1_000_000
        static let pauseNsMax: UInt64 = 40_000_000
        /// A source is forgotten after this long without a failure.
        static let memoryNs: UInt64 = 600_000_000_000
        static let sources = 1024
        /// The minimum interval between two `denied` events.
        static let silenceNs: UInt64 = 60_000_000_000
    }

    private struct Source {
        var wrong: UInt64 = 0
        var unreported = 0
        var lastNs: UInt64 = 0
        var turnNs: UInt64 = 0
    }

    private var sources: [SocketAddress: Source] = [:]
    private var nextLogNs: UInt64 = 0
    /// Failures since the process started.
    private(set) var count: UInt64 = 0

    /// The earliest time at which the source's next attempt is checked; 0 or a past time: immediately.
    func turnNs(of source: SocketAddress) -> UInt64 { sources[source]?.turnNs ?? 0 }

    mutating func record(wrongOneFrom address: SocketAddress, now: UInt64) {
        if sources[address] == nil, sources.count >= Limit.sources { forget(now: now) }
        count += 1
        var source = sources[address] ?? Source()
        if source.lastNs +| Limit.memoryNs < now { source.wrong = 0 }
        source.wrong += 1
        source.unreported += 1
        source.lastNs = now
        source.turnNs = now + min(source.wrong *| Limit.stepNs, Limit.pauseNsMax)
        sources[address] = source
    }

    /// Drops expired sources. If the table is still full, drops the source whose last failure is the oldest.
    private mutating func forget(now: UInt64) {
        sources = sources.filter { $0.value.lastNs +| Limit.memoryNs >= now }
        guard sources.count >= Limit.sources else { return }
        if let oldest = sources.min(by: { $0.value.lastNs < $1.value.lastNs }) { sources[oldest.key] = nil }
    }

    /// The message to log: for the first failure immediately, then a summary at most once a minute.
    mutating func pollLogLine(now: UInt64) -> MarkedText? {
        guard now >= nextLogNs else { return nil }
        let unreported = sources.filter { $0.value.unreported > 0 }
        guard let worst = unreported.max(by: { $0.value.unreported < $1.value.unreported }) else { return nil }
        nextLogNs = now + Limit.silenceNs
        for address in unreported.keys { sources[address]?.unreported = 0 }
        let sum = unreported.values.reduce(0) { $0 + $1.unreported }
        let others = unreported.count > 1 ? " and \(unreported.count - 1) more" : ""
        let attempts = sum == 1 ? "a wrong admin token or password" : "\(sum) wrong admin tokens or passwords"
        let origin =
            " from \(worst.key.host)\(others): someone is guessing, or a client there uses outdated credentials"
        return "the status port received \(attempts)\(private: origin, as: "")"
    }
}
