// HAProxyRules: converts all rules of one listener in haproxy's order of evaluation: `tcp-request`, `http-request`,
// `redirect`, then the selection of a backend (HAProxyRules+Routes.swift) and that backend's own rules.
//
// Guards fail closed. A denial or a header removal applies to every request that might match, and an exception only to
// those that certainly do. Other rules that can't be converted are dropped and reported.

import Proxy
import NodeConfiguration

struct HAProxyRules {
    private(set) var rules: [ImportDraft.Rule] = []
    /// The backends that the listener selects, with their rules.
    private(set) var uses: [HAProxyBackendUse] = []
    /// The backend for all remaining requests; nil leaves that to `default_backend`.
    var rest: String?
    /// The outcome of the lines after the `use_backend` that selects `rest`.
    var unreached: ImportNote.Outcome?
    private(set) var questions: [String] = []
    var notes: ImportNotes
    var context: HAProxyScope
    /// The first line that tests the client's address or puts it in a header.
    private(set) var sourceLine: ImportLine?
    /// The ACL names that the converted conditions use.
    private(set) var acls: Set<String> = []
    /// The members of `perSource`.
    private(set) var perSource: [String: String] = [:]
    /// The parts of the request that the result doesn't change exactly as haproxy does.
    private var inexactChanges: Set<HAProxyScope.Part> = []
    /// The response headers that `rules` set or add, in lower case.
    private var writtenHeaders: Set<String> = []
    private var enteredNames: Set<String> = []
    /// The current lines belong to one of several backends.
    private var isInBranch = false
    /// The note that deny rules match more paths than in haproxy has been added. It appears only once.
    private var isWidened = false

    init(_ context: HAProxyScope, file: String) {
        self.context = context
        notes = ImportNotes(file: file)
    }

    // MARK: the rules of one section

    /// - Parameters:
    ///   - lines: `tcp-request`, `http-request`, `redirect` and similar rules.
    ///   - share: the requests that reach these lines.
    mutating func convert(_ lines: [HAProxyProxy.Rule], within share: HAProxyMatch = .all) {
        // haproxy evaluates all rules of one kind before the next kind.
        for kind in HAProxyProxy.Rule.Kind.allCases {
            var spared = HAProxyExceptions()
            let own = lines.filter { $0.kind == kind }
            let last = own.lastIndex { !$0.accepts } ?? -1
            let first = own.firstIndex(where: \.accepts) ?? own.count
            for (index, rule) in own.enumerated() {
                if index > last {
                    notes.add(rule.line, .notNeeded("no later rule needs this exception"))
                } else {
                    convert(rule, within: share, sparing: &spared, hasExceptions: index > first)
                }
            }
        }
    }

    /// Converts the rules of a backend that these requests go to. Backends have no rules for TCP, so in that mode the
    /// frontend gets them.
    mutating func enter(_ backend: HAProxyBackendName, within share: HAProxyMatch) {
        let (frontend, inexact) = (context, inexactChanges)
        // The frontend has accepted the connection before a backend is known.
        let lines = backend.rules.filter { $0.kind != .connection && $0.kind != .session }
        isInBranch = !share.isAll || !uses.isEmpty
        if context.isTCP { convert(lines, within: share) }
        if enteredNames.insert(backend.name).inserted {
            let (own, asked) = (rules, questions)
            let written = writtenHeaders
            writtenHeaders = []
            (rules, questions, context.visible) = ([], [], context.changed.subtracting(inexact))
            context.isOfBackend = true
            if !context.isTCP { convert(lines) }
            uses.append(HAProxyBackendUse(backend: backend, behaviour: .init(rules: rules), questions: questions))
            (rules, questions) = (own, asked)
            writtenHeaders = written
        }
        (context, inexactChanges) = (frontend, inexact)
        pin(backend.pins, within: share)
    }

    private mutating func convert(
        _ rule: HAProxyProxy.Rule, within share: HAProxyMatch, sparing spared: inout HAProxyExceptions,
        hasExceptions: Bool
    ) {
        var words = rule.words
        if context.isTCP, rule.kind.needsHTTP, rule.isTCP {
            return notes.add(rule.line.number, words.shown, .notNeeded("haproxy ignores this in mode tcp"))
        }
        let asked = words.removeCondition()
        (context.isResponse, context.section) = (rule.kind.isOfResponses, rule.section)
        remember(words, HAProxyCondition(asked, rule.acls, context), sparing: spared.all)
        var action = HAProxyAction(&words, context)
        if context.isTCP, rule.kind.needsHTTP, !action.denies {
            let why = "the frontend also has backends in mode tcp, so it doesn't parse HTTP"
            return notes.annotate(words, .notConverted(why))
        }
        var early = context
        early.writesCertificate = action.writesCertificate
        early.isGuard = action.denies || action.isGuard && !context.isResponse
        if action.rewrite != nil { early.purpose = .rewritesPath }
        early.isRefusal = action.members == [HAProxyAction.refused]
        early.bounds =
            action.spares ? [.below] : action.isGuard || action.answers || !action.removals.isEmpty ? [.above] : []
        // At this stage haproxy hasn't read the PROXY header, so `src` is the upstream proxy's address.
        if rule.kind == .connection, context.acceptsProxy {
            early.changed.insert(.source)
            (early.acceptsProxy, action.advice) = (false, "list the upstream proxies in acceptProxy")
        }
        var condition = HAProxyCondition(asked, rule.acls, early)
        if action.denies, !context.isResponse, let found = HAProxyCheckpoint.find(in: asked, rule.acls, early),
            action.become(found.checkpoint, isTCP: context.isTCP)
        {
            condition = found.condition
        }
        if action.answers, !action.denies, !condition.isBoundedClosely {
            // The rule may be a redirect to a login page, so fail closed.
            (action.members, action.fields, action.denies) = ([HAProxyAction.refused], [], true)
        }
        if let why = action.needless { return notes.annotate(words, .notNeeded(why)) }
        if action.isNothing, let how = action.difference {
            change(action.changes.intersection([.source]), isExact: false)
            return notes.annotate(words, .differs(how))
        }
        if condition.match(.above)?.isNone == true {
            if condition.isAssumed { change(action.changes, isExact: false) }
            if condition.isAssumed, action.denies { ask(Self.question(rule.line)) }
            return notes.annotate(words, condition.outcomeIfNever)
        }
        let differences = condition.differences + (action.loss.map { [$0] } ?? [])
        if action.spares { return spared.append(spare(words, condition, differences)) }
        let counted = share.and(action.counted, .above)
        // Only with all requests is the intersection always exact, and only an exact one drops unrelated exceptions.
        let exceptions = hasExceptions && counted == .all ? spared.candidates(for: condition) : spared.all
        let reached = counted?.and(HAProxyMatch(unless: exceptions), .above) ?? .all
        if !reached.isNone { refuseAmbiguous(condition, rule.line) }
        let isExact = emit(action, words, rule.line, condition, differences, within: reached)
        change(action.changes, isExact: isExact && !hasExceptions && condition.match(.above) == condition.match(.below))
    }

    private mutating func change(_ parts: Set<HAProxyScope.Part>, isExact: Bool) {
        context.changed.formUnion(parts)
        context.visible.subtract(parts)
        if !isExact { inexactChanges.formUnion(parts) }
    }

    /// Adds the rules and the note for an action.
    /// - Returns: whether the rules do all that the line does.
    private mutating func emit(
        _ action: HAProxyAction, _ words: ImportWords, _ line: ImportLine, _ condition: HAProxyCondition,
        _ differences: [String], within reached: HAProxyMatch
    ) -> Bool {
        if action.isNothing {
            notes.annotate(words, .notConverted(Self.list(differences)))
            return false
        }
        let above = condition.match(.above)?.and(reached, .above) ?? .all
        let match =
            action.isGuard || action.answers
            ? above : reached.isApproximate ? nil : condition.match(.near)?.and(reached, .near)
        if above.isNone, differences.isEmpty {
            notes.annotate(words, .notNeeded("no request reaches this rule"))
            return true
        }
        // The header keeps the client's value only where haproxy certainly doesn't replace it.
        let removes = match != above && !action.removals.isEmpty
        if removes { add(ImportDraft.Rule(fields: action.removals, source: line, label: condition.label), for: above) }
        let isExact = differences.isEmpty && match?.isApproximate == false && !(removes && above.isApproximate)
        if action.fields.contains(where: { $0.value?.contains("{client}") == true }) || action.limitsSource {
            sourceLine = sourceLine ?? line
        }
        var rule = ImportDraft.Rule(
            members: action.members, fields: action.fields, source: line, label: condition.label)
        rule.question = isExact ? (action.realm == nil ? nil : action.advice) : Self.question(line, action)
        rule.file = action.file
        guard let match, let slips = add(action, as: rule, for: match) else {
            if action.rewrite != nil {
                let refusal = HAProxyAction(unrewritten: [], why: Self.reason(differences))
                return emit(refusal, words, line, condition, [Self.reason(differences)], within: reached)
            }
            ask(Self.question(line))
            let why = action.answers ? Self.passingOn(Self.reason(condition.differences)) : Self.reason(differences)
            notes.annotate(
                words, .notConverted(removes ? "\(why). The header is removed from requests that might match" : why))
            return false
        }
        if isExact {
            annotate(words, "rules", condition, slips: slips + self.slips(of: action, condition))
        } else {
            // The parts of the condition that were converted may still differ.
            let reasons = [Self.reason(differences)] + condition.slips
            notes.annotate(words, outcome(ofInexact: action, reasons.joined(separator: "; ")))
        }
        return isExact && slips.isEmpty && action.difference == nil
    }

    private func outcome(ofInexact action: HAProxyAction, _ why: String) -> ImportNote.Outcome {
        if action.denies, context.isResponse, let loss = action.loss {
            let status = action.members.first?.split(separator: " ").last ?? ""
            let how =
                context.isTCP ? "Connections that might match are reset" : "Requests that might match get \(status)"
            return .notConverted("\(loss). \(how) until you resolve the DECIDE comment")
        }
        if action.denies { return .failingClosed(why) }
        if action.loss != nil, !action.isGuard { return .notConverted(why) }
        return .notConverted(
            action.isGuard
                ? "\(why). The header is removed wherever the line might apply" : "\(why); \(Self.approximate)")
    }

    /// How the rules of a converted line differ from it.
    private mutating func slips(of action: HAProxyAction, _ condition: HAProxyCondition) -> [String] {
        var slips = action.difference.map { [$0] } ?? []
        let written = action.fields.filter { $0.value != nil }.map { $0.name.lowercased() }
        let isStored = written.contains { $0.hasSuffix("cache-control") || ["expires", "set-cookie"].contains($0) }
        if isStored, context.isResponse, !action.isAfterResponse {
            slips.append("responses that Triad generates itself, such as a 403 or a 503, can also get this header")
        }
        if let edited = action.editedHeader, writtenHeaders.contains(edited) {
            slips.append("only the server's own values are edited, not those that earlier lines set or add")
        }
        if !isWidened, condition.isWiderInRefusals, action.protects {
            isWidened = true
            slips.append(
                "this and later deny rules ignore case and a trailing slash: denying /a also denies /A/, "
                    + "and denying the end .php also denies /a.php/x")
        }
        return slips + condition.slips
    }

    /// Converts `allow` or `accept`, and returns the exceptions for the later rules.
    private mutating func spare(
        _ words: ImportWords, _ condition: HAProxyCondition, _ differences: [String]
    ) -> [Configuration.Conditions] {
        let below = condition.isAssumed ? nil : condition.match(.below)
        let exceptions = below?.plain
        if differences.isEmpty, exceptions != nil, below?.isApproximate == false {
            annotate(words, "exceptions in the later rules", condition, slips: condition.slips)
        } else {
            ask("line \(words.line.number) can't be converted exactly: \(words.shown)")
            notes.annotate(
                words, .notConverted("later rules also apply to these requests: \(Self.reason(differences))"))
        }
        return exceptions ?? []
    }

    /// Records the variable or counter that the action sets, for the conditions of later rules.
    private mutating func remember(
        _ line: ImportWords, _ condition: HAProxyCondition, sparing spared: [Configuration.Conditions]
    ) {
        var words = line
        if words.keyword.hasPrefix("tcp-") { _ = words.read() }
        let (verb, sample) = (HAProxyFetch(words.read() ?? ""), words.read() ?? "")
        // This compares the condition with every exception, so other actions must not pay for it.
        func match() -> HAProxyMatch? {
            condition.differences.isEmpty ? condition.match(.near)?.and(HAProxyMatch(unless: spared), .near) : nil
        }
        if verb.name.contains("set-var"), let name = verb.arguments.first {
            context.variables[name] =
                verb.name == "set-var" && verb.arguments.count == 1 && match()?.isAll == true ? sample : nil
        } else if verb.name.hasPrefix("track-") {
            let (counter, table) = (String(verb.name.dropFirst(6)), words.accept("table") ? words.read() : nil)
            var tracker = HAProxyTracker(key: HAProxyFetch(sample), table: table ?? context.section, match: match())
            // The first line that matches a request sets its counter, so several lines can count different keys.
            if context.trackers[counter]?.match?.isAll == true { return }
            if context.trackers[counter] != nil { tracker.match = nil }
            context.trackers[counter] = tracker
        }
    }

    /// Adds the note for a line that has become rules.
    mutating func annotate(_ words: ImportWords, _ key: String, _ condition: HAProxyCondition, slips: [String]) {
        guard condition.differences.isEmpty else {
            return notes.annotate(words, .notConverted(Self.list(condition.differences + slips + [Self.approximate])))
        }
        acls.formUnion(condition.names)
        notes.annotate(words, slips.isEmpty ? .converted(key) : .differs(Self.list(slips)))
    }

    /// - Returns: how the added rules differ from the action; nil if they can't be added.
    private mutating func add(_ action: HAProxyAction, as rule: ImportDraft.Rule, for match: HAProxyMatch) -> [String]?
    {
        if let limit = action.perSource { return !isInBranch && add(limit, match) ? [] : nil }
        guard let rewrite = action.rewrite else {
            add(rule, for: match)
            return []
        }
        let found = rule.copies(for: match).compactMap(rewrite.rules)
        guard found.count == match.alternatives.count else { return nil }
        if match.asksForSource { sourceLine = sourceLine ?? rule.source }
        for rule in found.flatMap(\.rules) { add(rule) }
        return found.flatMap(\.slips).unique
    }

    mutating func add(_ rule: ImportDraft.Rule, for match: HAProxyMatch) {
        if match.asksForSource { sourceLine = sourceLine ?? rule.source }
        for copy in rule.copies(for: match) { add(copy) }
    }

    /// Denies the requests for which a test holds as haproxy reads them, but not as the rule does. A denial matches if any
    /// reading does, and its exception only if all do.
    mutating func refuseAmbiguous(_ condition: HAProxyCondition, _ line: ImportLine) {
        for fragile in condition.fragile {
            let match = HAProxyMatch([fragile]).and(HAProxyMatch(unless: [fragile]), .above)?
                .and(condition.withoutFragileTests, .above)
            let example =
                !fragile.parameters.isEmpty
                ? "a repeated parameter, or `;` in the query"
                : !fragile.headers.isEmpty || !fragile.headerPatterns.isEmpty
                    ? "a repeated header, or `_` for `-` in its name" : "escapes or ;parameters in the path"
            let label = "for line \(line.number): only requests that servers read in several ways, as with \(example)"
            add(ImportDraft.Rule(members: [HAProxyAction.refused], source: line, label: label), for: match ?? .all)
        }
    }

    /// Adds a DECIDE comment to the section.
    mutating func ask(_ question: String) { if questions.last != question { questions.append(question) } }

    /// Returns false unless the limit holds for all clients, except for the same networks as the other limits.
    private mutating func add(_ limit: HAProxyLimit, _ match: HAProxyMatch) -> Bool {
        guard match.alternatives.count == 1, let all = match.alternatives.first, all.conditions.isEmpty,
            all.unless.allSatisfy({ $0.isSource && $0.fromFiles.isEmpty }), perSource[limit.perSource.key] == nil
        else { return false }
        let exempt = all.unless.isEmpty ? nil : all.unless.flatMap(\.from).map(\.description).json5
        guard perSource.isEmpty || perSource["exemptSources"] == exempt else { return false }
        (perSource[limit.perSource.key], perSource["exemptSources"]) = (limit.perSource.value, exempt)
        return true
    }

    /// Denies all requests, for a listener whose access restrictions can't be converted.
    mutating func close(_ line: ImportLine, _ why: String) {
        var rule = ImportDraft.Rule(members: [HAProxyAction.refused])
        rule.question = "line \(line.number): \(why)"
        rules.insert(rule, at: 0)
    }

    /// Adds a rule as it is.
    mutating func add(_ rule: ImportDraft.Rule) {
        rules.append(rule)
        for field in rule.fields where field.key.hasSuffix("ResponseHeaders") && field.value != nil {
            writtenHeaders.insert(field.name.lowercased())
        }
    }

    private static let approximate = "the result is only an approximation"

    static func passingOn(_ why: String) -> String { "\(why). Matching requests continue to the next rules" }

    private static func list(_ texts: [String]) -> String { texts.joined(separator: "; ") }

    static func reason(_ differences: [String]) -> String {
        differences.isEmpty ? "rules can't express this condition" : list(differences)
    }

    static func question(_ line: ImportLine) -> String {
        "line \(line.number) isn't converted, so its requests continue to the next rules: \(line.text)"
    }

    private static func question(_ line: ImportLine, _ action: HAProxyAction) -> String? {
        guard action.isGuard || action.loss != nil && action.fields.isEmpty else { return nil }
        return "line \(line.number) can't be converted exactly: \(action.advice.map { "\($0): " } ?? "")\(line.text)"
    }
}
