// HAProxyBackendRules: gives each backend its rules and its compression.
//
// A backend's rules can depend on the listener, through `ssl_fc` or `dst_port`, so they are converted once for each.
// Usually the results agree. If they differ only between TLS and clear text, the rules get a `scheme`. Otherwise the
// backend gets a copy for each result.

import Proxy
import NodeConfiguration

/// What a backend does for the clients of one frontend.
struct HAProxyBackendUse {
    struct Behaviour: Equatable {
        var rules: [ImportDraft.Rule] = []
        /// The value of `compress`.
        var compression: String?
    }

    let backend: HAProxyBackendName
    var behaviour = Behaviour()
    var questions: [String] = []
    /// An index into `ImportDraft.frontends`.
    var frontend = 0
}

extension HAProxyReader {
    /// Converts the rules of the backends that no route leads to, as if every HTTP frontend had one. A route that the
    /// operator adds later then finds the guards in place.
    mutating func unreachedBackends(
        beside uses: [HAProxyBackendUse], sections: [String: HAProxyProxy], serverCounts: [String: Int]
    ) -> [HAProxyBackendUse] {
        let reached = Set(uses.map(\.backend.section))
        let web = draft.frontends.indices.filter { draft.frontends[$0].isHTTP }
        var found: [HAProxyBackendUse] = []
        for (name, backend) in backendNames.sorted(by: { $0.key < $1.key })
        where !backend.rules.isEmpty && !reached.contains(backend.section) {
            guard let section = sections[name], section.kind == "backend" else { continue }
            if section.isTCP || web.isEmpty {
                guard let index = draft.backends.firstIndex(where: { $0.name == backend.name }) else { continue }
                draft.backends[index].questions += backend.rules.filter(\.isGuard).map {
                    "no route leads here; before you add one, convert line \($0.line.number): \($0.line.text)"
                }
                continue
            }
            for index in web {
                let (port, isTLS) = (UInt16(clamping: draft.frontends[index].port), draft.frontends[index].tls != nil)
                var context = HAProxyScope(port: port, isTLS: isTLS, open: open)
                (context.serverCounts, context.tables) = (serverCounts, tables)
                var (rules, unpinned) = (HAProxyRules(context, file: notes.file), backend.at(port))
                unpinned.pins = []
                rules.enter(unpinned, within: .all)
                notes.add(rules.notes)
                let trust =
                    "no route leads here; a frontend that gets one must trust only real proxies in trustedProxies"
                found += rules.uses.map {
                    HAProxyBackendUse(
                        backend: backend.at(port), behaviour: $0.behaviour,
                        questions: $0.questions + (rules.sourceLine == nil ? [] : [trust]), frontend: index)
                }
            }
        }
        return found
    }

    mutating func completeBackends(_ uses: [HAProxyBackendUse], sections: [String: HAProxyProxy]) {
        var byName: [String: [HAProxyBackendUse]] = [:]
        for use in uses {
            for name in Set([use.backend.name] + use.backend.pins.map(\.backend)) {
                byName[name, default: []].append(use)
            }
        }
        for index in draft.backends.indices {
            let plain = draft.backends[index]
            guard var uses = byName[plain.name], let line = sections[uses[0].backend.section]?.line else { continue }
            joinSchemes(&uses)
            var variants: [(behaviour: HAProxyBackendUse.Behaviour, name: String)] = []
            for use in uses where !variants.contains(where: { $0.behaviour == use.behaviour }) {
                var backend = plain
                (backend.rules, backend.compression) = (use.behaviour.rules, use.behaviour.compression)
                backend.questions += uses.flatMap(\.questions).unique
                backend.rules.arrange(&notes, section: line)
                if variants.isEmpty {
                    draft.backends[index] = backend
                } else {
                    backend.name = takenNames.add("\(plain.name)-\(draft.frontends[use.frontend].name)")
                    draft.backends.append(backend)
                    let how =
                        "its rules differ by frontend, so it has the copy \(backend.name); checks, drains and maxConnections apply to each separately"
                    notes.add(line, .differs(how))
                }
                variants.append((use.behaviour, backend.name))
            }
            for use in uses where use.behaviour != variants[0].behaviour {
                let name = variants.first { $0.behaviour == use.behaviour }?.name ?? plain.name
                draft.frontends[use.frontend].rename(backend: plain.name, to: name)
            }
        }
    }

    /// Gives all HTTP frontends the same rules, if the scheme alone explains their differences.
    private mutating func joinSchemes(_ uses: inout [HAProxyBackendUse]) {
        let web = uses.indices.filter { draft.frontends[uses[$0].frontend].isHTTP }
        let byScheme = Dictionary(grouping: web.map { uses[$0] }) { draft.frontends[$0.frontend].tls != nil }
        guard let clear = byScheme[false]?.first?.behaviour.rules, let secure = byScheme[true]?.first?.behaviour.rules,
            clear != secure,
            byScheme.allSatisfy({ isTLS, uses in uses.allSatisfy { $0.behaviour.rules == (isTLS ? secure : clear) } })
        else { return }
        var (joined, rest, line): ([ImportDraft.Rule], ArraySlice<ImportDraft.Rule>, ImportLine?) = (
            [], secure[...], nil
        )
        func add(_ rules: some Sequence<ImportDraft.Rule>, only scheme: Configuration.Conditions.Scheme) {
            for var rule in rules {
                (rule.match.conditions.scheme, line) = (scheme, line ?? rule.source)
                joined.append(rule)
            }
        }
        for rule in clear {
            guard let duplicate = rest.firstIndex(of: rule) else {
                add([rule], only: .http)
                continue
            }
            add(rest[..<duplicate], only: .https)
            joined.append(rule)
            rest = rest[(duplicate + 1)...]
        }
        add(rest, only: .https)
        for index in web {
            uses[index].behaviour.rules = joined
            draft.frontends[uses[index].frontend].trustNoProxy()
        }
        if let line { notes.add(line, .differs(Self.trustingNobody("scheme"))) }
    }
}

extension ImportDraft.Frontend {
    fileprivate mutating func rename(backend old: String, to new: String) {
        if backend == old { backend = new }
        for index in rules.indices where rules[index].backend == old { rules[index].backend = new }
        for index in routes.indices where routes[index].backend == old { routes[index].backend = new }
    }
}
