// BodyBuffers: the part of a `BufferPool` whose buffers hold a request with its whole body. One thread only.
//
// A buffer has room for a head and for a body of 64 KiB, 128 KiB, and so on. Its memory is mapped rather than
// allocated, so that the system gets it back and `bytesMax` bounds what the process really uses. A released buffer keeps
// its memory for the next body of its size, until that memory is needed or has been idle for a second.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc

struct BodyBuffers: ~Copyable {
    private static let bodyBytesMin = 64 << 10

    private struct Entry: BitwiseCopyable {
        /// The next buffer in the same list; -1 for the last.
        var next: Int32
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
        var takenBytes = 0
        var mappedBytes = 0
    }

    private let bytesMax: Int
    private let headBytes: Int
    private let numbers: Range<Int32>
    /// The pool's tables, by buffer number.
    private let memory: UnsafeMutablePointer<UnsafeMutableRawPointer?>
    private let sizes: UnsafeMutablePointer<Int32>
    private let entries: UnsafeMutablePointer<Entry>
    private let lists: UnsafeMutablePointer<Lists>

    /// - Parameter numbers: the entries of `memory` and `sizes` that belong to these buffers.
    init(
        bytesMax: Int, headBytes: Int, numbers: Range<Int32>, memory: UnsafeMutablePointer<UnsafeMutableRawPointer?>,
        sizes: UnsafeMutablePointer<Int32>
    ) {
        self.bytesMax = bytesMax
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

    /// Whether a body of this size can get a buffer.
    func hasRoom(for bodyBytes: Int) -> Bool {
        lists.pointee.takenBytes + size(order: Self.order(bodyBytes)) <= bytesMax
    }

    /// Whether half of the memory is free, and would still be with a buffer for a body of this size.
    func isAmple(with bodyBytes: Int? = nil) -> Bool {
        lists.pointee.takenBytes + (bodyBytes.map { size(order: Self.order($0)) } ?? 0) <= bytesMax / 2
    }

    /// A buffer for a head and a body of this size; nil if there is no room.
    /// - Precondition: the size is at most `BackendRules.bufferedBytesLimit`.
    func acquire(for bodyBytes: Int) -> Int32? {
        let order = Self.order(bodyBytes)
        guard hasRoom(for: bodyBytes), let buffer = pop(order) ?? map(size(order: order)) else { return nil }
        lists.pointee.takenCount += 1
        lists.pointee.takenBytes += size(order: order)
        return buffer
    }

    func release(_ buffer: Int32) {
        let size = Int(sizes[Int(buffer)])
        let order = Self.order(size - headBytes)
        lists.pointee.takenCount -= 1
        lists.pointee.takenBytes -= size
        entries[Int(buffer)] = Entry(next: lists.pointee.idle[order])
        lists.pointee.idle[order] = buffer
    }

    /// Frees the buffers that have been idle since the last call.
    func trim() {
        for order in lists.pointee.idle.indices {
            var buffer = lists.pointee.idle[order]
            lists.pointee.idle[order] = -1
            while buffer >= 0 {
                let entry = entries[Int(buffer)]
                if entry.isStale {
                    unmap(buffer)
                } else {
                    entries[Int(buffer)] = Entry(next: lists.pointee.idle[order], isStale: true)
                    lists.pointee.idle[order] = buffer
                }
                buffer = entry.next
            }
        }
    }

    /// Frees all buffers, before the pool frees its tables.
    func unmapAll() {
        for buffer in numbers.lowerBound..<lists.pointee.unused where memory[Int(buffer)] != nil { unmap(buffer) }
    }

    private static func order(_ bodyBytes: Int) -> Int {
        Int.bitWidth - (max(bodyBytes - 1, 0) / bodyBytesMin).leadingZeroBitCount
    }

    private func size(order: Int) -> Int { headBytes + Self.bodyBytesMin << order }

    private func pop(_ order: Int) -> Int32? {
        let buffer = lists.pointee.idle[order]
        guard buffer >= 0 else { return nil }
        lists.pointee.idle[order] = entries[Int(buffer)].next
        return buffer
    }

    private func map(_ size: Int) -> Int32? {
        for order in lists.pointee.idle.indices {
            while lists.pointee.mappedBytes + size > bytesMax, let idle = pop(order) { unmap(idle) }
        }
        let buffer = lists.pointee.vacant >= 0 ? lists.pointee.vacant : lists.pointee.unused
        guard numbers.contains(buffer),
            let start = mmap(nil, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0), start != MAP_FAILED
        else { return nil }
        if buffer == lists.pointee.vacant {
            lists.pointee.vacant = entries[Int(buffer)].next
        } else {
            lists.pointee.unused += 1
        }
        memory[Int(buffer)] = start
        sizes[Int(buffer)] = Int32(size)
        lists.pointee.mappedBytes += size
        return buffer
    }

    private func unmap(_ buffer: Int32) {
        let size = Int(sizes[Int(buffer)])
        munmap(memory[Int(buffer)], size)
        memory[Int(buffer)] = nil
        lists.pointee.mappedBytes -= size
        entries[Int(buffer)] = Entry(next: lists.pointee.vacant)
        lists.pointee.vacant = buffer
    }
}
