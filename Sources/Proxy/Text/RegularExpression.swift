// RegularExpression: a compiled PCRE2 pattern, and a thread's table for matching such patterns under limits.
// Unsafe code is allowed in this file (see TidyTests).

import CLinux

/// Immutable, so all workers share it.
public final class RegularExpression: Equatable, @unchecked Sendable {
    public enum CompileError: Error, Equatable {
        /// PCRE2 can't be loaded, for this reason.
        case library(String)
        /// `offset` counts bytes of the pattern.
        case syntax(String, offset: Int)
    }

    /// The highest group number that a capture can refer to.
    public static let groupsMax = Int(CLINUX_GROUPS_MAX)
    /// PCRE2 has a limit of its own on the compiled pattern, which a list of words reaches at about 20 KiB.
    public static let bytesMax = 64 << 10
    /// A longer pattern would be too large with a callout before every item.
    fileprivate static let shortBytesMax = 2_048
    private static let libraryProblem = clinux_patterns_load("libpcre2-8.so.0").map { String(cString: $0) }

    public let text: String
    fileprivate let code: OpaquePointer

    /// The expression that matches this text.
    public static func escaped(_ text: String) -> String {
        text.map { #"\^$.|?*+()[]{}"#.contains($0) ? "\\\($0)" : "\($0)" }.joined()
    }

    public init(_ text: String, ignoresCase: Bool = false) throws(CompileError) {
        if let reason = Self.libraryProblem { throw .library(reason) }
        var (message, offset) = ([CChar](repeating: 0, count: 256), 0)
        let isLong = text.utf8.count > Self.shortBytesMax
        let compiled = clinux_pattern_compile(
            isLong ? Self.withCallouts(text) : text, ignoresCase, !isLong, &message, 256, &offset)
        if isLong, compiled == nil, let plain = clinux_pattern_compile(text, ignoresCase, false, &message, 256, &offset)
        {
            // The second attempt only finds the offset of a mistake in the text as it was written.
            clinux_pattern_free(plain)
            offset = 0
        }
        guard let code = compiled else {
            let bytes = message.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }
            throw .syntax(String(decoding: bytes, as: UTF8.self), offset: offset)
        }
        (self.text, self.code) = (text, code)
    }

    deinit { clinux_pattern_free(code) }

    /// The same pattern, ignoring case, unless it selects capitals as such: `^/[A-Z]{5}$` must not match `/about`.
    var inAnyCase: RegularExpression {
        let ranges = text.replacing("[:upper:]", with: "A-Z").replacing("[:lower:]", with: "a-z")
        if ranges.contains("A-Z"), !ranges.contains("a-z") { return self }
        return (try? RegularExpression(text, ignoresCase: true)) ?? self
    }

    /// Patterns that together match what this one or `inAnyCase` does. Usually one suffices, which halves the work.
    var asWrittenOrInAnyCase: [RegularExpression] {
        if text.hasPrefix("(?i)") || text.hasPrefix("(?-i)") { return [self] }
        let wider = inAnyCase
        if wider === self { return [self] }
        // With a negation, or without backtracking, a pattern may match less when it ignores case.
        let marks = ["(?", "(*", "[^", ":^", "\\P", "\\p", "*+", "++", "?+", "}+"]
        let plain = text.replacing("(?:", with: "(").replacing("[^/]", with: ".")
        return marks.contains { plain.contains($0) } ? [self, wider] : [wider]
    }

    /// Whether the pattern matches a text. Allocates, so workers use an `ExpressionTable`.
    public func matches(_ subject: String) -> Bool {
        var table = ExpressionTable()
        let choices = table.append([self])
        table.renewBudget()
        let bytes = Array(subject.utf8)
        return table.matches(choices, bytes.span)
    }

    /// Puts a callout, which counts a step, wherever matching can resume after backtracking: behind each `|` and each
    /// quantifier.
    private static func withCallouts(_ text: String) -> String {
        var (rest, result) = (Array(text.utf8)[...], [UInt8]())
        func copy(_ count: Int) {
            result += rest.prefix(count)
            rest = rest.dropFirst(count)
        }
        func copy(through end: String) {
            copy(rest.firstRange(of: end.utf8).map { $0.upperBound - rest.startIndex } ?? rest.count)
        }
        func begins(_ start: String) -> Bool { rest.starts(with: start.utf8) }
        var isInClass = false
        while let byte = rest.first {
            if begins("\\Q") {
                copy(through: "\\E")
            } else if begins("\\") {
                copy(begins("\\c") ? 3 : 2)
            } else if isInClass {
                isInClass = !begins("]")
                let name = rest.dropFirst(2).prefix {
                    Bytes.lowercased($0) >= 0x61 && $0 <= 0x7a || $0 == UInt8(ascii: "^")
                }
                copy(begins("[:") && rest.dropFirst(name.count + 2).starts(with: ":]".utf8) ? name.count + 4 : 1)
            } else if begins("[") {
                isInClass = true
                copy(begins("[^]") ? 3 : begins("[]") ? 2 : 1)
            } else if begins("(?#") {
                copy(through: ")")
            } else if begins("(?") || begins("(*") {
                copy(3)
            } else {
                copy(1)
                let isQuantified = ["*", "+", "?"].contains(where: begins) || byte == UInt8(ascii: "}") && begins("{")
                if "|*+?}".utf8.contains(byte), !isQuantified { result += "(?C)".utf8 }
            }
        }
        return String(decoding: result, as: UTF8.self)
    }

    public static func == (left: RegularExpression, right: RegularExpression) -> Bool { left.text == right.text }

    /// The number of the group with this name or number; nil if the pattern has none that can be captured.
    func group(_ name: String) -> Int? {
        let number = Int(name) ?? Int(clinux_pattern_group_named(code, name))
        return number >= 1 && number <= min(Int(clinux_pattern_groups(code)), Self.groupsMax) ? number : nil
    }
}

/// Patterns by index. Matching counts no references, and allocates only when PCRE2's working memory has to grow.
struct ExpressionTable {
    /// The steps that all patterns together may take for one request: a few milliseconds.
    static let stepsMax: Int64 = 500_000
    /// The backtracking points of one match, and their memory.
    static let depthMax: UInt32 = 20_000
    static let heapKiBMax: UInt32 = 4 << 10

    private final class Memory {
        let matcher: OpaquePointer = clinux_matcher_new(depthMax, heapKiBMax)
        var expressions: [RegularExpression] = []

        deinit { clinux_matcher_free(matcher) }
    }

    /// Owns `matcher` and `codes`. nil until the first pattern is added.
    private var memory: Memory?
    private var matcher: OpaquePointer?
    private var codes: ContiguousArray<OpaquePointer> = []
    private var steps = Self.stepsMax

    /// Returns the indexes of the added patterns.
    mutating func append(_ added: [RegularExpression]) -> Range<Int> {
        let (memory, first) = (memory ?? Memory(), codes.count)
        memory.expressions += added
        (self.memory, matcher) = (memory, memory.matcher)
        codes += added.map(\.code)
        // A list of words takes a step for each word at each position of the subject.
        for expression in added where expression.text.utf8.count > RegularExpression.shortBytesMax {
            steps = min(steps + 64 * Int64(expression.text.utf8.count), 4 * Self.stepsMax)
        }
        return first..<codes.count
    }

    /// Gives the following matches a full budget of steps.
    @inline(__always) func renewBudget() {
        if let matcher { clinux_matcher_allow(matcher, steps) }
    }

    /// Whether a match has hit a limit since `renewBudget`. From then on no pattern matches.
    @inline(__always) var isExhausted: Bool {
        guard let matcher else { return false }
        return clinux_matcher_is_exhausted(matcher)
    }

    /// Whether one of the patterns matches.
    func matches(_ choices: Range<Int>, _ subject: Span<UInt8>) -> Bool {
        subject.withUnsafeBytes { bytes in
            for index in choices where clinux_matcher_run(matcher, codes[index], bytes.baseAddress, bytes.count) {
                return true
            }
            return false
        }
    }

    /// Matches a subject, and returns the offsets of a group in it; nil if no pattern matches.
    func group(_ number: Int, of choices: Range<Int>, in subject: Span<UInt8>) -> Range<Int>? {
        guard matches(choices, subject) else { return nil }
        var count = 0
        let offset = clinux_matcher_group(matcher, Int32(clamping: number), &count)
        return offset..<offset &+ count
    }

    /// Calls `body` with a group of the match that has just succeeded. Its subject must be unchanged.
    @inline(__always) func withGroup(_ number: Int, _ body: (Span<UInt8>) -> Void) {
        var count = 0
        let offset = clinux_matcher_group(matcher, Int32(clamping: number), &count)
        let start = clinux_matcher_subject(matcher)?.advanced(by: offset)
        body(UnsafeBufferPointer(start: start, count: count).span)
    }
}
