// Labels+Hosts: the host names of a rule that stands in Traefik's own configuration. Pure.

extension Labels {
    /// nil if the rule might match any host.
    package static func hosts(ofRule text: String) -> [String]? {
        guard let rule = try? RouterRule(text), rule.alternatives.allSatisfy({ $0.host != nil }) else { return nil }
        return Set(rule.alternatives.compactMap(\.host)).sorted()
    }
}
