// HAProxyMatch: a set of requests in the form that rules can express: alternatives, each with conditions and
// exceptions. When an AND or OR of two sets can't be expressed, the caller's `Bound` selects a superset, a subset or
// failure.

import Proxy
import NodeConfiguration

struct HAProxyMatch: Sendable, Equatable {
    typealias Conditions = Configuration.Conditions

    /// Requests that match the conditions and none of the exceptions.
    struct Alternative: Sendable, Equatable {
        var conditions = Conditions()
        var unless: [Conditions] = []

        var isCommon: Bool { conditions.isEmpty && unless.isEmpty }
    }

    /// How to approximate a set that can't be expressed exactly.
    enum Bound {
        /// Don't approximate: return nil.
        case near
        /// Use a superset.
        case above
        /// Use a subset.
        case below

        /// The bound of the complement.
        var opposite: Bound { self == .near ? .near : self == .above ? .below : .above }
    }

    /// A request matches if any alternative does; empty matches nothing.
    private(set) var alternatives: [Alternative]
    /// An AND or OR couldn't be expressed, and its bound was taken instead.
    private(set) var isApproximate = false

    static let all = HAProxyMatch(alternatives: [Alternative()])
    static let none = HAProxyMatch(alternatives: [])

    /// More alternatives would make the generated file unreadable.
    private static let alternativesMax = 64

    /// Requests that match any of `choices`.
    init(_ choices: [Conditions]) {
        alternatives =
            choices.contains(where: \.isEmpty) ? [Alternative()] : choices.map { Alternative(conditions: $0) }
    }

    /// Requests that match none of `choices`.
    init(unless choices: [Conditions]) {
        alternatives = choices.contains(where: \.isEmpty) ? [] : [Alternative(unless: choices)]
    }

    private init(alternatives: [Alternative], isApproximate: Bool = false) {
        (self.alternatives, self.isApproximate) = (alternatives, isApproximate)
    }

    /// The widest superset or the narrowest subset; nil for `.near`.
    static func unknown(_ bound: Bound) -> HAProxyMatch? {
        bound == .near ? nil : HAProxyMatch(alternatives: bound == .above ? [Alternative()] : [], isApproximate: true)
    }

    var isAll: Bool { alternatives.contains(where: \.isCommon) }
    var isNone: Bool { alternatives.isEmpty }
    /// The match depends on the client's address.
    var asksForSource: Bool {
        alternatives.contains { one in
            ([one.conditions] + one.unless).contains { !$0.from.isEmpty || !$0.fromFiles.isEmpty }
        }
    }
    /// The conditions of all alternatives; nil if any has an exception.
    var plain: [Conditions]? { alternatives.allSatisfy(\.unless.isEmpty) ? alternatives.map(\.conditions) : nil }

    // MARK: combining

    func or(_ other: HAProxyMatch, _ bound: Bound) -> HAProxyMatch? {
        if self == .all || other == .all { return .all }
        let either =
            isAll || other.isAll
            ? [Alternative()] : alternatives + other.alternatives.filter { !alternatives.contains($0) }
        return Self.limited(either, bound, isApproximate: isApproximate || other.isApproximate)
    }

    func and(_ other: HAProxyMatch, _ bound: Bound) -> HAProxyMatch? {
        if self == .none || other == .none { return HAProxyMatch.none }
        var (both, isApproximate): ([Alternative], Bool) = ([], isApproximate || other.isApproximate)
        for left in alternatives {
            for right in other.alternatives {
                if left.conditions.excludes(right.conditions) { continue }
                let unless = left.unless + right.unless.filter { !left.unless.contains($0) }
                if let conditions = left.conditions.and(right.conditions) {
                    // Drop exceptions that can't overlap with the conditions.
                    let kept = unless.filter { !$0.excludes(conditions) }
                    both.append(Alternative(conditions: conditions, unless: kept))
                } else if bound == .near {
                    return nil
                } else {
                    isApproximate = true
                    if bound == .above { both.append(Alternative(conditions: left.conditions, unless: unless)) }
                }
                if both.count > Self.alternativesMax { return Self.unknown(bound) }
            }
        }
        return HAProxyMatch(alternatives: both, isApproximate: isApproximate)
    }

    private static func limited(_ all: [Alternative], _ bound: Bound, isApproximate: Bool) -> HAProxyMatch? {
        all.count <= alternativesMax ? HAProxyMatch(alternatives: all, isApproximate: isApproximate) : unknown(bound)
    }
}

extension Configuration.Conditions {
    /// The intersection; nil if one `Conditions` value can't express it.
    func and(_ other: Self) -> Self? {
        var both = self
        func merge<Value: Equatable>(_ path: WritableKeyPath<Self, Value>, _ none: Value) -> Bool {
            if both[keyPath: path] == none { both[keyPath: path] = other[keyPath: path] }
            return other[keyPath: path] == none || both[keyPath: path] == other[keyPath: path]
        }
        // Keep the hosts of each list that the other list covers.
        let common =
            hosts.filter { host in other.hosts.contains { Self.covers($0, host) } }
            + other.hosts.filter { host in !hosts.contains(host) && hosts.contains { Self.covers($0, host) } }
        if !hosts.isEmpty, !other.hosts.isEmpty { both.hosts = common } else { both.hosts = hosts + other.hosts }
        guard merge(\.paths, []), merge(\.exactPaths, []), merge(\.pathEnds, []), merge(\.methods, []),
            merge(\.from, []),
            merge(\.notFrom, []), merge(\.scheme, nil), merge(\.pathPatterns, []), merge(\.fromFiles, []),
            merge(\.hostPatterns, [])
        else { return nil }
        for one in other.headers where !both.headers.contains(one) { both.headers.append(one) }
        for one in other.parameters where !both.parameters.contains(one) { both.parameters.append(one) }
        for one in other.headerPatterns where !both.headerPatterns.contains(one) { both.headerPatterns.append(one) }
        var names = both.headers.map { $0.name.lowercased() } + both.parameters.map { "?\($0.name)" }
        names += both.headerPatterns.map { "~\($0.name.lowercased())" }
        return Set(names).count == names.count ? both : nil
    }

    /// The conditions test only the client's address, and in one way.
    var isSource: Bool {
        var others = self
        if from.isEmpty { others.fromFiles = [] } else { others.from = [] }
        return others.isEmpty
    }

    /// Whether no request can match both.
    func excludes(_ other: Self) -> Bool {
        func differ<Value>(_ left: [Value], _ right: [Value], _ meet: (Value, Value) -> Bool) -> Bool {
            !left.isEmpty && !right.isEmpty && !left.contains { one in right.contains { meet(one, $0) } }
        }
        if differ(methods, other.methods, ==) { return true }
        if differ(hosts, other.hosts, { TextPattern(host: $0).overlaps(TextPattern(host: $1)) }) { return true }
        let (starts, otherStarts) = (Self.starts(paths), Self.starts(other.paths))
        let (wholes, otherWholes) = (Self.starts(exactPaths), Self.starts(other.exactPaths))
        return differ(wholes, otherWholes) { $0 == $1 }
            || differ(starts, otherStarts) { $0.hasPrefix($1) || $1.hasPrefix($0) }
            || differ(starts, otherWholes) { $1.hasPrefix($0) }
            || differ(wholes, otherStarts) { $0.hasPrefix($1) }
    }

    /// Two conditions that both have some exclude each other, unless one of these begins with one of the other's.
    var pathStarts: [String] { Self.starts(paths + exactPaths) }

    private static func covers(_ wide: String, _ host: String) -> Bool {
        TextPattern(host: wide).covers(TextPattern(host: host))
    }

    /// Each path's prefix up to the first `*`, in lower case because deny rules match case-insensitively.
    private static func starts(_ paths: [String]) -> [String] {
        paths.map { path in String(path.lowercased().prefix { $0 != "*" }) }
    }
}
