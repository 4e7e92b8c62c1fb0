// RuleChecks: reads a list of rules, and rejects those whose keys don't fit together. The keys are in
// Rules/RequestRules.swift.

import NodeSupport
import Proxy

extension ConfigurationReader {
    static let emptyFrom = "is empty, so the rule applies to every client; list their networks, or remove the key"

    mutating func requestRules(
        _ setting: Setting?, _ backends: [FileBackend], ofBackend: Bool = false, ofPolicy: Bool = false
    )
        -> [Configuration.RequestRule]
    {
        guard let setting else { return [] }
        let example = "a list of rules: rules: [{ path: \"/old\", redirect: \"/new\" }]"
        guard let elements = setting.elements(example, &report) else { return [] }
        var rules: [Configuration.RequestRule] = []
        var catchAll: Configuration.RequestRule?
        for element in elements {
            if ofBackend, let setting = element.member("backend") {
                report.add(setting, "can't be chosen by a backend's rule; move the rule to a frontend")
                continue
            }
            guard let rule = requestRule(element, backends, ofPolicy: ofPolicy) else { continue }
            // The target of a backend's redirect may belong to another backend.
            if !ofBackend { checkCircle(rule, element) }
            if let catchAll, rule.isDecision, catchAll.backend == nil || rule.isCommon || !rule.settings.isGuard {
                report.add(
                    element, "is unreachable, because an earlier rule handles every request; move it before that rule")
            }
            if rule.rateLimit != nil || rule.forwardAuth != nil { checkReached(rule, after: rules, element) }
            if catchAll == nil, rule.decidesAll { catchAll = rule }
            rules.append(rule)
        }
        checkSize(rules.map(\.settings), setting)
        return rules
    }

    /// Rejects a rate limit or login that would never apply, because an earlier rule responds to its requests.
    private mutating func checkReached(
        _ rule: Configuration.RequestRule, after earlier: [Configuration.RequestRule], _ setting: Setting
    ) {
        let own = rule.conditions.settings
        // Earlier versions accept the other cases of `covers`, so `checkShadows` only warns of them.
        func isSameOrBelow(_ wider: TextPattern, _ pattern: TextPattern) -> Bool {
            wider == pattern || wider.subtree.fit == .beginning && wider.subtree.covers(pattern)
        }
        let index = earlier.firstIndex {
            $0.isDecision && $0.backend == nil && $0.unless.isEmpty && $0.conditions.exceptions.isEmpty
                && $0.conditions.settings.allSatisfy { wider in own.contains { $0.implies(wider, by: isSameOrBelow) } }
        }
        guard let index, !(rule.isDecision && earlier[index].isCommon) else { return }
        report.add(
            setting, "would never apply, because rules[\(index)] handles the same requests; move it before that rule")
    }

    private mutating func checkSize(_ rules: [RequestRule], _ setting: Setting) {
        let remedy = "Merge the rules that have the same effect; `host` and `path` accept lists"
        func limit(_ count: Int, _ most: Int, _ what: String) {
            if count > most { report.add(setting, "\(count) \(what); at most \(most). \(remedy)") }
        }
        limit(rules.reduce(0) { $0 + $1.textBytes }, RequestRule.textsBytesMax, "bytes of text in all rules")
        // Which rules with conditions match together is known only at run time.
        let sizes = rules.map { (isCommon: $0.allConditions.isEmpty, bytes: $0.responseBytes) }
        let bytes =
            sizes.filter(\.isCommon).reduce(0) { $0 + $1.bytes }
            + (sizes.filter { !$0.isCommon }.map(\.bytes).max() ?? 0)
        if bytes > bufferBytes / 2 {
            report.add(
                setting,
                "adds \(bytes) bytes of headers to one response; at most \(bufferBytes / 2). Shorten them, or raise limits.buffer"
            )
        }
    }

    private mutating func requestRule(
        _ element: Setting, _ backends: [FileBackend], ofPolicy: Bool
    ) -> Configuration.RequestRule? {
        let before = report.count
        readsCaptures = Configuration.Conditions.patternKeys.contains { element.member($0) != nil }
        guard !refusesConnectionKeys(in: element),
            let (found, fields) = object(element, Configuration.RequestRule.keyTable)
        else { return nil }
        var rule = found
        if let setting = fields.optional("backend"), let index = backend(setting, backends) {
            (rule.backend, rule.backendName) = (index, backends[index].backend.name)
        }
        if let login = rule.forwardAuth, !login.backendName.isEmpty,
            let setting = fields.optional("forwardAuth")?.member("backend")
        {
            if !ofPolicy || backendIndices[login.backendName] != nil {
                let index = backend(setting, backends)
                // The rules of labels are read without the backends, and `MiddlewareChain` checks their logins.
                if let index, backends.indices.contains(index), backends[index].backend.servesFiles {
                    report.add(setting, Configuration.Backend.refusalOfLogins(for: login.backendName))
                }
                rule.loginBackend = index ?? 0
            } else if login.container == nil {
                report.add(
                    setting,
                    "no backend is named \(setting.shown); for a container, write \"\(login.backendName):PORT\"")
            }
        }
        guard report.count == before else { return nil }
        let decisions = ["redirect", "answer", "backend"].filter { fields.optional($0) != nil }
        if decisions.count > 1 {
            report.add(element, "has \(decisions.joined(separator: " and ")), but a rule can have only one of them")
        }
        let settings = rule.settings
        if settings.answer != nil, rule.changesPath || !settings.requestFields.isEmpty {
            report.add(
                element,
                "responds without a server, so changing the path or request headers has no effect; split it into two rules"
            )
        }
        if !settings.changesFields, !rule.isDecision, !rule.changesPath, settings.effect != .checks {
            report.add(element, "has no action; add one, such as answer: 403, redirect: \"/new\" or backend: \"api\"")
        }
        if rule.status != nil, rule.redirection == nil, let setting = fields.optional("status") {
            report.add(setting, "applies only to redirect; for a fixed response, write answer: \(setting.shown)")
        }
        // Earlier versions accept this, so it is no error.
        if rule.conditions.from.isEmpty, let setting = fields.optional("from") { report.warn(setting, Self.emptyFrom) }
        checkPathChange(rule, fields)
        checkCaptures(settings, fields)
        checkBody(rule, fields)
        return rule
    }

    private mutating func checkPathChange(_ rule: Configuration.RequestRule, _ fields: Fields) {
        let change = rule.pathChange
        if let setting = fields.optional("replacePath"), change?.replacesAll != true {
            if rule.conditions.paths.count + rule.conditions.exactPaths.count != 1
                || rule.conditions.paths.contains(where: { $0.hasPrefix("*") })
            {
                report.add(setting, "needs exactly one path or pathIs to replace in the same rule")
            } else if rule.newPath?.contains("?") == true {
                report.add(setting, "can add a query only if it replaces the whole path; use pathMatches")
            }
        }
        guard rule.rewritesLocation, let setting = fields.optional("rewriteLocation"), let change else { return }
        guard !change.replacesAll else {
            return report.add(
                setting, "can't reverse a pattern; use stripPath or replacePath with path, or give it a rule of its own"
            )
        }
        if max(change.locationPrefix?.utf8.count ?? 0, change.to.utf8.count) > PathChange.locationPrefixBytesMax {
            report.add(setting, "needs prefixes of at most \(PathChange.locationPrefixBytesMax) bytes")
        }
    }

    /// Rejects a redirect whose target matches the same rule.
    private mutating func checkCircle(_ rule: Configuration.RequestRule, _ setting: Setting) {
        guard let target = rule.redirection?.description, target.hasPrefix("/"), !target.contains("{"),
            rule.unless.isEmpty, rule.conditions.exactPaths.isEmpty, rule.conditions.pathEnds.isEmpty,
            rule.conditions.parameters.isEmpty, rule.conditions.pathPatterns.isEmpty
        else { return }
        let path = String(target.prefix { !"?#".contains($0) })
        let paths = rule.conditions.paths
        let text = "causes a redirect loop, because it also matches \"\(path)\"; add unless: { pathIs: \"\(path)\" }"
        if paths.isEmpty || paths.contains(where: { TextPattern($0, .segments).matches(path) }) {
            report.add(setting, text)
        } else if paths.map(Configuration.Conditions.pathPattern).contains(where: {
            $0.matches(RequestPath.normalized(path))
        }) {
            // Earlier versions accept a loop through a wildcard or an escape, so it is no error.
            report.warn(setting, text)
        }
    }

    /// Parses a string with placeholders such as `{host}`.
    private mutating func ruleText(
        _ setting: Setting, _ what: String, _ known: [RuleText.Value], bytesMax: Int = RequestRule.textBytesMax
    ) -> RuleText? {
        guard let text = setting.string(what, &report), isShort(setting, text, bytesMax: bytesMax) else { return nil }
        var unknown: String?
        let parsed = RuleText(text, values: known, hasCaptures: readsCaptures) { unknown = unknown ?? $0 }
        guard let unknown else { return parsed }
        let list = known.map { "{\($0.rawValue)}" }.joined(separator: ", ")
        report.add(setting, "{\(unknown)} isn't a valid placeholder here; use \(list)")
        return nil
    }

    /// Parses a path that may have a query.
    mutating func requestTarget(_ setting: Setting, _ example: String) -> String? {
        guard let text = setting.string("a path, such as \"\(example)\"", &report), isShort(setting, text) else {
            return nil
        }
        if text.hasPrefix("/"), text.utf8.allSatisfy({ (33...126).contains($0) }), !text.contains("#") { return text }
        report.add(setting, "\(setting.shown) isn't a path: it must start with \"/\" and be URL-encoded")
        return nil
    }

    mutating func users(_ setting: Setting) -> UserList? {
        let remedy = "create it with `htpasswd -B -c FILE USER`, on every node"
        guard let name = setting.string("the path of an htpasswd file", &report) else { return nil }
        let path = resolve(name)
        if let known = userFiles[path] { return known }
        guard let text = secretFile(setting, name, isList: true, remedy: remedy) else { return nil }
        let file = UserFile(text)
        let unusable = file.unusableLines.first.map { line in
            "\(path): line \(line)\(file.unusableLines.count > 1 ? " (and \(file.unusableLines.count - 1) more)" : "") has no "
                + "NAME:HASH with a hash that this machine can check within a second or two (bcrypt up to cost 15, SHA-512, yescrypt)"
        }
        if file.users.isEmpty, text.contains(Character("\r")), !text.utf8.contains(UInt8(ascii: "\n")) {
            report.add(setting, "\(path) ends its lines with CR alone; save it with LF line ends, on every node")
        } else if file.users.isEmpty {
            report.add(setting, "\(unusable ?? "\(path) lists no users"); \(remedy)")
        } else if let unusable {
            report.warn(setting, "\(unusable), so its user can't log in; set a password with `htpasswd -B`")
        }
        userFiles[path] = file.users
        return file.users
    }

    mutating func redirectionTarget(_ setting: Setting) -> RuleText? {
        let what = "a redirect target: \"/new\" or \"https://www.example.com\""
        guard let text = ruleText(setting, what, RuleText.Value.allCases.filter { !$0.isCertificate }) else {
            return nil
        }
        let shown = text.description
        guard shown.utf8.allSatisfy({ (33...126).contains($0) }) else {
            report.add(setting, "must contain only visible ASCII characters without spaces (escape others as %XX)")
            return nil
        }
        if let scheme = shown.firstRange(of: "://"), !shown[..<scheme.lowerBound].isEmpty,
            !shown[scheme.upperBound...].isEmpty, !shown[..<scheme.upperBound].contains("{")
        {
            return text
        }
        guard shown.hasPrefix("/"), !["//", "/{path}", "/\\"].contains(where: { shown.hasPrefix($0) }) else {
            // Browsers read `//host` as another host, and the client controls how `{path}` begins.
            let remedy =
                shown == "https"
                ? "write \"https://{host}\""
                : "write a path that begins with one \"/\", or a full URL, such as \"https://{host}{path}\""
            report.add(setting, "\(setting.shown) isn't a valid redirect target; \(remedy)")
            return nil
        }
        return text
    }

    mutating func fieldChanges(
        _ setting: Setting, _ kind: FieldChange.Kind, inResponse: Bool
    ) -> [FieldChange]? {
        let example = "{ \"X-Env\": \"live\" }"
        guard case .object(let members) = setting.value.content else {
            report.add(setting, "expected headers: \(example), found \(setting.value.kind)")
            return nil
        }
        let known = RuleText.Value.allCases.filter { !inResponse || $0.responseBytesMax != nil }
        return members.compactMap { member in
            let field = Setting(value: member.value, path: "\(setting.path).\(member.key.printable)")
            guard mayChange(member.key, member.keyPosition, field.path, kind, inResponse: inResponse),
                let value = ruleText(field, "a header value", known, bytesMax: bufferBytes / 2)
            else { return nil }
            let text = value.description
            guard text.utf8.allSatisfy({ (32...126).contains($0) }), text == text.trimmed else {
                report.add(field, "must contain only ASCII characters, without leading or trailing spaces")
                return nil
            }
            return FieldChange(kind, member.key, value)
        }
    }

    mutating func mayChange(
        _ name: String, _ position: JSON5.Position?, _ path: String, _ kind: FieldChange.Kind, inResponse: Bool
    ) -> Bool {
        guard token(name[...]) != nil, name.utf8.count <= RequestRule.textBytesMax else {
            report.add(position, path, "\"\(name.printable)\" isn't a valid header name")
            return false
        }
        if Configuration.RequestRule.ownFields.contains(name.lowercased()) {
            report.add(position, path, "is managed by Triad and can't be changed")
            return false
        }
        if !inResponse, kind != .set, name.lowercased() == "host" {
            report.add(
                position, path,
                "can't be added or removed, because every request has exactly one; use setRequestHeaders to change it")
            return false
        }
        return true
    }
}

extension RuleCondition {
    /// Whether every request that meets this condition obviously meets the other one too.
    /// - Parameter covers: compares a pattern of the other condition with one of this.
    func implies(_ other: RuleCondition, by covers: (TextPattern, TextPattern) -> Bool = { $0.covers($1) }) -> Bool {
        guard case .text(let part, let own) = self, case .text(part, let wider) = other, !own.isEmpty else {
            return self == other
        }
        return own.allSatisfy { pattern in wider.contains { covers($0, pattern) } }
    }
}
