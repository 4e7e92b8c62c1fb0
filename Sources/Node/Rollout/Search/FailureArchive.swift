// FailureArchive: turns failed requests into encrypted records of the journal, and back. Pure, but too slow for the
// control thread.

import Gossip
import NodeCertificates
package import NodeConfiguration
package import NodeStorage
import NodeSupport
package import Proxy

package struct FailureArchive: Sendable {
    /// A payload's first byte.
    private enum Wrapping: UInt8 { case plain, sealed }

    private let vault: Vault
    private let node: String
    /// A single node may have no gossip key. It sends its records nowhere.
    private let allowsPlain: Bool

    /// - Parameter keys: the configured and the retired gossip keys.
    package init(_ configuration: Configuration, node: String, keys: [[UInt8]]) {
        vault = Vault(gossipKeys: keys, purpose: "requests")
        self.node = node
        allowsPlain = configuration.members.count == 1
    }

    static func key(of request: RecordedRequest, on node: String) -> String { "\(node) \(request.serial ?? "")" }

    /// As many of this node's requests as fit into `bytesMax`. A flood can't displace the failures of other sites.
    package func records(of requests: [RecordedRequest], bytesMax: Int) -> [Journal.Record] {
        let groups = requests.map { [$0.backend ?? "", $0.cause?.name ?? "", $0.host.hostName, $0.client.host] }
        var room = bytesMax
        var records: [Journal.Record] = []
        for index in FairOrder.priorities(groups) where room > 0 {
            let request = requests[index]
            let key = Self.key(of: request, on: node)
            guard let payload = wrap(ListedRequest(request, node: node).bytes, key: key) else { return [] }
            let record = Journal.Record(
                key: key, origin: node, atMs: request.timeMs, groups: groups[index], payload: payload)
            room = room -| record.size
            records.append(record)
        }
        return records
    }

    /// nil if the record is malformed, or its gossip key is gone.
    func request(in record: Journal.Record) -> ListedRequest? {
        unwrap(record).flatMap { ListedRequest($0.bytes, timeMs: record.atMs) }
    }

    /// Replacements for the records that the first gossip key hasn't encrypted.
    package func resealed(_ journal: Journal) -> [Journal.Record] {
        journal.records.compactMap { old in
            guard let (bytes, isCurrent) = unwrap(old), !isCurrent, let payload = wrap(bytes, key: old.key),
                payload != old.payload
            else { return nil }
            var record = old
            record.payload = payload
            record.rank += 1
            return record
        }
    }

    private func wrap(_ bytes: [UInt8], key: String) -> [UInt8]? {
        let sealed = vault.seal(bytes, as: key)
        guard sealed != nil || allowsPlain else { return nil }
        var writer = ByteWriter()
        writer.byte((sealed == nil ? Wrapping.plain : .sealed).rawValue)
        writer.raw(sealed ?? bytes)
        return writer.bytes
    }

    private func unwrap(_ record: Journal.Record) -> (bytes: [UInt8], isCurrent: Bool)? {
        let content = Array(record.payload.dropFirst())
        switch record.payload.first.flatMap(Wrapping.init) {
        case .plain: return (content, false)
        case .sealed: return vault.open(Document(name: record.key, revision: 0, bytes: content))
        case nil: return nil
        }
    }
}

extension Configuration.LogSection {
    /// How long the journal keeps a failed request.
    package var requestLifetimeMs: Int64 { Int64(clamping: keep?.wholeMilliseconds ?? 86_400_000) }
}
