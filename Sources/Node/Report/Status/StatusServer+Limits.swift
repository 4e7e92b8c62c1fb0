// StatusServer+Limits: the limits of the status port, which shares the control thread with the heartbeats.

import NodeConfiguration

extension StatusServer {
    enum Limit {
        static let connections = 64
        /// Beyond those, for checks of balancers, and as many for the machine itself.
        static let connectionsKept = 8
        /// Of those, event streams.
        static let streams = 24
        static let requestNs: UInt64 = 5_000_000_000
        static let idleNs: UInt64 = 30_000_000_000
        static let answerNs: UInt64 = 15_000_000_000
        /// A planned move first lets what is in flight finish; the node says in time how that ended (`requestMove`), so this
        /// only has to be later.
        static let moveNs = UInt64(Configuration.Timeouts.drainMax.nanoseconds) + answerNs
        static let uploadNs: UInt64 = 60_000_000_000
        /// How long an upload waits for those before it.
        static let uploadQueueNs: UInt64 = 120_000_000_000
        static let writeNs: UInt64 = 10_000_000_000
        static let lingerNs: UInt64 = 1_000_000_000
        /// A comment line on a silent stream, so that both ends notice a dead peer.
        static let streamBeatNs: UInt64 = 15_000_000_000
        /// A stream whose reader is this far behind is closed.
        static let streamBacklogBytes = 64 << 10
        /// What the kernel takes of an answer at once, and so what one turn of a connection sends at most.
        static let socketBytes: Int32 = 128 << 10
        /// Of answers that aren't read yet, each counted once however many readers it has. Beyond it the readers of the oldest
        /// are cut off.
        static let unreadBytes = 64 << 20
        /// What a client may send after a refusal or on a stream, where nothing is expected.
        static let forgottenBytes = 64 << 10
        /// Turns of one connection before others, and the heartbeats, get theirs.
        static let turns = 32
        static let handshakesPerTurn = 4
    }
}
