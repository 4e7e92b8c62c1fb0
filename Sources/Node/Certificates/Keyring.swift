// Keyring: remembers the gossip keys that were removed from the key file, because documents may still be encrypted with
// them. Such a retired key only decrypts documents. It never signs, verifies or encrypts anything.
//
// The file `keyring` in the data directory has one record for each configured key: the keys that this node knew before
// it, encrypted with it. So a new key recovers the old ones after a restart, and a leaked old key reveals no newer one.

import Gossip
import NodeSupport
import Synchronization

package final class Keyring: Sendable {
    package typealias Key = [UInt8]

    private enum Limit {
        static let retiredKeys = 8
        static let records = 32
        static let fileBytes = 64 << 10
    }

    /// The oldest first.
    private let known = Mutex<[Key]>([])
    private let problem = Mutex<String?>(nil)

    package init() {}

    /// The keys for the documents' `Vault`: the configured ones, then the retired ones.
    package func documentKeys(_ configured: [Key]) -> [Key] {
        configured.isEmpty ? [] : configured + known.withLock { $0.filter { !configured.contains($0) } }
    }

    /// Returns once why the file couldn't be updated.
    package func pollError() -> String? { problem.withLock { $0.take() } }

    /// Call it before the node uses these keys, from one thread at a time. It blocks until the file is durable. A disk
    /// error is only reported, because it must not keep a leaked key in use.
    package func remember(_ configured: [Key], in directory: String) {
        if configured.isEmpty { return }
        let path = StateFile.keyring.path(in: directory)
        let before = known.withLock { $0 }
        let bytes = (try? Disk().read(path, limit: Limit.fileBytes)) ?? []
        let records = KeyringRecord.all(in: bytes).map { (record: $0, keys: $0.open(with: configured + before)) }
        let stored = records.compactMap(\.keys)
        var all: [Key] = []
        // If several keys are new to this node, the one that signs counts as the newest.
        for key in Array(stored.joined()) + before + configured.reversed() where !all.contains(key) { all.append(key) }
        let retired = all.filter { !configured.contains($0) }.suffix(Limit.retiredKeys)
        let keys = Array(retired) + all.filter(configured.contains)
        known.withLock { $0 = keys }

        let indices = retired.count..<keys.count
        if stored == indices.map({ Array(keys[...$0]) }) { return }
        // A start with the wrong key file must not destroy the records of the right one.
        let foreign = records.filter { $0.keys == nil }.map(\.record)
        let own = indices.map { KeyringRecord(keys[$0], earlier: keys[..<$0]) }
        var writer = ByteWriter()
        for record in (own + foreign).prefix(Limit.records) { record.write(to: &writer) }
        do {
            try Disk().replace(path, with: writer.bytes)
        } catch {
            guard keys.count > 1 else { return }
            let remedy = "Keep a copy of the old key until the status no longer mentions it"
            problem.withLock { $0 = "this node can't store its earlier gossip keys: \(error). \(remedy)" }
        }
    }
}
