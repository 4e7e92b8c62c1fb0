// ClusterDisk: a model of a node's storage, including writes that aren't durable yet.
//
// As Persistence.swift requires, operations run in order, and a ticket completes when all its operations are durable. A
// crash keeps only a prefix of the pending writes, and may tear the last one. A failing or hanging disk queues writes
// until it recovers; the node reports a hang after a timeout. A permanently slow disk batches the operations that
// arrive during a write, like the real storage.

import Gossip

struct ClusterDisk {
    private(set) var durable = RecoveredState()
    private var pending: [(ticket: UInt64, operations: [StorageOperation])] = []
    private var busyUntil: UInt64 = 0
    /// When the last write that was planned begins.
    private var nextBegins: UInt64 = 0
    /// Temporary override of the write latency.
    var slowness: ClosedRange<UInt64>?
    /// Permanent override of the write latency.
    var lasting: ClosedRange<UInt64>?
    /// Writes fail.
    var refuses = false
    /// Writes block without an error.
    var hangs = false
    /// When the first write blocked.
    var hangingSince: UInt64?
    /// Set when a write fails, and cleared by a successful retry.
    var hasFailed = false

    var pendingOperations: Int { pending.reduce(0) { $0 + $1.operations.count } }
    var lastTicket: UInt64? { pending.last?.ticket }

    /// Returns when the operations will be durable.
    mutating func submit(_ operations: [StorageOperation], ticket: UInt64, now: UInt64, latency: UInt64) -> UInt64 {
        pending.append((ticket, operations))
        if lasting != nil, now < nextBegins { return busyUntil }
        nextBegins = max(busyUntil, now)
        busyUntil = nextBegins + latency
        return busyUntil
    }

    mutating func complete(ticket: UInt64) {
        while let first = pending.first, first.ticket <= ticket {
            for operation in first.operations { durable.apply(operation) }
            pending.removeFirst()
        }
    }

    /// - Parameters:
    ///   - count: how many of the pending operations were durable after all.
    ///   - torn: decides how much of the write after them is.
    mutating func crash(keeping count: Int, torn: UInt64) {
        let operations = pending.flatMap(\.operations)
        for operation in operations.prefix(count) { durable.apply(operation) }
        // The complete records of a torn write survive.
        if count < operations.count, case .append(let entries) = operations[count] {
            durable.apply(.append(Array(entries.prefix(Int(torn % UInt64(entries.count + 1))))))
        }
        pending = []
        (busyUntil, nextBegins) = (0, 0)
        (hasFailed, hangingSince) = (false, nil)
    }

    /// Clears temporary faults. Pending writes finish by `time`.
    mutating func recover(by time: UInt64) {
        (refuses, hangs, hangingSince) = (false, false, nil)
        slowness = nil
        (busyUntil, nextBegins) = (min(busyUntil, time), min(nextBegins, time))
    }

    /// Another disk took an earlier one's place.
    private(set) var wasReplaced = false

    /// Another disk takes its place.
    mutating func replace() {
        wasReplaced = true
        durable = RecoveredState()
        pending = []
        (busyUntil, nextBegins) = (0, 0)
        hasFailed = false
    }

    /// Written at a start, before anything else.
    mutating func remember(_ roster: Roster) { durable.lastRoster = roster }

    /// Whether this entry, or a snapshot that covers it, survives a crash now.
    func holds(_ entry: Entry) -> Bool {
        if entry.index <= durable.snapshot?.lastIndex ?? 0 { return true }
        guard let first = durable.entries.first?.index, entry.index >= first else { return false }
        let position = Int(entry.index - first)
        return position < durable.entries.count && durable.entries[position] == entry
    }
}

extension RecoveredState {
    /// Applies a write. Simulations and transcripts share this.
    mutating func apply(_ operation: StorageOperation) {
        switch operation {
        case .vote(let term, let votedFor): (self.term, self.votedFor) = (term, votedFor)
        case .append(let fresh):
            guard let first = fresh.first else { return }
            while let last = entries.last, last.index >= first.index { entries.removeLast() }
            let base = snapshot?.lastIndex ?? 0
            let last = entries.last?.index ?? base
            entries += fresh.filter { $0.index > base }
            precondition(first.index <= last + 1, "a hole in the stored log, after \(last): \(first.index)")
        case .snapshot(let snapshot, let discardsLog):
            self.snapshot = snapshot
            entries.removeAll { discardsLog || $0.index <= snapshot.lastIndex }
        case .joined(let votesFromTerm): self.votesFromTerm = votesFromTerm
        case .forgotten: forget()
        }
    }
}

extension ClusterWorld {
    /// Completes a ticket, or reports a storage failure.
    func written(_ node: Int, ticket: UInt64) {
        if nodes[node].disk.hangs { return hang(node, ticket: ticket) }
        nodes[node].disk.hangingSince = nil
        guard nodes[node].disk.refuses || nodes[node].disk.hasFailed else {
            nodes[node].disk.complete(ticket: ticket)
            return step(node, .persisted(ticket: ticket))
        }
        if !nodes[node].disk.hasFailed {
            nodes[node].disk.hasFailed = true
            plan(.retry(node: node, incarnation: nodes[node].incarnation), at: now + 50_000_000)
        }
        step(node, .storageFailed(reason: "no space left on device"))
    }

    private static var silenceMax: UInt64 { 5_000_000_000 }
    private static var pollInterval: UInt64 { 50_000_000 }

    private func hang(_ node: Int, ticket: UInt64) {
        let since = nodes[node].disk.hangingSince ?? now
        nodes[node].disk.hangingSince = since
        plan(.stored(node: node, incarnation: nodes[node].incarnation, ticket: ticket), at: now + Self.pollInterval)
        let wasReported = now >= since + Self.silenceMax + Self.pollInterval
        if now >= since + Self.silenceMax, !wasReported {
            step(node, .storageFailed(reason: "the disk has not answered for 5 s"))
        }
    }

    /// Retries the failed writes in order.
    func retryDisk(_ node: Int) {
        if nodes[node].disk.refuses {
            return plan(.retry(node: node, incarnation: nodes[node].incarnation), at: now + 50_000_000)
        }
        nodes[node].disk.hasFailed = false
        guard let ticket = nodes[node].disk.lastTicket else { return }
        nodes[node].disk.complete(ticket: ticket)
        step(node, .persisted(ticket: ticket))
    }
}
