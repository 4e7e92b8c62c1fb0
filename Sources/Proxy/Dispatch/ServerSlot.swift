// ServerSlot: a server's entry in a routing snapshot, identified by its metrics slot instead of its id.

struct ServerSlot: Sendable, Equatable {
    let slot: Int
    /// The hash of its id.
    let key: UInt64
    let address: SocketAddress
    let weight: Int
    var usable: Bool
    let isBackup: Bool
    let upSinceMs: Int64
    /// 0: unlimited.
    let connectionsMax: Int
    let isDown: Bool
    var names = ServerNames()
    var selection = ServerSelection.unrestricted
    var cohort = Cohort.both
    var newPercent: UInt8 = 0
    var failsCheck = false
    var mayBeBusy = false
    var lastResortSinceMs: Int64?
    var isUnavailable = false
    var isCanary = false
    var mayBeRestarting = false

    var balanced: Balancer.Server {
        Balancer.Server(
            slot: slot, key: key, weight: weight, isUsable: usable, isBackup: isBackup, upSinceMs: upSinceMs,
            cohort: cohort)
    }

    /// Without a `SessionLease`, the selected server is excluded too.
    func applying(hasLease: Bool) -> ServerSlot {
        guard selection == .selected, !hasLease else { return self }
        var entry = self
        entry.selection = .excluded
        entry.usable = false
        return entry
    }
}

/// The servers of a backend, by its slot.
struct BackendSlots: Sendable, Equatable {
    let slot: Int
    var servers: [ServerSlot]
    /// As in `BackendServers`.
    var lacksAddresses = false
    var awaitsChecks = false

    /// A server that failed this much earlier than the last one has a fault of its own.
    private static var sameIncidentMs: Int64 { 60_000 }

    /// The slots of the servers that get requests although they fail their check; empty while any server is usable.
    var lastResorts: Set<Int> {
        guard !servers.contains(where: { $0.usable && $0.weight > 0 }) else { return [] }
        let eligible = servers.filter { $0.weight > 0 && $0.selection == .unrestricted }
        guard let latestMs = eligible.compactMap(\.lastResortSinceMs).max() else { return [] }
        let recent = eligible.filter { server in
            server.lastResortSinceMs.map { $0 >= latestMs -| Self.sameIncidentMs } ?? false
        }
        return Set(recent.filter { !$0.isUnavailable }.map(\.slot))
    }
}
