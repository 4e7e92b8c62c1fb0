// TextPatternTests: `matches`, `covers` and `overlaps` agree with the workers' matching, on all short texts.

import Testing

@testable import Proxy

@Suite("Text patterns") struct TextPatternTests {
    /// All texts up to a length.
    private static func texts(of alphabet: String, upTo length: Int) -> [String] {
        length == 0
            ? [""] : [""] + texts(of: alphabet, upTo: length - 1).flatMap { text in alphabet.map { "\($0)\(text)" } }
    }

    @Test func relationsAgreeWithTheWorkers() {
        // The subjects have a letter that no pattern has, and room for two patterns around a slash.
        let subjects = Self.texts(of: "/ab", upTo: 5)
        let fits: [TextPattern.Fit] = [.exact, .beginning, .end, .within, .segments]
        let patterns = Self.texts(of: "/a", upTo: 2).flatMap { text in fits.map { TextPattern(text, $0) } }
        let matched = patterns.map { pattern in
            Set(
                subjects.filter { subject in
                    let text = Array(pattern.text.utf8)
                    let bytes = Array(subject.utf8)
                    return RuleTable.fits(text.span, pattern.fit, bytes.span, false)
                })
        }
        for (pattern, own) in zip(patterns, matched) {
            #expect(Set(subjects.filter(pattern.matches)) == own, "\(pattern)")
            for (other, theirs) in zip(patterns, matched) {
                #expect(pattern.covers(other) == own.isSuperset(of: theirs), "\(pattern), \(other)")
                #expect(pattern.overlaps(other) == !own.isDisjoint(with: theirs), "\(pattern), \(other)")
            }
        }
    }

    @Test func hosts() {
        let hosts = [nil, "*.example", "*.a.example", "b.a.example"].map { TextPattern(host: $0) }
        for (index, host) in hosts.enumerated() { #expect(hosts.map(host.covers) == hosts.indices.map { $0 >= index }) }
        #expect(!TextPattern(host: "*.example").overlaps(TextPattern(host: "example")))
    }
}
