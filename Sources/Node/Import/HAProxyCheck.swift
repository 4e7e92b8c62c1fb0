// HAProxyCheck: how a section's servers are checked: `option httpchk` and its relatives, `http-check`, `tcp-check`.
//
// haproxy goes by the last `option …-check` or `httpchk` of a section, whatever its defaults say; `http-check` lines mean
// something to HTTP checks only, and a section that has some of its own forgets those of its defaults. What a check here
// can't ask for becomes a `tcp` check: it finds fewer faults, and takes no server out that is well.

import Proxy
import NodeConfiguration

struct HAProxyCheck: Sendable {
    private enum Kind: Equatable {
        case connection, http, service
    }

    private var kind = Kind.connection
    private var request = ImportDraft.Check.HTTP()
    /// Statuses and text that were asked for; without any haproxy takes 200 to 399.
    private var statuses: [ClosedRange<Int>]?
    private var text: String?
    /// Why an HTTP check here would ask for something else.
    private var obstacle: String?
    /// `http-check` lines, noted when it is known whether they mean anything.
    private var lines: [(words: ImportWords, outcome: ImportNote.Outcome)] = []
    /// `http-check send` came, which says more than `option httpchk`.
    private var isSent = false
    /// `expect` lines that can't be asked here.
    private var lost: [ImportLine] = []
    /// What a check in another protocol says.
    private var asked = ServiceCheck(.text)
    /// `tcp-check send` and `expect`, which mean something with `option tcp-check`.
    private var talk: [ImportLine] = []
    private var connects: [ImportWords] = []
    private var isTalk = false
    /// The section's own lines began.
    private var isOwn = false
    /// From `http-check connect port` or `tcp-check connect port`.
    private var connectPort: UInt16?
    /// `connect ssl`: checks go over TLS, whatever requests do.
    private var isOverTLS = false
    /// `http-check connect` came.
    private var isConnected = false

    /// haproxy looks at lines with `connect`.
    private var isAsked: Bool { kind == .http || kind == .connection && isTalk }
    var port: UInt16? { connects.count > 1 || !isAsked ? nil : connectPort }
    var usesTLS: Bool { isOverTLS && isAsked }

    mutating func beginSection() {
        isOwn = false
        (lines, lost, talk, connects) = ([], [], [], [])
    }

    /// Lines that servers had to pass, and needn't here: a replica may serve as if it were the primary.
    var unasked: [ImportLine] {
        if kind == .http { return lost }
        let others = isTalk ? connects.dropFirst().map(\.line) : []
        return others + (isTalk && service == nil ? talk.filter { $0.words[1] == "expect" } : [])
    }

    /// What is said in another protocol than HTTP; nil: nothing.
    var service: ServiceCheck? {
        if kind == .service { return asked }
        guard kind == .connection, isTalk, !talk.isEmpty else { return nil }
        // However it is asked for, it is what this check is about.
        if talk.contains(where: { $0.words.last == "role:master" }) { return ServiceCheck(.redis) }
        var check = ServiceCheck(.text)
        for line in talk {
            switch (line.words[1], line.words.count) {
            case ("send", 3) where check.send == nil && check.receive == nil: check.send = line.words[2]
            case ("expect", 4) where line.words[2] == "string" && check.receive == nil: check.receive = line.words[3]
            default: return nil
            }
        }
        return check
    }

    /// The server asks for a password, which has a file of its own here.
    var hasPassword: Bool {
        service?.service == .redis && talk.contains { $0.words.count > 2 && $0.words[2].uppercased().hasPrefix("AUTH") }
    }

    /// What is asked for; nil: a connection that opens is enough.
    var http: ImportDraft.Check.HTTP? {
        guard kind == .http, obstacle == nil else { return nil }
        var http = request
        // haproxy then looks at the text alone.
        let ranges = statuses ?? [text == nil ? 200...399 : 200...599]
        http.expect = ranges.map { $0.count == 1 ? "\($0.lowerBound)" : "\"\($0.lowerBound)-\($0.upperBound)\"" }
        http.expectBody = text
        // An answer to HEAD has no text.
        if text != nil, http.method == "HEAD" { http.method = "GET" }
        return http
    }

    /// Notes what the lines came to, when the section is complete.
    func finish(_ notes: inout ImportNotes) {
        let aside = ImportNote.Outcome.notNeeded("haproxy doesn't look at it without `option tcp-check`")
        for (place, words) in connects.enumerated() {
            let only = "a check opens one connection, to one port"
            notes.settle(
                words,
                !isTalk
                    ? aside
                    : connects.count > 1 || place > 0
                        ? .notConverted(only) : .converted("backends[].check of type \"tcp\""))
        }
        for line in talk {
            // What is sent may be a password.
            let shown = line.words[1] == "expect" ? line.text : "tcp-check \(line.words[1]) …"
            let lost = "a check sends one text and expects one: send, receive; or asks Redis for its role"
            notes.add(
                line.number, shown,
                !isTalk ? aside : service == nil ? .notConverted(lost) : .converted("backends[].check"))
        }
        for (words, outcome) in lines {
            if kind != .http {
                notes.add(
                    words.line.number, words.shown, .notNeeded("haproxy doesn't look at it without `option httpchk`"))
            } else if let obstacle, case .converted = outcome {
                notes.settle(words, .notConverted("\(obstacle); servers are checked by whether a connection opens"))
            } else {
                notes.settle(words, outcome)
            }
        }
    }

    // MARK: lines

    mutating func read(_ words: inout ImportWords) -> HAProxyProxy.Verdict {
        let second = words.next ?? ""
        switch (words.keyword, second) {
        case ("option", "httpchk"): option(words)
        case ("option", "tcp-check"):
            _ = words.take()
            kind = .connection
            isTalk = true
            return .converted("backends[].check of type \"tcp\"")
        case ("option", "mysql-check"), ("option", "pgsql-check"), ("option", "redis-check"), ("option", "smtpchk"):
            let services = [
                "mysql-check": ServiceCheck.Service.mysql, "pgsql-check": .postgresql, "redis-check": .redis,
            ]
            _ = words.take()
            kind = .service
            asked = ServiceCheck(services[second] ?? .smtp)
            if words.take("user") { asked.user = words.take() }
            // What MySQL has spoken since 4.1.
            _ = words.take("post-41")
            // haproxy asks whether it answers, not what it is.
            if second == "redis-check" { asked.role = .any }
            return .converted("backends[].check of type \"\(asked.service.rawValue)\"")
        case ("option", _) where second.hasSuffix("-check") || second == "ssl-hello-chk":
            kind = .connection
            return .unknown
        case ("http-check", _): return rule(words, second)
        case ("tcp-check", "connect"):
            _ = words.take()
            connect(&words)
            connects.append(words)
        case ("tcp-check", _) where !second.isEmpty: talk.append(words.line)
        default: return .unknown
        }
        return .later
    }

    /// What stands behind `connect`; other options stay there.
    private mutating func connect(_ words: inout ImportWords) {
        while let option = words.take() {
            switch option {
            case "port": connectPort = words.takeNumber(1...65535).map { UInt16(clamping: $0) } ?? connectPort
            case "ssl": isOverTLS = true
            // The options of the server, as always here.
            case "default", "linger": break
            default: words.leave(option)
            }
        }
    }

    /// Forgets what the defaults said.
    private mutating func takeOver(keepsRequest: Bool = false) {
        if isOwn { return }
        isOwn = true
        (statuses, text, connectPort, isOverTLS, isConnected) = (nil, nil, nil, false, false)
        if keepsRequest { return }
        (request, obstacle, isSent) = (ImportDraft.Check.HTTP(), nil, false)
    }

    /// `option httpchk METHOD PATH VERSION`; the version may carry fields: `HTTP/1.1\r\nHost:\ www`.
    private mutating func option(_ line: ImportWords) {
        takeOver()
        kind = .http
        var words = line
        _ = words.take()
        let (first, second) = (words.take(), words.take())
        let version = words.next?.hasPrefix("HTTP/") == true ? words.takeAll() : []
        let fields = version.joined(separator: " ").split(whereSeparator: \.isNewline).dropFirst()
        if !fields.isEmpty { words.shown = line.line.words.prefix(4).joined(separator: " ") + " …" }
        lines.append((words, .converted("backends[].check of type \"http\"")))
        if isSent { return }
        if let first, let second {
            setMethod(first)
            setPath(second)
        } else if let first {
            setPath(first)
        }
        for field in fields {
            let parts = field.split(separator: ":", maxSplits: 1)
            if parts.count == 2 { add(field: String(parts[0]), String(parts[1])) }
        }
    }

    private mutating func rule(_ line: ImportWords, _ name: String) -> HAProxyProxy.Verdict {
        var words = line
        _ = words.take()
        switch name {
        case "send" where words.next != nil: send(words)
        case "expect" where words.next != nil:
            takeOver(keepsRequest: true)
            while let option = words.next, Self.expectOptions.contains(option) {
                _ = words.take()
                let value = words.take() ?? ""
                if option != "comment" { words.leave("\(option) \(value)") }
            }
            let outcome = expect(words.takeAll()[...])
            if case .notConverted = outcome { lost.append(line.line) }
            lines.append((words, outcome))
        case "connect" where !isConnected:
            takeOver(keepsRequest: true)
            isConnected = true
            connect(&words)
            if !words.isEmpty { obstacle = "a check is one request, to the server's own address" }
            lines.append((words, .converted("backends[].check.tls, port")))
        case "connect", "set-var", "unset-var":
            takeOver()
            obstacle = "a check is one request, to one port"
            lines.append((words, .converted("")))
        default: return .unknown
        }
        return .later
    }

    /// `http-check send meth GET uri /up ver HTTP/1.1 hdr Host www body …`. Values of fields may be secrets.
    private mutating func send(_ line: ImportWords) {
        takeOver()
        var words = line
        words.shown = "http-check send"
        var keys: [String] = []
        (request.headers, request.host, isSent) = ([], nil, true)
        while let option = words.take() {
            guard let value = words.take() else {
                words.leave(option)
                break
            }
            switch option {
            case "meth":
                setMethod(value)
                keys.append("method")
                words.shown += " meth \(value)"
            case "uri":
                setPath(value)
                keys.append("path")
                words.shown += " uri \(value)"
            case "hdr":
                add(field: value, words.take() ?? "")
                keys.append(value.lowercased() == "host" ? "host" : "headers")
                words.shown += " hdr \(value) …"
            case "ver", "comment": words.shown += " \(option) \(value)"
            default:
                obstacle = "a check's request has no body and no variables"
                words.shown += " \(option) …"
            }
        }
        let unique = keys.enumerated().filter { !keys.prefix($0.offset).contains($0.element) }.map(\.element)
        lines.append((words, .converted("backends[].check: " + unique.joined(separator: ", "))))
    }

    private mutating func setMethod(_ method: String) {
        request.method = method
        if !["GET", "HEAD", "OPTIONS"].contains(method) { obstacle = "a check asks by GET, HEAD or OPTIONS" }
    }

    private mutating func setPath(_ path: String) {
        request.path = path
        let isVisible = path.utf8.allSatisfy { (33...126).contains($0) }
        if !path.hasPrefix("/") || !isVisible || path.utf8.count > 1_024 { obstacle = "a check asks for a path" }
    }

    private mutating func add(field name: String, _ value: String) {
        let value = String(value.trimmed)
        let lower = name.lowercased()
        if value.contains("%[") { obstacle = "a check sends the same header each time" }
        if lower == "host" {
            let isName = !value.isEmpty && value.utf8.allSatisfy { (33...126).contains($0) }
            request.host = isName ? value : nil
        } else if !["connection", "content-length", "transfer-encoding"].contains(lower) {
            guard token(Substring(name)) != nil, value.utf8.allSatisfy({ (32...126).contains($0) }) else {
                obstacle = "a check sends headers of visible ASCII characters"
                return
            }
            request.headers.removeAll { $0.name.lowercased() == lower }
            request.headers.append(ImportDraft.Check.Field(name: name, value: value))
        }
    }

    // MARK: What is expected

    /// Each has a value.
    private static let expectOptions: Set<String> = [
        "min-recv", "comment", "ok-status", "error-status", "tout-status", "on-success", "on-error", "status-code",
    ]

    private mutating func expect(_ words: ArraySlice<String>) -> ImportNote.Outcome {
        var words = words
        let isNegated = words.first == "!"
        if isNegated { words = words.dropFirst() }
        guard words.count == 2, let kind = words.first, let pattern = words.last else {
            return lose("a check passes by statuses and by text in the body")
        }
        switch kind {
        case "status", "rstatus":
            let matching = kind == "status" ? Self.statuses(pattern) : HAProxyStatusPattern.statuses(pattern)
            guard let matching else { return lose("expect takes statuses from 200 to 599") }
            let ranges = HAProxyStatusPattern.ranges((200...599).filter { matching.contains($0) != isNegated })
            guard (1...32).contains(ranges.count) else { return lose("expect takes up to 32 ranges of statuses") }
            statuses = ranges
            return .converted("backends[].check.expect")
        case "string" where !isNegated && !pattern.isEmpty && pattern.utf8.count <= 1024:
            text = pattern
            return .converted("backends[].check.expectBody")
        default:
            return lose("a check passes by statuses (expect: [200, \"300-399\"]) and by text in the body (expectBody)")
        }
    }

    /// The condition is left out; any status passes, since haproxy looks at nothing else than what is expected.
    private mutating func lose(_ remedy: String) -> ImportNote.Outcome {
        statuses = statuses ?? [200...599]
        return .notConverted("\(remedy); without it any answer passes")
    }

    private static func statuses(_ pattern: String) -> Set<Int>? {
        var found: Set<Int> = []
        for part in pattern.split(separator: ",") {
            let ends = part.split(separator: "-").compactMap { Int($0) }
            guard (1...2).contains(ends.count), ends.allSatisfy({ (100...599).contains($0) }),
                ends[0] <= ends[ends.count - 1]
            else { return nil }
            found.formUnion(ends[0]...ends[ends.count - 1])
        }
        return found.isEmpty ? nil : found
    }
}
