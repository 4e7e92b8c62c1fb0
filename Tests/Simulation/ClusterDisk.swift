// ClusterDisk: a node's storage, with the moments between asking and being durable.
//
// It keeps the contract of Persistence.swift: operations in order, completion after all of a ticket are durable. A
// crash loses what wasn't durable, except a prefix that happened to reach the disk, whose last write may be torn. A
// disk that refuses keeps what it was asked and writes it, in order, once it works again; so does one that hangs, and the node
// says so after a while. One that is slow for long makes whatever came in during a write durable with the next one, as the
// product's storage does.

import Gossip

struct ClusterDisk {
    private(set) var durable = RecoveredState()
    private var pending: [(ticket: UInt64, operations: [StorageOperation])] = []
    private var busyUntil: UInt64 = 0
    /// When the last write that was planned begins.
    private var nextBegins: UInt64 = 0
    /// Writes take this long instead of what is usual, for a while.
    var slowness: ClosedRange<UInt64>?
    /// The same for good: no repair changes it.
    var lasting: ClosedRange<UInt64>?
    /// Nothing can be written at present.
    var refuses = false
    /// The same, and nothing fails either.
    var hangs = false
    /// Since when something has been waiting for it.
    var hangingSince: UInt64?
    /// Grew when a write failed and shrinks when all is written.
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
        // Of a write that is cut, the records that are whole count.
        if count < operations.count, case .append(let entries) = operations[count] {
            durable.apply(.append(Array(entries.prefix(Int(torn % UInt64(entries.count + 1))))))
        }
        pending = []
        (busyUntil, nextBegins) = (0, 0)
        (hasFailed, hangingSince) = (false, nil)
    }

    /// It is as quick again as it ever was: what was asked so far is done by then.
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
    /// What a disk holds after that write, in lives and in transcripts.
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
    /// The disk is done with a ticket, or says that it can't be.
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

    /// All that was refused is tried again, in order.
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
