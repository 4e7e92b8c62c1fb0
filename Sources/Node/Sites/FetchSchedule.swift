// FetchSchedule: which release a node fetches next, and from which peer. One batch is on its way at a time. Pure.
//
// A peer that has delivered is asked again. When every peer has missed, that release pauses, and the others go on.

package import Gossip

package struct FetchSchedule: Sendable {
    package struct Want: Sendable {
        package enum Urgency: Comparable, Sendable { case current, publishing, earlier }

        package let backend: String
        package let pieces: [Piece]
        fileprivate let index: Content
        fileprivate let urgency: Urgency

        package init(backend: String, index: Content, pieces: [Piece], urgency: Urgency) {
            self.backend = backend
            self.index = index
            self.pieces = pieces
            self.urgency = urgency
        }

        fileprivate var key: Key { Key(backend: backend, index: index) }

        /// The node that gets a release from the command has its next pieces soon.
        fileprivate var pause: Duration { urgency == .publishing ? Publication.Timeout.poll : .seconds(1) }
    }

    fileprivate struct Key: Hashable, Sendable {
        let backend: String
        let index: Content
    }

    private struct Source: Sendable {
        /// Selects the peer.
        var turn = 0
        var misses = 0
        var pausedUntil: Instant?
    }

    private var sources: [Key: Source] = [:]
    private var fetching: (want: Want, peers: Int)?

    package init() {}

    package var isIdle: Bool { fetching == nil }

    /// When `next` must be called again.
    package var deadline: Instant? { isIdle ? sources.values.compactMap(\.pausedUntil).min() : nil }

    /// `missed` or `stored` must follow a result.
    package mutating func next(of wants: [Want], from peers: [String], now: Instant) -> (want: Want, peer: String)? {
        sources = sources.filter { key, _ in wants.contains { $0.key == key } }
        for (key, source) in sources where source.pausedUntil.map({ $0 <= now }) == true {
            sources[key]?.pausedUntil = nil
        }
        let due = wants.filter { sources[$0.key]?.pausedUntil == nil }
        guard !peers.isEmpty, let want = due.min(by: { $0.urgency < $1.urgency }) else { return nil }
        fetching = (want, peers.count)
        return (want, peers[sources[want.key, default: Source()].turn % peers.count])
    }

    /// The peer had none of the pieces, or didn't respond.
    package mutating func missed(now: Instant) {
        guard let (want, peers) = fetching.take() else { return }
        var source = sources[want.key] ?? Source()
        source.turn += 1
        source.misses += 1
        if source.misses >= peers {
            source.misses = 0
            source.pausedUntil = now.advanced(by: want.pause)
        }
        sources[want.key] = source
    }

    /// The peer's pieces are on the disk.
    package mutating func stored() {
        if let (want, _) = fetching.take() { sources[want.key]?.misses = 0 }
    }
}
