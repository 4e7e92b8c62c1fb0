// SharedCells: a fixed table that one worker writes and any thread reads. A cell has a value and a short text.
//
// Each cell is a sequence lock: its version is odd while the worker writes, and a reader discards a copy during which
// the version changed. So the worker never waits. Memory is touched only when a cell is first written.
// Unsafe code is allowed in this file (see TidyTests): workers use plain pointers, so that they count no references.

import Glibc
import Synchronization

struct SharedCells<Value: BitwiseCopyable> {
    private struct Head: ~Copyable {
        let version: Atomic<Int>
        var textBytes: Int32
        var isUsed: Bool
        var value: Value
    }

    let count: Int
    private let textBytesMax: Int
    private let memory: UnsafeMutableRawPointer

    /// A reader gives up on a cell after this many inconsistent copies.
    private static var readsMax: Int { 1_000 }

    /// - Parameter textBytesMax: a multiple of 8.
    init(count: Int, textBytesMax: Int) {
        guard let memory = calloc(count, MemoryLayout<Head>.stride + textBytesMax) else {
            preconditionFailure("no memory for the request history")
        }
        self.count = count
        self.textBytesMax = textBytesMax
        self.memory = memory
    }

    func free() { Glibc.free(memory) }

    var bytes: Int { count * (MemoryLayout<Head>.stride + textBytesMax) }

    @inline(__always) private func head(_ cell: Int) -> UnsafeMutablePointer<Head> {
        precondition(cell >= 0 && cell < count)
        return (memory + cell &* (MemoryLayout<Head>.stride &+ textBytesMax)).assumingMemoryBound(to: Head.self)
    }

    // MARK: the worker

    @inline(__always) private func change(_ cell: Int, _ body: (UnsafeMutablePointer<Head>) -> Void) {
        let head = head(cell)
        let version = head.pointee.version.load(ordering: .relaxed)
        head.pointee.version.store(version &+ 1, ordering: .relaxed)
        atomicMemoryFence(ordering: .releasing)
        body(head)
        head.pointee.version.store(version &+ 2, ordering: .releasing)
    }

    @inline(__always) func write(_ cell: Int, _ value: Value) {
        change(cell) { head in
            head.pointee.value = value
            head.pointee.textBytes = 0
            head.pointee.isUsed = true
        }
    }

    /// Writes as much of two parts of `text` as fits, and lets `fill` write the value in place.
    @inline(__always)
    func write(_ cell: Int, _ text: Span<UInt8>, _ first: Range<Int>, _ second: Range<Int>, fill: (inout Value) -> Void)
    {
        precondition(first.lowerBound >= 0 && first.upperBound <= text.count)
        precondition(second.lowerBound >= 0 && second.upperBound <= text.count)
        let firstBytes = min(first.count, textBytesMax)
        let secondBytes = min(second.count, textBytesMax &- firstBytes)
        text.withUnsafeBytes { source in
            change(cell) { head in
                fill(&head.pointee.value)
                head.pointee.textBytes = Int32(truncatingIfNeeded: firstBytes &+ secondBytes)
                head.pointee.isUsed = true
                guard let start = source.baseAddress else { return }
                let target = UnsafeMutableRawPointer(head + 1)
                memcpy(target, start + first.lowerBound, firstBytes)
                memcpy(target + firstBytes, start + second.lowerBound, secondBytes)
            }
        }
    }

    /// - Precondition: the cell has been written.
    @inline(__always) func update(_ cell: Int, _ body: (inout Value) -> Void) {
        change(cell) { body(&$0.pointee.value) }
    }

    /// Overwrites all cells with zeros.
    func erase() {
        let versionBytes = MemoryLayout<Atomic<Int>>.stride
        for cell in 0..<count where head(cell).pointee.isUsed {
            change(cell) { memset(UnsafeMutableRawPointer($0) + versionBytes, 0, bytes / count - versionBytes) }
        }
    }

    // MARK: any thread

    /// A copy of a cell; nil if it is unused or unwanted.
    func read(_ cell: Int, where isWanted: (Value) -> Bool = { _ in true }) -> (value: Value, text: [UInt8])? {
        let head = head(cell)
        func isUnchanged(since version: Int) -> Bool {
            atomicMemoryFence(ordering: .acquiring)
            return version & 1 == 0 && head.pointee.version.load(ordering: .relaxed) == version
        }
        for _ in 0..<Self.readsMax {
            let version = head.pointee.version.load(ordering: .acquiring)
            let value = head.pointee.value
            let isUsed = head.pointee.isUsed
            let textBytes = Int(head.pointee.textBytes)
            if isUnchanged(since: version) {
                guard isUsed, isWanted(value) else { return nil }
                let text = Array(UnsafeRawBufferPointer(start: UnsafeRawPointer(head + 1), count: textBytes))
                if isUnchanged(since: version) { return (value, text) }
            }
            // The worker may have been preempted in the middle of its write.
            usleep(50)
        }
        return nil
    }
}
