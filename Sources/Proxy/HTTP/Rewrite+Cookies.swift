// Rewrite+Cookies: adds the sticky session cookie to responses, and removes it from requests. Pure.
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
        if !head.isInterim, !hasCacheControl(table, pool, from) { writer.append(pool, "Cache-Control: private\r\n") }
    }

    private static func hasCacheControl(_ table: FieldTable, _ pool: borrowing BufferPool, _ from: BufferRange) -> Bool
    {
        pool.bytes(from) { bytes in
            for index in 0..<table.count where Bytes.equal(bytes, table[index].nameRange, "cache-control") {
                return true
            }
            return false
        }
    }
}
