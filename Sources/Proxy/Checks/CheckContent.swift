// CheckContent: compares the bodies of HTTP health checks, to find a server that differs from most of its backend.
// Pure.

/// A server's last response body, for comparison with the other servers of its backend.
struct CheckContent: Sendable, Equatable {
    /// FNV-1a of the body. A weak hash is enough, because servers are trusted.
    private(set) var hash: UInt64
    /// When this body was first and last seen.
    private(set) var sinceNs: UInt64
    private(set) var seenNs: UInt64

    /// - Parameter before: the same server's previous content.
    init(_ body: [UInt8], nowNs: UInt64, before: CheckContent?) {
        hash = body.reduce(0xcbf2_9ce4_8422_2325) { ($0 ^ UInt64(truncatingIfNeeded: $1)) &* 0x100_0000_01b3 }
        seenNs = nowNs
        sinceNs = before?.hash == hash ? before?.sinceNs ?? nowNs : nowNs
    }

    /// Returns a failure reason if a majority of the backend's servers, counting this one in the total, return one
    /// other body. Another server counts only if it was checked after this server's body changed. Otherwise, when the
    /// content changes everywhere at once, the first server checked would seem to differ.
    func difference(from others: [CheckContent]) -> String? {
        let all = others.count + 1
        var alike: [UInt64: Int] = [:]
        for other in others where other.hash != hash && other.seenNs >= sinceNs { alike[other.hash, default: 0] += 1 }
        return alike.values.first { $0 > all / 2 }.map {
            "differs from the majority: \($0) of \(all) servers agree on another body"
        }
    }
}

/// Counts a backend's servers by their last body, updated with each response. This avoids comparing a server with all
/// others while it agrees with the majority or there is no majority.
struct ContentTally {
    private var counts: [UInt64: Int] = [:]
    private var total = 0
    /// The hash of the body that more than half of the servers returned.
    private(set) var majority: UInt64?

    mutating func replace(_ before: CheckContent?, with after: CheckContent?) {
        if let before, let count = counts[before.hash] {
            counts[before.hash] = count == 1 ? nil : count - 1
            total -= 1
        }
        if let after {
            counts[after.hash, default: 0] += 1
            total += 1
            if isMajority(after.hash) { majority = after.hash }
        }
        if let majority, isMajority(majority) { return }
        // Only the removal of a server can give the majority to a body whose count didn't grow.
        majority = after == nil ? counts.keys.first(where: isMajority) : nil
    }

    private func isMajority(_ hash: UInt64) -> Bool { (counts[hash] ?? 0) > total / 2 }
}
