// StatusReading: parses the JSON of `/status` into a report, for the commands. Missing fields, as in a response from
// another version, become empty or zero. JSON that isn't a status at all gives nil.

import NodeConfiguration
import NodeHTTPClient
import NodeSupport
import Proxy

extension StatusReport {
    package init?(json bytes: [UInt8]) {
        // Use the HTTP client's size limit: a status with thousands of servers exceeds the limit for configuration
        // files.
        let parsed = JSON5.parse(bytes, bytesMax: HTTPAnswer.statusBytesMax, valuesMax: HTTPAnswer.statusBytesMax)
        guard let root = parsed.value, let node = root["node"].text, !root["role"].isMissing else {
            return nil
        }
        let state = root["state"]
        self.init(
            node: node, cluster: root["cluster"].text ?? "", version: root["version"].text ?? "",
            uptimeSeconds: root["uptimeSeconds"].number, role: root["role"].text ?? "", term: root["term"].count,
            leader: root["leader"].text, quorum: root["quorum"].flag,
            state: State(
                index: state["index"].count, digest: state["digest"].text ?? "",
                configDigest: state["configDigest"].text ?? "", wireVersion: Int(clamping: state["wireVersion"].count)))
        vips = root["vips"].elements.map {
            VIP(
                address: $0["address"].text ?? "", interface: $0["interface"].text ?? "", owner: $0["owner"].text,
                lastOwner: $0["lastOwner"].text, heldHere: $0["heldHere"].flag, platform: VIP.Platform($0["platform"]))
        }
        leaseRemainingMs = Int(clamping: root["leaseRemainingMs"].count)
        nodes = root["nodes"].elements.map(Peer.init)
        backends = root["backends"].elements.map(Backend.init)
        events = root["events"].elements.map {
            StatusEvent(
                atMs: WallTime.ms($0["at"].text ?? "") ?? 0, node: $0["node"].text ?? "", kind: $0["kind"].text ?? "",
                text: $0["text"].text ?? "")
        }
        fencing = root["fencing"].text
        forced = root["forced"].flag
        func texts(_ key: String) -> Set<String> { Set(root[key].elements.compactMap(\.text)) }
        let (outages, notices, ofBackends) = (texts("outages"), texts("notices"), texts("backendProblems"))
        let kinds = root["problemKinds"].elements.map { Problem.Kind(name: $0.text ?? "") }
        problems = root["problems"].elements.compactMap(\.text).enumerated().map { index, text in
            let level: Problem.Level = outages.contains(text) ? .outage : notices.contains(text) ? .notice : .warning
            let kind = kinds.dropFirst(index).first ?? .other
            let problem = Problem(level, kind, text)
            return ofBackends.contains(text) ? problem.ofBackend : problem
        }
        containers = root["containers"].isMissing ? nil : ContainerStatus.all(in: JSONValue(root))
        quarantined = root["leftOut"].elements.compactMap(\.text)
        (revision, revisions) = (Int(clamping: root["revision"].count), root["revisions"].elements.map(Revision.init))
        change = Change(root["change"])
        lastMove = Timeline.Row(root["lastMove"])
        sites = root["sites"].elements.map { Site($0) }
        evacuations = root["evacuations"].elements.map { EvacuatedMachine($0) }
        let work = root["clusterTraffic"]
        self.work.metrics = NodeRow(sums: MetricTables.traffic, in: work)
        self.work.requestsPerSecond = work["requestsPerSecond"].number
        self.work.errorsPerSecond = work["errorsPerSecond"].number
        let here = root["traffic"]
        traffic.totals[.requests] = Int(clamping: here["requests"].count)
        traffic.totals[.inFlight] = Int(clamping: here["requestsInFlight"].count)
        traffic.totals[.connections] = Int(clamping: here["connections"].count)
        traffic.frontends = here["frontends"].elements.map(Frontend.init)
    }
}

extension StatusReport.Backend {
    fileprivate init(_ json: JSONValue) {
        self.init(
            name: json["name"].text ?? "", balance: json["balance"].text ?? "",
            stickCookie: json["stickCookie"].text,
            servers: json["servers"].elements.map(StatusReport.Server.init))
        servesFiles = json["files"].flag
        queue.counted[.queued] = Int(clamping: json["queue"]["length"].count)
        queue.longestWaitMs = Int(clamping: json["queue"]["longestWaitMs"].count)
        unservedLately = json["unserved"]["recent"].count
        unservedInMinute = json["unserved"]["lastMinute"].count
        clients.lately = ClientOutcomes(json: json["recentOutcomes"])
        panic = json["panic"].flag
        isAdaptive = json["adaptive"].flag
        failsOpen = json["failsOpen"].flag
        slowStartMs = json["slowStartMs"].isMissing ? nil : Int(clamping: json["slowStartMs"].count)
        autoscale = StatusReport.Autoscale(json["autoscale"])
        selected = StatusReport.Selection(json["selected"])
        deploy = DeployStatus(json["deploy"])
    }
}

extension StatusReport.Frontend {
    private static let handshakes: [(String, FrontendMetric)] = [
        ("full12", .newTLS12), ("resumed12", .resumedTLS12), ("full13", .newTLS13), ("resumed13", .resumedTLS13),
    ]

    fileprivate init(_ json: JSONValue) {
        self.init(name: json["name"].text ?? "", address: json["address"].text ?? "", backend: json["backend"].text)
        for (name, metric) in Self.handshakes { metrics[metric] = Int(clamping: json["tls"][name].count) }
    }
}

extension StatusReport.Peer {
    fileprivate init(_ json: JSONValue) {
        self.init(
            id: json["id"].text ?? "", url: json["url"].text, alive: json["alive"].flag,
            lastHeardMs: json["lastHeardMs"].isMissing ? nil : Int(clamping: json["lastHeardMs"].count),
            rttMs: json["rttMs"].isMissing ? nil : json["rttMs"].number, role: json["role"].text ?? "",
            index: json["index"].count, configDigest: json["configDigest"].text ?? "",
            configDiffers: json["configDiffers"].elements.compactMap(\.text), draining: json["draining"].flag,
            gate: json["gate"].isMissing ? nil : json["gate"].flag,
            unfit: json["unfit"].elements.compactMap(\.text), version: json["version"].text,
            wireVersion: json["wireVersion"].isMissing ? nil : Int(clamping: json["wireVersion"].count))
        checks = json["checks"].elements.map(CheckReport.init)
        (votesOnly, isIsolated) = (json["votesOnly"].flag, json["isolated"].flag)
        isEvacuated = json["evacuated"].flag
        kernelFlows = StatusReport.KernelFlows(json["kernelFlows"])
        vipConnections = json["vipConnections"].isMissing ? nil : Int(clamping: json["vipConnections"].count)
    }
}

extension StatusReport.Server {
    /// The server counters that commands show.
    private static let counted: [(String, ServerMetric)] = [
        ("sessions", .sessions), ("requests", .requests), ("retries", .retries), ("errors", .errors),
    ]

    fileprivate init(_ json: JSONValue) {
        var work = StatusReport.ServerWork()
        work.metrics = ServerRow(sums: MetricTables.server, in: json["cluster"])
        work.minute = ServerOutcomes(json["cluster"]["lastMinute"])
        work.lately = ServerOutcomes(json["cluster"]["recent"])
        work.requestsPerSecond = json["cluster"]["requestsPerSecond"].number
        var metrics = ServerMetrics()
        for (name, metric) in Self.counted { metrics.counted[metric] = Int(clamping: json[name].count) }
        self.init(
            id: json["id"].text ?? "", address: json["address"].text ?? "", health: json["health"].text ?? "",
            admin: json["admin"].text ?? "", weight: Int(clamping: json["weight"].count), isBackup: json["backup"].flag,
            reason: json["reason"].text ?? "", sinceSeconds: json["sinceSeconds"].number,
            views: json["views"].members.map { .init(node: $0.key, health: JSONValue($0.value).text ?? "") },
            metrics: metrics, slowStart: StatusReport.SlowStart(json["slowStart"]),
            setAsideBy: json["setAsideBy"].isMissing ? nil : json["setAsideBy"].elements.compactMap(\.text), work: work,
            isSlow: json["slow"].flag, idle: json["idle"].text.flatMap(StatusReport.Idleness.init))
        isEvacuated = json["evacuated"].flag
        avoidance = Avoidance.allCases.first { $0.name == json["avoided"].text }
        origin = json["origin"].text
    }
}

extension Row {
    /// Reads the sums over all nodes from a status.
    fileprivate init<Subject>(sums metrics: [Metric<Subject>], in json: JSONValue) {
        self.init()
        for metric in metrics {
            guard let name = metric.total, let rowIndex = metric.rowIndex else { continue }
            values[rowIndex] = name.split(separator: ".").reduce(json) { $0[String($1)] }.count
        }
    }
}
