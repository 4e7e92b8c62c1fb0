// DryRun: computes what the data plane would do with a request under given settings. It has no socket and sends
// nothing.
//
// The parser, the route and rule tables and the choice of certificates are those that workers use, in the order of
// `Worker+Phases`.
// Rate limits, login services, the state of servers and the files of a published site are not considered. One thread at a time may use a dry run.

public final class DryRun {
    /// Why a frontend ends a connection before it serves a request.
    public enum Rejection: Sendable, Hashable {
        case proxyHeaderMissing, proxyHeaderUnexpected, tlsMissing, tlsUnexpected, tlsVersion, noCertificate
        case clientCertificateMissing, http2Unexpected
        /// By a rule of a TCP frontend.
        case rule
    }

    public enum Outcome: Sendable, Hashable {
        /// No frontend listens on the address and port.
        case closed
        case rejected(Rejection)
        /// An HTTP frontend accepts the connection. There is no request to route.
        case accepted
        /// Triad responds in place of a server.
        case response(status: Int, location: String?)
        /// `path` is the path that the server gets if a rule rewrites it. See also `Trace.servesFiles`.
        case forwarded(backend: String, path: String?)
    }

    /// The part of the frontend that decided the outcome.
    public enum Cause: Sendable, Hashable {
        case frontend
        /// An index into the frontend's routes or rules.
        case route(Int), rule(Int)
        /// An index into the rules of `Trace.backend`.
        case backendRule(Int)
        /// The request is invalid or beyond a limit, for this reason.
        case refusal(String)
    }

    public struct Trace: Sendable {
        /// An index into the settings' frontends.
        public var frontend: Int?
        public var outcome = Outcome.closed
        public var cause = Cause.frontend
        /// The client that rules see: the peer, or the client that a trusted proxy names.
        public var client: SocketAddress
        /// The client uses TLS, here or at a trusted proxy.
        public var isSecure = false
        public var isBehindProxy = false
        /// The frontend has a certificate for the requested name, as opposed to a default certificate.
        public var isNameCovered = false
        /// Indexes of the rules whose conditions hold, if they were requested.
        public var matchingRules: [Int] = []
        /// Indexes of the rules whose checkpoints the request meets: rate limits, passwords and login services.
        public var checkpoints: [Int] = []
        /// The index of the backend that the frontend chose for an HTTP request, and the same lists for its rules.
        public var backend: Int?
        public var matchingBackendRules: [Int] = []
        public var backendCheckpoints: [Int] = []
        /// The outcome is `forwarded` to a backend that looks the path up in its published site.
        public var servesFiles = false
    }

    private struct Tables {
        let routes: Range<Int>
        let connectionRules: Range<Int>
        let rules: RuleList
        let identityNames: Range<Int>
        let certificates: CertificateChoice?
    }

    public let settings: ProxySettings
    private let pool: BufferPool
    private let input: Int32
    private let scratch: Int32
    private let output: Int32
    /// For the head that a backend's rules see, and for what login services and the client's certificate say.
    private let sent: Int32
    private let verified: Int32
    private let withheld: Int32
    private var tables: [Tables] = []
    private var routes = RouteTable()
    private var connectionRules = ConnectionRuleTable()
    private var rules = RuleTable()
    private var backendRules: [RuleList] = []
    private var fields: FieldTable
    private var sentFields: FieldTable
    private let bodyBytesMax: UInt64

    public init(_ settings: ProxySettings) {
        self.settings = settings
        bodyBytesMax = settings.limits.bodyBytesMax(ofAny: settings.backends.lazy.map(\.rules))
        fields = FieldTable(max: settings.limits.fieldsMax)
        sentFields = FieldTable(max: settings.limits.sentFieldsMax)
        pool = BufferPool(smallBytes: max(settings.limits.bufferBytes, 16 << 10), smallMax: RuleTable.buffersMax + 18)
        (input, scratch, output) = (pool.acquire(), pool.acquire(), pool.acquire())
        (sent, verified, withheld) = (pool.acquire(), pool.acquire(), pool.acquire())
        var texts = TextStore()
        for backend in settings.backends {
            backendRules.append(rules.append(backend.requestRules, &texts, pool))
        }
        for frontend in settings.frontends {
            let firstRoute = routes.count
            // The table returns a route's index in place of its backend.
            routes.append(frontend.routes, backends: Array(frontend.routes.indices))
            let names = Set(settings.rules(behind: frontend).flatMap(\.identityHeaders))
            let ofConnections = connectionRules.append(
                frontend.connectionRules, backends: frontend.connectionRules.map { $0.backend ?? -1 })
            tables.append(
                Tables(
                    routes: firstRoute..<routes.count, connectionRules: ofConnections,
                    rules: rules.append(frontend.requestRules, &texts, pool),
                    identityNames: rules.append(identityNames: Array(names), &texts, pool),
                    certificates: frontend.tls.map(CertificateChoice.init)))
        }
    }

    /// The index of the frontend to which the kernel gives a connection to this address.
    public func frontend(at local: SocketAddress) -> Int? {
        settings.frontends.firstIndex { $0.address == local && $0.forwarding != .kernelUDP }
            ?? settings.frontends.firstIndex {
                $0.address.port == local.port && $0.address.isAny && ($0.address.isIPv6 || !local.isIPv6)
                    && $0.forwarding != .kernelUDP
            }
    }

    /// - Parameter admits: whether the request has the password of a user on a list.
    public func run(_ request: SampledRequest, listsRules: Bool = false, admits: (UserList) -> Bool) -> Trace {
        var trace = Trace(frontend: frontend(at: request.local), client: request.peer)
        guard let index = trace.frontend else { return trace }
        let (frontend, tables) = (settings.frontends[index], tables[index])
        if let rejection = rejection(of: request, frontend, tables, &trace) {
            trace.outcome = .rejected(rejection)
        } else if frontend.mode == .tcp {
            routeConnection(request, frontend, tables, &trace)
        } else if request.head.isEmpty {
            trace.outcome = .accepted
        } else {
            do {
                var incoming = try read(request, frontend, &trace)
                let pass = Pass(listsRules: listsRules, identity: request.identity)
                try serve(&incoming, frontend, tables, pass, &trace, admits)
            } catch {
                (trace.outcome, trace.cause) = (.response(status: error.status, location: nil), .refusal(error.text))
            }
        }
        return trace
    }

    private func rejection(
        of request: SampledRequest, _ frontend: FrontendSettings, _ tables: Tables, _ trace: inout Trace
    ) -> Rejection? {
        let traits = request.traits
        let expectsHeader = frontend.acceptProxy.contains { $0.contains(request.sender) }
        guard expectsHeader == traits.contains(.proxyHeader) else {
            return expectsHeader ? .proxyHeaderMissing : .proxyHeaderUnexpected
        }
        guard let tls = frontend.tls, let certificates = tables.certificates else {
            if traits.contains(.tls) { return .tlsUnexpected }
            return traits.contains(.http2) && frontend.mode == .http && !frontend.speaksClearHTTP2
                ? .http2Unexpected : nil
        }
        guard traits.contains(.tls) else { return .tlsMissing }
        if traits.contains(.tls12), tls.versionMin > .v12 { return .tlsVersion }
        let name = request.serverName.isEmpty ? nil : request.serverName
        guard let chosen = certificates.choose(name: name, address: request.local.host) else { return .noCertificate }
        trace.isNameCovered = chosen.isByName
        if case .required = tls.clientCertificates, !traits.contains(.clientCertificate) {
            return .clientCertificateMissing
        }
        return nil
    }

    private func routeConnection(
        _ request: SampledRequest, _ frontend: FrontendSettings, _ tables: Tables, _ trace: inout Trace
    ) {
        var hello = ClientHello()
        let name = Array(request.serverName.utf8)
        hello.setName(name.span)
        // A frontend that terminates TLS negotiates one protocol.
        let protocols = frontend.tls.map { tls in
            Array(tls.protocols.filter { request.protocols.contains($0) }.prefix(1))
        }
        for text in protocols ?? request.protocols {
            let bytes = Array(text.utf8)
            hello.addProtocol(bytes.span)
        }
        let range = tables.connectionRules
        guard case .rule(let index, let backend) = connectionRules.decide(range, client: request.peer, hello: hello)
        else {
            return applyRoute(hello.withName { routes.backend(forHost: $0, of: tables.routes) }, frontend, &trace)
        }
        trace.cause = .rule(index - range.lowerBound)
        trace.outcome =
            backend < 0 ? .rejected(.rule) : .forwarded(backend: settings.backends[Int(backend)].name, path: nil)
    }

    private func applyRoute(_ route: Int32?, _ frontend: FrontendSettings, _ trace: inout Trace) {
        let backend = route.map { frontend.routes[Int($0)].backend } ?? frontend.backend
        trace.outcome = .forwarded(backend: settings.backends[backend].name, path: nil)
        if let route { trace.cause = .route(Int(route)) }
    }

    /// Parses the head and finds the client.
    private func read(
        _ request: SampledRequest, _ frontend: FrontendSettings, _ trace: inout Trace
    ) throws(Refusal) -> IncomingRequest {
        let text = ContiguousArray((request.head.joined(separator: "\r\n") + "\r\n\r\n").utf8)
        guard text.count <= min(settings.limits.headBytesMax, pool.smallBytes) else { throw .headSize }
        pool.store(text, input, 0)
        let from = BufferRange(buffer: input, start: 0, end: Int32(text.count))
        let head = try RequestHead.parse(text.span, into: &fields, bodyMax: bodyBytesMax)
        var incoming = IncomingRequest(head: head, from: from, peer: request.peer)
        func isTrusted(_ address: SocketAddress) -> Bool { frontend.trustedProxies.contains { $0.contains(address) } }
        incoming.policy = FieldPolicy(
            style: frontend.forwarded, trustsPeer: isTrusted(request.peer),
            trustsSender: request.traits.contains(.proxyHeader) && isTrusted(request.sender),
            isSecure: frontend.isClientSecure || !request.traits.isDisjoint(with: [.tls, .secure]))
        if incoming.policy.trustsPeer || incoming.policy.trustsSender {
            trace.client = incoming.policy.believe(
                text.span, head, fields, peer: request.peer, written: frontend.proxyFields, isTrusted: isTrusted)
            incoming.policy.rulesTestPeer = frontend.rulesTestPeer
        }
        trace.isBehindProxy =
            incoming.policy.trustsPeer || frontend.isClientSecure || request.traits.contains(.proxyHeader)
        trace.isSecure = incoming.policy.isClientSecure(text.span, fields)
        return incoming
    }

    // MARK: rules

    private struct Pass {
        let listsRules: Bool
        let identity: [String]
        /// The request as the client sent it, while a backend's rules are evaluated.
        var original: RuleRequest?

        var isOfBackend: Bool { original != nil }
    }

    private func serve(
        _ request: inout IncomingRequest, _ frontend: FrontendSettings, _ tables: Tables, _ pass: Pass,
        _ trace: inout Trace, _ admits: (UserList) -> Bool
    ) throws(Refusal) {
        let route = pool.bytes(request.from) { routes.backend($0, request.head, of: tables.routes) }
        applyRoute(route, frontend, &trace)
        var chosen = Self.backend(of: route, in: frontend)
        rules.dropIdentity(tables.identityNames, request, &fields, pool)
        var asked = RuleRequest(request, client: trace.client, fields, pool)
        let certificate = pass.identity.filter(RequestRule.isCertificateHeader)
        var edits = HeadWriter(pool, verified)
        HeaderEdits.append(setting: lines(certificate), pool, to: &edits)
        asked.certificate = edits.written()
        guard let verdict = try evaluate(tables.rules, frontend.requestRules, &asked, fields, pass, &trace, admits)
        else {
            return
        }
        if verdict.backend >= 0 { chosen = Int(verdict.backend) }
        guard let chosen else { return trace.outcome = .response(status: 404, location: nil) }
        let destination = try destination(
            of: asked, chosen: chosen, verdict, frontend, tables, &trace)
        let backend = Int(destination.backend)
        trace.backend = backend
        if request.head.framing.plainBytes > settings.limits.bodyBytesMax(of: settings.backends[backend].rules) {
            throw .bodySize
        }
        let original = text(request.from.part(asked.target))
        var path = original
        if let edit = verdict.path {
            let target = try rules.rewrite(edit, asked, fields, scratch: scratch, pool)
            (request.pathStart, request.head.path) = (target.start, target.rest..<request.head.path.upperBound)
            path = self.path(target, asked)
        } else if destination.needsPlainSpelling {
            try request.spellPlainly(asked, scratch: scratch, pool)
            path = text(request.pathStart)
        }
        var views = [GuardView(list: tables.rules, asked: asked, received: original, rewritten: path)]
        if !backendRules[backend].isEmpty {
            let received = path
            var seen = try send(&request, asked, tables.rules, certificate: certificate, to: backend)
            let (list, pass) = (
                backendRules[backend], Pass(listsRules: pass.listsRules, identity: pass.identity, original: asked)
            )
            guard
                let verdict = try evaluate(
                    list, settings.backends[backend].requestRules, &seen, sentFields, pass, &trace, admits)
            else { return }
            if let edit = verdict.path {
                path = self.path(try rules.rewrite(edit, seen, sentFields, scratch: scratch, pool), seen)
            }
            views.append(GuardView(list: list, asked: seen, received: received, rewritten: path, isOfBackend: true))
        }
        if settings.backends[backend].files != nil {
            guard request.head.method == .get || request.head.method == .head else {
                return trace.outcome = .response(status: 405, location: nil)
            }
            for view in views {
                let configured = view.isOfBackend ? settings.backends[backend].requestRules : frontend.requestRules
                guard passesIndexGuards(view, configured, path: path, pass, &trace, admits) else { return }
            }
            trace.servesFiles = true
        }
        trace.outcome = .forwarded(backend: settings.backends[backend].name, path: path == original ? nil : path)
    }

    /// A request as one list of rules has seen it.
    private struct GuardView {
        let list: RuleList
        let asked: RuleRequest
        /// The path before and after the list's rewrite.
        let received: String
        let rewritten: String
        var isOfBackend = false
    }

    /// Applies the guards of the other path of a folder's `index.html`, as if the site had that file. Returns false if
    /// Triad responds itself, which the trace then says.
    private func passesIndexGuards(
        _ view: GuardView, _ configured: [RequestRule], path: String, _ pass: Pass, _ trace: inout Trace,
        _ admits: (UserList) -> Bool
    ) -> Bool {
        let buffers = (received: pool.acquire(), rewritten: pool.acquire())
        defer {
            pool.release(buffers.received)
            pool.release(buffers.rewritten)
        }
        guard let file = FilePath.read(stored(path), into: buffers.received, pool),
            FilePath.endsWithSlash(file, pool) || FilePath.isIndex(file, pool),
            let received = FilePath.read(stored(view.received), into: buffers.received, pool),
            let rewritten = FilePath.read(stored(view.rewritten), into: buffers.rewritten, pool)
        else { return true }
        let spellings = FileSpellings(received: received, rewritten: rewritten, isIndex: true, pool)
        let checkpoints: WritableKeyPath<Trace, [Int]> = view.isOfBackend ? \.backendCheckpoints : \.checkpoints
        let matching: WritableKeyPath<Trace, [Int]> = view.isOfBackend ? \.matchingBackendRules : \.matchingRules
        var admitted = -1
        while true {
            let verdict = rules.evaluateGuards(
                view.list, view.asked, spellings, view.isOfBackend ? sentFields : fields, admitted: admitted, pool)
            admitted = verdict.asking
            guard admitted >= 0 || verdict.decider >= 0 else { return true }
            let number = (admitted >= 0 ? admitted : Int(verdict.decider)) - Int(view.list.rules.first)
            if pass.listsRules { trace[keyPath: matching] = Set(trace[keyPath: matching] + [number]).sorted() }
            if admitted >= 0 {
                if trace[keyPath: checkpoints].contains(number) { continue }
                trace[keyPath: checkpoints].append(number)
                if configured[number].users.map(admits) ?? true { continue }
            }
            let status = verdict.isExhausted ? 400 : verdict.answer?.answer.status ?? 401
            trace.outcome = .response(status: status, location: nil)
            trace.cause = view.isOfBackend ? .backendRule(number) : .rule(number)
            return false
        }
    }

    /// The backend of a route, or else the frontend's default one.
    private static func backend(of route: Int32?, in frontend: FrontendSettings) -> Int? {
        route.map { frontend.routes[Int($0)].backend } ?? (frontend.hasDefaultBackend ? frontend.backend : nil)
    }

    private func destination(
        of asked: RuleRequest, chosen: Int, _ verdict: RuleTable.Verdict, _ frontend: FrontendSettings,
        _ tables: Tables,
        _ trace: inout Trace
    ) throws(Refusal) -> Destination {
        let choice = BackendChoice(
            backend: Int32(chosen), isByRule: verdict.backend >= 0, routes: tables.routes,
            attention: rules.attention(of: tables.rules, toHostOf: asked, fields, pool))
        var taken: [Int] = []
        let found = routes.destination(
            of: asked, choice, pool, ruled: { rules.backend(tables.rules, for: $0, fields, pool) },
            routed: { route in
                if let route { taken.append(Int(route)) }
                return Self.backend(of: route, in: frontend).map { Int32($0) }
            },
            traits: { BackendTraits(settings.backends[Int($0)].rules, backendRules[Int($0)]) },
            protection: {
                rules.protection(
                    by: backendRules[Int($0)], for: $1, knowsPath: $2 && verdict.path == nil,
                    knowsHost: !tables.rules.changesHost, fields, pool)
            })
        guard let found else { throw .pathReadings }
        if found.backend != chosen {
            trace.cause = taken.last { frontend.routes[$0].backend == found.backend }.map { .route($0) } ?? .frontend
        }
        return found
    }

    /// Writes the head for the server, and returns the request as the backend's rules see it.
    private func send(
        _ request: inout IncomingRequest, _ asked: RuleRequest, _ list: RuleList, certificate: [String], to backend: Int
    ) throws(Refusal) -> RuleRequest {
        var writer = HeadWriter(pool, sent)
        request.host = stored(settings.backends[backend].name)
        Rewrite.request(request, fields, pool, into: &writer)
        writer.reopen()
        writer.append(pool, lines(certificate + [""]))
        _ = rules.changeRequest(&writer, from: 0, by: list, asked, fields, certificate: nil, pool)
        var hidden = HeadWriter(pool, withheld)
        rules.writeWithheld(request, behind: list, asked, fields, pool, into: &hidden)
        guard !writer.overflowed, !hidden.overflowed else { throw .headSize }
        var seen = try asked.asSent(writer.written(), &sentFields, pool).get()
        seen.withheld = hidden.written()
        return seen
    }

    /// Evaluates one list of rules. Returns nil if Triad responds itself, which the trace then says.
    private func evaluate(
        _ list: RuleList, _ configured: [RequestRule], _ asked: inout RuleRequest, _ fields: FieldTable, _ pass: Pass,
        _ trace: inout Trace, _ admits: (UserList) -> Bool
    ) throws(Refusal) -> RuleTable.Verdict? {
        let first = Int(list.rules.first)
        var (admitted, checkpoints) = (-1, [Int]())
        var verdict: RuleTable.Verdict
        defer {
            if pass.isOfBackend { trace.backendCheckpoints = checkpoints } else { trace.checkpoints = checkpoints }
        }
        while true {
            guard let evaluated = rules.evaluate(list, &asked, fields, admitted: admitted, scratch: scratch, pool)
            else {
                throw .pathReadings
            }
            (verdict, admitted) = (evaluated, evaluated.asking)
            if admitted < 0 { break }
            if checkpoints.contains(admitted - first) { continue }
            checkpoints.append(admitted - first)
            guard configured[admitted - first].users.map(admits) ?? true else { break }
            if let login = configured[admitted - first].forwardAuth {
                _ = try RuleTable.ambiguities(forLogin: pass.original ?? asked, pool).get()
                supply(pass.identity, login, at: admitted, &asked)
                // After a login, a worker starts again from the first rule.
                admitted = -1
            }
        }
        let decider = (verdict.asking >= 0 ? verdict.asking : Int(verdict.decider)) - first
        if pass.listsRules {
            let matching = Set(rules.matching(list, asked, fields, pool) + checkpoints + [decider]).filter { $0 >= 0 }
                .sorted()
            if pass.isOfBackend { trace.matchingBackendRules = matching } else { trace.matchingRules = matching }
        }
        if decider >= 0 { trace.cause = pass.isOfBackend ? .backendRule(decider) : .rule(decider) }
        if verdict.isExhausted {
            trace.cause = .refusal(NoticeCause.patternLimit(rule: decider + 1).text)
            trace.outcome = .response(status: 400, location: nil)
        } else if verdict.asking >= 0 {
            trace.outcome = .response(status: 401, location: nil)
        } else if let answer = verdict.answer {
            if answer.needsHost, asked.host.isEmpty { throw .hostCount }
            var writer = HeadWriter(pool, output)
            rules.writeTarget(answer, asked, fields, pool, into: &writer)
            guard !writer.overflowed else { throw .targetLength }
            let location = text(writer.written())
            trace.outcome = .response(status: answer.answer.status, location: answer.target.map { _ in location })
        } else {
            return verdict
        }
        return nil
    }

    /// Adds the headers of `identity` that a login service would supply.
    private func supply(_ identity: [String], _ login: ForwardAuth, at rule: Int, _ asked: inout RuleRequest) {
        let start = Int(asked.certificate.end)
        var writer = HeadWriter(pool, verified, at: start + asked.identity.count)
        for name in login.copiedHeaders { HeaderEdits.append(.remove, stored(name), pool, to: &writer) }
        let names = Set(login.copiedHeaders.map(RequestRule.folded))
        let supplied = identity.filter { names.contains(RequestRule.folded(String($0.prefix { $0 != ":" }))) }
        HeaderEdits.append(setting: lines(supplied), pool, to: &writer)
        if !writer.overflowed { asked.identity = writer.written(from: start) }
        asked.firstLogin = min(asked.firstLogin, rule)
    }

    /// The path of a rewritten target. If the rule adds a query, the client's own follows it.
    private func path(_ target: (start: BufferRange, rest: Int), _ asked: RuleRequest) -> String {
        let end = target.rest > asked.target.upperBound ? asked.query.upperBound : asked.target.upperBound
        let rewritten = text(target.start) + text(asked.head.part(target.rest..<end))
        return rewritten.isEmpty ? "/" : rewritten
    }

    /// Puts a text into `output`, where it stays until the next one.
    private func stored(_ text: String) -> BufferRange {
        var writer = HeadWriter(pool, output)
        writer.append(pool, ContiguousArray(text.utf8))
        return writer.written()
    }

    private func lines(_ lines: [String]) -> BufferRange { stored(lines.map { "\($0)\r\n" }.joined()) }

    private func text(_ range: BufferRange) -> String {
        pool.bytes(range) { bytes in String(decoding: (0..<bytes.count).map { bytes[$0] }, as: UTF8.self) }
    }
}
