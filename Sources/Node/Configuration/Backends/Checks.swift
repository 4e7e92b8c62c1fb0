// Checks: health checks (`backends[].check`).

import NodeSupport
import Proxy

extension ProbeSettings {
    /// The settings of an HTTP check.
    fileprivate var http: HTTPCheck {
        get { if case .http(let check) = kind { check } else { HTTPCheck(path: "/") } }
        set { if case .http = kind { kind = .http(newValue) } }
    }

    private static let needsHTTP: @Sendable (ProbeSettings) -> String? = {
        switch $0.kind {
        case .http: nil
        case .tcp, .disabled: "applies only to checks of type \"http\"; a tcp check only opens a connection"
        case .icmp: "applies only to checks of type \"http\"; an icmp check only sends a ping"
        case .service(let check): "applies only to checks of type \"http\", not \"\(check.service.rawValue)\""
        }
    }

    /// The settings of a check in a protocol other than HTTP.
    fileprivate var service: ServiceCheck {
        get { if case .service(let check) = kind { check } else { ServiceCheck(.text) } }
        set {
            // A tcp check with `send` or `receive` becomes a service check too.
            if case .service = kind { kind = .service(newValue) } else if kind == .tcp { kind = .service(newValue) }
        }
    }

    /// Rejects a key unless the check has one of these types.
    fileprivate static func needs(_ services: [ServiceCheck.Service]) -> @Sendable (ProbeSettings) -> String? {
        {
            let own: ServiceCheck.Service? =
                switch $0.kind {
                case .service(let check): check.service
                case .tcp: .text
                case .http, .icmp, .disabled: nil
                }
            if let own, services.contains(own) { return nil }
            let types = services.map { "\"\($0.rawValue)\"" }.joined(separator: " or ")
            return "applies only to checks of type \(types)"
        }
    }

    static let keyTable = KeyTable(
        "backends[].check", "The health check. Every node checks every server, and the majority decides.",
        ProbeSettings(kind: .http(HTTPCheck(path: "/")))
    ) {
        Key(
            "type", \.kind, .checkType,
            """
            `http` sends a request, `tcp` opens a connection, `tls` completes a handshake and `icmp` pings. The other
            types check the server in its own protocol. A backend's check needs a `type` or a `path`, which implies `http`.
            """, onChange: .trial)
        Key("method", \.http.method, .checkMethod, "For `http` checks: the request method.", onChange: .trial).unless(
            needsHTTP)
        Key(
            "path", \.http.path,
            Form("PATH", written: { "\"\($0)\"" }, digested: { .text($0) }, read: { $1.checkPath($0) }),
            "For `http` checks: the path to request.", onChange: .trial
        ).unless(needsHTTP)
        Key(
            "host", optional: \.http.host,
            Form("NAME", digested: { .text($0) }, read: { $1.visible($0, "a host name") }),
            "For `http` checks: the Host header. By default the server's host name or address.", onChange: .trial
        ).unless(needsHTTP)
        Key("expect", \.http.expect, .statuses, "For `http` checks: the status codes that pass.", onChange: .trial)
            .unless(needsHTTP)
        Key(
            "expectBody", optional: \.http.expectBody,
            Form("TEXT", digested: { .text($0) }, read: { $1.bodyText($0) }),
            "For `http` checks: text that the first 256KiB of the body must contain.", onChange: .trial
        ).unless(needsHTTP)
        Key(
            "sameContent", \.http.sameContent, .flag,
            "For `http` checks: the body must be identical to that of the majority of servers.", onChange: .trial
        ).unless(needsHTTP)
        Key(
            "headers", \.http.headers,
            // Values may be secrets.
            Form(
                .map("NAME", "TEXT"), written: { $0.isEmpty ? "{}" : nil },
                digested: { .named($0.map { ("header", $0.name) }) }, read: { $1.checkFields($0) }),
            "For `http` checks: additional request headers, such as `Authorization`.", onChange: .trial
        ).unless(needsHTTP)
        Key(
            "send", optional: \.service.send, .checkText,
            "For `tcp` checks: text to send after connecting, such as `\"PING\\r\\n\"`.", onChange: .trial
        ).ofService(.text)
        Key(
            "receive", optional: \.service.receive, .checkText,
            "For `tcp` checks: text that the server's response must contain.", onChange: .trial
        ).ofService(.text)
        Key(
            "steps", \.service.steps, .checkSteps,
            "For `tcp` checks: up to 16 steps that send and receive, in place of `send` and `receive`.",
            onChange: .trial
        ).ofService(.text).unless {
            needs([.text])($0)
                ?? ($0.service == ServiceCheck(.text)
                    ? nil : "can't be combined with send or receive; move them into a step")
        }
        Key(
            "query", optional: \.service.query, Form("NAME", digested: { .text($0) }, read: { $1.queryName($0) }),
            "For `dns` checks: a name that must exist. By default the server only has to respond.", onChange: .trial
        ).ofService(.dns)
        Key(
            "transport", \.service.usesTCP, .words("udp", "tcp", "transport"),
            "For `dns` checks: the protocol of the query. By default `udp`. With TLS or `sendProxy`, it is always `tcp`.",
            onChange: .trial
        ).ofService(.dns).defaultInMeaning
        Key(
            "user", optional: \.service.user, .checkText,
            """
            The user name for `postgresql` (by default `postgres`), `mysql` (by default `triad`; it should have no
            password and no privileges) or `redis` checks.
            """, onChange: .trial
        ).ofService(.postgresql, .mysql, .redis)
        Key(
            "database", optional: \.service.database, .checkText,
            "For `postgresql` checks: the database to connect to. By default `postgres`.", onChange: .trial
        )
        .ofService(.postgresql)
        Key(
            "hello", optional: \.service.hello,
            Form("NAME", digested: { .text($0) }, read: { $1.visible($0, "a host name") }),
            "For `smtp` checks: the name to send in EHLO. By default the node's address.", onChange: .trial
        ).ofService(.smtp)
        Key(
            "passwordFile", optional: \.service.password,
            Form("PATH", files: .exposed, digested: { _ in .text("") }, read: { $1.checkPassword($0) }),
            "For `redis` checks: a file with the password.", onChange: .trial
        ).ofService(.redis).ownToNode
        Key(
            "role", \.service.role, .choice("role"),
            "For `redis` checks: the replication role that passes. By default `master`, so that replicas get no writes.",
            onChange: .trial.consent(if: .becomes("any"), Impact.addsWriter)
        ).ofService(.redis).defaultInMeaning
        Key(
            "service", optional: \.service.name, .checkText,
            "For `grpc` checks: the service whose health is queried. By default the whole server.", onChange: .trial
        ).ofService(.grpc)
        Key("port", optional: \.port, .port, "The port to check. By default the server's port.", onChange: .trial)
            .unless { $0.kind == .icmp ? "an icmp check has no port" : nil }
        Key(
            "address", optional: \.address, .host, "The IP address to check. By default the server's address.",
            onChange: .trial)
        Key(
            "tls", elsewhere: Form<Configuration.CheckTLS>.checkTLS.syntax,
            """
            Whether the check uses TLS. An object takes the keys of `backends[].tls`. By default the check uses the
            backend's `tls`, or no TLS if `port` or `address` is set.
            """, onChange: .trial)
        Key(
            "interval", \.interval, .duration(.milliseconds(50)...spanMax), "The time between checks.",
            onChange: .harmless)
        Key(
            "timeout", \.timeout, .duration(.milliseconds(10)...spanMax),
            """
            The time limit for a whole check, including the response. If it exceeds `interval`, a slow check delays the
            next one, and connecting is limited to `interval` (at least 1s).
            """, onChange: .trial)
        Key(
            "rise", \.rise, .number(1...100, "a count"),
            "The number of consecutive successes that mark a server as up.", onChange: .harmless
        )
        Key(
            "fall", \.fall, .number(1...100, "a count"),
            "The number of consecutive failures that mark a server as down.", onChange: .harmless)
    }

    private static let spanMax = Duration.seconds(3600)
}

extension Key<ProbeSettings> {
    /// Marks a key of `ServiceCheck`, which only checks of these types may have.
    fileprivate func ofService(_ services: ServiceCheck.Service...) -> Key {
        unless(ProbeSettings.needs(services)).isDefault { if case .service = $0.kind { false } else { true } }
    }
}

extension Form where Value == ProbeSettings.Kind {
    fileprivate static var checkType: Form {
        let others = [
            "https": "write type: \"http\" and tls: true",
            "ssl": "write type: \"tls\"", "none": "write check: false",
            "ping": "write type: \"icmp\"",
        ]
        return Form(
            .words(["http", "icmp"] + ServiceCheck.Service.allCases.map(\.rawValue)),
            digested: {
                switch $0 {
                case .tcp: .number(0)
                case .http: .number(1)
                case .icmp: .number(2)
                case .disabled: .text("disabled")
                case .service(let check) where check.service == .text: .number(0)
                case .service(let check):
                    .number(2 + (ServiceCheck.Service.allCases.firstIndex(of: check.service) ?? 0))
                }
            }
        ) { setting, reader in
            let services = ServiceCheck.Service.allCases.map(\.rawValue)
            let word = setting.word(
                of: ["http", "icmp"] + services, later: ["script"], instead: others, "check type",
                &reader.report)
            return switch word {
            case "tcp": .tcp
            case "icmp": .icmp
            case let name? where name != "http": ServiceCheck.Service(rawValue: name).map { .service(ServiceCheck($0)) }
            // Treats an unknown type as http, so that the http keys cause no follow-up errors.
            default: .http(HTTPCheck(path: "/"))
            }
        }
    }
}

extension Form where Value == String {
    /// Text that may contain control characters such as line breaks.
    static var checkText: Form {
        Form("TEXT", digested: { .text($0) }) { setting, reader in
            guard case .string(let text) = setting.value.content, 1...1_024 ~= text.utf8.count else {
                reader.report.add(setting, "expected a string of 1 to 1024 bytes, found \(setting.shown)")
                return nil
            }
            return text
        }
    }

    fileprivate static var checkMethod: Form {
        let methods = ["GET", "HEAD", "OPTIONS"]
        return Form(
            .words(methods), written: { "\"\($0)\"" }, digested: { .text($0) }
        ) { $0.word(of: methods, "method", &$1.report) }
    }
}

extension Form where Value == StatusRanges {
    fileprivate static var statuses: Form {
        Form(
            .oneOrList(.either([.integer(200...599, name: "STATUS"), "\"LOW-HIGH\""])), written: { $0.description },
            digested: { .text($0.description) },
            read: { $1.statusRanges($0) })
    }
}

extension ConfigurationReader {
    mutating func check(_ setting: Setting) -> ProbeSettings? {
        if setting.value.content == .boolean(false) { return .disabled }
        guard let (found, fields) = object(setting, ProbeSettings.keyTable) else { return nil }
        if fields.optional("type") == nil, fields.optional("path") == nil {
            fields.reportMissing("type", "the check type: type: \"http\" or \"tcp\"", &report)
        }
        var check = found
        if fields.optional("timeout") == nil { check.timeout = min(check.timeout, check.interval) }
        validateBody(of: check, fields)
        return check
    }

    /// Rejects an HTTP check that examines the body of a response to HEAD.
    mutating func validateBody(of check: ProbeSettings, _ fields: Fields) {
        let http = check.http
        if http.method == "HEAD", let setting = fields.optional(http.sameContent ? "sameContent" : "expectBody") {
            report.add(setting, "a response to HEAD has no body; use method: \"GET\"")
        }
    }

    /// Parses a check's `tls`.
    mutating func checkTLS(_ setting: Setting?, of check: ProbeSettings) -> Configuration.CheckTLS {
        guard let setting else { return .automatic }
        let tls = Form.checkTLS.read?(setting, &self) ?? .automatic
        if check.kind == .icmp { report.add(setting, "an icmp check can't use TLS") }
        if check.kind == .handshake, tls == .never {
            report.add(setting, "a check of type \"tls\" needs TLS; remove this key, or use type: \"tcp\"")
        }
        return tls
    }

    /// Reads the password from the first line of a file.
    fileprivate mutating func checkPassword(_ setting: Setting) -> String? {
        guard let name = setting.string("the path of a file with the password", &report),
            let text = secretFile(setting, name, remedy: "write the password into it, on every node")
        else { return nil }
        if let line = text.split(whereSeparator: \.isNewline).first { return String(line) }
        let path = resolve(name)
        report.add(setting, "\(path) is empty; write the password into it")
        return nil
    }

    fileprivate mutating func queryName(_ setting: Setting) -> String? {
        guard let name = setting.string("a host name", &report)?.lowercased().withoutFinalDot else { return nil }
        let labels = name.split(separator: ".", omittingEmptySubsequences: false)
        if Configuration.Route.isHost(name), labels.allSatisfy({ 1...63 ~= $0.count }) { return name }
        report.add(setting, "\(setting.shown) isn't a host name; write a name such as \"www.example.com\"")
        return nil
    }

    fileprivate mutating func checkPath(_ setting: Setting) -> String? {
        guard let path = visible(setting, "a path, such as \"/health\"") else { return nil }
        if !path.hasPrefix("/") { report.add(setting, "must begin with \"/\": \"/\(path)\"") }
        return path
    }

    private static let fieldsMax = 16
    private static let fieldBytesMax = 4_096

    /// Parses the additional request headers. Messages never show a value, which may be a secret.
    fileprivate mutating func checkFields(_ setting: Setting) -> [CheckField] {
        let example = "{ \"Authorization\": \"Basic …\" }"
        guard case .object(let members) = setting.value.content else {
            report.add(setting, "expected request headers: \(example), found \(setting.value.kind)")
            return []
        }
        if members.count > Self.fieldsMax { report.add(setting, "\(members.count) headers; at most \(Self.fieldsMax)") }
        var names: Set<String> = []
        return members.compactMap { member in
            let field = Setting(value: member.value, path: "\(setting.path).\(member.key.printable)")
            guard let name = token(member.key[...]) else {
                report.add(member.keyPosition, field.path, "isn't a valid header name; write it as in \(example)")
                return nil
            }
            let lower = name.lowercased()
            if HTTPCheck.ownFields.contains(lower) {
                let remedy = lower == "host" ? "use check.host" : "remove it"
                report.add(member.keyPosition, field.path, "a check sets this header itself; \(remedy)")
            }
            if !names.insert(lower).inserted {
                report.add(member.keyPosition, field.path, "appears twice; a check sends each header once")
            }
            guard case .string(let value) = member.value.content else {
                report.add(field, "expected the header's value as a string, found \(member.value.kind)")
                return nil
            }
            let isSendable = value.utf8.allSatisfy { (32...126).contains($0) || $0 == 9 } && value == value.trimmed
            if !isSendable || value.utf8.count > Self.fieldBytesMax {
                report.add(
                    field,
                    "must be at most \(Self.fieldBytesMax) ASCII characters, without line breaks or leading or trailing "
                        + "spaces")
            }
            return CheckField(name: name, value: value)
        }
    }

    /// Parses `200`, `"200-399"`, or a list of these.
    fileprivate mutating func statusRanges(_ setting: Setting) -> StatusRanges? {
        guard case .array = setting.value.content else { return statusRange(setting).map { StatusRanges([$0]) } }
        guard let elements = setting.elements("a list of HTTP statuses", &report) else { return nil }
        if elements.isEmpty || elements.count > Self.statusesMax {
            report.add(
                setting, "has \(elements.count) statuses; expected 1 to \(Self.statusesMax), such as [200, \"300-399\"]"
            )
            return nil
        }
        let ranges = elements.compactMap { statusRange($0) }
        return ranges.count == elements.count ? StatusRanges(ranges) : nil
    }

    private static let statusesMax = 32

    private mutating func statusRange(_ setting: Setting) -> ClosedRange<Int>? {
        guard case .string(let text) = setting.value.content, Int(text) == nil else {
            return setting.integer(200...599, "an HTTP status", &report).map { $0...$0 }
        }
        let parts = text.split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count == 2, parts.allSatisfy({ $0.count == 3 && $0.utf8.allSatisfy { (48...57).contains($0) } }),
            let low = Int(parts[0]), let high = Int(parts[1]), (200...599).contains(low), (low...599).contains(high)
        else {
            report.add(
                setting,
                "\(setting.shown) isn't an HTTP status; write 200, a range such as \"200-399\" (from 200 to 599), or a list"
            )
            return nil
        }
        return low...high
    }

    fileprivate mutating func bodyText(_ setting: Setting) -> String? {
        guard let text = setting.string("text that the body must contain", &report) else { return nil }
        if text.utf8.count <= 1024 { return text }
        report.add(setting, "is longer than 1024 bytes; use a shorter part of the body")
        return nil
    }

    /// Parses text that goes into a request head verbatim: visible ASCII without spaces.
    fileprivate mutating func visible(_ setting: Setting, _ expected: String) -> String? {
        guard let text = setting.string(expected, &report) else { return nil }
        if text.utf8.allSatisfy({ (33...126).contains($0) }), text.utf8.count <= 1024 { return text }
        report.add(
            setting, "must be at most 1024 visible ASCII characters without spaces (escape others as %XX)")
        return nil
    }
}
