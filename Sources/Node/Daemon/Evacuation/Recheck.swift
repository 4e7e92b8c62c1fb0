// Recheck: the servers that have yet to pass a new health check on this node. The agreed health of a server that has just
// failed stays "up" for several checks, which is longer than most drains.

import Gossip
import Proxy

struct Recheck {
    /// By server: a check after this time has passed if the count of failures is still the same.
    private var pending: [String: (since: Instant, failures: UInt64)] = [:]
    private var probeAt: Instant

    /// Servers that this node doesn't reach anyway are left to the agreed health.
    init(_ names: [String], _ scout: any ScoutDriver, now: Instant) {
        probeAt = now
        for name in names {
            if let check = scout.views[name], check.verdict == .up, check.checkedNs > 0 {
                pending[name] = (now, check.failures)
            }
        }
    }

    func awaits(_ name: String) -> Bool { pending[name] != nil }

    mutating func update(_ scout: any ScoutDriver, now: Instant) {
        for (name, before) in pending {
            guard let check = scout.views[name], check.checkedNs >= before.since.nanoseconds else { continue }
            pending[name] = check.failures == before.failures ? nil : (now, check.failures)
        }
        guard now >= probeAt else { return }
        probeAt = now.advanced(by: .seconds(1))
        for name in pending.keys.sorted() { scout.probeNow(name) }
    }
}
