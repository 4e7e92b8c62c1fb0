// HAProxyAction: converts the action of an haproxy rule (`http-request`, `http-response`, `tcp-request`, `redirect`) to
// the members of a Triad rule.

import Proxy
import NodeConfiguration

struct HAProxyAction {
    /// Members of the rule as JSON5 text, such as `answer: 403`.
    var members: [String] = []
    var fields: [ImportDraft.Rule.Field] = []
    /// The action denies access. It fails closed: its requests stay denied even if it can't be converted exactly.
    var denies = false
    /// The action exempts its requests from the later rules of the same list (`allow`, `accept`).
    var spares = false
    /// Describes the part of the action that isn't converted, or why none of it is.
    var loss: String?
    /// How the action works differently, where clients are safe.
    var difference: String?
    var rewrite: HAProxyRewrite?
    /// The response header that the members edit, in lower case.
    var editedHeader: String?
    /// The file that the members name.
    var file: String?
    /// haproxy also applies the action to its own responses.
    var isAfterResponse = false
    /// The realm of `auth`, which may be empty; nil for other actions.
    var realm: String?
    /// The action is this limit on connections, instead of a rule.
    var perSource: HAProxyLimit?
    /// The requests that a limit counts, or that have a header which can't be removed.
    var counted = HAProxyMatch.all
    /// A hint on what the operator can write instead of the 403.
    var advice: String?
    /// Why the action is not needed.
    var needless: String?
    /// The parts of the request that the action modifies. Later haproxy conditions see the modified values.
    var changes: Set<HAProxyScope.Part> = []

    var isNothing: Bool { members.isEmpty && fields.isEmpty && rewrite == nil && !denies && !spares }
    /// The action counts requests by the client's address, which trusted proxies' headers would replace.
    var limitsSource: Bool { members.contains { $0.hasPrefix("rateLimit: ") && !$0.contains(" by: ") } }
    /// The proxy responds itself, so the request reaches no server.
    var answers: Bool { members.contains { $0.hasPrefix("redirect: ") || $0.hasPrefix("answer: ") } }
    /// The rule responds with a status that denies access.
    var protects: Bool {
        RuleAnswer.statuses.contains { RuleEffect(status: $0) == .denies && members.first == "answer: \($0)" }
    }
    var writesCertificate: Bool { fields.contains { $0.value?.contains("{clientCertificate") == true } }

    /// The action denies access or only removes headers, so it must apply to every request that might match.
    var isGuard: Bool { denies || members.isEmpty && !fields.isEmpty && fields.allSatisfy { $0.value == nil } }
    /// The removals of the client's headers that the action replaces.
    var removals: [ImportDraft.Rule.Field] {
        fields.filter { $0.key == "setRequestHeaders" && $0.name.lowercased() != "host" }
            .map { .init(key: "removeRequestHeaders", name: $0.name) }
    }

    static let refused = "answer: 403"
    private static let responses = "rules can't test responses"
    static let requestID = "a request ID is the client's X-Request-Id or 32 hexadecimal digits"
    static let metrics = "the status port serves /metrics, with Triad's own metric names"

    private init() {}

    private init(lost loss: String, _ changes: Set<HAProxyScope.Part> = []) {
        (self.loss, self.changes) = (loss, changes)
    }

    /// A header removal that can't be converted. Its requests are denied instead.
    private init(unremoved why: String) {
        members = [Self.refused]
        denies = true
        loss = why
        advice = "list the headers to remove instead of answer"
    }

    /// A rewrite that can't be converted. Its requests are denied, because servers may rely on never seeing the original.
    init(unrewritten changes: Set<HAProxyScope.Part>, why: String = Self.rewriting) {
        self.init(lost: why, changes)
        (members, denies, advice) = ([Self.refused], true, "remove this rule if servers may get the original request")
    }

    /// A request header whose new value can't be converted. Servers trust it, so the client's value must not reach them.
    private init(unwritten name: String, why: String) {
        let lower = name.lowercased()
        if ["host", "cookie"].contains(lower) || Configuration.RequestRule.ownFields.contains(lower) {
            // Without such a header, a site would fail in ways that are hard to trace.
            self.init(unrewritten: [lower == "host" ? .host : .field(lower)], why: why)
            if lower != "host" { counted = HAProxyMatch(asking { $0.headers = [.init(name: name, texts: [])] }) }
        } else {
            self.init(lost: why, [.field(lower)])
            fields = [.init(key: "removeRequestHeaders", name: name)]
        }
    }

    /// An action that needs no rule, and whose remaining words don't matter.
    private init(skipping words: inout ImportWords, difference: String? = nil, needless: String? = nil) {
        (self.difference, self.needless) = (difference, needless)
        _ = words.readRest()
    }

    /// - Parameter words: the words after the keyword, without the condition. Unrecognized words are left in it.
    init(_ words: inout ImportWords, _ context: HAProxyScope) {
        let verb = words.rest.dropFirst(words.keyword.hasPrefix("tcp-") ? 1 : 0).first ?? ""
        switch words.keyword {
        case let keyword where HAProxyObsolete.denials[keyword] != nil:
            self.init(refusing: &words, status: HAProxyObsolete.denials[keyword] ?? 403)
            loss = context.isResponse ? Self.responses : "rules can't match a pattern against all lines of a request"
            if !context.isResponse { advice = "add pathMatches or headerMatches" }
        case let keyword where HAProxyObsolete.removals.contains(keyword): self.init(unremoved: Self.removing)
        case let keyword where HAProxyObsolete.rewrites.contains(keyword): self.init(unrewritten: [])
        case _ where verb.hasPrefix("set-var") || verb.hasPrefix("unset-var") || verb.hasPrefix("track-sc"):
            self.init(skipping: &words, needless: "this has no effect by itself; see the lines that use its value")
        case _ where verb == "capture" || verb == "set-log-level":
            self.init(skipping: &words, difference: HAProxyKnown.lines)
        case "http-response" where words.next == "deny", "http-after-response" where words.next == "deny":
            self.init(refusing: &words, status: 502)
            loss = Self.responses
        case "http-response" where words.next == "allow", "http-after-response" where words.next == "allow":
            self.init()
            spares = words.read() != nil
        case "http-response" where verb == "replace-header", "http-after-response" where verb == "replace-header":
            self.init(replacing: &words)
        case "http-response" where verb == "replace-value", "http-after-response" where verb == "replace-value":
            self.init(unreplaced: words, why: "rules edit a header's whole line, not each value of a list")
        case "http-response", "http-after-response":
            self.init(change: &words, "Response", context)
            isAfterResponse = words.keyword == "http-after-response"
        case "redirect": self.init(redirection: &words, context)
        case "block": self.init(refusing: &words, status: 403)
        case "tcp-request":
            _ = words.read()
            self.init(connection: &words)
            if denies, !context.isTCP { difference = "clients get 403 instead of a closed connection" }
        case "tcp-response":
            _ = words.read()
            self.init(connection: &words)
            if !spares { loss = "Triad doesn't inspect what servers send" }
        default: self.init(request: &words, context)
        }
    }

    // MARK: http-request

    private init(request words: inout ImportWords, _ context: HAProxyScope) {
        let verb = words.next ?? ""
        switch verb {
        case "allow":
            self.init()
            spares = words.read() != nil
        case "deny": self.init(refusing: &words, status: 403)
        case "tarpit":
            self.init(refusing: &words, status: 500)
            difference = "Triad has no tarpit: it responds immediately"
        case "reject", "silent-drop":
            self.init(refusing: &words, status: 403)
            difference = "Triad responds to the request instead of closing the connection"
        case "auth":
            self.init(refusing: &words, status: 403)
            realm = words.accept("realm") ? words.read() ?? "" : ""
            loss = "only a plain test of one userlist can be converted"
            advice = "replace answer with users: \"staff.htpasswd\", a file created by `htpasswd -B`"
        case "return": self.init(returning: &words)
        case "use-service" where words.rest.last == "prometheus-exporter":
            self.init(skipping: &words, difference: Self.metrics)
            (members, denies) = (["answer: 404"], true)
        case "use-service",
            _ where verb.hasPrefix("lua."):
            // A service or script may authenticate the client, or handle requests that must not reach a server.
            self.init(refusing: &words, status: 403)
            loss = "Triad has no built-in services or Lua scripts"
            _ = words.readRest()
        case "redirect":
            _ = words.read()
            self.init(redirection: &words, context)
        case "replace-path", "set-path", "replace-uri", "replace-pathq", "set-uri", "set-pathq":
            self.init(path: &words, context)
        case "set-nice", "wait-for-handshake":
            self.init(
                skipping: &words, needless: "Triad has no request priorities, and always waits for the TLS handshake")
        case "wait-for-body":
            self.init(lost: "a backend collects the bodies of all its requests or of none; set its bufferBody")
        case "disable-l7-retry":
            self.init(lost: "Triad retries requests that are safe to repeat; retries: { max: 0 } disables this")
        case "set-src" where Self.trustsForwardedFor(words.line.words):
            self.init(
                skipping: &words,
                difference:
                    "only trustedProxies may name the client, which is the last untrusted address in X-Forwarded-For"
            )
            changes = [.source]
        case "set-src", "set-src-port": self.init(lost: "rules can't change the client's address", [.source])
        case "set-method": self.init(unrewritten: [.method])
        case "set-query": self.init(unrewritten: [.query])
        case "normalize-uri":
            self.init(lost: Self.rewriting, [.path, .query])
        case "replace-header", "replace-value":
            let name = words.rest.dropFirst().first ?? ""
            if name.lowercased() == "host", words.rest.count == 4, let value = words.rest.last, !value.contains("\\"),
                [".*", "^.*$", "(.*)"].contains(words.rest.dropFirst(2).first)
            {
                var set = ImportWords(ImportLine(number: 0, words: [words.keyword, "set-header", "Host", value]))
                _ = words.readRest()
                self.init(change: &set, "Request", context)
                return
            }
            self.init(unwritten: name, why: Self.rewriting)
        case _ where verb.hasPrefix("sc-"):
            self.init(lost: HAProxyKnown.limits)
        default: self.init(change: &words, "Request", context)
        }
    }

    /// Whether the line takes every client's address from the last value of X-Forwarded-For.
    static func trustsForwardedFor(_ line: [String]) -> Bool {
        guard line.count == 3, line.starts(with: ["http-request", "set-src"]) else { return false }
        let fetch = HAProxyFetch(line[2])
        return ["hdr", "hdr_ip"].contains(fetch.name) && fetch.argument == "x-forwarded-for"
            && fetch.arguments.dropFirst().allSatisfy { $0 == "-1" } && fetch.converters.isEmpty
    }

    private static let removing =
        "a rule can remove headers only by their name, or by its beginning, its end or a part of it"
    static let rewriting =
        "rules can only set, add and remove headers, and rewrite paths; see rules in cluster/docs/routing.md"

    private init(refusing words: inout ImportWords, status: Int) {
        self.init()
        _ = words.read()
        denies = true
        let status = words.accept("deny_status") || words.accept("status") ? words.readNumber(200...599) ?? 0 : status
        members = ["answer: \(RuleAnswer.statuses.contains(status) ? status : 403)"]
        if !RuleAnswer.statuses.contains(status) { loss = "a rule can't respond with status \(status)" }
        readResponse(&words)
    }

    /// `content-type text/plain string ok hdr Cache-Control no-store`. Other options are left in `words`.
    private mutating func readResponse(_ words: inout ImportWords) {
        let isText = { (value: String) in !value.contains("%") }
        var (type, body): (String?, String?) = (nil, nil)
        while let option = words.next, let value = words.rest.dropFirst().first {
            switch option {
            case "content-type": type = value
            case _ where option == "string" || option == "lf-string" && isText(value):
                body = "body: \(value.json5)"
            case "file": (file, body) = (value, "bodyFile: \(value.json5)")
            case "hdr":
                guard let text = words.rest.dropFirst(2).first, isText(text), !text.contains("{") else { return }
                fields.append(.init(key: "setResponseHeaders", name: value, value: text))
                _ = words.read()
            default: return
            }
            _ = (words.read(), words.read())
        }
        if let body { members += [body] + (type.map { ["contentType: \($0.json5)"] } ?? []) }
    }

    /// `return status 200 content-type text/plain string ok`
    private init(returning words: inout ImportWords) {
        self.init(refusing: &words, status: 200)
        // A 2xx response is a public page, not a denial.
        denies = !members.contains { $0.hasPrefix("answer: 2") }
        if !words.rest.isEmpty { loss = "a rule's response has fixed headers, and a fixed body or file" }
    }

    // MARK: headers

    /// `set-header NAME FORMAT`, `add-header`, `del-header NAME`.
    private init(change words: inout ImportWords, _ message: String, _ context: HAProxyScope) {
        let verb = words.next ?? ""
        guard ["set-header", "add-header", "del-header"].contains(verb), let name = words.rest.dropFirst().first else {
            self.init(lost: Self.rewriting)
            return
        }
        if verb == "del-header", words.rest.dropFirst(2).first == "-m" {
            self.init(removingMatches: &words, message)
            return
        }
        self.init()
        let lower = name.lowercased()
        if message == "Request" { changes = [lower == "host" ? .host : .field(lower)] }
        guard token(name[...]) != nil, !Configuration.RequestRule.ownFields.contains(lower),
            message == "Response" || lower != "host" || verb == "set-header"
        else {
            let why = "Triad manages the header \(lower) itself"
            // Triad passes these on to no server.
            let isHopByHop = ["connection", "keep-alive", "proxy-connection"].contains(lower)
            if verb == "del-header", message == "Request", !isHopByHop, token(name[...]) != nil {
                self = HAProxyAction(unremoved: why)
                (counted, advice) = (HAProxyMatch(asking { $0.headers = [.init(name: name, texts: [])] }), nil)
                return
            }
            guard isHopByHop || lower == "upgrade" else {
                loss = why
                return
            }
            difference = "\(why): connections stay open, and WebSockets pass"
            _ = words.readRest()
            return
        }
        _ = (words.read(), words.read())
        if verb == "del-header" {
            fields = [.init(key: "remove\(message)Headers", name: name)]
            return
        }
        // Other uses of a UUID, such as a nonce, must not be the client's choice.
        if lower.hasSuffix("-id"), ["%[uuid]", "%[uuid()]", "%[uuid(4)]"].contains(words.next), words.read() != nil {
            fields = [.init(key: "\(verb.prefix(3))\(message)Headers", name: name, value: "{requestId}")]
            difference = Self.requestID
            return
        }
        var format = HAProxyFormat(context)
        guard let value = words.next.flatMap({ format.text($0, inResponse: message == "Response") }) else {
            loss = "the value can't be converted; see the placeholders of setRequestHeaders and setResponseHeaders"
            if message == "Request", verb == "set-header" { self = HAProxyAction(unwritten: name, why: loss ?? "") }
            _ = words.readRest()
            return
        }
        _ = words.read()
        difference = format.remark
        var kind = verb.prefix(3)
        // Triad writes these headers itself, and applications don't recognize "https, https".
        if kind == "add", message == "Request", ["x-forwarded-proto", "x-forwarded-host"].contains(lower) {
            (kind, difference) = ("set", "the header replaces any earlier one, so that servers get it once")
        }
        fields = [ImportDraft.Rule.Field(key: "\(kind)\(message)Headers", name: name, value: value)]
    }

    /// An edit of a response header that can't be converted.
    private init(unreplaced words: ImportWords, why: String) {
        let isRedirect = ["location", "refresh"].contains(words.rest.dropFirst().first?.lowercased() ?? "")
        let repair = "Triad repairs redirects to a server's own address by itself; otherwise "
        self.init(lost: "\(why); \(isRedirect ? repair : "")see replaceResponseHeaders")
    }

    /// `replace-header NAME PATTERN FORMAT` for a response. haproxy replaces the whole value, wherever the pattern matches.
    private init(replacing words: inout ImportWords) {
        self.init(unreplaced: words, why: "the pattern or the value can't be converted")
        let arguments = Array(words.rest.dropFirst())
        guard arguments.count == 3, token(arguments[0][...]) != nil,
            !Configuration.RequestRule.ownFields.contains(arguments[0].lowercased()),
            let text = HAProxyRewrite.template(arguments[2]), !text.contains("%"), !text.contains("$1"),
            text.utf8.allSatisfy({ (32...126).contains($0) })
        else { return }
        let isWhole = arguments[1].hasPrefix("^") && arguments[1].hasSuffix(".*)$") && !arguments[1].contains("|")
        let whole = isWhole ? arguments[1] : "^.*?(?:\(arguments[1])).*$"
        guard let pattern = try? RegularExpression(whole),
            FieldReplacement(arguments[0], pattern: pattern, text: RuleText(groupsIn: text)).unknownCapture == nil
        else { return }
        let header = ImportObject(quoting: [(arguments[0], ImportObject(quoting: [(whole, text)]))])
        members = ["replaceResponseHeaders: \(header.json5)"]
        editedHeader = arguments[0].lowercased()
        loss = nil
        if words.keyword == "http-after-response" { difference = "only the responses of servers are edited" }
        _ = words.readRest()
    }

    /// `del-header NAME -m METHOD` removes every header whose name matches.
    private init(removingMatches words: inout ImportWords, _ message: String) {
        self.init()
        let arguments = words.readRest()
        let texts = HAProxyTexts(method: arguments.last ?? "", [arguments[1]], ignoresCase: true)
        let removals = (texts.patterns ?? []).map { FieldChange(.remove, $0.wildcards) }
        guard arguments.count == 4, !removals.isEmpty, removals.allSatisfy({ token($0.name[...]) != nil }),
            texts.patterns?.contains(where: { $0.text.contains("*") }) == false
        else {
            self = HAProxyAction(unremoved: Self.removing)
            return
        }
        for removal in removals {
            guard let own = Configuration.RequestRule.ownField(in: removal, inResponse: message == "Response") else {
                continue
            }
            self = HAProxyAction(unremoved: "the pattern also matches \(own), which Triad manages itself")
            return
        }
        fields = removals.map { .init(key: "remove\(message)Headers", name: $0.name) }
        if message == "Request" { changes = Set(removals.map { .field($0.name.lowercased()) }) }
    }

    // MARK: redirections and paths

    /// `location URL`, `prefix URL` or `scheme https`, with `code` and `drop-query`.
    private init(redirection words: inout ImportWords, _ context: HAProxyScope) {
        self.init()
        advice = "replace answer with redirect: \"…\""
        var (kind, place, status, dropsQuery) = ("", "", 302, false)
        while let option = words.read() {
            switch option {
            case "location", "prefix", "scheme": (kind, place) = (option, words.read() ?? "")
            // A target that can be converted is never empty.
            case "ignore-empty": break
            case "code": status = words.readNumber(300...399) ?? 0
            case "drop-query": dropsQuery = true
            default: words.leave(option)
            }
        }
        // A location that ends with the request's target is a prefix.
        let targets = ["%[capture.req.uri]", "%[url]", "%[pathq]", "%HU"]
        if kind == "location", place.contains("://"), !place.contains("?"),
            let end = targets.first(where: { place.hasSuffix($0) })
        {
            (kind, place) = ("prefix", String(place.dropLast(end.count)))
        }
        var format = HAProxyFormat(context)
        guard Redirection.statuses.contains(status), words.left.isEmpty,
            let target = format.text(place).flatMap({ Self.target(kind, $0, dropsQuery: dropsQuery) }),
            !context.hasChanged(.path) || kind == "location", kind != "scheme" || !context.hasChanged(.host)
        else {
            members = [Self.refused]
            loss =
                "this redirect can't be expressed as a rule, so its requests get 403 until you resolve the DECIDE comment"
            return
        }
        if format.remark != nil || kind == "scheme" && ![80, 443].contains(context.port) {
            difference = "the redirect drops the port of the Host header; add it after {host} if clients need it"
        }
        members = ["redirect: \(target.json5)", "status: \(status)"]
    }

    private static func target(_ kind: String, _ place: String, dropsQuery: Bool) -> String? {
        var target = place
        switch kind {
        case "location": if !target.contains("?") { target += "?" }
        case "prefix":
            if target == "/" { target = "" }
            // A redirect to a bare host keeps the path and query by default.
            let isHost = target.firstRange(of: "://").map { !target[$0.upperBound...].contains("/") } ?? false
            if dropsQuery || !isHost { target += "{path}\(dropsQuery ? "?" : "")" }
        case "scheme": target += "://{host}\(dropsQuery ? "{path}?" : "")"
        default: return nil
        }
        let isPlace = target.hasPrefix("/") && !["//", "/{path}", "/\\"].contains { target.hasPrefix($0) }
        let scheme = target.firstRange(of: "://")
        let isAddress =
            scheme.map { !target[..<$0.lowerBound].isEmpty && !target[..<$0.lowerBound].contains("{") } ?? false
        return (isPlace || isAddress) && target.utf8.allSatisfy { (33...126).contains($0) } ? target : nil
    }

    private init(path words: inout ImportWords, _ context: HAProxyScope) {
        self.init(unrewritten: words.next?.hasSuffix("-path") == true ? [.path] : [.path, .query])
        guard let found = HAProxyRewrite(words.next ?? "", Array(words.rest.dropFirst())) else { return }
        if found.changesNothing {
            self = HAProxyAction(skipping: &words, needless: "the path stays the same")
        } else if context.hasChanged(.path) {
            loss = "an earlier line may have rewritten the path, but only one rule can; merge them"
        } else {
            self = HAProxyAction()
            (changes, rewrite) = ([.path], found)
        }
        _ = words.readRest()
    }

    // MARK: tcp-request

    private init(connection words: inout ImportWords) {
        switch words.next ?? "" {
        case "accept":
            self.init()
            spares = words.read() != nil
        case "reject", "silent-drop", "close":
            self.init(refusing: &words, status: 403)
        // `HAProxyProxy.finish` switches the whole section to HTTP mode.
        case "switch-mode" where words.accept("switch-mode", "http"):
            self.init()
            spares = true
        case "set-src": self.init(lost: "rules can't change the client's address", [.source])
        case let verb where verb.hasPrefix("sc-"):
            self.init(lost: HAProxyKnown.limits)
        default:
            self.init(lost: "Triad has no such connection action; see frontends[] in cluster/docs/reference/keys.md")
        }
    }
}
