// HAProxyReader: converts a whole haproxy configuration to a draft. It reads the sections in order, then converts what
// depends on all of them: names (HAProxyBackends.swift), ports and rules (HAProxyFrontends.swift). Any line that still
// has no note at the end is reported as NOT CONVERTED.

import Proxy
import NodeConfiguration

struct HAProxyReader {
    /// Resolves a host name to an IP address; nil if that fails.
    typealias Resolver = (String) -> String?

    var draft = ImportDraft()
    var notes: ImportNotes
    let resolve: Resolver?
    let open: HAProxyFile
    private var latestDefaults: HAProxyProxy?
    private var namedDefaults: [String: HAProxyProxy] = [:]
    private var proxies: [HAProxyProxy] = []
    /// `crt-base` and `ca-base`.
    var certificateFolder: String?
    var caFolder: String?
    /// `ssl-default-bind-…`
    var bindPolicy = HAProxyTLSPolicy()
    /// The lines of each `http-errors` section.
    private var pageSections: [String: [ImportLine]] = [:]
    /// Stick tables by section name.
    var tables: [String: HAProxyStickTable] = [:]
    private var serverDefaults = HAProxyServerOptions()
    private(set) var resolverSections: [HAProxySection] = []
    /// The `ssl-…` lines of `global`, which matter only if some section uses TLS.
    private var tlsLines: [(words: ImportWords, outcome: ImportNote.Outcome)] = []
    /// The `log` lines of `global`.
    var logs: [HAProxyLog] = []
    /// Each backend's new name and its rules, by haproxy name.
    var backendNames: [String: HAProxyBackendName] = [:]
    /// The backend names in the result.
    var takenNames = ImportNames()
    /// The name of the backend without servers, for requests that haproxy itself rejects with 503.
    var nobody = ""
    var ports = HAProxyPorts()

    /// Reads all of `text`.
    /// - Parameter open: reads the files that the configuration refers to.
    init(
        _ text: String, file: String, environment: @escaping HAProxyLines.Environment = { _ in nil },
        resolve: Resolver? = nil, open: @escaping HAProxyFile = { _ in nil }
    ) throws(ImportError) {
        self.resolve = resolve
        self.open = open
        let lines = try HAProxyLines(text, file: file, environment: environment)
        notes = lines.notes
        for section in lines.sections where section.kind == "http-errors" { pageSections[section.name] = section.lines }
        for section in lines.sections {
            switch section.kind {
            case "global": for line in section.lines { global(line) }
            case "defaults", "frontend", "backend", "listen": proxy(section)
            case "http-errors":
                for line in section.lines { notes.add(line, .notNeeded("no errorfiles line selects this page")) }
            default: other(section)
            }
        }
        finish()
        for section in lines.sections
        where ["global", "defaults", "frontend", "backend", "listen"].contains(section.kind) {
            for line in section.lines where !notes.lines.contains(line.number) {
                if section.kind == "defaults", line.keyword == "default_backend" {
                    notes.add(line, .notNeeded("no frontend inherits this line"))
                    continue
                }
                notes.add(
                    line,
                    .notConverted(
                        "the result lacks what this line does; look for an equivalent in cluster/docs/reference/keys.md"
                    ))
            }
        }
    }

    // MARK: sections

    private mutating func global(_ line: ImportLine) {
        var words = ImportWords(line)
        if ["ssl-default-bind-options", "ssl-default-server-options"].contains(line.keyword) {
            while let option = words.read() {
                let outcome = policy(option, &words) ?? .notConverted("Triad has no equivalent")
                var one = ImportWords(ImportLine(number: line.number, words: [line.keyword]))
                one.shown = "\(line.keyword) … \(option)"
                tlsLines.append((one, outcome))
            }
            return
        }
        if line.keyword == "log", words.rest.count > 1 { return logs.append(HAProxyLog(&words)) }
        guard let outcome = global(&words) else {
            words = ImportWords(line)
            let known = HAProxyKnown.outcome(&words)
            return notes.annotate(words, known)
        }
        if line.keyword.hasPrefix("ssl-") { tlsLines.append((words, outcome)) } else { notes.annotate(words, outcome) }
    }

    /// Returns nil if the line maps to no configuration key.
    private mutating func global(_ words: inout ImportWords) -> ImportNote.Outcome? {
        switch words.keyword {
        case "maxconn":
            guard let number = words.readNumber(1...Int.max) else { return nil }
            draft.connections = min(number, 1_000_000)
            return .converted(
                "limits.connections, which applies per worker, so the total is at least as high as before")
        case "nbthread":
            guard let number = words.readNumber(1...256) else { return nil }
            draft.workers = number
            return .converted("workers")
        case "hard-stop-after":
            guard let span = words.read().flatMap(HAProxyTime.milliseconds) else { return nil }
            draft.drain = min(span, 3_600_000)
            return .converted("timeouts.drain")
        case "tune.bufsize":
            guard let number = words.readNumber(1...Int.max) else { return nil }
            draft.bufferBytes = min(max(number, 4096), 1 << 20)
            return .converted("limits.buffer and limits.requestHead")
        case "tune.http.maxhdr":
            guard let number = words.readNumber(1...Int.max) else { return nil }
            draft.headers = min(max(number, 8), 10_000)
            return .converted("limits.headers")
        case "crt-base":
            certificateFolder = words.read()
            return .converted("the directory prefix in frontends[].tls.certificates")
        case "ca-base":
            caFolder = words.read()
            return .converted("the directory prefix in clientCA and caFile")
        case "setenv", "presetenv", "unsetenv":
            _ = words.readRest()
            return .converted("the value is substituted wherever the file uses the variable")
        case "ssl-server-verify":
            serverDefaults.tls.isVerified = words.read() != "none"
            return .converted("backends[].tls.verify")
        case let keyword where keyword.hasPrefix("ssl-default-"):
            return policy(keyword.split(separator: "-", maxSplits: 3).last.map(String.init) ?? "", &words)
        default: return nil
        }
    }

    /// Parses an option of a `ssl-default-bind-…` or `ssl-default-server-…` line.
    private mutating func policy(_ option: String, _ words: inout ImportWords) -> ImportNote.Outcome? {
        words.keyword.hasPrefix("ssl-default-bind-")
            ? bindPolicy.read(option, &words) : HAProxyTLSPolicy.read(forServers: option, &words)
    }

    private mutating func proxy(_ section: HAProxySection) {
        var head = ImportWords(section.head)
        if head.next != "from" { _ = head.read() }
        var named: HAProxyProxy?
        // The old form: `listen web 0.0.0.0:80`.
        let place = ["frontend", "listen"].contains(section.kind) && head.next != "from" ? head.read() : nil
        if head.accept("from") { named = head.read().flatMap { namedDefaults[$0] } }
        if !head.rest.isEmpty { notes.annotate(head, .converted("")) }
        // A `defaults` section starts empty; other sections inherit from the most recent one.
        var proxy = HAProxyProxy(section, defaults: named ?? (section.kind == "defaults" ? nil : latestDefaults))
        if named == nil, section.kind == "defaults" || latestDefaults == nil { proxy.defaultServer = serverDefaults }
        if let place {
            var words = ImportWords(ImportLine(number: section.head.number, words: ["bind", place]))
            proxy.binds = HAProxyBind.read(words.read() ?? "", &words, &notes)
        }
        for line in section.lines {
            for one in line.keyword == "errorfiles" ? pages(line) : [line] { proxy.read(one, &notes) }
        }
        proxy.finish(&notes)
        if section.kind != "defaults" { return proxies.append(proxy) }
        for line in proxy.aclLines { notes.add(line, .notNeeded(Self.alone)) }
        if !section.name.isEmpty { namedDefaults[section.name] = proxy }
        latestDefaults = proxy
    }

    /// The `errorfile` lines that `errorfiles SECTION [STATUS…]` selects.
    private mutating func pages(_ line: ImportLine) -> [ImportLine] {
        guard let all = line.words.dropFirst().first.flatMap({ pageSections[$0] }) else { return [line] }
        notes.add(line, .converted("frontends[].errorPages"))
        let statuses = line.words.dropFirst(2)
        return all.filter { statuses.isEmpty || statuses.contains($0.words.dropFirst().first ?? "") }
    }

    static let alone = "an acl has no effect by itself; see the lines that use it"

    private mutating func other(_ section: HAProxySection) {
        let outcome = HAProxyKnown.sections[section.kind] ?? .notConverted("unknown section type")
        if section.kind == "resolvers" { return resolverSections.append(section) }
        notes.add(section.head, part: "(whole section)", outcome)
        guard section.kind == "peers", draft.nodes.isEmpty else { return }
        var names = ImportNames()
        for line in section.lines where ["peer", "server"].contains(line.keyword) && line.words.count > 2 {
            guard let host = HAProxyAddress(line.words[2])?.host, let address = SocketAddress(address: host, port: 0),
                !address.isLoopback
            else { continue }
            draft.nodes.append(ImportDraft.Machine(id: names.add(line.words[1]), address: host))
        }
    }

    // MARK: conversions that need the whole file

    private mutating func finish() {
        upgrade()
        findStatsFrontends()
        if proxies.contains(where: { $0.rules.contains(where: \.tracks) }) {
            for proxy in proxies { tables[proxy.name] = tables[proxy.name] ?? proxy.table }
        }
        let kept = proxies.filter { !$0.isDisabled }
        let serving = kept.filter { !$0.isStatsOnly }
        for proxy in kept where proxy.hasStats { status(proxy) }
        resolvers(serving)
        nameBackends(serving)
        backends(serving)
        frontends(serving)
        for proxy in proxies { noteUnread(proxy, isServing: !proxy.isDisabled && !proxy.isStatsOnly) }
        noteUnusedBackends(kept)
        log(serving)
        let speaksTLS = serving.contains {
            $0.binds.contains { $0.tls != nil } || $0.allServers.contains { $0.options.tls.isOn }
        }
        for (words, outcome) in tlsLines {
            notes.annotate(words, speaksTLS ? outcome : .notNeeded("no section uses TLS"))
        }
        limit(draft.frontends.count, ConfigurationReader.Bound.frontends, "frontends")
        limit(draft.backends.count, ConfigurationReader.Bound.backends, "backends")
        draft.shareTimeouts()
    }

    /// Switches TCP frontends that only carry HTTP to that mode. If all backends are HTTP, haproxy upgrades the
    /// connections too, and then evaluates the frontend's HTTP rules despite its own warnings.
    private mutating func upgrade() {
        let backends = Dictionary(proxies.filter(\.isBackend).map { ($0.name, $0) }) { first, _ in first }
        for index in proxies.indices where proxies[index].isTCP && proxies[index].kind != "backend" {
            let proxy = proxies[index]
            var reached = proxy.backendsNamed.compactMap { backends[$0] }
            if proxy.isBackend { reached.append(proxy) }
            if !reached.isEmpty, !reached.contains(where: \.isTCP) {
                notes.add(proxy.line, .converted("frontends[].mode: \"http\", to match its backends"))
            } else if carriesOnlyHTTP(proxy, reached) {
                let how =
                    "mode: \"http\", because its use_backend lines test HTTP: each request is routed, and other protocols get 400"
                notes.add(proxy.line, .differs(how))
            } else {
                continue
            }
            proxies[index].isTCP = false
        }
    }

    /// Whether a TCP frontend routes by the parts of an HTTP request, and has no backend for other protocols.
    private func carriesOnlyHTTP(_ proxy: HAProxyProxy, _ reached: [HAProxyProxy]) -> Bool {
        let testsHTTP = proxy.choices.allSatisfy { rule in
            var words = rule.words
            let asked = words.removeCondition()
            let asTCP = HAProxyCondition(asked, rule.acls, HAProxyScope(isTCP: true, open: open))
            let asHTTP = HAProxyCondition(asked, rule.acls, HAProxyScope(open: open))
            guard !asTCP.differences.isEmpty, asHTTP.differences.isEmpty, let match = asHTTP.match(.near) else {
                return false
            }
            return !match.isNone && match.alternatives.allSatisfy { !$0.conditions.isSource }
        }
        let fallback = proxy.defaultBackend?.words.last ?? proxy.name
        let hasTCPFallback = reached.contains { $0.name == fallback && $0.isTCP }
        // A section that tells protocols apart has to wait for the first bytes.
        let isWebPort = !proxy.inspectsContent && proxy.binds.allSatisfy { $0.port == 80 }
        // haproxy ignored these rules, so they must not begin to apply.
        let hasDormantRules = [[proxy], reached].joined().contains { section in
            section.isTCP && section.rules.contains { $0.kind.needsHTTP && $0.words.next != "capture" }
        }
        return testsHTTP && !proxy.choices.isEmpty && !hasDormantRules && (!hasTCPFallback || isWebPort)
    }

    /// Merges a backend that has only statistics into the frontend that only leads to it.
    private mutating func findStatsFrontends() {
        let pages = proxies.filter { $0.kind == "backend" && $0.hasStats && $0.allServers.isEmpty }
        for page in pages {
            for index in proxies.indices where proxies[index].choices.isEmpty && proxies[index].allServers.isEmpty {
                guard let line = proxies[index].defaultBackend, line.words.last == page.name else { continue }
                notes.add(line, .converted("status"))
                (proxies[index].defaultBackend, proxies[index].statsLine) = (nil, page.statsLine)
                proxies[index].statsUser = page.statsUser ?? proxies[index].statsUser
                proxies[index].rules.removeAll { $0.line.keyword == "stats" }
                proxies[index].rules.append(contentsOf: page.rules)
            }
        }
    }

    private mutating func limit(_ count: Int, _ most: Int, _ what: String) {
        if count > most {
            notes.add(1, "the whole file", .notConverted("the result has \(count) \(what); the limit is \(most)"))
        }
    }

    /// Adds notes for lines without effect: those of skipped sections, and frontend directives in backends.
    private mutating func noteUnread(_ proxy: HAProxyProxy, isServing: Bool) {
        for line in proxy.aclLines { notes.add(line, .notNeeded(Self.alone)) }
        if isServing, proxy.kind != "backend" { return }
        let why = "no client traffic uses this line"
        for rule in [proxy.choices, isServing ? [] : proxy.rules, isServing ? [] : proxy.serverChoices].joined() {
            let isStatus = proxy.isStatsOnly && !proxy.isDisabled
            if isStatus, rule.exportsMetrics {
                notes.add(rule.line, .differs(HAProxyAction.metrics))
                continue
            }
            let guardsStatus = isStatus && !rule.kind.isOfResponses
            notes.add(
                rule.line,
                guardsStatus
                    ? .differs("access to the statistics is controlled by status.user and its password")
                    : .notNeeded(isServing ? "only a frontend can select a backend" : why))
        }
        for line in [proxy.defaultBackend, proxy.monitor, proxy.idHeader].compactMap({ $0 }) {
            notes.add(line, .notNeeded(why))
        }
        if !isServing {
            for server in proxy.servers { notes.add(server.line, .notNeeded(why)) }
            for bind in proxy.binds { notes.add(bind.line, .notNeeded(why)) }
        }
    }

    private mutating func noteUnusedBackends(_ proxies: [HAProxyProxy]) {
        let named = Set(proxies.flatMap(\.backendsNamed))
        // A computed name can select any backend.
        if named.contains(where: { $0.contains("%") }) { return }
        for proxy in proxies where proxy.kind == "backend" && !named.contains(proxy.name) {
            for rule in [proxy.rules, proxy.serverChoices].joined() {
                notes.add(rule.line, .notNeeded("no frontend uses backend \(proxy.name)"))
            }
        }
        for proxy in proxies where proxy.kind == "backend" {
            for rule in proxy.rules where !notes.lines.contains(rule.line.number) {
                let remedy = "nothing in the result selects backend \(proxy.name); add this rule if you route to it"
                notes.add(rule.line, .notConverted(remedy))
            }
        }
    }

    private mutating func status(_ proxy: HAProxyProxy) {
        // The status port has no rules or client certificates, so a protected statistics page gets a password instead.
        let asksClients = proxy.binds.contains { bind in
            bind.denialReason != nil || bind.tls.map { !$0.demand.isEmpty || !$0.lists.isEmpty } == true
        }
        let isRuled = proxy.rules.contains { proxy.isStatsOnly ? !$0.exportsMetrics : $0.denies }
        let isGuarded = isRuled || asksClients
        draft.status.user = draft.status.user ?? proxy.statsUser ?? (isGuarded ? "admin" : nil)
        if !proxy.isStatsOnly, let line = proxy.statsLine {
            let how = "the statistics move to their own port, status.port"
            notes.add(line.number, "stats at this section's ports", .differs(how))
        }
        guard proxy.isStatsOnly, let bind = proxy.binds.first else { return }
        for other in proxy.binds {
            if other.tls != nil {
                let remedy =
                    "the status port is unencrypted unless status.tls is true, and doesn't request client certificates"
                notes.add(other.line.number, "bind … ssl", .notConverted(remedy))
            }
            let isFirst = draft.status.port == nil && other.line == bind.line
            if isFirst {
                draft.status.port = Int(truncatingIfNeeded: bind.port)
                // Any other address is specific to one machine, but all nodes share the file.
                draft.status.address = bind.address == "127.0.0.1" || bind.address == "::1" ? bind.address : nil
            }
            notes.add(
                other.line,
                isFirst
                    ? .converted("status.port; each node listens on its own address and on 127.0.0.1")
                    : .differs("Triad has only one status port"))
        }
    }
}
