// RuleTable+Captures: inserts the groups of regular expressions into texts, and builds rewritten paths. Pure except for
// buffers.
//
// Evaluating the rules stores no captures. The few texts that need one match their condition again.

extension RuleTable {
    struct Capture {
        /// An index into `conditions`.
        let condition: Int32
        let group: UInt8
        let urlPart: URLPart
    }

    /// Writes a group, encoded for its place.
    func write(
        _ capture: Capture, _ request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool,
        into writer: inout HeadWriter
    ) {
        let condition = conditions[Int(truncatingIfNeeded: capture.condition)]
        expressions.renewBudget()
        guard holds(condition, by: .usual, request, fields, pool) else { return }
        expressions.withGroup(Int(truncatingIfNeeded: capture.group)) {
            capture.urlPart.write($0, lowercases: condition.part == .host, pool, into: &writer)
        }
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
                var rest = pool.bytes(edit.from, { RequestPath.end(of: $0, in: bytes, ignoresCase: edit.ignoresCase) }),
                edit.endsInSegment || rest == bytes.count || bytes[rest] == slash
            else { return nil }
            // Some parsers read two slashes at the start of a target as the start of a host name.
            while bytes[rest] == slash, bytes[rest + 1] == slash { rest += 1 }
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
        // The prefix may be there only after normalizing, as in `/x/../app`. Servers disagree on what follows it then.
        guard let offset = edit.replacesAll ? target.count : end(of: edit, in: target, pool) else {
            throw .pathReadings
        }
        var rest = request.target.lowerBound +| offset
        if pool.bytes(request.head, { RequestPath.climbs($0, rest..<pathEnd) }) { throw .pathReadings }
        if edit.template.isEmpty {
            let lacksSlash =
                edit.to.isEmpty && pool.bytes(target) { offset < $0.count && $0[offset] != UInt8(ascii: "/") }
            return (lacksSlash ? edit.from.part(0..<1) : edit.to, rest)
        }
        let first = request.path.buffer == scratch ? request.path.count : 0
        var writer = HeadWriter(pool, scratch, at: first)
        write(edit.template, request, fields, pool, into: &writer)
        URLPart.mergeLeadingSlashes(from: first, pool, in: &writer)
        guard !writer.overflowed else { throw .targetLength }
        let (hasQuery, hasDots) = pool.bytes(writer.written(from: first)) { bytes in
            let query = Bytes.find(UInt8(ascii: "?"), bytes, 0..<bytes.count)
            let ambiguities = RequestPath.ambiguities(bytes.extracting(first: query ?? bytes.count))
            return (query != nil, ambiguities?.contains(.dots) ?? true)
        }
        // A capture of a part of a segment can form `..`: `/static../x` with `^/static(.*)` and `/files/{1}`.
        if hasDots { throw .pathReadings }
        if hasQuery, request.query.lowerBound > pathEnd {
            if !request.query.isEmpty { writer.append(pool, "&") }
            rest = request.query.lowerBound
        }
        guard !writer.overflowed else { throw .targetLength }
        return (writer.written(from: first), rest)
    }
}
