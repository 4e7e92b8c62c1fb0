// HeaderEdits: a list of header changes for one message, with their values filled in. Pure except for buffers.
//
// The list stands in a pooled buffer and refers to no table, so a change of the configuration doesn't affect it. Each
// entry is a word with its kind and lengths, followed by the line `Name: value` and CR LF.

struct HeaderEdits {
    struct Edit {
        let kind: FieldChange.Kind
        let fit: TextPattern.Fit
        let line: BufferRange
        let name: BufferRange

        var value: BufferRange { line.part(name.count + 2..<line.count - 2) }
    }

    /// The entries that `next` hasn't returned yet.
    private(set) var rest: BufferRange

    init(_ list: BufferRange) { rest = list }

    @inline(__always) mutating func next(_ pool: borrowing BufferPool) -> Edit? {
        if rest.isEmpty { return nil }
        let word = pool.word(rest.buffer, Int(truncatingIfNeeded: rest.start))
        let line = rest.part(8..<Int(truncatingIfNeeded: word >> 32) + 8)
        rest.start = line.end
        return Edit(
            kind: FieldChange.Kind(rawValue: UInt8(truncatingIfNeeded: word)) ?? .remove,
            fit: TextPattern.Fit(rawValue: UInt8(truncatingIfNeeded: word >> 8)) ?? .exact, line: line,
            name: line.part(0..<Int(truncatingIfNeeded: word >> 16 & 0xffff)))
    }

    // MARK: writing a list

    /// Appends an entry.
    /// - Parameter value: writes the header's value.
    @inline(__always) static func append(
        _ kind: FieldChange.Kind, _ name: BufferRange, fit: TextPattern.Fit = .exact, _ pool: borrowing BufferPool,
        to writer: inout HeadWriter, value: (inout HeadWriter) -> Void = { _ in }
    ) {
        let start = writer.at
        writer.append(pool, "        ")
        writer.append(pool, name)
        writer.append(pool, ": ")
        value(&writer)
        writer.append(pool, "\r\n")
        if writer.overflowed { return }
        let lengths = UInt64(truncatingIfNeeded: (writer.at &- start &- 8) << 32 | name.count << 16)
        let kinds = UInt64(truncatingIfNeeded: fit.rawValue) << 8 | UInt64(truncatingIfNeeded: kind.rawValue)
        pool.store(word: lengths | kinds, writer.buffer, start)
    }

    /// Appends an entry that sets the header of each line.
    /// - Parameter lines: header lines that the proxy wrote.
    static func append(setting lines: BufferRange, _ pool: borrowing BufferPool, to writer: inout HeadWriter) {
        pool.bytes(lines) { bytes in
            var at = 0
            while let colon = Bytes.find(Bytes.colon, bytes, at..<bytes.count) {
                let end = lineEnd(bytes, from: colon)
                append(.set, lines.part(at..<colon), pool, to: &writer) { $0.append(pool, lines, colon + 2..<end - 2) }
                at = end
            }
        }
    }

    // MARK: applying a list

    /// Applies the entries in their order. If the result does not fit, `writer` overflows.
    /// - Parameter start: the offset of a complete head that the proxy wrote, so each line is well-formed.
    func apply(to writer: inout HeadWriter, from start: Int = 0, _ pool: borrowing BufferPool) {
        writer.rewrite(from: start, pool) { copy($0, pool, into: &$1) }
    }

    private func copy(_ head: BufferRange, _ pool: borrowing BufferPool, into writer: inout HeadWriter) {
        let initials = replacedInitials(pool)
        pool.bytes(head) { bytes in
            var at = Self.lineEnd(bytes, from: 0)
            var kept = 0
            // The empty line has two bytes.
            while at < bytes.count - 2 {
                let end = Self.lineEnd(bytes, from: at)
                if initials & Self.bit(of: bytes[at]) != 0,
                    replaces(bytes, at..<(Bytes.find(Bytes.colon, bytes, at..<bytes.count) ?? at), pool)
                {
                    writer.append(pool, head, kept..<at)
                    kept = end
                }
                at = end
            }
            writer.append(pool, head, kept..<at)
        }
        var later = self
        while let edit = later.next(pool) {
            if edit.kind == .remove || pool.bytes(edit.name, { later.replaces($0, 0..<$0.count, pool) }) { continue }
            writer.append(pool, edit.line)
        }
        writer.append(pool, "\r\n")
    }

    /// The first bytes of the names that the entries may set or remove, so that most lines need no comparison.
    private func replacedInitials(_ pool: borrowing BufferPool) -> UInt64 {
        var edits = self
        var initials: UInt64 = 0
        while let edit = edits.next(pool) {
            initials |= edit.fit == .exact ? pool.bytes(edit.name) { Self.bit(of: $0[0]) } : .max
        }
        return initials
    }

    @inline(__always) private static func bit(of initial: UInt8) -> UInt64 {
        1 << UInt64(clamping: ClientFields.folded(initial) % 64)
    }

    /// The offset after the line's CR LF.
    static func lineEnd(_ bytes: Span<UInt8>, from: Int) -> Int {
        (Bytes.find(Bytes.cr, bytes, from..<bytes.count) ?? bytes.count) + 2
    }

    /// Whether an entry sets or removes the header with this name.
    func replaces(_ bytes: Span<UInt8>, _ name: Range<Int>, _ pool: borrowing BufferPool) -> Bool {
        var edits = self
        while let edit = edits.next(pool) {
            guard edit.kind != .add, name.count >= edit.name.count else { continue }
            for offset in edit.fit.offsets(spare: name.count &- edit.name.count) {
                let start = name.lowerBound &+ offset
                if RuleTable.isName(bytes, start..<start &+ edit.name.count, edit.name, pool) { return true }
            }
        }
        return false
    }

    /// The entries from the last one that sets or removes this header; nil if none does.
    func sinceReplacing(_ name: BufferRange, _ pool: borrowing BufferPool) -> HeaderEdits? {
        var (edits, before) = (self, self)
        var found: HeaderEdits?
        while let edit = edits.next(pool) {
            if edit.kind != .add, RuleTable.isName(edit.name, name, pool) { found = before }
            before = edits
        }
        return found
    }

    /// Whether an entry is for this header. `name` must be in lower case.
    @inline(__always) func names(_ name: StaticString, _ pool: borrowing BufferPool) -> Bool {
        var edits = self
        while let edit = edits.next(pool) {
            if pool.bytes(edit.name, { Bytes.equal($0, 0..<$0.count, name) }) { return true }
        }
        return false
    }

    /// Whether an entry adds `Cache-Control: no-transform`. That counts even if a later one replaces the header.
    func forbidsCompression(_ pool: borrowing BufferPool) -> Bool {
        var edits = self
        while let edit = edits.next(pool) {
            guard pool.bytes(edit.name, { Bytes.equal($0, 0..<$0.count, "cache-control") }) else { continue }
            if pool.bytes(edit.value, { Bytes.hasElement($0, 0..<$0.count, "no-transform") }) { return true }
        }
        return false
    }
}
