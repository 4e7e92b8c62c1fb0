// LastMinuteTests: the problems that the last minute's failed TLS handshakes and refused requests raise.

import Gossip
import Proxy
import Testing

@testable import NodeStatus

@Suite struct LastMinuteTests {
    @Test("when most handshakes fail, clients can't connect, and the main reason is named") func handshakes() throws {
        var watch = LastMinute()
        var counted = Tally<FrontendMetric>()
        func problems(_ second: Int) -> [String] {
            watch.record(["https": counted], now: Instant(nanoseconds: UInt64(second) * 1_000_000_000))
            return watch.facts.flatMap { $0.problems }.map(\.text)
        }
        counted[.newTLS13] = 1_000
        #expect(problems(1).isEmpty)
        counted[.newTLS13] += 5
        counted[.failedTLSLeft] += 500
        #expect(problems(2).isEmpty)
        counted[.failedTLSRefused] += 15
        let found = problems(3)
        #expect(found.count == 1 && found[0].contains("15 of the last 20 TLS handshakes failed"), "\(found)")
        #expect(found.first?.contains("clients refuse the certificate") == true)
        for second in 4...12 { #expect(problems(second).count == 1) }
        for second in 13...64 { #expect(problems(second).isEmpty, "a burst of bots on an idle site is over") }
        // They are over as soon as enough clients connect again.
        counted[.failedTLSName] += 400
        watch.lostNames = ["shop.example"]
        #expect(
            problems(70).first?.contains(
                "all of the last 400 TLS handshakes failed; no certificate covers shop.example") == true)
        counted[.newTLS13] += 15
        #expect(problems(75).isEmpty && problems(80).isEmpty)
    }

    /// Two frontends refuse 50 requests a second each.
    @Test(arguments: [(100, true), (50, false), (0, false)])
    func aMissingRouteIsNamedOnlyIfItIsCertain(unrouted: Int, isNamed: Bool) {
        var watch = LastMinute()
        var counted = Tally<FrontendMetric>()
        counted[.responses2] = 1
        for second in 1...3 {
            counted[.responses4] += 50
            counted[.ruleResponses4] += 50
            let now = Instant(nanoseconds: UInt64(second) * 1_000_000_000)
            watch.record(["http": counted, "https": counted], unrouted: second * unrouted, now: now)
        }
        let texts = watch.facts.flatMap { $0.problems }.map(\.text)
        #expect(texts.map { $0.contains("no route matches") } == [isNamed, isNamed])
        #expect(texts.map { $0.contains("password") } == [!isNamed, !isNamed])
    }

    @Test func scannersDoNotHideAWrongRule() {
        let fact = FrontendFact(frontend: "http", cause: .rules, failed: 50, requests: 50, unrouted: 30)
        #expect(
            fact.problems.map(\.text) == [
                "frontend http refuses nearly all requests: no route matches 30 of the last 50 requests, and it "
                    + "answered 20 of the last 50 requests with an error, because of a rule, a password, a perSource limit "
                    + "or a missing route; `triad explain URL` shows the cause"
            ])
    }
}
