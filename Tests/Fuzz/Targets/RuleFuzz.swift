// RuleFuzz: the paths, queries, cookies and credentials that rules inspect. Differences in how servers parse a path
// must not bypass a deny rule.

@testable import Proxy

enum RuleFuzz {
    static func run(_ input: [UInt8]) throws {
        try paths(input)
        try cookies(input)
        try query(input)
        try credentials(input)
    }

    // MARK: paths

    /// `/admin` is denied. The input's first line is a path.
    private static func paths(_ input: [UInt8]) throws {
        let path = [UInt8(ascii: "/")] + input.prefix { Bytes.isTarget($0) && $0 != UInt8(ascii: "?") }.prefix(2_000)
        let pool = BufferPool(smallBytes: 16 << 10, smallMax: 8)
        var table = RuleTable()
        var texts = TextStore()
        var rule = RequestRule()
        rule.conditions = [.text(.path, [TextPattern("/admin", .segments), TextPattern(".php", .end)])]
        rule.answer = .status(403)
        let list = table.append([rule], &texts, pool)
        let buffer = pool.acquire()
        pool.store(ContiguousArray(path), buffer, 0)
        var request = RuleRequest(client: SocketAddress(high: 0, low: 0, port: 0, isIPv6: false))
        request.head = BufferRange(buffer: buffer, start: 0, end: Int32(path.count))
        request.target = 0..<path.count
        let verdict = table.evaluate(list, &request, FieldTable(max: 1), scratch: pool.acquire(), pool)
        guard let verdict, verdict.answer == nil else { return }
        let text = String(decoding: path, as: UTF8.self)
        for (reader, segments) in PathReaders.all(path) {
            let names = segments.map { String(decoding: $0, as: UTF8.self).lowercased() }
            try require(names.first != "admin", "\(text) is served, and \(reader) reads \(names)")
        }
    }

    // MARK: queries

    /// `debug=1` is denied, in the query and as a cookie. The input's first line is both.
    private static func query(_ input: [UInt8]) throws {
        let line = input.prefix { Bytes.isTarget($0) && $0 < 128 }.prefix(2_000)
        let address = SocketAddress(high: 0, low: 0, port: 80, isIPv6: false)
        var frontend = FrontendSettings(name: "a", address: address, backend: 0)
        let conditions: [RuleCondition] = [
            .text(.parameter("debug"), [TextPattern("1")]), .text(.field("Cookie"), [TextPattern("debug=1")]),
            .text(.method, [TextPattern("DELETE")]),
        ]
        frontend.requestRules = conditions.map {
            var rule = RequestRule()
            (rule.conditions, rule.answer) = ([$0], .status(403))
            return rule
        }
        let text = String(decoding: line, as: UTF8.self)
        var request = SampledRequest(local: address, client: address)
        request.head = ["POST /?\(text) HTTP/1.1", "Host: a", "Cookie: \(text)"]
        let dryRun = DryRun(ProxySettings(frontends: [frontend], backends: [BackendSettings(name: "a")]))
        guard case .forwarded = dryRun.run(request, admits: { _ in false }).outcome else { return }
        for separator in "&;".utf8 {
            for pair in line.split(separator: separator) {
                let parts = pair.split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
                let decoded = parts.map { String(decoding: PathReaders.decode(Array($0)), as: UTF8.self) }
                try require(decoded != ["debug", "1"], "\(text) is served")
            }
        }
    }

    // MARK: cookies and credentials

    private static func cookies(_ input: [UInt8]) throws {
        var cursor = 0
        var last = 0
        while let pair = Cookies.next(input.span, &cursor, input.count) {
            try require(
                pair.whole.lowerBound >= last && pair.whole.upperBound == cursor, "\(pair.whole) after \(last)")
            for part in [pair.name, pair.value] {
                try require(
                    part.lowerBound >= pair.whole.lowerBound && part.upperBound <= cursor, "\(part) in \(pair.whole)")
            }
            last = cursor
        }
        try require(cursor == input.count, "cookies end at \(cursor) of \(input.count)")
    }

    private static func credentials(_ input: [UInt8]) throws {
        // An empty user list must reject all credentials without trapping.
        let users = UserList(realm: "a", hashes: [:])
        try require(!users.admits(input), "an empty user list admits a client")
        if let plain = Base64.decode(String(decoding: input, as: UTF8.self)) {
            try require(Array(Base64.encode(plain).utf8) == input, "non-canonical Base64 is accepted")
        }
        var turns = PasswordTurns<Int>()
        var waiting = 0
        for (place, byte) in input.enumerated() {
            if byte & 3 == 0 {
                let next = turns.next()
                try require(
                    (next == nil) == (waiting == 0), "\(waiting) wait, and next is \(next.map(String.init) ?? "nobody")"
                )
                waiting -= next == nil ? 0 : 1
            } else if turns.add(place, source: UInt64(byte >> 6), user: [byte >> 2 & 15]) == nil {
                waiting += 1
            }
            try require(waiting <= PasswordTurns<Int>.waitingMax, "\(waiting) wait")
        }
    }
}

/// Models of the servers in Sources/Proxy/READINGS.md. Each returns the path segments that applications see, without parameters.
private enum PathReaders {
    typealias Segments = [[UInt8]]

    static func all(_ path: [UInt8]) -> [(String, Segments)] {
        let decoded = decode(path)
        return [
            ("nginx", follow(split(decoded).filter { !$0.isEmpty })),
            ("WSGI", split(decoded).filter { !$0.isEmpty }),
            ("Tomcat", follow(split(path).map(bare).map(decode).filter { !$0.isEmpty })),
            (".NET", follow(split(decode(path, but: slash)))),
            ("request.url", split(path).map(decode).filter { !$0.isEmpty }),
        ].map { ($0, $1.map(bare).filter { !$0.isEmpty }) }
    }

    private static let slash = UInt8(ascii: "/")

    private static func split(_ path: [UInt8]) -> Segments {
        path.dropFirst().split(separator: slash, omittingEmptySubsequences: false).map(Array.init)
    }

    private static func bare(_ segment: [UInt8]) -> [UInt8] { Array(segment.prefix { $0 != UInt8(ascii: ";") }) }

    static func decode(_ path: [UInt8]) -> [UInt8] { decode(path, but: nil) }

    private static func decode(_ path: [UInt8], but kept: UInt8?) -> [UInt8] {
        var (result, at) = ([UInt8](), 0)
        while at < path.count {
            let digits = path.dropFirst(at + 1).prefix(2)
            if path[at] == UInt8(ascii: "%"), digits.count == 2, digits.allSatisfy({ Bytes.hexValue($0) != nil }),
                let value = UInt8(String(decoding: digits, as: UTF8.self), radix: 16), value != kept
            {
                result.append(value)
                at += 3
            } else {
                result.append(path[at])
                at += 1
            }
        }
        return result
    }

    /// RFC 3986, 5.2.4.
    private static func follow(_ segments: Segments) -> Segments {
        segments.reduce(into: []) { result, segment in
            if segment == Array("..".utf8) {
                _ = result.popLast()
            } else if segment != Array(".".utf8) {
                result.append(segment)
            }
        }
    }
}
