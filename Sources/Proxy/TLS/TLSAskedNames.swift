// TLSAskedNames: the server names that clients requested recently, used to notice a renewed certificate that drops one
// of them. All workers record names on each handshake, which takes a thousand times as long as the lock here.

import Synchronization

public final class TLSAskedNames: Sendable, Equatable {
    /// The table is cleared at this size, so that invented names under a wildcard can't exhaust memory.
    private static let namesMax = 4_096
    private static let keptMs: UInt64 = 24 * 3_600_000

    private let lastMs = Mutex<[String: UInt64]>([:])

    public init() {}

    private static var nowMs: UInt64 { System.bootNanoseconds() / 1_000_000 }

    /// - Parameter name: in lower case.
    public func record(_ name: String) {
        lastMs.withLock { names in
            if names.count >= Self.namesMax, names[name] == nil { names = [:] }
            names[name] = Self.nowMs
        }
    }

    /// The names requested in the last 24 hours.
    public var lately: [String] {
        lastMs.withLock { names in
            names.compactMap { $0.value +| Self.keptMs > Self.nowMs ? $0.key : nil }
        }
    }

    public static func == (left: TLSAskedNames, right: TLSAskedNames) -> Bool { left === right }
}
