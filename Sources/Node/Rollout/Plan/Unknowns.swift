// Unknowns: the values that the sample withholds although rules of the old or new frontend depend on them.
//
// A withheld value matters only as far as rules can tell it apart. So a request is tried with the placeholder, which
// matches no pattern, and with one text for each distinct set of conditions that a value could satisfy. Users of
// password rules are tried likewise.

import Proxy

struct Unknowns {
    /// One possible reading of a sampled request.
    struct Variant {
        var request: SampledRequest
        /// The user whose password the request has, with the password's hash.
        var user: (name: String, hash: String)?
        /// The withheld things for which this variant assumes a value, as the plan names them.
        var assumed: [String] = []

        func isAdmitted(by list: UserList) -> Bool { user.map { list.hashes[$0.name] == $0.hash } ?? false }
    }

    private typealias Edit = (inout Variant) -> Void

    /// Beyond this many variants, withheld values are no longer combined with each other.
    private static let combinationsMax = 16
    /// For one withheld value.
    private static let choicesMax = 16

    /// Patterns by the name of a header field (see `folded`) or of a query parameter.
    private var fields: [String: [TextPattern]] = [:]
    private var parameters: [String: [TextPattern]] = [:]
    private var users: [(name: String, hash: String)] = []
    private var serverNames: [String] = []
    private var protocols: [String] = []
    /// Rules of these frontends have conditions on header fields or query parameters.
    private(set) var readsFields = false
    /// The header fields (see `folded`) that regular expressions examine. No text can be derived that would match them.
    private var matchedFields: Set<String> = []
    /// The header fields (see `folded`) that rules examine, and that login services or certificates supply.
    private var identityFields: [String] = []

    /// - Parameter rules: those of the frontends and of their backends.
    init(_ frontends: [FrontendSettings], rules: [RequestRule]) {
        let supplied = Set(rules.compactMap(\.forwardAuth).flatMap(\.copiedHeaders).map(RequestRule.folded))
        identityFields = Set(rules.flatMap(\.examinedHeaders).map(RequestRule.folded))
            .filter { supplied.contains($0) || RequestRule.isCertificateHeader($0) }.sorted()
        var (fields, parameters) = ([String: [[TextPattern]]](), [String: [[TextPattern]]]())
        for case .text(let part, let patterns) in rules.flatMap({ $0.conditions + $0.exceptions.joined() }) {
            if case .field(let name) = part { fields[Self.folded(name[...]), default: []].append(patterns) }
            if case .parameter(let name) = part { parameters[name, default: []].append(patterns) }
        }
        for case .expression(.field(let name), _) in rules.flatMap({ $0.conditions + $0.exceptions.joined() }) {
            matchedFields.insert(Self.folded(name[...]))
        }
        readsFields = !fields.isEmpty || !parameters.isEmpty || !matchedFields.isEmpty
        // Patterns for cookies name different cookies, so none represents another.
        self.fields = fields.mapValues { Self.representatives($0) { "\($0.fit) \($0.text)" } }
        self.fields["cookie"] = fields["cookie"].map { Self.representatives($0.joined().map { [$0] }, key: \.text) }
        self.parameters = parameters.mapValues { Self.representatives($0, key: \.text) }
        let lists = rules.compactMap(\.users).map { $0.hashes.map { (name: $0, hash: $1) } }
        users = Self.representatives(lists) { "\($0.name):\($0.hash)" }
        let connectionRules = frontends.flatMap(\.connectionRules)
        var hosts: [String] = frontends.flatMap(\.routes).compactMap(\.host)
        hosts += connectionRules.flatMap(\.serverNames)
        serverNames = Set(hosts.map { $0.replacing("*", with: "any") }).sorted()
        protocols = Set(connectionRules.flatMap(\.protocols)).sorted()
    }

    /// One element for each distinct set of lists that contain it.
    private static func representatives<Element>(_ lists: [[Element]], key: (Element) -> String) -> [Element] {
        var memberships: [String: [Int]] = [:]
        for (index, list) in lists.enumerated() {
            for element in list { memberships[key(element), default: []].append(index) }
        }
        var seen: Set<[Int]?> = []
        return lists.joined().filter { seen.insert(memberships[key($0)]).inserted }
    }

    /// Rules treat `X_Key` and `x-key` as the same name.
    private static func folded(_ name: Substring) -> String {
        RequestRule.folded(String(name))
    }

    /// The withheld values of a request that regular expressions examine, as the plan names them.
    func undecidable(in request: SampledRequest) -> [String] {
        request.head.dropFirst(2).filter { $0.hasSuffix(SampledRequest.withheld) }.map { $0.prefix { $0 != ":" } }
            .filter { matchedFields.contains(Self.folded($0)) }.map { "the value of header \($0)" }
            + identityFields(of: request).filter(matchedFields.contains).map { "the value of header \($0)" }
    }

    private func identityFields(of request: SampledRequest) -> [String] {
        identityFields.filter { request.traits.contains(.clientCertificate) || !RequestRule.isCertificateHeader($0) }
    }

    /// The first variant is the request as it was sampled.
    func variants(of request: SampledRequest) -> [Variant] {
        var variants = [Variant(request: request)]
        var all = variants[0]
        for (name, edits) in choices(for: request) where !edits.isEmpty {
            let edits = edits.prefix(Self.choicesMax)
            let bases = variants.count * (edits.count + 1) <= Self.combinationsMax ? variants : [variants[0], all]
            for edit in edits {
                for var variant in bases {
                    edit(&variant)
                    variant.assumed.append(name)
                    variants.append(variant)
                }
            }
            all = variants[variants.count - 1]
        }
        return variants
    }

    private func choices(for request: SampledRequest) -> [(name: String, edits: [Edit])] {
        let withheld = SampledRequest.withheld
        var choices: [(name: String, edits: [Edit])] = []
        func add(_ name: String, line: Int, _ old: String, _ texts: [String]) {
            choices.append((name, texts.map { text in { $0.request.head[line].replace(old, with: text) } }))
        }
        if request.traits.contains(.unknownServerName) {
            choices.append(("the server name (SNI)", serverNames.map { name in { $0.request.serverName = name } }))
        }
        choices.append(("the protocol (ALPN)", protocols.map { name in { $0.request.protocols = [name] } }))
        if !users.isEmpty, request.head.contains(where: { $0.hasSuffix(": Basic \(withheld)") }) {
            choices.append(("the user and password", users.map { user in { $0.user = user } }))
        }
        guard readsFields else { return choices }
        for name in identityFields(of: request) {
            let lines = ((fields[name] ?? []).map(\.text) + [withheld]).map { "\(name): \($0)" }
            choices.append(("the value of header \(name)", lines.map { line in { $0.request.identity.append(line) } }))
        }
        for (name, patterns) in parameters.sorted(by: { $0.key < $1.key }) {
            for start in ["?\(name)=", "&\(name)="] where request.head.first?.contains(start + withheld) == true {
                add(
                    "the value of query parameter \(name)", line: 0, start + withheld,
                    patterns.map { start + $0.text.replacing(" ", with: "+") })
            }
        }
        for (index, line) in request.head.enumerated().dropFirst(2) where line.hasSuffix(withheld) {
            let name = line.prefix { $0 != ":" }
            guard let patterns = fields[Self.folded(name)] else { continue }
            let value = line.dropFirst(name.count + 2)
            guard Self.folded(name) != "cookie" else {
                for pair in value.split(separator: "; ") where pair.hasSuffix("=" + withheld) {
                    let cookie = pair.dropLast(2)
                    let texts = patterns.compactMap { Self.value(ofCookie: cookie, matching: $0) }
                    add("the value of cookie \(cookie)", line: index, String(pair), texts.map { "\(cookie)=\($0)" })
                }
                // A pattern without a cookie's name may match any value.
                let nameless = patterns.map(\.text).filter { !$0.contains("=") }
                add("the value of a cookie", line: index, line, nameless.map { line.dropLast() + $0 })
                continue
            }
            let known = value.dropLast().lowercased()
            let texts = patterns.compactMap {
                $0.text.hasPrefix(known) ? $0.text : $0.fit == .end || $0.fit == .within ? known + $0.text : nil
            }
            add("the value of header \(name)", line: index, line, texts.map { "\(name): \($0)" })
        }
        return choices
    }

    /// The part of a pattern such as `beta=1` after the cookie's name.
    private static func value(ofCookie name: Substring, matching pattern: TextPattern) -> Substring? {
        let parts = pattern.text.drop { $0 == ";" || $0 == " " }.split(separator: "=", maxSplits: 1)
        return parts.count == 2 && name.lowercased().hasSuffix(parts[0]) ? parts[1] : nil
    }
}
