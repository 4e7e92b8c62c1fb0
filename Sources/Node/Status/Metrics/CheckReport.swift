// CheckReport: the result of one leadership check on one node, as the node sends it to the others.

import Gossip
import NodeSupport
import Proxy

package struct CheckReport: Equatable, Sendable {
    /// The order is the wire format.
    package enum State: String, CaseIterable, Sendable { case pending, passing, failing }

    private static let outputBytesMax = 300

    package var name: String
    package var state: State
    /// Why the last run failed, and the last line that a command printed.
    package var output: String

    package init(name: String, state: State, output: String) {
        (self.name, self.state, self.output) = (name, state, String(output.cut(toBytes: Self.outputBytesMax)))
    }

    /// `dns (exit status 1: no response)`
    package var summary: String { output.isEmpty ? name : "\(name) (\(output))" }

    /// - Parameter limit: the output is cut so that the encoding has at most this many bytes.
    func bytes(limit: Int) -> [UInt8] {
        var writer = ByteWriter()
        writer.string(name)
        writer.varint(State.allCases.firstIndex(of: state) ?? 0)
        writer.string(String(output.cut(toBytes: max(0, limit &- writer.bytes.count &- 2))))
        return writer.bytes
    }

    init(from reader: inout ByteReader) {
        name = reader.string(limit: Limits.nameBytesMax).printable
        state = State.allCases.dropFirst(Int(clamping: reader.byte())).first ?? .pending
        output = reader.string(limit: Self.outputBytesMax).printable
    }
}
