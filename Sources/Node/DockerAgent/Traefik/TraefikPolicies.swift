// TraefikPolicies: converts the middlewares that would end with Traefik into `docker.policies`. A policy keeps the
// middleware's options, so labels and files have one translation.

import NodeConfiguration
import NodeContainers
import NodeSupport
import Proxy

struct TraefikPolicies {
    /// Types of middleware that Triad lacks, and that check no client.
    private static let changingKinds: Set = ["grpcweb", "passtlsclientcert", "replacepath", "stripprefixregex"]
    private static let pathKinds: Set = [
        "addprefix", "replacepath", "replacepathregex", "stripprefix", "stripprefixregex",
    ]

    private let setup: TraefikSetup
    /// By `NAME@PROVIDER`.
    private var reviewed: [String: (options: [String: String], review: MiddlewareReview)] = [:]

    /// - Parameter file: has the limits of the printed file.
    init(_ setup: TraefikSetup, file: Configuration) {
        self.setup = setup
        for (name, middleware) in setup.middlewares {
            let options = options(of: middleware)
            let bare = middleware.options.key
            reviewed[name] = (options, MiddlewareReview(name: bare, options: options, file: file))
        }
    }

    private func mayGuard(_ names: [String]) -> Bool {
        names.contains { reviewed[$0]?.review.mayGuard != false }
    }

    /// The options of the first middleware that redirects to HTTPS.
    func redirect(among names: [String]) -> OptionTree? {
        let name = reached(from: names).first { reviewed[$0]?.review.redirectsToHTTPS == true }
        return name.flatMap { setup.middlewares[$0]?.options.children.first }
    }

    /// The middlewares that redirect elsewhere than to HTTPS.
    func otherRedirects(among names: [String]) -> [String] {
        reached(from: names).filter { isRedirect($0) && reviewed[$0]?.review.redirectsToHTTPS != true }
    }

    private func isRedirect(_ name: String) -> Bool {
        setup.middlewares[name]?.options.children.first?.key.lowercased().hasPrefix("redirect") == true
    }

    /// What is lost without these middlewares.
    func kind(of names: [String]) -> SwitchLoss.Kind {
        let all = reached(from: names).filter { members(of: $0).isEmpty }
        let others = all.filter { !isRedirect($0) }
        return mayGuard(others) ? .guard : others.count < all.count ? .redirect : .option
    }

    /// - Parameter shared: the middlewares of entry points.
    func convert(shared: [String]) -> PrintedValue? {
        let everywhere = Set(reached(from: shared))
        let used = everywhere.union(reached(from: setup.sites.flatMap(\.middlewares)))
        let ending = setup.middlewares.filter { !$1.survives }.keys
        var policies: [String: PrintedValue] = [:]
        for name in everywhere.union(ending).sorted() {
            let subject = "middleware \(name)"
            policies[name] = printed(name)
            guard let review = reviewed[name]?.review, review.refusal == nil else {
                let cause = reviewed[name]?.review.refusal ?? "its definition wasn't found"
                let effect = used.contains(name) ? "Its sites answer 503 until you write its policy" : "No site uses it"
                let lost: SwitchLoss.Kind = kind(of: [name]) == .guard ? .guard : .outage
                // The policy itself answers 503.
                setup.lose(used.contains(name) ? lost : .note, subject, "\(cause). \(effect)", closes: .nothing) {
                    let policy = Self.policy(name, in: $0)
                    return !policy.isMissing && !PrintedValue.closed.matches(policy)
                }
                continue
            }
            guard used.contains(name) else { continue }
            for omission in review.omissions { setup.lose(.option, subject, omission) }
            setup.keep(kind(of: [name]), subject) {
                let policy = Self.policy(name, in: $0)
                return !policy.elements.isEmpty || !policy.members.isEmpty
            }
        }
        return PrintedValue.sorted(policies).nonEmpty
    }

    private func printed(_ name: String) -> PrintedValue {
        guard let (options, review) = reviewed[name], review.refusal == nil else { return .closed }
        return .sorted(options.mapValues(PrintedValue.text))
    }

    /// The key of `docker.policies` that stands for a middleware.
    static func key(for name: String, in file: CheckedFile) -> String {
        file["docker"]["policies"][name].isMissing ? String(name.prefix { $0 != "@" }) : name
    }

    private static func policy(_ name: String, in file: CheckedFile) -> JSONValue {
        file["docker"]["policies"][key(for: name, in: file)]
    }

    // MARK: Guards

    /// The restrictions that these middlewares impose on requests for these hosts, in Traefik's order.
    func guards(of names: [String], hosts: [String], in file: Configuration) -> [TraefikGuard] {
        var found: [TraefikGuard] = []
        var earlier: [String] = []
        for name in reached(from: names).filter(checksClients) {
            let review = reviewed[name].map {
                MiddlewareReview(name: name, options: $0.options, hosts: hosts, file: file)
            }
            var kinds = [TraefikGuard.Kind.unknown]
            if let review, review.refusal == nil {
                kinds = review.rules.filter(\.settings.effect.isGuard).map(TraefikGuard.Kind.init)
            }
            found += kinds.map { TraefikGuard(name: name, kind: $0, earlier: earlier) }
            if !kinds.isEmpty { earlier.append(name) }
        }
        return found
    }

    func areAllGuards(_ names: [String]) -> Bool {
        reached(from: names).allSatisfy { checksClients($0) || !members(of: $0).isEmpty }
    }

    /// Whether one of these middlewares tests or counts the address of the connection.
    func testsAddresses(_ names: [String]) -> Bool {
        reached(from: names).flatMap(types).contains(where: ["ipallowlist", "ipwhitelist", "ratelimit"].contains)
    }

    func redirects(_ names: [String]) -> Bool { reached(from: names).contains(where: isRedirect) }

    /// The addresses that the `forwardauth` middlewares among these query.
    func loginServices(of names: [String]) -> [(name: String, port: UInt16)] {
        reached(from: names).flatMap { reviewed[$0]?.review.rules ?? [] }.compactMap { $0.forwardAuth?.container }
    }

    func changesPath(_ names: [String]) -> Bool {
        !Self.pathKinds.isDisjoint(with: reached(from: names).flatMap(types))
    }

    private func types(of name: String) -> [String] {
        setup.middlewares[name]?.options.children.map { $0.key.lowercased() } ?? []
    }

    private func checksClients(_ name: String) -> Bool {
        let kinds = types(of: name)
        let onlyChanges = !kinds.isEmpty && Self.changingKinds.isSuperset(of: kinds)
        return mayGuard([name]) && !onlyChanges
    }

    /// The guards in use whose policies aren't the printed ones.
    /// - Parameter shared: the middlewares of entry points.
    func edited(in file: CheckedFile, shared: [String]) -> [String] {
        reached(from: shared + setup.sites.flatMap(\.middlewares)).filter { name in
            let policy = Self.policy(name, in: file)
            return kind(of: [name]) == .guard && !policy.isMissing && !printed(name).matches(policy)
        }
    }

    /// The guards of a middleware that have no counterpart in its policy.
    func losses(ofEdited name: String, in file: Configuration) -> [SwitchLoss] {
        let rules = rules(ofPolicy: name, in: file)
        let users = setup.sites.filter { reached(from: $0.middlewares).contains(name) }
        let wanted = guards(of: [name], hosts: users.flatMap { $0.hosts ?? [] }, in: file)
        let isConverted = reviewed[name].map { $0.review.refusal == nil } ?? false
        let restoration = isConverted ? ", or restore it from `triad docker --print`" : ""
        return wanted.filter { !$0.hasCounterpart(in: rules, for: RequestSet()) }.map {
            let remedy = $0.remedy(in: "the policy, written as a list of rules") + restoration
            return SwitchLoss(
                .guard, "middleware \(name)", "its policy may admit more clients than \($0.name); \(remedy)",
                closes: .nothing)
        }
    }

    /// With those of a chain's members, which may be middlewares of containers.
    private func rules(ofPolicy name: String, in file: Configuration) -> [Configuration.RequestRule] {
        func review(_ name: String) -> MiddlewareReview? {
            let labelled = setup.middlewares[name]?.survives == true ? reviewed[name]?.review : nil
            return MiddlewareReview(policy: name, file: file) ?? labelled
        }
        let names = TraefikSetup.reached(from: [name]) { name in
            (review(name)?.members ?? []).map { TraefikSetup.qualified($0, by: "docker") }
        }
        return names.compactMap(review).flatMap(\.rules)
    }

    // MARK: Middlewares

    private func members(of name: String) -> [String] {
        let provider = String(name.drop { $0 != "@" }.dropFirst())
        let members = setup.middlewares[name]?.options.list("chain.middlewares") ?? []
        return members.map { TraefikSetup.qualified($0, by: provider) }
    }

    /// These middlewares, and the members of their chains.
    private func reached(from names: [String]) -> [String] { TraefikSetup.reached(from: names, members: members) }

    private func options(of middleware: TraefikSetup.Middleware) -> [String: String] {
        let tree = middleware.options
        var options = Dictionary(tree.flattened.map { ($0.key, $0.value) }) { first, _ in first }
        for kind in tree.children where kind.flattened.isEmpty { options[kind.key] = kind.text("") ?? "true" }
        // Traefik sends a header's line breaks as spaces.
        for (key, value) in options where key.lowercased().hasPrefix("headers.") {
            options[key] = value.split(whereSeparator: \.isNewline).joined(separator: " ")
        }
        // An application's labels must not get at Traefik's files.
        guard !middleware.survives, let path = tree.text("basicAuth.usersFile"),
            case .file(let text) = try? setup.container.entry(at: path)
        else { return options }
        let lines = text.split(whereSeparator: \.isNewline).map { String($0.trimmed) }
        let users = lines.filter { !$0.isEmpty && !$0.hasPrefix("#") } + tree.list("basicAuth.users")
        options = options.filter { !["basicauth.users", "basicauth.usersfile"].contains($0.key.lowercased()) }
        options["basicAuth.users"] = users.joined(separator: ",")
        return options
    }
}
