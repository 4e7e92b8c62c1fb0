// GuardLineage: decides which findings about guards a change introduces. Pure.
//
// A change may rename frontends and backends, and shift rules. So each new finding is restated in the names and indexes
// of the old configuration, and is then looked up among the old findings.

struct GuardLineage {
    private typealias Owner = GuardFinding.Owner

    /// A finding without the details that only its warning needs.
    private struct Identity: Hashable {
        let owner: Owner
        let rule: Int
        let kind: GuardFinding.Kind
        let entrance: String?

        init(_ owner: Owner, _ rule: Int, _ kind: GuardFinding.Kind, entrance: String?) {
            self.owner = owner
            self.rule = rule
            self.kind =
                switch kind {
                case .bypassed(.request(_, let way)):
                    .bypassed(
                        .request(
                            url: "", .init(host: way.host, path: way.path, prefix: way.prefix, backend: way.backend)))
                case .bypassed(.detour(let detour, _, let backend)):
                    .bypassed(.detour(detour, url: "", backend: backend))
                case .idle(.precedesLogin(let header, _)): .idle(.precedesLogin(header: header, login: nil))
                default: kind
                }
            self.entrance = if case .bypassed = kind { entrance } else { nil }
        }
    }

    /// What a frontend or backend was before the change.
    private struct Origin {
        let name: String
        let owner: Owner
        /// The former index of each rule; nil for a new one.
        let rules: [Int?]
    }

    private let known: Set<Identity>
    private let successors: [(old: String, new: String)]
    private var origins: [Owner: Origin] = [:]

    /// - Parameters:
    ///   - written: the old configuration, which has `findings`.
    ///   - renamed: the same with the new names of its files and backends.
    init(
        _ findings: [GuardFinding], written: KeyValue, renamed: KeyValue, new: KeyValue,
        successors: [(old: String, new: String)]
    ) {
        known = Set(findings.map { Identity($0.owner, $0.rule, $0.kind, entrance: $0.entrance) })
        self.successors = successors
        if known.isEmpty { return }
        for (list, owner) in [("frontends", Owner.frontend), ("backends", Owner.backend)] {
            let names = written[list].values.map { $0["name"].text }
            let before = renamed[list].values
            let after = new[list].values
            let pairing = ListPairing(before, after, identity: ConfigurationDifference.identities["\(list)[]"] ?? [])
            for case (let element, let index?) in zip(after, pairing.origins) {
                guard let name = element["name"].text, let former = names[index] else { continue }
                let rules = ListPairing(before[index]["rules"].values, element["rules"].values, identity: [])
                origins[owner(name)] = Origin(name: former, owner: owner(former), rules: rules.origins)
            }
        }
    }

    func isNew(_ finding: GuardFinding) -> Bool {
        guard let rule = formerIndex(finding.rule, in: finding.owner) else { return true }
        let owner = origins[finding.owner]?.owner ?? finding.owner
        let entrance = finding.entrance.flatMap { origins[.frontend($0)]?.name }
        return !formerKinds(of: finding).contains { known.contains(Identity(owner, rule, $0, entrance: entrance)) }
    }

    private func formerIndex(_ rule: Int, in owner: Owner) -> Int? {
        if case .policy = owner { return rule }
        guard let rules = origins[owner]?.rules, rules.indices.contains(rule) else { return nil }
        return rules[rule]
    }

    /// Empty if the finding involves a new rule or backend. A backend may succeed several others.
    private func formerKinds(of finding: GuardFinding) -> [GuardFinding.Kind] {
        func former(_ rule: Int) -> [Int] { formerIndex(rule, in: finding.owner).map { [$0] } ?? [] }
        switch finding.kind {
        case .shadowed(let rule, let extent): return former(rule).map { .shadowed(by: $0, extent) }
        case .bypassed(.request(let url, let way)):
            return formerNames(ofBackend: way.backend).map { backend in
                var way = way
                way.backend = backend
                return .bypassed(.request(url: url, way))
            }
        case .bypassed(.detour(let detour, let url, let backend)):
            return formerNames(ofBackend: backend).map { .bypassed(.detour(detour, url: url, backend: $0)) }
        case .bypassed(.forgedClient), .bypassed(.unverifiedUser), .idle: return [finding.kind]
        }
    }

    private func formerNames(ofBackend name: String) -> [String] {
        successors.filter { $0.new == name }.map(\.old) + [origins[.backend(name)]?.name].compactMap(\.self)
    }
}
