// TimelineTests: many events become few rows, and outages have the times and the counts of their clients.

import Testing

@testable import NodeConfiguration
@testable import NodeStatus

@Suite struct TimelineTests {
    private func event(
        _ kind: EventKind, _ subject: String, at second: Int, _ text: String = "", on node: String = "n1"
    )
        -> KeptEvent
    {
        KeptEvent(kind, text, about: subject, node: node, atMs: Int64(second) * 1_000)
    }

    private func rows(_ events: [KeptEvent]) -> [String] {
        Timeline(events.sorted { $0.atMs < $1.atMs }).rows().map { "\($0.kind.rawValue) \($0.details)" }
    }

    @Test func aFlappingServerIsOneRow() {
        let flaps = (0..<500).flatMap {
            [event(.serverDown, "api/a", at: $0 * 20, "went down"), event(.serverUp, "api/a", at: $0 * 20 + 10)]
        }
        #expect(
            rows(flaps + [event(.serverDown, "api/b", at: 50, "went down")]) == [
                "flapping api/a went down; 500 times, last at 1970-01-01 02:46:20 UTC, and came back",
                "server-down api/b went down",
            ])
    }

    @Test func aPowerLossRightAfterAPartitionIsAnAbsenceOfItsOwn() {
        var unreachable = event(.nodeDown, "n1", at: 21, "became unreachable", on: "n2")
        unreachable.reason = .unreachable
        var died = event(.nodeDown, "n1", at: 26, "died")
        died.reason = .died
        let returns = [event(.nodeUp, "n1", at: 27, on: "n2"), event(.nodeUp, "n1", at: 40)]
        #expect(
            rows([unreachable, died] + returns) == [
                "node-down n1 became unreachable", "node-down n1 died", "node-up n1 came back after 14s",
            ])
    }

    @Test func aShortPeriodAndALastingAbsenceHaveRowsOfTheirOwn() {
        let flaps = (0..<50).flatMap {
            [event(.serverDown, "api/a", at: $0 * 20, "went down"), event(.serverUp, "api/a", at: $0 * 20 + 10)]
        }
        let timeline = Timeline(flaps + [event(.serverDown, "api/a", at: 1_000, "went down")])
        #expect(timeline.rows().map(\.kind) == [.flapping, .serverDown])
        let period = timeline.rows(sinceMs: 95_000, untilMs: 115_000)
        #expect(period.map(\.details) == ["api/a went down", "api/a came back after 10s"])
        #expect(timeline.rows(sinceMs: 111_000, untilMs: 119_000).isEmpty)
    }

    @Test func aLaterFailureDoesNotLengthenAnOutage() {
        var watch = OutageWatch(node: "n1")
        var events: [KeptEvent] = []
        // No server is up from second 10 to 20, and one unrelated request fails in second 23.
        for second in 0..<50 {
            let problem = Problem(.outage, .other, quoting: "clients of backend shop get errors: why").about(["shop"])
                .ofBackend
            var findings = Findings(10..<35 ~= second ? [problem] : [], [])
            if 10...20 ~= second { findings.acute = ["shop"] }
            let failed: Int = 10 * min(max(0, second - 9), 11) + (second >= 23 ? 1 : 0)
            findings.requests["shop"] = OwnRequests(
                totals: .init(served: UInt64(max(0, second - 20)), failed: UInt64(failed)))
            events += watch.step(findings, hasClients: true, nowMs: Int64(second) * 1_000)
        }
        #expect(rows(events) == ["outage shop, for 10s: why; 110 requests failed"])
    }

    /// The texts of the start and the end of an outage whose servers change after five seconds.
    private func causes(first: [BackendFact.Server], then later: [BackendFact.Server]) -> [String] {
        var watch = OutageWatch(node: "n1")
        var events: [KeptEvent] = []
        for second in 0..<30 {
            var fact = BackendFact(name: "shop", servers: second < 15 ? first : later)
            fact.outage = 10...20 ~= second ? "why" : nil
            let findings = Findings(fact.problems, [fact])
            events += watch.step(findings, hasClients: true, nowMs: Int64(second) * 1_000)
        }
        return events.map(\.text)
    }

    @Test func thePassingCheckOfARisingServerIsNoCause() {
        let refusing = BackendFact.Server(id: "a", isDown: true, reason: "refused")
        let rising = BackendFact.Server(id: "a", isDown: true, reason: "HTTP 200")
        let cause = "no server was up (refused)"
        #expect(causes(first: [refusing], then: [rising]) == [cause, cause])
    }

    @Test func aDrainRemainsACauseWhenItsServerRestarts() {
        let drained = BackendFact.Server(id: "a", isOutOfService: true)
        let refusing = BackendFact.Server(id: "b", isDown: true, reason: "refused")
        let planned = "all servers were drained, evacuated or in maintenance"
        #expect(causes(first: [drained], then: [drained]) == [planned, planned])
        #expect(causes(first: [drained], then: [refusing]) == [planned, "\(planned), then no server was up (refused)"])
        #expect(
            causes(first: [drained, drained], then: [drained, refusing]).last
                == "\(planned), then no server in service was up (refused)")
    }

    @Test func serversThatFailTogetherAreOneRow() {
        let events = (10..<30).flatMap {
            [event(.serverDown, "api/\($0)", at: $0 % 3, "went down"), event(.serverUp, "api/\($0)", at: 60)]
        }
        #expect(
            rows(events).map { $0.split(separator: " and ")[1] } == [
                "13 more went down", "13 more came back after 59s",
            ])
    }

    @Test func serversThatReturnTogetherAfterDifferentTimesAreFewRows() {
        let events = (10..<30).flatMap {
            [event(.serverDown, "api/\($0)", at: $0 % 2 * 10, "went down"), event(.serverUp, "api/\($0)", at: 60)]
        }
        #expect(rows(events).count { $0.hasPrefix("server-up") } == 2)
    }

    private func outage(of backend: String, _ seconds: Range<Int>, _ why: String = "refused") -> [KeptEvent] {
        var start = event(.problem, backend, at: seconds.lowerBound, why)
        start.backend = backend
        var end = event(.problemOver, backend, at: seconds.upperBound, why)
        end.failures = 2
        return [start, end]
    }

    @Test func manyBackendsThatFailTogetherAreOneRow() {
        let many = (10..<30).flatMap { outage(of: "b\($0)", $0..<$0 + 20) }
        let otherCause = outage(of: "shop", 11..<15, "timeout")
        let lasting = outage(of: "blog", 12..<13).prefix(1)
        #expect(
            rows(many + otherCause + lasting + outage(of: "wiki", 100..<101)) == [
                "outage b10, b11, b12, b13, b14, b15, b16 and 13 more, for 39s: refused; 40 requests failed",
                "outage shop, for 4s: timeout; 2 requests failed", "outage blog, not over yet: refused",
                "outage wiki, for 1s: refused; 2 requests failed",
            ])
        #expect(rows(Array(many.prefix(2 * 9))).count == 9)
    }

    @Test(arguments: [0..<25, 15..<60]) func aLongerOutageKeepsItsOwnRow(seconds: Range<Int>) {
        let many = (10..<22).flatMap { outage(of: "b\($0)", 15..<25) }
        let found = rows(many + outage(of: "shop", seconds))
        #expect(found.count == 2 && found.contains("outage shop, for \(seconds.count)s: refused; 2 requests failed"))
    }

    @Test func aCountThatLacksTheFailuresOfADeadNodeIsALowerBound() {
        let begun = outage(of: "shop", 10..<20)[0]
        let events = [begun, event(.nodeDown, "n1", at: 20, "died")] + outage(of: "shop", 22..<30)
        #expect(rows(events).first == "outage shop, for 20s: refused; at least 2 requests failed")
    }

    @Test(arguments: [(Reason.stopped, 25, "handover"), (.stopped, 30_000, "outage"), (.noQuorum, 30_000, "outage")])
    func aStopOfAllNodesIsAnOutage(reason: Reason, gapMs: Int64, kind: String) {
        var departure = event(.vipReleased, "n1", at: 100, reason.predicate)
        departure.reason = reason
        var arrival = event(.vipAcquired, "n2", at: 100, on: "n2")
        arrival.atMs += gapMs
        arrival.term = 2
        let events = [event(.vipAcquired, "n1", at: 0), departure, arrival]
        #expect(rows(events)[1].hasPrefix("\(kind) n1 → n2, "))
        #expect(rows(events)[1].contains("since 1970-01-01 00:01:40") == (kind == "outage"))
        #expect(Timeline(events).rows(sinceMs: 100_010, untilMs: 100_020).map(\.to) == ["n2"])
    }

    @Test(arguments: [("n1", Reason.unknown), ("n2", .unreachable)])
    func anEarlierVersionThatItsSuccessorNeverHeardIsNotCalledUnreachable(recorder: String, reason: Reason) {
        var arrivals = [event(.vipAcquired, "n2", at: 10, on: recorder), event(.vipAcquired, "n3", at: 11, on: "n3")]
        arrivals[1].term = 1
        arrivals[1].former = "n1"
        #expect(Timeline(arrivals).lastMove?.reason == reason)
    }

    @Test func aHandoverByAVersionWithoutReasonsIsNoFailover() {
        var arrival = event(.vipAcquired, "n2", at: 10, on: "n2")
        arrival.former = "n1"
        arrival.reason = .unknown
        #expect(Timeline([arrival]).lastMove?.kind == .handover && Timeline([arrival]).lastMove?.isUnplanned == false)
        arrival.reason = .unreachable
        #expect(Timeline([arrival]).lastMove?.isUnplanned == true)
    }

    private func lapse(_ seconds: Range<Int>, _ reason: Reason = .stalled) -> [KeptEvent] {
        var departure = event(.vipReleased, "n1", at: seconds.lowerBound, reason.predicate)
        departure.reason = reason
        return [departure, event(.vipAcquired, "n1", at: seconds.upperBound)]
    }

    @Test func shortLapsesAreOneRowAndNoMove() {
        let moved = [event(.vipAcquired, "n2", at: 0, on: "n2"), event(.vipAcquired, "n1", at: 5)]
        let events = moved + (1...16).flatMap { (number: Int) in lapse(number * 10..<number * 10 + 1) }
        #expect(
            rows(events).dropFirst(2) == [
                "outage the VIP, 16 times, last at 1970-01-01 00:02:40 UTC, in all 16s without an owner: n1 stalled, and took it again"
            ])
        #expect(Timeline(events).lastMove?.from == "n2")
        #expect(Timeline(events).rows(sinceMs: 15_000, untilMs: 35_000).map(\.atMs) == [20_000, 30_000])
        for serious in [lapse(200..<230), lapse(200..<201, .crashed)] {
            #expect(Timeline(events + serious).lastMove?.atMs == 200_000)
        }
    }

    @Test func aNodeThatServesAloneAfterAPowerCutFollowsTheOwnersThatItMissed() {
        func death(of node: String, at second: Int) -> KeptEvent {
            var end = event(.nodeDown, node, at: second, "died", on: node)
            end.reason = .died
            return end
        }
        var forced = event(.vipAcquired, "n1", at: 55)
        forced.reason = .forced
        var successor = event(.vipAcquired, "n2", at: 11, on: "n2")
        successor.term = 1
        successor.former = "n1"
        successor.gapMs = 300
        let own = [event(.vipAcquired, "n1", at: 0), death(of: "n1", at: 10), forced]
        #expect(rows(own).contains { $0.hasPrefix("outage the VIP, an unknown time (at most 45s) without an owner") })

        let returned = event(.nodeUp, "n2", at: 60, on: "n2")
        #expect(rows(own + [returned]).contains { $0.hasPrefix("outage the VIP, 45s without an owner") })

        let all = Timeline((own + [successor, death(of: "n2", at: 50), returned]).sorted { $0.atMs < $1.atMs })
        let moves = all.rows().filter { $0.from != nil }
        #expect(moves.map(\.to) == ["n2", "n1"] && moves.map(\.durationMs) == [300, 5_000])
        #expect(moves.map(\.reason) == [.died, .died])
    }

    @Test(arguments: [true, false]) func anOwnerThatOutlastsASplitStaysTheLastOwner(outlasts: Bool) {
        var successor = event(.vipAcquired, "n2", at: 11, on: "n2")
        successor.term = 1
        successor.former = "n1"
        var forced = event(.vipAcquired, "n1", at: 15)
        forced.reason = .forced
        let signsOfLife = outlasts ? [event(.nodeUp, "n1", at: 20, on: "n2")] : []
        let rows = Timeline([event(.vipAcquired, "n1", at: 0), successor, forced] + signsOfLife).rows()
        #expect(rows.last { $0.from != nil && $0.from != $0.to }?.to == (outlasts ? "n2" : "n1"))
    }

    @Test func termsOrderTheOwnersWhenClocksDisagree() {
        var arrivals = [event(.vipAcquired, "n1", at: 100), event(.vipAcquired, "n2", at: 40, on: "n2")]
        arrivals[1].term = 2
        arrivals[1].former = "n1"
        arrivals[1].gapMs = 240
        var departure = event(.vipReleased, "n1", at: 110, "lost the link on eth0")
        departure.reason = .linkLost
        #expect(
            rows(arrivals + [departure]).contains("failover n1 → n2, 240ms without an owner: n1 lost the link on eth0"))
    }

    @Test func anOutageHasTheTimesOfItsFailures() {
        var watch = OutageWatch(node: "n1")
        var events: [KeptEvent] = []
        // Requests fail from second 10 to 40. The problem lags at both ends.
        for second in 0..<70 {
            let problem = Problem(.outage, .other, quoting: "clients of backend shop get errors: why").about(["shop"])
                .ofBackend
            var findings = Findings(13..<55 ~= second ? [problem] : [], [])
            let failed: Int = 7 + 10 * min(max(0, second - 9), 31)
            let served: Int = min(second, 9) + max(0, second - 40)
            findings.requests["shop"] = OwnRequests(totals: .init(served: UInt64(served), failed: UInt64(failed)))
            events += watch.step(findings, hasClients: true, nowMs: Int64(second) * 1_000)
        }
        #expect(rows(events) == ["outage shop, for 30s: why; 310 requests failed"])
        #expect(rows([events[0]]) == ["outage shop, not over yet: why"])
        #expect(rows([events[0], event(.nodeDown, "n1", at: 25, "died")])[0] == "outage shop, for 15s: why")
    }

    @Test func anonymousReadersSeeNoNotesAndNobodyGetsControlCharacters() {
        var change = event(.reload, "", at: 1, "revision 2: \u{1b}[2J")
        change.note = ", by ann"
        var timeline = Timeline([change])
        #expect(timeline.rows().map(\.text) == ["revision 2: ?[2J, by ann"])
        timeline.isRedacted = true
        #expect(timeline.rows().map(\.text) == ["revision 2: ?[2J"])
    }
}
