// OverviewTests: metrics shared between nodes: bulletin encoding, totals, rates across restarts, and leadership
// history.

import Gossip
import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeStatus
@testable import NodeSupport

@Suite struct OverviewTests {
    private func at(_ seconds: Double) -> Instant { Instant(nanoseconds: UInt64((1000 + seconds) * 1e9)) }

    private func row(_ name: String, requests: UInt64, errors: UInt64 = 0, sessions: UInt64 = 0) -> MetricRow {
        var metrics = ServerRow()
        metrics[.requests] = requests
        metrics[.errors] = errors
        metrics[.sessions] = sessions
        return metrics.row(of: name)
    }

    private func whole(requests: UInt64, connections: UInt64 = 0) -> MetricRow {
        var metrics = NodeRow()
        metrics[.requests] = requests
        metrics[.connections] = connections
        return metrics.row
    }

    private func item(_ sequence: UInt64, _ text: String = "api/api_1 is down: connection refused") -> PeerEvent {
        PeerEvent(sequence: sequence, atMs: 1_767_225_600_000 + sequence, kind: "server-down", text: text)
    }

    // MARK: Bulletins

    @Test func bulletinsSurviveTheirBytes() throws {
        let bulletins: [Bulletin] = [
            .metrics([whole(requests: 12_345), row("api/api_1", requests: 7, errors: 1), row("api/api_2", requests: 0)]
            ),
            .metrics([]), .events([item(1), item(2, "grün 🚀")]),
        ]
        for bulletin in bulletins {
            let bytes = bulletin.encode()
            let read = try #require(Bulletin.decode(bytes))
            #expect(read.encode() == bytes)
            if case .metrics = bulletin {} else { #expect(read == bulletin) }
            // To the cluster's core it is no message, nor is a message a bulletin.
            #expect(Message.decode(bytes) == nil)
        }
        #expect(Bulletin.decode(Message.released(term: 3).encode()) == nil)
        #expect(Bulletin.decode([]) == nil)
        var metrics = NodeRow()
        (metrics[.uptimeMs], metrics[.ownsMs], metrics[.leaseLowMs], metrics[.bytesOut]) = (5, 4, 3, 1 << 50)
        (metrics[.responses1], metrics[.responses5]) = (1, 5)
        (metrics[.stateIndex], metrics.stateDigest, metrics[.datagramsSent]) = (9, .max - 2, 77)
        (metrics[.version], metrics[.wireVersion]) = (Version.number, 2)
        (metrics[.linkFaults], metrics[.notReceivingFrom], metrics[.shutOut]) = (3, 15, 1)
        // A row leaves out zeros at its end.
        metrics[try #require(NodeField.allCases.last)] = 2
        guard case .metrics(let rows) = Bulletin.decode(Bulletin.metrics([metrics.row]).encode()) else {
            Issue.record("no metrics")
            return
        }
        #expect(rows.map { NodeRow($0) } == [metrics])
        // One of before this number was added, and one of after the next.
        let former = NodeRow(MetricRow(name: "", values: Array(rows[0].values.prefix(23))))
        #expect(former[.version] == 0 && former[.wireVersion] == 0)
        #expect(NodeRow(MetricRow(name: "", values: rows[0].values + [1, 2])) == metrics)
    }

    @Test func aVersionGoesThroughANumber() {
        for text in ["0.1.0", "12.0.345", "0.0.1", Version.text] {
            #expect(Version.text(of: Version.number(of: text)) == text)
        }
        for text in ["", "1.2", "1.2.3.4", "1.2.3-dev", "-1.0.0", "1..0", "1.2.1048576"] {
            #expect(Version.number(of: text) == 0, "\(text)")
        }
        #expect(Version.text(of: 0) == nil)
        // A number of a row has 62 bits.
        #expect(Version.number(of: "1048575.1048575.1048575") < 1 << 62)
    }

    @Test func damagedBulletinsAreReadWholeOrNotAtAll() {
        let bytes = Bulletin.metrics([whole(requests: 300), row("api/api_1", requests: 7)]).encode()
        let tail = Bulletin.metrics([row("api/api_1", requests: 7)]).encode().count - 1
        for length in 1..<bytes.count where length != bytes.count - tail && length != 1 {
            #expect(Bulletin.decode(Array(bytes.prefix(length))) == nil, "\(length)")
        }
        var random = SplitMix(seed: 3)
        for _ in 0..<4000 {
            var damaged = random.next() % 2 == 0 ? bytes : Bulletin.events([item(1), item(2)]).encode()
            damaged[Int(random.next() % UInt64(damaged.count))] = UInt8(truncatingIfNeeded: random.next())
            guard let read = Bulletin.decode(damaged) else { continue }
            #expect(Bulletin.decode(read.encode())?.encode() == read.encode())
        }
    }

    @Test func manyServersTakeTurnsWithinABoundedNumberOfDatagrams() {
        let names = (0..<4_096).map { "a-backend-with-a-long-name/server-number-\($0)" }
        let rows = names.map { row($0, requests: UInt64.max >> 3, errors: 1 << 40, sessions: 1 << 30) }
        var told: [String] = []
        var rounds = 0
        while told.count < rows.count {
            let (payloads, count) = Bulletin.metrics(of: rows, from: told.count)
            #expect(payloads.count <= Bulletin.Limit.datagramsPerSecond)
            #expect(payloads.allSatisfy { $0.count <= Envelope.payloadBytesMax })
            let before = told.count
            for payload in payloads {
                guard case .metrics(let rows) = Bulletin.decode(payload) else {
                    Issue.record("unreadable")
                    return
                }
                told += rows.map(\.name)
            }
            #expect(told.count - before == count)
            rounds += 1
        }
        #expect(Set(told) == Set(names))
        #expect(rounds > 1 && rounds < 30)
        // Few servers: one datagram, the same every time.
        #expect(Bulletin.metrics(of: Array(rows.prefix(9)), from: 3).payloads.count == 1)
        #expect(Bulletin.metrics(of: [], from: 0).payloads.isEmpty)
    }

    @Test func aSecondsWorkIsToldAndAddedUp() throws {
        let autoscale = "autoscale: { min: 1, max: 3, requestsPerServer: 100 }"
        let configuration = try Example.least.with(backend: autoscale).load()
        let servers = ServerList(configuration: configuration, table: BackendTable())
        var ledger = ServerLedger(nodeCount: 2)
        func second(_ number: Int, own: Int, other: UInt64) -> (payloads: [[UInt8]], load: Double?) {
            var metrics = Metrics()
            metrics.servers["api/api_1"] = ServerMetrics()
            metrics.servers["api/api_1"]?.counted[.requests] = own
            let second = ServerSecond(
                now: at(Double(number)), node: 0, boot: 1, configuration: configuration, servers: servers)
            ledger.record(
                [row("api/api_1", requests: other), row("api/gone", requests: 9)], from: 1, boot: 1, at: second.now)
            let payloads = ledger.close(second, metrics)
            return (payloads, ledger.loads(second)["api"])
        }
        _ = second(0, own: 0, other: 0)
        _ = second(1, own: 10, other: 100)
        let (payloads, load) = second(2, own: 30, other: 150)
        #expect(load == 70)
        #expect(payloads == [Bulletin.metrics([row("api/api_1", requests: 30)]).encode()])
        #expect(ledger.metrics.metrics(of: "api/api_1", now: at(2)).metrics[.requests] == 180)
        #expect(ledger.metrics.metrics(of: "api/gone", at: 1) == nil)
    }

    @Test func newsKeepToOneDatagramAndTheLatestWin() throws {
        #expect(Bulletin.events(latestOf: []) == nil)
        let long = String(repeating: "ü", count: 500)
        let items = (1...40).map { item(UInt64($0), long) }
        let payload = try #require(Bulletin.events(latestOf: items))
        #expect(payload.count <= Envelope.payloadBytesMax)
        guard case .events(let read) = Bulletin.decode(payload) else {
            Issue.record("unreadable")
            return
        }
        #expect(read.map(\.sequence) == [38, 39, 40])
        #expect(read.allSatisfy { $0.text == String(repeating: "ü", count: 150) })
    }

    @Test func newsAreKeptOnceAndInOrder() {
        var log = EventLog(node: "n2", .onlyErrors, SystemClock()) { _ in true }
        for number in 1...250 { log.add(.reload, "event \(number)", level: .debug) }
        #expect(log.latest(3).map(\.sequence) == [248, 249, 250])
        #expect(log.latest(3).map(\.text) == ["event 248", "event 249", "event 250"])
        var news = PeerEvents(nodeCount: 3)
        news.record([item(2), item(3)], from: 1, id: "n2", boot: 7)
        // A datagram that came late, and one that repeats.
        news.record([item(1), item(2)], from: 1, id: "n2", boot: 7)
        news.record([item(3)], from: 1, id: "n2", boot: 7)
        #expect(news.events.map(\.atMs) == [1, 2, 3].map { 1_767_225_600_000 + $0 })
        // Another life of that node counts anew, and what the earlier one said stays.
        news.record([item(1)], from: 1, id: "n2", boot: 8)
        #expect(news.events.count == 4)
        for sequence in 1...500 { news.record([item(UInt64(sequence))], from: 0, id: "n1", boot: 1) }
        news.record([item(1)], from: 9, id: "n9", boot: 1)
        #expect(news.events.count == 4 + PeerEvents.eventsPerNodeMax)
    }

    // MARK: Adding up

    @Test func metricsOfAllNodesAddUp() throws {
        var metrics = ClusterMetrics(nodeCount: 3)
        metrics.keep(["api/a"])
        for second in 0...4 {
            let count = UInt64(second)
            let now = at(Double(second))
            metrics.record(
                [whole(requests: 100 * count), row("api/a", requests: 90 * count, sessions: 2)], from: 0, boot: 5,
                now: now)
            metrics.record(
                [row("api/a", requests: 10 * count, errors: count, sessions: 3), row("api/unknown", requests: 9)],
                from: 1, boot: 6, now: now)
            metrics.sample(now: now)
        }
        let total = metrics.metrics(of: "api/a", now: at(4.5))
        #expect(total.metrics[.requests] == 400 && total.metrics[.errors] == 4 && total.metrics[.sessions] == 5)
        #expect(abs(total.requestsPerSecond - 100) < 0.01 && abs(total.errorsPerSecond - 1) < 0.01)
        #expect(metrics.traces["api/a"]?.requests == [100, 100])
        #expect(metrics.traces["api/a"]?.errors == [1, 1])
        #expect(metrics.total.requests == [100, 100])
        #expect(metrics.metrics(of: "api/unknown", at: 1) == nil)
        let sample = try #require(metrics.sample(of: 0, now: at(4.5)))
        #expect(sample.ageMs == 500 && sample.metrics[.requests] == 400 && abs(sample.requestsPerSecond - 100) < 0.01)
        #expect(metrics.sample(of: 2, now: at(4.5)) == nil)
        // Who is alive and has said nothing makes the age unknown; who is dead doesn't.
        #expect(metrics.work(alive: [true, false, false], now: at(4.5)).ageMs == 500)
        #expect(metrics.work(alive: [true, true, true], now: at(4.5)).ageMs == nil)

        // A node that fell silent counts with its last word, and does nothing now.
        metrics.record([whole(requests: 500), row("api/a", requests: 450, sessions: 2)], from: 0, boot: 5, now: at(20))
        let later = metrics.metrics(of: "api/a", now: at(20))
        #expect(later.metrics[.requests] == 490 && later.metrics[.sessions] == 2 && later.errorsPerSecond == 0)
        // What is no longer configured is forgotten.
        metrics.keep([])
        #expect(metrics.traces.isEmpty && metrics.metrics(of: "api/a", at: 0) == nil)
    }

    @Test func aRestartIsNoPeakAndNoLoss() {
        var metrics = ClusterMetrics(nodeCount: 2)
        metrics.keep(["api/a"])
        metrics.record([row("api/a", requests: 1_000_000)], from: 0, boot: 5, now: at(0))
        // The first word of a node that ran for long already says nothing about now.
        #expect(metrics.metrics(of: "api/a", now: at(0)).requestsPerSecond == 0)
        metrics.record([row("api/a", requests: 1_000_050)], from: 0, boot: 5, now: at(1))
        #expect(metrics.metrics(of: "api/a", now: at(1)).requestsPerSecond == 50)
        metrics.record([row("api/a", requests: 20)], from: 0, boot: 6, now: at(2))
        metrics.record([row("api/a", requests: 60)], from: 0, boot: 6, now: at(3))
        #expect(metrics.metrics(of: "api/a", now: at(3)).requestsPerSecond == 40)
        // A late word of the earlier life.
        metrics.record([row("api/a", requests: 1_000_090)], from: 0, boot: 5, now: at(3.5))
        #expect(metrics.metrics(of: "api/a", now: at(3.5)).metrics[.requests] == 60)
        // The same process with a server that was removed and added again.
        metrics.record([row("api/a", requests: 10)], from: 0, boot: 6, now: at(4))
        #expect(metrics.metrics(of: "api/a", now: at(4)).requestsPerSecond == 10)
    }

    @Test func aTraceHasALimit() {
        var trace = Trace()
        for number in 1...200 {
            trace.add(requests: UInt64(number), errors: 0)
            trace.sample(seconds: 2)
        }
        #expect(trace.requests.count == Trace.samplesMax && trace.requests.last == 100)
        trace.sample(seconds: 0)
        #expect(trace.requests.count == Trace.samplesMax)
    }

    @Test func lossIsWhatDidNotComeOfWhatWasSent() throws {
        var meter = LossMeter()
        #expect(meter.loss == nil)
        meter.record(sent: 1000, received: 7)
        #expect(meter.loss == nil)
        meter.record(sent: 1100, received: 97)
        #expect(abs(try #require(meter.loss) - 0.1) < 1e-9)
        // What is long over counts no more, and a start anew isn't a loss.
        for sample in 1...20 { meter.record(sent: 1100 + UInt64(sample) * 10, received: 97 + UInt64(sample) * 10) }
        #expect(meter.loss == 0)
        meter.record(sent: 5, received: 300)
        #expect(meter.loss == nil)
        meter.record(sent: 15, received: 312)
        #expect(meter.loss == 0)
    }

    @Test func timesAreOfTheLastSeconds() {
        var recent = RecentWork()
        func add(_ counts: [Int: UInt64], requests: UInt64, at instant: Instant) {
            var outcomes = ServerOutcomes()
            for (bucket, count) in counts { outcomes.latency.counts[bucket] = count }
            outcomes.requests = requests
            recent.add(outcomes, at: instant)
        }
        add([4: 10], requests: 20, at: at(0))
        #expect(recent.now.latency.counts[4] == 10)
        add([4: 2, 5: 1], requests: 5, at: at(11))
        #expect(recent.now.latency.counts[4] == 12 && recent.now.latency.counts[5] == 1)
        recent.rotate(at(22))
        #expect(recent.now.latency.counts[4] == 2 && recent.minute.requests == 25)
        recent.rotate(at(60))
        #expect(recent.now.latency.count == 0 && recent.minute.requests == 25)
        recent.rotate(at(79))
        #expect(recent.minute.requests == 5)
        recent.rotate(at(600))
        #expect(recent.minute == ServerOutcomes())
    }

    // MARK: Who, since when

    @Test func tenureKnowsSinceWhenAndWhatAMoveTook() throws {
        let (me, other) = (MemberID(0), MemberID(1))
        var roles = RoleHistory(now: at(0))
        #expect(roles.completeMove(now: at(0)) == nil)
        for tenth in 0...20 {
            let now = at(Double(tenth) / 10)
            roles.observe(leader: other, owner: other, ownerContactAt: now, now: now)
        }
        #expect(roles.owner == RoleHistory.Holding(member: other, since: at(0)))
        roles.observe(leader: nil, owner: nil, ownerContactAt: nil, now: at(2.15))
        #expect(roles.leader == RoleHistory.Holding(member: nil, since: at(2.15)))
        roles.observe(leader: me, owner: me, ownerContactAt: nil, now: at(2.2))
        let taken = roles.completeMove(now: at(2.2))
        let move = try #require(taken)
        #expect(move.from == other && abs(move.gap.milliseconds - 200) < 1)
        // Taken again after a lapse: nobody else had it in between.
        #expect(roles.completeMove(now: at(3)) == nil)

        #expect(roles.resetLeaseLow() == nil)
        for left in [120, 96, 131] { roles.recordLease(.milliseconds(left)) }
        #expect(roles.resetLeaseLow() == .milliseconds(96))
        #expect(roles.resetLeaseLow() == nil)
    }

    @Test func theOwnersOwnWordTellsSinceWhen() {
        var metrics = ClusterMetrics(nodeCount: 2)
        let holding = RoleHistory.Holding(member: MemberID(1), since: at(0))
        #expect(metrics.span(holding, .ownsMs, now: at(2)) == .seconds(2))
        var sample = NodeRow()
        sample[.ownsMs] = 60_000
        metrics.record([sample.row], from: 1, boot: 1, now: at(1))
        #expect(metrics.span(holding, .ownsMs, now: at(2)) == .seconds(61))
        #expect(metrics.span(holding, .leadsMs, now: at(2)) == .seconds(2))
        #expect(metrics.span(holding, .ownsMs, now: at(9)) == .seconds(9))
        #expect(metrics.span(RoleHistory.Holding(since: at(0)), .ownsMs, now: at(2)) == nil)
    }
}
