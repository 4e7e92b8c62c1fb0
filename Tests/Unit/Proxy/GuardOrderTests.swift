// GuardOrderTests: in random lists of rules, a guard holds wherever it stands, and also after a rewrite.
//
//     TRIAD_SEED=7 Tests/run --filter GuardOrderTests      one seed; TRIAD_SEEDS=100000 runs more

import Testing

@testable import CommonTestSupport
@testable import Proxy

@Suite struct GuardOrderTests {
    private static let seeds = Seeds.requested ?? Array(1...60)

    @Test func movingAGuardPastRoutesChangesNoAccess() throws {
        var served: Set<Bool> = []
        for seed in Self.seeds {
            var draw = Draw(seed: seed)
            let guards = draw.some(1...4) { $0.guardRule() }
            // Long lists have an index.
            let others = draw.some(1...20) { $0.pick([true, true, false]) ? $0.route() : $0.rewrite() }
            let end = draw.some(0...1) { _ in Draw.answering(404) }
            var mixed = others
            for rule in guards { mixed.insert(rule, at: draw.pick(Array(0...mixed.count))) }
            let runs = [guards + others, others + guards, mixed].map { Self.dryRun($0 + end) }
            for _ in 0..<40 {
                let request = draw.request(isPlain: false)
                let reached = runs.map { Self.destination($0.run(request) { _ in false }) }
                #expect(Set(reached).count == 1, "TRIAD_SEED=\(seed): \(request.head) gets \(reached)")
                served.insert(reached[0] != nil)
            }
        }
        #expect(served.count == 2)
    }

    /// Each guard alone says whether it matches a path, so the expected result doesn't depend on order or rewrites.
    @Test func aGuardSeesBothPathsAndRunsOnce() throws {
        var countAfterRewrites = 0
        for seed in Self.seeds {
            var draw = Draw(seed: seed)
            let limits = draw.some(1...4) { draw in
                var rule = draw.guardRule()
                rule.answer = nil
                rule.users = nil
                rule.rateLimit = Draw.limit
                return rule
            }
            let rewrites = draw.some(1...3) { $0.rewrite() }
            let run = Self.dryRun(limits + rewrites)
            for _ in 0..<20 {
                let request = draw.request(isPlain: true)
                let trace = run.run(request) { _ in false }
                guard case .forwarded(_, let path?) = trace.outcome else { continue }
                var rewritten = request
                rewritten.head[0] = "\(request.head[0].prefix { $0 != " " }) \(path) HTTP/1.1"
                let expected = limits.indices.filter { index in
                    var unconditional = limits[index]
                    unconditional.conditions = []
                    return Self.meets(limits[index], request)
                        || Self.meets(unconditional, request) && Self.meets(limits[index], rewritten)
                }
                #expect(trace.checkpoints == expected, "TRIAD_SEED=\(seed): \(request.head)")
                countAfterRewrites += expected.count { !Self.meets(limits[$0], request) }
            }
        }
        #expect(countAfterRewrites > 0 || Seeds.requested != nil)
    }

    private static func dryRun(_ rules: [RequestRule]) -> DryRun {
        var frontend = FrontendSettings(name: "http", address: Draw.address, backend: 0)
        frontend.requestRules = rules
        let backends = ["a", "b", "c"].map { BackendSettings(name: $0) }
        return DryRun(ProxySettings(frontends: [frontend], backends: backends))
    }

    private static func meets(_ rule: RequestRule, _ request: SampledRequest) -> Bool {
        !dryRun([rule]).run(request) { _ in false }.checkpoints.isEmpty
    }

    private static func destination(_ trace: DryRun.Trace) -> DryRun.Outcome? {
        if case .forwarded = trace.outcome { trace.outcome } else { nil }
    }
}

private struct Draw {
    static let address = SocketAddress(high: 0, low: 0, port: 80, isIPv6: false)
    static let limit = RateLimit(SourceRate(events: 1, seconds: 1, burst: 1))
    private static let segments = ["/api", "/admin", "/en"]
    private static let hosts = ["a.test", "b.test"]

    private var random: SplitMix

    init(seed: UInt64) { random = SplitMix(seed: seed) }

    mutating func pick<Value>(_ values: [Value]) -> Value { values[Int.random(in: values.indices, using: &random)] }

    mutating func some<Value>(_ count: ClosedRange<Int>, _ make: (inout Draw) -> Value) -> [Value] {
        (0..<pick(Array(count))).map { _ in make(&self) }
    }

    static func answering(_ status: Int) -> RequestRule {
        var rule = RequestRule()
        rule.answer = .status(status)
        return rule
    }

    mutating func guardRule() -> RequestRule {
        var rule = Self.answering(pick([403, 404, 410, 503]))
        rule.conditions = some(0...2) { $0.condition() }
        rule.exceptions = some(0...1) { [$0.condition()] }
        if rule.allConditions.isEmpty || pick([true, false, false]) {
            rule.answer = nil
            rule.users = UserList(realm: "staff", hashes: ["ann": "{PLAIN}a"])
        }
        return rule
    }

    mutating func route() -> RequestRule {
        var rule = RequestRule()
        rule.conditions = some(1...2) { $0.condition() }
        rule.exceptions = some(0...1) { [$0.condition()] }
        rule.backend = pick([0, 1, 2])
        return rule
    }

    mutating func rewrite() -> RequestRule {
        var rule = RequestRule()
        rule.path = PathChange(from: pick(Self.segments), to: pick(["", ""] + Self.segments))
        rule.backend = pick([nil, nil, 1])
        rule.conditions = [.text(.path, [TextPattern(rule.path?.from ?? "", .segments)])]
        return rule
    }

    mutating func request(isPlain: Bool) -> SampledRequest {
        let ends = isPlain ? ["", ".css"] : ["", "", ".css", "/", ";v=1", "/../admin", "/%61dmin", "/ADMIN", "//api"]
        let path = some(1...3) { $0.pick(Self.segments) }.joined() + pick(ends)
        let client = SocketAddress(pick(["10.0.0.1:1", "192.0.2.1:1"])) ?? Self.address
        var request = SampledRequest(local: Self.address, client: client)
        request.head = ["\(pick(["GET", "POST"])) \(path) HTTP/1.1", "Host: \(pick(Self.hosts))"]
        request.head += some(0...2) { "X-Beta: \($0.pick([1, 2]))" }
        return request
    }

    private mutating func condition() -> RuleCondition {
        let path = some(1...2) { $0.pick(Self.segments) }.joined()
        let others: [RuleCondition] = [
            .text(.path, [TextPattern(path)]), .text(.path, [TextPattern(".css", .end)]),
            .text(.host, [TextPattern(pick(Self.hosts))]), .text(.method, [TextPattern("POST")]),
            .text(.field("X-Beta"), [TextPattern("1")]), .source([Network("10.0.0.0/8")].compactMap(\.self)),
        ]
        return pick([true, false]) ? .text(.path, [TextPattern(path, .segments)]) : pick(others)
    }
}
