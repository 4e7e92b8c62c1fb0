// HAProxyTimeouts: converts a section's `timeout` lines to frontend and backend timeouts. haproxy waits indefinitely
// when a timeout is unset, so an unset timeout becomes Triad's maximum.

import Proxy

struct HAProxyTimeouts: Sendable, Equatable {
    /// The word after `timeout`.
    enum Key: String, Sendable, CaseIterable {
        case client, httpRequest = "http-request", httpKeepAlive = "http-keep-alive", clientFin = "client-fin"
        case connect, server, queue, tunnel, serverFin = "server-fin", check

        /// Whether the timeout applies in frontends rather than backends. All apply in `defaults` and `listen`.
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
    /// The section's own lines, without inherited ones. Their notes depend on what the section is converted to.
    private var own: [(key: Key, line: ImportLine)] = []

    static func == (left: Self, right: Self) -> Bool { left.spans == right.spans }

    /// Milliseconds; nil: no timeout.
    subscript(_ key: Key) -> Int? { spans[key] }

    mutating func beginSection() { own = [] }

    mutating func read(_ words: inout ImportWords) -> HAProxyProxy.Verdict {
        let old = Self.old[words.keyword]
        guard let key = old ?? (words.keyword == "timeout" ? words.next.flatMap(Key.init) : nil) else {
            return .unknown
        }
        if old == nil { _ = words.read() }
        guard words.rest.count == 1, let span = words.read().flatMap(HAProxyTime.milliseconds) else {
            return .lost("expected one duration below 12d, such as 30s")
        }
        spans[key] = span == 0 ? nil : span
        own.append((key, words.line))
        return .later
    }

    /// Adds the notes for the section's own lines.
    /// - Parameter isServing: the section became a frontend or a backend.
    func addNotes(kind: String, isServing: Bool, _ notes: inout ImportNotes) {
        for (index, entry) in own.enumerated() {
            let (key, line) = entry
            let isIgnored = kind == "frontend" && !key.isOfFrontends || kind == "backend" && key.isOfFrontends
            if !isServing {
                notes.add(line, .notNeeded("no converted frontend or backend uses this timeout"))
            } else if isIgnored {
                notes.add(line, .notNeeded("haproxy ignores this in a \(kind)"))
            } else if own.dropFirst(index +| 1).contains(where: { $0.key == key }) {
                notes.add(line, .notNeeded("a later line in this section overrides this one"))
            } else {
                let isLonger = (spans[key] ?? .max) > ImportDraft.Timeout.millisecondsMax
                let limit = isLonger ? "; capped at the maximum of 1d" : ""
                notes.add(line, .converted("\(key.ours)\(limit)"))
            }
        }
    }

    // MARK: Conversion

    /// The essential timeouts that a section of this kind doesn't set.
    func missing(kind: String) -> [Key] {
        let needed: [Key] =
            kind == "frontend" ? [.client] : kind == "backend" ? [.connect, .server] : [.connect, .client, .server]
        return needed.filter { spans[$0] == nil }
    }

    /// The timeouts of an HTTP frontend. The request and keep-alive timeouts default to the client timeout.
    var ofFrontend: [ImportDraft.Timeout: Int] {
        let request = spans[.httpRequest] ?? spans[.client]
        return [
            .client: Self.span(spans[.client]), .request: Self.span(request),
            .keepAlive: Self.span(spans[.httpKeepAlive] ?? request),
        ]
    }

    /// The timeouts of a backend.
    /// - Parameter clients: the timeouts of the frontends that route to it. Without `timeout tunnel`, the shorter of
    ///   the client and server timeouts applies to tunnels.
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

/// Parses haproxy's durations, which are in milliseconds unless they have a unit (section 2.5, "Time format").
enum HAProxyTime {
    static func milliseconds(_ text: String) -> Int? {
        let digits = text.prefix { $0.isASCII && $0.isNumber }
        guard let number = Int(String(digits)), number < 1_000_000_000 else { return nil }
        let units = ["ms": 1, "": 1, "s": 1000, "m": 60_000, "min": 60_000, "h": 3_600_000, "d": 86_400_000]
        let unit = String(text.dropFirst(digits.count))
        return unit == "us" ? (number +| 999) / 1000 : units[unit].map { number *| $0 }
    }
}
