// Rewrite+Location: repairs a server's redirect. `origin` removes a scheme and host that the client can't use, and
// `location` puts back the path prefix that a rule stripped or replaced. Pure except for buffers. RFC 9110, 10.2.2.

/// A response header with a URL that the client goes to.
enum RedirectHeader { case location, refresh }

/// What a server may call itself in a redirect, and how its client has come.
struct RedirectOrigin {
    /// The client's Host as `KeptTexts.host`, and for a rule with `repairsLocation` the server's as `sentHost`.
    let hosts: KeptTexts
    let isClientSecure: Bool
    let server: SocketAddress
    /// The server's host name in the configuration; empty if it has none.
    var serverName = BufferRange()
    /// The server's port is also that of another frontend, to which the server may be sending its client.
    var sharesPortWithFrontend = false
    var repair = RedirectRepair.all
}

extension Rewrite {
    /// Copies a response head with its Location reduced to a path, which the client resolves against its own URL. Returns
    /// false, and writes nothing, unless the Location names the server, or leads an HTTPS client to its site without TLS.
    /// - Parameter head: a complete head that the proxy wrote, so each line ends with CR LF.
    static func origin(
        _ head: BufferRange, in header: RedirectHeader = .location, _ origin: RedirectOrigin,
        _ pool: borrowing BufferPool, into writer: inout HeadWriter
    ) -> Bool {
        pool.bytes(head) { bytes in
            guard let value = url(of: header, in: bytes), let authority = authority(bytes, value),
                isWrong(bytes, value, authority, origin, pool)
            else { return false }
            let path = authority.upperBound
            writer.append(pool, head, 0..<value.lowerBound)
            if bytes[path] != slash {
                writer.append(pool, "/")
            } else if beginsHost(bytes[path + 1]) {
                writer.append(pool, "/.")
            }
            writer.append(pool, head, path..<bytes.count)
            return true
        }
    }

    private static func isWrong(
        _ bytes: Span<UInt8>, _ url: Range<Int>, _ authority: Range<Int>, _ origin: RedirectOrigin,
        _ pool: borrowing BufferPool
    ) -> Bool {
        let named = port(bytes, authority)
        let serverPort = Int(clamping: origin.server.port)
        let clientHost = origin.hosts.text(in: KeptTexts.host, pool)
        if isSite(clientHost, bytes, authority, pool) {
            return origin.isClientSecure && (Bytes.equal(bytes, url.prefix(5), "http:") || named == 80)
        }
        let sentHost = origin.hosts.text(in: KeptTexts.sentHost, pool)
        if origin.repair == .onlyScheme, sentHost.isEmpty { return false }
        if isSite(sentHost, bytes, authority, pool) { return true }
        let isHTTPS = Bytes.equal(bytes, url.prefix(6), "https:")
        // Without a port, the client's host names another of its sites. The server's port may have HTTPS or a frontend,
        // so only a rule keeps a client away from there.
        if isHost(clientHost, bytes, authority, pool) {
            let mayBeMeant = origin.sharesPortWithFrontend || isHTTPS && !origin.isClientSecure
            return named == serverPort && (!mayBeMeant || !sentHost.isEmpty)
        }
        let standard = isHTTPS ? 443 : 80
        guard named ?? standard == serverPort else { return false }
        return isHost(sentHost, bytes, authority, pool) || isHost(origin.serverName, bytes, authority, pool)
            || AddressText.parse(bytes, authority).map { $0.isAny || $0.hasSameHost(as: origin.server) } == true
            || origin.server.isLoopback && Bytes.equal(bytes, RouteTable.name(bytes, authority), "localhost")
    }

    /// Copies a response head with the client's prefix in its Location. Returns false, and writes nothing, if the head
    /// has no Location that points into the application.
    /// - Parameter head: as for `origin`, which comes first.
    static func location(
        _ head: BufferRange, in header: RedirectHeader = .location, _ kept: KeptTexts, _ pool: borrowing BufferPool,
        into writer: inout HeadWriter
    ) -> Bool {
        pool.bytes(head) { bytes in
            guard let value = url(of: header, in: bytes) else { return false }
            var pathStart = value.lowerBound
            if let authority = authority(bytes, value) {
                guard isSite(kept.text(in: KeptTexts.host, pool), bytes, authority, pool) else { return false }
                pathStart = authority.upperBound
            } else if bytes[pathStart] != slash {
                // The client resolves a relative reference against its own URL, which has the prefix.
                return false
            }
            let inner = kept.text(in: KeptTexts.serverPrefix, pool)
            var rest = min(pathStart +| inner.count, value.upperBound)
            guard pool.equals(bytes, pathStart..<rest, inner), rest == value.upperBound || endsSegment(bytes[rest])
            else { return false }
            let outer = kept.text(in: KeptTexts.clientPrefix, pool)
            writer.append(pool, head, 0..<pathStart)
            writer.append(pool, outer)
            if outer.count == 1 {
                // The prefix is `/`.
                while beginsHost(bytes[rest]) { rest += 1 }
            }
            writer.append(pool, head, rest..<bytes.count)
            return true
        }
    }

    private static var slash: UInt8 { UInt8(ascii: "/") }

    private static func endsSegment(_ byte: UInt8) -> Bool {
        byte == slash || byte == UInt8(ascii: "?") || byte == UInt8(ascii: "#")
    }

    /// Whether a browser could read a host name after a leading slash and this byte.
    private static func beginsHost(_ byte: UInt8) -> Bool {
        byte == slash || byte == UInt8(ascii: "\\") || byte == Bytes.tab
    }

    /// Whether the authority has the name and port of a Host header. Behind TLS termination, an application may name the
    /// wrong one of the two standard ports.
    private static func isSite(
        _ host: BufferRange, _ bytes: Span<UInt8>, _ authority: Range<Int>, _ pool: borrowing BufferPool
    ) -> Bool {
        guard isHost(host, bytes, authority, pool) else { return false }
        let named = port(bytes, authority)
        let asked = pool.bytes(host) { port($0, 0..<$0.count) }
        return named == asked || isStandard(named) && isStandard(asked)
    }

    private static func isHost(
        _ host: BufferRange, _ bytes: Span<UInt8>, _ authority: Range<Int>, _ pool: borrowing BufferPool
    ) -> Bool {
        let name = RouteTable.name(bytes, authority)
        guard !host.isEmpty, Bytes.isAuthority(bytes, authority) else { return false }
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

    static func url(of header: RedirectHeader, in bytes: Span<UInt8>) -> Range<Int>? {
        if header == .location { return value(after: "location:", in: bytes) }
        guard let refresh = value(after: "refresh:", in: bytes) else { return nil }
        return url(inRefresh: refresh, bytes)
    }

    /// The target that a client requests for a redirect that `origin` has written.
    static func target(of header: RedirectHeader, in bytes: Span<UInt8>) -> Range<Int>? {
        guard let url = url(of: header, in: bytes) else { return nil }
        let start = Bytes.equal(bytes, url.prefix(3), "/./") ? url.lowerBound + 2 : url.lowerBound
        return start..<(Bytes.find(UInt8(ascii: "#"), bytes, url) ?? url.upperBound)
    }

    /// The target in a request head that the proxy wrote.
    static func target(ofRequest bytes: Span<UInt8>) -> Range<Int>? {
        guard let methodEnd = Bytes.find(Bytes.space, bytes, 0..<bytes.count),
            let end = Bytes.find(Bytes.space, bytes, methodEnd + 1..<bytes.count)
        else { return nil }
        return methodEnd + 1..<end
    }

    /// The URL in `5; url=URL`. Browsers also accept a comma, quotes around the URL, and a URL without `url=`.
    private static func url(inRefresh value: Range<Int>, _ bytes: Span<UInt8>) -> Range<Int>? {
        let end = value.upperBound
        var at = value.lowerBound
        while at < end, bytes[at] != UInt8(ascii: ";"), bytes[at] != UInt8(ascii: ",") { at += 1 }
        guard at < end else { return nil }
        var url = Bytes.trimmed(bytes, at + 1..<end)
        if let sign = Bytes.find(UInt8(ascii: "="), bytes, url),
            Bytes.equal(bytes, Bytes.trimmed(bytes, url.lowerBound..<sign), "url")
        {
            url = Bytes.trimmed(bytes, sign + 1..<end)
        }
        if url.isEmpty { return nil }
        let first = bytes[url.lowerBound]
        guard first == UInt8(ascii: "'") || first == UInt8(ascii: "\"") else { return url }
        let quoted = url.lowerBound + 1..<end
        return quoted.lowerBound..<(Bytes.find(first, bytes, quoted) ?? end)
    }

    /// The value of a header in a head that the proxy wrote.
    /// - Parameter name: in lower case, with its colon.
    static func value(after name: StaticString, in bytes: Span<UInt8>) -> Range<Int>? {
        var start = 0
        while start < bytes.count, let end = Bytes.find(Bytes.cr, bytes, start..<bytes.count) {
            let nameEnd = start +| name.utf8CodeUnitCount
            if Bytes.equal(bytes, start..<nameEnd, name) { return Bytes.trimmed(bytes, nameEnd..<end) }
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
