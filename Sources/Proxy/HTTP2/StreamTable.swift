// StreamTable: finds a connection's streams by their numbers.
// Unsafe code is allowed in this file (see TidyTests).

/// A connection's open streams, in no order. The table has memory only while it is not empty.
struct StreamTable: BitwiseCopyable {
    /// Exceeds the limit on concurrent streams.
    static let capacity = 128
    private static let blockSize = 1

    private var memory: UnsafeMutableRawPointer?
    private(set) var count = 0

    private func numbers(_ memory: UnsafeMutableRawPointer) -> UnsafeMutablePointer<UInt32> {
        memory.assumingMemoryBound(to: UInt32.self)
    }

    private func streams(_ memory: UnsafeMutableRawPointer) -> UnsafeMutablePointer<HTTP2Stream> {
        (memory + 4 * Self.capacity).assumingMemoryBound(to: HTTP2Stream.self)
    }

    subscript(index: Int) -> HTTP2Stream {
        guard let memory, index < count else { preconditionFailure("no stream \(index)") }
        return streams(memory)[index]
    }

    func find(_ number: UInt32) -> HTTP2Stream? {
        guard let memory, number != 0 else { return nil }
        let numbers = numbers(memory)
        // The newest are looked for most often.
        for index in (0..<count).reversed() where numbers[index] == number { return streams(memory)[index] }
        return nil
    }

    /// - Precondition: fewer than `capacity`.
    mutating func add(_ stream: HTTP2Stream, _ number: UInt32, _ store: BlockStore) {
        precondition(count < Self.capacity)
        let memory = self.memory ?? store.acquire(Self.blockSize)
        self.memory = memory
        numbers(memory)[count] = number
        streams(memory)[count] = stream
        count += 1
    }

    /// Sets the ID of a stream that was added without one.
    func number(_ stream: HTTP2Stream, _ number: UInt32) {
        guard let memory else { return }
        for index in 0..<count where streams(memory)[index] == stream { numbers(memory)[index] = number }
    }

    mutating func remove(_ stream: HTTP2Stream, _ store: BlockStore) {
        guard let memory else { return }
        let numbers = numbers(memory)
        for index in 0..<count where streams(memory)[index] == stream {
            count -= 1
            numbers[index] = numbers[count]
            streams(memory)[index] = streams(memory)[count]
            break
        }
        guard count == 0 else { return }
        store.release(memory, Self.blockSize)
        self.memory = nil
    }
}
