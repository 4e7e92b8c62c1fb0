// HAProxyFrontends: converts haproxy's `frontend` and `listen` sections to frontends, one per `bind`, and resolves
// conflicts between sections that bind the same port.

import Proxy
import NodeConfiguration

/// Tracks which frontend owns each port.
struct HAProxyPorts {
    /// By port, the first section that binds the wildcard address.
    var open: [UInt16: String] = [:]
    /// Frontend names by port and address; the empty address is the wildcard.
    private var taken: [UInt16: [String: String]] = [:]
    var names = ImportNames()

    /// The frontend that already listens on this port and address.
    func owner(_ port: UInt16, _ address: String?) -> String? {
        taken[port]?[""] ?? taken[port]?[address ?? ""]
    }

    mutating func claim(_ port: UInt16, _ address: String?, _ frontend: String) {
        taken[port, default: [:]][address ?? ""] = frontend
    }
}

extension HAProxyReader {
    /// Private networks, where a peer is more likely an upstream proxy than a client.
    private static let privateNetworks = [
        "127.0.0.0/8", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "::1/128", "fc00::/7",
    ]

    mutating func frontends(_ serving: [HAProxyProxy]) {
        let proxies = serving.filter { $0.kind != "backend" }
        let backends = Dictionary(serving.filter(\.isBackend).map { ($0.name, $0) }) { first, _ in first }
        // A wildcard bind owns its whole port, regardless of the order of the sections.
        for proxy in proxies {
            for bind in proxy.binds where bind.address == nil && ports.open[bind.port] == nil {
                ports.open[bind.port] = proxy.name
            }
        }
        let counts = backends.mapValues(\.allServers.count)
        let named = Set(proxies.flatMap(\.backendsNamed))
        var (uses, sections): ([HAProxyBackendUse], [HAProxyProxy]) = ([], [])
        for proxy in proxies {
            let everywhere = Dictionary(grouping: proxy.binds.filter { $0.address == nil }, by: \.port)
            let ofIPv6 = Set(proxy.binds.filter { !$0.isIPv4Only }.map(\.port))
            let earlier = draft.frontends.count
            for var bind in proxy.binds {
                guard isFree(bind, proxy, everywhere[bind.port] ?? []) else { continue }
                // `*:80` and `:80` are IPv4 only; `:::80` is dual-stack.
                if bind.address == nil, !ofIPv6.contains(bind.port) { bind.address = HAProxyBind.everyIPv4 }
                uses += add(bind, proxy, backends, serverCounts: counts, isNamed: named.contains(proxy.name))
            }
            sections += repeatElement(proxy, count: draft.frontends.count - earlier)
            noteSeparateLimits(proxy, Array(draft.frontends[earlier...]))
            if proxy.kind == "frontend" { missing(proxy) }
        }
        uses += unreachedBackends(beside: uses, sections: backends, serverCounts: counts)
        completeBackends(uses, sections: backends)
        for (proxy, frontend) in zip(sections, draft.frontends) where frontend.isHTTP {
            noteProxies(proxy, [proxy] + proxy.backendsNamed.compactMap { backends[$0] }, frontend)
        }
    }

    /// In haproxy, all binds of a section share its limits.
    private mutating func noteSeparateLimits(_ proxy: HAProxyProxy, _ frontends: [ImportDraft.Frontend]) {
        let limits: [(directive: String, key: String, isIn: (ImportDraft.Frontend) -> Bool)] = [
            ("maxconn", "maxConnections", { _ in proxy.maxConnections != nil }),
            ("track-sc", "perSource", { !$0.perSource.isEmpty }),
            ("track-sc", "rateLimit", { $0.rules.flatMap(\.members).contains { $0.hasPrefix("rateLimit: ") } }),
        ]
        for limit in limits where frontends.count(where: limit.isIn) > 1 {
            let how = "each address and port becomes a frontend with its own \(limit.key)"
            notes.add(proxy.line, part: "… \(limit.directive)", .differs(how))
        }
    }

    /// - Parameter isNamed: other frontends send requests to this section.
    /// - Returns: the backends that the new frontend uses.
    private mutating func add(
        _ bind: HAProxyBind, _ proxy: HAProxyProxy, _ backends: [String: HAProxyProxy], serverCounts: [String: Int],
        isNamed: Bool
    ) -> [HAProxyBackendUse] {
        let security = security(bind, of: proxy)
        if let tls = security.tls, tls.certificates.isEmpty {
            notes.add(bind.line, .notConverted(HAProxyKnown.tls))
            return []
        }
        var context = HAProxyScope(port: bind.port, isTLS: bind.tls != nil, isTCP: proxy.isTCP, open: open)
        let address = bind.address == HAProxyBind.everyIPv4 ? nil : bind.address
        context.address = address.flatMap { SocketAddress(address: $0, port: 0) }
        (context.serverCounts, context.tables) = (serverCounts, tables)
        (context.acceptsProxy, context.makesIDs) = (bind.acceptsProxy, proxy.makesIDs)
        if let tls = security.tls, tls.clientCA != nil {
            context.hasCertificate = tls.isClientCertificateOptional ? nil : true
        }
        var rules = HAProxyRules(context, file: notes.file)
        for host in security.guarded {
            var rule = ImportDraft.Rule(members: [HAProxyAction.refused])
            rule.match.conditions.hosts = [host]
            rule.question = "line \(bind.line.number) requires a client certificate for this host only"
            rules.add(rule)
        }
        let fallback = convert(bind, proxy, isNamed: isNamed, &rules)
        if let denialReason = security.denialReason ?? Self.denialReason(bind, proxy) {
            rules.close(bind.line, denialReason)
        }
        notes.add(rules.notes)
        var frontend = ImportDraft.Frontend(
            name: ports.names.add(proxy.name), address: bind.address, port: Int(bind.port), isHTTP: !proxy.isTCP,
            backend: rules.rest ?? fallback)
        (frontend.rules, frontend.commented) = (rules.rules, proxy.commented)
        frontend.questions = rules.questions
        frontend.maxConnections = [proxy.maxConnections, bind.maxConnections].compactMap { $0 }.min()
        frontend.perSource = rules.perSource
        frontend.tls = security.tls
        frontend.http2 = proxy.isTCP ? nil : http2(bind, proxy, security.protocols)
        if bind.acceptsProxy { frontend.acceptProxy = ["0.0.0.0/0", "::/0"] }
        var uses = rules.uses.map { completed($0, of: proxy, backends[$0.backend.section], isNamed: isNamed) }
        let reached = [proxy] + proxy.backendsNamed.compactMap { backends[$0] }
        if proxy.isTCP {
            connections(&frontend)
        } else {
            clients(proxy, reached, source: rules.sourceLine, &frontend, &uses)
        }
        frontend.arrange(&notes, section: proxy.line)
        if uses.contains(where: { $0.backend.name == nobody }) { addNobody() }
        notes.add(bind.line, .converted("frontends[]: \(frontend.name)"))
        if let line = proxy.defaultBackend {
            let reached: ImportNote.Outcome =
                fallback == nobody
                ? .notConverted("the result has no backend with this name, so clients receive 503")
                : .converted("frontends[].backend")
            notes.add(line, frontend.backend == fallback ? reached : rules.unreached ?? reached)
        }
        for line in proxy.aclLines where rules.acls.contains(line.words[1]) {
            notes.add(line, .converted("rules or routes, wherever the acl is used"))
        }
        draft.frontends.append(frontend)
        ports.claim(bind.port, address, frontend.name)
        return uses
    }

    /// Converts the section's rules, and those of its backends.
    /// - Returns: the backend for requests that match no `use_backend`.
    private mutating func convert(
        _ bind: HAProxyBind, _ proxy: HAProxyProxy, isNamed: Bool, _ rules: inout HAProxyRules
    ) -> String {
        let name = proxy.defaultBackend?.words.last ?? (proxy.isBackend ? proxy.name : "")
        // Only `use_backend` needs them all, which takes quadratic time with thousands of `listen` sections.
        var backends = proxy.choices.isEmpty ? [:] : backendNames.mapValues { $0.at(bind.port) }
        backends[name] = backendNames[name]?.at(bind.port)
        rules.convert(keepOutIPv4(bind, proxy) + proxy.rules.filter(\.kind.isOfConnections))
        if let line = proxy.monitor { monitor(line, isTCP: proxy.isTCP, &rules) }
        // The rules of a `listen` section run once: in its backend if other frontends need them there, and else here.
        if !(isNamed && proxy.isBackend && !proxy.isTCP && proxy.backendsNamed.isEmpty) {
            rules.convert(proxy.rules.filter { !$0.kind.isOfConnections })
            if proxy.isBackend { backends[proxy.name]?.rules = [] }
        }
        let fallback = backends[name] ?? HAProxyBackendName(name: nobody)
        rules.choose(proxy.choices, among: backends, fallback: fallback)
        if rules.rest == nil { rules.enter(fallback, within: .all) }
        return fallback.name
    }

    /// Adds what a backend's lines other than rules do for the next frontend.
    private mutating func completed(
        _ use: HAProxyBackendUse, of proxy: HAProxyProxy, _ backend: HAProxyProxy?, isNamed: Bool
    ) -> HAProxyBackendUse {
        var use = use
        use.frontend = draft.frontends.count
        guard !proxy.isTCP, let backend, backend.name != proxy.name || isNamed else { return use }
        use.behaviour.compression = backend.compression.text(behind: proxy.compression)
        if backend.name != proxy.name { noteLateChanges(of: backend, behind: proxy) }
        return use
    }

    /// haproxy applies a backend's `http-after-response` after the frontend's `http-response`.
    private mutating func noteLateChanges(of backend: HAProxyProxy, behind frontend: HAProxyProxy) {
        let header = { (rule: HAProxyProxy.Rule) in rule.words.rest.dropFirst().first?.lowercased() }
        let early = frontend.rules.filter { $0.kind == .response || $0.kind == .oldResponse }.map(header)
        for rule in backend.rules where rule.kind == .afterResponse && early.contains(header(rule)) {
            notes.add(rule.line, .differs("frontend \(frontend.name) changes this header too, and its rules run last"))
        }
    }

    /// The rule for `v6only`, because a frontend without an address listens on both families.
    private mutating func keepOutIPv4(_ bind: HAProxyBind, _ proxy: HAProxyProxy) -> [HAProxyProxy.Rule] {
        let all = proxy.binds.filter { $0.port == bind.port }
        guard bind.isIPv6Only, all.allSatisfy({ $0.address != nil || $0.isIPv6Only }) else { return [] }
        if bind.acceptsProxy || all.contains(where: \.isIPv4Only) {
            let remedy = "a frontend without an address also accepts IPv4 clients"
            notes.add(bind.line.number, "bind … v6only", .notConverted(remedy))
            return []
        }
        let how = "the frontend also listens on IPv4, but a rule denies those clients"
        notes.add(bind.line.number, "bind … v6only", .differs(how))
        let modern = ["tcp-request", "connection", "reject", "if", "{", "src", "0.0.0.0/0", "}"]
        return [HAProxyProxy.Rule(line: bind.line, kind: .connection, isTCP: proxy.isTCP, modern: modern)]
    }

    /// Returns a reason to deny all clients if this wildcard bind would admit clients that haproxy denies at a specific
    /// address.
    private static func denialReason(_ bind: HAProxyBind, _ proxy: HAProxyProxy) -> String? {
        let isEverywhere = bind.address == nil || bind.address == HAProxyBind.everyIPv4
        let isAsked = proxy.binds.contains { other in
            other.port == bind.port && other.tls?.verifies == "required" && other.tls?.demand != bind.tls?.demand
        }
        return isEverywhere && isAsked ? "another address on this port requires client certificates" : nil
    }

    /// The frontend's `http2` value. haproxy detects cleartext HTTP/2 from the connection's first bytes.
    private func http2(_ bind: HAProxyBind, _ proxy: HAProxyProxy, _ protocols: [String]) -> Bool? {
        if bind.tls == nil {
            let isAsked = bind.isHTTP2 ?? !proxy.options.contains("disable-h2-upgrade")
            return isAsked ? true : nil
        }
        return protocols.isEmpty || protocols.contains("h2") ? nil : false
    }

    private mutating func monitor(_ line: ImportLine, isTCP: Bool, _ rules: inout HAProxyRules) {
        if isTCP { return notes.add(line, .notNeeded("haproxy ignores this in mode tcp")) }
        let path = line.words.last ?? ""
        guard Configuration.Route.isPath(path), RequestPath.normalized(path) == path else {
            return notes.add(line, .notConverted("use /health or /ready on the status port"))
        }
        var rule = ImportDraft.Rule(members: ["answer: 200"])
        rule.match.conditions.exactPaths = [path]
        rules.add(rule)
        notes.add(line, .converted("frontends[].rules: answer: 200"))
    }

    /// The exceptions of a TCP rule can only be networks. A rule with others rejects all that it might match.
    private mutating func connections(_ frontend: inout ImportDraft.Frontend) {
        for (index, rule) in frontend.rules.enumerated() {
            let (sources, others) = (rule.match.unless.filter(\.isSource), rule.match.unless.filter { !$0.isSource })
            (frontend.rules[index].match.unless, frontend.rules[index].fields) = ([], [])
            frontend.rules[index].match.conditions.notFrom = sources.flatMap(\.from)
            frontend.rules[index].match.conditions.notFromFiles = sources.flatMap(\.fromFiles)
            if rule.backend == nil || !others.isEmpty {
                (frontend.rules[index].members, frontend.rules[index].backend) = ([HAProxyAction.refused], nil)
            }
            guard !others.isEmpty, let line = rule.source else { continue }
            frontend.rules[index].question = "line \(line.number) can't be converted exactly: \(line.text)"
            let why =
                "a TCP rule can't exclude names or protocols; select their backends first. All connections that might "
                + "match are rejected until you resolve the DECIDE comment"
            notes.add(line, .notConverted(why))
        }
    }

    private mutating func addNobody() {
        if draft.backends.last?.isNobody == true { return }
        var backend = ImportDraft.Backend(name: nobody)
        backend.isNobody = true
        draft.backends.append(backend)
    }

    /// Converts a frontend's timeouts, error pages and forwarding headers. haproxy also sets error pages and forwarding
    /// headers in backends, but Triad has them only on the frontend, so the backends' settings are merged in.
    /// - Parameters:
    ///   - all: the section and the backends that it routes to.
    ///   - source: a line that depends on the client's address.
    private mutating func clients(
        _ proxy: HAProxyProxy, _ all: [HAProxyProxy], source: ImportLine?, _ frontend: inout ImportDraft.Frontend,
        _ uses: inout [HAProxyBackendUse]
    ) {
        frontend.timeouts = proxy.timeouts.ofFrontend
        frontend.compression = proxy.compression.text
        // For server failures haproxy serves the backend's page. That converts only if the frontend has a single
        // backend.
        let isOnly = !proxy.isBackend && Set(all.dropFirst().map(\.name)).count == 1
        let failures = isOnly ? all.last?.errorPages.filter { $0.key >= 500 } ?? [:] : [:]
        let pages = all.reduce(into: failures) { pages, one in pages.merge(one.errorPages) { first, _ in first } }
        frontend.errorPages = pages.mapValues(\.file)
        // For a server that refuses connections, haproxy responds with 503 and Triad with 502.
        frontend.errorPages[502] = frontend.errorPages[502] ?? frontend.errorPages[503]
        for (status, page) in pages { inspect(page, for: status) }
        for (status, page) in all.dropFirst().flatMap(\.errorPages)
        where status >= 500 && pages[status]?.file != page.file {
            let shown = "errorPages are set per frontend, so this backend's clients get \(pages[status]?.file ?? "")"
            notes.add(page.line, .differs(shown))
        }
        forwardingHeaders(proxy, all, source: source, &frontend, &uses)
        if let line = proxy.idHeader { writeID(line, proxy.makesIDs, &frontend) }
    }

    static func trustingNobody(_ what: String) -> String {
        "only the connection's \(what) may count here, so trustedProxies is []: X-Forwarded-* headers from clients "
            + "and upstream proxies are removed"
    }

    /// Notes a guess of `trustedProxies`, and where it doesn't replace `set-src`.
    private mutating func noteProxies(_ proxy: HAProxyProxy, _ all: [HAProxyProxy], _ frontend: ImportDraft.Frontend) {
        let told =
            "trustedProxies: X-Forwarded-* headers are accepted only from private networks (haproxy accepts them from anyone); "
            + "list your upstream proxies there, or set clientScheme: \"https\" if one terminates TLS without adding a header"
        if frontend.asksForProxies {
            notes.add(proxy.line, part: "… X-Forwarded-*", .differs(told))
        }
        for rule in all.flatMap(\.rules) where HAProxyAction.trustsForwardedFor(rule.line.words) {
            if !frontend.asksForProxies || frontend.sendsForwarded {
                let why = "other lines decide this frontend's trustedProxies and forwarded; review both"
                notes.add(rule.line, .notConverted(why))
            } else if all.flatMap(\.allServers).contains(where: { $0.options.proxyHeader != nil }) {
                let why = "sendProxy names the upstream proxy, not its client; have servers read X-Forwarded-For"
                notes.add(rule.line, .notConverted(why))
            } else if frontend.namesClients {
                let how = "X-Forwarded-For ends with the upstream proxy's address; servers must skip it"
                notes.add(rule.line, .differs(how))
            }
        }
    }

    private mutating func forwardingHeaders(
        _ proxy: HAProxyProxy, _ all: [HAProxyProxy], source: ImportLine?, _ frontend: inout ImportDraft.Frontend,
        _ uses: inout [HAProxyBackendUse]
    ) {
        let naming = all.compactMap(\.forwardFor)
        if naming.count < all.count, proxy.forwardFor == nil, naming.count < all.dropFirst().count, !naming.isEmpty {
            notes.add(
                proxy.line, part: "… option forwardfor",
                .differs(
                    "frontends[].forwarded applies to all backends of the frontend, including those without this option"
                ))
        }
        for other in naming.dropFirst() where !other.isLike(naming[0]) {
            let remedy =
                "all backends of a frontend receive the same forwarding header; line \(naming[0].line.number) is used"
            let isSameHeader = other.header.lowercased() == naming[0].header.lowercased()
            notes.add(other.line, isSameHeader ? .differs(remedy) : .notConverted(remedy))
        }
        frontend.namesClients = naming.first?.isPlain ?? false
        frontend.sendsForwarded = all.contains { $0.options.contains("forwarded") }
        let isForwarded = frontend.sendsForwarded
        var removal = keepOwnHeaders(naming.first, isForwarded: isForwarded, in: &frontend.rules)
        if let naming = naming.first, !naming.isPlain, !frontend.rules.contains(Self.rule(naming)) {
            frontend.rules.insert(Self.rule(naming), at: 0)
        }
        for index in uses.indices {
            removal =
                keepOwnHeaders(naming.first, isForwarded: isForwarded, in: &uses[index].behaviour.rules) ?? removal
        }
        if let source = source ?? removal ?? naming.first(where: { !$0.isUsual })?.line {
            return notes.add(source, .differs(Self.trustingNobody("source address")))
        }
        if let known = naming.first?.except {
            frontend.trustedProxies = [known.description]
            return
        }
        frontend.trustedProxies = Self.privateNetworks
        frontend.asksForProxies = true
    }

    /// haproxy writes its forwarding headers after the rules, so they only remove what the client sent. Triad's rules
    /// would remove its own headers too, so these are kept or written again.
    /// - Returns: the line of such a removal. The frontend must then trust no proxies.
    private mutating func keepOwnHeaders(
        _ naming: HAProxyForwardFor?, isForwarded: Bool, in rules: inout [ImportDraft.Rule]
    ) -> ImportLine? {
        var found: ImportLine?
        for (index, rule) in rules.enumerated() where isForwarded {
            for field in rule.fields where field.removes(fromRequests: "forwarded") {
                found = found ?? rule.source
                if !field.name.contains("*") {
                    rules[index].fields.removeAll { $0 == field }
                } else if let line = rule.source {
                    notes.add(line, .notConverted("the pattern also removes Triad's own Forwarded header"))
                }
            }
        }
        rules.removeAll { $0.fields.isEmpty && $0.members.isEmpty && $0.backend == nil }
        guard let naming,
            let last = rules.lastIndex(where: { $0.fields.contains { $0.removes(fromRequests: naming.header) } })
        else { return found }
        rules.insert(Self.rule(naming), at: last + 1)
        return found ?? rules[last].source
    }

    /// `unique-id-header X-Request-Id`
    private mutating func writeID(_ line: ImportLine, _ isMade: Bool, _ frontend: inout ImportDraft.Frontend) {
        let name = line.words.last ?? ""
        guard isMade, token(name[...]) != nil else {
            let why = "haproxy doesn't add the header without unique-id-format"
            return notes.add(line, isMade ? .notConverted("invalid header name") : .notNeeded(why))
        }
        let field = ImportDraft.Rule.Field(key: "setRequestHeaders", name: name, value: "{requestId}")
        frontend.rules.append(ImportDraft.Rule(fields: [field], source: line))
        notes.add(line, .converted("frontends[].rules: the header is set to {requestId}"))
    }

    /// An `errorfile` is a complete response, but Triad keeps only its content type and body. Notes what is dropped.
    private mutating func inspect(_ page: HAProxyProxy.PageFile, for status: Int) {
        let head = open(page.file)?.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
            .prefix { !$0.isEmpty }
        guard let first = head?.first, first.hasPrefix("HTTP/") else { return }
        let usual: Set = ["content-type", "content-length", "connection", "cache-control"]
        let names = head?.dropFirst().compactMap { $0.split(separator: ":").first?.lowercased() } ?? []
        let said = first.split(separator: " ").dropFirst().first ?? ""
        let lost = (said == "\(status)" ? [] : ["its status \(said)"]) + names.filter { !usual.contains($0) }
        if lost.isEmpty { return }
        let why =
            "an error page keeps only its content type and body; dropped: \(lost.joined(separator: ", "))"
        notes.add(page.line, .notConverted(why))
    }

    /// A rule for the `forwardfor` options that `forwarded` lacks: `header`, `except` and `if-none`.
    private static func rule(_ naming: HAProxyForwardFor) -> ImportDraft.Rule {
        // `{client}` already honours a trusted proxy's X-Forwarded-For, so that header is replaced and not appended to.
        var rule = ImportDraft.Rule()
        rule.fields = [
            .init(
                key: naming.isUsual ? "setRequestHeaders" : "addRequestHeaders", name: naming.header, value: "{client}")
        ]
        if let except = naming.except { rule.match.conditions.notFrom = [except] }
        if naming.isForNone, !naming.isUsual {
            rule.match.unless = asking { $0.headers = [.init(name: naming.header, texts: [])] }
        }
        return rule
    }

    /// Whether `bind` gets its port. Adds a note if it doesn't.
    /// - Parameter others: the section's wildcard binds on that port.
    private mutating func isFree(_ bind: HAProxyBind, _ proxy: HAProxyProxy, _ others: [HAProxyBind]) -> Bool {
        let isOwn = ports.open[bind.port] == proxy.name && !others.isEmpty
        let there = ports.owner(bind.port, bind.address)
        if bind.address == nil || isOwn {
            if bind.address == nil, isOwn, there == nil { return true }
            if isOwn, others.allSatisfy({ $0.acceptsProxy == bind.acceptsProxy && $0.tls == bind.tls }) {
                notes.add(bind.line, .notNeeded("this section already listens on all addresses of this port"))
                return false
            }
        } else if ports.open[bind.port] == nil, there == nil {
            return true
        }
        let owner = there ?? ports.open[bind.port] ?? ""
        let remedy =
            "frontend \(owner) already uses port \(bind.port) and will receive these clients; choose another port"
        notes.add(bind.line, .notConverted(remedy))
        return false
    }
}
