// Rewrite+Location: maps a server's redirect back under the path prefix that a rule stripped or replaced. Pure except
// for buffers. RFC 9110, 10.2.2.

extension Rewrite {
    /// Copies a response head with its Location rewritten. Returns false, and writes nothing, if the head has no
    /// Location that points into the application.
    /// - Parameters:
    ///   - head: a complete head that the proxy wrote, so each line ends with CR LF.
    ///   - server: a URL with this address and port becomes relative, because clients can't reach it.
    static func location(
        _ head: BufferRange, _ kept: KeptTexts, server: SocketAddress, _ pool: borrowing BufferPool,
        into writer: inout HeadWriter
    ) -> Bool {
        pool.bytes(head) { bytes in
            guard let value = locationValue(bytes) else { return false }
            var (originEnd, pathStart) = (value.lowerBound, value.lowerBound)
            if let authority = authority(bytes, value) {
                pathStart = authority.upperBound
                let requested = kept.text(in: KeptTexts.host, pool)
                let isOwnHost = isHost(requested, bytes, authority, pool)
                let (named, asked) = (port(bytes, authority), pool.bytes(requested) { port($0, 0..<$0.count) })
                let standard = Bytes.equal(bytes, value.prefix(6), "https:") ? 443 : 80
                // Behind TLS termination, an application may name the wrong one of the two standard ports.
                if isOwnHost, named == asked || isStandard(named) && isStandard(asked) {
                    originEnd = pathStart
                } else if named ?? standard != Int(clamping: server.port) || isOwnHost && named == nil
                    || !isOwnHost && AddressText.parse(bytes, authority)?.hasSameHost(as: server) != true
                {
                    return false
                }
            } else if bytes[pathStart] != slash {
                // The client resolves a relative reference against its own URL, which has the prefix.
                return false
            }
            let inner = kept.text(in: KeptTexts.serverPrefix, pool)
            var rest = min(pathStart +| inner.count, value.upperBound)
            guard pool.equals(bytes, pathStart..<rest, inner), rest == value.upperBound || endsSegment(bytes[rest])
            else { return false }
            let outer = kept.text(in: KeptTexts.clientPrefix, pool)
            writer.append(pool, head, 0..<originEnd)
            writer.append(pool, outer)
            if outer.count == 1 {
                // The prefix is `/`. A second slash or a backslash would begin a host name.
                while bytes[rest] == slash || bytes[rest] == UInt8(ascii: "\\") || bytes[rest] == Bytes.tab {
                    rest += 1
                }
            }
            writer.append(pool, head, rest..<bytes.count)
            return true
        }
    }

    private static var slash: UInt8 { UInt8(ascii: "/") }

    private static func endsSegment(_ byte: UInt8) -> Bool {
        byte == slash || byte == UInt8(ascii: "?") || byte == UInt8(ascii: "#")
    }

    private static func isHost(
        _ host: BufferRange, _ bytes: Span<UInt8>, _ authority: Range<Int>, _ pool: borrowing BufferPool
    ) -> Bool {
        let name = RouteTable.name(bytes, authority)
        guard Bytes.isAuthority(bytes, authority) else { return false }
        return pool.bytes(host) { host in
            RouteTable.name(host, 0..<host.count).count == name.count
                && RuleTable.isEqual(host.extracting(first: name.count), bytes, name.lowerBound, true)
        }
    }

    private static func port(_ bytes: Span<UInt8>, _ authority: Range<Int>) -> Int? {
        Bytes.find(Bytes.colon, bytes, RouteTable.name(bytes, authority).upperBound..<authority.upperBound).flatMap {
            Bytes.number(bytes, $0 + 1..<authority.upperBound, digitsMax: 9)
        }
    }

    private static func isStandard(_ port: Int?) -> Bool { port == nil || port == 80 || port == 443 }

    private static func locationValue(_ bytes: Span<UInt8>) -> Range<Int>? {
        var start = 0
        while start < bytes.count, let end = Bytes.find(Bytes.cr, bytes, start..<bytes.count) {
            if Bytes.equal(bytes, start..<start + 9, "location:") { return Bytes.trimmed(bytes, start + 9..<end) }
            start = end + 2
        }
        return nil
    }

    /// The authority of a URL that begins with `http://`, `https://` or `//`.
    private static func authority(_ bytes: Span<UInt8>, _ url: Range<Int>) -> Range<Int>? {
        var start = url.lowerBound
        if Bytes.equal(bytes, start..<start + 5, "http:") {
            start += 5
        } else if Bytes.equal(bytes, start..<start + 6, "https:") {
            start += 6
        }
        guard bytes[start] == slash, bytes[start + 1] == slash else { return nil }
        var end = start + 2
        while end < url.upperBound, !endsSegment(bytes[end]) { end += 1 }
        return start + 2..<end
    }
}
