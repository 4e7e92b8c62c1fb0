// Frontends: the ports that clients connect to (`frontends`). Most keys map directly to the data plane's
// settings.

import NodeSupport
package import Proxy

extension Configuration {
    /// A listening port. The members of `FrontendSettings` can be read directly on it.
    @dynamicMemberLookup
    package struct Frontend: Sendable, Equatable {
        /// Complete after parsing, except for the values that `proxySettings(_:)` adds.
        package var settings = FrontendSettings(name: "", address: .unspecified, backend: 0)
        /// The one IP address to bind; nil: every address of this machine.
        package var address: String?
        package var port: UInt16 = 0
        /// Identifies the default backend across reloads, since its index depends on the order in the file.
        package var backendName = ""
        /// Routes to other backends, in matching order.
        package var routes: [Route] = []
        /// For `http` only.
        package var requestRules: [RequestRule] = []
        /// For `tcp` only.
        package var connectionRules: [ConnectionRule] = []
        /// Limits per client; nil is unlimited.
        var perSource: PerSource?
        var timeouts: OwnTimeouts = [:]
        /// nil without TLS.
        package var tlsOptions: TLSOptions?
        /// nil offers HTTP/2 over TLS only.
        var http2: Bool?
        /// Redirects requests to the same URL over HTTPS.
        package var redirects = false
        /// The servers of a kernel frontend see the client's address.
        package var keepsSource = false

        package subscript<Value>(dynamicMember path: KeyPath<FrontendSettings, Value>) -> Value {
            settings[keyPath: path]
        }

        /// As in the status: `*:80`.
        package var endpoint: String { "\(address ?? "*"):\(port)" }

        private static let otherModes = ["https", "tls", "ssl"].reduce(into: [:]) {
            $0[$1] =
                "write mode: \"http\", tls: true, and a top-level certificates: [{ file: \"site.pem\" }]; "
                + "mode: \"tcp\" passes TLS through to servers that terminate it"
        }

        /// Rejects keys that need HTTP parsing on a TCP frontend.
        private static let needsHTTP: @Sendable (Frontend) -> String? = {
            $0.mode == .http
                ? nil : "requires mode \"http\"; mode \"\($0.trafficMode.rawValue)\" doesn't inspect the traffic"
        }

        private static let needsKernel =
            "requires forward: \"kernel\" or mode: \"udp\"; a proxy passes the client's address on with "
            + "X-Forwarded-For, or with the backend's sendProxy"

        private static let ruleSyntax = Syntax.list(
            .either([.object(RequestRule.keyTable, name: "RULE"), .object(ConnectionRule.keyTable, name: "RULE")]))

        static let keyTable = KeyTable("frontends[]", "A port that clients connect to.", Frontend()) {
            Key(
                "name", \.settings.name, .name("a frontend"), "The name of the frontend in the status and in logs.",
                onChange: .harmless,
                required: "a name for this frontend: name: \"http\"")
            Key(
                "address", optional: \.address, .listenAddress,
                "The IP address to listen on. By default all addresses of the machine.",
                onChange: .sample.consent(if: .altered, Impact.altersGuard))
            Key(
                "port", \.port, .port, "The port to listen on.", onChange: .sample,
                required: "the port to listen on: port: 80")
            Key(
                "mode", \.trafficMode, .choice("mode", instead: otherModes),
                "`http` balances requests (layer 7). `tcp` balances connections (layer 4). `udp` balances flows of datagrams, in the kernel.",
                onChange: .sample
            )
            Key(
                "forward", \.isForwardedByKernel, .words("proxy", "kernel", "value of forward"),
                "With `kernel`, nftables forwards the connections of a `tcp` frontend, and they survive the loss of the leader.",
                onChange: .trial.consent(if: .changed, "reset connections")
            )
            Key(
                "keepSource", \.keepsSource, .flag,
                "The servers of a kernel frontend see the client's address instead of a VIP. They must route their replies through the VIP.",
                onChange: .untested.consent(
                    if: .changed, "break connections, if a server's routes or firewall don't fit")
            ).unless { $0.isForwardedByKernel ? nil : needsKernel }
            Key(
                "backend", \.backendName, Form("NAME", digested: { .text($0) }),
                "The default backend, for traffic that no route or rule sends elsewhere. Without it, such requests get 404. In mode `tcp` it is required, unless a rule handles all connections.",
                onChange: .sample
            )
            Key(
                "routes", \.routes,
                Form(.list(.object(Route.keyTable, name: "ROUTE")), digested: { Route.digested($0) }),
                "Selects a backend by host and path or, in mode `tcp`, by SNI. The first matching route wins.",
                onChange: .sample
            )
            Key(
                "rules", \.ruleLists, Form(ruleSyntax, digested: { $0.digested }),
                "Rules that redirect, deny, authenticate or route requests, or rewrite their paths and headers. In mode `tcp`, they reject or route connections.",
                onChange: .sample
            )
            Key(
                "requestId", \.settings.namesRequests, .flag,
                "Adds an `X-Request-Id` header to requests that have none, to correlate the logs of Triad and the servers.",
                onChange: .harmless
            ).unless(needsHTTP)
            Key(
                "acceptProxy", \.settings.acceptProxy, .proxies,
                "Networks whose connections must start with a PROXY protocol header (version 1 or 2).",
                onChange: .sample.consent(if: .gainsEntry, Impact.trustsClients))
            Key(
                "perSource", optionalObject: \.perSource, PerSource.keyTable,
                "Rate limits and connection limits per client address.",
                onChange: .sample.consent(if: .removed, Impact.weakensGuard),
                read: { $1.perSource($0) })
            Key(
                "maxConnections", optional: \.settings.connectionsMax, .limit,
                "The maximum number of client connections per node. Further clients wait in the kernel's queue. By default unlimited.",
                onChange: .canary
            ) { .number($0 ?? 0) }
            Key(
                "forwarded", \.settings.forwarded, .choice("value of forwarded"),
                "The headers that pass the client's address, scheme and host to servers: `X-Forwarded-*`, `Forwarded` (RFC 7239), both or none.",
                onChange: .canary
            ).unless(needsHTTP)
            Key(
                "trustedProxies", \.settings.trustedProxies,
                .networks("the networks of the proxies in front: trustedProxies: [\"10.0.0.0/8\"]"),
                "Networks of HTTP proxies in front of Triad whose forwarding headers are trusted.",
                onChange: .sample.consent(if: .gainsEntry, Impact.trustsClients)
            ).unless(needsHTTP)
            Key(
                "trustedHeaders", optional: \.settings.proxyFields, .proxyHeaders,
                "The forwarding headers that `trustedProxies` set themselves. Other forwarding headers aren't trusted. By default, all are trusted, but `X-Forwarded-Host` only if `Host` is an address or has no dot. If a request has both `X-Forwarded-For` and `Forwarded`, the key `forwarded` chooses.",
                onChange: .sample.consent(if: .changed, Impact.trustsClients)
            ).unless(needsHTTP)
            Key(
                "ruleAddress", \.settings.rulesTestPeer, .words("client", "connection", "value of ruleAddress"),
                "The address that rules and labels test (`from`, `notFrom`) and count (`rateLimit`). `client` is the one that `trustedProxies` name. With `connection`, they can't choose it, but servers and logs still get the client's.",
                onChange: .sample.consent(if: .changed, Impact.altersGuard)
            ).unless(needsHTTP)
            Key("hideHeaders", \.settings.hides, .hiddenHeaders, "Headers to remove from responses.", onChange: .canary)
                .unless(needsHTTP)
            Key(
                "compress", optional: \.settings.compression, .compression,
                "Compresses responses with zstd, Brotli or gzip. Off by default.", onChange: .canary
            ).unless(needsHTTP)
            Key(
                "errorPages", \.settings.errorPages, .errorPages,
                "Custom pages (`.html`, `.json` or `.txt` files) for the errors that Triad generates, by status: \(ErrorPage.statuses.map(String.init).joined(separator: ", ")).",
                onChange: .harmless
            ).unless(needsHTTP)
            Key(
                "clientScheme", \.settings.isClientSecure, .words("http", "https", "scheme"),
                "The scheme that clients use. Set `https` if a proxy in front terminates TLS without adding a forwarding header.",
                onChange: .sample
            ).unless(needsHTTP)
            Key(
                "tls", optional: \.tlsOptions, .tls,
                "Terminates TLS (HTTPS). `true` uses the top-level `certificates`, and `{ acme: true }` also orders certificates for the routed hosts. Off by default.",
                onChange: .sample.consent(if: .removed, Impact.locksOut))
            Key(
                "http2", optional: \.http2, .flag,
                "Offers HTTP/2 to clients. By default only over TLS; `true` also allows it without TLS (h2c).",
                onChange: .canary
            ).unless(needsHTTP)
            Key(
                "redirect", \.redirects, .redirect,
                "Redirects requests to the same URL over HTTPS, with status 308 and the port of the first HTTPS frontend in the file. For another port, as behind a router that forwards 443, use a rule with `redirect: \"https://{host}\"` instead.",
                onChange: .sample
            )
            .unless(needsHTTP)
            Key(
                "timeouts", \.timeouts, .ownTimeouts(Timeouts.frontendKeyTable),
                "Overrides the top-level `timeouts` for this frontend.", onChange: .canary)
            Key(
                "minimumRate", optional: \.settings.minimumRate, .size(0...(1 << 20)),
                "Overrides `limits.minimumRate` for this frontend. `\"0B\"` disables the limit.", onChange: .canary
            ).unless(needsHTTP)
        }
    }
}

extension Form where Value == Int {
    static var limit: Form { .number(1...1_000_000, "a limit") }
}

extension Form where Value == Bool {
    fileprivate static var redirect: Form {
        Form(.words(["https"]), digested: { .flag($0) }) {
            $0.word(of: ["https"], "redirect", &$1.report).map { _ in true }
        }
    }
}

extension Form where Value == [Network] {
    fileprivate static var proxies: Form {
        Form(.list("NETWORK"), digested: { .list($0.map(\.description)) }) { setting, reader in
            let example = "acceptProxy: [\"10.0.0.0/8\"]"
            let what = "the networks of the proxies that send a PROXY header: \(example)"
            if case .array(let values) = setting.value.content, values.isEmpty {
                reader.report.add(
                    setting, "is empty, so no PROXY header would be accepted; remove it, or list networks: \(example)")
            }
            return reader.networks(setting, what)
        }
    }
}

extension ConfigurationReader {
    struct FileFrontend {
        var frontend: Configuration.Frontend
        /// The `port` value, for error positions.
        var setting: Setting
        var element: Setting
    }

    static let frontendsExample =
        "the ports that clients connect to: frontends: [{ name: \"http\", port: 80, backend: \"api\" }]"

    mutating func frontends(_ setting: Setting?, backends: [FileBackend]) -> [FileFrontend] {
        guard let setting, let elements = setting.elements("a list of frontends", &report) else { return [] }
        var frontends: [FileFrontend] = []
        for element in elements {
            guard let (found, fields) = object(element, Configuration.Frontend.keyTable) else { continue }
            var frontend = found
            if let setting = fields.optional("name"), !frontend.name.isEmpty,
                frontends.contains(where: { $0.frontend.name == frontend.name })
            {
                report.add(setting, "another frontend is named \"\(frontend.name)\"; names must be unique")
            }
            if let setting = fields.optional("backend"), let index = backend(setting, backends) {
                (frontend.settings.backend, frontend.backendName) = (index, backends[index].backend.name)
                checkBalancing(backends[index].backend, isTCP: frontend.mode == .tcp, at: setting)
            }
            if frontend.mode == .tcp {
                readConnectionRules(fields.optional("rules"), of: &frontend, backends)
            } else {
                frontend.requestRules = requestRules(fields.optional("rules"), backends)
            }
            let isDecided =
                frontend.redirects || frontend.requestRules.contains { $0.isCommon && $0.isDecision }
                || frontend.connectionRules.contains(where: \.isCommon)
            let choosesBackends =
                frontend.mode == .http
                && (docker != nil || fields.optional("routes").map { $0.value.content != .array([]) } == true
                    || frontend.requestRules.contains { $0.backend != nil })
            frontend.settings.hasDefaultBackend = fields.optional("backend") != nil
            if !frontend.hasDefaultBackend, !isDecided, !choosesBackends {
                fields.reportMissing("backend", "the name of the default backend: backend: \"api\"", &report)
            }
            frontend.routes = routes(fields.optional("routes"), backends, isTCP: frontend.mode == .tcp)
            if let setting = fields.optional("tls"), let options = frontend.tlsOptions, !frontend.isForwardedByKernel {
                frontend.settings.tls = serverSettings(options, of: frontend, at: setting)
                frontend.settings.hstsSeconds = options.hsts.wholeSeconds
                if frontend.redirects {
                    report.add(setting, "can't be combined with a redirect to HTTPS; remove tls or redirect")
                }
            }
            frontend.settings.speaksClearHTTP2 = frontend.http2 == true && frontend.settings.tls == nil
            checkForwarding(frontend, fields, backends)
            if frontend.mode != .http {
                checkUnruled(frontend, element, backends)
                refuseFileBackends(of: frontend, element, backends)
            }
            if frontend.mode == .tcp, !frontend.isForwardedByKernel { checkTCP(frontend, fields) }
            if let setting = fields.optional("port"), frontend.port > 0 {
                frontends.append(FileFrontend(frontend: frontend, setting: setting, element: element))
            }
        }
        let secure = frontends.first { $0.frontend.mode == .http && $0.frontend.tls != nil }?.frontend.port ?? 443
        for index in frontends.indices {
            frontends[index].frontend.settings.requestRules = frontends[index].frontend.requestRules.map(\.settings)
            if frontends[index].frontend.redirects {
                frontends[index].frontend.settings.requestRules.append(.toHTTPS(port: secure))
            }
        }
        checkKnownPorts(frontends, backends)
        return frontends
    }

    /// Rejects a frontend that would send traffic past a backend's rules, because it doesn't read HTTP.
    private mutating func checkUnruled(
        _ frontend: Configuration.Frontend, _ setting: Setting, _ backends: [FileBackend]
    ) {
        let reached = (frontend.settings.reachedBackends + frontend.routes.map(\.backend)).filter(
            backends.indices.contains)
        guard let ruled = reached.first(where: { !backends[$0].backend.requestRules.isEmpty }) else { return }
        report.add(
            setting,
            "would bypass the rules of backend \"\(backends[ruled].backend.name)\", because mode \"\(frontend.trafficMode.rawValue)\" "
                + "doesn't inspect the traffic; use mode \"http\", or a backend without rules")
    }

    /// Rejects the nested keys that a TCP frontend can't honor.
    private mutating func checkTCP(_ frontend: Configuration.Frontend, _ fields: Fields) {
        if let rate = fields.optional("perSource")?.member("requestRate") {
            report.add(rate, "requires mode \"http\"; in mode \"tcp\", use connections or connectionRate")
        }
        let own = frontend.timeouts
        if let setting = fields.optional("timeouts"), own[.client] != nil || own[.keepAlive] != nil {
            report.add(
                setting,
                "client and keepAlive require mode \"http\"; an idle TCP connection is closed "
                    + "after its backend's timeouts.tunnel")
        }
    }

    mutating func backend(_ setting: Setting, _ backends: [FileBackend]) -> Int? {
        if case .string(let text) = setting.value.content, text.contains(":") {
            report.add(
                setting,
                "\(setting.shown) is an address, but this key takes a backend's name; write backend: \"app\", "
                    + "and add { name: \"app\", servers: [\(setting.shown)] } to backends")
            return nil
        }
        guard let name = setting.name("a backend", &report) else { return nil }
        if let index = backendIndices[name] { return index }
        func advice() -> String {
            let known = backends.map(\.backend.name).filter { !$0.isEmpty }
            return known.isEmpty ? "there are none" : Nearest.suggestion(name, in: known)
        }
        report.add(setting, "no backend is named \"\(name)\"; \(advice())")
        return nil
    }
}

extension Configuration.Frontend {
    /// The settings for the data plane.
    /// - Parameter standard: the top-level timeouts.
    /// - Parameter agreed: the certificates in the replicated state.
    func proxySettings(_ standard: Configuration.Timeouts, agreed: [TLSCertificate]) -> FrontendSettings? {
        // `::` accepts IPv4 as well. The address of a validated configuration always parses.
        guard let address = SocketAddress(address: address ?? "::", port: port) else { return nil }
        var settings = self.settings
        settings.address = address
        settings.routes = routes.map(\.rule)
        settings.sources = perSource?.limits
        settings.timeouts = standard.settings(with: timeouts)
        if let tlsOptions { settings.tls = self.settings.tls.map { tlsOptions.settings($0, with: agreed) } }
        return settings
    }
}
