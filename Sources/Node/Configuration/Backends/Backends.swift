// Backends: `backends` and their `servers`. Most keys map directly to the data plane's settings.

import Gossip
package import NodeSupport
package import Proxy

extension Configuration {
    /// A pool of servers. The members of `BackendSettings` can be read directly on it.
    @dynamicMemberLookup
    package struct Backend: Sendable, Equatable {
        /// Complete after parsing, except for the values that `proxySettings` adds.
        var settings = BackendSettings(name: "")
        var check = ProbeSettings()
        package var servers: [Server] = []
        /// Every address of this name is a server, too.
        package var discovery: HostName?
        /// For HTTP frontends only; nil without sticky sessions.
        package var stickCookie: StickCookie?
        /// The default limit on requests in flight (TCP: connections) per node and server; nil is unlimited.
        package var maxConnections: Int?
        /// Health checks are ignored while fewer than this percentage of servers are up; nil disables panic mode.
        var panicThreshold: Int?
        /// nil: the top-level key decides.
        var adaptive: Bool?
        /// A percentage, or 0 for no bound; nil: `hashOn` decides.
        var hashBound: Int?
        package var minServers = 1
        /// nil without autoscaling.
        package var autoscale: ScalingRules?
        var timeouts: OwnTimeouts = [:]
        var checkTLS = CheckTLS.automatic
        package var requestRules: [RequestRule] = []
        /// The labels that define the backend, in words; nil for a backend of the file.
        package var origin: String?

        package subscript<Value>(dynamicMember path: KeyPath<BackendSettings, Value>) -> Value {
            settings[keyPath: path]
        }

        // WHY not through the subscript: these are read for each server, and a key path is resolved at run time.
        package var name: String { settings.name }
        package var balance: Balance { settings.rules.balance }
        package var isChecked: Bool { if case .disabled = check.kind { false } else { true } }
        package var slowStartMs: Int { settings.rules.slowStartMs }
        package var serverWaitMs: Int { settings.rules.serverWaitMs }
        package var outlier: OutlierSettings? { settings.rules.outlier }

        /// The indexes of the login services that the rules ask.
        package var loginBackends: [Int] { settings.requestRules.flatMap(\.backends) }

        static let keyTable = KeyTable("backends[]", "A pool of servers, or a static site.", Backend()) {
            Key(
                "name", \.settings.name, .name("a backend"),
                "The name of the backend. Commands refer to its servers as `BACKEND/SERVER`.", onChange: .sample,
                required: "a name for this backend: name: \"api\"")
            Key(
                "files", optional: \.settings.files, .files,
                "Serves the static site that `triad publish` stores. The only other keys are then `name`, `rules` and `limits`.",
                onChange: .canary)
            Key(
                "check", \.check,
                Form(
                    .either([.constant(false), .object(ProbeSettings.keyTable)]),
                    digested: { ProbeSettings.keyTable.digested($0) }, read: { $1.check($0) }),
                "The health check. By default a server is up if it accepts TCP connections. With `false` it is always up.",
                onChange: .trial
            )
            Key(
                "tls", optional: \.settings.tls, .servers,
                "Connects to servers over TLS and verifies their certificates. By default on for `https://` servers, and off for others.",
                onChange: .trial.consent(if: .removed, "send requests unencrypted"))
            Key(
                "servers", \.servers,
                Form(
                    .list(.either(["ADDRESS", .object(Server.keyTable, name: "SERVER")])),
                    digested: { Server.digested($0) }),
                "The servers. Required unless `discover` or `files` is set. Use `[]` if all servers are added at run time.",
                onChange: .trial)
            Key(
                "discover", optionalObject: \.discovery, HostName.keyTable,
                "DNS service discovery: creates a server for each address of a name. Off by default.", onChange: .trial,
                read: { $1.discovery($0) },
                digested: { .optional($0?.description) })
            Key(
                "rules", \.requestRules,
                Form(
                    .list(.object(RequestRule.keyTable, name: "RULE")), digested: { .objects(RequestRule.keyTable, $0) }
                ),
                "Rules for every request that any frontend, route or rule sends to this backend. They have the keys of a frontend's rules except `backend`, and see the request with the frontend's changes.",
                onChange: .sample
            )
            Key(
                "compress", \.settings.compression, .backendCompression,
                "Overrides the frontend's `compress` for this backend's responses.", onChange: .canary)
            Key(
                "sendProxy", optional: \.settings.rules.sendProxy, .choice("PROXY header"),
                "Sends a PROXY protocol header of this version to servers. `v2-ssl` also describes the client's TLS connection. Off by default.",
                onChange: .trial
            )
            Key(
                "stickCookie", \.stickCookie,
                Form(.either(["NAME", .object(StickCookie.keyTable)]), digested: { $0?.digested ?? .bytes([]) }),
                "Sticky sessions: the cookie that keeps each client on one server. Needs a gossip key. Off by default.",
                onChange: .canary.consent(if: .cookieChanged, "move clients to servers that lack their sessions"))
            Key(
                "balance", \.settings.rules.balance, .choice("balance", instead: otherBalances),
                "The balancing algorithm. `roundrobin`: in turn, by weight. `leastconn`: fewest requests in flight. `random`: the less busy of two. `hash`: consistent hashing of `hashOn`. `first`: the first server below its `maxConnections`. `single`: one server at a time, agreed by the cluster, as databases need.",
                onChange: .canary.consent(if: .was("single"), Impact.addsWriter).consent(
                    if: .becomes("single"), "reset connections"
                ).consent(if: .was("hash"), "move clients to servers that lack their sessions")
            )
            Key(
                "hashOn", \.settings.hashOn, .hashOn,
                "The hash key for `balance: \"hash\"`. Requests with the same key go to the same server. By default the client's address.",
                onChange: .canary.consent(if: .altered, "move clients to servers that lack their sessions")
            ).unless { needsHash($0, "hashOn") }
            Key(
                "hashBound", optional: \.hashBound, .hashBound,
                "For `balance: \"hash\"`: a server above this percentage of the average load passes requests to others. By default `\"125%\"` with `hashOn: \"uri\"`, and otherwise `\"none\"`.",
                onChange: .canary
            ) { .number($0 ?? 0) }.firstDefault { $0.hashBound == uriHashBound }.unless { needsHash($0, "hashBound") }
            Key(
                "backups", \.settings.rules.usesOneBackup, .words("all", "first", "backups"),
                "Whether all `backup` servers get requests when no regular server is available, or only the first usable one. Open connections stay on a backup, so use `balance: \"single\"` for a database.",
                onChange: .canary.consent(if: .was("first"), Impact.addsWriter)
            )
            Key(
                "slowStart", \.settings.rules.slowStartMs, .longDelay,
                "The time over which a server that came up ramps up to its full weight. With `balance: \"hash\"`, it needs a `hashBound`. Off by default.",
                onChange: .harmless)
            Key(
                "maxConnections", optional: \.maxConnections, .limit,
                "The maximum number of concurrent requests (TCP: connections) from each node to each server. Further requests are queued. By default unlimited.",
                onChange: .canary
            ) { .number($0 ?? 0) }
            Key(
                "queue", \.settings.rules.queueMax,
                .number(0...65_536, "a queue length per worker (0 for no queue)"),
                "The maximum number of requests per worker that wait while all servers are at `maxConnections`, or for `waitForServer`. Further requests get 503. The default grows if CPU limits reduce the `workers`.",
                onChange: .canary
            ).marking { $0.settings.isQueueExplicit = true }
            Key(
                "waitForServer", \.settings.rules.serverWaitMs, .longDelay,
                "While no server is up or accepts connections, requests of all methods and TCP connections wait in the queue for this long. Off by default.",
                onChange: .harmless
            ).unless { $0.settings.queueMax == 0 ? "needs a queue to wait in; remove queue: 0" : nil }
            Key(
                "retries", object: \.settings.rules.retries, RetrySettings.keyTable,
                "Limits on retrying failed requests on other servers.", onChange: .canary)
            Key(
                "bufferBody", \.settings.rules.keptBodies.bufferedBytesMax, .size(0...BackendRules.bufferedBytesLimit),
                "Collects a request body up to this size (at most 16MiB) before a server is chosen, and sends it with its length. Larger bodies, gRPC and upgrades stream.",
                onChange: .canary
            )
            Key(
                "replayBody", \.settings.rules.keptBodies.replayBytesMax, .size(0...BackendRules.bufferedBytesLimit),
                "Keeps a streamed request body up to this size (at most 16MiB), so that it can be retried on another server.",
                onChange: .canary
            )
            Key(
                "adaptive", optional: \.adaptive, .flag,
                "Overrides the top-level `adaptive` for this backend. It has no effect with `balance: \"single\"` or kernel forwarding.",
                onChange: .canary)
            Key(
                "outlier", optionalObject: \.settings.rules.outlier, OutlierSettings.keyTable,
                "Outlier detection (passive health checks): ejects servers that pass their checks but fail requests. Off by default.",
                onChange: .canary,
                digested: { OutlierSettings.keyTable.digested($0 ?? OutlierSettings(errors: 0)) })
            Key(
                "panicThreshold", optional: \.panicThreshold, .percent(1...100),
                "Panic mode: if fewer than this percentage of servers are up, servers get requests even if their checks fail. Off by default.",
                onChange: .canary
            ) { .number($0 ?? 0) }.unless { needsSeveralServers($0, "panicThreshold") }
            Key(
                "minServers", \.minServers, .number(0...Limits.serversMax, "a number of servers"),
                "`triad evacuate` refuses a machine if fewer usable servers would be left, including backups. With 0 the backend may go down.",
                onChange: .harmless)
            Key(
                "autoscale", optionalObject: \.autoscale, ScalingRules.keyTable,
                "Adjusts the number of servers to the load. Off by default.", onChange: .canary,
                read: { $1.scaling($0) }
            ).unless { needsSeveralServers($0, "autoscale") }
            Key(
                "timeouts", \.timeouts, .ownTimeouts(Timeouts.backendKeyTable),
                "Overrides the top-level `timeouts` for this backend.", onChange: .canary)
            Key(
                "limits", object: \.settings.rules.limits, BackendLimits.keyTable,
                "Overrides the top-level `limits` for this backend.", onChange: .sample)
            Key(
                "reuse", \.settings.rules.reuse, .choice("value of reuse"),
                """
                Reuse of server connections. `safe`: clients share idle connections, except those authenticated with
                NTLM or Negotiate. `never`: each client has its own connections.
                """, onChange: .canary)
            Key(
                "http2", \.settings.rules.speaksHTTP2, .flag,
                "Uses HTTP/2 to servers, with or without TLS. gRPC requires it.", onChange: .canary)
            Key(
                "onDown", \.settings.rules.resetsWhenDown, .words("finish", "reset", "value of onDown"),
                "Whether the open connections of a server that goes down may `finish` or are `reset`.",
                onChange: .canary.consent(if: .was("reset"), "leave writers connected to a failed server").consent(
                    if: .becomes("reset"), "reset connections"))
            Key(
                "abortOnClose", \.settings.rules.abortsOnClose, .flag,
                "Aborts a request of any method as soon as its client closes the connection, unless the response has begun.",
                onChange: .canary)
            Key(
                "repairRedirects", \.settings.rules.repairsRedirects, .flag,
                "Repairs redirects to the server's own address and port, and those to the request's host that leave HTTPS or name the server's port.",
                onChange: .canary)
        }
    }

    package struct Server: Sendable, Equatable {
        package var id: String
        /// `unspecified` until the host name is resolved.
        package var address: SocketAddress
        /// nil if the configuration gives an IP address.
        package var hostName: HostName?
        /// 0…256; 0 means no new request.
        package var weight: Int
        /// Gets requests only while no other server of its backend is usable.
        package var isBackup: Bool
        /// Being down is no problem.
        var isSpare = false
        var machine: String?
        /// Overrides the backend's limit.
        var maxConnections: Int?
        /// The name in the server's certificate, overriding the backend's `tls.name` and `hostName`.
        var tlsName: String?
        /// Of a container behind a relay.
        package var relayKey: RelayKey?
        var check = ServerCheck()
        package var hasOwnCheck: Bool { check != ServerCheck() }

        package init(
            id: String = "", address: SocketAddress = .unspecified, hostName: HostName? = nil, weight: Int = 1,
            isBackup: Bool = false
        ) {
            self.id = id
            self.address = address
            self.hostName = hostName
            self.weight = weight
            self.isBackup = isBackup
        }

        static let keyTable = KeyTable(
            "backends[].servers[]",
            "One server of a backend. The short form `\"10.0.0.21:8080\"` has the id `10.0.0.21_8080`.", Server()
        ) {
            Key(
                "id", \.id, .name("a server"),
                "The name of the server. Commands refer to it as `BACKEND/SERVER`. By default it is made from `address`, as in `10.0.0.21_8080`.",
                onChange: .sample)
            Key(
                "address", \.target, .serverTarget,
                "The server's IP address or host name, and its port. It may begin with `http://`, or with `https://`, which turns on the backend's `tls`. Host names are resolved periodically.",
                onChange: .trial,
                required: "the server's address and port: address: \"10.0.0.21:8080\"")
            Key(
                "weight", \.weight, .number(0...Limits.weightMax, "a weight"),
                "The server's relative share of requests, from 0 to 256. With 0 it gets no new requests.",
                onChange: .sample)
            Key(
                "backup", \.isBackup, .flag, "The server gets requests only while no regular server is available.",
                onChange: .canary.consent(if: .removed, Impact.addsWriter))
            Key(
                "machine", optional: \.machine, .machine,
                "The node or hypervisor that this server's address goes down with, for `triad evacuate`.",
                onChange: .harmless)
            Key(
                "spare", \.isSpare, .flag,
                "The server is started only when needed, so no problem is reported while it is down.",
                onChange: .harmless)
            Key(
                "maxConnections", optional: \.maxConnections, .limit,
                "Overrides the backend's `maxConnections` for this server.", onChange: .canary
            ) { .number($0 ?? 0) }
            Key(
                "tls", optional: \.tlsName, .ownTLSName,
                "The name to verify in this server's certificate. By default the backend's `tls.name`, or else the host in `address`.",
                onChange: .trial
            )
            Key(
                "check", \.check, .serverCheck,
                "The `port` or `address` at which this server is checked. With `false` it isn't checked, and is always up.",
                onChange: .trial
            )
        }

        var names: ServerNames { ServerNames(host: hostName?.host, certificate: tlsName, relayKey: relayKey) }

        /// The `address` key as configured: an IP address or a host name.
        var target: Target {
            get { hostName.map { .name($0) } ?? .address(address) }
            set {
                switch newValue {
                case .address(let address): (self.address, hostName) = (address, nil)
                case .name(let name): (address, hostName) = (.unspecified, name)
                }
            }
        }

        enum Target: Sendable, Equatable, CustomStringConvertible {
            case address(SocketAddress)
            case name(HostName)

            var description: String {
                switch self {
                case .address(let address): address.description
                case .name(let name): name.description
                }
            }
        }

        static func digested(_ servers: [Server]) -> DigestValue {
            .composed {
                $0.varint(servers.count)
                $0.digest(.objects(keyTable, servers))
            }
        }
    }
}

extension RetrySettings {
    static let keyTable = KeyTable(
        "backends[].retries", "Limits on retrying failed requests on other servers.", RetrySettings()
    ) {
        Key(
            "max", optional: \.max, .number(0...7, "a limit"),
            "The maximum number of retries for one request, from 0 to 7. By default `limits.retries`.",
            onChange: .canary
        ) { .number(($0 ?? -1) + 1) }
        Key(
            "budget", \.budgetPercent, .percent(0...100),
            "The maximum share of retries, as a percentage of all requests.", onChange: .canary)
        Key(
            "perSecondMin", \.perSecondMin, .number(0...1000, "retries per second"),
            "The number of retries per second that each worker may make regardless of `budget`.", onChange: .canary)
    }
}

extension OutlierSettings {
    static let keyTable = KeyTable(
        "backends[].outlier", "Temporarily ejects servers that pass their health checks but fail requests.",
        OutlierSettings()
    ) {
        Key(
            "errors", \.errors, .number(1...1000, "consecutive errors"),
            "The number of consecutive errors after which a node ejects a server. All nodes then check the server at once.",
            onChange: .canary
        )
        Key(
            "statusErrors", \.countsStatus, .flag, "Counts responses with status 500 and above as errors too.",
            onChange: .canary)
    }
}

extension ConfigurationReader {
    struct FileBackend {
        var backend: Configuration.Backend
        /// The `address` value of each server, for error positions.
        var addresses: [Setting]
        var hasCheck: Bool
        var hasTLSKey = false
        /// The `rules` value.
        var rules: Setting?
        /// The `stickCookie` value.
        var stickCookie: Setting?
    }

    static let backendsExample =
        "the servers: backends: [{ name: \"api\", servers: [{ id: \"api_1\", address: \"10.0.0.21:8080\" }] }]"

    /// - Parameter hasKey: a gossip key exists, or its absence has already been reported.
    mutating func backends(_ setting: Setting?, hasKey: Bool) -> [FileBackend] {
        guard let setting, let elements = setting.elements("a list of backends", &report) else { return [] }
        var backends: [FileBackend] = []
        backends.reserveCapacity(elements.count)
        for element in elements {
            guard let (found, fields) = object(element, Configuration.Backend.keyTable) else { continue }
            var backend = found
            if let setting = fields.optional("name"), !backend.name.isEmpty, backendIndices[backend.name] != nil {
                report.add(setting, "another backend is named \"\(backend.name)\"; names must be unique")
            }
            if backend.servesFiles {
                refuseServerKeys(fields)
            } else if fields.optional("servers") == nil, fields.optional("discover") == nil {
                let example = "servers: [{ id: \"api_1\", address: \"10.0.0.21:8080\" }]"
                fields.reportMissing(
                    "servers", "the servers, or [] when all are added at run time: \(example)", &report)
            }
            let servers = servers(fields.optional("servers"), check: backend.check)
            backend.servers = servers.map(\.server)
            applySchemes(of: servers.map(\.setting), tls: fields.optional("tls"), to: &backend)
            if let setting = fields.optional("minServers"), backend.discovery == nil, backend.autoscale == nil,
                !servers.isEmpty, backend.minServers > servers.count
            {
                report.warn(
                    setting,
                    "the backend has only \(StatusText.count(servers.count, "server")), so `triad evacuate` refuses all its machines; write \(servers.count - 1) or less"
                )
            }
            // Another server can deliver the same URL, but lacks a client's session.
            backend.settings.rules.hashBoundPercent =
                backend.hashBound ?? (backend.hashOn == .uri ? Configuration.Backend.uriHashBound : 0)
            if let setting = fields.optional("http2"), backend.speaksHTTP2 {
                backend.settings.tls?.protocols = ["h2"]
                if backend.sendProxy != nil {
                    report.add(
                        setting,
                        "HTTP/2 shares connections between clients, but a PROXY header names one client; remove http2 or sendProxy"
                    )
                }
                if backend.settings.reuse == .never {
                    report.add(setting, "HTTP/2 shares connections between clients; remove http2 or reuse: \"never\"")
                }
            }
            backend.checkTLS = checkTLS(fields.optional("check")?.member("tls"), of: backend.check)
            if let named = backend.servers.first(where: { $0.tlsName != nil }), backend.tls == nil,
                backend.probe.tls == nil, let setting = fields.optional("servers")
            {
                report.add(
                    setting,
                    "\"\(named.id)\" has a tls.name, but the backend doesn't use TLS; add tls: true to the backend")
            }
            backend.stickCookie = stickCookie(fields.optional("stickCookie"), hasKey: hasKey, hashOn: backend.hashOn)
            backendIndices[backend.name] = backendIndices[backend.name] ?? backends.count
            backends.append(
                FileBackend(
                    backend: backend, addresses: servers.map(\.setting), hasCheck: fields.optional("check") != nil,
                    hasTLSKey: fields.optional("tls") != nil, rules: fields.optional("rules"),
                    stickCookie: fields.optional("stickCookie")))
        }
        // A rule may name a login service that comes later.
        for index in backends.indices where backends[index].rules != nil {
            let rules = requestRules(backends[index].rules, backends, ofBackend: true)
            (backends[index].backend.requestRules, backends[index].backend.settings.requestRules) = (
                rules, rules.map(\.settings)
            )
        }
        return backends
    }

    private mutating func servers(_ setting: Setting?, check: ProbeSettings) -> [(
        server: Configuration.Server, setting: Setting
    )] {
        guard let elements = setting?.elements("a list of servers", &report) else { return [] }
        var servers: [(server: Configuration.Server, setting: Setting)] = []
        var ids: Set<String> = []
        var targets: Set<String> = []
        for element in elements {
            guard let server = server(element) else { continue }
            if !server.id.isEmpty, !ids.insert(server.id).inserted {
                report.add(
                    element.member("id") ?? element,
                    "another server of this backend has the id \"\(server.id)\"; ids must be unique")
            }
            if let setting = element.member("check") { validate(server.check, at: setting, against: check) }
            if server.target == .address(.unspecified) { continue }
            let setting = element.member("address") ?? element
            if !targets.insert(server.target.description).inserted {
                report.add(
                    setting,
                    "another server of this backend has the address \(server.target); "
                        + "for a larger share use one server with a larger weight")
            }
            servers.append((server, setting))
        }
        return servers
    }

    /// An object, or an address alone. A missing id is made from the address, as for a discovered server.
    private mutating func server(_ setting: Setting) -> Configuration.Server? {
        var server = Configuration.Server.keyTable.initial
        if case .string = setting.value.content {
            guard let target = Form.serverTarget.read?(setting, &self) else { return nil }
            server.target = target
        } else {
            guard let (found, fields) = object(setting, Configuration.Server.keyTable) else { return nil }
            let lacksAddress = found.target == .address(.unspecified)
            if fields.optional("id") != nil || lacksAddress { return found }
            server = found
        }
        server.id = Configuration.Server.id(ofShortForm: server.target.description)
        if Limits.isName(server.id) { return server }
        let target = KeyValue((setting.member("address") ?? setting).value).text ?? ""
        report.add(setting, "is too long for the server's id; write { id: \"web_1\", address: \"\(target)\" }")
        return nil
    }
}

extension Configuration.Server {
    /// The id of a server that is written as `HOST:PORT` alone.
    static func id(ofShortForm target: String) -> String {
        let colon = UInt8(ascii: ":")
        var bytes = Array(target.utf8).filter { $0 != UInt8(ascii: "[") && $0 != UInt8(ascii: "]") }
        if let last = bytes.lastIndex(of: colon) {
            bytes[last] = UInt8(ascii: "_")
        } else {
            bytes.insert(UInt8(ascii: "_"), at: 0)
        }
        return String(decoding: bytes.map { $0 == colon ? UInt8(ascii: "-") : $0 }, as: UTF8.self)
    }
}

extension Configuration.Backend {
    /// The settings for the data plane.
    /// - Parameter standard: the top-level timeouts.
    func proxySettings(_ standard: Configuration.Timeouts, stickKeys: [StickKey], isAdaptive: Bool) -> BackendSettings {
        var settings = self.settings
        settings.rules.isAdaptive = isAdaptive
        settings.rules.serversHash = settings.requestRules.isEmpty ? targetsHash : nil
        settings.timeouts = standard.settings(with: timeouts)
        // A validated configuration with a sticky cookie always has keys.
        if let stickCookie, !stickKeys.isEmpty {
            settings.stickCookie = stickCookie.settings(keys: stickKeys)
        }
        return settings
    }
}
