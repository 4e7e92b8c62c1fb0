// RuleReview: the requests of a router that Triad won't serve from labels, such as one in Traefik's files. Pure.

package import Proxy

package struct RuleReview {
    package struct Match {
        /// nil for any.
        package let host: String?
        package let path: TextPattern
        package let excluded: [TextPattern]
    }

    /// They cover all requests of the router.
    package let matches: [Match]
    /// They cover no others.
    package let isExact: Bool
    /// The matchers that may keep clients out, such as `ClientIP`.
    package let restrictions: [String]

    package init(_ text: String) {
        func pattern(_ path: RouterRule.Path) -> TextPattern {
            TextPattern(path.text, path.isExact ? .exact : .beginning)
        }
        let parsed = try? RouterRule(text)
        // With a wildcard or an expression, the names in the text aren't all that it matches.
        let hasPattern = text.contains("*") || text.lowercased().contains("hostregexp")
        let rule = parsed ?? RouterRule(covering: hasPattern ? "" : text)
        matches = rule.alternatives.map {
            Match(host: $0.host, path: pattern($0.path), excluded: $0.excluded.map(pattern))
        }
        isExact = parsed != nil && rule.unsupported == nil
        restrictions = rule.otherMatchers.filter { !["hostregexp", "pathregexp"].contains($0.lowercased()) }.sorted()
    }
}
