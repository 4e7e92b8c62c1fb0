// HAProxyCondition: parses the condition after `if` or `unless` (section 7.2 of haproxy's manual). A condition is an OR
// (`||`) of rows, and a row is an AND of terms. A term is a named `acl`, whose lines are ORed, or an anonymous `{ … }`.
// The conditions of all rules and routes come from this type.

import Proxy
import NodeConfiguration

struct HAProxyCondition {
    struct Term {
        /// The term matches if any test does.
        let tests: [HAProxyTest]
        var isNegated: Bool
    }

    /// The lines of each ACL, by name.
    typealias ACLs = [String: [ArraySlice<String>]]

    /// The condition holds if all terms of any row match.
    private var rows: [[Term]] = []
    private let isUnless: Bool
    /// A word that makes the structure of the whole condition uncertain, such as an undefined ACL.
    private var mistake: String?
    /// The ACL names that the condition uses.
    private(set) var names: Set<String> = []
    /// The condition as it was written, if it names ACLs.
    private(set) var label: String?
    /// A further test that requests must pass: the key of a map's entry.
    var required: HAProxyTest?

    /// haproxy's predefined ACLs.
    private static let standard: ACLs =
        ([
            "TRUE": ["always_true"], "FALSE": ["always_false"], "HTTP": ["proto_http"], "WAIT_END": ["wait_end"],
            "METH_GET": ["method", "GET", "HEAD"], "METH_HEAD": ["method", "HEAD"], "METH_POST": ["method", "POST"],
            "METH_PUT": ["method", "PUT"], "METH_DELETE": ["method", "DELETE"], "METH_OPTIONS": ["method", "OPTIONS"],
            "METH_CONNECT": ["method", "CONNECT"], "METH_TRACE": ["method", "TRACE"],
            "LOCALHOST": ["src", "127.0.0.1/8"], "HTTP_1.0": ["req.ver", "1.0"], "HTTP_1.1": ["req.ver", "1.1"],
            "HTTP_2.0": ["req.ver", "2.0"], "HTTP_CONTENT": ["req.hdr_val(content-length)", "gt", "0"],
            "HTTP_URL_ABS": ["url_reg", "^[^/:]*://"], "HTTP_URL_SLASH": ["url_beg", "/"],
            "HTTP_URL_STAR": ["url", "*"],
            "REQ_CONTENT": ["req.len", "gt", "0"],
        ] as [String: [String]]).mapValues { [$0[...]] }

    /// - Parameter words: `if …` or `unless …`; empty matches every request.
    init(_ words: ArraySlice<String>, _ acls: ACLs, _ context: HAProxyScope) {
        isUnless = words.first == "unless"
        if words.isEmpty {
            rows = [[]]
            return
        }
        let terms = words.dropFirst()
        var (start, isInside) = (terms.startIndex, false)
        for (index, word) in zip(terms.indices, terms) {
            // Inside braces, `||` is a pattern and not an operator.
            isInside = word.last == "{" || isInside && word != "}"
            guard !isInside, word.lowercased() == "or" || word == "||" else { continue }
            rows.append(row(terms[start..<index], acls, context))
            start = index + 1
        }
        rows.append(row(terms[start...], acls, context))
        if names.contains(where: { acls[$0] != nil }) { label = words.joined(separator: " ") }
    }

    private mutating func row(_ words: ArraySlice<String>, _ acls: ACLs, _ context: HAProxyScope) -> [Term] {
        var (terms, rest, isNegated) = ([Term](), words, false)
        func add(_ tests: [HAProxyTest]) {
            terms.append(Term(tests: tests, isNegated: isNegated))
            isNegated = false
        }
        while var word = rest.popFirst() {
            while word.hasPrefix("!") {
                isNegated.toggle()
                word.removeFirst()
            }
            // A negated term is an exception to the denial, and exceptions match paths exactly as written.
            var context = context
            context.isRefusal = context.isRefusal && isNegated == isUnless
            if isNegated != isUnless { context.bounds = Set(context.bounds.map(\.opposite)) }
            if word == "{" {
                let test = rest.prefix { $0 != "}" }
                if test.endIndex == rest.endIndex { mistake = "unclosed {" }
                add([HAProxyTest(test, context)])
                rest = rest.dropFirst(test.count +| 1)
            } else if !word.isEmpty {
                names.insert(word)
                let lines = acls[word] ?? Self.standard[word]
                if lines == nil { mistake = "acl \(word) is not defined" }
                add(lines?.map { HAProxyTest($0, context) } ?? [HAProxyTest(unknown: mistake ?? "")])
            }
        }
        // A connection with a server name or protocol began with a ClientHello.
        if terms.contains(where: { !$0.isNegated && $0.tests.allSatisfy(\.impliesHello) }) {
            terms.removeAll { !$0.isNegated && $0.tests.allSatisfy(\.isHello) }
        }
        // A TCP rule can't have a protocol as its exception, so only a test that selects TLS clients is narrowed.
        if context.selectsBackend, context.isTCP, !context.isTLS, !isUnless {
            for index in terms.indices where !terms[index].isNegated && terms[index].tests.allSatisfy(\.isHello) {
                terms[index] = Term(tests: [.webHello], isNegated: false)
            }
        }
        return terms.isEmpty ? [Term(tests: [HAProxyTest(unknown: "the condition is empty")], isNegated: false)] : terms
    }

    // MARK: conversion

    private var tests: [HAProxyTest] { rows.joined().flatMap(\.tests) + [required].compactMap(\.self) }

    /// The ways in which the converted condition differs from haproxy's.
    var differences: [String] { ([mistake].compactMap(\.self) + tests.compactMap(\.difference)).unique }
    /// A test's result is assumed even in its bounds, so they can't be relied on to grant access.
    var isAssumed: Bool { tests.contains { $0.difference != nil && $0.outside == nil && $0.above == $0.below } }
    var slips: [String] { (tests.compactMap(\.slip) + tests.compactMap(\.leniency)).unique }
    var fragile: [Configuration.Conditions] { tests.flatMap(\.fragile) }
    /// The requests that may match, whatever the results of the tests with `fragile` conditions are.
    var withoutFragileTests: HAProxyMatch {
        var rest = self
        rest.rows = rows.map { row in
            row.map { term in
                Term(
                    tests: term.tests.map { $0.fragile.isEmpty ? $0 : HAProxyTest(unknown: "") },
                    isNegated: term.isNegated)
            }
        }
        if required?.fragile.isEmpty == false { rest.required = nil }
        return rest.match(.above) ?? .all
    }
    /// The superset has no more than unusual requests that haproxy doesn't match.
    var isBoundedClosely: Bool {
        let above = match(.above)
        return above?.isApproximate == false && (differences.isEmpty || above == match(.near))
    }
    var needsHostHeader: Bool { tests.contains(where: \.needsHostHeader) }
    /// The note for a line whose condition no request matches. It is needless only if every test was understood.
    var outcomeIfNever: ImportNote.Outcome {
        if let first = differences.first { return .notConverted(first) }
        return .notNeeded(
            tests.contains(where: \.isOfListener)
                ? "the condition never matches on this port" : "no request can match the condition")
    }
    var checkpoints: [HAProxyCheckpoint] { tests.compactMap(\.checkpoint) }
    var isWiderInRefusals: Bool { tests.contains(where: \.isWiderInRefusals) }

    /// The condition may mean "all clients except the authorized ones", and can't be converted. Dropping its rule would
    /// let unauthorized clients through to the later rules.
    var sparesClients: Bool {
        rows.joined().contains { term in
            term.tests.contains { test in
                test.difference != nil && test.near == nil && test.isAboutClient
                    && (term.isNegated != isUnless) != test.asksForAbsence
            }
        }
    }

    /// The requests that match, approximated as `bound` says; nil if `.near` has no close equivalent.
    func match(_ bound: HAProxyMatch.Bound) -> HAProxyMatch? {
        if mistake != nil { return .unknown(bound) }
        var result = isUnless ? HAProxyMatch.all : .none
        for row in rows {
            var own = isUnless ? HAProxyMatch.none : .all
            for term in row {
                guard let one = Self.match(term.tests, isNegated: term.isNegated != isUnless, bound),
                    let next = isUnless ? own.or(one, bound) : own.and(one, bound)
                else { return nil }
                own = next
            }
            guard let next = isUnless ? result.and(own, bound) : result.or(own, bound) else { return nil }
            result = next
        }
        guard let required else { return result }
        return Self.match([required], isNegated: false, bound)?.and(result, bound)
    }

    private static func match(_ tests: [HAProxyTest], isNegated: Bool, _ bound: HAProxyMatch.Bound) -> HAProxyMatch? {
        if tests.contains(where: \.isInverted) {
            guard tests.count == 1 else { return .unknown(bound) }
            var test = tests[0]
            test.isInverted = false
            return match([test], isNegated: !isNegated, bound)
        }
        var choices: [Configuration.Conditions] = []
        for test in tests {
            // Negation swaps the bounds: the complement of a subset is a superset.
            switch (bound, isNegated) {
            case (.near, _):
                guard let near = test.near else { return nil }
                choices += near
            case (.above, false), (.below, true): choices += test.above
            case (.above, true), (.below, false): choices += test.below
            }
        }
        var match: HAProxyMatch? = isNegated ? HAProxyMatch(unless: choices) : HAProxyMatch(choices)
        for outside in tests.compactMap(\.outside) where bound == (isNegated ? .below : .above) {
            match =
                isNegated ? match?.and(HAProxyMatch(outside), bound) : match?.or(HAProxyMatch(unless: outside), bound)
        }
        return match
    }
}

extension [String] {
    /// The first of each group of equal texts.
    var unique: [String] {
        var known: Set<String> = []
        return filter { known.insert($0).inserted }
    }
}
