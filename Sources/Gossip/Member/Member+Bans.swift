// Member+Bans: the ban clock, and the expiry of bans.
//
// The ban clock starts at the leader's wall-clock time with the first ban, and then runs with the monotonic clock. The
// leader stamps it on every entry about bans, and each follower continues from the last stamp that it applied. So
// neither a step of a wall clock nor a new leader whose wall clock is wrong changes when a ban ends. Only a member that
// has seen no stamp since its start uses its wall clock, which is how the downtime of a whole cluster counts.

/// A reading of the ban clock.
struct BanClock: Sendable {
    let timeMs: UInt64
    let at: Instant
}

extension Member {
    /// While a ban is to expire, the leader stamps an entry at least this often, for members that have restarted.
    private static var stampIntervalMs: UInt64 { 10_000 }
    /// Bans that expire within this time are removed by one entry.
    private static var expiryIntervalMs: UInt64 { 1_000 }

    /// This member's estimate of the ban clock.
    public func banTime(now: Instant) -> UInt64 {
        guard let banClock, !table.bans.isEmpty else { return max(table.bans.clockMs, UInt64(clamping: wallClockMs)) }
        let elapsedMs = UInt64(clamping: banClock.at.duration(to: now).nanoseconds / 1_000_000)
        return max(table.bans.clockMs, banClock.timeMs + elapsedMs)
    }

    /// As leader: the command as it goes into the log.
    mutating func stamped(_ command: Command, now: Instant) -> Command {
        guard case .bans(var change) = command else { return command }
        change.clockMs = banTime(now: now)
        if banClock == nil || table.bans.isEmpty { banClock = BanClock(timeMs: change.clockMs, at: now) }
        return .bans(change)
    }

    /// As leader: appends an entry that advances the clock, if one is due.
    mutating func expireBans(now: Instant) {
        let (clockMs, endMs) = (table.bans.clockMs, table.bans.nextEndMs)
        guard role == .leader, endMs < .max,
            banTime(now: now) >= min(clockMs + Self.stampIntervalMs, max(endMs, clockMs + Self.expiryIntervalMs)),
            hasQuorum(now: now), mayDecide, !unapplied.contains(where: \.command.isOfBans)
        else { return }
        appendAsLeader(stamped(.bans(BanChange(.unban, [])), now: now), request: nil)
        sendAppends(now: now)
    }

    /// Follows the clock of an applied entry, and reports an operator's change.
    mutating func appliedBans(_ entry: Entry, _ outcome: Outcome, now: Instant) {
        // Entries from the disk are history.
        guard case .bans(let change) = entry.command, entry.index > reportedIndex else { return }
        if role != .leader || entry.term != term { banClock = BanClock(timeMs: change.clockMs, at: now) }
        guard outcome == .done, !change.networks.isEmpty else { return }
        announce(LogEvent(kind: .ban, text: change.text))
    }
}

extension Command {
    var isOfBans: Bool { if case .bans = self { true } else { false } }
}

extension BanChange {
    /// `banned 192.0.2.7 for 1h: password guessing`
    public var text: String {
        let names = networks.joined(separator: ", ")
        guard case .ban(let durationMs, let note) = action else {
            return owner.isEmpty ? "unbanned \(names)" : "lifted the ban of \(names) that belongs to \(owner)"
        }
        let units: [(ms: UInt64, name: String)] = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1_000, "s")]
        let unit = units.first { durationMs % $0.ms == 0 } ?? (1, "ms")
        let span = durationMs == 0 ? "without a time limit" : "for \(durationMs / unit.ms)\(unit.name)"
        return "banned \(names) \(span)\(owner.isEmpty ? "" : " (owner \(owner))")\(note.isEmpty ? "" : ": \(note)")"
    }
}
