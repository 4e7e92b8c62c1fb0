// ForeignKeys: the words that nginx, haproxy, Caddy and Traefik use for Triad's keys, for the message about an unknown key.

enum ForeignKeys {
    /// The other proxies' words, without case and separators, and an example that begins with Triad's key.
    private static let examples: [(words: String, example: String)] = [
        ("deny block forbid reject return respond", "answer: 403"),
        ("deny block forbid", "reject: true"),
        ("allow allowlist whitelist ipallowlist ipwhitelist sourcerange", #"notFrom: ["10.0.0.0/8"], answer: 403"#),
        ("deny allow acl acls middlewares", #"rules: [{ path: "/admin", notFrom: ["10.0.0.0/8"], answer: 403 }]"#),
        ("upstream upstreams services pools", #"backends: [{ name: "web", servers: ["10.0.0.21:8080"] }]"#),
        ("upstream service proxypass reverseproxy defaultbackend usebackend", #"backend: "web""#),
        ("upstream upstreams targets members endpoints", #"servers: ["10.0.0.21:8080"]"#),
        ("listen listeners entrypoints", #"frontends: [{ name: "http", port: 80, backend: "web" }]"#),
        ("listen bind", "port: 80"),
        ("servername domain domains", #"host: "shop.example.com""#),
        ("servername domain domains host location routers", #"routes: [{ host: "shop.example.com", backend: "web" }]"#),
        ("location prefix", #"path: "/api""#),
        ("stripprefix", #"stripPath: "/api""#),
        ("rewrite", #"replacePath: "/new""#),
        ("basicauth authbasic htpasswd", #"users: "users.htpasswd""#),
        ("proxysetheader headerup", #"setRequestHeaders: { "X-Site": "shop" }"#),
        ("addheader headerdown", #"setResponseHeaders: { "X-Frame-Options": "DENY" }"#),
        ("proxyredirect", "rewriteLocation: true"),
        (
            "proxycookiepath proxycookiedomain proxycookieflags",
            #"replaceResponseHeaders: { "Set-Cookie": { "$": "; Secure" } }"#
        ),
        ("healthcheck health httpchk", #"check: { type: "http", path: "/health" }"#),
        ("algorithm lbpolicy strategy", #"balance: "leastconn""#),
        ("sticky cookie affinity", #"stickCookie: "server""#),
        ("ssl https", "tls: true"),
        ("gzip encode", "compress: true"),
        ("proxyrequestbuffering requestbuffers httpbufferrequest", #"bufferBody: "1MiB""#),
        ("lbtryduration", #"waitForServer: "20s""#),
        ("maxconn maxconns", "maxConnections: 1000"),
        ("accesslog", #"access: { to: "/var/log/triad/access.log" }"#),
    ]

    /// The settings that Triad has in another place, or doesn't have.
    private static let elsewhere: [(words: String, advice: String)] = [
        ("stripprefix", #"give the backend rules: [{ path: "/api", stripPath: "/api" }]"#),
        ("middlewares", #"give the backend rules: [{ path: "/admin", answer: 403 }]"#),
        ("clientmaxbodysize", #"write limits: { requestBody: "10MiB" } in a backend, or at the top level"#),
        ("accesslog", #"write log: { access: { to: "/var/log/triad/access.log" } } at the top level"#),
        ("include includes import", "Triad reads one file: copy the keys into it, or generate the file from its parts"),
        (
            "root fileserver tryfiles static",
            "give a backend files: true in place of servers, and run `triad publish BACKEND FOLDER`"
        ),
        (
            "fastcgi fastcgipass phpfastcgi",
            "Triad doesn't speak FastCGI: run a web server in front of PHP, and list it in a backend's servers"
        ),
        ("websocket websockets", "remove it: WebSockets work without a setting"),
        ("http3 h3 quic", "remove it: Triad has no HTTP/3, and browsers use HTTP/2 instead"),
        ("withoutQuorum", #"write leadership: { withoutQuorum: "serve" } at the top level"#),
    ]

    /// What to write in an object with these keys; nil if the word means nothing there.
    static func advice(for key: String, in known: [String]) -> String? {
        let word = key.lowercased().filter(\.isLetter)[...]
        let all = examples.filter { $0.words.split(separator: " ").contains(word) }.map(\.example)
        if let found = all.first(where: { known.contains(String($0.prefix { $0 != ":" })) }) {
            return "write it like this: \(found)"
        }
        return elsewhere.first { $0.words.split(separator: " ").contains { $0 == word || $0 == key } }?.advice
            ?? ruleAdvice(for: key, in: known)
    }

    /// For a key of rules that stands in a route, or beside `rules`.
    private static func ruleAdvice(for key: String, in known: [String]) -> String? {
        let isNearRules = known.contains("rules") || known == Configuration.Route.keyTable.names
        let isRuleKey = Configuration.RequestRule.keyTable.names.contains(key)
        guard isNearRules, isRuleKey, key != "backend" else { return nil }
        return "it belongs in a rule of the frontend or the backend: rules: [{ \(key): … }]"
    }
}
