// TextPattern: a host, path or header value with an optional wildcard, and how two such patterns relate. Pure.
//
// Workers match requests in `RuleTable` and `RouteTable`. Code that compares routes or rules with each other uses `covers`
// and `overlaps`.

public struct TextPattern: Sendable, Equatable {
    public enum Fit: UInt8, Sendable, BitwiseCopyable {
        case exact, beginning, end, within
        /// The beginning of a path, by whole segments.
        case segments
    }

    public var text: String
    public var fit: Fit

    public init(_ text: String, _ fit: Fit = .exact) {
        self.text = text
        self.fit = fit
    }

    /// Parses a text that may have `*` at either end. The result is in lower case.
    public init(wildcards text: String) {
        let lower = text.lowercased()
        switch (lower.hasPrefix("*"), lower.hasSuffix("*")) {
        case (true, true): self.init(String(lower.dropFirst().dropLast()), .within)
        case (true, false): self.init(String(lower.dropFirst()), .end)
        case (false, true): self.init(String(lower.dropLast()), .beginning)
        case (false, false): self.init(lower)
        }
    }

    /// The pattern for the host of a route or rule: a name, or `*.NAME` for all names below it. nil matches any host.
    public init(host: String?) {
        let host = host ?? "*"
        self = host.hasPrefix("*") ? TextPattern(String(host.dropFirst()), .end) : TextPattern(host)
    }

    /// Whether the pattern matches a text. The comparison is case-sensitive.
    public func matches(_ other: String) -> Bool {
        if fit == .segments { return other == text || subtree.matches(other) }
        let spare = other.utf8.count - text.utf8.count
        return spare >= 0 && fit.offsets(spare: spare).contains { other.utf8.dropFirst($0).starts(with: text.utf8) }
    }

    /// Whether this pattern matches every text that the other one matches.
    public func covers(_ other: TextPattern) -> Bool {
        switch (fit, other.fit) {
        case (_, .exact): matches(other.text)
        case (_, .segments): matches(other.text) && covers(other.subtree)
        case (.exact, _): false
        case (.segments, _): subtree.covers(other)
        case (.within, _): matches(other.text)
        case (.beginning, _), (.end, _): text.isEmpty || fit == other.fit && matches(other.text)
        }
    }

    /// Whether some text matches both patterns.
    public func overlaps(_ other: TextPattern) -> Bool {
        switch (fit, other.fit) {
        case (.exact, _): other.matches(text)
        case (.segments, _): other.matches(text) || subtree.overlaps(other)
        case (_, .exact), (_, .segments): other.overlaps(self)
        case (.beginning, .beginning), (.end, .end): matches(other.text) || other.matches(text)
        default: true
        }
    }

    /// For whole segments, the pattern for the paths below them: `/a/…` for `/a`. Any other pattern is returned as it is.
    public var subtree: TextPattern {
        fit == .segments ? TextPattern(text.hasSuffix("/") ? text : "\(text)/", .beginning) : self
    }
}

extension TextPattern.Fit {
    /// The offsets at which a pattern may match in a text that is `spare` bytes longer.
    @inline(__always) func offsets(spare: Int) -> Range<Int> {
        switch self {
        case .exact, .segments: spare == 0 ? 0..<1 : 0..<0
        case .beginning: 0..<1
        case .end: spare..<spare &+ 1
        case .within: 0..<spare &+ 1
        }
    }
}
