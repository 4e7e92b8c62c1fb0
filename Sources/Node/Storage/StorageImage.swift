// StorageImage: the complete state that the log file holds. Recovery builds one from the file. The storage thread keeps
// one up to date, so that it can rewrite the file at any time. Pure.

import Gossip
import ProxySystem

struct StorageImage: Equatable, Sendable {
    /// The cluster and node that wrote the file, such as `web/n1`; empty if unspecified.
    var identity = ""
    /// The highest boot id used so far.
    var boot: UInt64 = 0
    var state = RecoveredState()

    /// The index after which the next entry comes.
    var lastIndex: UInt64 { state.entries.last?.index ?? state.snapshot?.lastIndex ?? 0 }

    /// An operation that is inconsistent with the stored state.
    struct Disorder: Error, Equatable, CustomStringConvertible {
        var description: String
    }

    mutating func apply(_ operation: StorageOperation) throws(Disorder) {
        switch operation {
        case .vote(let term, let votedFor):
            guard term >= state.term else {
                throw Disorder(description: "a vote of term \(term) after term \(state.term)")
            }
            state.term = term
            state.votedFor = votedFor
        case .append(let entries): try append(entries)
        case .snapshot(let snapshot, let discardsLog):
            let covered = discardsLog ? lastIndex : snapshot.lastIndex
            state.entries.removeAll { $0.index <= covered }
            state.snapshot = snapshot
        case .joined(let votesFromTerm): state.votesFromTerm = votesFromTerm
        case .forgotten: state.forget()
        }
    }

    private mutating func append(_ entries: [Entry]) throws(Disorder) {
        guard let first = entries.first else { return }
        let base = state.snapshot?.lastIndex ?? 0
        guard first.index > base, first.index <= lastIndex + 1 else {
            throw Disorder(
                description: "an entry of index \(first.index) where \(base + 1) to \(lastIndex + 1) may follow")
        }
        for (entry, index) in zip(entries, first.index...) where entry.index != index {
            throw Disorder(description: "an entry of index \(entry.index) where \(index) must follow")
        }
        state.entries.removeAll { $0.index >= first.index }
        state.entries.append(contentsOf: entries)
    }
}
