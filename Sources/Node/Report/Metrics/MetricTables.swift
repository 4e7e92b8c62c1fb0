// MetricTables: every figure that is counted or measured for users, one description each. `/status`, `/metrics`, `/stats;csv`
// and bulletins follow from them.
//
//     .counter("errors", "errors_total", "Requests that no server could answer.") { $0[.errors] }
//               JSON      metric          its HELP                                   where the value comes from
//
// All names are promises to users: add, never rename. The order is that of the fields and of the metrics; where a metric
// stands elsewhere, it is a line of its own without a name in JSON. What has labels or parts of its own kind (nodes, VIPs,
// verdicts, scaling) is written where it is reported.

import Proxy

enum MetricTables {
    /// Of this node as a whole. Most have their place in `StatusReport.json`; a name here puts a new one at its end.
    static let node: [Metric<StatusReport>] = [
        Metric(.gauge, nil, "uptime_seconds", "Time since this process started.") {
            .number($0.uptimeSeconds, decimals: 1)
        },
        .flag(nil, "ready", "1 when there is a quorum, a server is up, and clients can reach this node.") {
            $0.unready == nil
        },
        .flag(nil, "quorum", "1 when this node is in touch with a majority.") { $0.quorum },
        .flag(nil, "leader", "1 on the node that leads.") { $0.role == "leader" },
        .flag(nil, "leader_forced", "1 while this node owns the VIP by an operator's order, without a majority.") {
            $0.forced
        },
        .gauge(nil, "term", "The election term.") { $0.term },
        Metric(.gauge, nil, "lease_remaining_seconds", "Time left of this node's lease, 0 without one.") {
            .milliseconds($0.leaseRemainingMs)
        },
        Metric(.gauge, nil, "lease_seconds", "The whole lease, as configured.") { .milliseconds($0.leaseMs) },
        Metric(
            .gauge, nil, "lease_low_seconds",
            "The least that was left of this node's lease before it was renewed, in the last second; no sample without one."
        ) { $0.leaseLowMs > 0 ? .milliseconds($0.leaseLowMs) : .nothing },
        .gauge(nil, "problems", "Things that are wrong right now, as /status lists them.") { $0.problems.count },
        .gauge(nil, "left_out", "Checks, names and orders that this node leaves out, since they ended their process.") {
            $0.leftOut.count
        },
        .gauge(
            "revision", "configuration_revision",
            "The cluster's revision that this node's configuration is; 0 for a file that was edited by hand."
        ) { $0.revision },
    ]

    static let state: [Metric<StatusReport.State>] = [
        .gauge(nil, "state_index", "Index of the last change applied to the agreed state.") { $0.index },
        .gauge(nil, "wire_version", "The wire version of what goes into the log: what every node reads.") {
            $0.wireVersion
        },
    ]

    /// Of all clients and requests of this node.
    static let traffic: [Metric<Tally<WorkerMetric>>] = clients + requests + protection

    private static let clients: [Metric<Tally<WorkerMetric>>] = [
        .gauge("connections", "client_connections", "Open client connections.") { $0[.connections] }
            .told(.connections).summed().column("scur"),
        .gauge("idleConnections", "client_connections_idle", "Open client connections without a request.") {
            $0[.idle]
        },
        .gauge("requestsInFlight") { $0[.inFlight] }.told(.inFlight).summed(),
        .counter("connectionsAccepted", "client_connections_accepted_total", "Client connections accepted.") {
            $0[.accepted]
        }.told(.accepted).column("stot"),
        .gauge(nil, "requests_in_flight", "Client requests under way.") { $0[.inFlight] },
    ]

    private static let requests: [Metric<Tally<WorkerMetric>>] = [
        .counter("requests", "requests_total", "Client requests.") { $0[.requests] }
            .told(.requests).summed().column("req_tot"),
        .counter("responses.1xx", "responses_total", "Responses to clients by class.") { $0[.responses1] }
            .labelled("class", "1xx").told(.responses1).column("hrsp_1xx"),
        .counter("responses.2xx") { $0[.responses2] }
            .labelled("class", "2xx").told(.responses2).column("hrsp_2xx"),
        .counter("responses.3xx") { $0[.responses3] }
            .labelled("class", "3xx").told(.responses3).column("hrsp_3xx"),
        .counter("responses.4xx") { $0[.responses4] }
            .labelled("class", "4xx").told(.responses4).column("hrsp_4xx"),
        .counter("responses.5xx") { $0[.responses5] }
            .labelled("class", "5xx").told(.responses5).column("hrsp_5xx"),
        .counter("retries", "retries_total", "Requests sent to another server after one failed.") { $0[.retries] }
            .told(.retries).summed(),
        .counter("retriesDenied", "retries_denied_total", "Retries not made because the budget was used up.") {
            $0[.retriesDenied]
        },
        .counter("errors", "errors_total", "Requests that no server could answer.") { $0[.errors] }
            .told(.errors).summed(),
        .counter("refused", "refused_requests_total", "Requests refused as malformed or beyond a limit.") {
            $0[.refused]
        }.told(.refused).column("ereq"),
        .counter("aborted", "aborted_requests_total", "Requests whose client went away before the response.") {
            $0[.aborted]
        }.told(.aborted).column("cli_abrt"),
        .counter("bytesReceived", "client_received_bytes_total", "Bytes from clients.") { $0[.bytesIn] }
            .told(.bytesIn).column("bin"),
        .counter("bytesSent", "client_sent_bytes_total", "Bytes to clients.") { $0[.bytesOut] }
            .told(.bytesOut).column("bout"),
    ]

    private static let protection: [Metric<Tally<WorkerMetric>>] = [
        .counter("slow.heads", "slow_clients_total", "Clients cut off as too slow, by what they were slow at.") {
            $0[.slowHeads]
        }.labelled("at", "head"),
        .counter("slow.bodies") { $0[.slowBodies] }.labelled("at", "body"),
        .counter("slow.readers") { $0[.slowReaders] }.labelled("at", "response"),
        .gauge("http2.connections", "http2_connections", "Clients that speak HTTP/2.") { $0[.http2Connections] },
        .counter(
            "http2.ended.headers", "http2_ended_total", "Connections and requests of HTTP/2 that were ended, by why."
        ) {
            $0[.http2Heads]
        }.labelled("reason", "headers"),
        .counter("http2.ended.control") { $0[.http2Controls] }.labelled("reason", "control"),
        .counter("http2.ended.resets") { $0[.http2Resets] }.labelled("reason", "resets"),
        .counter("http2.ended.streams") { $0[.http2Streams] }.labelled("reason", "streams"),
        .counter("http2.ended.malformed") { $0[.http2Faults] }.labelled("reason", "malformed"),
        .counter("overLimit.connections", "source_limits_total", "Refused because the source was at a limit.") {
            $0[.sourceConnections]
        }.labelled("limit", "connections"),
        .counter("overLimit.connectionRate") { $0[.sourceConnectionRate] }.labelled("limit", "connectionRate"),
        .counter("overLimit.requestRate") { $0[.sourceRequestRate] }.labelled("limit", "requestRate"),
        .gauge("accepting.paused", "accept_paused_workers", "Workers that accept no connections now.") {
            $0[.acceptPaused]
        },
        .counter(
            "accepting.pausesSystem", "accept_pauses_total", "Pauses in accepting connections, by what was missing."
        ) { $0[.acceptPausesSystem] }.labelled("reason", "system"),
        .counter("accepting.pausesFull") { $0[.acceptPausesFull] }.labelled("reason", "full"),
    ]

    static let accessLog: [Metric<AccessLogMetrics>] = [
        .counter("written", "access_log_lines_total", "Lines of the access log that were written.") { $0.written },
        .counter("dropped", "access_log_dropped_total", "Lines of the access log that were lost.") { $0.dropped },
    ]

    static let frontend: [Metric<StatusReport.Frontend>] = [
        .gauge("connections", "frontend_connections", "Open client connections of a frontend.") {
            $0.metrics[.connections]
        }.column("scur"),
        .counter("connectionsAccepted", "frontend_connections_accepted_total", "Client connections accepted for it.") {
            $0.metrics[.accepted]
        }.column("stot"),
        Metric(.gauge, "maxConnections") { $0.maxConnections > 0 ? .count($0.maxConnections) : .nothing }
            .column("slim"),
        .gauge(nil, "frontend_connections_max", "Client connections it may have; 0: any number.") { $0.maxConnections },
        .gauge("pausedWorkers", "frontend_paused_workers", "Workers that accept none for it, since it has as many.") {
            $0.metrics[.paused]
        },
        .counter("pauses", "frontend_pauses_total", "How often a worker stopped accepting for it.") {
            $0.metrics[.pauses]
        },
        .counter("tls.full12", "tls_handshakes_total", "TLS handshakes by version, and whether a session was resumed.")
        {
            $0.metrics[.newTLS12]
        }.labelled(["version": "1.2", "resumed": "false"]),
        .counter("tls.resumed12") { $0.metrics[.resumedTLS12] }.labelled(["version": "1.2", "resumed": "true"]),
        .counter("tls.full13") { $0.metrics[.newTLS13] }.labelled(["version": "1.3", "resumed": "false"]),
        .counter("tls.resumed13") { $0.metrics[.resumedTLS13] }.labelled(["version": "1.3", "resumed": "true"]),
        .counter("tls.failed", "tls_handshake_failures_total", "TLS handshakes that failed.") {
            $0.metrics[.failedTLS]
        },
        .counter("tls.failures.name", "tls_handshake_failure_reasons_total", "The failed ones, by why.") {
            $0.metrics[.failedTLSName]
        }.labelled("reason", "name"),
        .counter("tls.failures.common") { $0.metrics[.failedTLSCommon] }.labelled("reason", "common"),
        .counter("tls.failures.refused") { $0.metrics[.failedTLSRefused] }.labelled("reason", "refused"),
        .counter("tls.failures.client") { $0.metrics[.failedTLSOwn] }.labelled("reason", "client"),
        .counter("tls.failures.left") { $0.metrics[.failedTLSLeft] }.labelled("reason", "left"),
        .counter("tls.failures.foreign") { $0.metrics[.failedTLSForeign] }.labelled("reason", "foreign"),
        .counter("tls.failures.other") { $0.metrics[.failedTLSOther] }.labelled("reason", "other"),
        .counter("responses.1xx", "frontend_responses_total", "Responses to a frontend's clients by class.") {
            $0.metrics[.responses1]
        }.labelled("class", "1xx"),
        .counter("responses.2xx") { $0.metrics[.responses2] }.labelled("class", "2xx"),
        .counter("responses.3xx") { $0.metrics[.responses3] }.labelled("class", "3xx"),
        .counter("responses.4xx") { $0.metrics[.responses4] }.labelled("class", "4xx"),
        .counter("responses.5xx") { $0.metrics[.responses5] }.labelled("class", "5xx"),
        .counter("unserved", "frontend_unserved_total", "Connections of TCP clients that no server took.") {
            $0.metrics[.unserved]
        },
    ]

    static let backend: [Metric<StatusReport.Backend>] = [
        .gauge("queue.length", "backend_queue_length", "Requests of this node that wait for a place at a server.") {
            $0.queue[.queued]
        }.column("qcur"),
        Metric(.gauge, "queue.longestWaitMs", "backend_queue_wait_seconds", "How long the first of them has waited.") {
            .milliseconds($0.queue.longestWaitMs)
        },
        .flag(nil, "backend_panic", "1 while so few servers are up that verdicts are ignored.") { $0.panic },
        .counter("queue.waited", "backend_queued_total", "Requests that waited for a place at a server.") {
            $0.queue[.everQueued]
        },
        .counter("queue.timeouts", "backend_queue_refused_total", "Requests that got no place, by why.") {
            $0.queue[.queueTimeouts]
        }.labelled("reason", "timeout"),
        .counter("queue.refused") { $0.queue[.queueFull] }.labelled("reason", "full"),
        .flag("panic") { $0.panic },
    ]

    /// Of this node's work with a server. A backend's columns are the sums of its servers'.
    static let server: [Metric<ServerMetrics>] = [
        .gauge("sessions", "server_sessions", "Requests of this node under way at the server.") { $0[.sessions] }
            .told(.sessions).summed().column("scur"),
        .gauge(nil) { $0[.connections] }.told(.connections).summed("connections"),
        .counter("requests", "server_requests_total", "Requests this node sent to the server.") { $0[.requests] }
            .told(.requests).summed().column("stot", "lbtot"),
        .counter("retries", "server_retries_total", "Requests that failed here and were sent to another server.") {
            $0[.retries]
        }.told(.retries).summed().column("wretr"),
        .counter("errors", "server_errors_total", "Requests that failed at the server.") { $0[.errors] }
            .told(.errors).summed().column("eresp"),
        .counter("outliers", "server_outliers_total", "Times this node set the server aside for errors in a row.") {
            $0[.outlier]
        },
        .counter("responses.1xx", "server_responses_total", "The server's answers to this node by status class.") {
            $0[.responses1]
        }.labelled("class", "1xx").column("hrsp_1xx"),
        .counter("responses.2xx") { $0[.responses2] }.labelled("class", "2xx").column("hrsp_2xx"),
        .counter("responses.3xx") { $0[.responses3] }.labelled("class", "3xx").column("hrsp_3xx"),
        .counter("responses.4xx") { $0[.responses4] }.labelled("class", "4xx").column("hrsp_4xx"),
        .counter("responses.5xx") { $0[.responses5] }
            .labelled("class", "5xx").told(.responses5).summed().column("hrsp_5xx"),
    ]

    static let elections: [Metric<StatusReport.Elections>] = [
        .counter("campaigns", "campaigns_total", "Campaigns this node began.") { $0.campaigns },
        .counter("won", "elections_won_total", "Times this node became leader.") { $0.won },
        .counter("leaderChanges", "leader_changes_total", "Changes of leader this node saw.") { $0.leaderChanges },
        .counter("leaseLapses", "lease_lapses_total", "Times this node led and its lease ran out.") { $0.leaseLapses },
        .counter("handovers", "handovers_total", "Planned moves of leadership that this node began.") { $0.handovers },
        .counter("vipAcquisitions", "vip_acquisitions_total", "Times this node took the VIP.") { $0.vipAcquisitions },
        .counter("vipLosses", "vip_losses_total", "Times this node let the VIP go.") { $0.vipLosses },
        .counter("fenceFailures", "fence_failures_total", "Failures to change or confirm the VIP.") {
            $0.fenceFailures
        },
    ]

    static let gossip: [Metric<StatusReport.Gossip>] = [
        .counter("datagramsSent", "gossip_sent_datagrams_total", "Datagrams sent.") { $0.datagramsSent },
        .counter("bytesSent", "gossip_sent_bytes_total", "Bytes of datagrams sent.") { $0.bytesSent },
        .counter("datagramsReceived", "gossip_received_datagrams_total", "Datagrams received.") {
            $0.datagramsReceived
        },
        .counter("bytesReceived", "gossip_received_bytes_total", "Bytes of datagrams received.") { $0.bytesReceived },
        .counter("sendErrors", "gossip_send_errors_total", "Datagrams the kernel would not send.") { $0.sendErrors },
    ]

    static let storage: [Metric<StatusReport.Storage>] = [
        .counter("writes", "storage_writes_total", "Durable writes of term, vote and log.") { $0.writes },
        .counter("failures", "storage_failures_total", "Durable writes that failed.") { $0.failures },
    ]

    static let commands: [Metric<EventCommandMetrics>] = [
        .counter(nil, "notify_commands_total", "Runs of the operator's command, by how they ended.") { $0.done }
            .labelled("result", "done"),
        .counter(nil) { $0.failed }.labelled("result", "failed"),
        .counter(nil) { $0.killed }.labelled("result", "killed"),
        .counter(nil, "notify_dropped_events_total", "Events that the command didn't hear of: too many waited.") {
            $0.dropped
        },
    ]

    static let statusPort: [Metric<StatusReport.StatusPort>] = [
        .counter("denied", "status_denied_total", "Wrong admin tokens and passwords that the status port was sent.") {
            $0.denied
        },
        .counter("turnedAway", "status_turned_away_total", "Connections that the status port had no place for.") {
            $0.turnedAway
        },
    ]

    static let process: [Metric<ProcessMetrics>] = [
        .gauge("residentBytesMax") { $0.residentBytesMax },
        Metric(.counter, "cpuSeconds", "process_cpu_seconds_total", "User and system time of all threads.") {
            .number($0.cpuSeconds, decimals: 3)
        },
        .gauge(nil, "process_resident_memory_max_bytes", "Largest resident set so far.") { $0.residentBytesMax },
        Metric(.gauge, "cpuLimit", "process_cpu_limit", "Processors that this process may use.") {
            .number($0.cpuLimit, decimals: 3)
        },
        .counter("cpuStandstills", "process_cpu_standstills_total", "Times that it stood still at this limit.") {
            $0.cpuStandstills
        },
        Metric(.gauge, "cpuStolen", "cpu_stolen_ratio", "Part of the machine's time that its host took of late.") {
            .number($0.cpuStolen, decimals: 3)
        },
    ]

    static let control: [Metric<TurnMeter.Turn>] = [
        Metric(
            .gauge, "turnSecondsMax", "control_turn_seconds_max",
            "Longest that this node's heartbeats waited for other work, in the last one to two minutes."
        ) { .number(Double($0.span) / 1e9, decimals: 6) },
        Metric(
            .gauge, "turnCPUSecondsMax", "control_turn_cpu_seconds_max",
            "The same by processor time: much less when the machine stood still."
        ) { .number(Double($0.computed) / 1e9, decimals: 6) },
    ]
}
