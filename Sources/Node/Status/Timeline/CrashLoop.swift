// CrashLoop: a node whose process keeps ending without a shutdown. Pure. Each absence is too short to be a problem of its
// own, and the node forgets it, so this fact comes from the timeline's events.

import NodeConfiguration
import NodeSupport

package struct CrashLoop: Fact, Equatable {
    /// A loop is this many ends, each within the pause after the one before. It is over when that pause has passed.
    private static let countMin = 4
    private static let pauseMs: Int64 = 60_000

    package let node: String
    /// The ends since the loop began.
    package let count: Int
    private let lastEndMs: Int64
    private let cause: String

    /// The latest loop of each node that has had no other end since, sorted by node.
    /// - Parameter events: oldest first.
    static func all(in events: [KeptEvent]) -> [CrashLoop] {
        let ends = Dictionary(grouping: events.filter { $0.kind == .nodeDown && $0.isDatedByFile }, by: \.subject)
        return ends.values.compactMap(CrashLoop.init).sorted { $0.node < $1.node }
    }

    private init?(_ ends: [KeptEvent]) {
        let pauses = zip(ends, ends.dropFirst()).map { $1.atMs - $0.atMs }
        count = 1 + pauses.reversed().prefix { $0 <= Self.pauseMs }.count
        guard let last = ends.last, count >= Self.countMin else { return nil }
        node = last.subject
        lastEndMs = last.atMs
        cause = last.reason?.predicate ?? ""
    }

    /// The node's clock may be ahead of the reader's.
    func lasts(atMs: Int64) -> Bool { abs(atMs - lastEndMs) <= Self.pauseMs }

    package var problems: [Problem] {
        let text =
            "node \(node) keeps crashing: \(count) times in a row, and the last time it \(cause); look for the cause in "
            + "its log and in the kernel's (journalctl -u triad, journalctl -k)"
        return [Problem(.warning, .crashLoop, node: node, text)]
    }
}
