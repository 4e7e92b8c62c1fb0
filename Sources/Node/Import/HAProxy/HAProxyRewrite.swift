// HAProxyRewrite: converts `replace-path` and `set-path`. A rewrite of a prefix becomes `stripPath` or `replacePath` with
// `path`, which keep the rest of the path byte for byte. Any other becomes `replacePath` with `pathMatches`.

import Proxy
import NodeConfiguration

struct HAProxyRewrite {
    private let pattern: RegularExpression
    /// The new path, with `{1}` for `\1`.
    private let template: String
    /// The old and the new prefix, without trailing slashes; nil if the rewrite does more than replace a prefix.
    private var prefixes: (old: String, new: String)?
    /// The pattern also matches in the middle of a path or a segment, unlike `prefixes`.
    private var isLoose = false
    /// The template can stand for the whole path wherever the pattern matches.
    private var isComplete = false

    /// The ways to write "the rest of the path" after a prefix: the text, whether its last group has the slash, and
    /// whether it matches only whole segments.
    private static let rests: [(text: String, hasSlash: Bool, isWhole: Bool)] = [
        ("/(.*)", false, true), ("(/|$)(.*)", false, true), ("(/.*)", true, true), ("(/.*)?", true, false),
        ("/?(.*)", false, false), ("(/)?(.*)", false, false), ("[/]?(.*)", false, false), ("(.*)", true, false),
    ]

    /// Fails if the action can't be converted.
    init?(_ verb: String, _ arguments: [String]) {
        guard let (from, to) = Self.replacement(verb, arguments), !from.contains("%"), !to.contains("%["),
            let pattern = try? RegularExpression(from), let template = Self.template(to)
        else { return nil }
        self.pattern = pattern
        self.template = template
        isComplete = verb == "replace-path" && template.hasPrefix("/")
        findPrefixes()
        if prefixes == nil, verb == "set-path", !from.hasPrefix("^") { return nil }
        // A URI has a query, which only the rewrite of a prefix leaves alone.
        guard prefixes != nil || verb.hasSuffix("-path") && template.hasPrefix("/") else { return nil }
    }

    /// A replacement text with `{1}` for `\1`; nil if it has other escapes or braces.
    static func template(_ text: String) -> String? {
        if text.contains("{") { return nil }
        var template = ""
        var rest = text[...]
        while let character = rest.popFirst() {
            guard character == "\\", let next = rest.popFirst() else {
                template.append(character)
                continue
            }
            if next == "0" || next == "x" { return nil }
            template += next.isNumber ? "{\(next)}" : String(next)
        }
        return template
    }

    /// The arguments of the equivalent `replace-path`.
    private static func replacement(_ verb: String, _ arguments: [String]) -> (String, String)? {
        if !verb.hasPrefix("set-") { return arguments.count == 2 ? (arguments[0], arguments[1]) : nil }
        guard arguments.count == 1, let format = arguments.first else { return nil }
        let sample = verb == "set-uri" ? "url" : verb.dropFirst(4)
        let (whole, start) = ("%[\(sample)]", "%[\(sample),regsub(")
        if format.hasSuffix(whole) { return ("^(.*)", "\(format.dropLast(whole.count))\\1") }
        guard format.hasPrefix(start), format.hasSuffix(")]") else { return ("^/", format) }
        var parts = format.dropFirst(start.count).dropLast(2).split(separator: ",", omittingEmptySubsequences: false)
        // The third argument has flags.
        if parts.count == 3, parts[2].isEmpty { parts.removeLast() }
        guard parts.count == 2, !parts[0].contains("("), !parts[0].contains("|") else { return nil }
        // `regsub` keeps the text before the match. A pattern that begins with a slash is treated as a prefix.
        return parts[0].hasPrefix("^") || parts[0].hasPrefix("/")
            ? ("\(parts[0])(.*)", "\(parts[1])\\1") : ("^/(.*?)\(parts[0])(.*)", "/\\1\(parts[1])\\2")
    }

    private mutating func findPrefixes() {
        var text = pattern.text.replacing(#"\/"#, with: "/")[...]
        let isAnchored = text.hasPrefix("^")
        if isAnchored { text.removeFirst() }
        let isClosed = text.hasSuffix("$")
        if isClosed { text.removeLast() }
        guard let rest = Self.rests.first(where: { text.hasSuffix($0.text) }) else { return }
        let end = "\(rest.hasSlash ? "" : "/"){\(rest.text.count { $0 == "(" })}"
        // After `/app(.*)`, `/\1` would double the slash, which most servers ignore.
        guard let tail = ["/" + end, end].first(where: { template.hasSuffix($0) }) else { return }
        let (old, new) = (String(text.dropLast(rest.text.count)), String(template.dropLast(tail.count)))
        let isPlain = { (path: String) in
            path.isEmpty
                || Configuration.Route.isPath(path) && RequestPath.normalized(path) == path && !path.hasSuffix("/")
                    && HAProxyRegex.isLiteral(path)
        }
        guard isPlain(old), isPlain(new) else { return }
        prefixes = (old, new)
        isLoose = !old.isEmpty && (!isAnchored || !rest.isWhole && !(isClosed && rest.text == "(/.*)?"))
    }

    var changesNothing: Bool { prefixes.map { $0.old == $0.new } ?? false }

    /// Adds the rewrite to a rule that has its conditions.
    /// - Returns: the rules, and how they differ from haproxy's line; nil if the conditions don't allow the rewrite.
    func rules(from plain: ImportDraft.Rule) -> (rules: [ImportDraft.Rule], slips: [String])? {
        var rule = plain
        let conditions = rule.match.conditions
        if let (old, new) = prefixes {
            let (others, slips) = remainder(of: plain, outside: old)
            rule.pathChange = PathChange(from: old.isEmpty ? "/" : old, to: new)
            if new.isEmpty {
                rule.members = ["stripPath: \(old.json5)"]
                return ([rule] + others, slips)
            }
            let isImplied =
                conditions.paths.isEmpty || conditions.paths.contains { ["\(old)*", "\(old)/", old].contains($0) }
            if isImplied, conditions.exactPaths.isEmpty, conditions.pathPatterns.isEmpty {
                rule.match.conditions.paths = [old.isEmpty ? "/" : old]
                rule.members = ["replacePath: \(new.json5)"]
                return ([rule] + others, slips)
            }
        }
        return withPattern(plain).map { ([$0], template.contains("{") ? [Self.decoded] : []) }
    }

    private static let decoded = "groups come from the decoded path: %2F becomes /, and ;parameters are dropped"

    private func withPattern(_ plain: ImportDraft.Rule) -> ImportDraft.Rule? {
        guard plain.match.conditions.pathPatterns.isEmpty else { return nil }
        var rule = plain
        rule.match.conditions.pathPatterns = [pattern]
        rule.members = ["replacePath: \(template.json5)"]
        rule.pathChange = PathChange(from: "/", to: template)
        rule.pathChange?.replacesAll = true
        return rule
    }

    /// The rule for paths that the pattern matches outside the prefix: `/adminx` and `/x/admin` for `/admin(.*)`.
    private func remainder(of plain: ImportDraft.Rule, outside old: String) -> ([ImportDraft.Rule], [String]) {
        let paths = plain.match.conditions.paths + plain.match.conditions.exactPaths
        if !isLoose || !paths.isEmpty && paths.allSatisfy({ $0 == old || $0.hasPrefix("\(old)/") }) { return ([], []) }
        guard isComplete, var rule = withPattern(plain) else {
            return ([], ["only paths that begin with the whole segments \(old) are rewritten"])
        }
        rule.match.unless += asking { $0.paths = [old] }
        return ([rule], ["for paths outside \(old), \(Self.decoded)"])
    }
}
