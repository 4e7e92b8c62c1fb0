// MetricFuzz: arbitrary metric bulletins from authenticated peers. A node must be able to record them and render its status.
//
// Each bulletin has a two-byte prefix. The first byte gives the sender (value % 3) and the delay in tenths of a second
// (value / 3). The second byte gives the length.

import Gossip
import Proxy

@testable import NodeAdminServer
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeForwarding
@testable import NodeStatus
@testable import NodeSupport

enum MetricFuzz {
    private static let text = """
        { cluster: "c",
          nodes: [{ id: "a", address: "10.0.0.1" }, { id: "b", address: "10.0.0.2" }, { id: "c", address: "10.0.0.3" }],
          frontends: [{ name: "f", port: 80, backend: "w" }],
          backends: [{ name: "w", outlier: {}, autoscale: { min: 1, max: 9, sessionsPerServer: 5 },
                       servers: [{ id: "s", address: "10.0.0.4:80" }, { id: "t", address: "10.0.0.5:80" }] }] }
        """

    private static let configuration: Configuration? = {
        let secrets = ["TRIAD_GOSSIP_KEY": "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="]
        var reader = ConfigurationReader(file: "/triad.json5", disk: Disk(layer: NoFiles())) { secrets[$0] }
        return try? reader.read(Array(text.utf8)).get()
    }()

    private static let tickets = {
        var tickets = TicketSharing(nodeCount: 3, ring: TLSTicketRing(), now: Instant(nanoseconds: 0))
        tickets.begin()
        return tickets
    }()

    static func run(_ input: [UInt8]) throws { try hear(input).show() }

    /// Processes the bulletins, which includes all of the control thread's work on them.
    @discardableResult
    static func hear(_ input: [UInt8]) throws -> Listener {
        guard let configuration else { throw FuzzFinding(description: "the configuration isn't valid") }
        var listener = Listener(configuration, tickets)
        var rest = input[...]
        // The limit for one control loop iteration.
        for _ in 0..<GossipSocket.datagramsPerTurn {
            guard let header = rest.popFirst(), let length = rest.popFirst() else { break }
            let payload = Array(rest.prefix(Int(length)))
            rest = rest.dropFirst(payload.count)
            try listener.hear(payload, from: Int(header % 3), after: .milliseconds(100 * Int(header / 3)))
        }
        return listener
    }

    /// Node a's state in `Telemetry` and the reporter.
    struct Listener {
        let configuration: Configuration
        let core: Member
        let servers: ServerList
        var now = Instant(nanoseconds: 100_000_000_000)
        var tickets: TicketSharing
        var metrics = ClusterMetrics(nodeCount: 3)
        var ledger = ServerLedger(nodeCount: 3)
        var news = PeerEvents(nodeCount: 3)
        var losses = [LossMeter](repeating: LossMeter(), count: 3)
        var decision = ScalingDecision()
        var flows = FlowMirror(me: MemberID(0), now: Instant(nanoseconds: 0))
        var peerProblems: [Problem] = []
        var closedAt = Instant(nanoseconds: 0)

        init(_ configuration: Configuration, _ tickets: TicketSharing) {
            (self.configuration, self.tickets) = (configuration, tickets)
            core = Member(
                configuration.clusterConfiguration(me: MemberID(0)), recovered: RecoveredState(), boot: 1, seed: 1,
                now: now)
            servers = ServerList(configuration: configuration, table: core.table)
            close()
        }

        private var second: ServerSecond {
            ServerSecond(now: now, node: 0, boot: 1, configuration: configuration, servers: servers)
        }

        /// Ends a one-second interval.
        private mutating func close() {
            closedAt = now
            _ = ledger.close(second, Metrics())
            metrics.sample(now: now)
            guard let load = ledger.loads(second)["w"], let rules = configuration.backends[0].autoscale else { return }
            decision.record(load, rules, now: now)
            _ = decision.decide(current: 2, serving: 2, rules, now: now)
        }

        mutating func hear(_ payload: [UInt8], from node: Int, after span: Duration) throws {
            now = now.advanced(by: span)
            guard let bulletin = Bulletin.decode(payload) else { return }
            let written = bulletin.encode()
            try require(
                Bulletin.decode(written)?.encode() == written, "a round trip changes the bulletin")
            switch bulletin {
            case .metrics(let rows):
                ledger.record(rows.filter { !$0.name.isEmpty }, from: node, boot: 1, at: now)
                let whole = rows.filter(\.name.isEmpty)
                metrics.record(whole, from: node, boot: 1, now: now)
                for row in whole { losses[node].record(sent: NodeRow(row)[.datagramsSent], received: 5) }
            case .tickets(let note): _ = tickets.apply(note, from: MemberID(node), leads: true, now: now)
            case .events(let items): news.record(items, from: node, id: configuration.nodes[node].id, boot: 1)
            case .problems(let problems, _, _): peerProblems = problems
            case .probes(let report): try require(report.doubtedPorts.count <= payload.count, "more ports than bytes")
            case .paths(let report):
                let faults = PathVerdict.faults(in: report.readings, references: [report.readings])
                try require(faults.isEmpty, "a node is worse than itself")
            case .results(let results):
                let steady = CheckResults(server: 0, failureBits: 0)
                try require(
                    !results.contains { $0.isChance(beside: steady) }, "a node without failures excuses another")
            case .flows(.delta(let delta)):
                var replica = FlowReplica()
                replica.receive(delta)
                try require(replica.count == replica.records.count, "the connections are miscounted")
            // `JournalFuzz` covers the content of a journal's datagrams.
            case .flows(.received), .journal: break
            case .usage(let reports): _ = reports.reduce(ServerTraffic()) { $0.adding($1.traffic).since($1.traffic) }
            case .mirror(let bytes): try mirror(bytes, from: node)
            case .checks(let reports):
                try require(
                    reports.allSatisfy { $0.output == $0.output.printable }, "control characters in a check's output")
            }
            if closedAt.duration(to: now) >= .seconds(1) { close() }
        }

        private mutating func mirror(_ bytes: [UInt8], from node: Int) throws {
            guard let message = MirrorMessage(bytes: bytes) else { return }
            flows.step(.members((0..<3).map { MemberID($0) }), now: now)
            flows.step(.message(message, from: MemberID(node), boot: 1), now: now)
            flows.step(.tick, now: now)
            while flows.nextEffect() != nil {}
            try require(
                flows.table.paths.values.reduce(0, +) == flows.state(now: now).count, "the flows are miscounted")
        }

        /// Renders JSON, metrics, CSV and HTML.
        func show() throws {
            let draft = ReportDraft(
                report: report, now: now, wallMs: 1_767_225_600_000, configuration: configuration, core: core,
                servers: servers, checks: Prober(kind: 1).views,
                situation: Situation(peerProblems: [PeerProblemsFact(node: "b", reported: peerProblems)]))
            let whole = draft.complete(Metrics(), ledger.metrics, CertificateFact())
            for view in [StatusView.json, .metrics, .csv, .page] {
                try require(view.response(whole).body.count > 100, "there is no \(view)")
            }
            try require(JSON5.parse(whole.json()).value != nil, "the status isn't JSON")
        }

        private var report: StatusReport {
            var report = StatusReport(
                node: "a", cluster: "c", version: Version.text, uptimeSeconds: 1, role: "leader", term: 1, leader: "a",
                quorum: true, state: .init(index: 1, digest: "", configDigest: ""))
            report.nodes = configuration.nodes.enumerated().map { index, node in
                let version = metrics.totals(of: index)?.metrics[.version] ?? 0
                return .init(
                    id: node.id, alive: true, role: "follower", index: 1, configDigest: "",
                    sample: metrics.sample(of: index, now: now), loss: losses[index].loss,
                    version: Version.text(of: version))
            }
            let holding = RoleHistory.Holding(member: MemberID(1), since: now)
            report.leaderSinceSeconds = metrics.span(holding, .leadsMs, now: now).map { $0.milliseconds / 1_000 }
            report.eventsElsewhere = news.events
            report.work = metrics.work(alive: [true, true, true], now: now)
            report.backends = [.init(name: "w", servers: [])]
            return report
        }
    }
}
