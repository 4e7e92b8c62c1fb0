// RuleTable+Building: adds configured rules to the table. Runs when the settings change, so it may allocate.

extension RuleTable {
    /// Adds the rules of one frontend or backend.
    /// - Parameters:
    ///   - slots: the slot of each backend, by its index in the settings.
    ///   - texts: stores the rules' texts.
    mutating func append(
        _ added: [RequestRule], slots: (Int) -> Int = { $0 }, _ texts: inout TextStore, _ pool: borrowing BufferPool
    ) -> RuleList {
        var list = RuleList()
        let firstRule = rules.count
        let firstLimit = limits.count
        for rule in added {
            var entry = Rule(backend: Int32(clamping: rule.backend.map(slots) ?? -1))
            entry.conditions = append(rule.conditions, &texts, pool)
            entry.effect = rule.effect
            entry.isGuard = rule.isGuard
            entry.isDefaultAnswer = rule.isDefaultAnswer
            if case .status(400...) = rule.answer { entry.refuses = true }
            entry.guardsPath = rule.isGuard && rule.conditions.contains(where: \.isOnPath)
            entry.guarded =
                rule.effect.controlsAccess ? append(rule.conditions, &texts, pool, widensPaths: true) : entry.conditions
            for (index, condition) in zip(entry.guarded, rule.conditions) where rule.effect.isGuard {
                conditions[index].guardsEnd = Self.examinesEnd(condition)
            }
            if rule.effect.controlsAccess { widenExpressions(of: rule, entry) }
            let first = exceptions.count
            for group in rule.exceptions { exceptions.append(append(group, &texts, pool)) }
            entry.exceptions = first..<exceptions.count
            if rule.backend != nil { addExpressionsInAnyCase(of: rule, entry) }
            if let path = rule.path { entry.path = edit(path, of: rule, entry, &texts, pool) }
            entry.answer = answer(of: rule, entry, &texts, pool)
            addCheckpoints(of: rule, to: &entry, firstLimit: firstLimit, slots, &texts, pool)
            entry.requestChanges = append(rule.requestFields, of: rule, entry, &texts, pool)
            entry.responseChanges = append(rule.responseFields, of: rule, entry, &texts, pool)
            entry.repairsLocation = rule.repairsLocation
            entry.replacements = replacements.append(rule.replacements, rule: rules.count - firstRule)
            entry.steers = rule.effect == .checks || rule.answer != nil || rule.backend != nil || rule.path != nil
            entry.replacesHeaders = rule.requestFields.contains { $0.kind != .add }
            entry.removesHeaders = rule.requestFields.contains { $0.kind == .remove }
            // Removing a request header protects the server, as a guard does.
            let onlyRemoves =
                !entry.steers && !rule.changesResponses && rule.requestFields.allSatisfy { $0.kind == .remove }
            if rule.effect.isGuard || onlyRemoves { entry.readers = .any }
            entry.attention = Self.attention(of: rule)
            if !entry.guarded.contains(where: { conditions[$0].isExpression }) {
                entry.pathCondition = entry.guarded.first { conditions[$0].part == .path }
            }
            rules.append(entry)

            list.attention = max(list.attention, entry.attention)
            if rule.effect.isGuard || rule.answer != nil || entry.replacesHeaders { list.protectsServers = true }
            if rule.isDefaultAnswer { list.hasDefaultAnswer = true }
            list.changesRequests = list.changesRequests || !rule.requestFields.isEmpty
            list.changesHost =
                list.changesHost || rule.requestFields.contains { $0.covers("host") || $0.covers("x-forwarded-host") }
            list.changesResponses = list.changesResponses || rule.changesResponses
            list.readsResponses = list.readsResponses || rule.readsResponses
            let headers = rule.examinedHeaders
            list.dropsTrailers = list.dropsTrailers || list.changesRequests || rule.effect.isGuard && !headers.isEmpty
            list.readsCertificate = list.readsCertificate || headers.contains(where: RequestRule.isCertificateHeader)
        }
        list.rules = TablePart(firstRule..<rules.count)
        list.guardsRewrites = added.contains { $0.path != nil } && rules[list.rules.range].contains(where: \.guardsPath)
        list.isForFewPaths = isForFewPaths(list)
        addIndex(to: &list, pool)
        return list
    }

    /// A request that matches has its path compared twice, so that must cost less than parsing a head.
    private func isForFewPaths(_ list: RuleList) -> Bool {
        let paths = list.rules.range.compactMap { rules[$0].pathCondition }.flatMap { conditions[$0].choices }
        return list.rules.range.allSatisfy { rules[$0].pathCondition != nil } && paths.count <= RuleList.fewPathsMax
            && !paths.contains { patterns[$0].fit == .end || patterns[$0].fit == .within }
    }

    /// Adds names to `identityNames`, and returns their range.
    mutating func append(identityNames names: [String], _ texts: inout TextStore, _ pool: borrowing BufferPool)
        -> Range<Int>
    {
        let first = identityNames.count
        for name in names { identityNames.append(texts.store(name, pool)) }
        return first..<identityNames.count
    }

    private mutating func addCheckpoints(
        of rule: RequestRule, to entry: inout Rule, firstLimit: Int, _ slots: (Int) -> Int, _ texts: inout TextStore,
        _ pool: borrowing BufferPool
    ) {
        if let limit = rule.rateLimit {
            entry.limit = Int32(clamping: limits.count)
            let header = texts.store(limit.header ?? "", pool)
            limits.append(Limit(number: limits.count -| firstLimit, rate: limit.rate, header: header))
        }
        if let auth = rule.forwardAuth {
            let names = append(identityNames: auth.copiedHeaders, &texts, pool)
            entry.login = Int32(clamping: logins.count)
            logins.append(
                Login(backend: Int32(clamping: slots(auth.backend)), path: texts.store(auth.path, pool), names: names))
        }
        if let list = rule.users {
            entry.users = Int32(clamping: userLists.count)
            userLists.append(list)
            entry.challenge = texts.store(
                "WWW-Authenticate: Basic realm=\"\(list.realm)\", charset=\"UTF-8\"\r\n", pool)
        }
    }

    private mutating func edit(
        _ path: PathChange, of rule: RequestRule, _ entry: Rule, _ texts: inout TextStore, _ pool: borrowing BufferPool
    ) -> PathEdit {
        var edit = PathEdit(from: texts.store(path.from, pool), to: texts.store(path.to, pool))
        (edit.replacesAll, edit.endsInSegment) = (path.replacesAll, path.endsInSegment)
        edit.ignoresCase = entry.conditions.contains { conditions[$0].part == .path }
        if let template = path.template {
            edit.template = append(template, isURL: true, of: rule, entry, &texts, pool)
        }
        if let prefix = path.locationPrefix { edit.locationPrefix = texts.store(prefix, pool) }
        return edit
    }

    private mutating func answer(
        of rule: RequestRule, _ entry: Rule, _ texts: inout TextStore, _ pool: borrowing BufferPool
    ) -> Answer? {
        switch rule.answer {
        case .status(let status):
            guard let answer = LocalAnswer(status: status) else { return nil }
            guard let body = rule.body else { return Answer(answer: answer) }
            bodies.append(AnswerText(answer.texts(html: false, body), &texts, pool))
            return Answer(answer: answer, body: Int32(clamping: bodies.count - 1))
        case .redirection(let redirection):
            guard let answer = LocalAnswer(status: redirection.status) else { return nil }
            let target = redirection.target
            return Answer(
                answer: answer, target: append(target, isURL: true, of: rule, entry, &texts, pool),
                needsHost: target.pieces.contains(.value(.host)), keepsPath: redirection.keepsPath,
                keepsQuery: redirection.keepsQuery, hasCaptures: !target.captures.isEmpty)
        case nil: return nil
        }
    }

    private static func examinesEnd(_ condition: RuleCondition) -> Bool {
        switch condition {
        case .text(.path, let patterns): patterns.contains { $0.fit == .end }
        // A negation may exempt a path for its slash.
        case .expression(.path, let choices):
            choices.contains { $0.text.contains("$") }
                && !choices.contains { choice in ["(?!", "(?<!", "[^/]$"].contains { choice.text.contains($0) } }
        default: false
        }
    }

    private static func attention(of rule: RequestRule) -> Attention {
        var attention = rule.path == nil ? Attention.none : .beginnings
        for case .expression(.path, _) in rule.allConditions { return .ends }
        for case .text(.path, let patterns) in rule.allConditions {
            if patterns.contains(where: { $0.fit == .end || $0.fit == .within }) { return .ends }
            attention = .beginnings
        }
        return attention
    }

    private mutating func append(
        _ added: [FieldChange], of rule: RequestRule, _ entry: Rule, _ texts: inout TextStore,
        _ pool: borrowing BufferPool
    ) -> Range<Int> {
        let first = changes.count
        for change in added {
            let value = append(change.value, isURL: false, of: rule, entry, &texts, pool)
            let (name, fit) = (texts.store(change.names.text, pool), change.names.fit)
            changes.append(Change(kind: change.kind, name: name, fit: fit, value: value))
        }
        return first..<changes.count
    }

    // MARK: conditions

    /// Lets RouteTable+Readings ask which backend a rule with `pathMatches` would choose in another case.
    private mutating func addExpressionsInAnyCase(of rule: RequestRule, _ entry: Rule) {
        let indices = Array(entry.conditions) + exceptions[entry.exceptions].joined()
        for case (let index, .expression(.path, let choices)) in zip(indices, rule.allConditions) {
            conditions[index].choicesInAnyCase = TablePart(expressions.append(choices.map(\.inAnyCase)))
        }
    }

    /// Lets a guard's `pathMatches` match in any case too.
    private mutating func widenExpressions(of rule: RequestRule, _ entry: Rule) {
        for (index, condition) in zip(entry.guarded, rule.conditions) {
            // A rule that is its own exception denies only the paths whose readings disagree, and case isn't among those.
            guard case .expression(.path, let choices) = condition, !rule.exceptions.contains([condition]) else {
                continue
            }
            conditions[index].ignoresCase = true
            conditions[index].choicesInAnyCase = TablePart(expressions.append(choices.flatMap(\.asWrittenOrInAnyCase)))
        }
    }

    /// - Parameter widensPaths: paths also match in another case, and exact ones with a trailing slash.
    private mutating func append(
        _ added: [RuleCondition], _ texts: inout TextStore, _ pool: borrowing BufferPool, widensPaths: Bool = false
    ) -> Range<Int> {
        let first = conditions.count
        for condition in added {
            var entry: Condition
            switch condition {
            case .source(let ranges):
                let first = networks.count
                networks.append(contentsOf: ranges)
                entry = Condition(part: .source, choices: first..<networks.count)
            case .listed(let added): entry = Condition(part: .listed, choices: lists.append(added))
            case .isSecure(let isSecure): entry = Condition(part: .scheme, isSecure: isSecure)
            case .expression(let part, let choices):
                entry = Self.condition(on: part, &texts, pool)
                (entry.choices, entry.isExpression) = (expressions.append(choices), true)
                entry.seesParameters = part == .path
            case .text(let part, let choices):
                entry = Self.condition(on: part, &texts, pool)
                if part == .path { entry.ignoresCase = widensPaths }
                entry.seesParameters = part == .path && choices.contains { $0.fit == .end }
                entry.hasGet = choices.contains(TextPattern("GET"))
                let first = patterns.count
                for pattern in choices {
                    patterns.append(Pattern(text: texts.store(compared: pattern.text.utf8, pool), fit: pattern.fit))
                    if part == .path, widensPaths, pattern.fit == .exact {
                        patterns.append(Pattern(text: texts.store("\(pattern.text)/", pool), fit: .exact))
                    } else if entry.part == .parameter, pattern.text.contains(where: "%+".contains) {
                        // The value may be written as it stands in a URL.
                        patterns.append(Pattern(text: texts.store(FormText.decoded(pattern.text), pool), fit: .exact))
                    }
                }
                entry.choices = first..<patterns.count
            }
            entry.rule = rules.count
            conditions.append(entry)
        }
        return first..<conditions.count
    }

    private static func condition(
        on part: RequestPart, _ texts: inout TextStore, _ pool: borrowing BufferPool
    ) -> Condition {
        switch part {
        case .host: Condition(part: .host, ignoresCase: true)
        case .path: Condition(part: .path)
        case .method: Condition(part: .method, name: texts.store("_method", pool))
        case .field(let name) where name.lowercased() == "host": Condition(part: .authority, ignoresCase: true)
        case .field(let name): Condition(part: .field, name: texts.store(compared: name.utf8, pool), ignoresCase: true)
        case .parameter(let name):
            Condition(part: .parameter, name: texts.store(compared: FormText.decoded(name), pool))
        }
    }

    /// - Parameter entry: the rule in the table, with its conditions.
    private mutating func append(
        _ text: RuleText, isURL: Bool, of rule: RequestRule, _ entry: Rule, _ texts: inout TextStore,
        _ pool: borrowing BufferPool
    ) -> Range<Int> {
        let first = pieces.count
        var start = ""
        for piece in text.pieces {
            switch piece {
            case .text(let text):
                // A header value may be longer than the smallest buffer.
                for at in stride(from: 0, to: text.utf8.count, by: RequestRule.textBytesMax) {
                    let part = ContiguousArray(text.utf8.dropFirst(at).prefix(RequestRule.textBytesMax))
                    pieces.append(.text(texts.store(part, pool)))
                }
                start.append(text)
            case .value(let value):
                pieces.append(.value(value))
                writesCertificates = writesCertificates || value.isCertificate
                if value == .path { start.append("/") }
            case .capture(let name):
                guard let group = rule.group(name) else { continue }
                let condition = entry.conditions.lowerBound +| group.condition
                let urlPart: URLPart =
                    isURL ? URLPart(after: start) : conditions[condition].part == .path ? .path : .header
                let keepsSpelling = isURL && conditions[condition].part == .path && urlPart != .host
                pieces.append(
                    .capture(
                        Capture(
                            condition: Int32(clamping: condition), group: UInt8(clamping: group.number),
                            urlPart: urlPart, keepsSpelling: keepsSpelling)))
            }
        }
        return first..<pieces.count
    }
}
