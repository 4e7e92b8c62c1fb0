// PublishMessages: what `triad publish` and a node say to each other in `POST /admin/publish`. Pure.
//
// The command repeats one `change` until it gets `done` or an error. Each response names the pieces that the node wants,
// and the next request carries them. Any node can continue a change, because the cluster recognizes its id.
// An error is the status port's usual JSON response.

import Gossip
import Proxy

/// What an operator wants done with a backend's releases.
package enum ReleaseOrder: Equatable, Sendable {
    case publish(Release)
    case back
    case forget
}

package struct PublishRequest: Equatable, Sendable {
    package enum Action: Equatable, Sendable {
        /// The response is `releases`.
        case list
        /// Reads a piece of a kept release's index, so that known content isn't compressed again. The response is `piece`.
        case index(Piece)
        /// - Parameters:
        ///   - id: a random number, the same in all requests of one command.
        ///   - pieces: the bytes of the pieces that the latest response wanted.
        case change(id: UInt64, ReleaseOrder, pieces: [[UInt8]])
    }

    package let backend: String
    package let action: Action

    package init(backend: String, _ action: Action) {
        self.backend = backend
        self.action = action
    }

    package var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.string(backend)
        switch action {
        case .list: writer.byte(1)
        case .index(let piece):
            writer.byte(2)
            writer.pieces([piece])
        case .change(let id, let order, let pieces):
            switch order {
            case .publish(let release):
                writer.byte(3)
                release.write(to: &writer)
            case .back: writer.byte(4)
            case .forget: writer.byte(5)
            }
            writer.fixed64(id)
            writer.blocks(pieces)
        }
        return writer.bytes
    }

    package init?(bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        backend = reader.string(limit: Limits.nameBytesMax)
        func change(_ order: ReleaseOrder) -> Action { .change(id: reader.fixed64(), order, pieces: reader.blocks()) }
        let action: Action? =
            switch reader.byte() {
            case 1: .list
            case 2: reader.pieces().first.map(Action.index)
            case 3: change(.publish(Release(from: &reader)))
            case 4: change(.back)
            case 5: change(.forget)
            default: nil
            }
        guard let action, reader.finished, Limits.isName(backend) else { return nil }
        self.action = action
    }
}

package enum PublishResponse: Equatable, Sendable {
    /// How much of the release a node still lacks, including compressed forms.
    package struct NodeProgress: Equatable, Sendable {
        package let node: String
        package let missingBytes: Int
    }

    package struct Outcome: Equatable, Sendable {
        /// One line for the operator.
        package var text: String
        /// Empty if there is none.
        package var warning = ""
        /// The nodes that serve the current release.
        package var nodes: [String] = []
    }

    /// - Parameter lacking: the reachable nodes that lack the current release of some backend.
    case releases(ReleaseList, lacking: [String])
    /// Empty if this node doesn't have it.
    case piece([UInt8])
    /// - Parameter wanted: at most `Piece.bytesMax` bytes. The node holds an empty response back for half a second.
    case progress(wanted: [Piece], [NodeProgress])
    case done(Outcome, ReleaseList)

    package var bytes: [UInt8] {
        var writer = ByteWriter()
        switch self {
        case .releases(let list, let lacking):
            writer.byte(1)
            writer.block(list.bytes)
            writer.list(lacking) { $0.string($1) }
        case .piece(let bytes):
            writer.byte(2)
            writer.block(bytes)
        case .progress(let wanted, let nodes):
            writer.byte(3)
            writer.pieces(wanted)
            writer.list(nodes) { writer, progress in
                writer.string(progress.node)
                writer.varint(progress.missingBytes)
            }
        case .done(let outcome, let list):
            writer.byte(4)
            writer.block(list.bytes)
            writer.string(outcome.text)
            writer.string(outcome.warning)
            writer.list(outcome.nodes) { $0.string($1) }
        }
        return writer.bytes
    }

    package init?(bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        func list() -> ReleaseList? { ReleaseList(bytes: reader.block(limit: Limits.documentBytesMax)) }
        func names() -> [String] { reader.list { $0.string(limit: Limits.nameBytesMax) } }
        switch reader.byte() {
        case 1:
            guard let list = list() else { return nil }
            self = .releases(list, lacking: names())
        case 2: self = .piece(reader.block(limit: Piece.bytesMax))
        case 3:
            let wanted = reader.pieces()
            let nodes = reader.list {
                NodeProgress(node: $0.string(limit: Limits.nameBytesMax), missingBytes: $0.count(limit: 1 << 40))
            }
            self = .progress(wanted: wanted, nodes)
        case 4:
            guard let list = list() else { return nil }
            let outcome = Outcome(
                text: reader.string(limit: 4_096), warning: reader.string(limit: 4_096), nodes: names())
            self = .done(outcome, list)
        default: return nil
        }
        if !reader.finished { return nil }
    }
}
