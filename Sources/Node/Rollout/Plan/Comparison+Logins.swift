// Comparison+Logins: changes that undermine a login (`forwardAuth`), although its rule stays as it is.

import NodeConfiguration
import NodeSupport
import Proxy

extension Comparison {
    var loginChanges: [Plan.Change] {
        replacedLoginServices.map { Plan.Change($0, can: Impact.weakensGuard) }
            + Set(unfilteredIdentities + overwrittenIdentities).sorted().map {
                Plan.Change($0, can: "let clients forge their identity")
            }
    }

    /// Consent for changes that may break logins, while the canary can't tell.
    /// - Parameter outdated: the nodes whose version doesn't count logins.
    func unjudgedLoginChanges(_ keys: [KeyChange], outdated: [String]) -> [Plan.Change] {
        if outdated.isEmpty { return [] }
        let services = new.loginServices.map { "backends[\($0.name)]." }
        let users = new.entrances.filter { $0.rules.contains { $0.forwardAuth != nil } }.flatMap {
            ["frontends[\($0.frontend)].", "backends[\($0.backend.name)]."]
        }
        // These keys shape the request that the login service gets.
        let words = ["forwardAuth", "RequestHeaders", "forwarded", "clientScheme"]
        let affectsLogins = keys.contains { key in
            if key.check == .harmless || [".name", ".backend"].contains(where: key.path.hasSuffix) { return false }
            return services.contains(where: key.path.hasPrefix)
                || users.contains(where: key.path.hasPrefix)
                    && ([key.path] + key.members).contains { name in words.contains { name.contains($0) } }
        }
        let text = "logins change, and the earlier version of Triad on \(outdated.listed) can't count them for a canary"
        return affectsLogins ? [Plan.Change(text, can: Impact.locksOut)] : []
    }

    /// A login service that keeps none of its servers may be another program, which allows everyone.
    private var replacedLoginServices: [String] {
        old.loginServices.compactMap { was in
            guard let will = new.backend(named: was.name), !was.targets.isEmpty, !will.targets.isEmpty,
                was.targets.isDisjoint(with: will.targets)
            else { return nil }
            return "the login service \(was.name) (forwardAuth) would keep none of its servers"
        }
    }

    /// Identity headers that no client can send to a server today, and that a frontend would pass on.
    private var unfilteredIdentities: [String] {
        var trusted: [ServerTarget: Set<String>] = [:]
        for entrance in old.entrances {
            let names = entrance.identityHeaders
            for target in entrance.backend.targets { trusted[target] = trusted[target]?.intersection(names) ?? names }
        }
        return new.entrances.filter { !$0.isTCP }.compactMap { entrance in
            let expected = Set(entrance.backend.targets.flatMap { trusted[$0] ?? [] })
            if expected.isEmpty { return nil }
            let passed = expected.subtracting(entrance.verifiedHeaders).filter { name in
                !entrance.discardedFields.contains { $0.covers(name) }
            }
            if passed.isEmpty { return nil }
            return "frontend \(entrance.frontend) would pass a client's own \(passed.sorted().listed) header "
                + "to backend \(entrance.backend.name)"
        }
    }

    /// New rules that write a header which servers trust to come from a login or a client certificate, or that copy
    /// a client's text into a header which clients can't send today.
    private var overwrittenIdentities: [String] {
        let verified = Set(old.requestRules.flatMap(\.identityHeaders).map(RequestRule.folded))
        let discarded = Dictionary(
            old.entrances.map { ($0.backend.name, $0.discardedFields) }, uniquingKeysWith: +)
        let known = old.requestRules.filter { !$0.requestFields.isEmpty }
        return new.entrances.flatMap { entrance -> [String] in
            let names = entrance.verifiedHeaders.intersection(verified)
            func isFiltered(_ name: String) -> Bool {
                RequestRule.isCertificateHeader(name)
                    || discarded[entrance.backend.name, default: []].contains {
                        $0.covers(name) && (RequestRule.namesUser(name) || $0.kind == .remove && !$0.hasWildcard)
                    }
            }
            return entrance.rules.flatMap { rule in
                rule.requestFields.filter { field in
                    field.kind != .remove
                        && (names.contains(RequestRule.folded(field.name))
                            || entrance.isChosenByClient(field.value, in: rule) && isFiltered(field.name))
                        && !known.contains {
                            $0.requestFields.contains(field) && $0.conditions == rule.conditions
                                && $0.exceptions == rule.exceptions
                        }
                }
                .map { "a rule would write the identity header \($0.name) for backend \(entrance.backend.name)" }
            }
        }
    }
}

extension Routing {
    fileprivate var requestRules: [RequestRule] {
        dryRun.settings.frontends.flatMap(\.requestRules) + dryRun.settings.backends.flatMap(\.requestRules)
    }

    fileprivate var loginServices: [Configuration.Backend] {
        Set(requestRules.compactMap(\.forwardAuth?.backend)).sorted().map { configuration.backends[$0] }
    }
}

extension FileRoute {
    /// The folded names of the headers that describe the user, and whose value from the client never arrives.
    fileprivate var identityHeaders: Set<String> {
        let discarded = discardedFields.filter { !$0.hasWildcard }.map(\.name).filter(RequestRule.namesUser)
        return verifiedHeaders.union(discarded.map(RequestRule.folded))
    }

    /// Whether the text has a part of the request that neither a login nor a client certificate supplies.
    fileprivate func isChosenByClient(_ text: RuleText, in rule: RequestRule) -> Bool {
        [.host, .path, .query].contains { text.pieces.contains(.value($0)) }
            || text.captures.compactMap(rule.group).contains { group in
                guard case .expression(.field(let name), _) = rule.conditions[group.condition] else { return true }
                return !RequestRule.isCertificateHeader(name) && !verifiedHeaders.contains(RequestRule.folded(name))
            }
    }

    /// The changes that replace or remove a header in every request.
    fileprivate var discardedFields: [FieldChange] {
        rules.filter(\.allConditions.isEmpty).flatMap(\.requestFields).filter { $0.kind != .add }
    }
}
