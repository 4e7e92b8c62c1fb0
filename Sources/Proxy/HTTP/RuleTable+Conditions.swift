// RuleTable+Conditions: whether a request meets a rule's conditions. Pure except for buffers.
//
// Servers differ in how they read a request with a repeated parameter, a quoted cookie or an overridden method
// (cluster/docs/paths.md). So a guard applies if any server could read the request as matching, and an exception to a
// rule that protects servers counts only if every server would. RuleTable+Readings does the same for paths.

/// The servers by whose reading of a request a condition must hold.
enum Readers {
    case any, usual, every

    /// The readers for an exception.
    var opposite: Readers { self == .any ? .every : self == .every ? .any : .usual }
}

/// The values of one request header as a rule sees them: the verified ones, or else the lines of the head.
struct HeaderValues {
    private let name: BufferRange
    private var verified: HeaderEdits?
    /// The index of the field that `next` has returned, unless the values are verified.
    private(set) var index = -1

    var isVerified: Bool { verified != nil }

    /// - Parameter rule: an index into the rule table.
    init(_ name: BufferRange, at rule: Int, _ request: RuleRequest, _ pool: borrowing BufferPool) {
        self.name = name
        if rule > request.firstLogin { verified = HeaderEdits(request.identity).sinceReplacing(name, pool) }
        if verified == nil { verified = HeaderEdits(request.certificate).sinceReplacing(name, pool) }
    }

    mutating func next(_ head: BufferRange, _ fields: FieldTable, _ pool: borrowing BufferPool) -> BufferRange? {
        while let edit = verified?.next(pool) {
            if edit.kind != .remove, RuleTable.isName(edit.name, name, pool) { return edit.value }
        }
        while !isVerified, index + 1 < fields.count {
            index += 1
            let field = fields[index]
            if !field.isDropped, RuleTable.isName(head.part(field.nameRange), name, pool) {
                return head.part(field.value)
            }
        }
        return nil
    }
}

extension RuleTable {
    /// How much of a rule's changes to request headers applies to a request.
    enum Reach: UInt8 { case nothing, removals, all }

    func reach(of rule: Rule, _ request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool) -> Reach {
        if fits(rule, by: rule.readers, protects: rule.replacesHeaders, request, fields, pool) { return .all }
        let mayRemove = rule.removesHeaders && rule.readers != .any
        return mayRemove && fits(rule, by: .any, request, fields, pool) ? .removals : .nothing
    }

    /// - Parameter protects: an exception counts only if it holds for every server. That is always so for a rule that
    ///   responds, because a redirect may lead to a login page.
    func fits(
        _ rule: Rule, by readers: Readers, protects: Bool = false, _ request: RuleRequest, _ fields: FieldTable,
        _ pool: borrowing BufferPool
    ) -> Bool {
        for index in readers == .any ? rule.guarded : rule.conditions {
            if !holds(conditions[index], by: readers, request, fields, pool) { return false }
        }
        return rule.exceptions.isEmpty
            || !isExcepted(from: rule, by: readers, protects: protects, request, fields, pool)
    }

    /// Whether the request meets one of the rule's exceptions. The parameters are those of `fits`.
    func isExcepted(
        from rule: Rule, by readers: Readers, protects: Bool = false, _ request: RuleRequest, _ fields: FieldTable,
        _ pool: borrowing BufferPool
    ) -> Bool {
        var request = request
        if readers != .every { request.withheld = BufferRange() }
        let excepting = protects || rule.answer != nil ? .every : readers.opposite
        for index in rule.exceptions {
            var isExcepted = true
            for index in exceptions[index] where isExcepted {
                isExcepted = holds(conditions[index], by: excepting, request, fields, pool)
            }
            if isExcepted { return true }
        }
        return false
    }

    func holds(
        _ condition: Condition, by readers: Readers, _ request: RuleRequest, _ fields: FieldTable,
        _ pool: borrowing BufferPool
    ) -> Bool {
        switch condition.part {
        case .scheme: return request.isSecure == condition.isSecure
        case .listed: return lists.contain(request.source, condition.choices)
        case .source:
            for index in condition.choices where networks[index].contains(request.source) { return true }
            return false
        case .path:
            var condition = condition
            if request.ignoresCase || readers == .any && condition.ignoresCase {
                condition.ignoresCase = true
                if !condition.choicesInAnyCase.range.isEmpty { condition.choices = condition.choicesInAnyCase.range }
            }
            return holds(path: condition, by: readers, request, pool)
        case .method: return holds(method: condition, by: readers, request, fields, pool)
        case .host:
            return isChosen(condition, request.head.part(request.host), pool)
                || readers == .any && mayHold(host: condition, request, fields, pool)
        case .authority:
            return !request.authority.isEmpty && isChosen(condition, request.head.part(request.authority), pool)
                || readers == .any && !request.host.isEmpty && mayHold(host: condition, request, fields, pool)
        case .field: return holds(field: condition, by: readers, request, fields, pool)
        case .parameter:
            let found = pool.bytes(request.head) { bytes in
                pool.bytes(condition.name) { find(parameter: $0, condition, bytes, request.query, pool) }
            }
            return readers == .any ? found.hasMatch : found.hasPlainMatch && (readers == .usual || !found.hasOther)
        }
    }

    // MARK: paths, hosts and methods

    private func holds(
        path condition: Condition, by readers: Readers, _ request: RuleRequest, _ pool: borrowing BufferPool
    )
        -> Bool
    {
        if condition.seesParameters, readers == .every { return holds(pathWithParameters: condition, request, pool) }
        if isChosen(condition, request.path, pool) { return true }
        // A rule that sends `.css` to a backend doesn't match `/a.css;.php` for a server that keeps parameters.
        let isStrict = condition.seesParameters && rules[condition.rule].backend >= 0
        if request.pathNameEnd < request.path.count, !isStrict,
            isChosen(condition, request.path.part(0..<request.pathNameEnd), pool)
        {
            return true
        }
        if condition.guardsEnd, readers == .any, endsBeforeSlash(condition, request.path, pool) { return true }
        return condition.isExpression && readers == .any && request.path.buffer != request.spelledPath.buffer
            && isChosen(condition, asSent: request.spelledPath, pool)
    }

    /// PHP and Node give applications the path undecoded. Others decode it, but keep the parameters of all segments.
    private func isChosen(_ condition: Condition, asSent path: BufferRange, _ pool: borrowing BufferPool) -> Bool {
        if isChosen(condition, path, pool) { return true }
        guard pool.bytes(path, { Bytes.find(UInt8(ascii: ";"), $0, 0..<$0.count) != nil }) else { return false }
        var decoded = HeadWriter(pool, pool.acquire())
        defer { pool.release(decoded.buffer) }
        pool.bytes(path) { RequestPath.writeDecoded($0, pool, into: &decoded) }
        return decoded.overflowed
            || decoded.written().count < path.count && isChosen(condition, decoded.written(), pool)
    }

    /// Whether the path matches both in its current reading and with its parameters. `/a.css;.php` ends with `.css` only
    /// for servers that drop them.
    private func holds(pathWithParameters condition: Condition, _ request: RuleRequest, _ pool: borrowing BufferPool)
        -> Bool
    {
        guard isChosen(condition, request.path, pool) else { return false }
        let target = request.spelledPath
        let hasParameters = pool.bytes(target) { Bytes.find(UInt8(ascii: ";"), $0, 0..<$0.count) != nil }
        return !hasParameters || isChosen(condition, target, pool)
    }

    /// Whether a suffix ends an earlier segment, or an expression matches without the path's trailing slash. PHP and CGI
    /// run `/db.php` for `/db.php/` and `/db.php/x`.
    private func endsBeforeSlash(_ condition: Condition, _ path: BufferRange, _ pool: borrowing BufferPool) -> Bool {
        pool.bytes(path) { bytes in
            var end = bytes.count
            while end > 1 {
                end -= 1
                if bytes[end] == UInt8(ascii: "/"), isChosen(condition, path.part(0..<end), pool) { return true }
                if condition.isExpression { break }
            }
            return false
        }
    }

    /// Whether the host matches once it is decoded, or a trusted proxy's X-Forwarded-Host does.
    private func mayHold(
        host condition: Condition, _ request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool
    ) -> Bool {
        for index in 0..<fields.count {
            guard fields[index].name == .xForwardedHost, request.believesHost else { continue }
            if isChosen(condition, host: request.head.part(fields[index].value), pool) { return true }
        }
        let host = request.head.part(request.host)
        return (isOdd(host: host, pool) || condition.part == .authority) && isChosen(condition, host: host, pool)
    }

    /// Whether `mayHold` examines another host than the request's own.
    func hasOtherHosts(_ request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool) -> Bool {
        isOdd(host: request.head.part(request.host), pool)
            || request.believesHost && (0..<fields.count).contains { fields[$0].name == .xForwardedHost }
    }

    private func isOdd(host: BufferRange, _ pool: borrowing BufferPool) -> Bool {
        pool.bytes(host) {
            $0[$0.count - 1] == UInt8(ascii: ".") || Bytes.find(UInt8(ascii: "%"), $0, 0..<$0.count) != nil
        }
    }

    private func isChosen(_ condition: Condition, host: BufferRange, _ pool: borrowing BufferPool) -> Bool {
        var writer = HeadWriter(pool, pool.acquire())
        defer { pool.release(writer.buffer) }
        pool.bytes(host) { FormText.write(decoding: $0, RouteTable.name($0, 0..<$0.count), pool, into: &writer) }
        var name = writer.written()
        while pool.bytes(name, { $0[$0.count - 1] == UInt8(ascii: ".") }) { name.end -= 1 }
        return isChosen(condition, name, pool)
    }

    /// Frameworks run the handler of GET for HEAD, ignore case, and let a request name another method.
    private func holds(
        method condition: Condition, by readers: Readers, _ request: RuleRequest, _ fields: FieldTable,
        _ pool: borrowing BufferPool
    ) -> Bool {
        let isUsual = isChosen(condition, request.head.part(request.method), pool)
        if readers == .usual || isUsual == (readers == .any) { return isUsual }
        return pool.bytes(request.head) { bytes in
            if readers == .any {
                if isChosen(condition, method: bytes, request.method, pool) { return true }
                if Bytes.equal(bytes, request.method, "head"), condition.hasGet { return true }
            }
            for index in 0..<fields.count {
                let name = fields[index].nameRange
                guard
                    ClientFields.begins(bytes, name, "x-http-method")
                        || ClientFields.begins(bytes, name, "x-method-override")
                else { continue }
                if isChosen(condition, method: bytes, fields[index].value, pool) != isUsual { return !isUsual }
            }
            var at = request.query.lowerBound
            while let (name, value) = Self.nextPair(bytes, &at, request.query.upperBound, separator: "&") {
                guard pool.bytes(condition.name, { FormText.resembles(bytes, name, $0) }) else { continue }
                if isChosen(condition, method: bytes, value, pool) != isUsual { return !isUsual }
            }
            return isUsual
        }
    }

    private func isChosen(
        _ condition: Condition, method bytes: Span<UInt8>, _ range: Range<Int>, _ pool: borrowing BufferPool
    ) -> Bool {
        for index in condition.choices
        where pool.bytes(patterns[index].text, { FormText.resembles(bytes, range, $0) }) { return true }
        return false
    }

    // MARK: headers

    private func holds(
        field condition: Condition, by readers: Readers, _ request: RuleRequest, _ fields: FieldTable,
        _ pool: borrowing BufferPool
    ) -> Bool {
        var values = HeaderValues(condition.name, at: condition.rule, request, pool)
        var hasPlainMatch = false
        while let value = values.next(request.head, fields, pool) {
            let isMatch = isChosen(condition, value, pool)
            if readers == .every, !values.isVerified {
                // A server may read the first line, the last, or all.
                guard isMatch else { return false }
                hasPlainMatch =
                    hasPlainMatch || arrives(fields[values.index], as: condition.name, request, fields, pool)
            } else if isMatch {
                return true
            } else if readers == .any {
                let isCookie = !values.isVerified && fields[values.index].name == .cookie
                if isCookie ? isChosen(condition, cookies: value, pool) : isChosen(condition, list: value, pool) {
                    return true
                }
            }
        }
        if readers == .every || values.isVerified { return hasPlainMatch }
        var withheld = HeaderEdits(request.withheld)
        while let line = withheld.next(pool) {
            guard Self.isName(line.name, condition.name, pool) else { continue }
            if isChosen(condition, line.value, pool) { return true }
            guard readers == .any else { continue }
            let isCookie = pool.bytes(line.name) { Bytes.equal($0, 0..<$0.count, "cookie") }
            if isCookie ? isChosen(condition, cookies: line.value, pool) : isChosen(condition, list: line.value, pool) {
                return true
            }
        }
        return false
    }

    /// Whether every server gets the field under this name. It isn't forwarded if Connection names it.
    private func arrives(
        _ field: Field, as name: BufferRange, _ request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool
    ) -> Bool {
        pool.bytes(request.head) { bytes in
            pool.bytes(name) { Self.isEqual($0, bytes, field.nameRange.lowerBound, true) }
                && (field.name == .upgrade
                    ? request.upgrades : field.name == .te || !fields.isNominated(bytes, field.nameRange))
        }
    }

    /// Whether an element of a comma-separated list matches. A regular expression says itself where its text may stand.
    private func isChosen(_ condition: Condition, list: BufferRange, _ pool: borrowing BufferPool) -> Bool {
        if condition.isExpression { return false }
        return pool.bytes(list) { bytes in
            var cursor = 0
            while let element = Bytes.nextElement(bytes, &cursor, bytes.count) {
                if element.count < bytes.count, isChosen(condition, list.part(element), pool) { return true }
            }
            return false
        }
    }

    /// Whether one cookie or the whole line matches without quotes, escapes and extra spaces.
    /// - Parameter dropsIndexes: read `beta[]` as `beta`, as PHP does.
    private func isChosen(
        _ condition: Condition, cookies: BufferRange, dropsIndexes: Bool = false, _ pool: borrowing BufferPool
    ) -> Bool {
        var writer = HeadWriter(pool, pool.acquire())
        defer { pool.release(writer.buffer) }
        return pool.bytes(cookies) { bytes in
            var (cursor, mayHaveIndex) = (0, false)
            while let pair = Cookies.next(bytes, &cursor, bytes.count) {
                if writer.at > 0 { writer.append(pool, "; ") }
                let start = writer.at
                FormText.write(decoding: bytes, pair.name, pool, into: &writer)
                if dropsIndexes, !writer.overflowed,
                    let bracket = pool.bytes(
                        writer.written(from: start), { Bytes.find(UInt8(ascii: "["), $0, 0..<$0.count) })
                {
                    writer.rewind(to: start &+ bracket)
                }
                mayHaveIndex =
                    mayHaveIndex || Bytes.find(UInt8(ascii: "["), bytes, pair.name) != nil
                    || Bytes.find(UInt8(ascii: "%"), bytes, pair.name) != nil
                writer.append(pool, "=")
                FormText.write(decoding: bytes, pair.value, pool, into: &writer)
                if writer.overflowed || isChosen(condition, writer.written(from: start), pool) { return true }
            }
            return isChosen(condition, writer.written(), pool)
                || mayHaveIndex && !dropsIndexes && isChosen(condition, cookies: cookies, dropsIndexes: true, pool)
        }
    }

    // MARK: query parameters

    /// The parameters of a query that some server reads under one name.
    private struct Occurrences {
        /// One has a matching value, and one has both that and exactly the name.
        var hasMatch = false
        var hasPlainMatch = false
        /// One has another value.
        var hasOther = false
    }

    private func find(
        parameter wanted: Span<UInt8>, _ condition: Condition, _ bytes: Span<UInt8>, _ query: Range<Int>,
        _ pool: borrowing BufferPool
    ) -> Occurrences {
        var (found, at) = (Occurrences(), query.lowerBound)
        while let (name, value) = Self.nextPair(bytes, &at, query.upperBound, separator: "&") {
            if FormText.resembles(bytes, name, wanted) {
                if isChosen(condition, encoded: bytes, value, pool) {
                    found.hasMatch = true
                    if FormText.decodes(bytes, name, to: wanted) { found.hasPlainMatch = true }
                    continue
                }
                found.hasOther = true
            }
            // Perl, and older versions of Python, Go and Rack, also split at a semicolon.
            var inner = name.lowerBound
            while let (name, part) = Self.nextPair(bytes, &inner, value.upperBound, separator: ";") {
                guard FormText.resembles(bytes, name, wanted) else { continue }
                if isChosen(condition, encoded: bytes, part, pool) {
                    found.hasMatch = true
                } else {
                    found.hasOther = true
                }
            }
        }
        return found
    }

    private func isChosen(
        _ condition: Condition, encoded bytes: Span<UInt8>, _ value: Range<Int>, _ pool: borrowing BufferPool
    ) -> Bool {
        for index in condition.choices
        where pool.bytes(patterns[index].text, { FormText.decodes(bytes, value, to: $0) }) { return true }
        return condition.choices.isEmpty
    }

    private static func nextPair(
        _ bytes: Span<UInt8>, _ at: inout Int, _ limit: Int, separator: Unicode.Scalar
    ) -> (name: Range<Int>, value: Range<Int>)? {
        guard at < limit else { return nil }
        let (start, end) = (at, Bytes.find(UInt8(ascii: separator), bytes, at..<limit) ?? limit)
        let nameEnd = Bytes.find(UInt8(ascii: "="), bytes, start..<end) ?? end
        at = end + 1
        return (start..<nameEnd, min(nameEnd + 1, end)..<end)
    }

    // MARK: patterns

    /// Whether any of the condition's patterns matches, or it has none.
    private func isChosen(_ condition: Condition, _ text: BufferRange, _ pool: borrowing BufferPool) -> Bool {
        pool.bytes(text) { bytes in
            if condition.isExpression { return expressions.matches(condition.choices, bytes) }
            for index in condition.choices {
                let pattern = patterns[index]
                if pool.bytes(pattern.text, { Self.fits($0, pattern.fit, bytes, condition.ignoresCase) }) {
                    return true
                }
            }
            return condition.choices.isEmpty
        }
    }

    static func fits(_ text: Span<UInt8>, _ fit: TextPattern.Fit, _ bytes: Span<UInt8>, _ ignoresCase: Bool)
        -> Bool
    {
        let rest = bytes.count &- text.count
        guard rest >= 0 else { return false }
        switch fit {
        case .exact: return rest == 0 && isEqual(text, bytes, 0, ignoresCase)
        case .beginning: return isEqual(text, bytes, 0, ignoresCase)
        case .end: return isEqual(text, bytes, rest, ignoresCase)
        case .within:
            for at in 0...rest where isEqual(text, bytes, at, ignoresCase) { return true }
            return false
        case .segments:
            let slash = UInt8(ascii: "/")
            let endsSegment = rest == 0 || bytes[text.count] == slash || text[text.count - 1] == slash
            return endsSegment && isEqual(text, bytes, 0, ignoresCase)
        }
    }

    static func isEqual(_ text: Span<UInt8>, _ bytes: Span<UInt8>, _ start: Int, _ ignoresCase: Bool) -> Bool {
        for offset in 0..<text.count {
            let (left, right) = (bytes[start &+ offset], text[offset])
            if left != right, !ignoresCase || Bytes.lowercased(left) != Bytes.lowercased(right) { return false }
        }
        return true
    }

    /// Whether the range equals a field name, with both folded as in `ClientFields`.
    static func isName(
        _ bytes: Span<UInt8>, _ range: Range<Int>, _ name: BufferRange, _ pool: borrowing BufferPool
    ) -> Bool {
        guard range.count == name.count else { return false }
        return pool.bytes(name) { name in
            for offset in 0..<name.count {
                let (left, right) = (bytes[range.lowerBound &+ offset], name[offset])
                if left != right, ClientFields.folded(left) != ClientFields.folded(right) { return false }
            }
            return true
        }
    }

    @inline(__always) static func isName(_ text: BufferRange, _ name: BufferRange, _ pool: borrowing BufferPool) -> Bool
    {
        text.count == name.count && pool.bytes(text) { isName($0, 0..<$0.count, name, pool) }
    }
}
