// HAProxyCheck: converts a section's health check: `option httpchk` and related options, `http-check`, `tcp-check`.
//
// haproxy uses the last `option …-check` or `httpchk` of a section, overriding its defaults. `http-check` lines apply
// only to HTTP checks, and a section's own lines replace those of its defaults. A check that Triad can't express
// becomes a `tcp` check, which detects fewer failures but never marks a healthy server down.

import Proxy
import NodeConfiguration

struct HAProxyCheck: Sendable {
    private enum Kind: Equatable {
        case connection, http, service
    }

    private var kind = Kind.connection
    private var request = ImportDraft.Check.HTTP()
    /// The expected statuses, followed by the expected body text. With neither, haproxy accepts 200 to 399.
    private var statuses: [ClosedRange<Int>]?
    private var text: String?
    /// Why the HTTP check can't be converted.
    private var unsupportedReason: String?
    /// `http-check` lines. Their notes are added at the end of the section, when the check type is known.
    private var lines: [(words: ImportWords, outcome: ImportNote.Outcome)] = []
    /// The section has `http-check send`, which overrides the request of `option httpchk`.
    private var isSent = false
    /// `expect` lines that can't be converted.
    private var lost: [ImportLine] = []
    /// The check for a protocol other than HTTP.
    private var asked = ServiceCheck(.text)
    /// `tcp-check send` and `expect` lines, which apply only with `option tcp-check`.
    private var talk: [ImportLine] = []
    private var connects: [ImportWords] = []
    private var isTalk = false
    /// The section has `tcp-check` lines, which have replaced those of its defaults.
    private var hasOwnSteps = false
    /// The section has check lines of its own, which have replaced those of its defaults.
    private var isOwn = false
    /// From `http-check connect port` or `tcp-check connect port`.
    private var connectPort: UInt16?
    /// `connect ssl`: checks use TLS even if requests don't.
    private var isOverTLS = false
    /// The section has `http-check connect`.
    private var isConnected = false

    /// Whether `connect` lines apply to this check type.
    private var isAsked: Bool { kind == .http || kind == .connection && isTalk }
    var port: UInt16? { connects.count > 1 || !isAsked ? nil : connectPort }
    var usesTLS: Bool { isOverTLS && isAsked }

    mutating func beginSection() {
        (isOwn, hasOwnSteps, lines) = (false, false, [])
    }

    /// Check lines that aren't converted. Without them, a replica may receive traffic as if it were the primary.
    var unasked: [ImportLine] {
        if kind == .http { return lost }
        let others = isTalk ? connects.dropFirst().map(\.line) : []
        return others + (isTalk && service == nil ? talk.filter { $0.words[1] == "expect" } : [])
    }

    /// The check for a protocol other than HTTP; nil if there is none.
    var service: ServiceCheck? {
        if kind == .service { return asked }
        guard kind == .connection, isTalk, !talk.isEmpty else { return nil }
        // Any exchange that expects `role:master` is a check for the Redis primary.
        if talk.contains(where: { $0.words.last == "role:master" }) { return ServiceCheck(.redis) }
        guard let steps = HAProxyCheckSteps.steps(talk) else { return nil }
        var check = ServiceCheck(.text)
        check.steps = steps
        return check
    }

    /// The check sends a Redis password, which Triad reads from a separate file.
    var hasPassword: Bool {
        service?.service == .redis && talk.contains { $0.words.count > 2 && $0.words[2].uppercased().hasPrefix("AUTH") }
    }

    /// The HTTP check; nil if the check isn't HTTP or can't be converted.
    var http: ImportDraft.Check.HTTP? {
        guard kind == .http, unsupportedReason == nil else { return nil }
        var http = request
        // With only an expected text, haproxy ignores the status.
        let ranges = statuses ?? [text == nil ? 200...399 : 200...599]
        http.expect = ranges.map { $0.count == 1 ? "\($0.lowerBound)" : "\"\($0.lowerBound)-\($0.upperBound)\"" }
        http.expectBody = text
        // A response to HEAD has no body.
        if text != nil, http.method == "HEAD" { http.method = "GET" }
        return http
    }

    /// Adds the notes for the check lines. Call it at the end of the section.
    func finish(_ notes: inout ImportNotes) {
        let aside = ImportNote.Outcome.notNeeded("haproxy ignores this without `option tcp-check`")
        for (index, words) in connects.enumerated() {
            let only = "a check can open only one connection, to one port"
            notes.annotate(
                words,
                !isTalk
                    ? aside
                    : connects.count > 1 || index > 0
                        ? .notConverted(only) : .converted("backends[].check of type \"tcp\""))
        }
        for line in talk {
            // Hide the text that is sent: it may contain a password.
            let shown = line.words[1] == "expect" ? line.text : "tcp-check \(line.words[1]) …"
            let lost = "a check can only send and expect fixed strings or bytes, in up to 16 steps"
            notes.add(
                line.number, shown,
                !isTalk ? aside : service == nil ? .notConverted(lost) : .converted("backends[].check"))
        }
        for (words, outcome) in lines {
            if kind != .http {
                notes.add(
                    words.line.number, words.shown, .notNeeded("haproxy ignores this without `option httpchk`"))
            } else if let unsupportedReason, case .converted = outcome {
                notes.annotate(words, .notConverted("\(unsupportedReason); falling back to a TCP check"))
            } else {
                notes.annotate(words, outcome)
            }
        }
    }

    // MARK: lines

    mutating func read(_ words: inout ImportWords) -> HAProxyProxy.Verdict {
        let second = words.next ?? ""
        if words.keyword == "tcp-check", !hasOwnSteps {
            hasOwnSteps = true
            talk = []
            connects = []
            connectPort = nil
            isOverTLS = false
        }
        switch (words.keyword, second) {
        case ("option", "httpchk"): option(words)
        case ("option", "tcp-check"):
            _ = words.read()
            kind = .connection
            isTalk = true
            return .converted("backends[].check of type \"tcp\"")
        case ("option", _) where Self.services[second] != nil: return serviceOption(&words)
        case ("option", _) where second.hasSuffix("-check"):
            kind = .connection
            return .unknown
        case ("http-check", _): return rule(words, second)
        case ("tcp-check", "connect"):
            _ = words.read()
            connect(&words)
            connects.append(words)
        case ("tcp-check", _) where !second.isEmpty: talk.append(words.line)
        default: return .unknown
        }
        return .later
    }

    private static let services: [String: ServiceCheck.Service] = [
        "mysql-check": .mysql, "pgsql-check": .postgresql, "redis-check": .redis, "smtpchk": .smtp,
        "ldap-check": .ldap, "ssl-hello-chk": .tls,
    ]

    /// Parses an option that selects a check in a service's own protocol.
    private mutating func serviceOption(_ words: inout ImportWords) -> HAProxyProxy.Verdict {
        guard let service = Self.services[words.read() ?? ""] else { return .unknown }
        (kind, asked) = (.service, ServiceCheck(service))
        if service == .mysql || service == .postgresql, words.accept("user") { asked.user = words.read() }
        switch service {
        // Selects the protocol of MySQL 4.1 and later.
        case .mysql: _ = words.accept("post-41")
        // haproxy names no database, so PostgreSQL uses the one with the user's name.
        case .postgresql: asked.database = asked.user
        // haproxy only checks that Redis responds, regardless of its role.
        case .redis: asked.role = .any
        case .smtp where words.accept("HELO") || words.accept("EHLO"): asked.hello = words.read()
        default: break
        }
        return .converted("backends[].check of type \"\(service.rawValue)\"")
    }

    /// Parses the options of `connect`. Unsupported options are left in `words`.
    private mutating func connect(_ words: inout ImportWords) {
        while let option = words.read() {
            switch option {
            case "port": connectPort = words.readNumber(1...65535).map { UInt16(clamping: $0) } ?? connectPort
            case "ssl": isOverTLS = true
            // Triad always connects with the server's options.
            case "default", "linger": break
            default: words.leave(option)
            }
        }
    }

    /// Discards the check settings inherited from `defaults`, at the section's first check line.
    private mutating func dropInherited(keepsRequest: Bool = false) {
        if isOwn { return }
        isOwn = true
        statuses = nil
        text = nil
        connectPort = nil
        isOverTLS = false
        isConnected = false
        lost = []
        if keepsRequest { return }
        (request, unsupportedReason, isSent) = (ImportDraft.Check.HTTP(), nil, false)
    }

    /// `option httpchk METHOD PATH VERSION`. Headers may follow the version: `HTTP/1.1\r\nHost:\ www`.
    private mutating func option(_ line: ImportWords) {
        dropInherited()
        kind = .http
        var words = line
        _ = words.read()
        let (first, second) = (words.read(), words.read())
        let version = words.next?.hasPrefix("HTTP/") == true ? words.readRest() : []
        let fields = version.joined(separator: " ").split(whereSeparator: \.isNewline).dropFirst()
        if !fields.isEmpty { words.shown = line.line.words.prefix(4).joined(separator: " ") + " …" }
        lines.append((words, .converted("backends[].check of type \"http\"")))
        if isSent { return }
        if let first, let second {
            setMethod(first)
            setPath(second)
        } else if let first, ["GET", "HEAD", "OPTIONS"].contains(first) {
            setMethod(first)
            lines.append((words, .differs("the check requests \(first) /, whereas haproxy used \(first) as the path")))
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
        _ = words.read()
        switch name {
        case "send" where words.next != nil: send(words)
        case "expect" where words.next != nil:
            dropInherited(keepsRequest: true)
            while let option = words.next, Self.expectOptions.contains(option) {
                _ = words.read()
                let value = words.read() ?? ""
                if option != "comment" { words.leave("\(option) \(value)") }
            }
            let outcome = expect(words.readRest()[...])
            if case .notConverted = outcome { lost.append(line.line) }
            lines.append((words, outcome))
        case "connect" where !isConnected:
            dropInherited(keepsRequest: true)
            isConnected = true
            connect(&words)
            if !words.isEmpty { unsupportedReason = "a check can send only one request, to the server's own address" }
            lines.append((words, .converted("backends[].check.tls, port")))
        case "connect", "set-var", "unset-var":
            dropInherited()
            unsupportedReason = HAProxyKnown.checks
            lines.append((words, .converted("")))
        default: return .unknown
        }
        return .later
    }

    /// `http-check send meth GET uri /up ver HTTP/1.1 hdr Host www body …`. Notes omit header values, which may be
    /// secret.
    private mutating func send(_ line: ImportWords) {
        dropInherited()
        var words = line
        words.shown = "http-check send"
        var keys: [String] = []
        (request.headers, request.host, isSent) = ([], nil, true)
        while let option = words.read() {
            guard let value = words.read() else {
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
                add(field: value, words.read() ?? "")
                keys.append(value.lowercased() == "host" ? "host" : "headers")
                words.shown += " hdr \(value) …"
            case "ver", "comment": words.shown += " \(option) \(value)"
            default:
                unsupportedReason = "a check request can't have a body or variables"
                words.shown += " \(option) …"
            }
        }
        lines.append((words, .converted("backends[].check: " + keys.unique.joined(separator: ", "))))
    }

    private mutating func setMethod(_ method: String) {
        request.method = method
        if !["GET", "HEAD", "OPTIONS"].contains(method) {
            unsupportedReason = "the check method must be GET, HEAD or OPTIONS"
        }
    }

    private mutating func setPath(_ target: String) {
        var path = target
        if target.hasPrefix("http://") {
            let host = target.dropFirst(7).prefix { $0 != "/" }
            add(field: "Host", String(host))
            path = "/" + target.suffix(from: host.endIndex).dropFirst()
        }
        request.path = path
        let isVisible = path.utf8.allSatisfy { (33...126).contains($0) }
        if !path.hasPrefix("/") || !isVisible || path.utf8.count > 1_024 {
            unsupportedReason = "the check URI must be a path of at most 1024 visible ASCII characters"
        }
    }

    private mutating func add(field name: String, _ value: String) {
        let value = String(value.trimmed)
        let lower = name.lowercased()
        if value.contains("%[") { unsupportedReason = "check headers can't contain variables" }
        if lower == "host" {
            let isName = !value.isEmpty && value.utf8.allSatisfy { (33...126).contains($0) }
            request.host = isName ? value : nil
        } else if !["connection", "content-length", "transfer-encoding"].contains(lower) {
            guard token(Substring(name)) != nil, value.utf8.allSatisfy({ (32...126).contains($0) }) else {
                unsupportedReason = "check headers must consist of printable ASCII characters"
                return
            }
            request.headers.removeAll { $0.name.lowercased() == lower }
            request.headers.append(ImportDraft.Check.Field(name: name, value: value))
        }
    }

    // MARK: Expected response

    /// Options of `http-check expect` that have one value each.
    private static let expectOptions: Set<String> = [
        "min-recv", "comment", "ok-status", "error-status", "tout-status", "on-success", "on-error", "status-code",
    ]

    private mutating func expect(_ words: ArraySlice<String>) -> ImportNote.Outcome {
        var words = words
        let isNegated = words.first == "!"
        if isNegated { words = words.dropFirst() }
        guard words.count == 2, let kind = words.first, let pattern = words.last else {
            return lose("a check can only test the status and a string in the body")
        }
        let isLiteral = kind == "string" || kind == "rstring" && HAProxyRegex.isLiteral(pattern)
        switch kind {
        case "status", "rstatus":
            let matching = kind == "status" ? Self.statuses(pattern) : HAProxyStatusPattern.statuses(pattern)
            guard let matching else { return lose("expect accepts only statuses from 200 to 599") }
            let ranges = HAProxyStatusPattern.ranges((200...599).filter { matching.contains($0) != isNegated })
            guard (1...32).contains(ranges.count) else { return lose("expect accepts 1 to 32 status ranges") }
            statuses = ranges
            return .converted("backends[].check.expect")
        case _ where !isNegated && isLiteral && !pattern.isEmpty && pattern.utf8.count <= 1024:
            text = pattern
            return .converted("backends[].check.expectBody")
        default:
            return lose(
                "a check can only test the status (expect: [200, \"300-399\"]) and a string in the body (expectBody)")
        }
    }

    /// Drops an `expect` line. Any status then passes, because haproxy tests only what `expect` lines specify.
    private mutating func lose(_ remedy: String) -> ImportNote.Outcome {
        statuses = statuses ?? [200...599]
        return .notConverted("\(remedy); without this line, any response passes")
    }

    static func statuses(_ pattern: String) -> Set<Int>? {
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
