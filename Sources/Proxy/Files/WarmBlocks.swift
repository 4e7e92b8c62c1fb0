// WarmBlocks: a worker's memory of the blocks that it has recently found in the page cache, so that a request for a busy
// file needs no system call to find that out.

struct WarmBlocks {
    /// The kernel seldom evicts a page this soon after its use. If it does, the worker waits for one read.
    private static let trustedMs: UInt64 = 200
    private static let slotBits: UInt64 = 12

    /// Several blocks may share a slot, which keeps the latest. Empty until `prepare`.
    private var slots: ContiguousArray<(key: UInt64, untilMs: UInt64)> = []

    mutating func prepare() {
        if slots.isEmpty { slots = ContiguousArray(repeating: (0, 0), count: 1 << Int(Self.slotBits)) }
    }

    @inline(__always) private static func slot(of key: UInt64) -> Int {
        Int(truncatingIfNeeded: (key &* 0x9e37_79b9_7f4a_7c15) >> (64 - slotBits))
    }

    /// - Parameter key: the result of `ContentHandle.key`.
    mutating func insert(_ key: UInt64, nowMs: UInt64) { slots[Self.slot(of: key)] = (key, nowMs + Self.trustedMs) }

    /// How many of the `count` bytes at `offset` can be read without the disk.
    @inline(__always) mutating func bytes(of file: ContentHandle, at offset: Int, count: Int, nowMs: UInt64) -> Int {
        var end = offset
        while end < offset + count {
            let block = end / ContentHandle.blockBytes
            let key = file.key(ofBlock: block)
            let known = slots[Self.slot(of: key)]
            if known.key != key || known.untilMs <= nowMs {
                guard file.isCached(block: block) else { break }
                insert(key, nowMs: nowMs)
            }
            end = (block + 1) * ContentHandle.blockBytes
        }
        return min(end - offset, count)
    }
}
