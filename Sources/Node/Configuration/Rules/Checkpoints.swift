// Checkpoints: the rule actions `rateLimit` and `forwardAuth`, which a request must pass.

import NodeSupport
import Proxy

extension Configuration {
    package struct RateLimit: Sendable, Equatable {
        var rate = Rate(events: 1, unit: .second)
        var burst: Int?
        /// nil counts by the client's address.
        var header: String?

        /// `5/m by source`.
        package var description: String { "\(rate) by \(header.map { "header \($0)" } ?? "source")" }

        var settings: Proxy.RateLimit {
            .init(
                SourceRate(events: rate.events, seconds: rate.unit.seconds, burst: burst ?? rate.events), header: header
            )
        }

        static let keyTable = KeyTable(
            "frontends[].rules[].rateLimit", "A rate limit for the requests that match a rule, counted by each node.",
            RateLimit()
        ) {
            Key(
                "rate", \.rate, .rate, "The maximum request rate of one client.", onChange: .sample,
                required: "a rate: rate: \"5/m\"")
            Key(
                "burst", optional: \.burst, .limit,
                "The requests that a client may send at once after a pause. By default the number in `rate`.",
                onChange: .sample)
            Key(
                "by", \.header, .limitKey,
                "Identifies a client by its address, or by a header's value. Requests without that header are counted by address.",
                onChange: .canary
            )
        }
    }

    package struct ForwardAuth: Sendable, Equatable {
        package var backendName = ""
        var path = ""
        var copiedHeaders: [String] = []
        var isFromLabels = false

        /// The container or Compose service that a policy names in place of a backend.
        package var container: (name: String, port: UInt16)? { LabelDefaults.loginService(backendName) }

        static let keyTable = KeyTable(
            "frontends[].rules[].forwardAuth",
            "A login service, such as Authelia, authentik or oauth2-proxy, that decides whether a request may continue.",
            ForwardAuth()
        ) {
            Key(
                "backend", \.backendName, .loginService,
                "The backend of the login service. In `docker.policies`, `NAME:PORT` names a labelled container or service.",
                onChange: .sample,
                required: "the backend of the login service: backend: \"sso\"")
            Key(
                "path", \.path, .servicePath, "The path at which the service checks requests. It may have a query.",
                onChange: .canary,
                required: "the path at which the service checks requests: path: \"/api/authz/forward-auth\"")
            Key(
                "copyHeaders", \.copiedHeaders, .identityHeaders,
                "Headers to copy from the service's 2xx response to the request. Later rules see these values. Clients can't send these headers.",
                onChange: .canary
            )
        }
    }
}

extension Form where Value == String? {
    fileprivate static var limitKey: Form {
        Form(
            .either([.words(["source"]), "\"header:NAME\""]), written: { $0 == nil ? "\"source\"" : nil },
            digested: { .optional($0) },
            read: { $1.limitKey($0) })
    }
}

extension Form where Value == String {
    fileprivate static var loginService: Form {
        Form("NAME", digested: { .text($0) }) { setting, reader in
            if case .string(let text) = setting.value.content,
                Configuration.ForwardAuth(backendName: text).container != nil
            {
                return setting.string("NAME:PORT", &reader.report)
            }
            return setting.name("a backend", &reader.report)
        }
    }

    fileprivate static var servicePath: Form {
        Form("PATH", digested: { .text($0) }, read: { $1.requestTarget($0, "/verify") })
    }
}

extension Form where Value == [String] {
    fileprivate static var identityHeaders: Form {
        Form(.list("NAME"), digested: { .list($0) }) { setting, reader in
            setting.elements("a list of header names", &reader.report)?.compactMap { reader.identityHeader($0) }
        }
    }
}

extension ConfigurationReader {
    /// Triad writes these itself.
    private static let uncopiedHeaders = Configuration.RequestRule.ownFields.union([
        "host", "forwarded", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-request-id",
    ])

    fileprivate mutating func limitKey(_ setting: Setting) -> String?? {
        let expected = "\"source\" or \"header:NAME\""
        guard let text = setting.string(expected, &report), isShort(setting, text) else { return nil }
        if text == "source" { return .some(nil) }
        if text.hasPrefix("header:"), let name = token(text.dropFirst("header:".count)) { return name }
        report.add(setting, "\(setting.shown) doesn't identify a client; write \(expected)")
        return nil
    }

    fileprivate mutating func identityHeader(_ setting: Setting) -> String? {
        guard let name = setting.string("a header's name", &report), isShort(setting, name) else { return nil }
        if token(name[...]) == nil || name.contains("*") {
            report.add(setting, "\(setting.shown) isn't a header name; list each header, such as \"Remote-User\"")
        } else if Self.uncopiedHeaders.contains(name.lowercased().replacing("_", with: "-")) {
            report.add(setting, "\(setting.shown) is managed by Triad and can't be copied; remove it")
        } else {
            return name
        }
        return nil
    }
}
