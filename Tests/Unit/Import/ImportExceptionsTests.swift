// ImportExceptionsTests: the index of `allow` lines finds each exception that a comparison with all of them keeps.

import Testing

@testable import NodeConfiguration
@testable import NodeImport

@Suite struct ImportExceptionsTests {
    private static let tests = [
        "path /", "path /a", "path /A", "path /ab", "path /a/b /c", "path_beg /", "path_beg /a", "path_beg /a/",
        "path_beg -i /A/B", "path_beg /c /d/", "path_end .css", "path_sub a", "path_dir /a", "path_reg ^/a.b",
        "method GET", "src 10.0.0.0/8", "path /a } || { path_beg /d", "path /a } || { method PUT",
        "path_beg /a } { path /a/b", "path_beg /a } !{ path /a/b", "always_true",
    ]

    private func condition(_ test: String) -> HAProxyCondition {
        let words = "if { \(test) }".split(separator: " ").map(String.init)
        return HAProxyCondition(words[...], [:], HAProxyScope(open: { _ in nil }))
    }

    private func exceptions(_ tests: [String]) -> HAProxyExceptions {
        var exceptions = HAProxyExceptions()
        for test in tests { exceptions.append(condition(test).match(.below)?.plain ?? []) }
        return exceptions
    }

    @Test(arguments: tests) func theCandidatesGiveTheSameRules(test: String) {
        let spared = exceptions(Self.tests.dropLast())
        let candidates = HAProxyMatch(unless: spared.candidates(for: condition(test)))
        for bound in [HAProxyMatch.Bound.above, .near] {
            let match = condition(test).match(bound)
            #expect(match?.and(candidates, bound) == match?.and(HAProxyMatch(unless: spared.all), bound))
        }
    }

    @Test func otherPathsAreNoCandidates() {
        let spared = exceptions(["path /a", "path_beg /b/", "method GET", "path /b/c/d", "path /b/x"])
        #expect(spared.candidates(for: condition("path_beg /b/c")) == Array(spared.all[1...3]))
    }
}
