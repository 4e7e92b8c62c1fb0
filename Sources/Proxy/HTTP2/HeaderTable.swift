// HeaderTable: HPACK's dynamic table, of fields that a peer has sent and may refer to by index (RFC 7541, 2.3.2). The
// newest entry comes first, and the oldest are evicted.
//
// Texts are stored in a ring buffer, so entries never move. Memory is allocated with the first entry.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc

struct HeaderTable: BitwiseCopyable {
    private struct Entry: BitwiseCopyable {
        var start: UInt16
        var nameBytes: UInt16
        /// The length of name and value together.
        var bytes: UInt16
    }

    /// The size charged per entry in addition to its name and value (RFC 7541, 4.1).
    private static let overhead = 32
    private static let entriesMax = HTTP2Limits.tableBytes / overhead

    private var texts: UnsafeMutableRawPointer?
    private var entries: UnsafeMutablePointer<Entry>?
    /// The ring positions of the next text and the next entry.
    private var end = 0
    private var next = 0
    private(set) var count = 0
    /// The size of all entries, including their overhead.
    private var size = 0
    /// The table size that the peer has set.
    private var sizeMax = HTTP2Limits.tableBytes

    func free() {
        texts?.deallocate()
        entries?.deallocate()
    }

    /// Applies a size update; false if it exceeds the allowed size.
    mutating func resize(_ bytes: Int) -> Bool {
        guard bytes <= HTTP2Limits.tableBytes else { return false }
        sizeMax = bytes
        evict(until: bytes)
        return true
    }

    private mutating func evict(until bytes: Int) {
        while size > bytes, count > 0, let entries {
            size &-= Int(truncatingIfNeeded: entries[position(count)].bytes) &+ Self.overhead
            count -= 1
        }
    }

    /// The ring position of an entry by age: 1 for the newest, `count` for the oldest.
    private func position(_ age: Int) -> Int { (next &- age &+ Self.entriesMax) % Self.entriesMax }

    /// - Parameter text: the name and value, which must not point into this table.
    mutating func add(_ text: UnsafeRawBufferPointer, nameBytes: Int) {
        let added = text.count &+ Self.overhead
        // An entry that is larger than the table empties it (4.4).
        evict(until: max(sizeMax &- added, 0))
        guard added <= sizeMax, let first = text.baseAddress else { return }
        let texts = self.texts ?? .allocate(byteCount: HTTP2Limits.tableBytes, alignment: 16)
        let entries = self.entries ?? .allocate(capacity: Self.entriesMax)
        (self.texts, self.entries) = (texts, entries)
        let straight = min(text.count, HTTP2Limits.tableBytes &- end)
        memcpy(texts.advanced(by: end), first, straight)
        memcpy(texts, first.advanced(by: straight), text.count &- straight)
        // All three fit into 16 bits, because no text is longer than the table.
        entries[next] = Entry(
            start: UInt16(truncatingIfNeeded: end), nameBytes: UInt16(truncatingIfNeeded: nameBytes),
            bytes: UInt16(truncatingIfNeeded: text.count))
        end = (end &+ text.count) % HTTP2Limits.tableBytes
        next = (next + 1) % Self.entriesMax
        count += 1
        size &+= added
    }

    /// Appends an entry's name, and optionally its value, to a list. Returns the name's length, or nil if there is no
    /// such entry or no room.
    /// - Parameter index: 0 for the newest.
    func copy(_ index: Int, withValue: Bool, to list: inout HeaderList) -> Int? {
        guard index >= 0, index < count, let entries, let texts else { return nil }
        let entry = entries[position(index + 1)]
        let start = Int(truncatingIfNeeded: entry.start)
        let nameBytes = Int(truncatingIfNeeded: entry.nameBytes)
        let bytes = withValue ? Int(truncatingIfNeeded: entry.bytes) : nameBytes
        let straight = min(bytes, HTTP2Limits.tableBytes &- start)
        guard list.append(UnsafeRawBufferPointer(start: texts.advanced(by: start), count: straight)),
            list.append(UnsafeRawBufferPointer(start: texts, count: bytes &- straight))
        else { return nil }
        return nameBytes
    }
}
