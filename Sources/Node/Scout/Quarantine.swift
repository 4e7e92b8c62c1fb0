// Quarantine: checks, names and orders that ended their process so often that this node leaves them out. Pure but for `keep`.
//
// It outlives a fault of the main process (CrashMemory). A new start of the service begins without: what was left out is tried again.

import Gossip
import Proxy

struct Quarantine: Sendable, Equatable {
    /// Once may have been chance: memory that something else had damaged.
    static let endsMax = 2

    private var ends: [String: Int] = [:]
    /// `check api/api_1`, `name web.internal:8080`, `order www.example.com`, in this order.
    private(set) var works: [String] = []

    func contains(_ work: Work, _ name: String) -> Bool {
        !works.isEmpty && works.contains("\(work.rawValue) \(name)")
    }

    /// Of all works of a kind.
    func names(_ work: Work) -> [String] {
        works.filter { $0.hasPrefix("\(work.rawValue) ") }.map { String($0.dropFirst(work.rawValue.count + 1)) }
    }

    /// A process ended while it was at that.
    /// - Returns: whether it is left out from now on.
    mutating func note(_ work: String) -> Bool {
        ends[work, default: 0] += 1
        guard ends[work, default: 0] >= Self.endsMax, !works.contains(work) else { return false }
        works = (works + [work]).sorted()
        return true
    }

    /// Takes it in again.
    /// - Parameter name: as `works` has it, or without its first word.
    /// - Returns: what that was.
    mutating func retry(_ name: String) -> [String] {
        let found = works.filter { $0 == name || $0.split(separator: " ", maxSplits: 1).last.map(String.init) == name }
        works.removeAll { found.contains($0) }
        for work in found { ends[work] = nil }
        return found
    }

    // MARK: for the next life

    func keep() {
        var writer = ByteWriter()
        writer.varint(works.count)
        for work in works { writer.string(work) }
        // Too many, and the next life has to find out by itself.
        _ = CrashMemory.write(writer.bytes, at: .leftOut)
    }

    static func kept() -> Quarantine {
        var reader = ByteReader(CrashMemory.read(.leftOut) ?? [0])
        var kept = Quarantine()
        kept.works = (0..<reader.count(limit: reader.remaining)).map { _ in reader.string(limit: reader.remaining) }
        return reader.finished ? kept : Quarantine()
    }
}
