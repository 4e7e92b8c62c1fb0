// ByteQueue: a FIFO byte queue for HTTP/2, and the allocator of its memory.
//
// A queue has memory only while it holds bytes. A worker reuses freed blocks, so that requests allocate nothing.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc

/// Allocates blocks in size classes of 1 KiB, 4 KiB, 16 KiB and so on, and caches those of up to 1 MiB. One thread
/// only.
struct BlockStore: BitwiseCopyable {
    private struct State {
        /// Free blocks by size, each of which begins with the address of the next.
        var free: InlineArray<6, UnsafeMutableRawPointer?> = .init(repeating: nil)
        var counts: InlineArray<6, Int> = .init(repeating: 0)
    }

    /// The largest size class that is cached.
    static let keptSizeMax = 5

    /// The cache limit per size class. Blocks beyond it are freed at once.
    private static let keptBytesMax = 4 << 20

    private let state: UnsafeMutablePointer<State>

    init() {
        state = .allocate(capacity: 1)
        state.initialize(to: State())
    }

    func free() {
        for size in 0...Self.keptSizeMax {
            while let block = pop(size) { block.deallocate() }
        }
        state.deallocate()
    }

    @inline(__always) static func bytes(_ size: Int) -> Int { 1_024 << (2 * size) }

    /// The smallest size class that holds `count` bytes.
    static func size(for count: Int) -> Int {
        var size = 0
        while bytes(size) < count { size += 1 }
        return size
    }

    private func pop(_ size: Int) -> UnsafeMutableRawPointer? {
        guard size <= Self.keptSizeMax, let block = state.pointee.free[size] else { return nil }
        state.pointee.free[size] = block.load(as: UnsafeMutableRawPointer?.self)
        state.pointee.counts[size] -= 1
        return block
    }

    func acquire(_ size: Int) -> UnsafeMutableRawPointer {
        pop(size) ?? .allocate(byteCount: Self.bytes(size), alignment: 16)
    }

    func release(_ block: UnsafeMutableRawPointer, _ size: Int) {
        guard size <= Self.keptSizeMax, state.pointee.counts[size] * Self.bytes(size) < Self.keptBytesMax else {
            return block.deallocate()
        }
        block.storeBytes(of: state.pointee.free[size], as: UnsafeMutableRawPointer?.self)
        state.pointee.free[size] = block
        state.pointee.counts[size] += 1
    }
}

/// The queue is unbounded: code that lets a peer fill one must enforce a limit (`HTTP2Limits`).
struct ByteQueue: BitwiseCopyable {
    private var memory: UnsafeMutableRawPointer?
    private var size: Int32 = 0
    private var start: Int32 = 0
    private var end: Int32 = 0

    var count: Int { Int(end - start) }
    var isEmpty: Bool { start == end }

    /// The contents; valid until the queue changes.
    var bytes: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: memory.map { $0 + Int(start) }, count: count)
    }

    /// Reserves `count` bytes at the end. Write there, then call `wrote`.
    @inline(__always) mutating func room(_ count: Int, _ store: BlockStore) -> UnsafeMutableRawPointer {
        if let memory, Int(end) + count <= BlockStore.bytes(Int(size)) { return memory + Int(end) }
        return makeRoom(count, store)
    }

    private mutating func makeRoom(_ more: Int, _ store: BlockStore) -> UnsafeMutableRawPointer {
        let held = count
        let needed = BlockStore.size(for: held + more)
        // Compact in place if more bytes were consumed than remain, or if a larger block wouldn't be cached.
        if let memory, needed <= Int(size), Int(start) >= held || Int(size) >= BlockStore.keptSizeMax {
            memmove(memory, memory + Int(start), held)
            (start, end) = (0, Int32(held))
            return memory + held
        }
        let chosen = memory == nil ? needed : max(needed, min(Int(size) + 1, BlockStore.keptSizeMax))
        let fresh = store.acquire(chosen)
        if let memory {
            memcpy(fresh, memory + Int(start), held)
            store.release(memory, Int(size))
        }
        memory = fresh
        size = Int32(chosen)
        start = 0
        end = Int32(held)
        return fresh + held
    }

    @inline(__always) mutating func wrote(_ count: Int) { end += Int32(count) }

    mutating func append(_ bytes: UnsafeRawBufferPointer, _ store: BlockStore) {
        guard let first = bytes.baseAddress, !bytes.isEmpty else { return }
        memcpy(room(bytes.count, store), first, bytes.count)
        wrote(bytes.count)
    }

    @inline(__always) mutating func append(_ text: StaticString, _ store: BlockStore) {
        memcpy(room(text.utf8CodeUnitCount, store), text.utf8Start, text.utf8CodeUnitCount)
        wrote(text.utf8CodeUnitCount)
    }

    /// Discards the first `count` bytes, and releases the memory if the queue becomes empty.
    @inline(__always) mutating func drop(_ count: Int, _ store: BlockStore) {
        start += Int32(count)
        precondition(start <= end)
        if start == end { free(store) }
    }

    /// Moves the first bytes to `target`, as many as fit and at most `most`; returns how many.
    mutating func move(to target: UnsafeMutableRawBufferPointer, atMost most: Int, _ store: BlockStore)
        -> Int
    {
        let moved = min(target.count, most, count)
        guard moved > 0, let memory, let first = target.baseAddress else { return 0 }
        memcpy(first, memory + Int(start), moved)
        drop(moved, store)
        return moved
    }

    /// Sets bits in a byte that is already queued, `distance` bytes before the end.
    mutating func set(_ bits: UInt8, beforeEnd distance: Int) {
        guard let memory, distance > 0, distance <= count else { return }
        let target = memory + Int(end) - distance
        target.storeBytes(of: target.load(as: UInt8.self) | bits, as: UInt8.self)
    }

    mutating func free(_ store: BlockStore) {
        if let memory { store.release(memory, Int(size)) }
        self = ByteQueue()
    }
}

extension ByteQueue {
    mutating func append(_ byte: UInt8, _ store: BlockStore) {
        room(1, store).storeBytes(of: byte, as: UInt8.self)
        wrote(1)
    }

    mutating func append(_ bytes: Span<UInt8>, _ range: Range<Int>, _ store: BlockStore) {
        precondition(range.lowerBound >= 0 && range.upperBound <= bytes.count)
        bytes.withUnsafeBytes { append(UnsafeRawBufferPointer(rebasing: $0[range]), store) }
    }

    mutating func append(lowercasing bytes: Span<UInt8>, _ range: Range<Int>, _ store: BlockStore) {
        let target = room(range.count, store)
        for offset in 0..<range.count {
            target.storeBytes(
                of: Bytes.lowercased(bytes[range.lowerBound + offset]), toByteOffset: offset, as: UInt8.self)
        }
        wrote(range.count)
    }

    /// Appends the lowest `count` bytes of a word, then a range of bytes. Reserves room for the whole word.
    /// - Parameter count: at most 8.
    mutating func append(
        _ word: UInt64, count: Int, then bytes: Span<UInt8>, _ range: Range<Int>, _ store: BlockStore
    ) {
        precondition(range.lowerBound >= 0 && range.upperBound <= bytes.count && 0...8 ~= count)
        let target = room(8 + range.count, store)
        target.storeBytes(of: word.littleEndian, as: UInt64.self)
        bytes.withUnsafeBytes { source in
            if let start = source.baseAddress { memcpy(target + count, start + range.lowerBound, range.count) }
        }
        wrote(count + range.count)
    }

    /// Appends an HTTP/1.1 header line.
    mutating func append(field bytes: Span<UInt8>, name: Range<Int>, value: Range<Int>, _ store: BlockStore) {
        precondition(name.lowerBound >= 0 && name.upperBound <= bytes.count)
        precondition(value.lowerBound >= 0 && value.upperBound <= bytes.count)
        let length = name.count + 2 + value.count + 2
        let target = room(length, store)
        bytes.withUnsafeBytes { source in
            guard let start = source.baseAddress else { return }
            memcpy(target, start + name.lowerBound, name.count)
            memcpy(target + name.count + 2, start + value.lowerBound, value.count)
        }
        target.storeBytes(of: UInt16(0x203a).littleEndian, toByteOffset: name.count, as: UInt16.self)
        target.storeBytes(of: UInt16(0x0a0d).littleEndian, toByteOffset: length - 2, as: UInt16.self)
        wrote(length)
    }
}
