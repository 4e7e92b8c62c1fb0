// KeptTexts: short texts of a request that rules need again for its response, when the request's head is gone.
//
// They stand in one pooled buffer, which is taken only if a rule keeps a text. Each slot begins with a length byte.

struct KeptTexts: BitwiseCopyable {
    static let textBytesMax = 255
    /// The slots for `Rewrite.location`: the requested host with its port, and the path prefix as the client and as the
    /// server know it.
    static let host = 0
    static let clientPrefix = 1
    static let serverPrefix = 2
    /// `Rewrite.origin` has `host`, and in this slot the Host that the server got.
    static let sentHost = 1
    private static let slotBytes = textBytesMax + 1

    private var buffer: Int32 = -1

    var isEmpty: Bool { buffer < 0 }

    /// A text that is too long isn't kept.
    mutating func keep(_ text: BufferRange, in slot: Int, _ pool: borrowing BufferPool) {
        if isEmpty {
            buffer = pool.acquire()
            for slot in 0...Self.serverPrefix { pool.store(0, buffer, slot * Self.slotBytes) }
        }
        guard 1...Self.textBytesMax ~= text.count else { return }
        pool.store(UInt8(text.count), buffer, slot * Self.slotBytes)
        pool.copy(text.buffer, Int(text.start), to: buffer, slot * Self.slotBytes + 1, count: text.count)
    }

    /// Empty if nothing was kept in the slot.
    func text(in slot: Int, _ pool: borrowing BufferPool) -> BufferRange {
        if isEmpty { return BufferRange() }
        let start = slot * Self.slotBytes + 1
        return BufferRange(buffer: buffer, start: Int32(start), end: Int32(start + Int(pool.byte(buffer, start - 1))))
    }

    @inline(__always) mutating func release(_ pool: borrowing BufferPool) {
        if !isEmpty { pool.release(buffer) }
        buffer = -1
    }
}
