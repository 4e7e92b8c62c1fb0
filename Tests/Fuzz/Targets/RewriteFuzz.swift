// RewriteFuzz: strings that rules build from untrusted input: captures in redirects and paths, a server's Location, and
// a login service's identity headers. None may inject a header or escape its URL component.

@testable import Proxy

enum RewriteFuzz {
    static func run(_ input: [UInt8]) throws {
        let line = String(decoding: input.prefix { Bytes.isText($0) && $0 < 128 }.prefix(1_000), as: UTF8.self)
        try captures(line)
        try location(line)
        try refresh(line)
        try identity(input)
    }

    private static let client = SocketAddress(high: 0x7f00_0001 << 32, low: 0, port: 80, isIPv6: false)

    /// The input is the rest of a path.
    private static func captures(_ line: String) throws {
        var (redirect, rewrite) = (RequestRule(), RequestRule())
        redirect.conditions = [.expression(.path, [try RegularExpression("^/r(.*)")])]
        let target = RuleText([.text("/"), .capture("1")])
        redirect.answer = .redirection(Redirection(status: 302, target: target, keepsPath: false, keepsQuery: false))
        rewrite.conditions = [.expression(.path, [try RegularExpression("^/p((?:a+)+$|.*)")])]
        rewrite.path = PathChange(from: "/")
        rewrite.path?.template = RuleText([.text("/files/"), .capture("1")])
        rewrite.path?.replacesAll = true
        var frontend = FrontendSettings(name: "a", address: client, backend: 0)
        frontend.requestRules = [redirect, rewrite]
        let dryRun = DryRun(ProxySettings(frontends: [frontend], backends: [BackendSettings(name: "a")]))
        for start in ["/r", "/p"] {
            var request = SampledRequest(local: client, client: client)
            request.head = ["GET \(start)\(line) HTTP/1.1", "Host: a"]
            switch dryRun.run(request, admits: { _ in false }).outcome {
            case .response(_, let location?):
                try require(isPlain(location) && !location.hasPrefix("//"), "\(line) redirects to \(location)")
            case .forwarded(_, let path?):
                let isInside = RequestPath.normalized(path).hasPrefix("/files/")
                // A rewrite keeps a backslash as it was sent.
                try require(isPlain(path.replacing("\\", with: "")) && isInside, "\(line) is forwarded as \(path)")
            default: break
            }
        }
    }

    private static func isPlain(_ path: String) -> Bool {
        path.utf8.allSatisfy { (33...126).contains($0) && !"?#\\".utf8.contains($0) }
    }

    /// The input is a Location of an application that is served under `/app`.
    private static func location(_ line: String) throws {
        let pool = BufferPool(smallBytes: 4 << 10, smallMax: 8)
        var (texts, kept) = (TextStore(), KeptTexts())
        kept.keep(texts.store("a.example", pool), in: KeptTexts.host, pool)
        kept.keep(texts.store("/app", pool), in: KeptTexts.clientPrefix, pool)
        var head = texts.store("HTTP/1.1 302 Found\r\nLocation: \(line)\r\n\r\n", pool)
        var repaired = HeadWriter(pool, pool.acquire())
        var hosts = KeptTexts()
        hosts.keep(kept.text(in: KeptTexts.host, pool), in: KeptTexts.host, pool)
        if Rewrite.origin(
            head, RedirectOrigin(hosts: hosts, isClientSecure: true, server: client), pool, into: &repaired)
        {
            head = repaired.written()
            let text = String(decoding: bytes(head, pool), as: UTF8.self)
            try require(
                text.prefixMatch(of: /[^\/]*\/1[^:]*:[ \t]*\/(?![\/\\\t])/.matchingSemantics(.unicodeScalar)) != nil,
                "\(line) becomes \(text)")
        }
        var writer = HeadWriter(pool, pool.acquire())
        guard Rewrite.location(head, kept, pool, into: &writer) else { return }
        let lines = bytes(writer.written(), pool).split(separator: Bytes.lf)
        try require(lines.count == 3, "\(line) changes the number of lines")
        let value = String(decoding: lines[1].dropFirst("Location:".count).drop(while: Bytes.isSpace), as: UTF8.self)
        let origin = /(?i)(https?:)?\/\/a\.example\.?(:[0-9]*)?\/app/
        try require(value.hasPrefix("/app") || value.prefixMatch(of: origin) != nil, "\(line) becomes \(value)")
    }

    /// The input is a Refresh header. Its URL stays within the line, because the repairs replace only that range.
    private static func refresh(_ line: String) throws {
        let head = ContiguousArray("HTTP/1.1 200 OK\r\nRefresh: \(line)\r\n\r\n".utf8)
        guard let url = Rewrite.url(of: .refresh, in: head.span) else { return }
        let lineEnd = head.count - 4
        try require(
            url.lowerBound > lineEnd - line.utf8.count && url.upperBound <= lineEnd, "\(line) has a URL at \(url)")
    }

    /// The input is the header lines of a login service's response.
    private static func identity(_ input: [UInt8]) throws {
        let parts: [[UInt8]] = [Array("HTTP/1.1 200 OK\r\n".utf8), Array(input.prefix(2_000)), Array("\r\n\r\n".utf8)]
        let head = ContiguousArray(parts.joined())
        var fields = FieldTable(max: 100)
        guard (try? ResponseHead.parse(head.span, into: &fields, isHead: false)) != nil else { return }
        let pool = BufferPool(smallBytes: 8 << 10, smallMax: 8)
        var (table, texts, rule) = (RuleTable(), TextStore(), RequestRule())
        rule.forwardAuth = ForwardAuth(backend: 0, path: "/", copiedHeaders: ["Remote-User"])
        _ = table.append([rule], &texts, pool)
        var (identity, cookies) = (HeadWriter(pool, pool.acquire()), HeadWriter(pool, pool.acquire()))
        let response = texts.store(head, pool)
        guard table.writeIdentity(table.logins[0], response, fields, pool, into: &identity),
            RuleTable.writeCookies(response, fields, pool, into: &cookies)
        else { return }
        var writer = HeadWriter(pool, pool.acquire())
        writer.append(pool, "GET / HTTP/1.1\r\nRemote-User: earlier\0\r\n\r\n")
        HeaderEdits(identity.written()).apply(to: &writer, pool)
        writer.reopen()
        Rewrite.appendCookies(of: response, fields, renewed: cookies.written(), pool, &writer)
        // The input's own Cookie lines stand for the client's, but a response may have control characters in them.
        let hasCookie = (0..<fields.count).contains { fields[$0].name == .cookie }
        for line in bytes(writer.written(), pool).split(separator: Bytes.lf).dropFirst().dropLast(hasCookie ? 1 : 0) {
            let isKnown = line.starts(with: "Remote-User: ".utf8) || line.starts(with: "Cookie: ".utf8)
            let isValid = isKnown && line.dropLast().allSatisfy(Bytes.isValue)
            try require(isValid && line.last == Bytes.cr, "the server gets \(Array(line))")
        }
    }

    private static func bytes(_ range: BufferRange, _ pool: borrowing BufferPool) -> [UInt8] {
        pool.bytes(range) { bytes in (0..<bytes.count).map { bytes[$0] } }
    }
}
