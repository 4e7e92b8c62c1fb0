// SiteQuery: what nodes ask each other about releases, and the wire format of the questions and responses. Pure.

import Gossip
import Proxy

package enum SiteQuery: Equatable, Sendable {
    /// The response is `PieceBlocks`.
    case pieces([Piece], backend: String)
    /// The response is `SiteStanding`. The node fetches the release with this index, and keeps it while it is asked.
    case standing(of: Content?, backend: String)

    package var bytes: [UInt8] {
        var writer = ByteWriter()
        switch self {
        case .pieces(let pieces, let backend):
            writer.byte(1)
            writer.string(backend)
            writer.pieces(pieces)
        case .standing(let index, let backend):
            writer.byte(index == nil ? 2 : 3)
            writer.string(backend)
            index?.write(to: &writer)
        }
        return writer.bytes
    }

    package init?(bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        let kind = reader.byte()
        let backend = reader.string(limit: Limits.nameBytesMax)
        switch kind {
        case 1: self = .pieces(reader.pieces(), backend: backend)
        case 2: self = .standing(of: nil, backend: backend)
        case 3: self = .standing(of: Content(from: &reader, bytesMax: ReleaseIndex.Limit.indexBytes), backend: backend)
        default: return nil
        }
        guard reader.finished, Limits.isName(backend) else { return nil }
    }
}

/// The bytes of those requested pieces that a node has.
package enum PieceBlocks {
    package static func encode(_ blocks: [[UInt8]]) -> [UInt8] {
        var writer = ByteWriter(reserving: blocks.reduce(8) { $0 +| $1.count +| 4 })
        writer.blocks(blocks)
        return writer.bytes
    }

    /// Empty if the bytes are malformed.
    package static func decode(_ bytes: [UInt8]) -> [[UInt8]] {
        var reader = ByteReader(bytes)
        let blocks = reader.blocks()
        return reader.finished ? blocks : []
    }
}

/// How far one node is with a release, and with the backend's list.
package struct SiteStanding: Equatable, Sendable {
    private static let problemBytesMax = 8_192

    var isWhole = false
    var missingBytes = 0
    /// The node has acted on this revision of the list.
    var revision: UInt64 = 0
    /// It serves the release that is current in that revision, if there is one.
    var servesCurrent = false
    var problem = ""

    init() {}

    /// - Parameter goal: the goal of the step that made the report.
    package init(of index: Content?, _ report: SiteReport, _ goal: SiteGoal) {
        let holding = index.flatMap { report.holdings[$0] } ?? ReleaseHolding()
        isWhole = holding.isWhole
        missingBytes = holding.missingBytes
        revision = report.revision
        servesCurrent = report.served?.index == goal.agreed.list?.current?.index
        problem = report.problem.isEmpty ? holding.problem : report.problem
    }

    package var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.flag(isWhole)
        writer.varint(missingBytes)
        writer.varint(revision)
        writer.flag(servesCurrent)
        writer.string(problem)
        return writer.bytes
    }

    package init?(bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        isWhole = reader.flag()
        missingBytes = reader.count(limit: 1 << 40)
        revision = reader.varint()
        servesCurrent = reader.flag()
        problem = reader.string(limit: Self.problemBytesMax)
        if !reader.finished { return nil }
    }
}
