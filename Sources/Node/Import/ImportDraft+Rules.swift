// ImportDraft+Rules: lists of rules, arranged as `ConfigurationReader` requires. Header changes with the same
// condition are merged, plain backend selections become routes, and rules after a catch-all rule are commented out.

import NodeConfiguration
import Proxy

extension ImportDraft {
    struct Rule: Sendable, Equatable {
        /// A header change: `setRequestHeaders: { "X-Env": "live" }`.
        struct Field: Sendable, Equatable {
            var key: String
            var name: String
            /// nil: the header is removed.
            var value: String?

            func removes(fromRequests header: String) -> Bool {
                key == "removeRequestHeaders" && FieldChange(.remove, name).covers(header)
            }
        }

        var match = HAProxyMatch.Alternative()
        /// The rule's actions as JSON5 text: `answer: 403`.
        var members: [String] = []
        /// The backend that the rule selects.
        var backend: String?
        /// The rewrite that the members spell out.
        var pathChange: PathChange?
        var fields: [Field] = []
        /// The text of the rule's DECIDE comment.
        var question: String?
        /// The rule is commented out, because an earlier rule matches all requests.
        var isWaiting = false
        /// The haproxy line that the rule came from.
        var source: ImportLine?
        /// A comment that names the line's ACLs.
        var label: String?
        /// The file that the members name.
        var file: String?

        var decides: Bool {
            backend != nil || members.contains { $0.hasPrefix("answer: ") || $0.hasPrefix("redirect: ") }
        }

        /// One rule for each alternative.
        func copies(for match: HAProxyMatch) -> [Self] {
            match.alternatives.map { alternative in
                var rule = self
                rule.match = alternative
                return rule
            }
        }

        /// Equivalent rules whose network lists each stay within the limit.
        fileprivate var parts: [Self] {
            match.conditions.parts.map { conditions in
                var rule = self
                (rule.match.conditions, rule.match.unless) = (conditions, match.unless.flatMap(\.parts))
                return rule
            }
        }

        /// The equivalent routes; nil unless the rule only selects a backend by host and path.
        fileprivate var routes: [(host: String?, path: String?)]? {
            guard backend != nil, members.isEmpty, fields.isEmpty, question == nil, match.unless.isEmpty else {
                return nil
            }
            var others = match.conditions
            (others.hosts, others.paths) = ([], [])
            guard others.isEmpty, !match.conditions.paths.contains(where: { $0.hasSuffix("*") }) else { return nil }
            let hosts: [String?] = match.conditions.hosts.isEmpty ? [nil] : match.conditions.hosts
            let paths: [String?] = match.conditions.paths.isEmpty ? [nil] : match.conditions.paths
            return hosts.flatMap { host in paths.map { (host, $0) } }
        }
    }
}

extension [ImportDraft.Rule] {
    /// - Parameter makeRoutes: removes the rules that become routes.
    mutating func arrange(_ notes: inout ImportNotes, section: ImportLine, makeRoutes: (inout Self) -> Void = { _ in })
    {
        exemptRewrites(&notes, section: section)
        self = flatMap(\.parts)
        joinChanges()
        makeRoutes(&self)
        defer { markWaiting() }
        guard count > RequestRule.countMax else { return }
        let why = "there are \(count) rules, but the limit is \(RequestRule.countMax)"
        self = prefix(RequestRule.countMax - 1) + [ImportDraft.Rule(members: [HAProxyAction.refused], question: why)]
        notes.add(section, .failingClosed(why))
    }

    private mutating func markWaiting() {
        guard let last = firstIndex(where: { $0.decides && $0.match.isCommon }) else { return }
        for index in indices where index > last && self[index].decides { self[index].isWaiting = true }
    }

    /// Replaces an invalid rule with a deny rule. If it already is one, it is widened to deny all requests.
    /// - Parameter position: the index among the active rules; nil if the rules are too large in total, which replaces
    ///   the longest.
    /// - Returns: the replaced rule; nil if nothing can be replaced.
    mutating func refuse(rule position: Int?, _ why: String) -> ImportDraft.Rule? {
        var rules = self
        let active = rules.indices.filter { !rules[$0].isWaiting }
        func longest() -> Int? {
            active.max { ImportText.text(rules[$0]).utf8.count < ImportText.text(rules[$1]).utf8.count }
        }
        guard let index = position.map({ active.dropFirst($0).first }) ?? longest() else { return nil }
        let old = rules[index]
        if position == nil || old.members == [HAProxyAction.refused] {
            if old.match.isCommon { return nil }
            rules[index].match = HAProxyMatch.Alternative()
        }
        (rules[index].members, rules[index].fields, rules[index].backend) = ([HAProxyAction.refused], [], nil)
        rules[index].question = why
        self = rules
        markWaiting()
        return old
    }

    /// Merges adjacent header changes that have the same condition.
    private mutating func joinChanges() {
        let isChange = { (rule: ImportDraft.Rule) in
            !rule.fields.isEmpty && rule.members.isEmpty && rule.backend == nil && rule.question == nil
        }
        // The headers that the previous rule changes.
        var names: Set<String> = []
        self = reduce(into: []) { all, rule in
            let own = rule.fields.map { $0.name.lowercased() }
            let isLike =
                all.last.map { isChange($0) && $0.match == rule.match && rule.source?.comments.isEmpty != false }
                ?? false
            // A rule applies removals with wildcards before its other changes.
            let isInOrder =
                !own.contains { $0.contains("*") } || all.last?.fields.allSatisfy { $0.value == nil } == true
            if isLike, isChange(rule), names.isDisjoint(with: own), isInOrder {
                all[all.count - 1].fields += rule.fields
                names.formUnion(own)
            } else {
                all.append(rule)
                names = Set(own)
            }
        }
    }
}

extension ImportDraft.Frontend {
    mutating func arrange(_ notes: inout ImportNotes, section: ImportLine) {
        var arranged = rules
        if isHTTP { arranged.exemptRoutes(&notes, section: section) }
        arranged.arrange(&notes, section: section) { rules in
            makeRoutes(&rules)
            groupRoutes(&rules)
        }
        rules = arranged
    }

    /// Converts trailing backend selections to routes. Earlier ones must stay rules, because routes are evaluated last.
    private mutating func makeRoutes(_ rules: inout [ImportDraft.Rule]) {
        var start = rules.count
        while start > 0, rules[start - 1].routes != nil { start -= 1 }
        var known = ImportRoutes()
        for rule in rules[start...] {
            for (host, path) in rule.routes ?? [] where known.add(host, path) {
                routes.append(
                    ImportDraft.Route(
                        host: host, path: path, backend: rule.backend ?? "", source: rule.source, label: rule.label))
            }
        }
        rules = Array(rules[..<start])
    }

    /// If there are too many routes, replaces them with one rule per backend. Order is irrelevant for exact host names.
    private mutating func groupRoutes(_ rules: inout [ImportDraft.Rule]) {
        let isGrouped = routes.allSatisfy { $0.path == nil && $0.host?.hasPrefix("*") == false }
        guard isHTTP, isGrouped, routes.count > ConfigurationReader.Bound.routes else { return }
        let hosts = Dictionary(grouping: routes, by: \.backend).mapValues { $0.compactMap(\.host) }
        rules += hosts.sorted { $0.key < $1.key }.map { backend, hosts in
            var rule = ImportDraft.Rule(backend: backend)
            rule.match.conditions.hosts = hosts
            return rule
        }
        routes = []
    }
}

extension Configuration.Conditions {
    fileprivate var parts: [Self] {
        let most = ConfigurationReader.Bound.networks
        if from.count <= most { return [self] }
        return stride(from: 0, to: from.count, by: most).map { start in
            var part = self
            part.from = Array(from.dropFirst(start).prefix(most))
            return part
        }
    }
}

/// Detects shadowed routes, which would never match and which `ConfigurationReader` rejects.
private struct ImportRoutes {
    private struct Key: Hashable { let host: String?, path: String? }

    private var keys: Set<Key> = []

    /// Returns false if an earlier route already covers this one.
    mutating func add(_ host: String?, _ path: String?) -> Bool {
        var hosts: [String?] = [nil, host]
        var name = (host ?? "").drop { $0 == "*" }
        if host?.hasPrefix("*") == true { name = name.dropFirst() }
        while let dot = name.firstIndex(of: ".") {
            hosts.append("*\(name[dot...])")
            name = name[dot...].dropFirst()
        }
        var paths: [String?] = [nil, "/", path]
        for slash in (path ?? "").indices where path?[slash] == "/" {
            paths.append(path.map { String($0[..<slash]) })
            paths.append(path.map { String($0[...slash]) })
        }
        let isCovered = hosts.contains { host in paths.contains { keys.contains(Key(host: host, path: $0)) } }
        return !isCovered && keys.insert(Key(host: host, path: path)).inserted
    }
}
