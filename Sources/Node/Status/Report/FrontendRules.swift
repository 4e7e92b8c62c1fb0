// FrontendRules: describes a frontend's request handling for display, in evaluation order: rules, routes, the redirect
// to HTTPS, and the default backend.

import NodeConfiguration
import NodeSupport
import Proxy

extension StatusReport {
    package struct Rule: Sendable, Equatable {
        /// The condition: `POST shop.example/admin, not from 10.0.0.0/8`.
        package var asked: String
        /// The action: `answered with 403`.
        package var outcome: String
        /// The backend that receives the requests, if any.
        package var backend: String?
        /// `asked` and `outcome` without paths and patterns, which may be secrets; nil if they can't have any.
        var redactedAsked: String?
        var redactedOutcome: String?

        package init(asked: String, outcome: String, backend: String? = nil) {
            (self.asked, self.outcome, self.backend) = (asked, outcome, backend)
        }
    }
}

extension Configuration {
    /// - Returns: the configured rules, and the default for requests that match no rule or route.
    func rules(of frontend: Frontend) -> (rules: [StatusReport.Rule], rest: StatusReport.Rule) {
        let rules =
            frontend.requestRules.map { rule in
                var shown = StatusReport.Rule(
                    asked: rule.asked { $0 }, outcome: rule.outcome { $0 },
                    backend: rule.backend.map { backends[$0].name })
                shown.redactedAsked = rule.asked { $0.hasPrefix("/") ? StatusReport.hiddenPath : "…" }
                shown.redactedOutcome = rule.outcome { _ in "…" }
                return shown
            } + frontend.connectionRules.map(\.shown)
        let others = rules.isEmpty && frontend.routes.isEmpty ? "anything" : "anything else"
        let isNotFound =
            frontend.mode == .http && !frontend.hasDefaultBackend
            && !frontend.requestRules.contains(where: \.decidesAll)
        let rest =
            frontend.redirects
            ? StatusReport.Rule(asked: others, outcome: "redirected to HTTPS")
            : StatusReport.Rule(
                asked: others, outcome: isNotFound ? "answered with 404" : "",
                backend: frontend.backendName.isEmpty ? nil : frontend.backendName)
        return (rules, rest)
    }

    /// By backend index, the host names whose requests go there.
    /// - Parameter certified: the names in each frontend's certificates. Those without a route go to its default
    ///   backend.
    func hosts(certified: [[String]]) -> [Int: [String]] {
        var hosts: [Int: Set<String>] = [:]
        for (frontend, names) in zip(frontends, certified) {
            var routed: [(backend: Int?, hosts: [String])] =
                frontend.routes.map { ($0.backend, [$0.sni ?? $0.host].compactMap(\.self)) }
                + frontend.requestRules.map { ($0.backend, $0.conditions.hosts) }
            for rule in frontend.settings.connectionRules { routed.append((rule.backend, rule.serverNames)) }
            let rest = Set(names).subtracting(routed.filter { $0.backend != nil }.flatMap(\.hosts))
            if !frontend.backendName.isEmpty { hosts[frontend.backend, default: []].formUnion(rest) }
            for case (let backend?, let names) in routed { hosts[backend, default: []].formUnion(names) }
        }
        return hosts.mapValues { $0.sorted() }
    }
}

extension Configuration.RequestRule {
    /// - Parameter shown: gives the text that stands for a path or a pattern.
    fileprivate func asked(_ shown: (String) -> String) -> String {
        let exceptions = unless.map { "not \($0.text(shown))" }
        let text = ([conditions.text(shown)] + exceptions).filter { !$0.isEmpty }.joined(separator: ", ")
        return text.isEmpty ? "anything" : text
    }

    fileprivate func outcome(_ shown: (String) -> String) -> String {
        var parts: [String] = []
        if let rateLimit { parts.append("limited to \(rateLimit.description)") }
        if !users.isEmpty { parts.append("password") }
        if let forwardAuth { parts.append("login at \(forwardAuth.backendName)") }
        if let redirection { parts.append("redirected to \(shown(redirection.description)) (\(status ?? 302))") }
        if let answer { parts.append("answered with \(answer)") }
        if let strippedPath { parts.append("without \(shown("\(strippedPath)"))") }
        if let newPath { parts.append("as \(shown("\(newPath)"))") }
        if rewritesLocation { parts.append("Location rewritten") }
        if fields != FieldLists() { parts.append("headers changed") }
        return parts.joined(separator: ", ")
    }
}

extension Configuration.ConnectionRule {
    fileprivate var shown: StatusReport.Rule {
        let offered = protocols.isEmpty ? "" : "with ALPN \(protocols.joined(separator: " or "))"
        let text = [serverNames.joined(separator: " or "), offered, conditions.text { $0 }].spaced
        return StatusReport.Rule(
            asked: text.isEmpty ? "anything" : text, outcome: backendName == nil ? "rejected" : "", backend: backendName
        )
    }
}

extension Configuration.Conditions {
    /// `shop.example/admin`, `POST with User-Agent …`, `*.css from 10.0.0.0/8`.
    fileprivate func text(_ shown: (String) -> String) -> String {
        let places = (paths + exactPaths + pathEnds.map { "*\($0)" }).map(shown).joined(separator: " or ")
        let target =
            hosts.count == 1 && places.hasPrefix("/")
            ? hosts[0] + places : [hosts.joined(separator: " or "), places].spaced
        var parts = [methods.joined(separator: " or "), target]
        for (name, patterns) in [("host", hostPatterns), ("path", pathPatterns)] where !patterns.isEmpty {
            parts.append("\(name) matching \(patterns.map(\.text).map(shown).joined(separator: " or "))")
        }
        // Values may be secrets.
        parts += headers.map { "with \($0.name)\($0.texts.isEmpty ? "" : " …")" }
        parts += headerPatterns.map { "with \($0.name) matching …" }
        parts += parameters.map { "with ?\($0.name)\($0.texts.isEmpty ? "" : "=…")" }
        if !from.isEmpty { parts.append("from \(from.map(\.description).joined(separator: " or "))") }
        if !notFrom.isEmpty { parts.append("not from \(notFrom.map(\.description).joined(separator: " or "))") }
        if !fromFiles.isEmpty { parts.append("from \(fromFiles.text)") }
        if !notFromFiles.isEmpty { parts.append("not from \(notFromFiles.text)") }
        if let scheme { parts.append("over \(scheme.rawValue.uppercased())") }
        return parts.spaced
    }
}

extension [String] {
    fileprivate var spaced: String { filter { !$0.isEmpty }.joined(separator: " ") }
}

extension [AddressList] {
    /// `blocked.txt (1200 networks)`
    fileprivate var text: String {
        map { "\($0.name) (\(StatusText.count($0.set.count, "network")))" }.joined(separator: " or ")
    }
}
