// BackendGuards: warns of a backend's guards that examine a path or header which doesn't arrive as they
// expect, because of the frontends before them or the order of a login.

import NodeSupport
package import Proxy

extension FileRoute {
    /// Whether a login or a rule of the frontend may give the header a value.
    fileprivate func supplies(_ name: String) -> Bool {
        changingRules.contains {
            $0.verifies(name) || $0.requestFields.contains { $0.kind != .remove && $0.covers(name) }
        }
    }

    /// Whether the client's own value of the header never arrives.
    fileprivate func discards(_ name: String) -> Bool {
        func discards(_ rule: RequestRule) -> Bool {
            rule.requestFields.contains { $0.kind != .add && $0.covers(name) }
        }
        return changingRules.contains {
            $0.verifies(name) || $0.conditions.isEmpty && $0.exceptions.isEmpty && discards($0)
        }
            || choosingRule.map(discards) == true
    }

    /// Whether all requests arrive with one Host header, which the condition doesn't match.
    fileprivate func replacesHost(for condition: RuleCondition) -> Bool {
        let hosts = changingRules.flatMap { rule in
            rule.requestFields.filter { $0.kind == .set && $0.covers("host") }.map {
                (rule: rule, text: $0.value.pieces)
            }
        }
        guard hosts.count == 1, let (rule, text) = hosts.first, text.count == 1, case .text(let host) = text[0] else {
            return false
        }
        let name = String(host.lowercased().prefix { $0 != ":" })
        return (rule.conditions.isEmpty && rule.exceptions.isEmpty || choosingRule == rule)
            && !RuleCondition.text(.host, [TextPattern(name)]).implies(condition)
    }

    /// Whether requests for these paths arrive with another one.
    fileprivate func rewrites(_ pattern: TextPattern) -> Bool {
        func rewrites(_ rule: RequestRule) -> Bool {
            guard let path = rule.path, path.template == nil, !path.replacesAll, ![.end, .within].contains(pattern.fit)
            else {
                return false
            }
            func isBelow(_ prefix: String) -> Bool { prefix.count > 1 && "\(pattern.text)/".hasPrefix("\(prefix)/") }
            return isBelow(path.from) && !isBelow(path.to)
        }
        return choosingRule.map(rewrites) == true
            || changingRules.contains { rewrites($0) && $0.exceptions.isEmpty && $0.covers([.text(.path, [pattern])]) }
    }
}

extension ConfigurationReader {
    mutating func checkArrival(_ list: RuleList, through entrances: [FileRoute]) {
        guard let first = entrances.first else { return }
        let rules = list.rules
        let logins = rules.indices.filter { rules[$0].forwardAuth != nil }
        for (index, rule) in zip(list.indices, rules) where rule.effect.isGuard {
            for name in rule.examinedHeaders {
                let login = logins.first { rules[$0].verifies(name) }
                if let login, login < index { continue }
                let isSupplied = entrances.contains { $0.supplies(name) }
                if let login {
                    if isSupplied || ["authorization", "cookie"].contains(RequestRule.folded(name)) { continue }
                    report.record(.idle(.precedesLogin(header: name, login: login)), of: index, in: list)
                } else if !isSupplied, entrances.allSatisfy({ $0.discards(name) }) {
                    report.record(.idle(.removed(header: name)), of: index, in: list, entrance: first.frontend)
                } else if RequestRule.isCertificateHeader(name), !isSupplied,
                    entrances.allSatisfy({ !$0.entrance.asksForCertificates && $0.entrance.trustedProxies.isEmpty })
                {
                    report.record(.idle(.noCertificate(header: name)), of: index, in: list)
                } else {
                    if rule.exceptingHeaders.contains(name) { checkForgery(of: name, index, list, through: entrances) }
                    continue
                }
                break
            }
            for case .text(.path, let patterns) in rule.conditions
            where entrances.allSatisfy({ patterns.allSatisfy($0.rewrites) }) {
                report.record(.idle(.rewrittenPath), of: index, in: list, entrance: first.frontend)
            }
            for condition in rule.conditions {
                guard case .text(.host, _) = condition, entrances.allSatisfy({ $0.replacesHost(for: condition) }) else {
                    continue
                }
                report.record(.idle(.replacedHost), of: index, in: list, entrance: first.frontend)
            }
        }
    }

    /// Finds the entrances at which a client can write a header that exempts it from a guard.
    private mutating func checkForgery(of header: String, _ rule: Int, _ list: RuleList, through entrances: [FileRoute])
    {
        let namesUser = RequestRule.namesUser(header)
        guard namesUser || RequestRule.namesClient(header) else { return }
        let bypass: GuardFinding.Bypass = namesUser ? .unverifiedUser(header: header) : .forgedClient(header: header)
        for route in entrances.filter({ !$0.discards(header) }).distinctEnds where route.entrance.trustedProxies.isEmpty
        {
            report.record(.bypassed(bypass), of: rule, in: list, entrance: route.frontend)
        }
    }
}

extension Configuration.Frontend {
    var asksForCertificates: Bool {
        guard let asked = self.tls?.clientCertificates else { return false }
        return asked != .ignored
    }
}

extension RequestRule {
    /// Whether common login services describe the user in this header. Unlike a key's, its value is easy to guess.
    package static func namesUser(_ header: String) -> Bool {
        let name = folded(header)
        let families = [
            "remote-", "x-remote-", "x-auth-", "x-authentik-", "x-webauth-", "x-forwarded-", "x-user", "x-group",
            "x-role",
        ]
        let ends = ["user", "username", "user-id", "uid", "name", "email", "group", "groups", "role", "roles"]
        return families.contains { name.hasPrefix($0) } && ends.contains { name.hasSuffix("-\($0)") }
    }

    fileprivate func verifies(_ name: String) -> Bool {
        identityHeaders.contains { Self.folded($0) == Self.folded(name) }
    }
}
