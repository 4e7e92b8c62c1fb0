// TraefikPolicies: converts the middlewares that would end with Traefik into `docker.policies`. A policy keeps the
// middleware's options, so labels and files have one translation.

import NodeConfiguration
import NodeContainers
import NodeSupport

struct TraefikPolicies {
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
            guard let (options, review) = reviewed[name], review.refusal == nil else {
                policies[name] = .closed
                let cause = reviewed[name]?.review.refusal ?? "its definition wasn't found"
                let effect = used.contains(name) ? "Its sites answer 503 until you write its policy" : "No site uses it"
                let lost: SwitchLoss.Kind = kind(of: [name]) == .guard ? .guard : .outage
                setup.lose(used.contains(name) ? lost : .note, subject, "\(cause). \(effect)") {
                    let policy = Self.policy(name, in: $0)
                    return !policy.isMissing && !PrintedValue.closed.matches(policy)
                }
                continue
            }
            let printed = PrintedValue.sorted(options.mapValues(PrintedValue.text))
            policies[name] = printed
            guard used.contains(name) else { continue }
            for omission in review.omissions { setup.lose(.option, subject, omission) }
            setup.keep(kind(of: [name]), subject) {
                let policy = Self.policy(name, in: $0)
                return !policy.elements.isEmpty || !policy.members.isEmpty
            }
            setup.lose(.note, subject, "its policy in Triad's file differs; compare it with `triad docker --print`") {
                let policy = Self.policy(name, in: $0)
                return policy.isMissing || printed.matches(policy)
            }
        }
        return PrintedValue.sorted(policies).nonEmpty
    }

    /// The keys of `docker.policies` that stand for a middleware.
    static func keys(for name: String) -> [String] { [name, String(name.prefix { $0 != "@" })] }

    private static func policy(_ name: String, in file: JSONValue) -> JSONValue {
        keys(for: name).map { file["docker"]["policies"][$0] }.first { !$0.isMissing } ?? JSONValue(nil)
    }

    private func members(of name: String) -> [String] {
        let provider = String(name.drop { $0 != "@" }.dropFirst())
        let members = setup.middlewares[name]?.options.list("chain.middlewares") ?? []
        return members.map { TraefikSetup.qualified($0, by: provider) }
    }

    /// These middlewares, and the members of their chains.
    private func reached(from names: [String]) -> [String] {
        var found: [String] = []
        var pending = names[...]
        while let name = pending.popFirst() {
            if found.contains(name) { continue }
            found.append(name)
            pending += members(of: name)
        }
        return found
    }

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
