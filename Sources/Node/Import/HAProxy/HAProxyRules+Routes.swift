// HAProxyRules+Routes: converts the lines that select a backend: `use_backend`, `default_backend` and `use-server`.
//
// A route takes only requests that haproxy sends there too. If its backend has guards, the requests that haproxy might
// have sent there get 403, because another backend may have the same servers.

import Proxy
import NodeConfiguration

/// A backend as the target of `use_backend` or `default_backend`.
struct HAProxyBackendName {
    /// The backend's name in the result.
    var name: String
    /// The section's name in haproxy's file.
    var section = ""
    var rules: [HAProxyProxy.Rule] = []
    /// The backend denies every request, so selecting it is access control.
    var refuses = true
    var pins: [HAProxyPin] = []
    /// The copies of a backend whose servers have no port.
    var namesByPort: [UInt16: String] = [:]

    var hasGuards: Bool { refuses || rules.contains(where: \.isGuard) }
    /// With such a backend, Triad rejects a path whose readings lead to different backends.
    var makesRoutesStrict: Bool {
        rules.contains { $0.isGuard || $0.kind == .request && $0.words.next == "set-header" }
    }
}

extension HAProxyRules {
    /// A `use_backend` line, or one entry of its map.
    private struct Choice {
        let rule: HAProxyProxy.Rule
        /// nil: the backend is unknown.
        let backend: HAProxyBackendName?
        var entry: [String]?
        var hasGuards = false
        /// This backend or a later one has guards.
        var isProtected = false

        func condition(_ context: HAProxyScope) -> HAProxyCondition {
            var (words, context) = (rule.words, context)
            context.purpose = .selectsBackend
            context.isResponse = false
            context.bounds =
                backend?.refuses == true ? [.above] : hasGuards ? [.above, .below] : isProtected ? [.below] : []
            var condition = HAProxyCondition(words.removeCondition(), rule.acls, context)
            context.readsLastValue = true
            condition.required = entry.map { HAProxyTest($0[...], context) }
            return condition
        }
    }

    /// Converts a frontend's `use_backend` lines.
    /// - Parameter fallback: the backend for requests that match no line.
    mutating func choose(
        _ lines: [HAProxyProxy.Rule], among backends: [String: HAProxyBackendName], fallback: HAProxyBackendName
    ) {
        var choices = lines.flatMap { self.choices($0, backends, fallback, isLast: $0.line == lines.last?.line) }
        var isProtected = fallback.hasGuards
        for index in choices.indices.reversed() {
            let isComputed = choices[index].rule.line.words[1].contains("%[")
            choices[index].hasGuards =
                choices[index].backend?.hasGuards ?? (isComputed && backends.values.contains(where: \.hasGuards))
            isProtected = isProtected || choices[index].hasGuards
            choices[index].isProtected = isProtected
        }
        var choosing = context
        choosing.routesByHeader = needsHostHeader(choices) || fallback.hasGuards && !fallback.section.isEmpty
        refuseEmptyLabels(choices.filter(\.hasGuards).map { $0.condition(choosing) })
        let isStrict = backends.values.contains(where: \.makesRoutesStrict)
        var isHostNoted = false
        for choice in choices { choose(choice, choice.condition(choosing), isStrict: isStrict, &isHostNoted) }
    }

    /// In haproxy, the host `.example.com` ends with `.example.com`, but it misses a route for `*.example.com`.
    private mutating func refuseEmptyLabels(_ guarded: [HAProxyCondition]) {
        let hosts = guarded.flatMap { $0.match(.above)?.alternatives ?? [] }.flatMap(\.conditions.hosts)
        guard !context.isTCP, hosts.contains(where: { $0.hasPrefix("*") }) else { return }
        let label = "a host that begins with a dot would miss its route, and that backend's guards"
        let match = HAProxyMatch(asking { $0.headers = [.init(name: "Host", texts: [".*"])] })
        add(ImportDraft.Rule(members: [HAProxyAction.refused], label: label), for: match)
    }

    private func choices(
        _ rule: HAProxyProxy.Rule, _ backends: [String: HAProxyBackendName], _ fallback: HAProxyBackendName,
        isLast: Bool
    ) -> [Choice] {
        let name = rule.line.words[1]
        guard let map = HAProxyMap(name, open: context.open) else {
            return [Choice(rule: rule, backend: backends[name])]
        }
        // If the map names no backend, haproxy takes the default one and skips the later lines.
        let entries = map.entries.map { Choice(rule: rule, backend: backends[$0.backend] ?? fallback, entry: $0.words) }
        let standard = map.standard.flatMap { backends[$0] }
        return entries
            + (standard == nil && isLast && !entries.isEmpty ? [] : [Choice(rule: rule, backend: standard ?? fallback)])
    }

    /// Whether a host with a port or a final dot must miss the routes as it does in haproxy, because a later line tests
    /// the port or leads to a guard.
    private func needsHostHeader(_ choices: [Choice]) -> Bool {
        var earlier = Configuration.Conditions()
        for choice in choices {
            let condition = choice.condition(context)
            if condition.needsHostHeader { return true }
            let all = condition.match(.above)?.alternatives.map(\.conditions) ?? []
            let isByName = { (one: Configuration.Conditions) in !one.hosts.isEmpty }
            if choice.hasGuards, !all.allSatisfy(isByName) { return true }
            let withPorts = all.flatMap(\.headers).filter { $0.name == "Host" }.flatMap(\.texts).filter {
                $0.contains(":")
            }
            let names = asking { $0.hosts = withPorts.map { String($0.prefix { $0 != ":" }) } }[0]
            if isByName(earlier), isByName(names), !earlier.excludes(names) { return true }
            earlier.hosts += all.flatMap(\.hosts)
        }
        return false
    }

    private mutating func choose(
        _ choice: Choice, _ condition: HAProxyCondition, isStrict: Bool, _ isHostNoted: inout Bool
    ) {
        var words = choice.rule.words
        _ = (words.removeCondition(), words.read())
        let (line, differences) = (words.line, condition.differences)
        if let unreached { return notes.annotate(words, unreached) }
        let above = condition.match(.above) ?? .all
        if above.isNone { return notes.annotate(words, condition.outcomeIfNever) }
        let bound: HAProxyMatch.Bound =
            choice.backend?.refuses == true ? .above : choice.isProtected || differences.isEmpty ? .below : .near
        let match = condition.match(bound).flatMap { $0.isNone && !differences.isEmpty ? nil : $0 }
        refuseAmbiguous(condition, line)
        if let backend = choice.backend, let match { select(backend, match, line, condition.label) }
        let isLost = choice.backend == nil || match == nil || match?.isApproximate == true
        // The parts of the condition that were converted may still differ.
        let reasons = [Self.reason(differences)] + (match == nil && condition.fragile.isEmpty ? [] : condition.slips)
        let why = choice.backend == nil ? Self.unsupportedReason(line.words[1]) : reasons.joined(separator: "; ")
        if rest == nil,
            choice.hasGuards && (above != match || choice.backend == nil) || isLost && condition.sparesClients
        {
            let isExact = !isLost && differences.isEmpty && !above.isApproximate
            let question = "line \(line.number) may have restricted access to some clients: \(line.text)"
            var refusal = ImportDraft.Rule(members: [HAProxyAction.refused], question: isExact ? nil : question)
            (refusal.source, refusal.label) = (line, "haproxy might send these to \(line.words[1])")
            add(refusal, for: above)
            if !isExact { return notes.annotate(words, .failingClosed(why)) }
        } else if isLost {
            ask(Self.question(line))
            return notes.annotate(words, .notConverted(Self.passingOn(why)))
        } else if !differences.isEmpty, rest != nil {
            let why = "line \(line.number) can't be converted exactly, and now matches all requests"
            unreached = .notConverted(why)
            ask(why)
        } else if !differences.isEmpty {
            ask("line \(line.number) can't be converted exactly: \(line.text)")
        }
        var slips = condition.slips
        if let index = slips.firstIndex(of: HAProxyTest.byName) {
            if isHostNoted { slips.remove(at: index) } else { slips[index] += ", also in the later routes" }
            isHostNoted = true
        }
        let all = above.alternatives.flatMap { [$0.conditions] + $0.unless }
        if isStrict, all.contains(where: { !$0.pathEnds.isEmpty || !$0.pathPatterns.isEmpty }) {
            slips.append(
                "a path is matched without its ;parameters, such as ;jsessionid=1, "
                    + "or gets 400 if that could bypass a backend's rules")
        }
        let key =
            choice.entry == nil
            ? "frontends[]: backend: \"\(choice.backend?.name ?? "")\"" : "one rule or route per map entry"
        annotate(words, key, condition, slips: slips)
    }

    private static func unsupportedReason(_ name: String) -> String {
        name.contains("%[")
            ? "a backend name can be computed only from a map file that the import can read; add a route for each backend"
            : "the result has no backend with this name"
    }

    private mutating func select(
        _ backend: HAProxyBackendName, _ match: HAProxyMatch, _ line: ImportLine, _ label: String?
    ) {
        enter(backend, within: match)
        guard match.isAll else {
            return add(ImportDraft.Rule(backend: backend.name, source: line, label: label), for: match)
        }
        rest = backend.name
        unreached = .notNeeded("no request reaches this rule: line \(line.number) matches all of them")
    }

    /// Converts a backend's `use-server` lines, for the requests that go to that backend.
    mutating func pin(_ pins: [HAProxyPin], within share: HAProxyMatch) {
        context.isResponse = false
        for pin in pins {
            var words = pin.rule.words
            let condition = HAProxyCondition(words.removeCondition(), pin.rule.acls, context)
            _ = words.read()
            guard let match = condition.match(.near)?.and(share, .near) else {
                ask(Self.question(pin.rule.line))
                notes.annotate(words, .notConverted(Self.reason(condition.differences)))
                continue
            }
            add(ImportDraft.Rule(backend: pin.backend, source: pin.rule.line, label: condition.label), for: match)
            let how =
                "a rule selects backend \(pin.backend), in which the other servers are backups; drains and maxConnections apply to each backend separately"
            annotate(words, "", condition, slips: [how] + condition.slips)
        }
    }
}
