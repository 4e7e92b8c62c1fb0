// LongPatternTests: a long regular expression, into which Triad puts callouts itself, keeps its meaning and its limits.

import Testing

@testable import Proxy

@Suite struct LongPatternTests {
    private static let words = (0..<700).map { "crawler\($0)bot" }.joined(separator: "|")

    /// nil if a limit was hit.
    private func matches(_ pattern: String, _ subject: String) throws -> Bool? {
        matches(try RegularExpression(pattern), subject)
    }

    private func matches(_ expression: RegularExpression, _ subject: String) -> Bool? {
        var table = ExpressionTable()
        let (choices, bytes) = (table.append([expression]), Array(subject.utf8))
        table.renewBudget()
        let isMatch = table.matches(choices, bytes.span)
        return table.isExhausted ? nil : isMatch
    }

    @Test(arguments: [
        #"^[|*]+$"#, #"^[]|]$"#, #"^[^]|]$"#, #"^[[:digit:]|]+$"#, #"^\Q|*\E$"#, #"^\|\*?$"#, #"^(?:a|b)+?c$"#,
        #"^a{2}+b$"#, #"^\p{L}{2}b$"#, #"(?#a|b)^C$"#, #"(?<=a|b)c"#, #"^(?|(a)|(b))\1"#, #"^a(*SKIP)b"#,
        #"^\x{61}*b$"#,
    ])
    func itMatchesLikeAShortOne(_ pattern: String) throws {
        let long = try RegularExpression("\(pattern)|\(Self.words)")
        var results: Set<Bool?> = []
        for subject in ["|", "|*", "1|", "C", "(", "abc", "aab", "ab"] {
            let expected = try matches(pattern, subject)
            #expect(matches(long, subject) == expected, "\(subject)")
            results.insert(expected)
        }
        #expect(results == [true, false])
    }

    @Test func backtrackingIsLimited() throws {
        #expect(try matches("^(a+)+$|\(Self.words)", String(repeating: "a", count: 60) + "!") == nil)
        #expect(try matches(Self.words, String(repeating: "c", count: 1_000)) == false)
        #expect(try matches(Self.words, "a crawler699bot") == true)
    }

    @Test func aMistakeHasItsOwnOffset() {
        let problem = #expect(throws: RegularExpression.CompileError.self) {
            try RegularExpression("a|b|*|\(Self.words)")
        }
        guard case .syntax(_, let offset) = problem else { return }
        #expect(4...5 ~= offset)
    }
}
