// HAProxyServer: parses the options of a `server` or `default-server` line. A server inherits the options of earlier
// `default-server` lines and may override them: `no-backup`, `no-check`.

import Proxy

/// The options of `server` and `default-server`.
struct HAProxyServerOptions: Sendable, Equatable {
    var weight: Int?
    /// Milliseconds.
    var interval: Int?
    var rise: Int?
    var fall: Int?
    var isChecked = false
    /// `track`: the server has the health of another one.
    var isTracking = false
    var isDisabled = false
    var isBackup = false
    var maxConnections: Int?
    /// Milliseconds.
    var slowStart: Int?
    private var sendProxy: String?
    /// A version 2 header has the TLS extensions.
    private var describesTLS = false
    /// `check-send-proxy`: checks send a PROXY header, whatever their destination.
    var greetsInChecks = false
    /// Where the check goes, if not to the server's own port and address.
    var checkPort: UInt16?
    var checkAddress: String?
    var resetsWhenDown = false
    /// `on-marked-up shutdown-backup-sessions`.
    var resetsBackups = false
    /// The server has a value for the section's `cookie`.
    var hasCookie = false
    var tls = HAProxyServerTLS()
    /// The `resolvers` section that resolves the server's name.
    var resolvers: String?
    /// `pool-max-conn 0`, `pool-purge-delay 0`: no connection is kept for other clients.
    var keepsNone = false
    /// `proto h2`.
    var isHTTP2 = false
    /// The value of `observe`, and `error-limit`.
    var observes: String?
    var errorLimit = 10

    /// The value of `sendProxy`.
    var proxyHeader: String? { sendProxy == "v2" && describesTLS ? "v2-ssl" : sendProxy }
    /// haproxy never marks the server down.
    var isAlwaysUp: Bool { !isChecked && !isTracking }
    /// Requests to the server use HTTP/2.
    var getsHTTP2: Bool { isHTTP2 || tls.isOn && tls.offersHTTP2 }

    private static let tlsExtensions: Set<Substring> = ["ssl", "cert-cn", "ssl-cipher", "authority"]

    private static let others = ImportTable(
        notNeeded: [
            ("servers are identified by name", ["id *", "guid *"]),
            ("names are resolved periodically", ["init-addr *"]),
            ("Triad uses the kernel's defaults", ["tfo", "no-tfo"]),
            ("connection pools need no tuning", ["pool-purge-delay *", "pool-max-conn *", "pool-low-conn *"]),
            ("connection pools need no tuning", ["check-reuse-pool", "no-check-reuse-pool"]),
            ("stickCookie derives opaque values from the server IDs", ["cookie *"]),
            ("timeouts.server and timeouts.tunnel close stalled connections", ["tcp-ut *"]),
            ("Triad has no stick tables", ["stick", "non-stick"]),
            ("maxConnections is always strict", ["strict-maxconn"]),
            (
                "this applies only to agent-check",
                ["agent-inter *", "agent-port *", "agent-addr *", "agent-send *", "no-agent-check"]
            ),
        ],
        differs: [
            ("while a server's health is changing, checks run at a quarter of inter", ["fastinter *"]),
            ("down servers are checked at the normal interval", ["downinter *"]),
            ("the number of requests per connection isn't limited", ["max-reuse *"]),
            ("limits don't vary with load; only maxconn is used", ["minconn *"]),
            ("the queue limit is set per backend (queue), and requests wait until they time out", ["maxqueue *"]),
            ("Triad uses addresses of both families, and its checks tell which ones work", ["resolve-prefer *"]),
            ("a name's addresses are used once each", ["resolve-opts *"]),
            (
                "backends[].outlier ejects a server whose requests fail for up to 4s at a time, and checks it",
                ["observe *"]
            ),
            ("an ejected server is checked at once, and only its check marks it down", ["on-error *"]),
        ],
        notConverted: [
            (
                "agent checks aren't supported; a server can request a drain in its check response (X-Triad-State: drain)",
                ["agent-check"]
            ),
            ("each backend runs its own check and can't track another", ["track *"]),
            (HAProxyKnown.source, ["source *", "usesrc *"]),
            ("the kernel chooses the outgoing interface", ["interface *"]),
            ("servers must use HTTP/1.1 or HTTP/2", ["proto *"]),
            ("a server can't be replaced by a redirect", ["redir *"]),
            ("checks use HTTP/1.1", ["check-proto *"]),
            ("WebSockets always use HTTP/1.1 to servers", ["ws *"]),
            ("SOCKS isn't supported; Triad connects to servers directly", ["socks4 *", "check-via-socks4"]),
            ("Triad connects to servers from its own network namespace", ["namespace *"]),
            ("Triad uses all addresses of a name", ["resolve-net *"]),
            (
                "Triad's PROXY header has only the extensions ssl, cert-cn, ssl-cipher and authority",
                ["proxy-v2-options *"]
            ),
            ("log servers aren't supported", ["log-proto *", "log-bufsize *"]),
            ("shards divide stick tables among peers, and stick tables aren't supported", ["shard *"]),
        ])

    /// Parses all options, and adds a note for each that maps to no configuration key.
    mutating func read(_ words: inout ImportWords, shown: String, _ notes: inout ImportNotes) {
        while let option = words.read() {
            if tls.read(option, &words, shown, &notes) || turnOff(option) || readOption(option, &words) { continue }
            var (value, outcome) =
                Self.others.outcome(ofOption: option, &words)
                ?? (nil, .notConverted("servers have no equivalent option; see cluster/docs/reference/keys.md"))
            // `init-addr` with an IP address: a fallback while the name doesn't resolve.
            if option == "init-addr", value?.contains(where: ".:".contains) == true {
                outcome = .notConverted("there is no fallback address; the server is unused until its name resolves")
            }
            notes.add(words.line.number, Self.directive(shown, option, value), outcome)
        }
    }

    static func directive(_ shown: String, _ option: String, _ value: String?) -> String {
        "\(shown) … \(option)" + (value.map { " \($0)" } ?? "")
    }

    /// Applies an option that turns off an option of `default-server`. Returns false for any other.
    private mutating func turnOff(_ option: String) -> Bool {
        switch option {
        case "no-check": isChecked = false
        case "enabled": isDisabled = false
        case "no-backup": isBackup = false
        case "no-send-proxy", "no-send-proxy-v2", "no-send-proxy-v2-ssl", "no-send-proxy-v2-ssl-cn": sendProxy = nil
        case "no-check-send-proxy": greetsInChecks = false
        default: return false
        }
        return true
    }

    private mutating func readOption(_ option: String, _ words: inout ImportWords) -> Bool {
        switch option {
        case "check": isChecked = true
        case "track":
            isTracking = true
            return false
        case "observe":
            observes = words.next
            return false
        case "disabled": isDisabled = true
        case "backup": isBackup = true
        case "resolvers": resolvers = words.read()
        case "send-proxy": sendProxy = "v1"
        case "send-proxy-v2": sendProxy = "v2"
        case "send-proxy-v2-ssl", "send-proxy-v2-ssl-cn": (sendProxy, describesTLS) = ("v2", true)
        case "proxy-v2-options":
            let (wanted, known) = (Set((words.next ?? "").split(separator: ",")), Self.tlsExtensions)
            describesTLS = describesTLS || !wanted.isDisjoint(with: known)
            return wanted.isSubset(of: known) && words.read() != nil
        case "check-send-proxy": greetsInChecks = true
        case "on-marked-down" where words.accept("shutdown-sessions"): resetsWhenDown = true
        case "on-marked-up" where words.accept("shutdown-backup-sessions"): resetsBackups = true
        case "cookie":
            hasCookie = true
            return false
        case "pool-max-conn" where words.accept("0"), "pool-purge-delay" where words.accept("0"): keepsNone = true
        case "proto" where words.accept("h2"): isHTTP2 = true
        case "addr":
            guard let address = words.next.flatMap({ SocketAddress(address: $0, port: 0) }) else { return false }
            _ = words.read()
            checkAddress = address.host
        default: return readNumber(option, &words) || readDuration(option, &words)
        }
        return true
    }

    private mutating func readNumber(_ option: String, _ words: inout ImportWords) -> Bool {
        let ranges = [
            "weight": 0...256, "maxconn": 0...1_000_000, "rise": 1...Int.max, "fall": 1...Int.max, "port": 1...65535,
            "error-limit": 1...Int.max,
        ]
        guard let number = ranges[option].flatMap({ words.readNumber($0) }) else { return false }
        switch option {
        case "weight": weight = number
        // 0 is no limit.
        case "maxconn": maxConnections = number == 0 ? nil : number
        case "rise": rise = min(number, 100)
        case "error-limit": errorLimit = min(number, 100)
        case "fall": fall = min(number, 100)
        default: checkPort = UInt16(clamping: number)
        }
        return true
    }

    private mutating func readDuration(_ option: String, _ words: inout ImportWords) -> Bool {
        guard option == "slowstart" || option == "inter", let span = words.next.flatMap(HAProxyTime.milliseconds),
            option == "inter" ? span > 0 : span <= 3_600_000
        else { return false }
        _ = words.read()
        if option == "inter" { interval = span } else { slowStart = span == 0 ? nil : max(span, 100) }
        return true
    }
}
