// ImportDraft: the converted configuration in the structure of triad.json5, before it is rendered. A value that the
// source files don't provide is nil, and becomes a placeholder with a DECIDE comment (ImportText.swift).

import NodeSupport
import Proxy

struct ImportDraft: Sendable, Equatable {
    var cluster = "web"
    var nodes: [Machine] = []
    var vips: [VIP] = []
    /// Seconds.
    var preemptHold: Int?
    var checks: [LeadershipCheck] = []
    var notifications: [Notification] = []
    var status = Status()
    var workers: Int?
    /// By key of `timeouts`, milliseconds.
    var timeouts: [Timeout: Int] = [:]
    /// `timeouts.drain`, milliseconds.
    var drain: Int?
    /// `limits.connections`
    var connections: Int?
    /// `limits.buffer` and `limits.requestHead`
    var bufferBytes: Int?
    /// `limits.headers`
    var headers: Int?
    /// `limits.retries`
    var retries: Int?
    /// `resolvers.servers`
    var resolvers: [String] = []
    /// `log.to`: events of the nodes.
    var eventTarget: String?
    var logsAccess = false
    /// `log.access.to`; nil if unspecified.
    var accessTarget: String?
    var logFacility: SyslogOptions.Facility?
    var logFormat: SyslogOptions.Format?
    var frontends: [Frontend] = []
    var backends: [Backend] = []

    struct Machine: Sendable, Equatable {
        var id: String
        var address: String?
        var priority: Int?
        var comment: String?
    }

    struct VIP: Sendable, Equatable {
        /// The address with its prefix length.
        var address: String
        var interface: String?
    }

    struct Status: Sendable, Equatable {
        var port: Int?
        var address: String?
        var user: String?
    }

    /// In the order in which they are written.
    enum Timeout: String, Sendable, CaseIterable {
        case connect, queue, request, client, server, keepAlive, tunnel, halfClosed

        /// The longest timeout that Triad accepts.
        static let millisecondsMax = 86_400_000
    }

    /// What carries the traffic of a frontend that isn't HTTP.
    enum Forwarding: Sendable { case proxy, kernel, udp }

    struct Frontend: Sendable, Equatable {
        var name: String
        /// nil: every address.
        var address: String?
        var port: Int
        var isHTTP: Bool
        var backend: String
        var forwarding = Forwarding.proxy
        var keepsSource = false
        var rules: [Rule] = []
        var routes: [Route] = []
        /// The source lines that have comments.
        var commented: [ImportLine] = []
        /// The texts of the frontend's DECIDE comments.
        var questions: [String] = []
        var acceptProxy: [String] = []
        var maxConnections: Int?
        /// Milliseconds; none for TCP.
        var timeouts: [Timeout: Int] = [:]
        /// Servers receive the client's address in X-Forwarded-For.
        var namesClients = true
        /// Servers receive a Forwarded header.
        var sendsForwarded = false
        /// The members of `perSource`.
        var perSource: [String: String] = [:]
        var trustedProxies: [String] = []
        /// `trustedProxies` is a guess.
        var asksForProxies = false
        /// Files by status.
        var errorPages: [Int: String] = [:]
        /// The value of `compress`; nil: none.
        var compression: String?
        /// nil: clear text.
        var tls: TLS?
        /// nil: over TLS only.
        var http2: Bool?

        mutating func trustNoProxy() { (trustedProxies, asksForProxies) = ([], false) }
    }

    struct TLS: Sendable, Equatable {
        var certificates: [Certificate]
        var defaultCertificate: String?
        var refusesUnnamed = false
        var policy = HAProxyTLSPolicy()
        var clientCA: String?
        var isClientCertificateOptional = false
        /// ALPN protocols, for TCP frontends.
        var protocols: [String] = []
    }

    struct Certificate: Sendable, Hashable {
        var file: String
        /// nil: the key is in the same file.
        var keyFile: String?
    }

    /// TLS settings for connections to servers.
    struct ServerTLS: Sendable, Equatable {
        var isVerified = true
        var caFile: String?
        var name: String?
        var certificate: String?
    }

    struct Route: Sendable, Equatable {
        /// The Host header, or the SNI for a TCP frontend.
        var host: String?
        var path: String?
        var backend: String
        /// See `Rule`.
        var source: ImportLine?
        var label: String?
    }

    struct Backend: Sendable, Equatable {
        var name: String
        var balance = "roundrobin"
        var rules: [Rule] = []
        /// The value of `compress`; nil: as the frontend.
        var compression: String?
        /// The source lines that have comments.
        var commented: [ImportLine] = []
        /// The key that `balance: "hash"` hashes.
        var hashOn: String?
        /// Percent; nil: none.
        var hashBound: Int?
        var usesOneBackup = false
        var neverReuses = false
        var resetsWhenDown = false
        var abortsOnClose = false
        var buffersBodies = false
        /// `limits.requestBody`
        var bodyBytesMax: Int?
        var speaksHTTP2 = false
        /// The value of `outlier`.
        var outlier: String?
        /// `retries.max`; nil: as `limits.retries`.
        var retries: Int?
        /// Milliseconds.
        var timeouts: [Timeout: Int] = [:]
        /// The texts of the backend's DECIDE comments.
        var questions: [String] = []
        /// The backend has no servers and exists only to respond with 503.
        var isNobody = false
        /// Milliseconds.
        var slowStart: Int?
        var check = Check()
        var servers: [Server] = []
        var discovery: HostName?
        /// The default for the backend's servers.
        var maxConnections: Int?
        var sendProxy: String?
        var stickCookie: StickCookie?
        /// TLS for requests, or for checks only if `isClear` is true.
        var tls: ServerTLS?
        var isClear = true

        mutating func selectSingleServer() {
            balance = "single"
            hashOn = nil
            hashBound = nil
            usesOneBackup = false
        }
        mutating func hash(on key: String) { (balance, hashOn, hashBound) = ("hash", key, nil) }
    }

    struct Check: Sendable, Equatable {
        /// false: `check: false`.
        var isOn = true
        var http: HTTP?
        /// A check in another protocol; mutually exclusive with `http`.
        var service: ServiceCheck?
        var isPing = false
        /// Milliseconds; haproxy's defaults.
        var interval = 2000
        var timeout: Int?
        var rise = 2
        var fall = 3
        /// Overrides the servers' own port; `address` overrides their address.
        var port: UInt16?
        var address: String?
        /// nil: checks use TLS if requests do.
        var tls: Bool?

        struct HTTP: Sendable, Equatable {
            var method = "OPTIONS"
            var path = "/"
            var host: String?
            var headers: [Field] = []
            /// As elements of `expect`: `200` or `"200-399"`.
            var expect = ["\"200-399\""]
            var expectBody: String?
        }

        struct Field: Sendable, Equatable {
            var name: String
            var value: String
        }
    }

    struct Server: Sendable, Equatable {
        var id: String
        /// nil if the server has a host name or no port.
        var address: SocketAddress?
        var name: String?
        /// The port alone, when only that is known.
        var port: UInt16?
        var weight: Int?
        var isBackup = false
        var maxConnections: Int?
        /// The name in the server's certificate, if it differs between servers.
        var tlsName: String?
        /// How the server's check differs from the backend's.
        var isChecked = true
        var checkPort: UInt16?
        var checkAddress: String?
        var comments: [String] = []
    }

    /// Sanitizes `text` into a valid name.
    static func name(_ text: String) -> String {
        let kept = String(text.map { $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0)) ? $0 : "-" })
        // Long names usually differ at the start or the end.
        if kept.count > 60 { return "\(kept.prefix(26))--\(kept.suffix(32))" }
        return kept.isEmpty ? "unnamed" : kept
    }
}

/// Generates unique names.
struct ImportNames {
    private var taken: Set<String> = []
    /// The last numeric suffix used for each name.
    private var numbers: [String: Int] = [:]

    /// Returns the sanitized `text`, with a numeric suffix if the name is already in use.
    mutating func add(_ text: String) -> String {
        let name = ImportDraft.name(text)
        if taken.insert(name).inserted { return name }
        var number = numbers[name] ?? 1
        repeat { number += 1 } while !taken.insert("\(name)-\(number)").inserted
        numbers[name] = number
        return "\(name)-\(number)"
    }
}

extension ImportDraft {
    /// Certificates, CA files, lists, pages and scripts that every node needs.
    var files: [String] {
        var all: Set<String> = []
        func add(_ file: String?) { if let file { all.insert(file) } }
        for frontend in frontends {
            for certificate in frontend.tls?.certificates ?? [] {
                add(certificate.file)
                add(certificate.keyFile)
            }
            add(frontend.tls?.clientCA)
            all.formUnion(frontend.errorPages.values)
        }
        for rule in frontends.flatMap(\.rules) + backends.flatMap(\.rules) {
            add(rule.file)
            let conditions = [rule.match.conditions] + rule.match.unless
            all.formUnion(conditions.flatMap { $0.fromFiles + $0.notFromFiles }.map(\.name))
        }
        for backend in backends {
            add(backend.tls?.caFile)
            add(backend.tls?.certificate)
        }
        for command in checks.map(\.command) + notifications.map(\.command) {
            add(command.first.flatMap { $0.hasPrefix("/bin/") || $0.hasPrefix("/usr/bin/") ? nil : $0 })
        }
        return all.sorted()
    }

    /// Moves the status port if a frontend uses it.
    mutating func moveStatusPort() {
        let taken = Set(frontends.map(\.port))
        if taken.contains(status.port ?? 8084) { status.port = (8084...).first { !taken.contains($0) } }
    }

    /// Moves the most common timeouts and retry count to the top level. Frontends and backends keep only overrides.
    mutating func shareTimeouts() {
        for key in Timeout.allCases {
            let spans = frontends.compactMap { $0.timeouts[key] } + backends.compactMap { $0.timeouts[key] }
            guard let usual = Self.most(spans) else { continue }
            timeouts[key] = usual
            for index in frontends.indices where frontends[index].timeouts[key] == usual {
                frontends[index].timeouts[key] = nil
            }
            for index in backends.indices where backends[index].timeouts[key] == usual {
                backends[index].timeouts[key] = nil
            }
        }
        retries = Self.most(backends.compactMap(\.retries))
        for index in backends.indices where backends[index].retries == retries { backends[index].retries = nil }
    }

    /// The most frequent value; the first one in a tie.
    private static func most(_ values: [Int]) -> Int? {
        let counts = Dictionary(values.map { ($0, 1) }, uniquingKeysWith: +|)
        let highest = counts.values.max()
        return values.first { counts[$0] == highest }
    }
}
