// Comparison+Logins: changes that undermine a login (`forwardAuth`), although its rule stays as it is.

import NodeConfiguration
import NodeSupport
import Proxy

extension Comparison {
    var loginChanges: [Plan.Change] {
        replacedLoginServices.map { Plan.Change($0, can: Impact.weakensGuard) }
            + Set(unfilteredIdentities + overwrittenIdentities).sorted().map {
                Plan.Change($0, can: .init(weakening: "let clients forge their identity"))
            }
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
        let known = Dictionary(grouping: old.requestRules.filter { !$0.requestFields.isEmpty }, by: \.patternTexts)
        /// The headers that new rules write, if they are verified ones or get a client's text.
        func newWrites(of rules: [RequestRule], on way: FileRoute) -> Set<String> {
            let fields = rules.flatMap { rule in
                rule.requestFields.filter { field in
                    field.kind != .remove
                        && (isVerified(field.name, on: way) || way.isChosenByClient(field.value, in: rule))
                        && !known[rule.patternTexts, default: []].contains {
                            $0.requestFields.contains(field) && $0.conditions == rule.conditions
                                && $0.exceptions == rule.exceptions
                        }
                }
            }
            return Set(fields.map(\.name))
        }
        func isVerified(_ name: String, on way: FileRoute) -> Bool {
            let folded = RequestRule.folded(name)
            return verified.contains(folded) && way.verifiedHeaders.contains(folded)
        }
        func isFiltered(_ name: String, on way: FileRoute) -> Bool {
            RequestRule.isCertificateHeader(name)
                || discarded[way.backend.name, default: []].contains {
                    $0.covers(name) && (RequestRule.namesUser(name) || $0.kind == .remove && !$0.hasWildcard)
                }
        }
        return Dictionary(grouping: new.entrances.filter { !$0.isTCP }, by: \.frontendIndex).values.flatMap { ways in
            let ofFrontend = newWrites(of: ways[0].changingRules, on: ways[0])
            return ways.flatMap { way in
                ofFrontend.union(newWrites(of: way.backend[dynamicMember: \.requestRules], on: way))
                    .filter { isVerified($0, on: way) || isFiltered($0, on: way) }
                    .map { "a rule would write the identity header \($0) for backend \(way.backend.name)" }
            }
        }
    }
}

extension RequestRule {
    /// Equal for rules with equal conditions, and different for the rules of most sites.
    fileprivate var patternTexts: [String] {
        conditions.flatMap { if case .text(_, let patterns) = $0 { patterns.map(\.text) } else { [String]() } }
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
}
