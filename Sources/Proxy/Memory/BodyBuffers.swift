// BodyBuffers: the part of a `BufferPool` whose buffers hold a request with its whole body. One thread only.
//
// A buffer maps addresses for a head and for a body of 64 KiB, 128 KiB, and so on. Its size is the part of them that
// the node has granted (`BodyMemory`). The rest is never touched, and so takes no memory. A released buffer may keep its
// memory for the next body of its order, until it has been idle for a second.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc

struct BodyBuffers: ~Copyable {
    /// The smallest body that a buffer holds, and the step in which buffers grow.
    private static let stepBytes = 64 << 10

    private struct Entry: BitwiseCopyable {
        /// The next buffer in the same list; -1 for the last.
        var next: Int32 = -1
        /// The slot of the backend whose request has the buffer.
        var backend: Int32 = -1
        /// The part of its size that is from the reserve.
        var reserveBytes: Int32 = 0
        var order: UInt8 = 0
        /// The buffer has been idle since the last `trim`.
        var isStale = false
    }

    private struct Lists: BitwiseCopyable {
        /// By order, the first released buffer that has memory; -1 for none.
        var idle = InlineArray<9, Int32>(repeating: -1)
        /// The first number that has lost its memory, and the first that has never had any.
        var vacant: Int32 = -1
        var unused: Int32
        var takenCount = 0
    }

    /// nil: there are no such buffers.
    let shared: BodyMemory?
    private let headBytes: Int
    private let numbers: Range<Int32>
    /// The pool's tables, by buffer number.
    private let memory: UnsafeMutablePointer<UnsafeMutableRawPointer?>
    private let sizes: UnsafeMutablePointer<Int32>
    private let entries: UnsafeMutablePointer<Entry>
    private let lists: UnsafeMutablePointer<Lists>

    /// - Parameter numbers: the entries of `memory` and `sizes` that belong to these buffers.
    init(
        _ shared: BodyMemory?, headBytes: Int, numbers: Range<Int32>,
        memory: UnsafeMutablePointer<UnsafeMutableRawPointer?>, sizes: UnsafeMutablePointer<Int32>
    ) {
        self.shared = shared
        self.headBytes = headBytes
        self.numbers = numbers
        self.memory = memory
        self.sizes = sizes
        entries = .allocate(capacity: Int(numbers.upperBound))
        lists = .allocate(capacity: 1)
        lists.initialize(to: Lists(unused: numbers.lowerBound))
    }

    deinit {
        entries.deallocate()
        lists.deallocate()
    }

    var inUse: Int { lists.pointee.takenCount }

    @inline(__always) func contains(_ buffer: Int32) -> Bool { numbers.contains(buffer) }

    /// A buffer for a head and a body of `bodyBytes`; nil if the claim is refused.
    /// - Parameter expectedBytes: the size up to which the buffer can grow, at most `BackendRules.bufferedBytesLimit`.
    func acquire(for bodyBytes: Int, upTo expectedBytes: Int, _ claim: BodyMemory.Claim, backend: Int) -> Int32? {
        guard let shared else { return nil }
        let order = Self.order(max(bodyBytes, expectedBytes))
        var size = size(for: bodyBytes)
        guard shared.take(size, for: claim, backend: backend) else { return nil }
        let reserveBytes = Self.reserveBytes(of: size, claim)
        var found = popIdle(order)
        if let idle = found, Int(sizes[Int(idle)]) > size {
            if shared.take(Int(sizes[Int(idle)]) - size, for: .replay, backend: backend) {
                size = Int(sizes[Int(idle)])
            } else {
                unmap(idle)
                found = nil
            }
        }
        guard let buffer = found ?? map(order) else {
            give(size, reserveBytes: reserveBytes, backend: backend)
            return nil
        }
        sizes[Int(buffer)] = Int32(size)
        entries[Int(buffer)].backend = Int32(backend)
        entries[Int(buffer)].reserveBytes = Int32(reserveBytes)
        lists.pointee.takenCount += 1
        return buffer
    }

    /// Whether this is one of these buffers, and has addresses for a body of this size.
    func canGrow(_ buffer: Int32, to bodyBytes: Int) -> Bool {
        contains(buffer) && Self.order(bodyBytes) <= entries[Int(buffer)].order
    }

    /// Returns false if the claim is refused.
    /// - Precondition: `canGrow`.
    func grow(_ buffer: Int32, to bodyBytes: Int, _ claim: BodyMemory.Claim) -> Bool {
        precondition(canGrow(buffer, to: bodyBytes))
        let added = max(size(for: bodyBytes) - Int(sizes[Int(buffer)]), 0)
        guard shared?.take(added, for: claim, backend: Int(entries[Int(buffer)].backend)) == true else { return false }
        sizes[Int(buffer)] += Int32(added)
        entries[Int(buffer)].reserveBytes += Int32(Self.reserveBytes(of: added, claim))
        return true
    }

    func release(_ buffer: Int32) {
        let size = Int(sizes[Int(buffer)])
        lists.pointee.takenCount -= 1
        let entry = entries[Int(buffer)]
        give(size, reserveBytes: Int(entry.reserveBytes), backend: Int(entry.backend))
        if shared?.cache(size) == true { pushIdle(buffer, isStale: false) } else { unmap(buffer) }
    }

    /// Frees the buffers that have been idle since the last call.
    func trim() {
        for order in lists.pointee.idle.indices {
            var buffer = lists.pointee.idle[order]
            lists.pointee.idle[order] = -1
            while buffer >= 0 {
                let entry = entries[Int(buffer)]
                if entry.isStale {
                    shared?.uncache(Int(sizes[Int(buffer)]))
                    unmap(buffer)
                } else {
                    pushIdle(buffer, isStale: true)
                }
                buffer = entry.next
            }
        }
    }

    /// Frees all buffers, before the pool frees its tables. `shared` may be gone by then.
    func unmapAll() {
        for buffer in numbers.lowerBound..<lists.pointee.unused where memory[Int(buffer)] != nil { unmap(buffer) }
    }

    private static func reserveBytes(of bytes: Int, _ claim: BodyMemory.Claim) -> Int {
        if case .reserve = claim { bytes } else { 0 }
    }

    private func give(_ size: Int, reserveBytes: Int, backend: Int) {
        shared?.give(size - reserveBytes, backend: backend)
        if reserveBytes > 0 { shared?.giveToReserve(reserveBytes) }
    }

    private static func order(_ bodyBytes: Int) -> Int {
        Int.bitWidth - (max(bodyBytes - 1, 0) / stepBytes).leadingZeroBitCount
    }

    private func size(for bodyBytes: Int) -> Int {
        headBytes + (max(bodyBytes - 1, 0) / Self.stepBytes + 1) * Self.stepBytes
    }

    private func mappedBytes(order: Int) -> Int { headBytes + Self.stepBytes << order }

    private func pushIdle(_ buffer: Int32, isStale: Bool) {
        let order = Int(entries[Int(buffer)].order)
        entries[Int(buffer)].next = lists.pointee.idle[order]
        entries[Int(buffer)].isStale = isStale
        lists.pointee.idle[order] = buffer
    }

    private func popIdle(_ order: Int) -> Int32? {
        let buffer = lists.pointee.idle[order]
        guard buffer >= 0 else { return nil }
        lists.pointee.idle[order] = entries[Int(buffer)].next
        shared?.uncache(Int(sizes[Int(buffer)]))
        return buffer
    }

    private func map(_ order: Int) -> Int32? {
        let buffer = lists.pointee.vacant >= 0 ? lists.pointee.vacant : lists.pointee.unused
        let flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE
        guard numbers.contains(buffer),
            let start = mmap(nil, mappedBytes(order: order), PROT_READ | PROT_WRITE, flags, -1, 0), start != MAP_FAILED
        else { return nil }
        if buffer == lists.pointee.vacant {
            lists.pointee.vacant = entries[Int(buffer)].next
        } else {
            lists.pointee.unused += 1
        }
        memory[Int(buffer)] = start
        entries[Int(buffer)] = Entry(order: UInt8(order))
        return buffer
    }

    private func unmap(_ buffer: Int32) {
        munmap(memory[Int(buffer)], mappedBytes(order: Int(entries[Int(buffer)].order)))
        memory[Int(buffer)] = nil
        entries[Int(buffer)] = Entry(next: lists.pointee.vacant)
        lists.pointee.vacant = buffer
    }
}
