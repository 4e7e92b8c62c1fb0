// PeerEvents: the latest events from the other nodes' bulletins, so that each node can show one timeline for the whole
// cluster. Pure. Control thread.

package struct PeerEvents: Sendable {
    static let eventsPerNodeMax = 64

    private struct Item: Sendable {
        var boot: UInt64
        var sequence: UInt64
        var event: StatusEvent
    }

    /// By node, oldest first.
    private var items: [[Item]]

    package init(nodeCount: Int) { items = Array(repeating: [], count: nodeCount) }

    /// Records a node's events, ignoring duplicates.
    package mutating func record(_ received: [PeerEvent], from node: Int, id: String, boot: UInt64) {
        guard items.indices.contains(node) else { return }
        let fresh = received.filter { item in
            !items[node].contains { $0.boot == boot && $0.sequence == item.sequence }
        }
        guard !fresh.isEmpty else { return }
        for item in fresh {
            let event = StatusEvent(
                atMs: Int64(clamping: item.atMs), node: id, kind: item.kind, text: item.text)
            items[node].append(Item(boot: boot, sequence: item.sequence, event: event))
        }
        items[node].sort { ($0.boot, $0.sequence) < ($1.boot, $1.sequence) }
        items[node] = Array(items[node].suffix(Self.eventsPerNodeMax))
    }

    /// All events, oldest first by the clocks of the nodes that logged them.
    package var events: [StatusEvent] { items.joined().map(\.event).sorted { $0.atMs < $1.atMs } }
}
