// BufferPool: a worker's buffers, identified by number, and all operations on their bytes. One thread only.
//
// A connection takes a buffer when bytes arrive and returns it when they have been sent, so an idle connection has
// none. Small buffers are limited only by the number of connections, and there are a few large ones for long bodies.
// `bodies` has those that hold a whole request. Large buffers have the lowest numbers, and small ones the highest.
// The free list is LIFO, because the most recently used buffer is still in the cache. After a peak, `trim` returns
// memory to the system gradually: freeing it at once would make a fluctuating load allocate for every request. Every
// operation checks its bounds.
// Unsafe code is allowed in this file (see TidyTests).

import CLinux
import Glibc

/// Bytes `start ..< end` of a buffer; no buffer when `buffer` is negative.
struct BufferRange: BitwiseCopyable {
    var buffer: Int32 = -1
    var start: Int32 = 0
    var end: Int32 = 0

    var hasBuffer: Bool { buffer >= 0 }
    var isEmpty: Bool { start == end }
    var count: Int { Int(end - start) }

    /// - Parameter range: offsets relative to `start`.
    func part(_ range: Range<Int>) -> BufferRange {
        BufferRange(buffer: buffer, start: start + Int32(range.lowerBound), end: start + Int32(range.upperBound))
    }
}

struct BufferPool: ~Copyable {
    let smallBytes: Int
    /// The address of each buffer that has memory.
    private let memory: UnsafeMutablePointer<UnsafeMutableRawPointer?>
    // WHY behind a pointer: taking a buffer then does not mutate the pool, so a worker can use the pool and its other
    // fields in one expression. And Swift copies a larger pool for each call.
    private let state: UnsafeMutablePointer<State>

    private struct State: ~Copyable {
        let bodies: BodyBuffers
        let capacity: Int
        /// The sizes of the buffers below `firstSmall`.
        let sizes: UnsafeMutablePointer<Int32>
        /// Stacks of free small buffers: those that have memory, and those whose memory was released.
        let freeStack: UnsafeMutablePointer<Int32>
        let bareStack: UnsafeMutablePointer<Int32>
        var free = 0
        /// The least that `free` was since the last `trim`.
        var leastFree = 0
        var bare = 0
        var made = BufferPool.firstSmall
        /// A bit per large buffer.
        var freeLarge: UInt64 = (1 << UInt64(ProxyLimits.largeBuffersMax)) - 1
    }

    /// `state` has whole pairs of cache lines, which processors fetch together. Each request changes it several times,
    /// so it must not share a line with another worker's.
    private static let linePairBytes = 128
    /// Free small buffers that always keep their memory.
    private static let keptMin = 64
    /// Leaves numbers for 256 MiB of bodies in the smallest buffers. A power of two.
    private static let firstSmall = 4_096

    /// - Parameters:
    ///   - smallMax: an upper bound on the small buffers in use at one time.
    ///   - bodyMemory: grants the memory of `bodies`.
    init(smallBytes: Int, smallMax: Int, bodyMemory: BodyMemory? = nil) {
        precondition(ProxyLimits.largeBuffersMax < 64)
        self.smallBytes = smallBytes
        let capacity = smallMax + Self.firstSmall
        memory = .allocate(capacity: capacity)
        memory.initialize(repeating: nil, count: Self.firstSmall)
        let sizes = UnsafeMutablePointer<Int32>.allocate(capacity: Self.firstSmall)
        sizes.initialize(repeating: Int32(ProxyLimits.largeBufferBytes), count: Self.firstSmall)
        let bodies = BodyBuffers(
            bodyMemory, headBytes: smallBytes,
            numbers: Int32(ProxyLimits.largeBuffersMax)..<Int32(Self.firstSmall), memory: memory, sizes: sizes)
        let pairs = MemoryLayout<State>.size / Self.linePairBytes + 1
        state = UnsafeMutableRawPointer.allocate(byteCount: pairs * Self.linePairBytes, alignment: Self.linePairBytes)
            .bindMemory(to: State.self, capacity: 1)
        state.initialize(
            to: State(
                bodies: bodies, capacity: capacity, sizes: sizes, freeStack: .allocate(capacity: capacity),
                bareStack: .allocate(capacity: capacity)))
    }

    deinit {
        bodies.unmapAll()
        for slot in 0..<state.pointee.made { memory[slot]?.deallocate() }
        memory.deallocate()
        state.pointee.sizes.deallocate()
        free.deallocate()
        bare.deallocate()
        state.deinitialize(count: 1)
        state.deallocate()
    }

    var bodies: BodyBuffers { @inline(__always) _read { yield state.pointee.bodies } }

    private var free: UnsafeMutablePointer<Int32> { state.pointee.freeStack }
    private var bare: UnsafeMutablePointer<Int32> { state.pointee.bareStack }

    /// Small buffers that have memory, taken or free.
    var withMemory: Int { state.pointee.made - Self.firstSmall - state.pointee.bare }

    /// The number of buffers in use.
    var inUse: Int {
        let large = ProxyLimits.largeBuffersMax - state.pointee.freeLarge.nonzeroBitCount
        return withMemory - state.pointee.free + large + bodies.inUse
    }

    // MARK: taking and giving

    @inline(__always) func acquire() -> Int32 {
        guard state.pointee.free > 0 else { return allocate() }
        state.pointee.free -= 1
        state.pointee.leastFree = min(state.pointee.leastFree, state.pointee.free)
        return free[state.pointee.free]
    }

    @inline(never) private func allocate() -> Int32 {
        let slot: Int
        if state.pointee.bare > 0 {
            state.pointee.bare -= 1
            slot = Int(bare[state.pointee.bare])
        } else {
            precondition(state.pointee.made < state.pointee.capacity)
            slot = state.pointee.made
            state.pointee.made += 1
            (memory + slot).initialize(to: nil)
        }
        memory[slot] = .allocate(byteCount: smallBytes, alignment: 64)
        return Int32(slot)
    }

    /// Frees half of the buffers that have been unused since the last call, least recently used first.
    /// Called once a second, this returns a peak's memory within a few seconds.
    func trim() {
        bodies.trim()
        let count = (state.pointee.leastFree - Self.keptMin + 1) / 2
        state.pointee.leastFree = state.pointee.free
        guard count > 0 else { return }
        for index in 0..<count {
            let slot = free[index]
            memory[Int(slot)]?.deallocate()
            memory[Int(slot)] = nil
            (bare + state.pointee.bare).initialize(to: slot)
            state.pointee.bare += 1
        }
        state.pointee.free -= count
        state.pointee.leastFree -= count
        memmove(free, free + count, state.pointee.free * MemoryLayout<Int32>.stride)
    }

    /// A large buffer; nil if too few are free.
    /// - Parameter leaving: how many must stay free.
    func acquireLarge(leaving: Int = ProxyLimits.largeBuffersForHeads) -> Int32? {
        guard state.pointee.freeLarge.nonzeroBitCount > leaving else { return nil }
        let slot = state.pointee.freeLarge.trailingZeroBitCount
        state.pointee.freeLarge &= ~(1 << UInt64(slot))
        if memory[slot] == nil {
            memory[slot] = .allocate(byteCount: ProxyLimits.largeBufferBytes, alignment: 4096)
        }
        return Int32(slot)
    }

    @inline(__always) func release(_ buffer: Int32) {
        if buffer < Self.firstSmall { return releaseLarger(buffer) }
        (free + state.pointee.free).initialize(to: buffer)
        state.pointee.free += 1
    }

    @inline(never) private func releaseLarger(_ buffer: Int32) {
        if isLarge(buffer) { state.pointee.freeLarge |= 1 << UInt64(buffer) } else { bodies.release(buffer) }
    }

    /// Gives a range's buffer back, if it has one.
    func release(_ range: inout BufferRange) {
        if range.hasBuffer { release(range.buffer) }
        range = BufferRange()
    }

    /// Moves a range's bytes to the start of its buffer if there is no room to receive after them.
    func makeRoom(_ range: inout BufferRange) {
        guard range.start > 0 else { return }
        if !range.isEmpty {
            guard Int(range.end) == size(range.buffer) else { return }
            copy(range.buffer, Int(range.start), to: range.buffer, 0, count: range.count)
        }
        range = BufferRange(buffer: range.buffer, start: 0, end: Int32(range.count))
    }

    func isLarge(_ buffer: Int32) -> Bool { buffer < ProxyLimits.largeBuffersMax }

    @inline(__always) func size(_ buffer: Int32) -> Int {
        _fastPath(buffer >= Self.firstSmall)
            ? smallBytes : Int(state.pointee.sizes[Int(buffer) & (Self.firstSmall - 1)])
    }

    // MARK: connections

    /// Receives at the end of a range, as much as fits in its buffer.
    /// - Precondition: there is room.
    @inline(__always) func receive(_ channel: inout Channel, _ range: BufferRange) -> Transfer {
        let room = size(range.buffer) - Int(range.end)
        precondition(room > 0)
        let at = base(range.buffer) + Int(range.end)
        return channel.receive(into: UnsafeMutableRawBufferPointer(start: at, count: room))
    }

    /// Sends the first `count` bytes of a range.
    /// - Parameter more: another send or the end of the connection follows at once.
    @inline(__always) func send(
        _ channel: inout Channel, _ range: BufferRange, count: Int, more: Bool = false
    ) -> Transfer {
        precondition(count > 0 && count <= range.count)
        let at = base(range.buffer) + Int(range.start)
        return channel.send(UnsafeRawBufferPointer(start: at, count: count), more: more)
    }

    // MARK: bytes

    /// Calls `body` with the range's bytes.
    @inline(__always) func bytes<Result>(_ range: BufferRange, _ body: (Span<UInt8>) -> Result) -> Result {
        precondition(range.start >= 0 && range.start <= range.end && Int(range.end) <= size(range.buffer))
        let start = (base(range.buffer) + Int(range.start)).assumingMemoryBound(to: UInt8.self)
        return body(UnsafeBufferPointer(start: start, count: range.count).span)
    }

    /// The address of the range's first byte, for a C library. It is valid while the buffer is taken.
    func address(_ range: BufferRange) -> UnsafeMutablePointer<UInt8> {
        precondition(range.start >= 0 && range.start <= range.end && Int(range.end) <= size(range.buffer))
        return (base(range.buffer) + Int(range.start)).assumingMemoryBound(to: UInt8.self)
    }

    /// Records the request that this thread is processing, so that a crash report can name it (CLinux, Faults.h).
    @inline(__always) func work(on request: BufferRange, frontend: Int32, client: SocketAddress) {
        clinux_take_request(
            base(request.buffer) + Int(request.start), UInt32(truncatingIfNeeded: request.count), frontend, client.high,
            client.low, client.isIPv6 ? 1 : 0)
    }

    /// Calls `body` with the range's bytes, which it may change.
    func change<Result>(_ range: BufferRange, _ body: (inout MutableSpan<UInt8>) -> Result) -> Result {
        precondition(range.start >= 0 && range.start <= range.end && Int(range.end) <= size(range.buffer))
        let start = (base(range.buffer) + Int(range.start)).assumingMemoryBound(to: UInt8.self)
        var bytes = UnsafeMutableBufferPointer(start: start, count: range.count).mutableSpan
        return body(&bytes)
    }

    @inline(__always) func byte(_ buffer: Int32, _ at: Int) -> UInt8 {
        precondition(at >= 0 && at < size(buffer))
        return base(buffer).load(fromByteOffset: at, as: UInt8.self)
    }

    /// Eight bytes, the lowest first.
    @inline(__always) func word(_ buffer: Int32, _ at: Int) -> UInt64 {
        precondition(at >= 0 && at + 8 <= size(buffer))
        return UInt64(littleEndian: base(buffer).loadUnaligned(fromByteOffset: at, as: UInt64.self))
    }

    /// Whether `span[range]` equals the bytes of `text`. The span need not belong to a pooled buffer.
    func equals(_ span: Span<UInt8>, _ range: Range<Int>, _ text: BufferRange) -> Bool {
        guard range.count == text.count else { return false }
        return bytes(text) { own in
            for offset in 0..<range.count where span[range.lowerBound + offset] != own[offset] { return false }
            return true
        }
    }

    /// Copies between buffers or within one (then the two may overlap).
    func copy(_ from: Int32, _ fromAt: Int, to: Int32, _ toAt: Int, count: Int) {
        precondition(count >= 0 && fromAt >= 0 && fromAt + count <= size(from))
        precondition(toAt >= 0 && toAt + count <= size(to))
        memmove(base(to) + toAt, base(from) + fromAt, count)
    }

    func store(_ value: UInt8, _ buffer: Int32, _ at: Int) {
        precondition(at >= 0 && at < size(buffer))
        base(buffer).storeBytes(of: value, toByteOffset: at, as: UInt8.self)
    }

    /// - Parameter word: eight bytes, the lowest first.
    @inline(__always) func store(word: UInt64, _ buffer: Int32, _ at: Int) {
        precondition(at >= 0 && at + 8 <= size(buffer))
        base(buffer).storeBytes(of: word.littleEndian, toByteOffset: at, as: UInt64.self)
    }

    @inline(__always) func store(_ text: StaticString, _ buffer: Int32, _ at: Int) {
        precondition(at >= 0 && at + text.utf8CodeUnitCount <= size(buffer))
        memcpy(base(buffer) + at, text.utf8Start, text.utf8CodeUnitCount)
    }

    func store(_ bytes: ContiguousArray<UInt8>, _ buffer: Int32, _ at: Int) {
        precondition(at >= 0 && at + bytes.count <= size(buffer))
        bytes.withUnsafeBytes { source in
            if let start = source.baseAddress { memcpy(base(buffer) + at, start, source.count) }
        }
    }

    /// The address of a buffer's first byte. It is valid while the buffer is taken.
    @inline(__always) func base(_ buffer: Int32) -> UnsafeMutableRawPointer {
        // A negative number becomes larger than any buffer's.
        let index = Int(UInt32(bitPattern: buffer))
        precondition(index < state.pointee.made)
        guard let start = memory[index] else { preconditionFailure("a buffer is not taken") }
        return start
    }
}
