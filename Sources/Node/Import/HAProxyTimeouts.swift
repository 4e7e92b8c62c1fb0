// HAProxyTimeouts: haproxy's `timeout` lines of one section, and what they come to for a frontend and a backend here.
// A timeout that isn't there is none for haproxy: it waits without end, which here is the longest that can be written.

import Proxy

struct HAProxyTimeouts: Sendable, Equatable {
    /// As haproxy writes them behind `timeout`.
    enum Key: String, Sendable, CaseIterable {
        case client, httpRequest = "http-request", httpKeepAlive = "http-keep-alive", clientFin = "client-fin"
        case connect, server, queue, tunnel, serverFin = "server-fin", check

        /// The sections that go by it, beside `defaults` and `listen`.
        fileprivate var isOfFrontends: Bool {
            switch self {
            case .client, .httpRequest, .httpKeepAlive, .clientFin: true
            case .connect, .server, .queue, .tunnel, .serverFin, .check: false
            }
        }

        fileprivate var ours: String {
            switch self {
            case .client: "timeouts.client"
            case .httpRequest: "timeouts.request"
            case .httpKeepAlive: "timeouts.keepAlive"
            case .clientFin, .serverFin: "timeouts.halfClosed"
            case .connect: "timeouts.connect"
            case .server: "timeouts.server"
            case .queue: "timeouts.queue"
            case .tunnel: "timeouts.tunnel"
            case .check: "backends[].check.timeout"
            }
        }
    }

    private static let old = ["contimeout": Key.connect, "clitimeout": .client, "srvtimeout": .server]

    /// Milliseconds.
    private var spans: [Key: Int] = [:]
    /// Those of the section itself, not of its defaults: what becomes of them depends on what the section turns out to be.
    private var own: [(key: Key, line: ImportLine)] = []

    static func == (left: Self, right: Self) -> Bool { left.spans == right.spans }

    /// Milliseconds; nil: without end.
    subscript(_ key: Key) -> Int? { spans[key] }

    mutating func beginSection() { own = [] }

    mutating func read(_ words: inout ImportWords) -> HAProxyProxy.Verdict {
        let old = Self.old[words.keyword]
        guard let key = old ?? (words.keyword == "timeout" ? words.next.flatMap(Key.init) : nil) else {
            return .unknown
        }
        if old == nil { _ = words.take() }
        guard words.rest.count == 1, let span = words.take().flatMap(HAProxyTime.milliseconds) else {
            return .lost("expected one time, such as 30s, below 12 days")
        }
        spans[key] = span == 0 ? nil : span
        own.append((key, words.line))
        return .later
    }

    /// Says what became of the section's own lines.
    /// - Parameter isServing: it became a frontend or a backend.
    func note(kind: String, isServing: Bool, _ notes: inout ImportNotes) {
        for (index, entry) in own.enumerated() {
            let (key, line) = entry
            let isIgnored = kind == "frontend" && !key.isOfFrontends || kind == "backend" && key.isOfFrontends
            if !isServing {
                notes.add(line.number, line.text, .notNeeded("no frontend or backend of the result goes by it"))
            } else if isIgnored {
                notes.add(line.number, line.text, .notNeeded("haproxy doesn't look at it in a \(kind)"))
            } else if own.dropFirst(index +| 1).contains(where: { $0.key == key }) {
                notes.add(line.number, line.text, .notNeeded("the section says it again further down, and that counts"))
            } else {
                let isLonger = (spans[key] ?? .max) > ImportDraft.Timeout.millisecondsMax
                let limit = isLonger ? "; 1d is the longest there is" : ""
                notes.add(line.number, line.text, .converted("\(key.ours)\(limit)"))
            }
        }
    }

    // MARK: What they come to

    /// Of those that most sections need, the ones that are missing.
    func missing(kind: String) -> [Key] {
        let needed: [Key] =
            kind == "frontend" ? [.client] : kind == "backend" ? [.connect, .server] : [.connect, .client, .server]
        return needed.filter { spans[$0] == nil }
    }

    /// For an HTTP frontend: without timeouts of their own, heads and idle connections have the client's.
    var ofFrontend: [ImportDraft.Timeout: Int] {
        let request = spans[.httpRequest] ?? spans[.client]
        return [
            .client: Self.span(spans[.client]), .request: Self.span(request),
            .keepAlive: Self.span(spans[.httpKeepAlive] ?? request),
        ]
    }

    /// For a backend.
    /// - Parameter clients: those of the frontends that lead to it. Where nothing says how long a tunnel may be silent, both
    ///   sides' patience counts, and the first that ends.
    func ofBackend(clients: [HAProxyTimeouts]) -> [ImportDraft.Timeout: Int] {
        func longest(_ key: Key) -> Int { clients.map { $0.spans[key] ?? .max }.max() ?? .max }
        let tunnel = spans[.tunnel] ?? min(longest(.client), spans[.server] ?? .max)
        let isFinSet = clients.contains { $0.spans[.clientFin] != nil }
        let halfClosed = min(isFinSet ? longest(.clientFin) : tunnel, spans[.serverFin] ?? tunnel)
        return [
            .connect: Self.span(spans[.connect]), .queue: Self.span(spans[.queue] ?? spans[.connect]),
            .server: Self.span(spans[.server]), .tunnel: Self.span(tunnel), .halfClosed: Self.span(halfClosed),
        ]
    }

    private static func span(_ milliseconds: Int?) -> Int {
        min(max(milliseconds ?? .max, 10), ImportDraft.Timeout.millisecondsMax)
    }
}

/// haproxy's times: milliseconds unless a unit stands behind the number (2.5, "Time format").
enum HAProxyTime {
    static func milliseconds(_ text: String) -> Int? {
        let digits = text.prefix { $0.isASCII && $0.isNumber }
        guard let number = Int(String(digits)), number < 1_000_000_000 else { return nil }
        let units = ["ms": 1, "": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000]
        let unit = String(text.dropFirst(digits.count))
        return unit == "us" ? (number +| 999) / 1000 : units[unit].map { number *| $0 }
    }
}
