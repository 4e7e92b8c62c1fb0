// RequestRules: the actions of `frontends[].rules` and `backends[].rules`: redirects, fixed responses,
// backend selection, and rewriting of paths and headers.
// The conditions are in Rules/Conditions.swift.

import NodeSupport
package import Proxy

extension Configuration {
    package struct RequestRule: Conditional, Equatable {
        package var conditions = Conditions()
        package var unless: [Conditions] = []
        package var redirection: RuleText?
        package var status: Int?
        package var answer: Int?
        var bodyText: Body?
        var bodyFile: Body?
        var contentType: String?
        package var rateLimit: RateLimit?
        package var forwardAuth: ForwardAuth?
        /// The index of `forwardAuth`'s backend.
        var loginBackend = 0
        package var users = UserList(realm: "", hashes: [:])
        var realm: String?
        /// Index into `backends`. It changes with the file's order.
        package var backend: Int?
        var backendName: String?
        package var strippedPath: String?
        package var newPath: String?
        package var rewritesLocation = false
        package var fields = FieldLists()

        package struct FieldLists: Sendable, Equatable {
            var setInRequests: [FieldChange] = []
            var addedToRequests: [FieldChange] = []
            var removedFromRequests: [FieldChange] = []
            var setInResponses: [FieldChange] = []
            var addedToResponses: [FieldChange] = []
            var removedFromResponses: [FieldChange] = []
            var replacedInResponses: [FieldReplacement] = []

            package init() {}
        }

        package static func == (left: RequestRule, right: RequestRule) -> Bool {
            // The indexes of backends don't count, because they change with the file's order.
            keyTable.differences(left, right).isEmpty
        }

        static let keyTable = KeyTable(
            "frontends[].rules[]",
            """
            A rule applies to requests that match all of its conditions, or to every request if it has none. A list
            matches if any element does. The first matching rule with `answer`, `redirect` or `backend` handles the
            request, but it reaches a server only after passing every guard that matches it. Every
            matching rule applies its header changes. `backends[].rules` has the same keys.
            """,
            RequestRule()
        ) {
            Conditions.keys()
            Key(
                "unless", \.unless, .conditions,
                "Exceptions: an object with the condition keys above, or a list of such objects. The rule skips requests that match one.",
                onChange: .exception
            )
            Key(
                "redirect", optional: \.redirection, .redirection,
                """
                Redirects to a path or URL. If the URL has no path, the request's path and query are appended. The
                placeholders `{host}`, `{path}`, `{query}`, `{client}` and `{requestId}` expand to the request's values.
                `{1}` or `{name}` expands to a group of `pathMatches`, `hostMatches` or `headerMatches`.
                """, onChange: .sample)
            Key(
                "status", optional: \.status, .redirectionStatus, "The status code of `redirect`. By default 302.",
                onChange: .sample)
            Key(
                "answer", optional: \.answer, .answerStatus,
                "Responds with this status code, such as 403 to deny a request. `errorPages` can supply the body.",
                onChange: .sample.consent(if: .denialEnded, Impact.weakensGuard))
            Key("body", optional: \.bodyText, .bodyText, "The body of `answer`.", onChange: .sample)
            Key(
                "bodyFile", optional: \.bodyFile, .bodyFile,
                "A file with the body of `answer`, up to 1 MiB.", onChange: .sample)
            Key(
                "contentType", optional: \.contentType, .contentType,
                "The content type of the body. By default plain text for `body`, and that of a `bodyFile` ending in `.html`, `.json` or `.txt`.",
                onChange: .harmless
            )
            Key(
                "rateLimit", optionalObject: \.rateLimit, RateLimit.keyTable,
                "Responds with 429 and `Retry-After` to requests beyond a rate. The others continue to the next rules.",
                onChange: .sample.consent(if: .slowed, Impact.adjustsGuard).consent(if: .altered, Impact.altersGuard))
            Key(
                "users", \.users, .userFile,
                """
                Requires HTTP basic authentication against this htpasswd file (`htpasswd -B`). Requests without valid
                credentials get 401. The others continue to the next rules.
                """,
                onChange: .sample.consent(if: .removed, Impact.weakensGuard).consent(if: .losesEntry, Impact.locksOut))
            Key(
                "realm", optional: \.realm, .realm,
                "The basic authentication realm for `users`, which browsers show in the password prompt. By default `restricted`.",
                onChange: .harmless
            )
            Key(
                "forwardAuth", optionalObject: \.forwardAuth, ForwardAuth.keyTable,
                """
                Asks a login service about each request. With 2xx, the request continues to the next rules. Any other
                response goes to the client, and no response means 503.
                """, onChange: .sample.consent(if: .altered, Impact.altersGuard))
            Key(
                "backend", optional: \.backendName, Form("NAME", digested: { .text($0) }),
                "Sends the request to this backend, overriding `routes`. Only in a frontend's rules.", onChange: .sample
            )
            Key(
                "stripPath", optional: \.strippedPath, .pathStart,
                "Removes this prefix from the path. With `/api`, the server gets `/api/users` as `/users`.",
                onChange: .sample)
            Key(
                "replacePath", optional: \.newPath, .newPath,
                """
                Replaces the part of the path that the rule's `path` or `pathIs` matched. With `pathMatches`, it replaces
                the whole path and may add a query. It may use groups, such as `{1}`.
                """, onChange: .sample)
            Key(
                "rewriteLocation", \.rewritesLocation, .flag,
                "Reverses the rule's `stripPath` or `replacePath` in redirects, for an application under a sub-path. It also repairs what `repairRedirects` does, and redirects to a `Host` that a rule has set.",
                onChange: .canary
            )
            Key(
                "setRequestHeaders", \.fields.setInRequests, .changes(.set, inResponse: false),
                """
                Sets request headers, replacing existing ones: `{ "X-Env": "live" }`. Values may use the placeholders of
                `redirect`, and with `tls.clientCA` also `{clientCertificate}` and `{clientCertificateChain}` (DER in
                Base64). If the client sent no such certificate, the header is only removed.
                """, onChange: .canary)
            Key(
                "addRequestHeaders", \.fields.addedToRequests, .changes(.add, inResponse: false),
                "Adds request headers, keeping existing ones with the same name.", onChange: .canary)
            Key(
                "removeRequestHeaders", \.fields.removedFromRequests, .removals(inResponse: false),
                "Removes these headers from the request. `*` at either end of a name is a wildcard: `\"X-B3-*\"`.",
                onChange: .canary)
            Key(
                "setResponseHeaders", \.fields.setInResponses, .changes(.set, inResponse: true),
                "Sets response headers, replacing existing ones. Values may use `{client}`, `{requestId}` and groups such as `{1}`.",
                onChange: .canary
            )
            Key(
                "addResponseHeaders", \.fields.addedToResponses, .changes(.add, inResponse: true),
                "Adds response headers, keeping existing ones with the same name.", onChange: .canary)
            Key(
                "removeResponseHeaders", \.fields.removedFromResponses, .removals(inResponse: true),
                "Removes these headers from the response. `*` at either end of a name is a wildcard.", onChange: .canary
            )
            Key(
                "replaceResponseHeaders", \.fields.replacedInResponses, .replacements,
                """
                Replaces the first match of a regular expression in each line of a server's header:
                `{ "Set-Cookie": { "^(session=.*)$": "{1}; Secure" } }`. The new text may use the expression's groups, or be empty.
                """, onChange: .canary)
        }

        /// Framing and connection headers, which rules can't change.
        package static let ownFields: Set = [
            "connection", "content-length", "transfer-encoding", "te", "trailer", "upgrade", "keep-alive",
            "proxy-connection", "expect",
        ]

        /// A header that `removal` matches, although rules can't remove it.
        package static func ownField(in removal: FieldChange, inResponse: Bool) -> String? {
            (ownFields.sorted() + (inResponse ? [] : ["host"])).first(where: removal.covers)
        }

        /// The rule determines who responds: Triad itself or a backend.
        var isDecision: Bool { redirection != nil || answer != nil || backendName != nil }
        /// The rule matches every request.
        var isCommon: Bool { conditions.isEmpty && unless.isEmpty }
        /// The rule leaves no request to later rules, routes or the default backend.
        package var decidesAll: Bool { isCommon && isDecision }
        var changesPath: Bool { strippedPath != nil || newPath != nil }

        /// The rule for the data plane.
        package var settings: Proxy.RequestRule {
            var rule = Proxy.RequestRule()
            rule.conditions = conditions.settings
            rule.exceptions = conditions.exceptions + unless.map(\.settings)
            rule.backend = backend
            rule.users = users.isEmpty ? nil : users
            rule.users?.realm = realm ?? "restricted"
            if let answer { rule.answer = .status(answer) }
            if let redirection { rule.answer = .redirection(Redirection(redirection, status: status ?? 302)) }
            if let answer, let body = bodyFile ?? bodyText {
                rule.body = ErrorPage(
                    status: answer, contentType: contentType ?? body.impliedType ?? "", body: body.bytes)
            }
            rule.rateLimit = rateLimit?.settings
            rule.forwardAuth = forwardAuth.map {
                .init(backend: loginBackend, path: $0.path, copiedHeaders: $0.copiedHeaders)
            }
            rule.path = pathChange
            rule.repairsLocation = rewritesLocation
            rule.replacements = fields.replacedInResponses
            rule.requestFields = Self.ordered(fields.setInRequests + fields.addedToRequests, fields.removedFromRequests)
            rule.responseFields = Self.ordered(
                fields.setInResponses + fields.addedToResponses, fields.removedFromResponses)
            return rule
        }

        /// Removals with wildcards come first, so that they spare the headers that the same rule writes.
        private static func ordered(_ written: [FieldChange], _ removed: [FieldChange]) -> [FieldChange] {
            removed.filter(\.hasWildcard) + written + removed.filter { !$0.hasWildcard }
        }

        var pathChange: PathChange? {
            let prefix = newPath == nil ? strippedPath : (conditions.paths + conditions.exactPaths).first
            let replacesAll = newPath != nil && !conditions.pathPatterns.isEmpty
            guard let from = replacesAll ? "/" : prefix else { return nil }
            func withoutSlash(_ path: String) -> String { path.hasSuffix("/") ? String(path.dropLast()) : path }
            let to = newPath.map { replacesAll ? $0 : withoutSlash($0) } ?? ""
            let endsInSegment = !replacesAll && newPath != nil && conditions.paths.first?.hasSuffix("*") == true
            let start = endsInSegment ? String(from.dropLast()) : from
            var change = PathChange(from: RequestPath.normalized(start), to: to)
            change.endsInSegment = endsInSegment
            let template = RuleText(to, values: [], hasCaptures: !conditions.patternSettings.isEmpty)
            if replacesAll || !template.captures.isEmpty {
                (change.template, change.replacesAll) = (template, replacesAll)
            }
            if rewritesLocation { change.locationPrefix = start == "/" ? start : withoutSlash(start) }
            return change
        }
    }
}

extension Redirection {
    /// Keeps the request's path and query unless the target specifies them.
    fileprivate init(_ target: RuleText, status: Int) {
        var target = target
        // A capture after a complete host name is a path. Without a slash, a client could extend the name.
        if target.pieces.count > 1, case .capture? = target.pieces.last {
            let start = RuleText(target.pieces.dropLast()).description
            let authority = start.firstRange(of: "://").map { start[$0.upperBound...] } ?? ""
            if let last = authority.last, !".:".contains(last), !authority.contains(where: { "/?#".contains($0) }) {
                target.pieces.insert(.text("/"), at: target.pieces.count - 1)
            }
        }
        let text = target.description
        let rest = text.firstRange(of: "://").map { text[$0.upperBound...] }
        let replacesAll = rest.map { $0.contains { "/?#".contains($0) } || $0.contains("{path}") } ?? true
        let namesQuery = text.contains { "?#".contains($0) } || text.contains("{query}")
        // A trailing question mark drops the query.
        if case .text(let end)? = target.pieces.last, end.hasSuffix("?") {
            target.pieces[target.pieces.count - 1] = .text(String(end.dropLast()))
        }
        self.init(status: status, target: target, keepsPath: !replacesAll, keepsQuery: !namesQuery)
    }
}

// MARK: forms

extension Form where Value == [Configuration.Conditions] {
    fileprivate static var conditions: Form {
        typealias Conditions = Configuration.Conditions
        return Form(.oneOrList(.object(Conditions.keyTable)), digested: { .objects(Conditions.keyTable, $0) }) {
            setting, reader in
            var elements = [setting]
            if case .array = setting.value.content {
                elements = setting.elements("a list of objects with conditions", &reader.report) ?? []
            }
            return elements.compactMap { element in
                let before = reader.report.count
                guard let found = reader.object(element, Conditions.keyTable)?.value else { return nil }
                if found.isEmpty, reader.report.count == before {
                    reader.report.add(element, "has no condition, so the rule would never apply")
                }
                if !found.notFrom.isEmpty {
                    reader.report.add(element, "notFrom isn't allowed in unless; use from")
                }
                if !found.notFromFiles.isEmpty {
                    reader.report.add(element, "notFromFile isn't allowed in unless; use fromFile")
                }
                return found
            }
        }
    }
}

extension Form where Value == RuleText {
    fileprivate static var redirection: Form {
        Form("TEXT", digested: { .text($0.description) }) { $1.redirectionTarget($0) }
    }
}

extension Form where Value == Int {
    fileprivate static var redirectionStatus: Form { status("a redirect status", Redirection.statuses) }
    fileprivate static var answerStatus: Form { status("a status", RuleAnswer.statuses) }

    private static func status(_ what: String, _ known: [Int]) -> Form {
        Form(.integer(200...599, name: "STATUS"), digested: { .number($0) }) { setting, reader in
            if case .integer(let number) = setting.value.content, let status = known.first(where: { $0 == number }) {
                return status
            }
            let list = known.map(String.init).joined(separator: ", ")
            let isAnswer = RuleAnswer.statuses.contains { setting.value.content == .integer($0) }
            let remedy = isAnswer ? "for a fixed response, write answer: \(setting.shown)" : "use one of \(list)"
            reader.report.add(setting, "\(setting.shown) isn't supported as \(what); \(remedy)")
            return nil
        }
    }
}

extension Form where Value == String {
    fileprivate static var pathStart: Form {
        Form("PATH", digested: { .text($0) }) { $1.routePath($0) }
    }

    fileprivate static var newPath: Form {
        Form("PATH", digested: { .text($0) }) { setting, reader in
            reader.readsCaptures ? reader.requestTarget(setting, "/users/{1}") : reader.routePath(setting)
        }
    }
}

extension Form where Value == UserList {
    /// Hashes are secrets.
    fileprivate static var userFile: Form {
        Form("PATH", files: .confidential, digested: { .list($0.names) }) { $1.users($0) }
    }
}

extension Form where Value == String {
    fileprivate static var realm: Form {
        Form("TEXT", digested: { .text($0) }) { setting, reader in
            guard let text = setting.string("a short string, such as \"staff\"", &reader.report) else { return nil }
            if text.utf8.allSatisfy({ (32...126).contains($0) && $0 != 34 && $0 != 92 }), text.utf8.count < 100 {
                return text
            }
            reader.report.add(setting, "must be at most 99 ASCII characters, without quotes or backslashes")
            return nil
        }
    }
}

extension Form where Value == [FieldChange] {
    fileprivate static func changes(_ kind: FieldChange.Kind, inResponse: Bool) -> Form {
        Form(.map("NAME", "TEXT"), digested: { .named($0.map { ($0.name, $0.value.description) }) }) {
            $1.fieldChanges($0, kind, inResponse: inResponse)
        }
    }

    fileprivate static func removals(inResponse: Bool) -> Form {
        Form(.list("NAME"), digested: { .list($0.map(\.name)) }) { setting, reader in
            setting.elements("a list of header names", &reader.report)?.compactMap { element in
                guard let name = element.string("a header's name", &reader.report),
                    reader.mayChange(name, element.value.position, element.path, .remove, inResponse: inResponse)
                else { return nil }
                let change = FieldChange(.remove, name)
                guard let own = Configuration.RequestRule.ownField(in: change, inResponse: inResponse) else {
                    return change
                }
                reader.report.add(
                    element, "\(element.shown) also matches \(own), which is managed by Triad; use a longer pattern")
                return nil
            }
        }
    }
}
