// LabScenario+Rolling: the rolling restart scenario, optionally upgrading to another binary. Followers restart first
// and the leader last, so the VIP moves only once.

import Glibc
import Proxy

extension LabScenarios {
    func roll(_ leader: String) throws -> LabOutcome {
        let from = System.bootNanoseconds()
        var last = (from: from, to: from)
        var troubles: Set<String> = []
        for node in lab.nodes.filter({ $0 != leader }) + [leader] {
            last = try restart(node)
            for other in lab.nodes { troubles.formUnion(cluster.status(other)?.problems ?? []) }
        }
        // Clients notice connections that the drain cut off only when their timeout expires.
        try goOn(until: last.to + 4_000_000_000)
        try cluster.waitUntilSettled()
        var outcome = try outcome(.rolling, from: from, goOn: 1)
        // As in `terminate`, a WebSocket never ends by itself, so it may break at the end of the drain but no earlier.
        let drainEnd = last.from + UInt64((options.rollingDrainSeconds - 0.2) * 1e9)
        let isCutOff = { (result: LoadResult) in
            !result.outcome.isSuccess && result.end >= drainEnd && result.who?.hasPrefix("websocket") == true
        }
        let cutOff = outcome.window.streams.filter(isCutOff).count
        outcome.window.streams.removeAll(where: isCutOff)
        let seconds = Double(System.bootNanoseconds() - from) / 1e9
        outcome.notes.append("\(lab.nodes.count) nodes restarted in \(Int(seconds.rounded()))s")
        if cutOff > 0 { outcome.notes.append("WebSockets closed at the end of the drain: \(cutOff)") }
        if !troubles.isEmpty { outcome.notes.append("problems: \(troubles.sorted().joined(separator: ", "))") }
        verify(&outcome, .nothing(moves: 1))
        return outcome
    }

    /// Restarts one node with SIGTERM, and waits until the next node can be restarted.
    /// - Returns: when the old process was signalled, and when it had exited.
    private func restart(_ node: String) throws -> (from: UInt64, to: UInt64) {
        let from = System.bootNanoseconds()
        try cluster.terminate(node)
        try lab.wait("\(node) ends", seconds: 60) { cluster.hasEnded(node) }
        let end = System.bootNanoseconds()
        guard cluster.exitCode(node) == 0 else {
            throw LabError("\(node) exited with code \(cluster.exitCode(node) ?? -1)")
        }
        if let upgrade = options.upgrade {
            cluster.binaries[node] = cluster.binary(node) == upgrade ? cluster.options.binary : upgrade
        }
        try bringBack(node)
        try lab.wait("\(node) is ready") { cluster.isReady(node) }
        try goOn(until: quietUntil)
        return (from, end)
    }
}
