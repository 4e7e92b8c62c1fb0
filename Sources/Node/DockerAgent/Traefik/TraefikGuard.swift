// TraefikGuard: one restriction of access in Traefik, and the rules of Triad that can take its place. Pure.
//
// A counterpart is a rule of the same kind that applies to all of the guard's requests, and admits no more clients.
// A rule for which that isn't evident doesn't count.

import NodeConfiguration
import NodeSupport
import Proxy

struct TraefikGuard {
    typealias Rule = Configuration.RequestRule

    enum Kind {
        case allowList([Network])
        case password(UserList)
        case login(service: String, port: UInt16, path: String, copiedHeaders: [String])
        case rateLimit(RateLimit)
        /// Triad can't tell whom it admits, so only a denial of all requests is as strict.
        case unknown
        /// A router that keeps requests from a container by responding itself, or through another service.
        case diversion

        /// - Parameter rule: a guard from `MiddlewareReview`.
        init(_ rule: Rule) {
            let settings = rule.settings
            if let users = settings.users {
                self = .password(users)
            } else if let login = settings.forwardAuth, let (name, port) = rule.forwardAuth?.container {
                self = .login(service: name, port: port, path: login.path, copiedHeaders: login.copiedHeaders)
            } else if let limit = settings.rateLimit {
                self = .rateLimit(limit)
            } else {
                self = rule.conditions.notFrom.isEmpty ? .unknown : .allowList(rule.conditions.notFrom)
            }
        }
    }

    /// Such as `lan@file`.
    let name: String
    let kind: Kind
    /// The guards that Traefik applies before this one. An outsider could test passwords before an allow list.
    var earlier: [String] = []

    var isAllowList: Bool { if case .allowList = kind { true } else { false } }

    /// Whether the guard is an allow list that includes these networks.
    func admits(_ networks: [Network]) -> Bool {
        guard case .allowList(let allowed) = kind else { return false }
        return networks.allSatisfy { own in allowed.contains { $0.contains(own.address) && $0.prefix <= own.prefix } }
    }

    /// - Parameter isExempt: whether Traefik serves these requests without the guard too.
    func hasCounterpart(in rules: [Rule], for requests: RequestSet, isExempt: (RequestSet) -> Bool = { _ in false })
        -> Bool
    {
        rules.contains { rule in
            var conditions = rule.conditions
            conditions.notFrom = []
            let exceptions = rule.unless.filter {
                !$0.possibleRequests.compactMap(requests.intersection).allSatisfy(isExempt)
            }
            guard conditions.hold(for: requests), exceptions.allSatisfy({ !$0.from.isEmpty }) else { return false }
            return isEnforced(by: rule, sparing: rule.conditions.notFrom + exceptions.flatMap(\.from))
        }
    }

    /// - Parameter spared: the clients to which the rule doesn't apply.
    private func isEnforced(by rule: Rule, sparing spared: [Network]) -> Bool {
        let status = rule.answer ?? 0
        guard spared.isEmpty else { return status >= 400 && admits(spared) }
        // The printed file's 503 marks a guard that the operator has yet to replace.
        if (400..<500).contains(status) { return true }
        switch kind {
        case .allowList, .unknown: return false
        case .diversion: return rule.redirection != nil || rule.backend != nil || (200..<400).contains(status)
        case .password(let users): return !rule.users.isEmpty && rule.users.hashes.allSatisfy { users.hashes[$0] == $1 }
        case .login(let service, let port, let path, let headers):
            guard let login = rule.settings.forwardAuth, let backend = rule.forwardAuth?.backendName else {
                return false
            }
            // A client could forge a header that isn't copied.
            let copiesAll = Set(headers.map(RequestRule.folded)).isSubset(
                of: login.copiedHeaders.map(RequestRule.folded))
            return [service, "\(service):\(port)"].contains(backend) && login.path == path && copiesAll
        case .rateLimit(let limit):
            guard let own = rule.settings.rateLimit else { return false }
            let dayMs: UInt64 = 86_400_000
            let isNoFaster = [0, dayMs].allSatisfy { own.rate.eventsMax(inMs: $0) <= limit.rate.eventsMax(inMs: $0) }
            return isNoFaster && own.header?.lowercased() == limit.header?.lowercased()
        }
    }

    /// Says which rule to add. It shows no password hash.
    /// - Parameter list: such as `the rules of backend nas`.
    func remedy(in list: String, path: TextPattern = RequestSet.anyPath, host: String? = nil) -> String {
        var keys: [(key: String, value: PrintedValue)] = host.map { [("host", .text($0))] } ?? []
        if path.fit == .exact {
            keys.append(("pathIs", .text(path.text)))
        } else if path.text != "/" {
            let endsInSegment = path.fit == .beginning && !path.text.hasSuffix("/")
            keys.append(("path", .text(path.text + (endsInSegment ? "*" : ""))))
        }
        let order = earlier.isEmpty ? "" : ", but after any rules for \(earlier.listed)"
        let addition = "put \(PrintedValue.object(keys + action).line) first in \(list)\(order)"
        return switch kind {
        case .allowList, .rateLimit: addition
        case .diversion: "\(addition), or a rule that redirects these requests"
        case .password: "\(addition); that file must have only the users' lines from Traefik"
        case .login(let service, _, _, _): "\(addition), with a backend \(service) for the login service"
        case .unknown:
            "Triad can't tell whom that admits, so replace it in Traefik with a supported middleware (labels.md), or \(addition)"
        }
    }

    /// Says how to guard a frontend that forwards connections without reading their requests.
    func remedy(onTCPFrontend frontend: String) -> String {
        let removal = "remove frontend \(frontend) or its route to that backend"
        switch kind {
        case .allowList(let networks):
            let rule = PrintedValue.keys(["notFrom": .texts(networks.map(\.shortText)), "reject": .flag(true)])
            return "put \(rule.line) first in the rules of frontend \(frontend)"
        case .unknown:
            return "Triad can't tell whom that admits, so replace it in Traefik with ipAllowList, or \(removal)"
        case .password, .login, .rateLimit, .diversion:
            return "mode \"tcp\" can't enforce it, so \(removal), or serve that port in mode \"http\""
        }
    }

    private var action: [(key: String, value: PrintedValue)] {
        switch kind {
        case .allowList(let networks):
            [("notFrom", .list(networks.map { .text($0.shortText) })), ("answer", .number(403))]
        case .password: [("users", .text("\(name.prefix { $0 != "@" }).htpasswd"))]
        case .login(let service, _, let path, let headers):
            [("forwardAuth", .keys(["backend": .text(service), "path": .text(path), "copyHeaders": .texts(headers)]))]
        case .rateLimit(let limit): [("rateLimit", Self.printed(limit))]
        case .unknown, .diversion: [("answer", .number(403))]
        }
    }

    private static func printed(_ limit: RateLimit) -> PrintedValue {
        let burst = limit.rate.eventsMax(inMs: 0)
        let rates = [("s", 1), ("m", 60), ("h", 3_600)].compactMap { unit, seconds -> PrintedValue? in
            let events = limit.rate.eventsMax(inMs: UInt64(seconds) * 1_000) - burst
            let isExact = SourceRate(events: events, seconds: seconds, burst: burst) == limit.rate
            return isExact ? .text("\(events)/\(unit)") : nil
        }
        return .keys(["rate": rates.first, "burst": .number(burst), "by": limit.header.map { .text("header:\($0)") }])
    }
}
