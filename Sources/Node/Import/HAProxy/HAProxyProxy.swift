// HAProxyProxy: the settings of one `defaults`, `frontend`, `backend` or `listen` section. A section starts as a copy
// of its defaults and may override them. Each line is parsed here, in `HAProxyCheck` or in `HAProxyTimeouts`, or is
// looked up in `HAProxyKnown`. `ImportNotes.annotate` reports any words that remain.

import NodeConfiguration
import NodeSupport
import Proxy

struct HAProxyProxy: Sendable {
    struct Server: Sendable {
        var name: String
        var address: HAProxyAddress?
        var options: HAProxyServerOptions
        var line: ImportLine
    }

    /// A rule line. It is converted later, when all backends are known.
    struct Rule: Sendable {
        /// In haproxy's order of evaluation.
        enum Kind: Sendable, CaseIterable {
            case connection, session, content, block, request, oldRequest, redirect, answer, response, oldResponse,
                afterResponse

            var isOfConnections: Bool { [.connection, .session, .content].contains(self) }
            var needsHTTP: Bool { !isOfConnections && self != .answer }
            var isOfResponses: Bool { [.answer, .response, .oldResponse, .afterResponse].contains(self) }
        }

        var line: ImportLine
        var kind: Kind
        /// The ACLs of the rule's section.
        var acls: HAProxyCondition.ACLs = [:]
        /// The rule's section is in TCP mode.
        var isTCP = false
        var section = ""
        /// The equivalent `http-request` or `http-response` line of another directive, such as `reqadd`.
        var modern: [String]?

        /// A cursor over the words in today's syntax. Notes show the line as it was written.
        var words: ImportWords {
            var words = ImportWords(ImportLine(number: line.number, words: modern ?? line.words))
            words.shown = line.text
            return words
        }

        private var verb: String { (modern ?? line.words).dropFirst(kind.needsHTTP ? 1 : 2).first ?? "" }
        /// `tcp-request content accept`, `http-request allow`
        var accepts: Bool { verb == (kind.needsHTTP ? "allow" : "accept") }
        var denies: Bool {
            kind == .block || HAProxyObsolete.denials.keys.contains(line.keyword)
                || ["deny", "reject", "auth", "tarpit", "silent-drop"].contains(verb)
        }
        /// The rule keeps requests or their headers from the servers.
        var isGuard: Bool {
            let name = (modern ?? line.words).dropFirst(2).first?.lowercased() ?? ""
            let replaces =
                ["set-header", "replace-header", "replace-value"].contains(verb) && name != "host"
                && !name.hasPrefix("x-forwarded-")
            return denies || kind == .redirect || HAProxyObsolete.removals.contains(line.keyword)
                || !kind.isOfResponses
                    && (replaces
                        || ["del-header", "redirect", "return", "use-service", "set-query", "set-method"].contains(verb)
                        || verb.hasPrefix("lua."))
        }
        var tracks: Bool { verb.hasPrefix("track-sc") }
        var exportsMetrics: Bool { verb == "use-service" && line.words.contains("prometheus-exporter") }
    }

    /// `errorfile 503 busy.http`
    struct PageFile: Sendable, Equatable {
        var file: String
        var line: ImportLine
    }

    var kind: String
    var name: String
    var line: ImportLine
    /// The header and the lines that have comments, except for servers.
    var commented: [ImportLine] = []
    /// haproxy's default mode.
    var isTCP = true
    var isDisabled = false
    var balance = HAProxyBalance()
    var stickCookie: ImportDraft.StickCookie?
    /// `cookie … dynamic`: haproxy generates a cookie value for every server.
    var isCookieDynamic = false
    var check = HAProxyCheck()
    var timeouts = HAProxyTimeouts()
    var compression = HAProxyCompression()
    var bodies = HAProxyBodies()
    /// haproxy's default.
    var retries = 3
    /// The enabled `option` names that affect the conversion.
    var options: Set<String> = []
    var forwardFor: HAProxyForwardFor?
    var table: HAProxyStickTable?
    /// `stick on`, `stick match` and `stick store-request`.
    var sticks: [ImportLine] = []
    /// `ignore-persist` and `force-persist`.
    private var persistenceLines: [ImportLine] = []
    var balanceLine: ImportLine?
    /// The `errorfile` lines, by status.
    var errorPages: [Int: PageFile] = [:]
    var neverReuses = false
    var defaultServer = HAProxyServerOptions()
    var servers: [Server] = []
    var discovery: HostName?
    /// The `server-template` line, whose options apply to all discovered servers.
    var template: Server?
    var binds: [HAProxyBind] = []
    var defaultBackend: ImportLine?
    var acls: HAProxyCondition.ACLs = [:]
    var aclLines: [ImportLine] = []
    /// `use_backend`
    var choices: [Rule] = []
    /// `use-server`
    var serverChoices: [Rule] = []
    /// The `bind` lines for HTTP/3.
    private var quicLines: [ImportLine] = []
    /// The section has `tcp-request inspect-delay`, so it waits for a client's first bytes.
    private(set) var inspectsContent = false
    var rules: [Rule] = []
    var monitor: ImportLine?
    /// `unique-id-header`
    var idHeader: ImportLine?
    /// `unique-id-format`
    var makesIDs = false
    var maxConnections: Int?
    /// The first `stats` line.
    var statsLine: ImportLine?
    var hasStats: Bool { statsLine != nil }
    var statsUser: String?
    /// `stats uri`
    private var statsPath: ImportLine?
    var logs: [HAProxyLog] = []
    var logsLikeGlobal = false

    /// The servers, plus one entry that stands for all discovered servers.
    var allServers: [Server] { servers + (template.map { [$0] } ?? []) }
    /// The names in `use_backend` and `default_backend`.
    var backendsNamed: [String] { (choices.map(\.line) + [defaultBackend].compactMap(\.self)).map { $0.words[1] } }
    /// Whether the section only serves haproxy's statistics page.
    var isStatsOnly: Bool {
        hasStats && servers.isEmpty && discovery == nil && defaultBackend == nil && choices.isEmpty && kind != "backend"
    }

    var buffersBodies: Bool { !isTCP && (bodies.isAwaited || options.contains(HAProxyBodies.bufferOption)) }

    /// Whether the section becomes a backend.
    var isBackend: Bool { kind == "backend" || kind == "listen" && (!servers.isEmpty || discovery != nil) }
    /// Whether the section denies every request.
    var refuses: Bool {
        servers.isEmpty && discovery == nil
            || !rules.contains(where: \.accepts)
                && rules.contains {
                    $0.line.words.starts(with: ["http-request", "deny"]) && !$0.line.words.contains("if")
                        && !$0.line.words.contains("unless")
                }
    }

    /// The section as a copy of its defaults.
    init(_ section: HAProxySection, defaults: HAProxyProxy?) {
        self = defaults ?? HAProxyProxy(kind: section.kind, name: section.name, line: section.head)
        (kind, name, line) = (section.kind, section.name, section.head)
        check.beginSection()
        timeouts.beginSection()
        (acls, aclLines) = ([:], [])
        commented = ([section.head] + section.lines).filter { !$0.comments.isEmpty && $0.keyword != "server" }
    }

    private init(kind: String, name: String, line: ImportLine) {
        (self.kind, self.name, self.line) = (kind, name, line)
    }

    /// The result of parsing one line.
    enum Verdict {
        case reported(ImportNote.Outcome)
        /// The note is added at the end of the section or file.
        case later
        case unknown

        static func converted(_ text: String) -> Verdict { .reported(.converted(text)) }
        static func differs(_ text: String) -> Verdict { .reported(.differs(text)) }
        static func lost(_ text: String) -> Verdict { .reported(.notConverted(text)) }
        static func needless(_ text: String) -> Verdict { .reported(.notNeeded(text)) }
    }

    mutating func read(_ line: ImportLine, _ notes: inout ImportNotes) {
        var words = ImportWords(line)
        var verdict = readRouting(&words, &notes)
        if case .unknown = verdict { verdict = readBackend(&words, &notes) }
        if case .unknown = verdict { verdict = readOption(&words) }
        if case .unknown = verdict { verdict = compression.read(&words) }
        if case .unknown = verdict { verdict = timeouts.read(&words) }
        if case .unknown = verdict { verdict = check.read(&words) }
        switch verdict {
        case .reported(let outcome): notes.annotate(words, outcome)
        case .later: break
        case .unknown:
            words = ImportWords(line)
            let outcome = HAProxyKnown.outcome(&words)
            notes.annotate(words, outcome)
        }
    }

    /// Completes the section after its last line, and adds the deferred notes.
    mutating func finish(_ notes: inout ImportNotes) {
        // `switch-mode http` makes this an HTTP section.
        let switches = ["tcp-request", "content", "switch-mode", "http"]
        if rules.contains(where: { $0.line.words.starts(with: switches) }) { isTCP = false }
        // The servers never saw requests for the path of the statistics.
        if let line = statsPath, !isTCP, kind != "defaults",
            !allServers.isEmpty || defaultBackend != nil || !choices.isEmpty
        {
            let modern = ["http-request", "return", "status", "404", "if", "{", "path_beg", line.words[2], "}"]
            rules.append(Rule(line: line, kind: .oldRequest, modern: modern))
        }
        if !isTCP, kind != "defaults" {
            let hasOneBackend = kind == "backend" || isBackend && backendsNamed.isEmpty
            bodies.take(from: &rules, hasOneBackend: hasOneBackend, &notes)
        }
        for index in rules.indices {
            (rules[index].isTCP, rules[index].section) = (isTCP, name)
            if rules[index].line.number > line.number { rules[index].acls = acls }
        }
        for index in choices.indices where choices[index].line.number > line.number { choices[index].acls = acls }
        for index in serverChoices.indices { serverChoices[index].acls = acls }
        for line in quicLines {
            let port = HAProxyAddress(String(line.words[1].drop { $0 != "@" }.dropFirst()))?.port
            notes.add(
                line,
                binds.contains { $0.port == port && $0.tls != nil }
                    ? .differs("Triad has no HTTP/3; clients fall back to TCP on the same port")
                    : .notConverted("Triad has no HTTP/3; add a frontend with tls for this port"))
        }
        for line in persistenceLines {
            notes.add(
                line,
                kind == "frontend" || stickCookie != nil || !sticks.isEmpty
                    ? .notConverted("sticky sessions apply to all requests of a backend, while their server is up")
                    : .notNeeded("this backend has no sticky sessions"))
        }
        check.finish(&notes)
        if check.usesTLS {
            for index in servers.indices { servers[index].options.tls.isForChecks = true }
            template?.options.tls.isForChecks = true
        }
        timeouts.addNotes(kind: kind, isServing: !isStatsOnly && !isDisabled, &notes)
    }

    // MARK: frontends

    private mutating func readRouting(_ words: inout ImportWords, _ notes: inout ImportNotes) -> Verdict {
        switch words.keyword {
        case "mode":
            isTCP = words.next != "http"
            return words.accept("tcp") || words.accept("http")
                ? .converted("frontends[].mode") : .lost("the mode must be \"http\" or \"tcp\"")
        case "bind" where words.next?.split(separator: ",").allSatisfy({ $0.hasPrefix("quic") }) == true:
            quicLines.append(words.line)
        case "bind":
            binds += HAProxyBind.read(words.read() ?? "", &words, &notes)
            return .later
        case "default_backend" where words.rest.count == 1: defaultBackend = words.line
        case "use_backend" where !words.rest.isEmpty: choices.append(Rule(line: words.line, kind: .request))
        case "use-server" where !words.rest.isEmpty: serverChoices.append(Rule(line: words.line, kind: .request))
        case "tcp-request" where words.next == "inspect-delay":
            inspectsContent = true
            return .unknown
        case "acl" where words.rest.count > 1:
            acls[words.rest.first ?? "", default: []].append(words.rest.dropFirst())
            aclLines.append(words.line)
        case "http-request", "http-response", "http-after-response", "redirect", "block", "tcp-request", "tcp-response":
            guard let kind = Self.kind(words) else { return .unknown }
            rules.append(Rule(line: words.line, kind: kind))
            if rules.last?.exportsMetrics == true { statsLine = statsLine ?? words.line }
        case _ where words.keyword.hasPrefix("req") || words.keyword.hasPrefix("rsp"):
            let modern = HAProxyObsolete.modern(words.line.words)
            let isGuard =
                HAProxyObsolete.denials[words.keyword] != nil || HAProxyObsolete.removals.contains(words.keyword)
                || HAProxyObsolete.rewrites.contains(words.keyword)
            guard modern != nil || isGuard else { return .unknown }
            rules.append(
                Rule(
                    line: words.line, kind: words.keyword.hasPrefix("req") ? .oldRequest : .oldResponse, modern: modern)
            )
        // These two can't be converted either, but as rules they fail closed.
        case "http-send-name-header" where words.rest.count == 1:
            let modern = ["http-request", "set-header", words.line.words[1], "%s"]
            rules.append(Rule(line: words.line, kind: .oldRequest, modern: modern))
        case "option" where words.next == "http-restrict-req-hdr-names" && words.rest.last != "preserve":
            let modern = ["http-request", "del-header", "[^a-zA-Z0-9-]", "-m", "reg"]
            rules.append(Rule(line: words.line, kind: .oldRequest, modern: modern))
        case "monitor-uri" where words.rest.count == 1: monitor = words.line
        case "disabled":
            isDisabled = true
            return .needless("this section is skipped because it is disabled")
        case "enabled":
            isDisabled = false
            return .needless("sections are enabled by default")
        case "maxconn":
            guard let number = words.readNumber(0...1_000_000) else { return .unknown }
            maxConnections = number == 0 ? nil : number
            return .converted("frontends[].maxConnections")
        case "errorfile": return readErrorPage(&words)
        case "unique-id-header" where words.rest.count == 1: idHeader = words.line
        case "unique-id-format":
            makesIDs = true
            _ = words.read()
            return .differs(HAProxyAction.requestID)
        case "log": return readLog(&words)
        case "stats": return readStats(&words)
        default: return .unknown
        }
        return .later
    }

    private static func kind(_ words: ImportWords) -> Rule.Kind? {
        if words.keyword == "block" { return .block }
        guard let verb = words.next else { return nil }
        switch words.keyword {
        case "http-request": return .request
        case "redirect": return .redirect
        case "tcp-response": return verb == "content" ? .answer : nil
        case "http-after-response": return .afterResponse
        case "tcp-request": return ["connection": .connection, "session": .session, "content": .content][verb]
        default: return .response
        }
    }

    /// `errorfile 503 /etc/haproxy/errors/503.http`
    private mutating func readErrorPage(_ words: inout ImportWords) -> Verdict {
        guard let status = words.readNumber(100...599), let file = words.read() else {
            return .lost("expected a status and a file")
        }
        if file == "/dev/null" {
            // An haproxy idiom that sends no response to browsers' pre-connections.
            return status == 408
                ? .differs(
                    "a client that sent nothing gets no response, as in haproxy, but one that started a request gets 408"
                )
                : .lost("Triad always sends a response; add a page for \(status) to errorPages")
        }
        if ErrorPage.statuses.contains(status) {
            errorPages[status] = PageFile(file: file, line: words.line)
            return .converted("frontends[].errorPages")
        }
        return RuleAnswer.statuses.contains(status)
            ? .lost("a rule's response with this status has a fixed body")
            : .needless("Triad never generates status \(status)")
    }

    // MARK: options

    /// `option NAME`, `no option NAME`, `default option NAME`.
    private mutating func readOption(_ words: inout ImportWords) -> Verdict {
        let meant = [
            "allbackups": "backends[].backups: \"all\"", "abortonclose": "backends[].abortOnClose",
            "httplog": "log.access, in haproxy's format", "tcplog": "log.access, in haproxy's format",
            "disable-h2-upgrade": "frontends[].http2", HAProxyBodies.bufferOption: HAProxyBodies.buffered,
        ]
        if words.keyword == "option", let name = words.next, let key = meant[name] {
            _ = words.read()
            options.insert(name)
            if name.hasSuffix("log"), words.accept("clf") { return .differs(HAProxyKnown.lines) }
            return .converted(key)
        }
        if words.keyword == "option", words.accept("forwardfor") {
            let found = HAProxyForwardFor(&words)
            forwardFor = found
            return .converted(found.isPlain ? "frontends[].forwarded" : "frontends[].rules, which set the header")
        }
        if words.keyword == "option", words.accept("forwarded") {
            options.insert("forwarded")
            var wanted: Set<String> = []
            while let name = words.next, ["proto", "host", "by", "by_port", "for", "for_port"].contains(name) {
                wanted.insert(words.read() ?? "")
            }
            return wanted == ["for", "proto", "host"]
                ? .converted("frontends[].forwarded")
                : .differs("frontends[].forwarded: the header always has the parameters for, proto and host")
        }
        guard ["no", "default"].contains(words.keyword), let kind = words.read() else { return .unknown }
        let name = kind == "option" ? words.read() ?? "" : kind
        if name == "log" { (logs, logsLikeGlobal) = ([], false) }
        if name == "forwardfor" { forwardFor = nil }
        return options.remove(name) == nil
            ? .needless("this is off by default")
            : .needless("the inherited \"\(name)\" isn't applied to this section")
    }

    // MARK: backends

    private mutating func readBackend(_ words: inout ImportWords, _ notes: inout ImportNotes) -> Verdict {
        switch words.keyword {
        case "balance", "hash-balance-factor", "hash-type":
            if words.keyword == "balance" { balanceLine = words.line }
            return balance.read(&words)
        case "stick-table":
            table = HAProxyStickTable(&words)
            return .needless("a table has no effect by itself; see the lines that use it")
        case "stick" where words.rest.count > 1:
            sticks.append(words.line)
            return .later
        case "ignore-persist", "force-persist":
            persistenceLines.append(words.line)
            return .later
        case "retry-on":
            let failures = ["conn-failure", "empty-response", "response-timeout", "0rtt-rejected", "junk-response"]
            guard words.readRest().allSatisfy(failures.contains) else { return .unknown }
            return .differs(
                "Triad retries if a server is unreachable, or closes the connection of a request that is safe to repeat"
            )
        case "server":
            guard words.rest.count > 1, let name = words.read(), let address = words.read() else { return .unknown }
            var options = defaultServer
            options.read(&words, shown: "server \(name)", &notes)
            servers.append(Server(name: name, address: HAProxyAddress(address), options: options, line: words.line))
            return .later
        case "server-template":
            // `PREFIX NUMBER NAME[:PORT]`. An SRV name starts with `_service` and needs no port.
            guard words.rest.count > 2, discovery == nil, let place = words.rest.dropFirst(2).first,
                let address = HAProxyAddress(place), address.port != nil || address.host.hasPrefix("_"),
                Configuration.Route.isHost(address.host.lowercased())
            else { return .unknown }
            let name = words.read() ?? ""
            _ = (words.read(), words.read())
            discovery = HostName(name: address.host.lowercased(), port: address.port)
            var options = defaultServer
            options.read(&words, shown: "server-template", &notes)
            if options.isBackup || options.isDisabled {
                let remedy = "discovered servers can't be marked backup or disabled; they all receive requests"
                notes.add(words.line.number, "server-template … backup, disabled", .notConverted(remedy))
            }
            template = Server(name: name, address: address, options: options, line: words.line)
            return .converted("backends[].discover, with one server per DNS record")
        case "default-server":
            defaultServer.read(&words, shown: "default-server", &notes)
            return .converted("backends[].servers and backends[].check")
        case "cookie": return readCookie(&words, &notes)
        case "retries":
            guard let number = words.readNumber(0...Int.max) else { return .unknown }
            retries = min(number, 7)
            return .converted("limits.retries, the number of other servers to try (at most 7)")
        case "http-reuse":
            neverReuses = words.next == "never"
            return words.accept("never")
                ? .converted("backends[].reuse: \"never\"")
                : words.accept("safe") || words.accept("aggressive") || words.accept("always")
                    ? .needless("server connections are kept alive and shared by default") : .unknown
        default: return .unknown
        }
    }

    // MARK: statistics

    private mutating func readStats(_ words: inout ImportWords) -> Verdict {
        statsLine = statsLine ?? words.line
        switch words.next {
        case "uri":
            _ = words.read()
            let path = words.read() ?? ""
            statsPath = path.hasPrefix("/") && !path.contains("?") ? words.line : nil
            return path == "/stats" || path == "/"
                ? .converted("the status port serves the page at / and /stats")
                : .differs(
                    "the path is fixed: the status port serves the page at / and /stats, and haproxy's CSV at /stats;csv"
                )
        case "auth":
            _ = words.read()
            guard let user = words.read()?.split(separator: ":").first.map(String.init) else { return .unknown }
            words.shown = "stats auth \(user):…"
            if let statsUser, statsUser != user { return .differs("the status page has only one user, status.user") }
            statsUser = user
            return .converted(
                "status.user and status.passwordFile; the password isn't copied: write one of at least 8 characters to status.password"
            )
        case "http-request":
            // The rule can't be converted, so protect the page with a password.
            statsUser = statsUser ?? "admin"
            _ = words.readRest()
            return .differs(
                "read access requires status.user and its password; admin access requires the token in status.tokenFile"
            )
        default: return .unknown
        }
    }
}

/// `option forwardfor except 10.0.0.1 header X-Client if-none`
struct HAProxyForwardFor: Sendable, Equatable {
    let line: ImportLine
    var except: Network?
    var header = "X-Forwarded-For"
    var isForNone = false

    /// The option is equivalent to `frontends[].forwarded`.
    var isPlain: Bool { except == nil && !isForNone && isUsual }
    /// Whether both options have the same effect, ignoring their source lines.
    func isLike(_ other: Self) -> Bool {
        (except, header.lowercased(), isForNone) == (other.except, other.header.lowercased(), other.isForNone)
    }

    /// The header is X-Forwarded-For, which trusted proxies also set.
    var isUsual: Bool { header.lowercased() == "x-forwarded-for" }

    init(_ words: inout ImportWords) {
        line = words.line
        while let option = words.read() {
            switch option {
            case "if-none": isForNone = true
            case "header" where words.next.flatMap({ token($0[...]) }) != nil: header = words.read() ?? header
            case "except" where words.next.flatMap(HAProxyTest.network) != nil:
                except = words.read().flatMap(HAProxyTest.network)
            default: words.leave(option)
            }
        }
    }
}
