// Conditions: the conditions of rules: host, path, method, headers, query, client, scheme.

package import Proxy

/// An object that has the condition keys.
protocol Conditional: Sendable {
    var conditions: Configuration.Conditions { get set }
}

extension Configuration.Conditions: Conditional {
    var conditions: Self {
        get { self }
        set { self = newValue }
    }
}

extension Configuration {
    /// All conditions must match. A list matches if any of its elements does.
    package struct Conditions: Sendable, Equatable {
        /// Host patterns, as in routes.
        package var hosts: [String] = []
        /// Path prefixes, matched by whole segments.
        package var paths: [String] = []
        package var exactPaths: [String] = []
        package var pathEnds: [String] = []
        package var methods: [String] = []
        package var headers: [Choices] = []
        package var parameters: [Choices] = []
        package var pathPatterns: [RegularExpression] = []
        package var hostPatterns: [RegularExpression] = []
        package var headerPatterns: [HeaderPatterns] = []
        package var from: [Network] = []
        package var notFrom: [Network] = []
        package var fromFiles: [AddressList] = []
        package var notFromFiles: [AddressList] = []
        package var scheme: Scheme?

        package init() {}

        package enum Scheme: String, Sendable, CaseIterable { case http, https }

        /// The accepted values of a header or query parameter. Empty `texts` accepts any value.
        package struct Choices: Sendable, Equatable {
            package var name: String
            package var texts: [String]

            package init(name: String, texts: [String]) { (self.name, self.texts) = (name, texts) }
        }

        /// The condition keys, shared by rules and their `unless` objects.
        static func keys<Owner: Conditional>() -> [Key<Owner>] {
            [
                Key(
                    "host", \.conditions.hosts, .oneOrMore("NAME") { $1.routeHost($0) },
                    "Matches the requested host. `*.example.com` matches all subdomains.", onChange: .condition
                ),
                Key(
                    "path", \.conditions.paths, .oneOrMore("PATH") { $1.rulePath($0) },
                    """
                    Matches a path prefix by whole segments: `/v1` matches `/v1` and `/v1/users`, but not `/v10`. `/v1*`
                    also matches `/v10`. `*login*` matches any path that contains `login`.
                    """, onChange: .condition),
                Key(
                    "pathIs", \.conditions.exactPaths, .oneOrMore("PATH") { $1.routePath($0) },
                    "Matches the exact path.", onChange: .condition),
                Key(
                    "pathEnds", \.conditions.pathEnds, .oneOrMore("TEXT") { $1.pathEnd($0) },
                    "Matches a path suffix, such as `[\".css\", \".js\"]`.", onChange: .condition),
                Key(
                    "method", \.conditions.methods, .oneOrMore("METHOD") { $1.ruleMethod($0) },
                    "Matches the request method.", onChange: .condition),
                Key(
                    "header", \.conditions.headers, .conditionHeaders,
                    """
                    Matches header values, ignoring case: `{ "User-Agent": "*bot*" }`. `*` at either end is a wildcard.
                    A list matches any of its values, and `true` matches any value.
                    """, onChange: .condition),
                Key(
                    "query", \.conditions.parameters, .conditionParameters,
                    "Matches decoded query parameters: `{ debug: \"1\" }`. A list matches any of its values, and `true` matches any value.",
                    onChange: .condition
                ),
                Key(
                    "pathMatches", \.conditions.pathPatterns, .patterns(),
                    """
                    Matches the decoded path, without the query, against a regular expression (PCRE2): `"^/u/([0-9]+)$"`.
                    It is case-sensitive unless it begins with `(?i)`. In a guard that controls access, it also matches in any
                    other case unless it begins with `(?-i)`.
                    """, onChange: .condition),
                Key(
                    "hostMatches", \.conditions.hostPatterns, .patterns(ignoresCase: true),
                    "Matches the requested host, without its port, against a regular expression. Host names have no case.",
                    onChange: .condition
                ),
                Key(
                    "headerMatches", \.conditions.headerPatterns, .headerPatterns,
                    "Matches header values against regular expressions: `{ \"User-Agent\": \"(?i)bot|crawler\" }`.",
                    onChange: .condition),
                Key("from", \.conditions.from, .clients, "Matches clients in these networks.", onChange: .condition),
                Key(
                    "notFrom", \.conditions.notFrom, .clients, "Matches clients outside these networks.",
                    onChange: .exception),
                Key(
                    "fromFile", \.conditions.fromFiles, .addressLists,
                    "Matches clients on a list: a file with one address or network on each line. It is reread when it changes.",
                    onChange: .condition
                ),
                Key(
                    "notFromFile", \.conditions.notFromFiles, .addressLists,
                    "Matches clients that are on none of these lists.", onChange: .exception),
                Key(
                    "scheme", \.conditions.scheme, .scheme,
                    "Matches the scheme that the client used to reach Triad or a trusted proxy in front of it.",
                    onChange: .condition),
            ]
        }

        static let keyTable = KeyTable(
            "frontends[].rules[].unless[]", "Exceptions to a rule, with the same condition keys.", Conditions()
        ) { keys() }

        package var isEmpty: Bool { self == Conditions() }

        /// The conditions for the data plane.
        var settings: [RuleCondition] {
            var all: [RuleCondition] = []
            func add(_ part: RequestPart, _ patterns: [TextPattern]) {
                if !patterns.isEmpty { all.append(.text(part, patterns)) }
            }
            add(.host, hosts.map { TextPattern(host: $0) })
            add(.path, paths.map(Self.pathPattern))
            add(.path, exactPaths.map { TextPattern(RequestPath.normalized($0)) })
            add(.path, pathEnds.map { TextPattern($0, .end) })
            add(.method, methods.map { TextPattern($0) })
            all += headers.map { .text(.field($0.name), $0.texts.map(TextPattern.init(wildcards:))) }
            all += parameters.map { .text(.parameter($0.name), $0.texts.map { TextPattern($0) }) }
            if !from.isEmpty { all.append(.source(from)) }
            if !fromFiles.isEmpty { all.append(.listed(fromFiles)) }
            if let scheme { all.append(.isSecure(scheme == .https)) }
            // Regular expressions come last, because they cost most.
            return all + patternSettings
        }

        /// Groups of conditions that exclude a request if any group matches.
        var exceptions: [[RuleCondition]] {
            var all: [[RuleCondition]] = notFrom.isEmpty ? [] : [[.source(notFrom)]]
            if !notFromFiles.isEmpty { all.append([.listed(notFromFiles)]) }
            return all
        }

        static func pathPattern(_ text: String) -> TextPattern {
            switch (text.hasPrefix("*"), text.hasSuffix("*")) {
            case (true, _): TextPattern(String(text.dropFirst().dropLast()), .within)
            case (false, true): TextPattern(RequestPath.normalized(String(text.dropLast())), .beginning)
            case (false, false): TextPattern(RequestPath.normalized(text), .segments)
            }
        }
    }
}

extension Form where Value == [String] {
    /// One string or a list of strings.
    static func oneOrMore(
        _ what: String, _ read: @escaping @Sendable (Setting, inout ConfigurationReader) -> String?
    ) -> Form {
        Form(.oneOrList(.string(what)), digested: { .list($0) }) { setting, reader in
            guard case .array = setting.value.content else { return read(setting, &reader).map { [$0] } }
            guard let elements = setting.elements("a list", &reader.report) else { return nil }
            if elements.isEmpty { reader.report.add(setting, "is empty, so no request would match; remove it") }
            return elements.compactMap { read($0, &reader) }
        }
    }
}

extension Form where Value == [Configuration.Conditions.Choices] {
    fileprivate static var conditionHeaders: Form {
        choices("{ \"User-Agent\": \"*bot*\" }") { token($0[...]) }
    }

    fileprivate static var conditionParameters: Form {
        choices("{ debug: \"1\" }") { name in
            name.isEmpty || !name.utf8.allSatisfy { (33...126).contains($0) && !"&=#".utf8.contains($0) } ? nil : name
        }
    }

    private static func choices(
        _ example: String, name: @escaping @Sendable (String) -> String?
    ) -> Form {
        let syntax = Syntax.map("NAME", .either([.oneOrList("TEXT"), .constant(true)]))
        return Form(syntax, digested: { .named($0.map { ($0.name, $0.texts.joined(separator: "\n")) }) }) {
            setting, reader in
            guard case .object(let members) = setting.value.content, !members.isEmpty else {
                reader.report.add(setting, "expected names and values: \(example), found \(setting.shown)")
                return nil
            }
            return members.compactMap { member in
                let value = Setting(value: member.value, path: "\(setting.path).\(member.key.printable)")
                guard let name = name(member.key) else {
                    reader.report.add(
                        member.keyPosition, value.path, "isn't a valid name; write it as in \(example)")
                    return nil
                }
                reader.refuseVariables(in: value, of: name)
                return reader.choices(value).map { .init(name: name, texts: $0) }
            }
        }
    }
}

extension Form where Value == [Network] {
    /// It shows no default, because an empty list means something else than it seems to.
    fileprivate static var clients: Form {
        let list = networks("the networks of clients: [\"10.0.0.0/8\"]")
        return Form(list.syntax, digested: list.digested, read: list.read)
    }
}

extension Form where Value == Configuration.Conditions.Scheme? {
    fileprivate static var scheme: Form {
        typealias Scheme = Configuration.Conditions.Scheme
        return Form(.words(Scheme.allCases.map(\.rawValue)), digested: { .optional($0?.rawValue) }) {
            $0.choice(Scheme.self, "scheme", &$1.report).map { .some($0) }
        }
    }
}

extension ConfigurationReader {
    /// Parses `true`, a string or a list of strings.
    fileprivate mutating func choices(_ setting: Setting) -> [String]? {
        if case .boolean(true) = setting.value.content { return [] }
        guard case .array = setting.value.content else { return choice(setting).map { $0 == "*" ? [] : [$0] } }
        guard let elements = setting.elements("a list of strings", &report) else { return nil }
        if elements.isEmpty { report.add(setting, "is empty, so no request would match; write true for any value") }
        return elements.compactMap { choice($0) }
    }

    private mutating func choice(_ setting: Setting) -> String? {
        guard let text = setting.string("a string, or true for any value", &report) else { return nil }
        return isShort(setting, text) ? text : nil
    }

    /// Rejects a value such as `Bearer ${KEY}`. That text would be the secret, and every reader of the template knows it.
    /// - Parameter name: of the header or query parameter.
    mutating func refuseVariables(in setting: Setting, of name: String) {
        func isVariable(_ text: Substring) -> Bool {
            let inner = text.dropFirst(2).dropLast()
            return text.hasPrefix("${") && text.hasSuffix("}") && inner.first?.isNumber == false
                && inner.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_") }
        }
        // Outside cookies, `*${NAME}*` is how a rule denies probes such as `${IFS}`.
        let separators = name.lowercased() == "cookie" ? " =;*" : " ="
        for (origin, text) in texts(setting) {
            let values = text.split(whereSeparator: separators.contains)
            guard let variable = values.first(where: isVariable), let advice = Setting.variableAdvice(text) else {
                continue
            }
            // With this beginning, a running node refuses to restart with a binary that can't read its file.
            report.add(origin, "\(WireText.expected) the value itself, not \"\(variable)\"; \(advice)")
        }
    }

    /// Whether the text is short enough for a rule. Reports an error if not.
    mutating func isShort(_ setting: Setting, _ text: String, bytesMax: Int = RequestRule.textBytesMax) -> Bool {
        if text.utf8.count <= bytesMax { return true }
        report.add(setting, "is longer than \(bytesMax) bytes")
        return false
    }

    /// Parses a route's path prefix, or the wildcard forms `/prefix*` and `*part*`.
    fileprivate mutating func rulePath(_ setting: Setting) -> String? {
        if case .string(let text) = setting.value.content, text.hasPrefix("*"), text.hasSuffix("*"), text.utf8.count > 2
        {
            let inner = text.dropFirst().dropLast()
            if !inner.contains("*"), Self.isPathText(inner) { return isShort(setting, text) ? text : nil }
        }
        if case .string(let text) = setting.value.content, text.hasSuffix("*"), !text.hasSuffix("/*"),
            Configuration.Route.isPath(String(text.dropLast())), !text.dropLast().contains("*")
        {
            return text
        }
        return routePath(setting)
    }

    /// Whether the text can be part of a decoded path.
    private static func isPathText(_ text: Substring) -> Bool {
        !text.contains("?") && text.utf8.allSatisfy { $0 > 32 && $0 != 127 }
    }

    fileprivate mutating func pathEnd(_ setting: Setting) -> String? {
        guard let text = setting.string("a path suffix, such as \".css\"", &report) else { return nil }
        if text.hasPrefix("*") {
            report.add(setting, "is a suffix and needs no wildcard; write \"\(text.drop { $0 == "*" })\"")
            return nil
        }
        guard Self.isPathText(text[...]) else {
            report.add(setting, "\(setting.shown) isn't a path suffix: write it decoded, without a query or spaces")
            return nil
        }
        return isShort(setting, text) ? text : nil
    }

    fileprivate mutating func ruleMethod(_ setting: Setting) -> String? {
        guard let text = setting.string("a method, such as \"POST\"", &report) else { return nil }
        if token(text[...]) != nil, text == text.uppercased() { return text }
        report.add(setting, "\(setting.shown) isn't a method; write it in upper case, such as \"POST\"")
        return nil
    }
}
