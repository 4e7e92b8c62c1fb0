// Admissions: the machines that each join code has admitted, with their node names. It is an agreed document, so any
// node can admit the next machine, and a code admits only two machines whichever nodes they contact.

import Gossip
import NodeSupport
import Proxy

package struct Admissions: Sendable, Equatable {
    package static let document = "admissions"
    private static let countMax = 64
    private static let layout: UInt8 = 1

    struct Entry: Sendable, Equatable {
        var code: UInt64
        var node: String
        var address: String
    }

    /// Oldest first.
    private(set) var entries: [Entry] = []

    init() {}

    /// A machine is identified by its address, so it may repeat its request, and a reinstalled machine gets its former
    /// name.
    /// - Parameters:
    ///   - nodes: the nodes in the cluster's file.
    ///   - limit: the number of machines that the code admits.
    /// - Returns: the machine's node name; nil: other machines have used up the code.
    mutating func admit(_ address: String, by code: UInt64, beside nodes: [NodeList.Machine], limit: Int = 2) -> String?
    {
        let same = entries.filter { $0.code == code }
        if let former = same.first(where: { $0.address == address }) { return former.node }
        if same.count >= limit { return nil }
        let former = nodes.first { $0.address == address }?.id ?? entries.last { $0.address == address }?.node
        let node = former ?? Self.name(beside: [nodes.map(\.id), entries.map(\.node)].flatMap(\.self))
        entries.append(Entry(code: code, node: node, address: address))
        if entries.count > Self.countMax { entries.removeFirst() }
        return node
    }

    package func nodes(by code: UInt64) -> [String] { entries.filter { $0.code == code }.map(\.node) }

    /// The next unused name in the sequence `n1`, `n2`, `n3`.
    private static func name(beside names: [String]) -> String {
        let numbers = names.filter { $0.first == "n" }.map { $0.dropFirst() }.compactMap { Int($0) }
        return "n\((numbers.max() ?? names.count) +| 1)"
    }

    var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 2_048)
        writer.byte(Self.layout)
        writer.varint(entries.count)
        for entry in entries {
            writer.fixed64(entry.code)
            writer.string(entry.node)
            writer.string(entry.address)
        }
        return writer.bytes
    }

    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        guard reader.byte() == Self.layout else { return nil }
        let count = reader.count(limit: Self.countMax)
        while entries.count < count, !reader.failed {
            entries.append(
                Entry(
                    code: reader.fixed64(), node: reader.string(limit: Limits.nameBytesMax),
                    address: reader.string(limit: 64)))
        }
        if reader.failed { return nil }
    }
}
