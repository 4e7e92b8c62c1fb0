// JournalPeers: decides when to fetch records from the other nodes' journals. Pure.
//
// A node's metrics have a number that changes when it has made new records. A fetch also returns the node's copies of
// others' records. So all nodes are asked again when one comes or goes: it may have told only some of them.

import Gossip
import NodeRollout
import NodeStatus
import NodeStorage

struct JournalPeers {
    /// In a node's metrics: it keeps no such journal. Higher numbers count changes.
    static let off: UInt64 = 1
    private static let retryPause = Duration.seconds(5)

    /// A fetch is due when this changes.
    private struct Occasion: Equatable {
        let boot: UInt64
        let version: UInt64
        let reachable: [MemberID]
    }

    private struct Peer {
        var cursor = JournalCursor()
        var fetchedFor: Occasion?
        var isFetching = false
        var failure: (text: String, retryAt: Instant)?
    }

    private let kind: Journal.Kind
    private var peers: [String: Peer] = [:]

    init(_ kind: Journal.Kind) { self.kind = kind }

    mutating func queries(_ view: NodeView) -> [Query] {
        let reachable = view.otherMembers.filter(view.isAlive)
        return reachable.compactMap { member in
            let name = view.name(member)
            var peer = peers[name] ?? Peer()
            let occasion = Occasion(
                boot: view.boots[member.index], version: view.freshMetrics(of: member)?[kind.field] ?? 0,
                reachable: reachable)
            let isPausing = peer.failure.map { view.now < $0.retryAt } ?? false
            guard occasion.version > Self.off, occasion != peer.fetchedFor, !peer.isFetching, !isPausing else {
                return nil
            }
            peer.fetchedFor = occasion
            peer.isFetching = true
            peers[name] = peer
            return Query(request: .journal(kind, after: peer.cursor), node: name, sender: .journal(kind))
        }
    }

    /// - Returns: the encoded records.
    mutating func finish(_ query: Query, _ result: PeerResult, now: Instant) -> ArraySlice<UInt8>? {
        guard var peer = peers[query.node] else { return nil }
        defer { peers[query.node] = peer }
        peer.isFetching = false
        switch result {
        case .success(.content(let bytes)):
            peer.cursor = JournalCursor(bytes)
            peer.failure = nil
            return bytes.dropFirst(JournalCursor.length)
        case .success: return nil
        case .failure(let error):
            peer.fetchedFor = nil
            // A node that has just restarted often fails once.
            peer.failure = (error.description, peer.failure == nil ? now : now.advanced(by: Self.retryPause))
            return nil
        }
    }

    /// Why the records of other nodes may be missing.
    func problems(_ view: NodeView) -> [String] {
        view.otherMembers.compactMap { member in
            let cause = view.isAlive(member) ? peers[view.name(member)]?.failure?.text : "it is unreachable"
            return cause.map { "events that only \(view.name(member)) knows may be missing: \($0)" }
        }
    }
}
