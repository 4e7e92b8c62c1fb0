// RuleTable+Captures: inserts the groups of regular expressions into texts, and builds rewritten paths. Pure except for
// buffers.
//
// Evaluating the rules stores no captures. The few texts that need one match their condition again. For a URL, they match
// the path with nothing merged or dropped, and take the group from the bytes that the client sent. The usual reading
// would turn `report;old.txt` into `report`, which is another resource.

extension RuleTable {
    struct Capture {
        /// An index into `conditions`.
        let condition: Int32
        let group: UInt8
        let urlPart: URLPart
        /// The group is a part of the path, and goes into the path or query of a URL.
        let keepsSpelling: Bool
    }

    /// Writes a group, encoded for its place.
    func write(
        _ capture: Capture, _ request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool,
        into writer: inout HeadWriter
    ) {
        if capture.keepsSpelling, let group = spelledGroup(capture, in: request.sentPath, request, after: writer, pool)
        {
            return pool.bytes(group) { capture.urlPart.write(sent: $0, pool, into: &writer) }
        }
        let condition = conditions[Int(truncatingIfNeeded: capture.condition)]
        expressions.renewBudget()
        guard holds(condition, by: .usual, request, fields, pool) else { return }
        expressions.withGroup(Int(truncatingIfNeeded: capture.group)) {
            capture.urlPart.write($0, lowercases: condition.part == .host, pool, into: &writer)
        }
    }

    /// A group of a spelling of the request's path; nil if the expression doesn't match that spelling.
    /// - Parameter writer: holds the text that precedes the group.
    private func spelledGroup(
        _ capture: Capture, in path: BufferRange, _ request: RuleRequest, after writer: HeadWriter,
        _ pool: borrowing BufferPool
    ) -> BufferRange? {
        guard let group = offsets(of: capture, in: path, isPlain: request.hasPlainPath, pool) else { return nil }
        let slash = UInt8(ascii: "/")
        // `/files/{1}` means the same whether or not the group includes its slash.
        let followsSlash =
            capture.urlPart == .path && writer.at > 0 && pool.byte(writer.buffer, writer.at - 1) == slash
        let includesSlash = pool.bytes(path) { $0[group.lowerBound] == slash && $0[group.lowerBound - 1] != slash }
        return path.part(followsSlash && includesSlash ? group.dropFirst() : group)
    }

    private func offsets(of capture: Capture, in path: BufferRange, isPlain: Bool, _ pool: borrowing BufferPool)
        -> Range<Int>?
    {
        let choices = conditions[Int(truncatingIfNeeded: capture.condition)].choices
        let number = Int(truncatingIfNeeded: capture.group)
        expressions.renewBudget()
        if isPlain { return pool.bytes(path) { expressions.group(number, of: choices, in: $0) } }
        var decoded = HeadWriter(pool, pool.acquire())
        defer { pool.release(decoded.buffer) }
        pool.bytes(path) { RequestPath.writeDecoded($0, pool, into: &decoded) }
        guard !decoded.overflowed,
            let group = pool.bytes(decoded.written(), { expressions.group(number, of: choices, in: $0) })
        else { return nil }
        let start = pool.bytes(path) { RequestPath.offset(ofDecoded: group.lowerBound, in: $0) }
        let end = pool.bytes(path) { RequestPath.offset(ofDecoded: group.upperBound, in: $0) }
        return start..<end
    }

    /// Whether the path has the prefix that the edit replaces, as it was sent or in its usual reading.
    func isConcerned(_ edit: PathEdit, _ request: RuleRequest, _ pool: borrowing BufferPool) -> Bool {
        edit.replacesAll || end(of: edit, in: request.path, pool) != nil
            || end(of: edit, in: request.head.part(request.target), pool) != nil
    }

    /// The offset in `path` at which it continues after the edit's prefix; nil if it has another prefix.
    private func end(of edit: PathEdit, in path: BufferRange, _ pool: borrowing BufferPool) -> Int? {
        pool.bytes(path) { bytes in
            let slash = UInt8(ascii: "/")
            guard
                let rest = pool.bytes(edit.from, { RequestPath.end(of: $0, in: bytes, ignoresCase: edit.ignoresCase) }),
                edit.endsInSegment || rest == bytes.count || bytes[rest] == slash
            else { return nil }
            return rest
        }
    }

    /// The target for the server: `start`, followed by the client's target from offset `rest` of the head.
    /// - Parameter scratch: the buffer that `evaluate` was given. `start` may be in it.
    func rewrite(
        _ edit: PathEdit, _ request: RuleRequest, _ fields: FieldTable, scratch: Int32, _ pool: borrowing BufferPool
    ) throws(Refusal) -> (start: BufferRange, rest: Int) {
        let pathEnd = request.target.upperBound
        let target = request.head.part(request.target)
        let first = request.path.buffer == scratch ? request.path.count : 0
        if edit.isPlainSpelling { return (try plainSpelling(of: target, in: scratch, at: first, pool), pathEnd) }
        // The prefix may be there only after normalizing, as in `/x/../app`. Servers disagree on what follows it then.
        guard let offset = edit.replacesAll ? target.count : end(of: edit, in: target, pool) else {
            throw .pathReadings
        }
        var rest = request.target.lowerBound +| offset
        if pool.bytes(target, { RequestPath.climbs($0, from: offset) }) { throw .pathReadings }
        if edit.template.isEmpty {
            guard edit.to.isEmpty else { return (edit.to, rest) }
            let slash = UInt8(ascii: "/")
            // Some parsers read two slashes at the start of a target as the start of a host name.
            while pool.bytes(request.head, { $0[rest] == slash && $0[rest + 1] == slash }) { rest += 1 }
            let lacksSlash = pool.bytes(target) { offset < $0.count && $0[offset] != slash }
            return (lacksSlash ? edit.from.part(0..<1) : edit.to, rest)
        }
        var writer = HeadWriter(pool, scratch, at: first)
        try writePath(edit.template, request, fields, pool, into: &writer)
        guard !writer.overflowed else { throw .targetLength }
        let (hasQuery, escapes) = pool.bytes(writer.written(from: first)) { bytes in
            let query = Bytes.find(UInt8(ascii: "?"), bytes, 0..<bytes.count)
            let path = bytes.extracting(first: query ?? bytes.count)
            let hasDots = RequestPath.ambiguities(path)?.contains(.dots) ?? true
            return (query != nil, hasDots || RequestPath.climbs(path, from: 0))
        }
        // A capture of a part of a segment can form `..`: `/static../x` with `^/static(.*)` and `/files/{1}`.
        if escapes { throw .pathReadings }
        URLPart.mergeLeadingSlashes(from: first, pool, in: &writer)
        if hasQuery, request.query.lowerBound > pathEnd {
            if !request.query.isEmpty { writer.append(pool, "&") }
            rest = request.query.lowerBound
        }
        guard !writer.overflowed else { throw .targetLength }
        return (writer.written(from: first), rest)
    }

    private func plainSpelling(of path: BufferRange, in scratch: Int32, at first: Int, _ pool: borrowing BufferPool)
        throws(Refusal) -> BufferRange
    {
        var writer = HeadWriter(pool, scratch, at: first)
        pool.bytes(path) { RequestPath.writePlain($0, pool, into: &writer) }
        guard !writer.overflowed else { throw .targetLength }
        let plain = writer.written(from: first)
        // `//\x/admin` still begins with two separators.
        guard pool.bytes(plain, RequestPath.ambiguities)?.contains(.hosts) == false else { throw .pathReadings }
        return plain
    }

    /// Writes a new path. Its groups come from the spelling that is closest to the client's and fits the template.
    private func writePath(
        _ template: Range<Int>, _ request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool,
        into writer: inout HeadWriter
    ) throws(Refusal) {
        let sent = request.sentPath
        guard request.hasOddPath(pool) else {
            if fill(template, from: sent, request, fields, pool, into: &writer) { return }
            throw .pathReadings
        }
        let start = writer.at
        var spelling = HeadWriter(pool, pool.acquire())
        defer { pool.release(spelling.buffer) }
        pool.bytes(sent) { RequestPath.writePlain($0, pool, into: &spelling) }
        if fill(template, from: spelling.written(), request, fields, pool, into: &writer) { return }

        // `^/u/([0-9]+)$` matches `/u/42;jsessionid=1` only without the parameter, which then ends the new path.
        let nameEnd = pool.bytes(sent, RequestPath.parametersStart)
        writer.rewind(to: start)
        spelling.rewind(to: 0)
        pool.bytes(sent.part(0..<nameEnd)) { RequestPath.writePlain($0, mergesSlashes: true, pool, into: &spelling) }
        guard fill(template, from: spelling.written(), request, fields, pool, into: &writer) else {
            throw .pathReadings
        }
        // `writer` shares its buffer with `request.path`, so the new target is copied aside to insert the parameters.
        spelling.rewind(to: 0)
        spelling.append(pool, writer.written(from: start))
        let target = spelling.written()
        let pathEnd = pool.bytes(target) { Bytes.find(UInt8(ascii: "?"), $0, 0..<$0.count) } ?? target.count
        writer.rewind(to: start +| pathEnd)
        writer.append(pool, sent, nameEnd..<sent.count)
        writer.append(pool, target, pathEnd..<target.count)
    }

    /// Writes a template with the groups of `path`, which are copied byte for byte. Returns false if they don't fit it.
    private func fill(
        _ template: Range<Int>, from path: BufferRange, _ request: RuleRequest, _ fields: FieldTable,
        _ pool: borrowing BufferPool, into writer: inout HeadWriter
    ) -> Bool {
        var isInParameters = false
        for index in template {
            let start = writer.at
            var copied = BufferRange()
            if case .capture(let capture) = pieces[index], capture.keepsSpelling {
                guard let group = spelledGroup(capture, in: path, request, after: writer, pool) else { return false }
                if capture.urlPart == .path {
                    writer.append(pool, group)
                    copied = group
                } else {
                    pool.bytes(group) { capture.urlPart.write(sent: $0, pool, into: &writer) }
                }
            } else {
                write(index..<index + 1, request, fields, pool, into: &writer)
            }
            guard writer.at > start else { continue }
            // With `/files/{1}.png`, the group `key.txt;` would turn the suffix into a parameter, which servers drop.
            let first = pool.byte(writer.buffer, start)
            if isInParameters, first != UInt8(ascii: "/"), first != UInt8(ascii: "?") { return false }
            isInParameters = !copied.isEmpty && pool.bytes(copied, RequestPath.endsInParameters)
        }
        return true
    }
}

extension RuleRequest {
    /// The path as the client sent it. An absolute target may have none, which counts as `/`.
    fileprivate var sentPath: BufferRange { target.isEmpty ? path : head.part(target) }
}
