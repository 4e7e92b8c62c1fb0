// HAProxyProxy: what one `defaults`, `frontend`, `backend` or `listen` says, as values. A section begins as a copy of its defaults, and
// may take back what they switched on. Each line is read by one function here, in `HAProxyCheck` or `HAProxyTimeouts`, or stands in
// `HAProxyKnown`; `settle` names what is left of it.

import Proxy
import NodeBase
import NodeConfiguration

struct HAProxyProxy: Sendable {
    struct Server: Sendable {
        var name: String
        var address: HAProxyAddress?
        var options: HAProxyServerOptions
        var line: ImportLine
    }

    /// A line that decides about requests, read when all backends are known.
    struct Rule: Sendable {
        /// In the order in which haproxy asks them.
        enum Kind: Sendable, CaseIterable {
            case connection, session, content, request, redirect, answer, response, afterResponse

            var needsHTTP: Bool { [.request, .redirect, .response, .afterResponse].contains(self) }
            var isOfResponses: Bool { [.answer, .response, .afterResponse].contains(self) }
        }

        var line: ImportLine
        var kind: Kind
        /// Those of its section.
        var acls: HAProxyCondition.ACLs = [:]
        /// So is its section.
        var isTCP = false

        /// `tcp-request content accept`, `http-request allow`
        var accepts: Bool { kind.needsHTTP ? line.words[1] == "allow" : line.words.dropFirst(2).first == "accept" }
    }

    /// `errorfile 503 busy.http`
    struct PageFile: Sendable, Equatable {
        var file: String
        var line: ImportLine
    }

    var kind: String
    var name: String
    var line: ImportLine
    /// haproxy's default mode.
    var isTCP = true
    var isDisabled = false
    var balance = HAProxyBalance()
    var stickCookie: ImportDraft.StickCookie?
    /// Every server has a value for it.
    var isCookieDynamic = false
    var check = HAProxyCheck()
    var timeouts = HAProxyTimeouts()
    /// haproxy's default.
    var retries = 3
    /// Those that are on and mean something here.
    var options: Set<String> = []
    var forwardFor: HAProxyForwardFor?
    /// Files by status, as `errorfile` has them.
    var errorPages: [Int: PageFile] = [:]
    var neverReuses = false
    var defaultServer = HAProxyServerOptions()
    var servers: [Server] = []
    var discovery: HostName?
    /// What is said of all servers that `discovery` finds.
    var template: Server?
    var binds: [HAProxyBind] = []
    var defaultBackend: ImportLine?
    var acls: HAProxyCondition.ACLs = [:]
    var aclLines: [ImportLine] = []
    var choices: [Rule] = []
    var rules: [Rule] = []
    var monitor: ImportLine?
    /// `unique-id-header`
    var idHeader: ImportLine?
    /// `unique-id-format`
    var makesIDs = false
    var maxConnections: Int?
    /// The first line about statistics.
    var statsLine: ImportLine?
    var hasStats: Bool { statsLine != nil }
    var statsUser: String?
    var logs: [HAProxyLog] = []
    var logsLikeGlobal = false

    /// With those that `discovery` finds as one.
    var allServers: [Server] { servers + (template.map { [$0] } ?? []) }
    /// Whether it only shows haproxy's statistics.
    var isStatsOnly: Bool {
        hasStats && servers.isEmpty && discovery == nil && defaultBackend == nil && choices.isEmpty && kind != "backend"
    }

    /// Whether it has servers, or is there to have them.
    var isBackend: Bool { kind == "backend" || kind == "listen" && (!servers.isEmpty || discovery != nil) }
    /// Whether every request that gets there is refused.
    var refuses: Bool {
        servers.isEmpty && discovery == nil
            || rules.contains {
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
    }

    private init(kind: String, name: String, line: ImportLine) {
        (self.kind, self.name, self.line) = (kind, name, line)
    }

    /// What reading a line comes to.
    enum Verdict {
        case told(ImportNote.Outcome)
        /// It is noted when the section, or the file, is read.
        case later
        case unknown

        static func converted(_ text: String) -> Verdict { .told(.converted(text)) }
        static func lost(_ text: String) -> Verdict { .told(.notConverted(text)) }
        static func needless(_ text: String) -> Verdict { .told(.notNeeded(text)) }
    }

    mutating func read(_ line: ImportLine, _ notes: inout ImportNotes) {
        var words = ImportWords(line)
        var fate = readRouting(&words, &notes)
        if case .unknown = fate { fate = readBackend(&words, &notes) }
        if case .unknown = fate { fate = readOption(&words) }
        if case .unknown = fate { fate = timeouts.read(&words) }
        if case .unknown = fate { fate = check.read(&words) }
        switch fate {
        case .told(let outcome): notes.settle(words, outcome)
        case .later: break
        case .unknown:
            words = ImportWords(line)
            let outcome = HAProxyKnown.outcome(&words)
            notes.settle(words, outcome)
        }
    }

    /// Says what can be said now that the section is complete.
    mutating func finish(_ notes: inout ImportNotes) {
        // So its connections become requests.
        let switches = ["tcp-request", "content", "switch-mode", "http"]
        if rules.contains(where: { $0.line.words.starts(with: switches) }) { isTCP = false }
        for index in rules.indices {
            rules[index].isTCP = isTCP
            if rules[index].line.number > line.number { rules[index].acls = acls }
        }
        for index in choices.indices where choices[index].line.number > line.number { choices[index].acls = acls }
        check.finish(&notes)
        if check.usesTLS {
            for index in servers.indices { servers[index].options.tls.isForChecks = true }
            template?.options.tls.isForChecks = true
        }
        timeouts.note(kind: kind, isServing: !isStatsOnly && !isDisabled, &notes)
    }

    // MARK: frontends

    private mutating func readRouting(_ words: inout ImportWords, _ notes: inout ImportNotes) -> Verdict {
        switch words.keyword {
        case "mode":
            isTCP = words.next != "http"
            return words.take("tcp") || words.take("http")
                ? .converted("frontends[].mode") : .lost("modes are \"http\" and \"tcp\"")
        case "bind":
            binds += HAProxyBind.read(words.take() ?? "", &words, &notes)
            return .later
        case "default_backend" where words.rest.count == 1: defaultBackend = words.line
        case "use_backend" where !words.rest.isEmpty: choices.append(Rule(line: words.line, kind: .request))
        case "acl" where words.rest.count > 1:
            acls[words.rest.first ?? "", default: []].append(words.rest.dropFirst())
            aclLines.append(words.line)
        case "http-request", "http-response", "http-after-response", "redirect", "block", "tcp-request", "tcp-response":
            guard let kind = Self.kind(words) else { return .unknown }
            rules.append(Rule(line: words.line, kind: kind))
        case "monitor-uri" where words.rest.count == 1: monitor = words.line
        case "disabled":
            isDisabled = true
            return .lost("this section is left out, since it is disabled")
        case "enabled":
            isDisabled = false
            return .needless("it is")
        case "maxconn":
            guard let number = words.takeNumber(0...1_000_000) else { return .unknown }
            maxConnections = number == 0 ? nil : number
            return .converted("frontends[].maxConnections")
        case "errorfile": return readErrorPage(&words)
        case "unique-id-header" where words.rest.count == 1: idHeader = words.line
        case "unique-id-format":
            makesIDs = true
            return .lost("an id is the client's X-Request-Id, or 32 hexadecimal digits")
        case "log": return readLog(&words)
        case "stats": return readStats(&words)
        default: return .unknown
        }
        return .later
    }

    private static func kind(_ words: ImportWords) -> Rule.Kind? {
        guard let verb = words.next else { return nil }
        switch words.keyword {
        case "http-request", "block": return .request
        case "redirect": return .redirect
        case "tcp-response": return verb == "content" ? .answer : nil
        case "http-after-response": return .afterResponse
        case "tcp-request": return ["connection": .connection, "session": .session, "content": .content][verb]
        default: return .response
        }
    }

    /// `errorfile 503 /etc/haproxy/errors/503.http`
    private mutating func readErrorPage(_ words: inout ImportWords) -> Verdict {
        guard let status = words.takeNumber(100...599), let file = words.take() else {
            return .lost("expected a status and a file")
        }
        if file == "/dev/null" {
            // haproxy's way to say nothing to browsers that connect ahead of time.
            return .lost(
                status == 408
                    ? "a client that sent nothing is told nothing, as with this; one that began a request gets 408"
                    : "clients always get an answer; add a page for \(status) to errorPages")
        }
        if ErrorPage.statuses.contains(status) {
            errorPages[status] = PageFile(file: file, line: words.line)
            return .converted("frontends[].errorPages")
        }
        return RuleAnswer.statuses.contains(status)
            ? .lost("a rule's answer has a text of its own") : .needless("triad itself never answers with \(status)")
    }

    // MARK: options

    /// `option NAME`, `no option NAME`, `default option NAME`.
    private mutating func readOption(_ words: inout ImportWords) -> Verdict {
        let meant = [
            "allbackups": "backends[].backups: \"all\"", "abortonclose": "backends[].abortOnClose",
            "httplog": "log.access, in haproxy's format", "tcplog": "log.access, in haproxy's format",
            "disable-h2-upgrade": "frontends[].http2",
        ]
        if words.keyword == "option", let name = words.next, let key = meant[name] {
            _ = words.take()
            options.insert(name)
            return .converted(key)
        }
        if words.keyword == "option", words.take("forwardfor") {
            let found = HAProxyForwardFor(&words)
            forwardFor = found
            return .converted(found.isPlain ? "frontends[].forwarded" : "frontends[].rules, which write the header")
        }
        guard ["no", "default"].contains(words.keyword), let kind = words.take() else { return .unknown }
        let name = kind == "option" ? words.take() ?? "" : kind
        if name == "log" { (logs, logsLikeGlobal) = ([], false) }
        if name == "forwardfor" { forwardFor = nil }
        return options.remove(name) == nil
            ? .needless("it is off unless something turns it on")
            : .needless("the defaults' \"\(name)\" isn't taken here")
    }

    // MARK: backends

    private mutating func readBackend(_ words: inout ImportWords, _ notes: inout ImportNotes) -> Verdict {
        switch words.keyword {
        case "balance", "hash-balance-factor", "hash-type": return balance.read(&words)
        case "server":
            guard words.rest.count > 1, let name = words.take(), let address = words.take() else { return .unknown }
            var options = defaultServer
            options.read(&words, shown: "server \(name)", &notes)
            servers.append(Server(name: name, address: HAProxyAddress(address), options: options, line: words.line))
            return .later
        case "server-template":
            // `PREFIX NUMBER NAME[:PORT]`; of SRV records the name begins with a service.
            guard words.rest.count > 2, discovery == nil, let place = words.rest.dropFirst(2).first,
                let address = HAProxyAddress(place), address.port != nil || address.host.hasPrefix("_"),
                Configuration.Route.isHost(address.host.lowercased())
            else { return .unknown }
            let name = words.take() ?? ""
            _ = (words.take(), words.take())
            discovery = HostName(name: address.host.lowercased(), port: address.port)
            var options = defaultServer
            options.read(&words, shown: "server-template", &notes)
            if options.isBackup || options.isDisabled {
                let remedy = "servers that a name leads to get requests like all others"
                notes.add(words.line.number, "server-template … backup, disabled", .notConverted(remedy))
            }
            template = Server(name: name, address: address, options: options, line: words.line)
            return .converted("backends[].discover, with as many servers as the name has")
        case "default-server":
            defaultServer.read(&words, shown: "default-server", &notes)
            return .converted("backends[].servers and backends[].check")
        case "cookie": return readCookie(&words, &notes)
        case "retries":
            guard let number = words.takeNumber(0...Int.max) else { return .unknown }
            retries = min(number, 7)
            return .converted("limits.retries: so many other servers are tried, at most 7")
        case "http-reuse":
            neverReuses = words.next == "never"
            return words.take("never")
                ? .converted("backends[].reuse: \"never\"")
                : words.take("safe") || words.take("aggressive") || words.take("always")
                    ? .needless("connections to servers are kept and shared") : .unknown
        default: return .unknown
        }
    }

    // MARK: statistics

    private mutating func readStats(_ words: inout ImportWords) -> Verdict {
        statsLine = statsLine ?? words.line
        switch words.next {
        case "uri":
            _ = words.take()
            let path = words.take() ?? ""
            return path == "/stats" || path == "/"
                ? .converted("the status port has the page at / and /stats")
                : .lost("the status port has the page at / and /stats, and haproxy's columns at /stats;csv")
        case "auth":
            _ = words.take()
            guard let user = words.take()?.split(separator: ":").first.map(String.init) else { return .unknown }
            words.shown = "stats auth \(user):…"
            if let statsUser, statsUser != user { return .lost("there is one user: status.user") }
            statsUser = user
            return .converted(
                "status.user and status.passwordFile; the password isn't copied: write one of 8 or more characters into status.password"
            )
        case "http-request":
            // Whom it lets in isn't known here.
            statsUser = statsUser ?? "admin"
            return .lost("who may read is status.user, with a password; who may act has the token of status.tokenFile")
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

    /// What `frontends[].forwarded` does, too.
    var isPlain: Bool { except == nil && !isForNone && isUsual }
    /// Whether both write the same, whatever lines they are.
    func isLike(_ other: Self) -> Bool {
        (except, header.lowercased(), isForNone) == (other.except, other.header.lowercased(), other.isForNone)
    }

    /// Trusted proxies write this header, too.
    var isUsual: Bool { header.lowercased() == "x-forwarded-for" }

    init(_ words: inout ImportWords) {
        line = words.line
        while let option = words.take() {
            switch option {
            case "if-none": isForNone = true
            case "header" where words.next.flatMap({ token($0[...]) }) != nil: header = words.take() ?? header
            case "except" where words.next.flatMap(HAProxyTest.network) != nil:
                except = words.take().flatMap(HAProxyTest.network)
            default: words.leave(option)
            }
        }
    }
}
