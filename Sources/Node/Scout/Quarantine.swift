// Quarantine: health checks, DNS lookups and certificate orders that this node skips because they crashed the scout.
// Pure except `keep`.
//
// The list survives a crash of the main process (CrashMemory). A restart of the service clears it, so everything is
// tried again.

import Gossip
import NodeStorage
import Proxy

package struct Quarantine: Sendable, Equatable {
    /// One crash may be a coincidence, such as memory that something else corrupted.
    static let endsMax = 2

    private var ends: [String: Int] = [:]
    /// The quarantined work, sorted: `check api/api_1`, `name web.internal:8080`, `order www.example.com`.
    package private(set) var works: [String] = []

    func contains(_ work: Work, _ name: String) -> Bool {
        !works.isEmpty && works.contains("\(work.rawValue) \(name)")
    }

    /// The names of the quarantined work of one kind.
    func names(_ work: Work) -> [String] {
        works.filter { $0.hasPrefix("\(work.rawValue) ") }.map { String($0.dropFirst(work.rawValue.count + 1)) }
    }

    /// Records a crash during `work`.
    /// - Returns: whether this crash put it into quarantine.
    mutating func recordCrash(_ work: String) -> Bool {
        ends[work, default: 0] += 1
        guard ends[work, default: 0] >= Self.endsMax, !works.contains(work) else { return false }
        works = (works + [work]).sorted()
        return true
    }

    /// Lifts the quarantine.
    /// - Parameter name: as `works` has it, or without its first word.
    /// - Returns: the entries that were removed.
    mutating func retry(_ name: String) -> [String] {
        let found = works.filter { $0 == name || $0.split(separator: " ", maxSplits: 1).last.map(String.init) == name }
        works.removeAll { found.contains($0) }
        for work in found { ends[work] = nil }
        return found
    }

    // MARK: Surviving a crash

    func keep() {
        var writer = ByteWriter()
        writer.varint(works.count)
        for work in works { writer.string(work) }
        // If the list doesn't fit, the next process starts with none.
        _ = CrashMemory.write(writer.bytes, at: .quarantine)
    }

    static func kept() -> Quarantine {
        var reader = ByteReader(CrashMemory.read(.quarantine) ?? [0])
        var kept = Quarantine()
        kept.works = (0..<reader.count(limit: reader.remaining)).map { _ in reader.string(limit: reader.remaining) }
        return reader.finished ? kept : Quarantine()
    }
}
