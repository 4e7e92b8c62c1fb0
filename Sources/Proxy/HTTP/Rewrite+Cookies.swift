// Rewrite+Cookies: adds the sticky session cookie to responses and removes it from requests, and passes on the cookies
// that login services renew. Pure.
// RFC 6265, 4.1 (Set-Cookie) and 4.2 (Cookie); RFC 6265bis for SameSite; RFC 9111, 5.2.2.7 (Cache-Control: private).

/// The sticky session cookie to set in a response.
struct CookieOrder: BitwiseCopyable {
    /// The cookie's name in a pooled buffer. No buffer means that the backend has no such cookie.
    var name = BufferRange()
    var isSecure = false
    var sameSite = SameSite.lax
    /// The value to set; nil if the client's cookie is already right.
    var value: StickValue?

    /// An upper bound on the bytes that the cookie adds to a head.
    static let bytesMax = 179
}

extension Rewrite {
    /// Writes a Cookie header without the pairs called `name`. Other pairs are copied unchanged, and nothing is written
    /// if none remain. Returns false if there is no such pair.
    static func appendCookies(
        _ field: Field, without name: BufferRange, _ pool: borrowing BufferPool, _ from: BufferRange,
        _ writer: inout HeadWriter
    ) -> Bool {
        let value = field.value
        guard let rest = pool.bytes(from, { rest(of: value, without: name, $0, pool) }) else { return false }
        if rest.isEmpty { return true }
        writer.append(pool, from, field.nameRange.lowerBound..<value.lowerBound)
        pool.bytes(from) { bytes in
            var (cursor, at) = (value.lowerBound, value.lowerBound)
            while at < value.upperBound {
                let pair = Cookies.next(bytes, &cursor, value.upperBound)
                if let pair, !pool.equals(bytes, pair.name, name) { continue }
                let kept = (at..<(pair?.whole.lowerBound ?? value.upperBound)).clamped(to: rest)
                writer.append(pool, from, kept)
                at = pair?.whole.upperBound ?? value.upperBound
            }
        }
        writer.append(pool, "\r\n")
        return true
    }

    /// The range from the first to the last pair not called `name`, without outer separators; nil if no pair has that
    /// name.
    private static func rest(
        of value: Range<Int>, without name: BufferRange, _ bytes: Span<UInt8>, _ pool: borrowing BufferPool
    ) -> Range<Int>? {
        var (start, end) = (-1, value.lowerBound)
        var (isFound, isLast) = (false, false)
        var cursor = value.lowerBound
        while let pair = Cookies.next(bytes, &cursor, value.upperBound) {
            isLast = pool.equals(bytes, pair.name, name)
            if isLast {
                isFound = true
                continue
            }
            if start < 0 { start = isFound ? pair.name.lowerBound : value.lowerBound }
            end = pair.whole.upperBound
            if bytes[end - 1] == Cookies.separator { end -= 1 }
        }
        guard isFound else { return nil }
        return start < 0 ? value.lowerBound..<value.lowerBound : start..<(isLast ? end : value.upperBound)
    }

    /// Whether a field is a server's Set-Cookie of this name.
    static func setsCookie(
        _ field: Field, _ name: BufferRange, _ pool: borrowing BufferPool, _ from: BufferRange
    ) -> Bool {
        pool.bytes(from) { bytes in
            guard Bytes.equal(bytes, field.nameRange, "set-cookie") else { return false }
            var cursor = field.value.lowerBound
            guard let pair = Cookies.next(bytes, &cursor, field.value.upperBound) else { return false }
            return pool.equals(bytes, pair.name, name)
        }
    }

    /// Writes Set-Cookie if one is due, and keeps the response out of shared caches unless it has its own
    /// Cache-Control.
    static func appendSetCookie(
        _ order: CookieOrder, _ head: ResponseHead, _ table: FieldTable, _ pool: borrowing BufferPool,
        from: BufferRange,
        _ writer: inout HeadWriter
    ) {
        guard let value = order.value else { return }
        writer.append(pool, "Set-Cookie: ")
        writer.append(pool, order.name)
        writer.append(pool, byte: UInt8(ascii: "="))
        for index in 0..<StickValue.characters { writer.append(pool, byte: value.character(index)) }
        writer.append(pool, "; Path=/; HttpOnly; SameSite=")
        switch order.sameSite {
        case .lax: writer.append(pool, "Lax")
        case .strict: writer.append(pool, "Strict")
        case .none: writer.append(pool, "None")
        }
        if order.isSecure { writer.append(pool, "; Secure") }
        writer.append(pool, "\r\n")
        // A 101 response is never cached.
        if !head.isInterim, !hasField("cache-control", table, pool, from) {
            writer.append(pool, "Cache-Control: private\r\n")
        }
    }

    /// Adds a login service's Set-Cookie lines to a written response head, and keeps the response out of shared caches,
    /// which would give the session to other users.
    static func renew(cookies: BufferRange, in writer: inout HeadWriter, _ pool: borrowing BufferPool) {
        writer.rewrite(pool) { head, changed in
            pool.bytes(head) { bytes in
                var at = HeaderEdits.lineEnd(bytes, from: 0)
                changed.append(pool, head, 0..<at)
                // They come first, so that a later cookie of the same name wins, such as that of a logout.
                changed.append(pool, cookies)
                changed.append(pool, "Cache-Control: private\r\n")
                while at < bytes.count {
                    let end = HeaderEdits.lineEnd(bytes, from: at)
                    let name = at..<(Bytes.find(Bytes.colon, bytes, at..<end - 2) ?? at)
                    if Bytes.equal(bytes, name, "cache-control") {
                        appendPrivateDirectives(bytes, name.upperBound + 1..<end - 2, of: head, pool, &changed)
                    } else if !isForSharedCaches(bytes, name) {
                        changed.append(pool, head, at..<end)
                    }
                    at = end
                }
            }
        }
    }

    /// Writes a Cache-Control line without the directives that let a shared cache store the response.
    private static func appendPrivateDirectives(
        _ bytes: Span<UInt8>, _ value: Range<Int>, of head: BufferRange, _ pool: borrowing BufferPool,
        _ writer: inout HeadWriter
    ) {
        // A list of fields in quotes weakens `private` and `no-cache`.
        guard Bytes.find(UInt8(ascii: "\""), bytes, value) == nil else {
            return writer.append(pool, "Cache-Control: no-store\r\n")
        }
        var (cursor, isFirst) = (value.lowerBound, true)
        while let directive = Bytes.nextElement(bytes, &cursor, value.upperBound) {
            if ClientFields.begins(bytes, directive, "public") || ClientFields.begins(bytes, directive, "private")
                || ClientFields.begins(bytes, directive, "s-maxage")
            {
                continue
            }
            writer.append(pool, isFirst ? "Cache-Control: " : ", ")
            writer.append(pool, head, directive)
            isFirst = false
        }
        if !isFirst { writer.append(pool, "\r\n") }
    }

    /// Whether a header overrides Cache-Control for a CDN (RFC 9213), for Varnish or for nginx.
    private static func isForSharedCaches(_ bytes: Span<UInt8>, _ name: Range<Int>) -> Bool {
        Bytes.equal(bytes, name.suffix(14), "-cache-control") || Bytes.equal(bytes, name, "surrogate-control")
            || Bytes.equal(bytes, name, "edge-control") || Bytes.equal(bytes, name, "x-accel-expires")
    }

    /// Writes a Cookie header in which the cookies of some Set-Cookie lines replace the client's.
    static func appendCookies(
        of head: BufferRange, _ fields: FieldTable, renewed: BufferRange, _ pool: borrowing BufferPool,
        _ writer: inout HeadWriter
    ) {
        writer.append(pool, "Cookie: ")
        let start = writer.at
        pool.bytes(renewed) { lines in
            var at = 0
            while let pair = nextSetCookie(lines, &at) {
                guard !pair.value.isEmpty, !sets(renewed.part(pair.name), lines, from: at, pool) else { continue }
                if writer.at > start { writer.append(pool, "; ") }
                writer.append(pool, renewed, text(of: pair, lines))
            }
            pool.bytes(head) { bytes in
                for index in 0..<fields.count where fields[index].name == .cookie {
                    var cursor = fields[index].value.lowerBound
                    while let pair = Cookies.next(bytes, &cursor, fields[index].value.upperBound) {
                        if sets(head.part(pair.name), lines, from: 0, pool) { continue }
                        if writer.at > start { writer.append(pool, "; ") }
                        writer.append(pool, head, text(of: pair, bytes))
                    }
                }
            }
        }
        writer.append(pool, "\r\n")
    }

    private static func nextSetCookie(_ lines: Span<UInt8>, _ at: inout Int) -> Cookies.Pair? {
        while let colon = Bytes.find(Bytes.colon, lines, at..<lines.count) {
            at = HeaderEdits.lineEnd(lines, from: colon)
            var cursor = colon + 1
            if let pair = Cookies.next(lines, &cursor, at - 2) { return pair }
        }
        return nil
    }

    /// Whether a Set-Cookie line from this offset on has the name.
    private static func sets(_ name: BufferRange, _ lines: Span<UInt8>, from: Int, _ pool: borrowing BufferPool) -> Bool
    {
        var at = from
        while let pair = nextSetCookie(lines, &at) { if pool.equals(lines, pair.name, name) { return true } }
        return false
    }

    /// The pair as it was written, without its separator.
    private static func text(of pair: Cookies.Pair, _ bytes: Span<UInt8>) -> Range<Int> {
        Bytes.trimmed(bytes, pair.whole.dropLast(bytes[pair.whole.upperBound - 1] == Cookies.separator ? 1 : 0))
    }

    /// - Parameter name: in lower case.
    static func hasField(
        _ name: StaticString, _ table: FieldTable, _ pool: borrowing BufferPool, _ from: BufferRange
    ) -> Bool {
        pool.bytes(from) { bytes in
            for index in 0..<table.count where Bytes.equal(bytes, table[index].nameRange, name) { return true }
            return false
        }
    }
}
