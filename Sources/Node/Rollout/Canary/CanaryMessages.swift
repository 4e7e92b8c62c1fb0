// CanaryMessages: the requests and responses of a canary, as parts of `PeerRequest` and `PeerResponse`. Pure.

import Gossip
import Proxy

package struct CanarySession: Sendable, Equatable {
    /// The id of the change or restart. It also selects the clients, so each canary gets other ones.
    package var id: UInt64
    /// The hash of the proposed configuration; nil if the canary tests a new binary.
    package var text: String?
    /// A version of the agreed log in which the change is pending.
    var version: UInt64 = 0
}

package enum CanaryRequest: Sendable, Equatable {
    /// To the canary node: use the configuration, and accept diverted clients.
    case serve(CanarySession)
    /// To the owner: divert new connections of some clients to this node.
    case split(CanarySession, to: String, ports: [UInt16])
    case end(CanarySession)

    var session: CanarySession {
        switch self {
        case .serve(let session), .split(let session, _, _), .end(let session): session
        }
    }

    func write(to writer: inout ByteWriter) {
        writer.fixed64(session.id)
        writer.string(session.text ?? "")
        writer.varint(session.version)
        switch self {
        case .serve: writer.byte(1)
        case .split(_, let node, let ports):
            writer.byte(2)
            writer.string(node)
            writer.varint(ports.count)
            for port in ports { writer.varint(Int(clamping: port)) }
        case .end: writer.byte(3)
        }
    }

    init?(from reader: inout ByteReader) {
        let (id, text) = (reader.fixed64(), reader.string(limit: History.hashLength))
        guard text.isEmpty || History.isHash(text) else { return nil }
        let session = CanarySession(id: id, text: text.isEmpty ? nil : text, version: reader.varint())
        switch reader.byte() {
        case 1: self = .serve(session)
        case 2:
            let node = reader.string(limit: Limits.nameBytesMax)
            let count = reader.count(limit: ProxyLimits.frontendsMax)
            self = .split(
                session, to: node, ports: (0..<count).map { _ in UInt16(clamping: reader.count(limit: 65_535)) })
        case 3: self = .end(session)
        default: return nil
        }
    }
}

/// A participant's state. The last three are final.
package enum CanaryState: Sendable, Equatable {
    case starting, on
    /// The node can't use the proposed configuration.
    case refused(String)
    /// The node can't accept or divert packets.
    case unavailable(String)
    case interrupted(String)
}

package struct CanaryReport: Sendable, Equatable {
    package var state: CanaryState
    var stats = TrafficStats()

    package init(state: CanaryState, stats: TrafficStats = TrafficStats()) {
        (self.state, self.stats) = (state, stats)
    }
}

extension CanaryReport {
    func write(to writer: inout ByteWriter) {
        let (kind, reason): (UInt8, String) =
            switch state {
            case .starting: (0, "")
            case .on: (1, "")
            case .refused(let reason): (2, reason)
            case .unavailable(let reason): (3, reason)
            case .interrupted(let reason): (4, reason)
            }
        writer.byte(kind)
        writer.string(reason)
        stats.write(to: &writer)
    }

    init(from reader: inout ByteReader) {
        let (kind, reason) = (reader.byte(), reader.string(limit: 1 << 16))
        state = [0: .starting, 1: .on, 2: .refused(reason), 3: .unavailable(reason)][kind] ?? .interrupted(reason)
        stats = TrafficStats(from: &reader)
    }
}

/// The owner's response to whether a canary could tell anything.
package struct CanaryOffer: Sendable, Equatable {
    /// The nodes that it can divert clients to.
    package var nodes: [String] = []
    /// Why the canary should be skipped; empty: it shouldn't.
    var skipReason = ""
    var stats = TrafficStats()
}

extension CanaryOffer {
    func write(to writer: inout ByteWriter) {
        writer.strings(nodes)
        writer.string(skipReason)
        stats.write(to: &writer)
    }

    init(from reader: inout ByteReader) {
        self.init(
            nodes: reader.strings(countMax: Limits.membersMax), skipReason: reader.string(limit: 4_096),
            stats: TrafficStats(from: &reader))
    }
}
