// RuleTable: the rules of all frontends, laid out flat, and which of them a request fits. Pure, no allocation per request.
// What stands in rules is in pooled buffers; `RuleTable+Heads` writes it into heads.

struct RuleTable {
    struct Pattern {
        let text: BufferRange
        let fit: TextPattern.Fit
    }

    struct Condition {
        enum Part: UInt8 { case host, path, method, field, parameter, source, scheme }

        var part: Part
        /// Of a field or a parameter.
        var name = BufferRange()
        /// In `patterns`, or in `networks`; one is enough.
        var choices = 0..<0
        var isSecure = false
        /// Of a path, whose patterns are in lower case then, and whole ones are there with a slash behind them, too.
        var ignoresCase = false
    }

    struct Rule {
        /// In `conditions`.
        var conditions = 0..<0
        /// In `exceptions`.
        var exceptions = 0..<0
        /// A slot; -1: it names none.
        var backend: Int32 = -1
        var path: PathEdit?
        var answer: Answer?
        /// Who may pass, in `FrontendTables.userLists`, -1: anybody; and the field by which others are asked.
        var users: Int32 = -1
        var challenge = BufferRange()
        /// Its bit, where it changes fields.
        var bit: UInt64 = 0
        /// It changes what servers get.
        var changesRequests = false
        /// Its conditions or changes look at paths.
        var looksAtPaths = false
        /// Of its frontend's rules, all together.
        var attention = Attention.none
    }

    /// What rules look at in a path.
    enum Attention: UInt8 { case none, beginnings, ends }

    struct PathEdit {
        let from: BufferRange
        let to: BufferRange
    }

    struct Answer {
        let answer: LocalAnswer
        /// Of the Location field, in `pieces`; nil: it has none.
        var target: Range<Int>?
        /// The target has the request's host in it.
        var needsHost = false
        var keepsPath = false
        var keepsQuery = false
    }

    /// A change of a head.
    struct Change {
        let kind: FieldChange.Kind
        let name: BufferRange
        /// In `pieces`.
        let value: Range<Int>
        /// Of its rule.
        let bit: UInt64
    }

    enum Piece {
        case text(BufferRange)
        case value(RuleText.Value)
    }

    private(set) var rules: ContiguousArray<Rule> = []
    private(set) var changes: ContiguousArray<Change> = []
    private(set) var pieces: ContiguousArray<Piece> = []
    private var conditions: ContiguousArray<Condition> = []
    private var exceptions: ContiguousArray<Range<Int>> = []
    private var patterns: ContiguousArray<Pattern> = []
    private var networks: ContiguousArray<Network> = []

    /// Buffers that the texts of all frontends can fill: none is filled by less than what its last text had no room for. Whole paths may
    /// be there twice.
    static let buffersMax = ProxyLimits.frontendsMax &* (2 &* RequestRule.textsBytesMax / 2_048 + 1)

    // MARK: what a request fits

    /// What rules say of a request.
    struct Verdict {
        /// The bits of those that fit and change fields; those of them that change what servers get.
        var fitting: UInt64 = 0
        var fittingRequests: UInt64 = 0
        /// One of both at most.
        var backend: Int32 = -1
        var answer: Answer?
        var path: PathEdit?
        /// The rule that wants to know first who it is; the others weren't asked. -1: none does.
        var asking = -1
        /// The rule that chose the backend or the answer; -1: none did.
        var decider: Int32 = -1
        /// The rule that chose the backend looks at paths.
        var isByPath = false
    }

    /// - Parameters:
    ///   - fields: of the request.
    ///   - admitted: the last of the rules that ask for a password which the request has; -1: none.
    func judge(
        _ rules: Range<Int>, _ request: RuleRequest, _ fields: FieldTable, admitted: Int = -1,
        _ pool: borrowing BufferPool
    ) -> Verdict {
        var verdict = Verdict()
        for index in rules {
            let rule = self.rules[index]
            guard fits(rule, request, fields, pool) else { continue }
            let isDecided = verdict.backend >= 0 || verdict.answer != nil
            if rule.users >= 0, index > admitted, !isDecided {
                verdict.asking = index
                return verdict
            }
            verdict.fitting |= rule.bit
            if rule.changesRequests { verdict.fittingRequests |= rule.bit }
            if verdict.path == nil { verdict.path = rule.path }
            if verdict.backend < 0, verdict.answer == nil {
                (verdict.backend, verdict.answer) = (rule.backend, rule.answer)
                verdict.isByPath = rule.looksAtPaths
                if rule.backend >= 0 || rule.answer != nil { verdict.decider = Int32(truncatingIfNeeded: index) }
            }
        }
        return verdict
    }

    func fits(
        _ rule: Rule, _ request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool
    ) -> Bool {
        for index in rule.conditions where !holds(conditions[index], request, fields, pool) { return false }
        for index in rule.exceptions {
            var isExcepted = true
            for index in exceptions[index] where isExcepted {
                isExcepted = holds(conditions[index], request, fields, pool)
            }
            if isExcepted { return false }
        }
        return true
    }

    private func holds(
        _ condition: Condition, _ request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool
    ) -> Bool {
        switch condition.part {
        case .scheme: return request.isSecure == condition.isSecure
        case .source:
            for index in condition.choices where networks[index].contains(request.client) { return true }
            return false
        case .path:
            return pool.bytes(request.path) {
                let ignoresCase = condition.ignoresCase
                if isChosen(condition, $0, 0..<$0.count, pool, ignoresCase: ignoresCase) { return true }
                return request.pathNameEnd < $0.count
                    && isChosen(condition, $0, 0..<request.pathNameEnd, pool, ignoresCase: ignoresCase)
            }
        case .method: return pool.bytes(request.head) { isChosen(condition, $0, request.method, pool) }
        case .host:
            return pool.bytes(request.head) { isChosen(condition, $0, request.host, pool, ignoresCase: true) }
        case .field:
            // An absolute target's authority is the request's Host (RFC 9112, 3.2.2).
            if !request.authority.isEmpty, pool.bytes(condition.name, { Bytes.equal($0, 0..<$0.count, "host") }) {
                return pool.bytes(request.head) {
                    isChosen(condition, $0, request.authority, pool, ignoresCase: true)
                }
            }
            return pool.bytes(request.head) { bytes in
                for index in 0..<fields.count where Self.isName(bytes, fields[index].nameRange, condition.name, pool) {
                    if isChosen(condition, bytes, fields[index].value, pool, ignoresCase: true) { return true }
                }
                return false
            }
        case .parameter:
            return pool.bytes(request.head) { bytes in
                var at = request.query.lowerBound
                while at < request.query.upperBound {
                    let end = Self.end(of: UInt8(ascii: "&"), bytes, at..<request.query.upperBound)
                    let nameEnd = Self.end(of: UInt8(ascii: "="), bytes, at..<end)
                    let value = min(nameEnd + 1, end)..<end
                    if pool.equals(bytes, at..<nameEnd, condition.name), isChosen(condition, bytes, value, pool) {
                        return true
                    }
                    at = end + 1
                }
                return false
            }
        }
    }

    private static func end(of byte: UInt8, _ bytes: Span<UInt8>, _ range: Range<Int>) -> Int {
        for at in range where bytes[at] == byte { return at }
        return range.upperBound
    }

    /// Whether one of the condition's patterns fits, or it has none.
    private func isChosen(
        _ condition: Condition, _ bytes: Span<UInt8>, _ range: Range<Int>, _ pool: borrowing BufferPool,
        ignoresCase: Bool = false
    ) -> Bool {
        for index in condition.choices {
            let pattern = patterns[index]
            let isFit = pool.bytes(pattern.text) { Self.fits($0, pattern.fit, bytes, range, ignoresCase) }
            if isFit { return true }
        }
        return condition.choices.isEmpty
    }

    private static func fits(
        _ text: Span<UInt8>, _ fit: TextPattern.Fit, _ bytes: Span<UInt8>, _ range: Range<Int>, _ ignoresCase: Bool
    ) -> Bool {
        let (start, rest) = (range.lowerBound, range.count &- text.count)
        guard rest >= 0 else { return false }
        switch fit {
        case .whole: return rest == 0 && isEqual(text, bytes, start, ignoresCase)
        case .beginning: return isEqual(text, bytes, start, ignoresCase)
        case .end: return isEqual(text, bytes, start &+ rest, ignoresCase)
        case .within:
            for at in start...start &+ rest where isEqual(text, bytes, at, ignoresCase) { return true }
            return false
        case .segments:
            let endsSegment =
                rest == 0 || bytes[start &+ text.count] == UInt8(ascii: "/")
                || text[text.count - 1] == UInt8(ascii: "/")
            return endsSegment && isEqual(text, bytes, start, ignoresCase)
        }
    }

    /// - Parameter text: in lower case where case doesn't count.
    private static func isEqual(_ text: Span<UInt8>, _ bytes: Span<UInt8>, _ start: Int, _ ignoresCase: Bool) -> Bool {
        for offset in 0..<text.count {
            let byte = bytes[start &+ offset]
            if (ignoresCase ? Bytes.lowercased(byte) : byte) != text[offset] { return false }
        }
        return true
    }

    /// Whether it is a field's name, as programs read names (`ClientFields`).
    static func isName(
        _ bytes: Span<UInt8>, _ range: Range<Int>, _ name: BufferRange, _ pool: borrowing BufferPool
    ) -> Bool {
        guard range.count == name.count else { return false }
        return pool.bytes(name) { name in
            for offset in 0..<name.count {
                let (left, right) = (bytes[range.lowerBound &+ offset], name[offset])
                if left != right, ClientFields.folded(left) != ClientFields.folded(right) { return false }
            }
            return true
        }
    }
}

/// What rules ask of a request, and what their texts may say of it.
struct RuleRequest {
    /// The received head; the ranges are offsets in it.
    var head = BufferRange()
    var method = 0..<0
    var host = 0..<0
    /// Of an absolute target, with its port.
    var authority = 0..<0
    /// As the client sent it.
    var target = 0..<0
    var query = 0..<0
    /// As `RequestPath` writes it, and where its last segment's parameters begin, if they are there.
    var path = BufferRange()
    var pathNameEnd = Int.max
    var client: SocketAddress
    var isSecure = false
    var id = RequestID()
}

extension RuleRequest {
    @inline(__always) init(
        _ request: IncomingRequest, client: SocketAddress, _ fields: FieldTable, _ pool: borrowing BufferPool
    ) {
        self.init(client: client)
        let parsed = request.head
        (head, method, authority) = (request.from, 0..<parsed.methodEnd, parsed.authority)
        (host, target, query) = pool.bytes(request.from) { bytes in
            let host = RouteTable.name(bytes, parsed.authority.isEmpty ? parsed.host : parsed.authority)
            var end = parsed.path.lowerBound
            while end < parsed.path.upperBound, bytes[end] != UInt8(ascii: "?") { end += 1 }
            return (host, parsed.path.lowerBound..<end, min(end + 1, parsed.path.upperBound)..<parsed.path.upperBound)
        }
        isSecure = pool.bytes(request.from) { request.policy.isClientSecure($0, fields) }
    }

    /// The offset at which the path continues after the prefix `start`; nil if it has another prefix.
    func rest(behind start: BufferRange, _ pool: borrowing BufferPool) -> Int? {
        pool.bytes(head) { bytes in
            guard var rest = pool.bytes(start, { RequestPath.end(of: $0, in: bytes, target) }) else { return nil }
            // Two slashes at the start of a target would begin another host for some readers.
            let slash = UInt8(ascii: "/")
            while rest + 1 < target.upperBound, bytes[rest] == slash, bytes[rest + 1] == slash { rest += 1 }
            return rest
        }
    }
}

// MARK: laying out

extension RuleTable {
    /// - Parameters:
    ///   - slots: of the rules' backends, -1 for those that name none.
    ///   - texts: keeps what stands in them.
    mutating func append(
        _ added: [RequestRule], backends slots: [Int], users: inout ContiguousArray<UserList>,
        _ texts: inout TextStore, _ pool: borrowing BufferPool
    ) {
        var bits = 0
        let attention = Self.attention(of: added)
        for (rule, slot) in zip(added, slots) {
            var entry = Rule(backend: Int32(clamping: slot))
            entry.conditions = append(rule.conditions, &texts, pool, pathsInAnyCase: rule.keepsOut)
            let first = exceptions.count
            for group in rule.exceptions { exceptions.append(append(group, &texts, pool)) }
            entry.exceptions = first..<exceptions.count
            if let path = rule.path {
                entry.path = PathEdit(from: texts.store(path.from, pool), to: texts.store(path.to, pool))
            }
            switch rule.answer {
            case .status(let status): entry.answer = LocalAnswer(status: status).map { Answer(answer: $0) }
            case .redirection(let redirection):
                entry.answer = LocalAnswer(status: redirection.status).map {
                    Answer(
                        answer: $0, target: append(redirection.target, &texts, pool),
                        needsHost: redirection.target.pieces.contains(.value(.host)), keepsPath: redirection.keepsPath,
                        keepsQuery: redirection.keepsQuery)
                }
            case nil: break
            }
            if let list = rule.users {
                entry.users = Int32(clamping: users.count)
                users.append(list)
                entry.challenge = texts.store(
                    "WWW-Authenticate: Basic realm=\"\(list.realm)\", charset=\"UTF-8\"\r\n", pool)
            }
            if rule.changesFields {
                entry.bit = 1 << bits
                entry.changesRequests = !rule.requestFields.isEmpty
                bits += 1
            }
            entry.attention = attention
            entry.looksAtPaths = Self.attention(of: [rule]) != .none
            rules.append(entry)
        }
    }

    private static func attention(of rules: [RequestRule]) -> Attention {
        var attention = Attention.none
        for rule in rules {
            if rule.path != nil, attention == .none { attention = .beginnings }
            for case .text(.path, let patterns) in (rule.exceptions + [rule.conditions]).joined() {
                if patterns.contains(where: { $0.fit == .end || $0.fit == .within }) { return .ends }
                attention = .beginnings
            }
        }
        return attention
    }

    /// Where the changes of a frontend's rules stand, of requests or of responses.
    mutating func append(
        _ fields: KeyPath<RequestRule, [FieldChange]>, of rules: [RequestRule], _ texts: inout TextStore,
        _ pool: borrowing BufferPool
    ) -> Range<Int> {
        let first = changes.count
        for (place, rule) in rules.filter(\.changesFields).enumerated() {
            for change in rule[keyPath: fields] {
                let value = append(change.value, &texts, pool)
                changes.append(
                    Change(
                        kind: change.kind, name: texts.store(change.name, pool), value: value, bit: 1 << place))
            }
        }
        return first..<changes.count
    }

    private mutating func append(
        _ added: [RuleCondition], _ texts: inout TextStore, _ pool: borrowing BufferPool, pathsInAnyCase: Bool = false
    ) -> Range<Int> {
        let first = conditions.count
        for condition in added {
            switch condition {
            case .source(let ranges):
                let first = networks.count
                networks.append(contentsOf: ranges)
                conditions.append(Condition(part: .source, choices: first..<networks.count))
            case .isSecure(let isSecure): conditions.append(Condition(part: .scheme, isSecure: isSecure))
            case .text(let part, let choices):
                var entry = Condition(part: .host)
                switch part {
                case .host: break
                case .path: (entry.part, entry.ignoresCase) = (.path, pathsInAnyCase)
                case .method: entry.part = .method
                case .field(let name): (entry.part, entry.name) = (.field, texts.store(name, pool))
                case .parameter(let name): (entry.part, entry.name) = (.parameter, texts.store(name, pool))
                }
                let first = patterns.count
                for pattern in choices {
                    // As requests are compared: letters beyond ASCII stay.
                    let text =
                        entry.ignoresCase
                        ? String(decoding: pattern.text.utf8.map(Bytes.lowercased), as: UTF8.self) : pattern.text
                    patterns.append(Pattern(text: texts.store(text, pool), fit: pattern.fit))
                    guard entry.ignoresCase, pattern.fit == .whole else { continue }
                    patterns.append(Pattern(text: texts.store(text + "/", pool), fit: .whole))
                }
                entry.choices = first..<patterns.count
                conditions.append(entry)
            }
        }
        return first..<conditions.count
    }

    private mutating func append(
        _ text: RuleText, _ texts: inout TextStore, _ pool: borrowing BufferPool
    ) -> Range<Int> {
        let first = pieces.count
        for piece in text.pieces {
            switch piece {
            case .text(let text): pieces.append(.text(texts.store(text, pool)))
            case .value(let value): pieces.append(.value(value))
            }
        }
        return first..<pieces.count
    }
}
