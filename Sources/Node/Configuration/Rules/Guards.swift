// Guards: warns of guards that guard nothing, and of HTTPS that is half set up. These are warnings, because
// earlier versions accept such files.
//
// `RuleEffect` says which rules are guards.

import NodeSupport
import Proxy

extension ConfigurationReader {
    mutating func checkGuards(_ frontends: [FileFrontend], _ backends: [FileBackend]) {
        // The rules and their positions correspond only if all were read.
        guard report.count == 0 else { return }
        let served = frontends.filter { $0.frontend.mode == .http }
        let settings = backends.isEmpty ? [.placeholder] : backends.map(\.backend.settings)
        let routes = FileRoute.all(of: served.map(\.frontend), to: backends.map(\.backend))
        let routesByBackend = Dictionary(grouping: routes, by: \.backendIndex)
        let start = report.guardFindings.count
        let backendRules = backends.map { $0.backend.requestRules.isEmpty ? [] : elements($0.rules) }
        let backendLists = backends.indices.map {
            RuleList(
                owner: .backend(backends[$0].backend.name), rules: settings[$0].requestRules, origins: backendRules[$0])
        }
        for (index, list) in backendLists.enumerated() where !list.rules.isEmpty {
            checkArrival(list, through: routesByBackend[index] ?? [])
            checkRules(list)
        }
        var lists: [RuleList] = []
        for file in served {
            let list = RuleList(
                owner: .frontend(file.frontend.name), rules: file.frontend.settings.requestRules,
                origins: elements(file.element.member("rules")))
            checkRules(list)
            checkHeaders(of: file.frontend, list, settings)
            checkHTTPS(file, list.origins, among: frontends.map(\.frontend))
            lists.append(list)
        }
        var search = BypassSearch(served.map(\.frontend), settings, routes: routes, bufferBytes: bufferBytes)
        for bypass in search.bypasses(of: lists.map(\.indices)) {
            report.record(
                .bypassed(.request(url: bypass.url, bypass.way)), of: bypass.passed.rule,
                in: lists[bypass.passed.frontend], entrance: bypass.frontend)
        }
        report.isBypassSearchComplete = search.isComplete
        let findings = Dictionary(grouping: report.guardFindings, by: \.key)
        for detour in search.detours() {
            let (list, rule) =
                switch detour.passed {
                case .frontend(let index, let rule): (lists[index], rule)
                case .backend(let index, let rule): (backendLists[index], rule)
                }
            guard list.indices.contains(rule),
                !findings[list.origins[rule].path, default: []].contains(where: { detour.kind.repeats($0.kind) })
            else { continue }
            report.record(.bypassed(.detour(detour.kind, url: detour.url, backend: detour.backend)), of: rule, in: list)
        }
        report.warnOfGuardFindings(from: start)
    }

    mutating func checkGuards(ofPolicy rules: [RequestRule], _ setting: Setting) {
        guard report.count == 0 else { return }
        let start = report.guardFindings.count
        let list = RuleList(owner: .policy(key: setting.path), rules: rules, origins: elements(setting))
        checkRules(list)
        report.warnOfGuardFindings(from: start)
    }

    mutating func elements(_ list: Setting?) -> [Setting] { list?.elements("a list", &report) ?? [] }

    private mutating func checkRules(_ list: RuleList) {
        warnOfHeldGuards(list.rules, list.origins)
        var responding: [Int] = []
        for (index, (rule, origin)) in zip(list.rules, list.origins).enumerated() {
            checkVariables(origin)
            if rule.effect.isGuard {
                checkSyntax(origin)
                if !responding.isEmpty { checkShadows(of: index, in: list, after: responding) }
            } else if rule.answer != nil, rule.exceptions.isEmpty {
                responding.append(index)
            }
        }
    }

    /// Finds the earlier redirects and fixed responses that take requests of a guard.
    private mutating func checkShadows(of index: Int, in list: RuleList, after responding: [Int]) {
        let cases = list.rules[index].cases
        for earlier in responding {
            let rule = list.rules[earlier]
            guard cases.contains(where: rule.covers) else { continue }
            let isWhole = cases.allSatisfy(rule.covers)
            report.record(.shadowed(by: earlier, isWhole ? .whole : .part), of: index, in: list)
            if isWhole { return }
        }
    }

    // MARK: syntax

    /// Warns of a condition that is written in the syntax of another key or program, and so matches nothing.
    private mutating func checkSyntax(_ rule: Setting) {
        for key in ["path", "pathIs", "pathEnds"] {
            for (origin, text) in texts(rule.member(key)) {
                let inner = key == "path" ? text.trimmingPrefix("*").dropLast(text.hasSuffix("*") ? 1 : 0) : text[...]
                if Self.isPattern(text) || inner.contains("*") || inner.contains("/:") || inner.contains("{") {
                    warnOfLiteral(origin, "use pathMatches for a regular expression")
                } else if inner.contains(",/") || inner.contains(",.") {
                    warnOfLiteral(origin, "write several values as a list")
                } else if key == "pathEnds" || text.hasPrefix("*"), RequestPath.normalized("/x" + inner) != "/x" + inner
                {
                    warnOfLiteral(origin, "write it as it stands in the decoded path, without parameters")
                }
            }
        }
        // `admin.*` is a usual way to match the first label of Host.
        for (origin, text) in namedTexts(rule.member("header"))
        where Self.isPattern(
            origin.path.lowercased().hasSuffix(".host") && text.hasSuffix("*") ? String(text.dropLast()) : text)
            || text.dropFirst().dropLast().contains("*") && !text.contains("*/*")
        {
            warnOfLiteral(origin, "write * only at either end, or use headerMatches")
        }
        for (origin, text) in namedTexts(rule.member("query"))
        where text != "*" && (Self.isPattern(text) || text.contains("*")) {
            warnOfLiteral(origin, "list the values, or write true for any value")
        }
        for (origin, text) in texts(rule.member("pathMatches")) {
            let start = text.trimmingPrefix("(?i)")
            if start.hasPrefix("^") && start.dropFirst().first?.isLetter == true && !start.contains("|")
                || start.hasPrefix("~") && start.count > 2 || start.hasPrefix("/^")
            {
                report.warn(origin, "matches no path, because a path begins with \"/\"; write it as in \"^/admin\"")
            } else if text.firstRange(of: "\\?").map({ text[$0.upperBound...].contains("=") }) == true {
                report.warn(origin, "doesn't see the query; use the key query")
            }
        }
        for (origin, text) in texts(rule.member("hostMatches")) where text.contains("://") || Self.endsWithPort(text) {
            report.warn(origin, "matches no host, because it sees neither scheme nor port; remove them")
        }
    }

    /// Whether a text looks like a regular expression.
    private static func isPattern(_ text: String) -> Bool {
        // In `Mozilla/5.*` and `/.*`, the star is the wildcard.
        let endsWithWildcard = text.hasSuffix(".*") && text.dropLast(2).last.map { $0.isNumber || $0 == "/" } == true
        let rest = endsWithWildcard ? text.dropLast() : text[...]
        return text.hasPrefix("^") || text.hasSuffix("$") || text.hasPrefix("~")
            || [".*", ".+", "|", "(?", "\\", "]+", "[0-9", "[a-z"].contains { rest.contains($0) }
    }

    private static func endsWithPort(_ pattern: String) -> Bool {
        let parts = pattern.split(separator: ":")
        return parts.count == 2 && !pattern.contains("|") && UInt16(parts[1].prefix { $0 != "$" }) != nil
    }

    private mutating func warnOfLiteral(_ origin: Setting, _ remedy: String) {
        report.warn(origin, "\(origin.shown) is compared literally, so this guard may never apply; \(remedy)")
    }

    /// Warns of the variables of nginx and haproxy, which would be sent as they stand.
    private mutating func checkVariables(_ rule: Setting) {
        let keys = ["setRequestHeaders", "addRequestHeaders", "setResponseHeaders", "addResponseHeaders"]
        let known = [
            "$host": "{host}", "$http_host": "{host}", "$server_name": "{host}", "$request_uri": "{path}",
            "$uri": "{path}", "$args": "{query}", "$remote_addr": "{client}", "$request_id": "{requestId}",
            "$proxy_add_x_forwarded_for": "{client}", "$scheme": "the scheme itself", "%[src]": "{client}",
            "%[hdr(host)]": "{host}", "%[path]": "{path}",
        ]
        for (origin, text) in texts(rule.member("redirect")) + keys.flatMap({ namedTexts(rule.member($0)) })
        where text.utf8.contains(where: { $0 == UInt8(ascii: "$") || $0 == UInt8(ascii: "[") }) {
            guard let (name, remedy) = known.filter({ text.contains($0.key) }).min(by: { $0.key < $1.key }) else {
                continue
            }
            report.warn(origin, "\(name) isn't a placeholder, and would be sent as it stands; write \(remedy)")
        }
    }

    /// The strings of a value that is one string or a list.
    mutating func texts(_ setting: Setting?) -> [(Setting, String)] {
        guard let setting else { return [] }
        if case .string(let text) = setting.value.content { return [(setting, text)] }
        guard case .array = setting.value.content else { return [] }
        return elements(setting).flatMap { texts($0) }
    }

    /// The strings of all members of an object.
    private mutating func namedTexts(_ setting: Setting?) -> [(Setting, String)] {
        guard let setting, case .object(let members) = setting.value.content else { return [] }
        return members.flatMap { texts(Setting(value: $0.value, path: "\(setting.path).\($0.key.printable)")) }
    }

    // MARK: headers

    /// Warns of a frontend's rules that examine a header which is never there, or which any client can write.
    private mutating func checkHeaders(
        of frontend: Configuration.Frontend, _ list: RuleList, _ backends: [BackendSettings]
    ) {
        let rules = list.rules
        guard rules.contains(where: { !$0.examinedHeaders.isEmpty }) else { return }
        let reached = (frontend.settings.reachedBackends + frontend.routes.map(\.backend)).flatMap {
            backends[$0].requestRules
        }
        var absent = Set((rules + reached).flatMap(\.identityHeaders).map(RequestRule.folded))
        absent.subtract(["authorization", "cookie"])
        let verified = Set(rules.flatMap(\.identityHeaders).map(RequestRule.folded))
        for (index, rule) in zip(list.indices, rules) {
            let isDirect = frontend.trustedProxies.isEmpty
            let excepting = rule.effect.isGuard && isDirect ? rule.exceptingHeaders : []
            if let name = rule.examinedHeaders.first(where: { absent.contains(RequestRule.folded($0)) }) {
                report.record(.idle(.precedesLogin(header: name, login: nil)), of: index, in: list)
            } else if let name = rule.examinedHeaders.first(where: RequestRule.isCertificateHeader),
                !frontend.asksForCertificates, isDirect
            {
                report.record(.idle(.noCertificate(header: name)), of: index, in: list)
            } else if let name = excepting.first(where: RequestRule.namesClient) {
                report.record(.bypassed(.forgedClient(header: name)), of: index, in: list, entrance: frontend.name)
            } else if let name = excepting.first(where: {
                RequestRule.namesUser($0) && !verified.contains(RequestRule.folded($0))
            }) {
                report.record(.bypassed(.unverifiedUser(header: name)), of: index, in: list, entrance: frontend.name)
            }
            absent.subtract((rule.forwardAuth?.copiedHeaders ?? []).map(RequestRule.folded))
        }
    }

    // MARK: HTTPS

    private mutating func checkHTTPS(_ file: FileFrontend, _ origins: [Setting], among all: [Configuration.Frontend]) {
        let frontend = file.frontend
        if frontend.tls != nil, frontend.port == 80 {
            report.warn(file.setting, "is the port of plain HTTP, but the frontend has tls; use port 443")
        }
        // A proxy in front may terminate TLS.
        guard frontend.trustedProxies.isEmpty, frontend.acceptProxy.isEmpty, !frontend.isClientSecure else { return }
        let hasCertificates = !certificates.isEmpty || !orderedSites.isEmpty || docker?.acme != nil
        let tls = hasCertificates ? "tls: true" : "tls: { acme: true }"
        if frontend.tls == nil, frontend.port == 443 {
            report.warn(
                file.setting,
                "is the port of HTTPS, but the frontend has no TLS, so browsers can't connect; add \(tls)")
        }
        var redirects = frontend.redirects ? [file.element.member("redirect")] : []
        for (rule, origin) in zip(frontend.requestRules, origins)
        where rule.isCommon && ["https://{host}", "https://{host}{path}"].contains(rule.redirection?.description) {
            redirects.append(origin)
        }
        guard case let origin?? = redirects.first else { return }
        if frontend.tls != nil, frontend.port == 443 {
            report.warn(origin, "redirects HTTPS to itself in a loop; move the rule to the frontend of port 80")
        } else if !all.contains(where: { $0.tls != nil || $0.port == 443 }) {
            report.warn(origin, "redirects to HTTPS, but no frontend serves it; add one with port: 443, \(tls)")
        }
    }
}

extension GuardFinding.Detour {
    /// Whether the warning of a guard's finding already describes such a detour.
    fileprivate func repeats(_ finding: GuardFinding.Kind) -> Bool {
        guard case .bypassed(.request(_, let way)) = finding else { return false }
        return self == .rewrite && !way.prefix.isEmpty
    }
}

extension RequestRule {
    /// The headers that can exempt a request.
    var exceptingHeaders: [String] {
        var exceptional = RequestRule()
        exceptional.exceptions = exceptions
        return exceptional.examinedHeaders
    }

    /// Whether proxies and CDNs write the client's address into this header.
    static func namesClient(_ header: String) -> Bool {
        let name = folded(header)
        return name == "x-forwarded-for"
            || ["-real-ip", "-client-ip", "-connecting-ip"].contains(where: name.hasSuffix)
    }

    /// The rule's conditions once for each of its hosts and paths, or only once if there are many.
    fileprivate var cases: [[RuleCondition]] {
        conditions.reduce([[]]) { cases, condition in
            guard case .text(let part, let patterns) = condition, part == .host || part == .path,
                cases.count * patterns.count <= 64
            else { return cases.map { $0 + [condition] } }
            return cases.flatMap { start in patterns.map { start + [.text(part, [$0])] } }
        }
    }

    /// Whether the rule's conditions obviously hold for every request that meets these.
    func covers(_ own: [RuleCondition]) -> Bool {
        conditions.allSatisfy { wider in own.contains { $0.implies(wider) } }
    }
}
