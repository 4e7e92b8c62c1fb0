// HeaderList: the decoded fields of one header block, with names and values packed into one piece of memory. Each
// worker has one list, whose contents are valid until the next block is decoded.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc

struct HeaderList: BitwiseCopyable {
    struct Field: BitwiseCopyable {
        var start: Int32
        var nameEnd: Int32
        var end: Int32

        var name: Range<Int> { Int(start)..<Int(nameEnd) }
        var value: Range<Int> { Int(nameEnd)..<Int(end) }
    }

    private let memory: UnsafeMutablePointer<UInt8>
    private let fields: UnsafeMutablePointer<Field>
    let capacity: Int
    private(set) var count = 0
    /// The bytes used by all fields, including the one that is being written.
    private(set) var end = 0
    /// The names of the fields that were sent as never indexed, in the form of `HeaderEncoder.neverIndexed`.
    var neverIndexed: UInt64 = 0

    /// - Parameter capacity: bytes of all names and values.
    init(capacity: Int) {
        self.capacity = capacity
        memory = .allocate(capacity: capacity)
        fields = .allocate(capacity: HTTP2Limits.fieldsMax)
    }

    func free() {
        memory.deallocate()
        fields.deallocate()
    }

    mutating func clear() { (count, end, neverIndexed) = (0, 0, 0) }

    /// - Precondition: below `count`.
    subscript(index: Int) -> Field {
        precondition(index >= 0 && index < count)
        return fields[index]
    }

    /// Calls `body` with all names and values.
    @inline(__always) func read<Result, Failure>(_ body: (Span<UInt8>) throws(Failure) -> Result) throws(Failure)
        -> Result
    {
        try body(UnsafeBufferPointer(start: memory, count: end).span)
    }

    /// Like the other `append` functions, returns false if there is no room.
    @inline(__always) mutating func append(_ byte: UInt8) -> Bool {
        guard end < capacity else { return false }
        memory[end] = byte
        end += 1
        return true
    }

    mutating func append(_ bytes: UnsafeRawBufferPointer) -> Bool {
        guard bytes.count <= capacity - end else { return false }
        if let first = bytes.baseAddress { memcpy(memory + end, first, bytes.count) }
        end += bytes.count
        return true
    }

    mutating func append(_ text: UnsafeBufferPointer<UInt8>) -> Bool { append(UnsafeRawBufferPointer(text)) }

    mutating func append(_ bytes: Span<UInt8>, _ range: Range<Int>) -> Bool {
        precondition(range.lowerBound >= 0 && range.upperBound <= bytes.count)
        return bytes.withUnsafeBytes { append(UnsafeRawBufferPointer(rebasing: $0[range])) }
    }

    /// Completes a field from the bytes appended since the last one. Returns false if there are too many fields.
    mutating func close(start: Int, nameEnd: Int) -> Bool {
        guard count < HTTP2Limits.fieldsMax else { return false }
        fields[count] = Field(start: Int32(start), nameEnd: Int32(nameEnd), end: Int32(end))
        count += 1
        return true
    }

    /// The bytes of a field, its name first.
    func bytes(of field: Field) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: memory + Int(field.start), count: Int(field.end - field.start))
    }
}
