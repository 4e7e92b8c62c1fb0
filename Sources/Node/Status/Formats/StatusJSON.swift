// StatusJSON: writes a report as `/status` serves it. Scripts rely on the field names: add, never rename.

import NodeConfiguration
import NodeSupport
import Proxy

extension StatusReport {
    package func json() -> [UInt8] {
        var writer = JSONWriter(reserving: 4096)
        writer.object { writer in
            writer.field("node", node)
            writer.field("cluster", cluster)
            writer.field("version", version)
            writer.field("uptimeSeconds", uptimeSeconds, decimals: 1)
            writer.field("role", role)
            writer.field("term", term)
            writer.field("leader", leader)
            writer.field("quorum", quorum)
            writer.array("vips") { writer in for vip in vips { vip.write(to: &writer) } }
            writer.field("leaseRemainingMs", leaseRemainingMs)
            writer.object("state") { writer in
                writer.field("index", state.index)
                writer.field("digest", state.digest)
                writer.field("configDigest", state.configDigest)
                writer.field("wireVersion", state.wireVersion)
            }
            writer.array("nodes") { writer in for node in nodes { node.write(to: &writer) } }
            writer.array("backends") { writer in for backend in backends { backend.write(to: &writer) } }
            writer.array("events") { writer in for event in events { event.write(to: &writer) } }
            writeExtras(to: &writer)
        }
        return writer.bytes
    }

    private func writeExtras(to writer: inout JSONWriter) {
        writer.field("fencing", fencing)
        writer.field("forced", forced)
        conntrack?.write(to: &writer)
        writer.lists(of: problems)
        if let containers { ContainerStatus.write(containers, to: &writer) }
        writer.array("leftOut") { writer in for work in quarantined { writer.element(work) } }
        writer.object("elections") { $0.fields(MetricTables.elections, of: elections) }
        writer.object("gossip") { writer in
            writer.fields(MetricTables.gossip, of: gossip)
            writer.object("drops") { writer in for drop in gossip.drops { writer.field(drop.reason, drop.count) } }
        }
        writer.object("traffic") { writer in traffic.write(to: &writer) }
        work.write(to: &writer)
        writer.object("storage") { writer in
            writer.fields(MetricTables.storage, of: storage)
            if let seconds = storage.syncSeconds { writer.field("syncMs", seconds * 1000, decimals: 3) }
        }
        writer.object("process") { $0.fields(MetricTables.process, of: process) }
        writer.object("control") { $0.fields(MetricTables.control, of: control) }
        writer.object("statusPort") { $0.fields(MetricTables.statusPort, of: statusPort) }
        writer.field("leaseMs", leaseMs)
        writer.field("leaderSinceSeconds", leaderSinceSeconds, decimals: 1)
        writer.object("eventCounts") { writer in
            for event in eventCounts { writer.field(event.kind.rawValue, event.count) }
        }
        writer.object("log") { writer in writer.field("dropped", logLinesDropped) }
        writer.array("eventsElsewhere") { writer in for event in eventsElsewhere { event.write(to: &writer) } }
        writer.array("refusals") { writer in for refusal in refusals { refusal.write(to: &writer) } }
        writer.array("certificates") { writer in for certificate in certificates { certificate.write(to: &writer) } }
        writer.array("certificateOrders") { writer in
            for order in orders { order.write(hasQuorum: quorum, to: &writer) }
        }
        writer.fields(MetricTables.node, of: self)
        writer.field("configurationFile", configurationFile)
        writer.array("revisions") { writer in for revision in revisions { revision.write(to: &writer) } }
        if let change { writer.object("change") { change.write(to: &$0) } } else { writer.null("change") }
        denials.write(to: &writer)
        writer.array("sites") { writer in for site in sites { site.write(to: &writer) } }
        writer.array("evacuations") { writer in for machine in evacuations { machine.write(to: &writer) } }
        if let lastMove { lastMove.write(as: "lastMove", to: &writer) } else { writer.null("lastMove") }
    }
}

extension StatusReport.VIP {
    fileprivate func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.field("address", address)
            writer.field("interface", interface)
            writer.field("owner", owner)
            writer.field("heldHere", heldHere)
            writer.field("lastOwner", lastOwner)
            if let sinceSeconds { writer.field("sinceSeconds", sinceSeconds, decimals: 1) }
            platform?.write(to: &writer)
        }
    }
}

extension StatusReport.Peer {
    fileprivate func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.field("id", id)
            writer.field("alive", alive)
            writer.field("lastHeardMs", lastHeardMs)
            writer.field("rttMs", rttMs, decimals: 3)
            writer.field("role", role)
            writer.field("index", index)
            writer.field("configDigest", configDigest)
            writer.array("configDiffers") { writer in for section in configDiffers { writer.element(section) } }
            writer.field("draining", draining)
            writer.field("vipConnections", vipConnections)
            kernelFlows?.write(to: &writer)
            if let gate { writer.field("gate", gate) } else { writer.null("gate") }
            writer.array("unfit") { writer in for what in unfit { writer.element(what) } }
            if let sample { sample.write(to: &writer) } else { writer.null("figures") }
            writer.field("loss", loss, decimals: 4)
            writer.field("disagrees", disagrees)
            writer.field("version", version)
            writer.field("wireVersion", wireVersion)
            writer.field("url", url)
            writer.field("votesOnly", votesOnly)
            writer.field("evacuated", isEvacuated)
            writer.field("isolated", isIsolated)
            writer.array("checks") { writer in for check in checks { check.write(to: &writer) } }
        }
    }
}

extension StatusReport.Backend {
    fileprivate func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.field("name", name)
            writer.field("balance", balance)
            if let stickCookie { writer.field("stickCookie", stickCookie) }
            writer.array("servers") { writer in for server in servers { server.write(to: &writer) } }
            if servesFiles { writer.field("files", true) }
            writer.fields(MetricTables.backend, of: self)
            clients.lately.write("recentOutcomes", to: &writer)
            if let slowStartMs { writer.field("slowStartMs", slowStartMs) }
            writer.field("adaptive", isAdaptive)
            writer.field("failsOpen", failsOpen)
            outlier?.write(to: &writer)
            autoscale?.write(to: &writer)
            selected?.write(to: &writer)
            deploy?.write(to: &writer)
        }
    }
}

extension StatusReport.Server {
    fileprivate func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.field("id", id)
            writer.field("address", address)
            writer.field("health", health)
            writer.field("admin", admin)
            writer.field("weight", weight)
            if maxConnections > 0 { writer.field("maxConnections", maxConnections) }
            writer.field("reason", reason)
            writer.field("sinceSeconds", sinceSeconds, decimals: 1)
            writer.object("views") { writer in for view in views { writer.field(view.node, view.health) } }
            writer.fields(MetricTables.server, of: metrics)
            slowStart?.write(to: &writer)
            if let setAsideBy {
                writer.array("setAsideBy") { writer in for node in setAsideBy { writer.element(node) } }
            }
            writer.field("backup", isBackup)
            if let checkSeconds { writer.field("checkMs", checkSeconds * 1000, decimals: 3) }
            work.write(to: &writer)
            writer.field("slow", isSlow)
            writer.field("idle", idle?.rawValue)
            writer.field("evacuated", isEvacuated)
            writer.field("avoided", avoidance?.name)
            writer.field("origin", origin)
        }
    }
}

extension StatusReport.Traffic {
    fileprivate func write(to writer: inout JSONWriter) {
        writer.fields(MetricTables.traffic, of: totals)
        writer.object("accessLog") { $0.fields(MetricTables.accessLog, of: accessLog) }
        writer.array("frontends") { writer in
            for frontend in frontends {
                writer.object { writer in
                    writer.field("name", frontend.name)
                    writer.field("address", frontend.address)
                    writer.field("backend", frontend.backend)
                    writer.field("mode", frontend.mode)
                    if frontend.isForwardedByKernel { writer.field("forward", "kernel") }
                    writer.fields(MetricTables.frontend, of: frontend)
                    writer.array("rules") { writer in
                        for rule in frontend.rules + [frontend.rest] { rule.write(to: &writer) }
                    }
                    if let names = frontend.certifiedNames {
                        writer.array("certifiedNames") { writer in for name in names { writer.element(name) } }
                    }
                    if frontend.routes.isEmpty { return }
                    writer.array("routes") { writer in
                        for route in frontend.routes {
                            writer.object { writer in
                                writer.field("host", route.host)
                                writer.field("path", route.path)
                                writer.field("backend", route.backend)
                            }
                        }
                    }
                }
            }
        }
    }
}

extension StatusReport.Rule {
    fileprivate func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.field("requests", asked)
            writer.field("outcome", outcome)
            writer.field("backend", backend)
        }
    }
}
