// StatusServer+Limits: the limits of the status port, which shares the control thread with the heartbeats.

import NodeConfiguration

extension StatusServer {
    enum Limit {
        static let connections = 64
        /// Additional slots reserved for health checks, and as many again for the local machine.
        static let connectionsKept = 8
        /// How many of `connections` may be event streams.
        static let streams = 24
        static let requestNs: UInt64 = 5_000_000_000
        static let idleNs: UInt64 = 30_000_000_000
        static let uploadNs: UInt64 = 60_000_000_000
        /// How long an upload waits for those before it.
        static let uploadQueueNs: UInt64 = 120_000_000_000
        static let writeNs: UInt64 = 10_000_000_000
        static let lingerNs: UInt64 = 1_000_000_000
        /// A comment line on a silent stream, so that both ends notice a dead peer.
        static let streamBeatNs: UInt64 = 15_000_000_000
        /// A stream whose reader is this far behind is closed.
        static let streamBacklogBytes = 64 << 10
        /// The socket's send buffer, which also bounds what one connection sends per loop iteration.
        static let socketBytes: Int32 = 128 << 10
        /// The total size of unread responses, each counted once however many readers it has. Above it, the readers of
        /// the oldest response are disconnected.
        static let unreadBytes = 64 << 20
        /// What a client may send after a refusal or on a stream, where nothing is expected.
        static let forgottenBytes = 64 << 10
        /// The steps that one connection may take before it yields to other connections and the heartbeats.
        static let turns = 32
        static let handshakesPerTurn = 4
    }
}
