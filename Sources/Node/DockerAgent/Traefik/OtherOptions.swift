// OtherOptions: judges the options that no step of the conversion has read. Those on the lists here restrict no client.
// Any other might, so it fails the check and closes the printed file.

import NodeSupport

enum OtherOptions {
    /// They change nothing for clients. A plugin acts only through a middleware, and Traefik ignores dynamic sections
    /// in its static file.
    private static let silent = [
        "log", "global.checkNewVersion", "global.sendAnonymousUsage", "core.defaultRuleSyntax", "pilot",
        "experimental.plugins", "experimental.localPlugins", "serversTransport.insecureSkipVerify", "http", "tcp",
        "udp", "tls",
    ]
    private static let replaced = [
        "api": "Triad has a status page instead (monitoring.md)", "ping": "use /health on the status port",
        "metrics": "use /metrics on the status port", "accessLog": "not converted; see logging.md",
        "tracing": "Triad has no tracing",
    ]
    /// `*` stands for any name.
    private static let harmless = [
        "certificatesResolvers", "experimental.abortOnPluginFailure", "experimental.fastProxy", "experimental.http3",
        "experimental.otlplogs", "global.notAppendXForwardedFor", "hostResolver", "ocsp", "serversTransport", "spiffe",
        "tcpServersTransport",
        // In dynamic files.
        "http.serversTransports", "tls.stores", "tls.options.*.alpnProtocols", "tls.options.*.cipherSuites",
        "tls.options.*.curvePreferences", "tls.options.*.disableSessionTickets", "tls.options.*.maxVersion",
    ]

    private static let ofEntrypoint = [
        "http3": "Triad has no HTTP/3; clients use HTTP/2",
        "transport.respondingTimeouts": "not converted; see timeouts in Triad's file",
        "transport.keepAliveMaxRequests": "Triad has no such limit",
        "transport.keepAliveMaxTime": "Triad has no such limit",
        "http.maxHeaderBytes": "not converted; see limits.requestHead in Triad's file",
        "http.encodedCharacters": "Triad has its own checks of paths; see paths.md",
        "http.sanitizePath": "Triad has its own checks of paths; see paths.md",
        "http.encodeQuerySemicolons": "Triad passes queries on unchanged",
        "http.underscoreHeadersStrategy": "Triad forwards such headers, but its guards treat X_User like X-User",
        "forwardedHeaders.addXForwardedSchemeHeaders": "Triad sends only X-Forwarded-Proto",
        "forwardedHeaders.connection": "Triad has no such option",
        "forwardedHeaders.notAppendXForwardedFor": "Triad always appends the address",
    ]

    static func review(_ setup: TraefikSetup) {
        let options = setup.options
        for key in silent { options.ignore(key) }
        // These hold YAML anchors.
        for section in options.children where section.key.hasPrefix("x-") { section.ignore("") }
        // An empty section is no option.
        for section in ["global", "core", "experimental"] { _ = options.members(section) }
        for (key, reason) in replaced.sorted(by: <) {
            if options.isEnabled(key) { setup.lose(.option, key, reason) }
            options.ignore(key)
        }
        for key in options.takeUnread() { review(key, as: key, setup) }
        for (path, tree) in setup.files {
            for section in ["http", "tls"] {
                for key in tree[section]?.takeUnread() ?? [] {
                    review("\(section).\(key)", as: "\(section).\(key) in \(path)", setup)
                }
            }
        }
    }

    static func review(_ entrypoint: TraefikEntrypoint, _ setup: TraefikSetup) {
        let options = entrypoint.options
        options.ignore("http2", "udp", "observability", "reusePort", "allowACMEByPass", "transport.lifeCycle")
        for (key, reason) in ofEntrypoint.sorted(by: <) where options[key] != nil {
            options.ignore(key)
            setup.lose(.option, "\(key) of \(entrypoint.title)", reason)
        }
        for key in options.takeUnread() where key.lowercased() != "http" {
            setup.lose(
                .guard, "\(key) of \(entrypoint.title)", "Triad doesn't know it, so the printed frontend answers 503",
                closes: .entrypoints([entrypoint.name]))
        }
    }

    private static func review(_ key: String, as subject: String, _ setup: TraefikSetup) {
        let parts = key.lowercased().split(separator: ".")
        let isHarmless = harmless.contains { pattern in
            parts.starts(with: pattern.lowercased().split(separator: ".")) { $0 == $1 || $1 == "*" }
        }
        if isHarmless { return setup.lose(.option, subject, "not converted; Triad uses its own defaults") }
        let reason = "Triad doesn't know it, so the printed frontends answer 503; if it guards nothing, remove it"
        setup.lose(.guard, subject, reason, closes: .everything)
    }
}
