// RuleTable: the rules of all frontends and backends in flat arrays, and their evaluation for a request. Pure; no
// allocation per request. The rules' texts are in pooled buffers.

/// The rules of one frontend or backend.
struct RuleList: BitwiseCopyable {
    static let fewPathsMax = 8

    /// A range in `RuleTable.rules`.
    var rules = TablePart()
    /// Changes with the rules, and differs between any two lists of a worker.
    var version: Int32 = 0
    /// The number of its `RuleIndex`; -1: it has none.
    var index: Int32 = -1
    var attention = RuleTable.Attention.none
    var changesRequests = false
    /// A rule changes a request header from which servers take the host.
    var changesHost = false
    var changesResponses = false
    /// A rule acts on the values of a server's response headers.
    var readsResponses = false
    /// A rule examines a header that describes the client's certificate.
    var readsCertificate = false
    /// Some servers merge trailers into the headers, so a trailer could bring a header that the rules set or deny.
    var dropsTrailers = false
    /// The list has a guard, a redirect or a rule that replaces request headers, so requests must not evade it.
    var protectsServers = false
    /// Every rule has a `Rule.pathCondition`, and together they have only a few prefixes and exact paths.
    var isForFewPaths = false
    var hasDefaultAnswer = false
    /// A rule rewrites the path, and a guard examines it.
    var guardsRewrites = false

    var isEmpty: Bool { rules.count == 0 }
}

struct RuleTable {
    struct Pattern {
        let text: BufferRange
        let fit: TextPattern.Fit
    }

    struct Condition {
        enum Part: UInt8 {
            case host, path, method, field, parameter, source, listed, scheme
            /// The Host header, for which an absolute target's authority stands (RFC 9112, 3.2.2).
            case authority
        }

        var part: Part
        /// The name of the header or query parameter.
        var name = BufferRange()
        /// A range in `patterns`, `expressions` or `networks`, of which one must match.
        var choices = 0..<0
        /// Replaces `choices` for `RuleRequest.ignoresCase`, and with `ignoresCase` for `Readers.any`, unless it is empty.
        var choicesInAnyCase = TablePart()
        var isExpression = false
        var isSecure = false
        var ignoresCase = false
        /// One of the methods is GET.
        var hasGet = false
        /// The condition is a suffix or a regular expression for the path, so `;parameters` can change its result.
        var seesParameters = false
        /// A guard examines the end of the path, and a slash after that end doesn't evade it.
        var guardsEnd = false
        /// The index of the condition's rule.
        var rule = 0

        var isOnHost: Bool { part == .host || part == .authority }
    }

    struct Rule {
        /// A range in `conditions`.
        var conditions = 0..<0
        /// The same conditions for `Readers.any`, with the wider paths of `RuleEffect.controlsAccess`.
        var guarded = 0..<0
        /// The one of `guarded` that limits the rule to some paths, unless the rule has a regular expression.
        var pathCondition: Int?
        /// A range in `exceptions`.
        var exceptions = 0..<0
        /// The backend's slot; -1: none.
        var backend: Int32 = -1
        var path: PathEdit?
        var answer: Answer?
        /// An index into `userLists` (-1: no password needed), and the WWW-Authenticate line to send.
        var users: Int32 = -1
        var challenge = BufferRange()
        /// Indexes into `limits` and `logins`; -1: none.
        var limit: Int32 = -1
        var login: Int32 = -1
        var effect = RuleEffect.nothing
        /// See `RequestRule`.
        var isGuard = false
        var isDefaultAnswer = false
        /// The rule responds with an error.
        var refuses = false
        /// The rule is a guard with a condition on the path.
        var guardsPath = false
        /// The rule does more than change headers.
        var steers = false
        /// Ranges in `changes`.
        var requestChanges = 0..<0
        var responseChanges = 0..<0
        var repairsLocation = false
        /// A range in `replacements`.
        var replacements = 0..<0
        /// The rule sets or removes request headers, so that servers can trust them.
        var replacesHeaders = false
        var removesHeaders = false
        /// The part of the path on which the rule's conditions or changes depend.
        var attention = Attention.none

        /// The servers by whose reading the rule matches.
        var readers = Readers.usual

        var protection: Protection {
            let denies = answer.map { RuleEffect(status: $0.answer.status) == .denies } ?? false
            return denies || users >= 0 || login >= 0 ? .access : limit >= 0 ? .rate : .none
        }
    }

    /// What a guard restricts.
    enum Protection: Comparable { case none, rate, access }

    /// The part of a path that rules examine.
    enum Attention: Comparable { case none, beginnings, ends }

    struct PathEdit {
        let from: BufferRange
        let to: BufferRange
        /// A range in `pieces` that replaces `to`, unless it is empty.
        var template = 0..<0
        var replacesAll = false
        var endsInSegment = false
        /// The rule's condition on the path has decided which spellings match.
        var ignoresCase = false
        /// See `PathChange`. Empty: redirects aren't rewritten.
        var locationPrefix = BufferRange()
        /// No rule rewrites the path, but the server must get it as `RequestPath.writePlain` spells it.
        var isPlainSpelling = false

        static var plainSpelling: PathEdit {
            PathEdit(from: BufferRange(), to: BufferRange(), replacesAll: true, isPlainSpelling: true)
        }
    }

    struct Limit {
        /// Its position among its list's rate limits, so that its counts survive changes of other rules.
        let number: Int
        let rate: SourceRate
        /// Empty: requests are counted by the client's address.
        let header: BufferRange
    }

    struct Answer {
        let answer: LocalAnswer
        /// The Location value, as a range in `pieces`; nil: none.
        var target: Range<Int>?
        /// The target has the request's host in it.
        var needsHost = false
        var keepsPath = false
        var keepsQuery = false
        var hasCaptures = false
        /// An index into `bodies`; -1: the frontend's response for the status.
        var body: Int32 = -1
    }

    /// A header change.
    struct Change {
        let kind: FieldChange.Kind
        let name: BufferRange
        let fit: TextPattern.Fit
        /// A range in `pieces`.
        let value: Range<Int>
    }

    enum Piece {
        case text(BufferRange)
        case value(RuleText.Value)
        case capture(Capture)
    }

    var rules: ContiguousArray<Rule> = []
    var changes: ContiguousArray<Change> = []
    var pieces: ContiguousArray<Piece> = []
    /// A rule writes the client's certificate into a header.
    var writesCertificates = false
    var bodies: ContiguousArray<AnswerText> = []
    var limits: ContiguousArray<Limit> = []
    var userLists: ContiguousArray<UserList> = []
    var logins: ContiguousArray<Login> = []
    var identityNames: ContiguousArray<BufferRange> = []
    var expressions = ExpressionTable()
    var replacements = ReplacementTable()
    var conditions: ContiguousArray<Condition> = []
    var exceptions: ContiguousArray<Range<Int>> = []
    var patterns: ContiguousArray<Pattern> = []
    var networks: ContiguousArray<Network> = []
    var lists = AddressSets()
    var index = RuleIndex()

    /// An upper bound on the buffers that all texts need; the limits for all backends together are far lower. A buffer
    /// wastes less than the text that didn't fit into it, and exact paths may be stored twice. A rule's body
    /// may need a buffer, and so may its head.
    static let buffersMax =
        ProxyLimits.frontendsMax &* (2 &* (RequestRule.textsBytesMax / 2_048 &+ RequestRule.countMax) + 1)

    // MARK: matching

    /// The result of evaluating the rules for a request.
    struct Verdict {
        /// At most one of `backend` and `answer` is set.
        var backend: Int32 = -1
        var answer: Answer?
        var path: PathEdit?
        /// The rule whose checkpoints the request must pass first; later rules don't count yet. -1: none.
        var asking = -1
        /// The rule that chose the backend or a local response; -1: none did.
        var decider: Int32 = -1
        /// The regular expressions hit a limit at the rule `decider`, so the request must be refused.
        var isExhausted = false
    }

    /// - Parameters:
    ///   - fields: the request's header fields.
    ///   - admitted: the last rule whose checkpoints the request has already passed; -1: none.
    func evaluate(
        _ list: RuleList, _ request: RuleRequest, _ fields: FieldTable, admitted: Int = -1, _ pool: borrowing BufferPool
    ) -> Verdict {
        var verdict = Verdict()
        // A rule has chosen the backend, and in every reading if the list has a default answer.
        var isTaken = false
        var isStopped = false
        var candidates = candidates(in: list, request, fields, pool)
        while let index = next(&candidates) {
            guard rules[index].steers else { continue }
            let mayDecide = !isStopped && (!isTaken || rules[index].isGuard)
            guard mayDecide || rules[index].path != nil && verdict.path == nil else { continue }
            let rule = rules[index]
            if fits(rule, by: rule.readers, request, fields, pool) {
                if mayDecide, rule.effect == .checks, index > admitted {
                    verdict.asking = index
                    guard list.guardsRewrites else { return verdict }
                }
                let acts = rule.effect != .checks || rule.answer != nil || isRouted(by: rule, request, fields, pool)
                if acts, verdict.path == nil, let edit = rule.path, isConcerned(edit, request, pool) {
                    verdict.path = edit
                }
                if acts, mayDecide, verdict.asking < 0, rule.answer != nil || rule.backend >= 0 {
                    let overrides = rule.isDefaultAnswer ? !isTaken : rule.refuses
                    if verdict.backend < 0 || overrides {
                        verdict.backend = rule.backend
                        verdict.answer = rule.answer
                        verdict.decider = Int32(truncatingIfNeeded: index)
                    }
                    if rule.backend >= 0, !isTaken {
                        isTaken = !list.hasDefaultAnswer || fits(rule, by: .every, request, fields, pool)
                    }
                }
                isStopped = verdict.asking >= 0 || verdict.answer != nil
            }
            if expressions.isExhausted { return Verdict(decider: Int32(truncatingIfNeeded: index), isExhausted: true) }
            // An earlier guard may match the path to which a later rule rewrites the request.
            if isStopped, !list.guardsRewrites { break }
        }
        return verdict
    }

    /// Whether a checkpoint that applies to a request also chooses its backend or path. Those follow the usual reading.
    private func isRouted(by rule: Rule, _ request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool)
        -> Bool
    {
        guard rule.backend >= 0 || rule.path != nil else { return false }
        var rule = rule
        rule.conditions = rule.guarded
        return fits(rule, by: .usual, request, fields, pool)
    }
}

/// The parts of a request that rules match against and insert into texts.
struct RuleRequest {
    enum Spelling {
        /// See `RequestHead.hasPlainPath`.
        case plain, unknown
        /// Stands for the path of `target` while guards examine the result of a rewrite.
        case rewritten(BufferRange)
    }

    /// The received head; the ranges are offsets in it.
    var head = BufferRange()
    var method = 0..<0
    var host = 0..<0
    /// The host with its port.
    var authority = 0..<0
    /// The path and query as the client sent them.
    var target = 0..<0
    var query = 0..<0
    /// The path as normalized by `RequestPath`, and the offset of its last segment's parameters, if they are kept.
    var path = BufferRange()
    var pathNameEnd = Int.max
    /// The path is read by a server that ignores case.
    var ignoresCase = false
    var client: SocketAddress
    /// The connection's address, if rules test it in place of the client's.
    var peer: SocketAddress?
    var isSecure = false
    var id = RequestID()
    /// The server gets the request's X-Forwarded-Host.
    var believesHost = false
    /// The server gets the request's Upgrade.
    var upgrades = false
    var spelling = Spelling.unknown
    /// What login services and the client's certificate say about the client, as `HeaderEdits`.
    var identity = BufferRange()
    var certificate = BufferRange()
    /// The index of the first rule whose login service has allowed the request. Only later rules see `identity`.
    var firstLogin = Int.max
    /// For a backend's rules: the client's hop-by-hop lines, which `head` lacks, as `HeaderEdits`.
    var withheld = BufferRange()

    /// The address that conditions test, and that rate limits count.
    var source: SocketAddress { peer ?? client }
    /// The path that a server would get, before any normalization.
    var spelledPath: BufferRange { if case .rewritten(let path) = spelling { path } else { head.part(target) } }
    var hasPlainPath: Bool { if case .plain = spelling { true } else { false } }
}

extension RuleRequest {
    @inline(__always) init(
        _ request: IncomingRequest, client: SocketAddress, _ fields: FieldTable, _ pool: borrowing BufferPool
    ) {
        self.init(client: client)
        if request.policy.rulesTestPeer { peer = request.peer }
        let parsed = request.head
        (head, method) = (request.from, 0..<parsed.methodEnd)
        authority = parsed.namedHost
        (believesHost, upgrades) = (request.policy.believed.contains(.xHost), parsed.upgrades)
        spelling = parsed.hasPlainPath ? .plain : .unknown
        (host, target, query) = pool.bytes(request.from) { bytes in
            let host = RouteTable.name(bytes, parsed.namedHost)
            let end = Bytes.find(UInt8(ascii: "?"), bytes, parsed.path) ?? parsed.path.upperBound
            return (host, parsed.path.lowerBound..<end, min(end + 1, parsed.path.upperBound)..<parsed.path.upperBound)
        }
        isSecure = pool.bytes(request.from) { request.policy.isClientSecure($0, fields) }
    }

    /// Whether the path may differ from its usual form.
    @inline(__always) func hasOddPath(_ pool: borrowing BufferPool) -> Bool {
        !hasPlainPath && pool.bytes(spelledPath, RequestPath.isOdd)
    }

    /// The request as a backend's rules see it.
    /// - Parameter sent: the head that was written for the server.
    func asSent(_ sent: BufferRange, _ fields: inout FieldTable, _ pool: borrowing BufferPool) -> Result<
        RuleRequest, Refusal
    > {
        let parsed = pool.bytes(sent) { bytes -> Result<RequestHead, Refusal> in
            do throws(Refusal) {
                return .success(try RequestHead.parse(bytes, into: &fields, bodyMax: .max))
            } catch {
                return .failure(error)
            }
        }
        switch parsed {
        case .failure(let refusal): return .failure(refusal)
        case .success(let head):
            var request = RuleRequest(
                IncomingRequest(head: head, from: sent, peer: client), client: client, fields, pool)
            (request.isSecure, request.id, request.believesHost) = (isSecure, id, believesHost)
            request.peer = peer
            return .success(request)
        }
    }
}
