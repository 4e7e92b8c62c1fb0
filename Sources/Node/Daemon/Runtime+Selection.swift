// Runtime+Selection: connects the core's selected servers (`balance: "single"`) with the data plane.
//
//   core: selections, session lease ──▶ server table, then the lease with a new number ──▶ workers
//   core: `selectionsInEffect` ◀── all workers have closed the other servers' sessions and acknowledged that number

import Gossip
import NodeConfiguration
import NodeStatus
import Proxy

/// What the core and the workers were last told about selections.
struct SelectionHandoff {
    var lease = SessionLease()
    /// The digest of the selections that `lease.number` stands for, and whether the workers have yet to acknowledge it.
    var digest: UInt64 = 0
    var isPending = false
    var backends: [SingleBackend] = []
}

extension Runtime {
    /// Tells the core of changed backends and of the workers' acknowledgement. Call it before `tellServers`.
    func reportSelections(now: Instant) {
        if published.stale == .all {
            let backends = servers.singleBackends
            if backends != selections.backends {
                selections.backends = backends
                feed(.singleBackends(backends), now: now)
            }
        }
        guard selections.isPending, dataPlane.acknowledgedLease == selections.lease.number,
            kernel.forwarder == nil || kernel.report.selection == selections.lease.number
        else { return }
        selections.isPending = false
        feed(.selectionsInEffect(digest: selections.digest), now: now)
    }

    /// Gives the workers the session lease. Call it after `tellServers`: a lease must not arrive before its table.
    func renewSessionLease() {
        var lease = selections.lease
        lease.endMs = (core.sessionLeaseEnd?.nanoseconds ?? 0) / 1_000_000
        if core.table.selections.digest != selections.digest {
            (selections.digest, selections.isPending) = (core.table.selections.digest, true)
            lease.number += 1
        }
        guard lease != selections.lease else { return }
        selections.lease = lease
        dataPlane.renew(lease)
    }

    /// The nodes that must announce a newer wire version before a server can be selected.
    var nodesWithoutSelections: [String] {
        guard core.wireVersion < WireVersion.selections else { return [] }
        return configuration.members.filter { core.wireVersion(of: $0) ?? 0 < WireVersion.selections }
            .map { configuration.nodes[$0.index].id }
    }

    /// Why backends can't get the server that they need.
    func selectionFacts(now: Instant) -> [SelectionFact] {
        selections.backends.compactMap { backend in
            guard let selected = core.table.selections[backend.name] else {
                let old = core.hasQuorum(now: now) ? nodesWithoutSelections : []
                return old.isEmpty ? nil : SelectionFact(backend: backend.name, .oldNodes(old))
            }
            let health = core.table[ServerID(backend: backend.name, server: selected.name)]?.health
            guard core.lacksDisks || core.isForced, !selected.isOpen || health != .up else { return nil }
            return SelectionFact(backend: backend.name, .cannotCommit)
        }
    }
}
