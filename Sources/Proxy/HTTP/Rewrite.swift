// Rewrite: turns a received head into the one that is forwarded, by copying ranges of its bytes. Pure but for buffers.
//
// Hop-by-hop fields are removed (RFC 9110, 7.6.1): Connection and the fields that it lists, Keep-Alive,
// Proxy-Connection, TE and Upgrade. `TE: trailers` is added again. Both directions are forwarded as HTTP/1.1.
// Requests: an absolute target becomes origin-form with its authority as Host (RFC 9112, 3.2.2), Max-Forwards is
// decremented, and X-Forwarded-* and Forwarded follow the frontend's policy.
// Responses: hidden headers are removed, and a missing Date is added (RFC 9110, 6.6.1).

/// A request in processing (`Worker+Phases`): its received head, and the findings and decisions about it.
struct IncomingRequest {
    /// The parsed head. Its path is the one to forward, which a rule may have changed.
    var head: RequestHead
    /// The buffer range of the head.
    let from: BufferRange
    /// The connection's remote address, and the policy for forwarding headers.
    let peer: SocketAddress
    var policy = FieldPolicy()
    /// A prefix to write before the head's path.
    var pathStart = BufferRange()
    /// A rule has replaced the whole path, not only a prefix.
    var isPathReplaced = false
    /// Host for requests that name none.
    var host = BufferRange()
    /// The name of the sticky session cookie, which the server must not see; no buffer means none.
    var ownCookie = BufferRange()
    /// A route, a rule or the frontend's default has chosen a backend.
    var hasBackend = true
    var isRoutedByRule = false
    /// The request as the frontend's rules see it; nil if it has no rules.
    var asked: RuleRequest? { didSet { sentPathStart = asked?.target.lowerBound } }
    /// Where the path began before rules could change it; nil without `asked`, which is expensive to test.
    private(set) var sentPathStart: Int?

    @inline(__always) var hasRules: Bool { sentPathStart != nil }

    /// The path and query that the client sent.
    @inline(__always) var sentPath: Range<Int> { (sentPathStart ?? head.path.lowerBound)..<head.path.upperBound }

    /// The head with `sentPath`.
    @inline(__always) var sentHead: RequestHead {
        var sent = head
        sent.path = sentPath
        return sent
    }
}

extension IncomingRequest {
    /// A request whose head is yet to be parsed.
    @inline(__always) init(from: BufferRange, peer: SocketAddress) {
        head = RequestHead()
        self.from = from
        self.peer = peer
    }
}

/// A response in processing (`Worker+ResponsePhases`): its received head, and how to rewrite it for the client.
struct IncomingResponse {
    var head: ResponseHead
    /// The buffer range of the head.
    let from: BufferRange
    var persistence: Rewrite.Persistence
    /// Remove the transfer coding, for an HTTP/1.0 client.
    var isPlain = false
    var hides = HiddenFields.all
    /// The Date to add to responses that lack one; empty: add none.
    var date = BufferRange()
    /// See `FrontendRules`.
    var hstsSeconds = 0
    /// The backend's sticky session cookie.
    var cookie = CookieOrder()
}

enum Rewrite {
    /// Copies field lines, and merges adjacent ones into a single copy.
    private struct Run {
        private var start = -1
        private var end = -1

        @inline(__always) mutating func keep(
            _ field: Field, _ writer: inout HeadWriter, _ pool: borrowing BufferPool, _ from: BufferRange
        ) {
            if Int(field.start) != end {
                flush(&writer, pool, from)
                start = Int(field.start)
            }
            end = Int(field.isOdd ? field.valueEnd : field.end)
            guard field.isOdd else { return }
            flush(&writer, pool, from)
            writer.append(pool, "\r\n")
        }

        @inline(__always)
        mutating func flush(_ writer: inout HeadWriter, _ pool: borrowing BufferPool, _ from: BufferRange) {
            if start >= 0 { writer.append(pool, from, start..<end) }
            start = -1
            end = -1
        }
    }

    /// Writes the request that a server gets.
    /// - Parameter table: the fields of its head.
    @inline(__always) static func request(
        _ request: IncomingRequest, _ table: FieldTable, _ pool: borrowing BufferPool, into writer: inout HeadWriter
    ) {
        let (from, policy) = (request.from, request.policy)
        let head = request.head
        writer.append(pool, from, 0..<head.methodEnd + 1)
        appendTarget(request, pool, &writer)
        writer.append(pool, " HTTP/1.1\r\n")
        let authority = head.namedHost
        let writesHost = !head.authority.isEmpty || head.host.isEmpty
        if writesHost {
            writer.append(pool, "Host: ")
            writer.append(pool, authority.isEmpty ? request.host : from.part(authority))
            writer.append(pool, "\r\n")
        }
        var run = Run()
        var kept: ProxyFields = []
        for index in 0..<table.count {
            let field = table[index]
            switch field.name {
            case .connection, .hop, .keepAlive, .te: continue
            case .xForwardedFor where policy.style.writesX || !policy.believed.contains(.xFor): continue
            case .forwarded where policy.style.writesForwarded || !policy.believed.contains(.forwarded): continue
            case .xForwardedProto, .xForwardedHost:
                let proxyField: ProxyFields = field.name == .xForwardedProto ? .xProto : .xHost
                guard policy.believed.contains(proxyField), table.isLast(index) else { continue }
                kept.formUnion(proxyField)
                run.keep(field, &writer, pool, from)
            case .clientOther where !policy.believed.contains(.others): continue
            case .realIP where !policy.believed.contains(.realIP): continue
            case .maxForwards where head.maxForwards >= 0: continue
            case .host where writesHost: continue
            case .upgrade where !head.upgrades: continue
            // An HTTP/1.0 client doesn't understand 100 (RFC 9110, 10.1.1).
            case .expect where head.minorVersion == 0: continue
            case .requestID: if !policy.writesID { run.keep(field, &writer, pool, from) }
            case .other, .accept, .cookie, .date, .via, .server, .poweredBy, .maxForwards, .challenge, .credentials,
                .transportSecurity, .trace, .clientOther, .realIP:
                if head.nominates && isNominated(field, table, pool, from) { continue }
                if field.name == .cookie, request.ownCookie.hasBuffer {
                    run.flush(&writer, pool, from)
                    if appendCookies(field, without: request.ownCookie, pool, from, &writer) { continue }
                }
                run.keep(field, &writer, pool, from)
            default: run.keep(field, &writer, pool, from)
            }
        }
        run.flush(&writer, pool, from)
        appendOrigin(request, table, pool, authority: from.part(authority), kept, &writer)
        if head.maxForwards > 0 {
            writer.append(pool, "Max-Forwards: ")
            writer.append(pool, number: head.maxForwards - 1)
            writer.append(pool, "\r\n")
        }
        if head.upgrades {
            writer.append(pool, "Connection: upgrade\r\n")
        } else if head.acceptsTrailers {
            // Trailers are forwarded, so the proxy may announce this itself (RFC 9110, 10.1.4).
            writer.append(pool, "TE: trailers\r\nConnection: TE\r\n")
        }
        writer.append(pool, "\r\n")
    }

    /// Writes the forwarding headers, which tell the server where the request came from.
    /// - Parameter kept: fields of a trusted proxy that stay as they are.
    @inline(always) private static func appendOrigin(
        _ request: IncomingRequest, _ table: FieldTable, _ pool: borrowing BufferPool, authority: BufferRange,
        _ kept: ProxyFields, _ writer: inout HeadWriter
    ) {
        let policy = request.policy
        if policy.style.writesX {
            appendList("X-Forwarded-For: ", .xForwardedFor, request, table, pool, &writer)
            writer.append(pool, request.peer)
            writer.append(pool, "\r\n")
            if !kept.contains(.xProto) {
                writer.append(pool, "X-Forwarded-Proto: http")
                if policy.isSecure { writer.append(pool, "s") }
                writer.append(pool, "\r\n")
            }
            if !kept.contains(.xHost), !authority.isEmpty {
                writer.append(pool, "X-Forwarded-Host: ")
                writer.append(pool, authority)
                writer.append(pool, "\r\n")
            }
        }
        if policy.style.writesForwarded {
            appendList("Forwarded: ", .forwarded, request, table, pool, &writer)
            appendForwarded(pool, request.peer, authority, isSecure: policy.isSecure, &writer)
        }
    }

    /// Starts a list header with its name and a trusted proxy's elements. The caller appends Triad's element.
    @inline(__always) private static func appendList(
        _ start: StaticString, _ name: FieldName, _ request: IncomingRequest, _ table: FieldTable,
        _ pool: borrowing BufferPool, _ writer: inout HeadWriter
    ) {
        writer.append(pool, start)
        guard request.policy.believed.contains(name == .xForwardedFor ? .xFor : .forwarded) else { return }
        for index in 0..<table.count where table[index].name == name && !table[index].value.isEmpty {
            writer.append(pool, request.from, table[index].value)
            writer.append(pool, ", ")
        }
    }

    /// `for=192.0.2.60;host="example.org";proto=http` (RFC 7239, 4): an address with colons and the host are quoted.
    private static func appendForwarded(
        _ pool: borrowing BufferPool, _ peer: SocketAddress, _ authority: BufferRange, isSecure: Bool,
        _ writer: inout HeadWriter
    ) {
        writer.append(pool, peer.isIPv6 ? "for=\"[" : "for=")
        writer.append(pool, peer)
        if peer.isIPv6 { writer.append(pool, "]\"") }
        if !authority.isEmpty {
            writer.append(pool, ";host=\"")
            writer.append(pool, authority)
            writer.append(pool, "\"")
        }
        writer.append(pool, isSecure ? ";proto=https\r\n" : ";proto=http\r\n")
    }

    @inline(__always) private static func appendTarget(
        _ request: IncomingRequest, _ pool: borrowing BufferPool, _ writer: inout HeadWriter
    ) {
        let path = request.from.part(request.head.path)
        if request.pathStart.isEmpty {
            // RFC 9112, 3.2.4: an absolute target without a path is `*` for OPTIONS.
            let isServer = request.head.method == .options && !request.head.authority.isEmpty
            if path.isEmpty { return writer.append(pool, isServer ? "*" : "/") }
            if pool.byte(path.buffer, Int(path.start)) == UInt8(ascii: "?") { writer.append(pool, "/") }
        } else {
            writer.append(pool, request.pathStart)
        }
        writer.append(pool, path)
    }

    /// Replaces the beginning of the target in a written head.
    /// - Parameter request: describes that head.
    static func target(
        of writer: inout HeadWriter, from start: Int, _ request: RuleRequest,
        to target: (start: BufferRange, rest: Int),
        _ pool: borrowing BufferPool
    ) {
        writer.rewrite(from: start, pool) { head, changed in
            changed.append(pool, head, 0..<request.target.lowerBound)
            changed.append(pool, target.start)
            if target.start.isEmpty, target.rest == request.target.upperBound { changed.append(pool, "/") }
            changed.append(pool, head, target.rest..<head.count)
        }
    }

    /// Whether the client's connection stays open after a response.
    enum Persistence {
        /// Stays open, which HTTP/1.1 needs no header for.
        case stays
        /// Stays open with `Connection: keep-alive`, for HTTP/1.0 clients.
        case staysAloud
        case closes
        /// 101: the connection changes its protocol.
        case switches
    }

    /// Writes the response head that the client gets.
    /// - Parameter table: the fields of its head.
    @inline(__always) static func response(
        _ response: IncomingResponse, _ table: FieldTable, _ pool: borrowing BufferPool, into writer: inout HeadWriter
    ) {
        let (head, from, persistence) = (response.head, response.from, response.persistence)
        let (hides, hstsSeconds, cookie) = (response.hides, response.hstsSeconds, response.cookie)
        let hasNoBody = head.isInterim || head.status == 204
        // A 426 response requires its Upgrade header (RFC 9110, 15.5.22).
        let demandsUpgrade = head.status == 426
        writer.append(pool, "HTTP/1.1 ")
        writer.append(pool, from, head.statusStart..<head.reasonEnd)
        writer.append(pool, "\r\n")
        var run = Run()
        for index in 0..<table.count {
            let field = table[index]
            switch field.name {
            case .connection, .hop, .keepAlive, .te: continue
            case .server where hides.contains(.server): continue
            case .poweredBy where hides.contains(.poweredBy): continue
            case .via where hides.contains(.via): continue
            case .transportSecurity where hstsSeconds > 0: continue
            case .upgrade where persistence != .switches && !demandsUpgrade: continue
            // A response without a body must have neither length nor coding, or a client might expect one (RFC 9110,
            // 8.6).
            case .contentLength where hasNoBody || head.dropsLength: continue
            case .transferEncoding where hasNoBody || response.isPlain: continue
            case .other where cookie.name.hasBuffer && setsCookie(field, cookie.name, pool, from): continue
            case .other, .accept, .cookie, .expect, .host, .maxForwards, .server, .poweredBy, .via, .xForwardedFor,
                .xForwardedProto, .xForwardedHost, .forwarded, .clientOther, .challenge, .credentials,
                .transportSecurity, .requestID, .trace, .realIP, .redirect:
                if head.nominates && isNominated(field, table, pool, from) { continue }
                run.keep(field, &writer, pool, from)
            default: run.keep(field, &writer, pool, from)
            }
        }
        run.flush(&writer, pool, from)
        if !head.hasDate, !head.isInterim, !response.date.isEmpty {
            writer.append(pool, "Date: ")
            writer.append(pool, response.date)
            writer.append(pool, "\r\n")
        }
        if hstsSeconds > 0, !head.isInterim { appendTransportSecurity(pool, hstsSeconds, &writer) }
        if cookie.name.hasBuffer { appendSetCookie(cookie, head, table, pool, from: from, &writer) }
        switch persistence {
        case .stays: if demandsUpgrade { writer.append(pool, "Connection: upgrade\r\n") }
        case .staysAloud: writer.append(pool, "Connection: keep-alive\r\n")
        case .closes:
            writer.append(pool, demandsUpgrade ? "Connection: close, upgrade\r\n" : "Connection: close\r\n")
        case .switches: writer.append(pool, "Connection: upgrade\r\n")
        }
        writer.append(pool, "\r\n")
    }

    /// Strict-Transport-Security (RFC 6797, 6.1).
    static func appendTransportSecurity(_ pool: borrowing BufferPool, _ seconds: Int, _ writer: inout HeadWriter) {
        writer.append(pool, "Strict-Transport-Security: max-age=")
        writer.append(pool, number: seconds)
        writer.append(pool, "\r\n")
    }

    /// The most bytes that rewriting adds to a response head whose lines all ended with CR LF.
    static let responseGrowthMax = 130 + CookieOrder.bytesMax

    private static func isNominated(
        _ field: Field, _ table: FieldTable, _ pool: borrowing BufferPool, _ from: BufferRange
    ) -> Bool {
        pool.bytes(from) { table.isNominated($0, field.nameRange) }
    }
}
