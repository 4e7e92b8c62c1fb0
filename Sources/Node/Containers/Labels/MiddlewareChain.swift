// MiddlewareChain: translates a router's middlewares into the rules of its backend. Pure.
//
// A middleware sees the request as the earlier ones have changed it, but all rules of a list see the same request. So a
// chain is refused if one of its middlewares depends on such a change.

import NodeConfiguration
import NodeSupport
import Proxy

struct MiddlewareChain {
    typealias Rule = Configuration.RequestRule

    /// A middleware that restricts access.
    struct Guard {
        let name: String
        let rules: [Rule]

        var checksPassword: Bool { rules.map(\.settings).filter(\.isGuard).allSatisfy { $0.users != nil } }
    }

    /// It also ends chains that contain themselves.
    static let lengthMax = 32
    private static let kinds = [
        "basicauth", "chain", "compress", "forwardauth", "headers", "ipallowlist", "redirectscheme", "stripprefix",
    ]

    private let router: Labels.Router
    private let container: Container
    private let catalog: Catalog
    private let reader: FragmentReader
    private var requestRules: [Rule] = []
    /// In reverse order, because a response passes the first middleware last.
    private var responseRules: [Rule] = []
    private var length = 0
    /// The middleware that has changed the path, and by their folded names those that have changed headers.
    private var pathChanger: String?
    private var headerChangers: [String: String] = [:]
    /// Writes the backend's `compress`.
    private(set) var compression: FragmentReader.Fragment = { _ in }
    private(set) var logins: [LoginService] = []
    private(set) var guards: [Guard] = []

    var rules: [Rule] { requestRules + responseRules }

    init(of router: Labels.Router, in container: Container, _ catalog: Catalog, _ reader: FragmentReader)
        throws(LabelError)
    {
        (self.router, self.container, self.catalog, self.reader) = (router, container, catalog, reader)
        for name in router.middlewares { try add(name) }
    }

    private mutating func add(_ name: String) throws(LabelError) {
        length += 1
        guard length <= Self.lengthMax else {
            throw router.error("middlewares", "has more than \(Self.lengthMax) entries, or a chain contains itself")
        }
        let middleware: Catalog.Middleware
        do { middleware = try catalog.middleware(name, for: container) } catch {
            throw router.error("middlewares", error.text)
        }
        switch middleware {
        case .policy(let rules): try append(rules, of: name)
        case .labels(var options):
            let rules = try translate(&options)
            try options.finish()
            try append(rules, of: name)
        }
    }

    private mutating func append(_ rules: [Rule], of name: String) throws(LabelError) {
        let settings = rules.map(\.settings)
        for rule in settings {
            // Triad writes X-Forwarded-Proto for a login service itself.
            let seen =
                rule.forwardAuth != nil
                ? headerChangers.keys.filter { $0 != "x-forwarded-proto" }.sorted() : rule.neededHeaders
            let earlier = (rule.needsPath ? pathChanger : nil) ?? seen.compactMap { headerChangers[$0] }.first
            if let earlier {
                throw router.error(
                    "middlewares", "\(name) wouldn't see the changes of \(earlier); put it first, or merge them")
            }
        }
        if settings.contains(where: \.isGuard) { guards.append(Guard(name: name, rules: rules)) }
        if settings.contains(where: { $0.path != nil }) { pathChanger = name }
        for change in settings.flatMap(\.requestFields) { headerChangers[RequestRule.folded(change.name)] = name }
        requestRules += zip(rules, settings).filter { !$1.changesOnlyResponses }.map(\.0)
        responseRules.insert(contentsOf: zip(rules, settings).filter { $1.changesOnlyResponses }.map(\.0), at: 0)
    }

    private mutating func translate(_ options: inout LabelOptions) throws(LabelError) -> [Rule] {
        let kinds = options.kinds.sorted()
        guard let kind = kinds.first, kinds.count == 1 else {
            throw LabelError("\(options.prefix): has the types \(kinds.listed); define one middleware for each")
        }
        var fragments: [FragmentReader.Fragment] = []
        switch kind {
        case "basicauth": return try basicAuth(&options)
        case "chain": for name in try Self.required("chain.middlewares", &options) { try add(name) }
        case "compress": try compress(&options)
        case "forwardauth": fragments = [try forwardAuth(&options)]
        case "headers": fragments = Self.headers(try HeaderLabels(&options))
        case "ipallowlist", "ipwhitelist": fragments = [try Self.allowList(kind, &options)]
        case "redirectscheme": fragments = try Self.redirect(&options)
        case "stripprefix": fragments = try Self.strip(&options)
        default:
            let near = Nearest.match(kind, in: Self.kinds).map { "did you mean \($0)?" }
            throw options.error(kind, "Triad has no such middleware; \(near ?? "write it as one of docker.policies")")
        }
        return try options.checked(kind) { try fragments.map { try reader.rule($0) } }
    }

    private static func required(_ key: String, _ options: inout LabelOptions) throws(LabelError) -> [String] {
        let values = options.list(key)
        if values.isEmpty { throw options.error(key, "is missing or empty") }
        return values
    }

    // MARK: Guards

    private func basicAuth(_ options: inout LabelOptions) throws(LabelError) -> [Rule] {
        if options.has("basicauth.usersfile") {
            throw options.error("basicauth.usersfile", "labels can't name files; use a policy with `users`")
        }
        let file = UserFile(try Self.required("basicauth.users", &options).joined(separator: "\n"))
        guard file.unusableLines.isEmpty, !file.users.isEmpty else {
            throw options.error(
                "basicauth.users",
                "entry \(file.unusableLines.first ?? 1) isn't NAME:HASH from htpasswd; in a compose file, write each $ as $$"
            )
        }
        let (realm, removes) = (options.text("basicauth.realm"), try options.flag("basicauth.removeheader"))
        return try options.checked("basicauth") {
            var rules = [try reader.rule(users: file.users, realm: realm ?? "traefik")]
            if removes == true { rules.append(try reader.rule { $0.list("removeRequestHeaders", ["Authorization"]) }) }
            return rules
        }
    }

    private static func allowList(_ kind: String, _ options: inout LabelOptions) throws(LabelError)
        -> FragmentReader.Fragment
    {
        // Traefik accepts any address of a network in place of its first.
        let networks = try required("\(kind).sourcerange", &options).map { text -> String in
            let parts = text.split(separator: "/")
            guard parts.count == 2, let address = SocketAddress(address: String(parts[0]), port: 0),
                let prefix = Int(parts[1]), (0...(address.isIPv6 ? 128 : 32)).contains(prefix)
            else { return text }
            return Network(address, prefix: prefix).description
        }
        let status = try options.number("\(kind).rejectstatuscode", in: 400...599)
        return {
            $0.list("notFrom", networks)
            $0.field("answer", status ?? 403)
        }
    }

    private mutating func forwardAuth(_ options: inout LabelOptions) throws(LabelError) -> FragmentReader.Fragment {
        let key = LoginAddress.key
        guard let address = LoginAddress(&options) else {
            throw options.error(key, "must be http://NAME:PORT/PATH, with the name of a container or a backend")
        }
        var backend = address.name
        if !catalog.fileBackends.contains(backend) {
            do {
                let login = try catalog.login(backend, port: address.port, for: container)
                logins.append(login)
                backend = login.name
            } catch { throw options.error(key, error.text) }
        }
        // The frontend's `trustedProxies` decides whose forwarding headers count, and Triad buffers no response.
        options.ignore(["forwardauth.trustforwardheader", "forwardauth.maxresponsebodysize"])
        let headers = options.list("forwardauth.authresponseheaders")
        return { writer in
            writer.object("forwardAuth") {
                $0.field("backend", backend)
                $0.field("path", address.path)
                $0.list("copyHeaders", headers)
            }
        }
    }

    // MARK: Changes

    private static func redirect(_ options: inout LabelOptions) throws(LabelError) -> [FragmentReader.Fragment] {
        guard options.text("redirectscheme.scheme") == "https" else {
            throw options.error("redirectscheme.scheme", "must be https")
        }
        let port = try options.number("redirectscheme.port", in: 1...65_535) ?? 443
        let statuses = try options.flag("redirectscheme.permanent") == true ? [301, 308] : [302, 307]
        return statuses.map { status in
            { writer in
                writer.field("scheme", "http")
                if status < 307 { writer.field("method", "GET") }
                writer.field("redirect", port == 443 ? "https://{host}" : "https://{host}:\(port)")
                writer.field("status", status)
            }
        }
    }

    private static func strip(_ options: inout LabelOptions) throws(LabelError) -> [FragmentReader.Fragment] {
        let prefixes = try required("stripprefix.prefixes", &options)
        guard prefixes.count <= lengthMax, !prefixes.contains(where: { $0.contains("*") }) else {
            throw options.error("stripprefix.prefixes", "must be at most \(lengthMax) paths without wildcards")
        }
        options.ignore(["stripprefix.forceslash"])
        let patterns = prefixes.map { $0.hasSuffix("/") ? $0 : "\($0)*" }
        return prefixes.enumerated().map { index, prefix in
            { writer in
                writer.field("path", patterns[index])
                if index > 0 { writer.object("unless") { $0.list("path", Array(patterns.prefix(index))) } }
                writer.field("replacePath", "/")
                writer.object("setRequestHeaders") { $0.field("X-Forwarded-Prefix", prefix) }
            }
        }
    }

    private static func headers(_ labels: HeaderLabels) -> [FragmentReader.Fragment] {
        let groups: [(changes: HeaderLabels.Changes, side: String, scheme: String?)] = [
            (labels.request, "Request", nil), (labels.response, "Response", nil),
            (labels.secureResponse, "Response", "https"),
        ]
        return groups.filter { !$0.changes.isEmpty }.map { group in
            { writer in
                if let scheme = group.scheme { writer.field("scheme", scheme) }
                HeaderLabels.write(group.changes, of: group.side, to: &writer)
            }
        }
    }

    private mutating func compress(_ options: inout LabelOptions) throws(LabelError) {
        let lists = [
            ("encodings", options.list("compress.encodings")), ("types", options.list("compress.includedcontenttypes")),
        ]
        let bytes = try options.number("compress.minresponsebodybytes", in: 0...Int.max)
        if try options.flag("compress") == false { return }
        compression = { writer in
            writer.object("compress") { writer in
                for (key, values) in lists where !values.isEmpty { writer.list(key, values) }
                if let bytes { writer.field("minSize", "\(bytes)B") }
            }
        }
    }
}

extension RequestRule {
    fileprivate var changesOnlyResponses: Bool { !isGate && answer == nil && path == nil && requestFields.isEmpty }

    fileprivate var needsPath: Bool {
        if case .redirection = answer { return true }
        return path != nil || forwardAuth != nil || examines(.path)
    }

    /// In folded form.
    fileprivate var neededHeaders: [String] {
        examinedHeaders.map(Self.folded) + (users == nil ? [] : ["authorization"]) + (examines(.host) ? ["host"] : [])
    }

    private func examines(_ part: RequestPart) -> Bool {
        allConditions.contains {
            switch $0 {
            case .text(part, _), .expression(part, _): true
            default: false
            }
        }
    }
}
