// RuleIndexTests: the index of a long list leaves out no rule that a scan would match, and few others remain.

import Testing

@testable import CommonTestSupport
@testable import Proxy

@Suite struct RuleIndexTests {
    private static let hosts = ["a.test", "b.a.test", "ba.test", "b.test", "test", "A.Test"]
    private static let segments = ["/a", "/ab", "/A", "/b", "/", "/a.css", "/b/", "/%61"]
    private static let oddities = ["//", "/..", "/.", ";x", "%2F", "\\", "/%2e%2e", "%41", "?a=/b"]

    /// Calls `body` with the indexed list, and with the same one without its index.
    private func examine(
        _ rules: [RequestRule], _ heads: [String],
        body: (RuleTable, RuleList, RuleRequest, FieldTable, borrowing BufferPool) -> Void
    ) throws {
        let pool = BufferPool(smallBytes: 4_096, smallMax: 256)
        var (table, texts, fields) = (RuleTable(), TextStore(), FieldTable(max: 8))
        let list = table.append(rules, &texts, pool)
        let buffer = pool.acquire()
        for text in heads {
            var writer = HeadWriter(pool, buffer)
            writer.append(pool, ContiguousArray(text.utf8))
            let client = SocketAddress(high: 0, low: 0, port: 80, isIPv6: false)
            var sender = RuleRequest(client: client)
            sender.believesHost = true
            body(table, list, try sender.asSent(writer.written(), &fields, pool).get(), fields, pool)
        }
    }

    private func rule(_ random: inout SplitMix) -> RequestRule {
        func path() -> String {
            (0...Int.random(in: 0...2, using: &random)).map { _ in pick(Self.segments, &random) }.joined()
        }
        var rule = RequestRule()
        if pick([true, false], &random) {
            let names = (0...Int.random(in: 0...1, using: &random)).map { _ in
                pick(["", "", "*."], &random) + pick(Self.hosts, &random)
            }
            rule.conditions.append(.text(.host, names.map(TextPattern.init(wildcards:))))
        }
        for _ in 0..<pick([0, 1, 1, 1, 1, 1, 1, 2], &random) {
            let fits: [TextPattern.Fit] = [.exact, .exact, .segments, .segments, .beginning, .end]
            rule.conditions.append(
                .text(
                    .path,
                    (0...Int.random(in: 0...1, using: &random)).map { _ in TextPattern(path(), pick(fits, &random)) }))
        }
        if pick([true, false, false], &random) { rule.exceptions = [[.text(.path, [TextPattern(path(), .segments)])]] }
        switch Int.random(in: 0..<4, using: &random) {
        case 0: rule.answer = .status(pick([403, 404, 410], &random))
        case 1: rule.backend = Int.random(in: 0..<3, using: &random)
        default: rule.requestFields = [FieldChange(pick([.set, .remove], &random), "x-a", RuleText([.text("b")]))]
        }
        return rule
    }

    private func pick<Value>(_ values: [Value], _ random: inout SplitMix) -> Value {
        values[Int.random(in: values.indices, using: &random)]
    }

    @Test(arguments: UInt64(0)..<40) func theIndexAgreesWithAScan(seed: UInt64) throws {
        var random = SplitMix(seed: seed)
        let rules = (0..<Int.random(in: RuleIndex.rulesMin...60, using: &random)).map { _ in rule(&random) }
        let heads = (0..<150).map { _ in
            let rest = (0..<Int.random(in: 0...3, using: &random)).map { _ in
                pick(Self.segments + Self.segments + Self.oddities, &random)
            }
            let host =
                pick(["", "", "x."], &random) + pick(Self.hosts + ["%61.test"], &random)
                + pick(["", "", "", ".", "..", ":80"], &random)
            let forwarded =
                pick([false, false, true], &random) ? "X-Forwarded-Host: \(pick(Self.hosts, &random))\r\n" : ""
            return "GET \(pick(Self.segments, &random))\(rest.joined()) HTTP/1.1\r\nHost: \(host)\r\n\(forwarded)\r\n"
        }
        var matched = 0
        try examine(rules, heads) { table, list, request, fields, pool in
            var scanned = list
            scanned.index = -1
            let scratch = pool.acquire()
            defer { pool.release(scratch) }
            var results: [[Int]] = []
            for list in [list, scanned] {
                var request = request
                let verdict = table.evaluate(list, &request, fields, scratch: scratch, pool)
                results.append([verdict.map { Int($0.decider) } ?? -2] + table.matching(list, request, fields, pool))
                request.ignoresCase = true
                results[results.count - 1] += table.matching(list, request, fields, pool)
            }
            #expect(list.index >= 0 && results[0] == results[1])
            matched += results[0].count - 1
        }
        #expect(matched > 0)
    }

    @Test func rulesForOtherHostsAndPathsAreNoCandidates() throws {
        let rules = (0..<3_000).map { number in
            var rule = RequestRule()
            rule.conditions = [
                .text(.host, [TextPattern("site\(number % 100).test")]),
                .text(.path, [TextPattern("/\(number / 100)/", .segments)]),
            ]
            return rule
        }
        try examine(rules, ["GET /7/a HTTP/1.1\r\nHost: site42.test\r\n\r\n"]) { table, list, request, fields, pool in
            var request = request
            request.path = request.head.part(request.target)
            var candidates = table.candidates(in: list, request, fields, pool)
            #expect(table.next(&candidates) == 742 && table.next(&candidates) == nil)
        }
    }
}
