// HAProxyBackends: converts haproxy's `backend` sections, and the servers of `listen` sections, to backends. haproxy
// sets checks and other options per server; Triad sets most of them per backend.

import NodeSupport
import Proxy

extension HAProxyReader {
    /// Assigns each backend its name in the result: at most 64 letters, digits, `-`, `_` and `.`.
    mutating func nameBackends(_ proxies: [HAProxyProxy]) {
        for proxy in proxies where proxy.isBackend {
            if backendNames[proxy.name] != nil {
                notes.add(proxy.line, .notConverted("an earlier section has the same name and is used instead"))
                continue
            }
            let name = takenNames.add(proxy.name)
            // The rules of a `listen` section also apply to requests that other frontends send to it.
            backendNames[proxy.name] = HAProxyBackendName(
                name: name, section: proxy.name, rules: proxy.rules, refuses: proxy.kind == "backend" && proxy.refuses)
            if name != proxy.name {
                notes.add(proxy.line, .converted("backends[], renamed to \(name)"))
            }
        }
        nobody = takenNames.add("nobody")
    }

    mutating func backends(_ serving: [HAProxyProxy]) {
        // For each backend, the frontends that can route to it.
        var clients: [String: [HAProxyProxy]] = [:]
        for proxy in serving where proxy.kind != "backend" {
            for name in Set([proxy.name] + proxy.backendsNamed) { clients[name, default: []].append(proxy) }
        }
        // A computed name can select any backend.
        let mapping = serving.filter { $0.backendsNamed.contains { $0.contains("%[") } }
        var known: Set<String> = []
        for proxy in serving where proxy.isBackend && known.insert(proxy.name).inserted {
            let frontends = clients[proxy.name] ?? [proxy]
            let copies = copiesByPort(of: proxy, binds: (frontends + mapping).flatMap(\.binds))
            for (name, proxy) in copies + pinServers(of: copies[0].proxy) {
                backend(proxy, name: name, clients: frontends.map(\.timeouts))
                let last = draft.backends.count - 1
                let isBuffered = ([proxy] + frontends + mapping).contains(where: \.buffersBodies)
                draft.backends[last].buffersBodies = isBuffered && !proxy.isTCP
                draft.backends[last].bodyBytesMax = proxy.bodies.bytesMax
            }
        }
        noteDefaults(of: serving.filter(\.isBackend))
    }

    /// Reports what Triad does for all backends without being told, at the first one that it applies to.
    private mutating func noteDefaults(of backends: [HAProxyProxy]) {
        if let first = backends.first {
            let how =
                "Triad avoids servers that fail, hang or lag although they pass their checks; adaptive: false turns that off"
            notes.add(first.line, part: "… and all others: balancing", .differs(how))
        }
        if let first = backends.first(where: { !$0.isTCP }) {
            let how =
                "Triad repairs redirects to a server's own address, or out of HTTPS; repairRedirects: false turns that off"
            notes.add(first.line, part: "… and all others: redirects", .differs(how))
        }
    }

    /// One regular server that ends its backups' sessions is haproxy's way of writing to one database at a time.
    private mutating func selectSingleServer(_ proxy: HAProxyProxy, _ backend: inout ImportDraft.Backend) {
        let backups = proxy.allServers.count { $0.options.isBackup }
        guard backups > 0, let server = proxy.allServers.first(where: \.options.resetsBackups) else { return }
        let shown = "server \(server.name) … on-marked-up shutdown-backup-sessions"
        guard
            backend.balance == "single"
                || proxy.allServers.count == backups + 1 && (backups == 1 || backend.usesOneBackup)
        else {
            let remedy =
                "sessions on backup servers continue until they end; balance: \"single\" uses one server at a time"
            return notes.add(server.line.number, shown, .notConverted(remedy))
        }
        backend.selectSingleServer()
        let key = "backends[].balance: \"single\"; clients stay on a backup until it fails or you drain it"
        notes.add(server.line.number, shown, .differs(key))
    }

    private mutating func backend(_ proxy: HAProxyProxy, name: String, clients: [HAProxyTimeouts]) {
        var backend = ImportDraft.Backend(name: name, balance: proxy.balance.name)
        if proxy.kind == "backend" { backend.commented = proxy.commented }
        // haproxy also falls back to roundrobin in TCP mode, where there is no request to hash.
        if proxy.isTCP, let key = proxy.balance.hashOn, key != "source" {
            backend.balance = "roundrobin"
        } else {
            backend.hashOn = proxy.balance.hashOn
            backend.hashBound = proxy.balance.bound
        }
        let options = proxy.allServers.map(\.options)
        let first = options.first { $0.isChecked } ?? options.first ?? proxy.defaultServer
        backend.check = check(proxy, first: first)
        backend.sendProxy = first.proxyHeader
        backend.tls = tls(first)
        backend.isClear = !first.tls.isOn
        backend.check.tls = checkTLS(backend, first: first)
        let certified = Set((options.isEmpty ? [first] : options).map(\.tls.name))
        if certified.count > 1 { backend.tls?.name = nil }
        if backend.tls?.isVerified == true, certified.contains(nil) {
            backend.questions.append(
                "the name in the servers' certificates (tls.name); haproxy didn't verify it, Triad by default expects the host in `address`"
            )
        }
        backend.slowStart = options.lazy.compactMap(\.slowStart).first
        backend.usesOneBackup = !proxy.options.contains("allbackups") && options.count { $0.isBackup } > 1
        stick(proxy, &backend)
        selectSingleServer(proxy, &backend)
        if let observed = options.first(where: { $0.observes != nil && $0.observes != "none" }) {
            backend.outlier = "{ errors: \(observed.errorLimit), statusErrors: \(observed.observes == "layer7") }"
        }
        backend.neverReuses = !proxy.isTCP && (proxy.neverReuses || options.contains { $0.keepsNone })
        backend.speaksHTTP2 = !proxy.isTCP && options.contains(where: \.getsHTTP2)
        for server in proxy.allServers where proxy.isTCP && server.options.getsHTTP2 {
            let remedy = "Triad doesn't negotiate a protocol with servers in mode tcp"
            notes.add(server.line.number, "server \(server.name) … alpn, proto", .notConverted(remedy))
        }
        backend.resetsWhenDown = options.contains { $0.resetsWhenDown }
        backend.abortsOnClose = !proxy.isTCP && proxy.options.contains("abortonclose")
        backend.retries = proxy.retries
        backend.timeouts = proxy.timeouts.ofBackend(clients: clients)
        if proxy.isTCP, proxy.timeouts[.tunnel] == nil, Set(clients.map { $0[.client] }).count > 1 {
            let remedy =
                "timeouts.tunnel is set per backend, but this backend's frontends have different client timeouts; the longest is used"
            notes.add(proxy.line, part: "… timeout client", .differs(remedy))
        }
        backend.stickCookie = cookie(proxy) ?? backend.stickCookie
        backend.discovery = proxy.discovery
        var names = ImportNames()
        var addresses: Set<SocketAddress> = []
        for server in proxy.servers { add(server, to: &backend, first: first, &names, &addresses) }
        if let template = proxy.template {
            backend.maxConnections = template.options.maxConnections
            differences(template, backend, first: first)
        }
        missing(proxy)
        if proxy.check.hasPassword {
            backend.questions.append("set check.passwordFile to a file that contains the Redis password")
        }
        if let database = backend.check.service?.database, database != "postgres" {
            backend.questions.append(
                "check.database must exist if PostgreSQL trusts this user; haproxy's check passed without it")
        }
        for line in proxy.check.unasked where !backend.servers.isEmpty {
            backend.questions.append(
                "line \(line.number) isn't converted, so servers that would fail this check receive traffic: \(line.text)"
            )
        }
        draft.backends.append(backend)
    }

    /// Adds a note that lists the timeouts missing from the section.
    mutating func missing(_ proxy: HAProxyProxy) {
        let missing = proxy.timeouts.missing(kind: proxy.kind).map(\.rawValue)
        if missing.isEmpty { return }
        let what = "set to the maximum of 1d, because haproxy waits indefinitely; consider a shorter value such as 50s"
        notes.add(
            proxy.line, part: "without timeout \(missing.joined(separator: ", "))", .converted(what)
        )
    }

    /// The section's sticky session cookie; nil if haproxy wouldn't set one.
    private mutating func cookie(_ proxy: HAProxyProxy) -> ImportDraft.StickCookie? {
        guard !proxy.isTCP, let cookie = proxy.stickCookie else { return nil }
        let without = proxy.allServers.filter { !$0.options.hasCookie }
        if without.isEmpty || proxy.isCookieDynamic { return cookie }
        if without.count == proxy.allServers.count {
            let why = "no server has a cookie value, so haproxy never sets the cookie"
            notes.add(proxy.line.number, "\(proxy.line.text): cookie \(cookie.name)", .notNeeded(why))
            return nil
        }
        for server in without {
            let remedy = "stickCookie applies to all servers of a backend, so clients also stick to this one"
            notes.add(server.line.number, "server \(server.name) without cookie", .differs(remedy))
        }
        return cookie
    }

    // MARK: The check

    private func check(_ proxy: HAProxyProxy, first: HAProxyServerOptions) -> ImportDraft.Check {
        var check = ImportDraft.Check()
        let options = proxy.allServers.map(\.options)
        let checked = options.filter(\.isChecked)
        check.isOn = options.isEmpty || !options.allSatisfy(\.isAlwaysUp)
        check.interval = min(max(first.interval ?? 2000, 50), 3_600_000)
        check.rise = first.rise ?? 2
        check.fall = first.fall ?? 3
        // A port or address that the servers don't share is written for each server.
        check.port =
            (checked.allSatisfy { $0.checkPort == first.checkPort } ? first.checkPort : nil) ?? proxy.check.port
        check.address = checked.allSatisfy { $0.checkAddress == first.checkAddress } ? first.checkAddress : nil
        if !checked.isEmpty { (check.http, check.service) = (proxy.check.http, proxy.check.service) }
        if let timeout = proxy.timeouts[.check] {
            // `timeout check` limits the wait for a response, which a plain TCP check doesn't have.
            let isPlain = check.http == nil && check.service == nil
            let limit = isPlain ? min(check.interval, proxy.timeouts[.connect] ?? .max) : timeout
            check.timeout = min(max(limit, 10), 3_600_000)
        }
        return check
    }

    /// The value of `check.tls`; nil where Triad's default is the same as the file's.
    private func checkTLS(_ backend: ImportDraft.Backend, first: HAProxyServerOptions) -> Bool? {
        guard backend.tls != nil, backend.check.service?.service != .tls else { return nil }
        let isElsewhere = backend.check.port != nil || first.checkPort != nil || first.checkAddress != nil
        let byDefault = !backend.isClear && !isElsewhere
        return first.tls.isForChecks == byDefault ? nil : first.tls.isForChecks
    }

    // MARK: Servers

    private mutating func add(
        _ server: HAProxyProxy.Server, to backend: inout ImportDraft.Backend, first: HAProxyServerOptions,
        _ names: inout ImportNames, _ addresses: inout Set<SocketAddress>
    ) {
        let (line, options) = (server.line, server.options)
        let shown = "server \(server.name) \(line.words[2])"
        guard let address = server.address, !address.host.isEmpty else {
            let remedy =
                server.address == nil
                ? "a server needs a TCP address; Unix sockets, port ranges and port offsets aren't supported"
                : "haproxy connects to the address that the client used; write the server's own address instead"
            return notes.add(line.number, shown, .notConverted(remedy))
        }
        var (added, outcome) = withAddress(server, address)
        added.id = names.add(server.name)
        added.comments.insert(contentsOf: line.comments, at: 0)
        (added.weight, added.maxConnections, added.isBackup) = (
            options.weight, options.maxConnections, options.isBackup
        )
        if let address = added.address, !addresses.insert(address).inserted {
            if let duplicate = backend.servers.firstIndex(where: {
                $0.address == address && $0.isBackup == added.isBackup
            }),
                added.maxConnections == nil, options.checkPort == first.checkPort, !options.isDisabled
            {
                backend.servers[duplicate].weight = min(
                    (backend.servers[duplicate].weight ?? 1) + (added.weight ?? 1), 256)
                let how = "its weight is added to that of \(backend.servers[duplicate].id), which has the same address"
                return notes.add(line.number, shown, .differs(how))
            }
            let remedy = "another server of this backend has the same address; raise that server's weight instead"
            return notes.add(line.number, shown, .notConverted(remedy))
        }
        notes.add(line.number, shown, outcome)
        if let tls = backend.tls, tls.name == nil { added.tlsName = options.tls.name }
        added.isChecked = !backend.check.isOn || !options.isAlwaysUp
        if options.isChecked {
            if options.checkPort != backend.check.port { added.checkPort = options.checkPort }
            if options.checkAddress != backend.check.address { added.checkAddress = options.checkAddress }
        }
        if options.isDisabled {
            added.weight = 0
            added.comments.append("disabled in haproxy.cfg; a server with weight 0 receives no requests")
            notes.add(
                line.number, "\(shown) … disabled", .differs("weight: 0; re-enable the server with `triad weight`"))
        }
        differences(server, backend, first: first)
        backend.servers.append(added)
    }

    /// Converts the server's address. A missing port or a loopback address gets a DECIDE comment.
    private func withAddress(
        _ server: HAProxyProxy.Server, _ address: HAProxyAddress
    ) -> (ImportDraft.Server, ImportNote.Outcome) {
        var added = ImportDraft.Server(id: server.name, port: address.port)
        var text = "backends[].servers"
        if server.options.isAlwaysUp { text += " with check: false" }
        let host = address.host == "localhost" ? "127.0.0.1" : address.host
        let numeric = SocketAddress(address: host, port: 1) != nil ? host : resolve?(host)
        guard let port = address.port else {
            let what = "the server's port (haproxy used the port that the client connected to)"
            added.comments.append("DECIDE: \(what)")
            return (added, .notConverted("the result has a placeholder address: set \(what)"))
        }
        guard let numeric else {
            added.name = host.lowercased()
            return (added, .converted("\(text); \(host) is resolved periodically"))
        }
        added.address = SocketAddress(address: numeric, port: port)
        if numeric != host {
            added.comments.append("address of \(host) at import time")
            text += "; \(host) was resolved once, and won't be resolved at run time"
        }
        if added.address?.isLoopback == true {
            added.comments.append(
                "DECIDE: each node would connect to itself at \(numeric); write the server's network address, unless it runs on every node"
            )
            text +=
                "; each node would connect to itself at \(numeric): write the server's network address, unless it runs on every node"
        }
        return (added, .converted(text))
    }

    /// Notes the server's options that differ from the rest of the backend, where Triad has one setting for all
    /// servers.
    private mutating func differences(
        _ server: HAProxyProxy.Server, _ backend: ImportDraft.Backend, first: HAProxyServerOptions
    ) {
        let (number, options) = (server.line.number, server.options)
        func differ(_ what: String, _ how: String) {
            notes.add(number, "server \(server.name) … \(what)", .differs(how))
        }
        func lose(_ what: String, _ remedy: String) {
            notes.add(number, "server \(server.name) … \(what)", .notConverted(remedy))
        }
        let shared = "all servers of a backend share one check"
        if options.isChecked, (options.interval, options.rise, options.fall) != (first.interval, first.rise, first.fall)
        {
            differ("inter, rise, fall", "\(shared); the first checked server's settings are used")
        }
        if options.resetsWhenDown != backend.resetsWhenDown {
            differ(
                "without on-marked-down",
                "onDown applies to all servers of a backend, so this server's sessions are also reset")
        }
        if options.isTracking, backend.check.http != nil {
            lose("without check", "\(shared); this server is marked down unless it passes")
        }
        if options.proxyHeader != first.proxyHeader {
            lose("send-proxy", "sendProxy applies to all servers of a backend")
        }
        var tls = options.tls
        tls.name = first.tls.name
        if !tls.isVerified { tls.caFile = first.tls.caFile }
        if tls != first.tls {
            lose("ssl", "tls applies to all servers of a backend; the first checked server's settings are used")
        }
        if backend.speaksHTTP2, !options.getsHTTP2 {
            lose("without proto h2", "http2 applies to all servers of a backend")
        }
        let isCheckedElsewhere = options.checkPort != nil || options.checkAddress != nil
        if options.greetsInChecks, options.proxyHeader == nil || isCheckedElsewhere {
            let remedy = "checks send a PROXY header only if sendProxy is set and they go to the server's own port"
            lose("check-send-proxy", remedy)
        }
    }
}
