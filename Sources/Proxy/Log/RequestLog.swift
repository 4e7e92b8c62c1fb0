// RequestLog: a worker's side of the access log. Holds the records of requests in flight, and appends finished ones to
// the worker's ring buffer.
//
// Only requests have records; idle connections have none. With logging off, the cost is one comparison. Nothing is
// allocated after startup: memory is reserved for one request per connection, and touched only up to the peak of
// concurrent requests.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc

struct RequestLog: ~Copyable {
    /// Owns the memory that `writer` writes.
    private let ring: LogRing
    private var writer: LogRingWriter
    private var records: Slab<LogRecord>
    private let texts: UnsafeMutableRawPointer
    /// Records were added in this turn of the loop.
    private(set) var hasNewRecords = false
    var isOn = false
    /// A target's query is kept.
    var keepsQuery = true

    init(ring: LogRing, capacity: Int) {
        self.ring = ring
        writer = ring.writer
        records = Slab(capacity: capacity)
        texts = .allocate(byteCount: capacity * LogRecord.textBytesMax, alignment: 64)
    }

    deinit { texts.deallocate() }

    /// Stores the record of a new request and returns its slot.
    @inline(__always) mutating func begin(_ record: LogRecord) -> Slot<LogRecord> { records.insert(record) }

    /// - Precondition: the slot holds a record.
    subscript(entry: Slot<LogRecord>) -> LogRecord {
        @inline(__always) get { records[entry] }
        @inline(__always) nonmutating set { records[entry] = newValue }
    }

    /// Calls `change` with the record, if there is one.
    @inline(__always) func update(_ entry: Slot<LogRecord>, _ change: (inout LogRecord) -> Void) {
        if entry.isThere { change(&records[entry]) }
    }

    /// Keeps a request line's method and target.
    /// - Parameters:
    ///   - line: the request line.
    ///   - methodEnd, targetEnd: the end offsets of the method and the target in `line`.
    func keepText(
        _ entry: Slot<LogRecord>, _ pool: borrowing BufferPool, _ line: BufferRange, methodEnd: Int, targetEnd: Int
    ) {
        var end = targetEnd
        if !keepsQuery {
            end = pool.bytes(line) { Bytes.find(UInt8(ascii: "?"), $0, methodEnd..<targetEnd) } ?? targetEnd
        }
        let count = min(end, LogRecord.lineBytesMax)
        let text = texts + entry.index * LogRecord.textBytesMax
        pool.bytes(line) { bytes in
            precondition(count <= bytes.count)
            bytes.withUnsafeBytes { source in
                if let base = source.baseAddress { memcpy(text, base, count) }
            }
        }
        records[entry].methodBytes = UInt8(min(methodEnd, 255))
        records[entry].textBytes = UInt16(count)
        records[entry].isCut = count < targetEnd
    }

    /// Records the server name, cipher and version of the client's TLS session.
    func keepSession(_ entry: Slot<LogRecord>, _ session: TLSSession) {
        keepName(entry) { session.copyServerName(into: $0) }
        records[entry].cipher = session.cipherNumber
        records[entry].isTLS12 = session.version == .v12
    }

    /// Appends the TLS server name (SNI) after the method and target.
    /// - Parameter write: writes the name and returns its length. The name is truncated at the first byte that is not
    ///   visible ASCII, because escaping could make the line too long.
    func keepName(_ entry: Slot<LogRecord>, _ write: (UnsafeMutableRawBufferPointer) -> Int) {
        let text = texts + entry.index * LogRecord.textBytesMax + Int(records[entry].textBytes)
        let room = UnsafeMutableRawBufferPointer(start: text, count: LogRecord.nameBytesMax)
        let written = UnsafeRawBufferPointer(rebasing: room[..<write(room)]).bindMemory(to: UInt8.self)
        let count = Bytes.skipVisible(written.span, written.indices)
        records[entry].textBytes += UInt16(count)
        records[entry].nameBytes = UInt8(count)
    }

    /// Appends the request ID and the traceparent after the other text.
    /// - Parameter trace: the traceparent header's value. It is omitted if it is too long or not visible ASCII.
    func keepNames(_ entry: Slot<LogRecord>, _ id: RequestID, _ pool: borrowing BufferPool, _ trace: BufferRange) {
        let text = texts + entry.index * LogRecord.textBytesMax + Int(records[entry].textBytes)
        for position in 0..<id.count { text.storeBytes(of: id[position], toByteOffset: position, as: UInt8.self) }
        records[entry].idBytes = UInt8(id.count)
        records[entry].textBytes += UInt16(id.count)
        guard 1...LogRecord.traceBytesMax ~= trace.count else { return }
        let isPlain = pool.bytes(trace) { bytes in
            bytes.withUnsafeBytes { source in
                if let base = source.baseAddress { memcpy(text + id.count, base, source.count) }
            }
            return Bytes.skipVisible(bytes, 0..<bytes.count) == bytes.count
        }
        guard isPlain else { return }
        records[entry].traceBytes = UInt8(trace.count)
        records[entry].textBytes += UInt16(trace.count)
    }

    /// Appends the record to the ring and frees its slot.
    mutating func end(_ entry: Slot<LogRecord>) {
        if isOn {
            writer.append(records[entry], text: texts + entry.index * LogRecord.textBytesMax)
            hasNewRecords = true
        }
        records.remove(entry)
    }

    /// Whether the log thread must be woken for the records added since the last call.
    mutating func mustWake() -> Bool {
        hasNewRecords = false
        return writer.mustWake()
    }
}
