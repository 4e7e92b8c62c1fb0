// MetricTables: one description for each counter and gauge that users see. `/status`, `/metrics`, `/stats;csv` and
// bulletins are generated from these tables.
//
//     .counter("errors", "errors_total", "Requests that no server could answer.") { $0[.errors] }
//               JSON      metric          its HELP                                   where the value comes from
//
// All names are a stable interface: add, never rename. The tables define the order of both the JSON fields and the
// Prometheus metrics; where the two orders differ, the metric has a separate entry without a JSON name. Data with its
// own labels or structure (nodes, VIPs, health, scaling) is written by the code that reports it.

import Proxy

enum MetricTables {
    /// Metrics of the whole node. `StatusReport.json` writes most of them itself; a JSON name here appends a field.
    static let node: [Metric<StatusReport>] = [
        Metric(.gauge, nil, "uptime_seconds", "Time since this process started.") {
            .number($0.uptimeSeconds, decimals: 1)
        },
        .flag(
            nil, "ready",
            "1 when there is a quorum, each of the file's backends in use can serve, and clients can reach this node."
        ) {
            $0.unready == nil
        },
        .flag(nil, "quorum", "1 when this node can reach a majority of the nodes.") { $0.quorum },
        .flag(nil, "leader", "1 on the leader.") { $0.role == "leader" },
        .flag(nil, "leader_forced", "1 while this node owns the VIP without a quorum.") {
            $0.forced
        },
        .gauge(nil, "term", "The election term.") { $0.term },
        Metric(.gauge, nil, "lease_remaining_seconds", "Remaining time of this node's lease; 0 without a lease.") {
            .milliseconds($0.leaseRemainingMs)
        },
        Metric(.gauge, nil, "lease_seconds", "Configured duration of the lease.") { .milliseconds($0.leaseMs) },
        Metric(
            .gauge, nil, "lease_low_seconds",
            "Minimum remaining time of this node's lease in the last second; absent without a lease."
        ) { $0.leaseLowMs > 0 ? .milliseconds($0.leaseLowMs) : .nothing },
        .gauge(nil, "problems", "Number of current problems, as listed in /status.") { $0.problems.count },
        .gauge(nil, "left_out", "Health checks, DNS lookups and certificate orders quarantined after crashes.") {
            $0.quarantined.count
        },
        .gauge(
            "revision", "configuration_revision",
            "Configuration revision that this node uses; 0 if its file was edited manually."
        ) { $0.revision },
    ]

    static let state: [Metric<StatusReport.State>] = [
        .gauge(nil, "state_index", "Index of the last change applied to the agreed state.") { $0.index },
        .gauge(nil, "wire_version", "Wire version of new log entries, which all nodes can read.") {
            $0.wireVersion
        },
    ]

    /// Totals over all clients and requests of this node.
    static let traffic: [Metric<Tally<WorkerMetric>>] = clients + requests + protection

    private static let clients: [Metric<Tally<WorkerMetric>>] = [
        .gauge("connections", "client_connections", "Open client connections.") { $0[.connections] }
            .shared(.connections).summed().column("scur"),
        .gauge("idleConnections", "client_connections_idle", "Open client connections without a request.") {
            $0[.idle]
        },
        .gauge("requestsInFlight") { $0[.inFlight] }.shared(.inFlight).summed(),
        .counter("connectionsAccepted", "client_connections_accepted_total", "Client connections accepted.") {
            $0[.accepted]
        }.shared(.accepted).column("stot"),
        .gauge(nil, "requests_in_flight", "Client requests in flight.") { $0[.inFlight] },
    ]

    private static let requests: [Metric<Tally<WorkerMetric>>] = [
        .counter("requests", "requests_total", "Client requests.") { $0[.requests] }
            .shared(.requests).summed().column("req_tot"),
        .counter("responses.1xx", "responses_total", "Responses to clients by class.") { $0[.responses1] }
            .labelled("class", "1xx").shared(.responses1).column("hrsp_1xx"),
        .counter("responses.2xx") { $0[.responses2] }
            .labelled("class", "2xx").shared(.responses2).column("hrsp_2xx"),
        .counter("responses.3xx") { $0[.responses3] }
            .labelled("class", "3xx").shared(.responses3).column("hrsp_3xx"),
        .counter("responses.4xx") { $0[.responses4] }
            .labelled("class", "4xx").shared(.responses4).column("hrsp_4xx"),
        .counter("responses.5xx") { $0[.responses5] }
            .labelled("class", "5xx").shared(.responses5).column("hrsp_5xx"),
        .counter("retries", "retries_total", "Requests sent to another server after one failed.") { $0[.retries] }
            .shared(.retries).summed(),
        .counter("retriesDenied", "retries_denied_total", "Retries skipped because the retry budget was exhausted.") {
            $0[.retriesDenied]
        },
        .counter("errors", "errors_total", "Requests that no server could answer.") { $0[.errors] }
            .shared(.errors).summed(),
        .counter(
            "refused", "refused_requests_total", "Requests refused because they were malformed or exceeded a limit."
        ) {
            $0[.refused]
        }.shared(.refused).column("ereq"),
        .counter("aborted", "aborted_requests_total", "Requests whose client disconnected before the response.") {
            $0[.aborted]
        }.shared(.aborted).column("cli_abrt"),
        .counter("bytesReceived", "client_received_bytes_total", "Bytes from clients.") { $0[.bytesIn] }
            .shared(.bytesIn).column("bin"),
        .counter("bytesSent", "client_sent_bytes_total", "Bytes to clients.") { $0[.bytesOut] }
            .shared(.bytesOut).column("bout"),
    ]

    private static let protection: [Metric<Tally<WorkerMetric>>] = [
        .counter("slow.heads", "slow_clients_total", "Clients disconnected for being too slow, by phase.") {
            $0[.slowHeads]
        }.labelled("at", "head"),
        .counter("slow.bodies") { $0[.slowBodies] }.labelled("at", "body"),
        .counter("slow.readers") { $0[.slowReaders] }.labelled("at", "response"),
        .gauge("http2.connections", "http2_connections", "Open HTTP/2 client connections.") { $0[.http2Connections] },
        .counter(
            "http2.ended.headers", "http2_ended_total", "HTTP/2 connections and requests terminated, by reason."
        ) {
            $0[.http2Heads]
        }.labelled("reason", "headers"),
        .counter("http2.ended.control") { $0[.http2Controls] }.labelled("reason", "control"),
        .counter("http2.ended.resets") { $0[.http2Resets] }.labelled("reason", "resets"),
        .counter("http2.ended.streams") { $0[.http2Streams] }.labelled("reason", "streams"),
        .counter("http2.ended.malformed") { $0[.http2Faults] }.labelled("reason", "malformed"),
        .counter(
            "overLimit.connections", "source_limits_total", "Connections and requests refused by a per-source limit."
        ) {
            $0[.sourceConnections]
        }.labelled("limit", "connections"),
        .counter("overLimit.connectionRate") { $0[.sourceConnectionRate] }.labelled("limit", "connectionRate"),
        .counter("overLimit.requestRate") { $0[.sourceRequestRate] }.labelled("limit", "requestRate"),
        .gauge("accepting.paused", "accept_paused_workers", "Workers that have paused accepting connections.") {
            $0[.acceptPaused]
        },
        .counter(
            "accepting.pausesSystem", "accept_pauses_total", "Pauses in accepting connections, by reason."
        ) { $0[.acceptPausesSystem] }.labelled("reason", "system"),
        .counter("accepting.pausesFull") { $0[.acceptPausesFull] }.labelled("reason", "full"),
    ]

    static let accessLog: [Metric<AccessLogMetrics>] = [
        .counter("written", "access_log_lines_total", "Access log lines written.") { $0.written },
        .counter("dropped", "access_log_dropped_total", "Access log lines dropped.") { $0.dropped },
    ]

    static let frontend: [Metric<StatusReport.Frontend>] = [
        .gauge("connections", "frontend_connections", "Open client connections of a frontend.") {
            $0.metrics[.connections]
        }.column("scur"),
        .counter(
            "connectionsAccepted", "frontend_connections_accepted_total", "Client connections accepted by a frontend."
        ) {
            $0.metrics[.accepted]
        }.column("stot"),
        Metric(.gauge, "maxConnections") { $0.maxConnections > 0 ? .count($0.maxConnections) : .nothing }
            .column("slim"),
        .gauge(nil, "frontend_connections_max", "Connection limit of a frontend; 0 means unlimited.") {
            $0.maxConnections
        },
        .gauge("pausedWorkers", "frontend_paused_workers", "Workers paused by a frontend's connection limit.") {
            $0.metrics[.paused]
        },
        .counter("pauses", "frontend_pauses_total", "Times a worker paused at a frontend's connection limit.") {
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
        .counter("tls.failures.name", "tls_handshake_failure_reasons_total", "Failed TLS handshakes, by reason.") {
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
        .counter("unserved", "frontend_unserved_total", "TCP client connections that no server accepted.") {
            $0.metrics[.unserved]
        },
        .counter("compression.zstd", "compressed_responses_total", "Responses that Triad compressed, by encoding.") {
            $0.metrics[.compressedZstd]
        }.labelled("encoding", "zstd"),
        .counter("compression.br") { $0.metrics[.compressedBrotli] }.labelled("encoding", "br"),
        .counter("compression.gzip") { $0.metrics[.compressedGzip] }.labelled("encoding", "gzip"),
        .counter("compression.bytesIn", "compression_input_bytes_total", "Response bytes before compression.") {
            $0.metrics[.compressionBytesIn]
        },
        .counter("compression.bytesOut", "compression_output_bytes_total", "Response bytes after compression.") {
            $0.metrics[.compressionBytesOut]
        },
        .counter(
            "compression.skipped.memory", "compression_skipped_total",
            "Responses sent uncompressed because encoder memory or CPU time was short."
        ) { $0.metrics[.uncompressedForMemory] }.labelled("reason", "memory"),
        .counter("compression.skipped.cpu") { $0.metrics[.uncompressedForCPU] }.labelled("reason", "cpu"),
        .counter("rules.rateLimited", "frontend_rate_limited_total", "Requests that got 429 from a rule's rateLimit.") {
            $0.metrics[.rateLimited]
        },
        .counter(
            "rules.patternLimits", "frontend_pattern_limits_total",
            "Requests refused because a regular expression hit a limit."
        ) { $0.metrics[.patternLimits] },
        .counter(
            "forwardAuth.allowed", "frontend_forward_auth_total",
            "Requests to login services by result: allowed (2xx), denied (3xx, 4xx) or failed (5xx, no response)."
        ) { $0.metrics[.loginsAllowed] }.labelled("result", "allowed"),
        .counter("forwardAuth.denied") { $0.metrics[.loginsDenied] }.labelled("result", "denied"),
        .counter("forwardAuth.failed") { $0.metrics[.loginsFailed] }.labelled("result", "failed"),
        .counter("rejected", "frontend_rejected_total", "TCP client connections that a rule rejected.") {
            $0.metrics[.rejected]
        },
        .counter("banned", "frontend_banned_total", "Connections and requests refused or ended by a ban.") {
            $0.metrics[.banned]
        },
    ]

    static let backend: [Metric<StatusReport.Backend>] = [
        .gauge("queue.length", "backend_queue_length", "Requests queued on this node for a free server.") {
            $0.queue[.queued]
        }.column("qcur"),
        Metric(.gauge, "queue.longestWaitMs", "backend_queue_wait_seconds", "Wait time of the oldest queued request.") {
            .milliseconds($0.queue.longestWaitMs)
        },
        .flag(nil, "backend_panic", "1 while so few servers are up that health checks are ignored.") { $0.panic },
        .counter("queue.waited", "backend_queued_total", "Requests that were queued for a free server.") {
            $0.queue[.everQueued]
        },
        .counter("queue.timeouts", "backend_queue_refused_total", "Requests rejected by the queue, by reason.") {
            $0.queue[.queueTimeouts]
        }.labelled("reason", "timeout"),
        .counter("queue.refused") { $0.queue[.queueFull] }.labelled("reason", "full"),
        .counter("unserved.total") { $0.queue[.unserved] },
        .gauge("unserved.recent") { Int(clamping: $0.unservedLately) },
        .gauge("unserved.lastMinute") { Int(clamping: $0.unservedInMinute) },
        .flag("panic") { $0.panic },
        .counter(
            "outcomes.served", "backend_requests_total", "Requests to a backend on this node, by what the client got."
        ) {
            $0.queue[.served]
        }.labelled("outcome", "served"),
        .counter("outcomes.refused") { $0.queue[.refused] }.labelled("outcome", "refused"),
        .counter("outcomes.failed") { $0.queue[.failed] }.labelled("outcome", "failed"),
        .counter("outcomes.abandoned") { $0.queue[.abandoned] }.labelled("outcome", "abandoned"),
        .gauge(
            "outcomes.waiting", "backend_requests_waiting", "Requests whose client waits for a response on this node."
        ) {
            $0.queue[.waiting]
        },
        .counter(nil, "backend_server_errors_total", "Failed requests whose client got a server's own 5xx response.") {
            $0.queue[.serverErrors]
        },
    ]

    /// This node's traffic to one server. A backend's CSV columns are the sums over its servers.
    static let server: [Metric<ServerMetrics>] = [
        .gauge("sessions", "server_sessions", "Requests in flight from this node to the server.") { $0[.sessions] }
            .shared(.sessions).summed().column("scur"),
        .gauge(nil) { $0[.connections] }.shared(.connections).summed("connections"),
        .counter("requests", "server_requests_total", "Requests this node sent to the server.") { $0[.requests] }
            .shared(.requests).summed().column("stot", "lbtot"),
        .counter("retries", "server_retries_total", "Requests that failed at the server and were retried on another.") {
            $0[.retries]
        }.shared(.retries).summed().column("wretr"),
        .counter("errors", "server_errors_total", "Requests that failed at the server.") { $0[.errors] }
            .shared(.errors).summed().column("eresp"),
        .counter("outliers", "server_outliers_total", "Times this node ejected the server for consecutive errors.") {
            $0[.outlier]
        },
        .counter("responses.1xx", "server_responses_total", "The server's responses to this node by status class.") {
            $0[.responses1]
        }.labelled("class", "1xx").column("hrsp_1xx"),
        .counter("responses.2xx") { $0[.responses2] }.labelled("class", "2xx").column("hrsp_2xx"),
        .counter("responses.3xx") { $0[.responses3] }.labelled("class", "3xx").column("hrsp_3xx"),
        .counter("responses.4xx") { $0[.responses4] }.labelled("class", "4xx").column("hrsp_4xx"),
        .counter("responses.5xx") { $0[.responses5] }
            .labelled("class", "5xx").shared(.responses5).summed().column("hrsp_5xx"),
        .counter(
            "retried5xx", "server_retried_responses_total", "5xx responses that a retry on another server replaced."
        ) {
            $0[.retried5]
        }.shared(.retried5).summed(),
    ]

    static let elections: [Metric<StatusReport.Elections>] = [
        .counter("campaigns", "campaigns_total", "Elections this node started.") { $0.campaigns },
        .counter("won", "elections_won_total", "Times this node became leader.") { $0.won },
        .counter("leaderChanges", "leader_changes_total", "Changes of leader this node saw.") { $0.leaderChanges },
        .counter("leaseLapses", "lease_lapses_total", "Times this node's lease expired while it was the leader.") {
            $0.leaseLapses
        },
        .counter("handovers", "handovers_total", "Leadership handovers this node started.") { $0.handovers },
        .counter("vipAcquisitions", "vip_acquisitions_total", "Times this node acquired the VIP.") {
            $0.vipAcquisitions
        },
        .counter("vipLosses", "vip_losses_total", "Times this node released the VIP.") { $0.vipLosses },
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
        .counter(nil, "notify_commands_total", "Runs of the notify command, by result.") { $0.done }
            .labelled("result", "done"),
        .counter(nil) { $0.failed }.labelled("result", "failed"),
        .counter(nil) { $0.killed }.labelled("result", "killed"),
        .counter(nil, "notify_dropped_events_total", "Events dropped because the notify command's queue was full.") {
            $0.dropped
        },
    ]

    static let statusPort: [Metric<StatusReport.StatusPort>] = [
        .counter("denied", "status_denied_total", "Wrong admin tokens and passwords sent to the status port.") {
            $0.denied
        },
        .counter("turnedAway", "status_turned_away_total", "Connections rejected because the status port was full.") {
            $0.turnedAway
        },
    ]

    static let process: [Metric<ProcessMetrics>] = [
        .gauge("residentBytesMax") { $0.residentBytesMax },
        Metric(.counter, "cpuSeconds", "process_cpu_seconds_total", "User and system time of all threads.") {
            .number($0.cpuSeconds, decimals: 3)
        },
        .gauge(nil, "process_resident_memory_max_bytes", "Largest resident set so far.") { $0.residentBytesMax },
        Metric(.gauge, "cpuLimit", "process_cpu_limit", "CPUs that this process may use.") {
            .number($0.cpuLimit, decimals: 3)
        },
        .counter(
            "cpuStandstills", "process_cpu_standstills_total", "Times this process was throttled at its CPU limit."
        ) {
            $0.cpuStandstills
        },
        Metric(.gauge, "cpuStolen", "cpu_stolen_ratio", "Recent CPU steal time of this machine, 0 to 1.") {
            .number($0.cpuStolen, decimals: 3)
        },
    ]

    static let control: [Metric<TurnMeter.Turn>] = [
        Metric(
            .gauge, "turnSecondsMax", "control_turn_seconds_max",
            "Longest control loop iteration in the last one to two minutes; it delays heartbeats."
        ) { .number(Double($0.span) / 1e9, decimals: 6) },
        Metric(
            .gauge, "turnCPUSecondsMax", "control_turn_cpu_seconds_max",
            "Most CPU time of a control loop iteration in the last one to two minutes; excludes stalls."
        ) { .number(Double($0.computed) / 1e9, decimals: 6) },
    ]
}
