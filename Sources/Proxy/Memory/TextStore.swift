// TextStore: packs strings that live as long as the settings into pooled buffers.

struct TextStore {
    /// Taken from the pool.
    private(set) var buffers: [Int32] = []
    private var end = 0
    /// The bodies that are too large for a buffer. They share their memory with the settings.
    private(set) var pages: ContiguousArray<[UInt8]> = []

    /// Returns the index in `pages`.
    mutating func store(page: [UInt8]) -> Int32 {
        pages.append(page)
        return Int32(pages.count - 1)
    }

    /// - Precondition: `bytes` fits into a small buffer.
    mutating func store(_ bytes: ContiguousArray<UInt8>, _ pool: borrowing BufferPool) -> BufferRange {
        precondition(bytes.count <= pool.smallBytes)
        if buffers.isEmpty || end + bytes.count > pool.smallBytes {
            buffers.append(pool.acquire())
            end = 0
        }
        let buffer = buffers[buffers.count - 1]
        pool.store(bytes, buffer, end)
        defer { end += bytes.count }
        return BufferRange(buffer: buffer, start: Int32(end), end: Int32(end + bytes.count))
    }

    mutating func store(_ text: String, _ pool: borrowing BufferPool) -> BufferRange {
        store(ContiguousArray(text.utf8), pool)
    }

    /// Stores a text that is only compared with parts of requests. A request's head fits into a buffer, so none of its
    /// parts equals a text that fills one, and the rest of such a text can be omitted.
    mutating func store(compared text: some Sequence<UInt8>, _ pool: borrowing BufferPool) -> BufferRange {
        store(ContiguousArray(text.prefix(pool.smallBytes)), pool)
    }
}
