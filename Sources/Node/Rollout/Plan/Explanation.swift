// Explanation: how a configuration treats one request that an operator describes. It sends nothing, and runs on a node
// or in the command.

package import NodeAdminAPI
package import NodeConfiguration
package import NodeSupport
package import Proxy

package struct Explanation {
    /// Reserved for documentation (RFC 5737), so it is in no network that a rule is likely to name.
    package static let defaultClient = "192.0.2.1"

    private let url: RequestURL
    private let method: String
    private let fields: [String]
    private let client: SocketAddress
    /// The ALPN protocols that the client offers.
    package var protocols: [String] = []
    /// The headers that login services or the client's certificate are assumed to supply.
    private let identity: [String]

    /// - Throws: which argument is malformed.
    package init(url: String, method: String?, fields: [String], identity: [String] = [], client: String?)
        throws(UsageError)
    {
        guard let parsed = RequestURL(url) else {
            throw UsageError("the URL must be http://HOST/PATH, https://HOST/PATH or tcp://HOST:PORT, without a user")
        }
        guard let address = SocketAddress(address: client ?? Self.defaultClient, port: 0) else {
            throw UsageError("--from must be an IP address, such as 10.0.0.7")
        }
        func isWord(_ text: some StringProtocol) -> Bool {
            !text.isEmpty && text.utf8.allSatisfy { $0 > 32 && $0 < 127 }
        }
        guard isWord(method ?? "GET") else { throw UsageError("--method must be one word, such as POST") }
        for (option, field) in fields.map({ ("header", $0) }) + identity.map({ ("identity", $0) }) {
            guard field.contains(":"), isWord(field.prefix { $0 != ":" }),
                !field.utf8.contains(where: { $0 == 10 || $0 == 13 })
            else { throw UsageError("--\(option) must be 'NAME: VALUE'") }
        }
        self.url = parsed
        self.method = method ?? "GET"
        self.fields = fields
        self.client = address
        self.identity = identity.map { line in
            "\(line.prefix { $0 != ":" }): \(line.drop { $0 != ":" }.dropFirst().trimmed)"
        }
    }

    /// The body of a request to a node's `/admin/explain`.
    package var body: [UInt8] {
        var writer = JSONWriter()
        writer.object { writer in
            writer.field("url", "\(url.scheme)://\(url.authority)\(url.target)")
            writer.field("method", method)
            writer.array("headers") { writer in for field in fields { writer.element(field) } }
            writer.field("from", client.host)
            if !identity.isEmpty {
                writer.array("identity") { writer in for line in identity { writer.element(line) } }
            }
            if !protocols.isEmpty { writer.array("alpn") { writer in for name in protocols { writer.element(name) } } }
        }
        return writer.bytes
    }

    /// Reads the body of a request to `/admin/explain`.
    package init(_ body: inout AdminFields) throws(AdminRequest.ParseError) {
        let (url, method, client) = (try body.requiredText("url"), try body.text("method"), try body.text("from"))
        let fields = try body.list("headers").map { JSONValue($0).text ?? "" }
        let protocols = try body.list("alpn").compactMap { JSONValue($0).text }
        let identity = try body.list("identity").map { JSONValue($0).text ?? "" }
        try body.finish()
        do { try self.init(url: url, method: method, fields: fields, identity: identity, client: client) } catch {
            throw AdminRequest.ParseError(text: error.text)
        }
        self.protocols = protocols
    }

    /// May check a password, which takes a while: the control thread must not call it.
    package func text(_ configuration: Configuration, bans: AddressSet = .empty) -> String {
        var configuration = configuration
        let pending = pendingCertificate(configuration)
        if let pending { configuration.agreedCertificates.append(pending) }
        let routing = Routing(configuration, table: nil)
        let request = request(routing)
        let credentials = values(of: "authorization").first { $0.lowercased().hasPrefix("basic ") }?.dropFirst(6)
        let trace = routing.dryRun.run(request, listsRules: true) { list in
            credentials.map { list.admits(Array($0.utf8)) } ?? false
        }
        let what = url.scheme == .tcp ? "connection to" : method
        var lines = [
            (
                "request",
                "\(what) \(url.scheme)://\(url.authority)\(url.scheme == .tcp ? "" : url.target) from \(trace.client.host)"
            )
        ]
        if let index = trace.frontend, let frontend = routing.frontend(trace) {
            let mode =
                frontend.mode.rawValue + (frontend.tls == nil ? "" : ", TLS")
                + (frontend.forwarding == .proxy ? "" : ", only at the VIPs, forwarded by the kernel")
            lines.append(("frontend", "\(frontend.name) (\(configuration.frontends[index].endpoint), \(mode))"))
            if request.traits.contains(.tls), frontend.tls != nil, !trace.isNameCovered, routing.serves(trace) {
                lines.append(("warning", "no certificate covers \(url.host), so the client gets a default certificate"))
            }
            if pending != nil, trace.isNameCovered {
                lines.append(("assumes", "the CA has issued the certificate for \(url.host); see `triad certificates`"))
            }
            func add(_ name: String, _ rule: RequestRule, isMet: Bool) {
                let remark = rule.effect == .checks && !isMet ? " (but an earlier rule handles the request first)" : ""
                lines.append(("matches", "\(name): \(Self.actions(rule, configuration))\(remark)"))
            }
            for rule in trace.matchingRules {
                add(routing.rule(rule, trace), frontend.requestRules[rule], isMet: trace.checkpoints.contains(rule))
            }
            if let origin = routing.origin(trace) { lines.append(("labels", origin)) }
            for rule in trace.matchingBackendRules {
                add(
                    routing.backendRule(rule, trace), routing.backendRules(trace)[rule],
                    isMet: trace.backendCheckpoints.contains(rule))
            }
        }
        if case .forwarded(_, let path?) = trace.outcome { lines.append(("path", "rewritten to \(path)")) }
        let unknown = unknownIdentity(trace, routing)
        if !unknown.isEmpty {
            lines.append(("assumes", "no \(unknown.listed) from a login or certificate; give a value with --identity"))
        }
        let logins = routing.logins(trace)
        let condition = logins.isEmpty ? "" : ", if the login service \(logins.listed) allows it"
        let isBanned = bans.contains(trace.client) || bans.contains(client)
        if isBanned { lines.append(("result", "refused, because the client is banned (see `triad bans`)")) }
        lines.append((isBanned ? "unbanned" : "result", result(request, trace, routing) + condition))
        return lines.map { "\($0):" + String(repeating: " ", count: 9 - $0.count) + $1.printable }.joined(
            separator: "\n")
    }

    /// A self-signed stand-in for the host's certificate, if the configuration orders one and has none yet.
    private func pendingCertificate(_ configuration: Configuration) -> TLSCertificate? {
        func covers(_ name: String) -> Bool { KeptCertificates.has(url.host, [name]) }
        let isServed = configuration.servedCertificates.contains { $0.names.contains(where: covers) }
        guard !isServed, let name = configuration.orderedSites.flatMap(\.names).first(where: covers) else { return nil }
        return try? SigningKey().challenge(for: name, digest: [UInt8](repeating: 0, count: 32))
    }

    /// The verified headers that rules examine, and for which the operator has given no value.
    private func unknownIdentity(_ trace: DryRun.Trace, _ routing: Routing) -> [String] {
        let supplied = routing.checkpoints(trace).compactMap(\.forwardAuth).flatMap(\.copiedHeaders).map(
            RequestRule.folded)
        let given = identity.map { RequestRule.folded(String($0.prefix { $0 != ":" })) }
        let rules = (routing.frontend(trace)?.requestRules ?? []) + routing.backendRules(trace)
        return Set(rules.flatMap(\.examinedHeaders)).filter {
            let name = RequestRule.folded($0)
            return (supplied.contains(name) || RequestRule.isCertificateHeader(name)) && !given.contains(name)
        }.sorted()
    }

    private func values(of name: String) -> [Substring] {
        fields.filter { $0.lowercased().hasPrefix(name + ":") }.map { $0.dropFirst(name.count + 1).drop { $0 == " " } }
    }

    /// The request as a suitable client sends it: with a PROXY header and a client certificate if the frontend requires
    /// them.
    private func request(_ routing: Routing) -> SampledRequest {
        // A name is assumed to resolve to a VIP, or else to the address of a frontend on that port.
        let frontends = routing.dryRun.settings.frontends
        let vips = routing.configuration.vips.compactMap { SocketAddress(address: $0.host, port: url.port) }
        let served = (vips + frontends.map(\.address)).first {
            $0.port == url.port && routing.dryRun.frontend(at: $0) != nil
        }
        let local = url.address ?? served ?? SocketAddress(high: 0, low: 0, port: url.port, isIPv6: false)
        var request = SampledRequest(local: local, client: client)
        (request.protocols, request.identity) = (protocols, identity)
        guard let frontend = routing.dryRun.frontend(at: local).map({ frontends[$0] }) else { return request }
        if frontend.acceptProxy.contains(where: { $0.contains(client) }) { request.traits.insert(.proxyHeader) }
        // A TCP frontend without TLS passes the client's TLS through.
        if frontend.tls == nil ? url.scheme == .https && frontend.mode == .http : url.scheme != .http {
            request.traits.formUnion([.tls, .clientCertificate])
        }
        if url.scheme != .http, url.address == nil { request.serverName = url.host }
        if url.scheme != .tcp {
            request.head = [
                "\(method) \(url.target) HTTP/1.1", "Host: \(values(of: "host").first ?? url.authority[...])",
            ]
            request.head += fields.filter { !$0.lowercased().hasPrefix("host:") }
        }
        return request
    }

    private func result(_ request: SampledRequest, _ trace: DryRun.Trace, _ routing: Routing) -> String {
        let cause = " (\(routing.cause(trace) ?? "the frontend's default"))"
        switch trace.outcome {
        case .closed:
            return
                "connection refused, because no frontend listens on \(url.address?.description ?? "port \(url.port)")"
        case .rejected(.rule): return "connection rejected" + cause
        case .rejected(let rejection): return "connection rejected, because \(rejection.reason)"
        case .accepted: return "the frontend expects HTTP; use an http:// or https:// URL"
        case .forwarded(let backend, _):
            return "\(trace.servesFiles ? "the files of " : "")backend \(backend)" + cause
        case .response(405, nil) where Self.asksForFiles(trace, routing):
            return "response 405, because files are served only for GET and HEAD" + cause
        case .response(401, _): return "response 401, because the request has no valid password" + cause
        case .response(let status, nil): return "response \(status)" + cause
        case .response(let status, let location?):
            let warning =
                switch routing.deadEnd(request, trace, hosts: []) {
                case .loop: "; the redirects form a loop"
                case .port(let port): "; no frontend accepts that request on port \(port)"
                case .certificate(let port): "; port \(port) has no certificate for that name"
                case nil: ""
                }
            return "response \(status), a redirect to \(location)" + cause + warning
        }
    }

    /// The request has passed all rules, and has reached a backend with `files`.
    private static func asksForFiles(_ trace: DryRun.Trace, _ routing: Routing) -> Bool {
        if case .backendRule = trace.cause { return false }
        return trace.backend.map { routing.configuration.backends[$0].servesFiles } ?? false
    }

    private static func actions(_ rule: RequestRule, _ configuration: Configuration) -> String {
        var actions: [String] = []
        if let limit = rule.rateLimit {
            actions.append("limits the rate by \(limit.header.map { "header \($0)" } ?? "source")")
        }
        if rule.users != nil { actions.append("requires a password") }
        if let auth = rule.forwardAuth {
            actions.append("asks the login service \(configuration.backends[auth.backend].name) at \(auth.path)")
        }
        if case .status(let status) = rule.answer {
            actions.append(
                "responds with \(status)" + (rule.body.map { " (\($0.contentType), \($0.body.count) bytes)" } ?? ""))
        }
        if case .redirection(let redirection) = rule.answer { actions.append("redirects with \(redirection.status)") }
        if let backend = rule.backend { actions.append("selects backend \(configuration.backends[backend].name)") }
        if let path = rule.path {
            let old = path.replacesAll ? "the path" : path.from
            actions.append(path.to.isEmpty ? "strips \(old)" : "replaces \(old) with \(path.to)")
        }
        if rule.repairsLocation { actions.append("rewrites Location") }
        if !rule.replacements.isEmpty {
            actions.append("edits the response headers \(Set(rule.replacements.map(\.name)).sorted().listed)")
        }
        for (changes, side) in [(rule.requestFields, "request"), (rule.responseFields, "response")]
        where !changes.isEmpty {
            actions.append("changes the \(side) headers \(changes.map(\.name).listed)")
        }
        return actions.joined(separator: ", ")
    }
}
