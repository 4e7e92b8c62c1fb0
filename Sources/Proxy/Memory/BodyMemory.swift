// BodyMemory: counts the memory that the bodies of requests take in all workers, and decides which body gets more.
//
// Each kind of claim may fill the memory to its own level, so some is always left for a body that has to be completed.
// A backend that has much must stop below that level, so some is also left for other backends.
// Small bodies have a reserve of their own besides, so they don't wait for large ones.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc
import Synchronization

final class BodyMemoryTable: @unchecked Sendable {
    /// The handle that threads use; valid while the table lives.
    let memory: BodyMemory

    init(bytesMax: Int) {
        guard let words = calloc(BodyMemory.wordCount, MemoryLayout<Atomic<Int>>.stride) else {
            preconditionFailure("no memory for the table of body memory")
        }
        memory = BodyMemory(
            bytesMax: bytesMax, words: words.bindMemory(to: Atomic<Int>.self, capacity: BodyMemory.wordCount))
    }

    deinit { free(memory.words) }
}

/// A handle to a `BodyMemoryTable`, without reference counting. Backends are named by slot. Thread-safe.
struct BodyMemory {
    enum Claim {
        /// A body that is kept only for retries.
        case replay
        /// The bytes of a collected body that have arrived.
        case growth
        /// All that a body without a length may still need.
        case completion
        /// The bytes that have arrived of a body without a length, which has this size so far. They come from the reserve.
        case reserve(bodyBytes: Int)
    }

    // Layout. The bytes in use, those of released buffers, the time until which a body waits, the bytes in use of the
    // reserve, and each backend's bytes.
    private static var usedAt: Int { 0 }
    private static var cachedAt: Int { 1 }
    private static var awaitedAt: Int { 2 }
    private static var reservedAt: Int { 3 }
    fileprivate static var wordCount: Int { 4 + ProxyLimits.backendsMax }

    let bytesMax: Int
    fileprivate let words: UnsafeMutablePointer<Atomic<Int>>

    private func at(_ backend: Int) -> Int {
        precondition(0..<ProxyLimits.backendsMax ~= backend)
        return 4 + backend
    }

    /// Whether half of the memory is free.
    var isAmple: Bool { words[Self.usedAt].load(ordering: .relaxed) <= bytesMax / 2 }

    /// Returns false, and takes nothing, if the claim is refused.
    func take(_ bytes: Int, for claim: Claim, backend: Int) -> Bool {
        if case .reserve(let bodyBytes) = claim { return takeFromReserve(bytes, bodyBytes: bodyBytes) }
        let used = words[Self.usedAt].add(bytes, ordering: .relaxed).newValue
        let own = words[at(backend)].add(bytes, ordering: .relaxed).newValue
        let isGranted =
            switch claim {
            case .replay: used <= bytesMax / 2
            case .growth: own <= 3 * (bytesMax / 4 * 3 - used)
            case .completion: used <= (own <= bytesMax / 8 ? bytesMax : bytesMax / 8 * 7)
            case .reserve: false
            }
        if !isGranted { give(bytes, backend: backend) }
        return isGranted
    }

    func give(_ bytes: Int, backend: Int) {
        words[Self.usedAt].subtract(bytes, ordering: .relaxed)
        words[at(backend)].subtract(bytes, ordering: .relaxed)
    }

    /// The fuller the reserve, the smaller the bodies that get more of it. So the beginnings of large ones don't fill it.
    private func takeFromReserve(_ bytes: Int, bodyBytes: Int) -> Bool {
        let free = bytesMax / 16 - words[Self.reservedAt].add(bytes, ordering: .relaxed).newValue
        let isGranted = free >= 0 && bodyBytes <= max(free / 32, Int(ProxyLimits.bodyStepBytes))
        if !isGranted { giveToReserve(bytes) }
        return isGranted
    }

    func giveToReserve(_ bytes: Int) { words[Self.reservedAt].subtract(bytes, ordering: .relaxed) }

    // MARK: released buffers

    /// Returns whether a released buffer may keep its memory. If so, `uncache` must follow.
    func cache(_ bytes: Int) -> Bool {
        let cached = words[Self.cachedAt].add(bytes, ordering: .relaxed).newValue
        if cached + words[Self.usedAt].load(ordering: .relaxed) <= bytesMax / 2 { return true }
        uncache(bytes)
        return false
    }

    func uncache(_ bytes: Int) { words[Self.cachedAt].subtract(bytes, ordering: .relaxed) }

    // MARK: waiting bodies

    func noteWaiting(untilMs: UInt64) { words[Self.awaitedAt].max(Int(untilMs), ordering: .relaxed) }

    /// Whether a body waits for memory, and this backend has enough of it to be a cause.
    func isWanted(from backend: Int, nowMs: UInt64) -> Bool {
        nowMs < words[Self.awaitedAt].load(ordering: .relaxed)
            && words[at(backend)].load(ordering: .relaxed) >= bytesMax / 16
    }
}
