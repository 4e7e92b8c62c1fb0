// HAProxyKnown: haproxy directives that map to no configuration key. Either Triad behaves the same by default, or it
// has no equivalent and the note says what to do instead.
//
// "Not needed" promises that clients, servers and operators notice no difference. DIFFERS promises that it works
// and that clients are safe. Anything else is NOT CONVERTED.

enum HAProxyKnown {
    /// The outcome for a line that no converter handles. Consumes the words that the matching entry covers.
    static func outcome(_ words: inout ImportWords) -> ImportNote.Outcome {
        if let outcome = table.outcome(&words) { return outcome }
        if families.contains(where: { words.keyword.hasPrefix($0) }) {
            return .notConverted("Triad doesn't have this extension")
        }
        return .notConverted("unknown directive; look for an equivalent in cluster/docs/reference/keys.md")
    }

    private static let families = ["51degrees-", "deviceatlas-", "wurfl-", "lua-", "profiling.", "httpclient."]
    private static let table = ImportTable(notNeeded: notNeeded, differs: differs, notConverted: notConverted)

    static let tls =
        "add certificates: [{ file: … }] and set tls: true on the frontend, or give it its own tls (see cluster/docs/https.md)"

    private static let notNeeded: [ImportTable.Reason] = [
        (
            "the service manager handles this; see cluster/triad.service",
            [
                "daemon", "user *", "group *", "uid *", "gid *", "chroot *", "pidfile *", "ulimit-n *",
                "fd-hard-limit *",
                "master-worker …", "mworker-max-reloads *", "set-dumpable", "strict-limits", "insecure-fork-wanted",
                "insecure-setuid-wanted", "numa-cpu-mapping",
            ]
        ),
        (
            "Triad runs one thread per core and leaves scheduling to the kernel",
            ["nbproc *", "cpu-map …", "thread-groups *", "thread-group …", "bind-process …", "busy-polling"]
        ),
        (
            "this has no effect on traffic",
            [
                "quiet", "debug", "zero-warning", "expose-experimental-directives", "node *", "description …", "id *",
                "guid *", "localpeer *",
            ]
        ),
        (
            "Triad always uses epoll, and splices long streams automatically",
            [
                "noepoll", "nopoll", "nokqueue", "noevports", "nosplice", "noreuseport", "nogetaddrinfo", "maxpipes *",
                "option splice-auto", "option splice-request", "option splice-response", "no-memory-trimming",
            ]
        ),
        ("each node schedules its checks independently", ["spread-checks *", "max-spread-checks *"]),
        (
            "memory, threads and pools need no tuning",
            [
                "tune.buffers.limit *", "tune.buffers.reserve *", "tune.maxrewrite *", "tune.maxaccept *",
                "tune.maxpollevents *",
                "tune.memory.hot-size *", "tune.pattern.cache-size *", "tune.pipesize *", "tune.pool-high-fd-ratio *",
                "tune.pool-low-fd-ratio *", "tune.rcvbuf.client *", "tune.rcvbuf.server *", "tune.sndbuf.client *",
                "tune.sndbuf.server *", "tune.recv_enough *", "tune.runqueue-depth *", "tune.sched.low-latency *",
                "tune.fd.edge-triggered *", "tune.idle-pool.shared *", "tune.idletimer *",
                "tune.h2.header-table-size *",
                "tune.h2.initial-window-size *", "tune.ssl.cachesize *", "tune.ssl.force-private-cache",
                "tune.ssl.maxrecord *",
                "tune.ssl.hard-maxrecord *", "tune.ssl.ssl-ctx-cache-size *", "tune.ssl.lifetime *",
                "tune.peers.max-updates-at-once *",
                "tune.vars.global-max-size *", "tune.vars.proc-max-size *", "tune.vars.reqres-max-size *",
                "tune.vars.sess-max-size *",
                "tune.vars.txn-max-size *", "tune.http.cookielen *", "max-keep-alive-queue *", "backlog *",
            ]
        ),
        (
            "the nodes replicate server health, drains and weights, and store them on disk",
            [
                "server-state-file *", "server-state-base *", "server-state-file-name …",
                "load-server-state-from-file *",
            ]
        ),
        (
            "every node serves a live status page with all details",
            [
                "stats enable", "stats refresh *", "stats realm *", "stats hide-version", "stats show-legends",
                "stats show-node …",
                "stats show-desc …", "stats show-modules", "stats timeout *", "stats maxconn *", "stats bind-process …",
            ]
        ),
        (
            "retries always go to another server",
            ["option redispatch", "option redispatch *", "redispatch"]
        ),
        ("connections without a request aren't logged", ["option dontlognull"]),
        ("every health change is recorded as an event in the log and the status", ["option log-health-checks"]),
        (
            "Triad uses keep-alive connections",
            ["option http-keep-alive", "option http-pretend-keepalive", "option idle-close-on-response"]
        ),
        ("Triad forwards data without delay", ["option http-no-delay", "option nolinger"]),
        (
            "Triad enables TCP keepalive and otherwise uses the kernel's defaults",
            [
                "option tcp-smart-accept", "option tcp-smart-connect", "option tcpka", "option clitcpka",
                "option srvtcpka",
            ]
        ),
        ("counters are updated continuously", ["option contstats"]),
        ("each bind becomes a frontend with its own statistics", ["option socket-stats"]),
        ("this only selects haproxy's internal HTTP representation", ["option http-use-htx"]),
        ("Triad has no tarpit", ["timeout tarpit *"]),
        ("Triad doesn't send email", ["timeout mail *"]),
        (
            "Triad inspects a connection as soon as its first bytes arrive",
            ["tcp-request inspect-delay *", "tcp-response inspect-delay *"]
        ),
        ("paths are relative to the configuration file", ["default-path config", "default-path parent"]),
        (
            "Triad has no DHE ciphers, which these parameters are for",
            ["tune.ssl.default-dh-param *", "ssl-dh-param-file *"]
        ),
        ("stickCookie derives its values from the gossip key", ["dynamic-cookie-key *"]),
        ("only servers with minconn use this", ["fullconn *"]),
    ]

    private static let differs: [ImportTable.Reason] = [
        (
            "Triad accepts admin commands on the status port; see `triad help` for drain, weight, maint, add and others",
            ["stats socket …", "stats admin …"]
        ),
        (
            "Triad's compression has fixed levels, and no limits on its rate or memory",
            [
                "tune.comp.maxlevel *", "tune.zlib.memlevel *", "tune.zlib.windowsize *", "maxcomprate *",
                "maxcompcpuusage *", "maxzlibmem *",
            ]
        ),
        (
            "Connection alone decides whether a connection stays open; Proxy-Connection isn't forwarded",
            ["option http-use-proxy-header"]
        ),
        ("the status page shows all frontends and backends", ["stats scope *"]),
        (
            "server connections stay open and are shared; set reuse: \"never\" to give each client its own",
            ["option http-server-close"]
        ),
        (
            "connections to clients and servers stay open between requests, and each request is balanced",
            ["option httpclose", "option forceclose", "option http-tunnel", "option prefer-last-server"]
        ),
        (
            lines,
            [
                "tune.http.logurilen *", "log-format …", "log-format-sd …", "error-log-format …", "capture …",
                "declare …", "option httpslog", "option logasap",
            ]
        ),
        ("the access log has all requests, at one level", ["option dontlog-normal", "option log-separate-errors"]),
        (
            "log lines always have the tag triad and this machine's host name",
            ["log-tag *", "log-send-hostname", "log-send-hostname *"]
        ),
        ("timeouts.drain sets how long a stopping node keeps serving", ["grace *"]),
        ("traffic in either direction resets the inactivity timeouts", ["option independent-streams"]),
        ("OpenSSL computes handshakes in the worker threads", ["ssl-mode-async"]),
        ("the limit is fixed at 100 concurrent streams per connection", ["tune.h2.max-concurrent-streams *"]),
        ("idle new connections are closed after timeouts.request", ["option http-ignore-probes"]),
        (
            "a server that responds 404 to its check is down; it can ask to be drained with X-Triad-State: drain",
            ["http-check disable-on-404"]
        ),
        (
            "the kernel's settings control TCP keepalive timing",
            [
                "clitcpka-cnt *", "clitcpka-idle *", "clitcpka-intvl *", "srvtcpka-cnt *", "srvtcpka-idle *",
                "srvtcpka-intvl *",
            ]
        ),
    ]

    static let rewrite =
        "rules can't express this; see rules in cluster/docs/routing.md, or do it on the servers"
    static let lines = "the access log isn't customizable; log.access has two formats, \"json\" and \"haproxy\""
    static let source =
        "the kernel chooses the source address; a TCP frontend with forward: \"kernel\" and keepSource shows servers the client's"
    static let limits = "configure per-client rate limits in frontends[].perSource"
    private static let strict =
        "HTTP parsing is always strict: a request that violates RFC 9112 gets 400, and such a response becomes 502"
    static let checks = "a check can send only one request, to one port"

    private static let notConverted: [ImportTable.Reason] = [
        (
            "limits are set per client, backend and server; use frontends[].perSource and maxConnections",
            [
                "maxconnrate *", "maxsessrate *", "maxsslconn *", "maxsslrate *", "rate-limit …",
            ]
        ),
        (
            "configure OpenSSL's providers and engines in openssl.cnf",
            ["ssl-engine …", "ssl-propquery *", "ssl-provider *", "ssl-provider-path *"]
        ),
        (
            "put the chain in the certificate file, and the key in the same file or in one of the same name with .key",
            [
                "issuers-chain-path *", "ssl-load-extra-files …", "ssl-load-extra-del-ext", "ssl-skip-self-issued-ca",
            ]
        ),
        (
            strict,
            [
                "option accept-invalid-http-request", "option accept-invalid-http-response",
                "option accept-unsafe-violations-in-http-request", "option accept-unsafe-violations-in-http-response",
                "h1-accept-payload-with-any-method", "h2-workaround-bogus-websocket-clients",
            ]
        ),
        (
            rewrite,
            [
                "http-request …", "http-response …", "http-after-response …", "h1-case-adjust …",
                "h1-case-adjust-file *",
                "option h1-case-adjust-bogus-client", "option h1-case-adjust-bogus-server",
                "option http-restrict-req-hdr-names *", "reqadd …", "rspadd …", "rsprep …", "rspirep …",
            ]
        ),
        (
            "later rules also apply to these requests; add them to those rules as exceptions, with `unless`",
            ["reqallow …", "reqiallow …", "reqpass …", "reqipass …"]
        ),
        ("Triad doesn't check responses for cacheable cookies", ["option checkcache"]),
        (
            "a client whose server is down is always sent to another server",
            ["option persist", "persist …"]
        ),
        (
            "requests go only to the backend's configured servers, chosen by its balance setting",
            [
                "option transparent", "transparent", "dispatch *", "option http_proxy",
                "use-fcgi-app *",
            ]
        ),
        ("servers aren't told which address the client connected to", ["option originalto …"]),
        (
            "unsupported check type; check.type can be http, tcp, tls, icmp, postgresql, mysql, redis, smtp, grpc, ldap or dns",
            ["external-check …", "option external-check", "option spop-check"]
        ),
        (checks, ["http-check …", "tcp-check …"]),
        (HAProxyStickTable.remedy, ["stick …", "appsession …"]),
        ("Triad has only `compression algo` and `compression type`, for responses", ["compression …"]),
        ("filters, variables, scripts and caches aren't supported", ["filter …", "set-var …", "set-var-fmt …"]),
        (
            "errors can't be redirected; set custom error pages in frontends[].errorPages",
            ["errorloc …", "errorloc302 …", "errorloc303 …"]
        ),
        ("set custom error pages in frontends[].errorPages, one file per status", ["http-error …"]),
        (
            "use /health (liveness) or /ready (readiness) on the status port",
            ["monitor …", "monitor-net *", "monitor-uri …"]
        ),
        (source, ["source …"]),
        ("Triad doesn't send email; use the Prometheus alerts in cluster/alerts.yml", ["email-alert …"]),
        (
            "Triad retries requests that are safe to repeat when a server fails, but never because of a response status",
            ["retry-on …"]
        ),
        (
            "Triad has no such connection action; see frontends[] in cluster/docs/reference/keys.md",
            ["tcp-request …", "tcp-response …"]
        ),
        (
            "a backend can discover servers from only one DNS name (discover); list any other servers individually",
            ["server-template …"]
        ),
        ("a server needs a name, an address and a port", ["server …"]),
        ("Unix sockets aren't supported", ["unix-bind …"]),
        ("the PROXY header of a check always uses the LOCAL command", ["pp2-never-send-local"]),
        ("write the values directly into the configuration", ["resetenv …"]),
        ("use absolute file paths", ["default-path …"]),
    ]

    /// Outcomes for whole sections that aren't converted line by line.
    static let sections: [String: ImportNote.Outcome] = [
        "peers": .notNeeded("the nodes replicate and store their state themselves"),
        "userlist": .notNeeded("a userlist has no effect by itself; see the lines that use http_auth"),
        "mailers": .notConverted("Triad doesn't send email; use the Prometheus alerts in cluster/alerts.yml"),
        "program": .notConverted("use the service manager to run other programs"),
        "cache": .notConverted("Triad has no cache"),
        "ring": .notConverted("log.access can write to stderr, a file or syslog"),
        "log-forward": .notConverted("Triad doesn't forward syslog messages"),
        "log-profile": .differs(lines),
        "fcgi-app": .notConverted("servers must use HTTP/1.1 or HTTP/2"), "crt-store": .notConverted(tls),
        "crt-list": .notConverted(tls), "acme": .notConverted(tls),
        "traces": .notNeeded("traces have no effect on traffic"),
    ]
}
