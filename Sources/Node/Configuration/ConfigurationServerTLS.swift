// ConfigurationServerTLS: servers that speak TLS: `backends[].tls`, and their checks: `backends[].check.tls`.

package import Proxy

extension Configuration {
    /// What `backends[].tls` may say; `tls: true` is all of it by default.
    struct ServerTLS: Sendable, Equatable {
        var authorities: CABundle?
        var name: String?
        var isVerified = true
        var certificate: String?
        var keyFile: String?

        static let keyTable = KeyTable(
            "backends[].tls", "Servers that speak TLS. `tls: true` is enough where the defaults fit.", ServerTLS()
        ) {
            Key(
                "caFile", optional: \.authorities, .authorities,
                "The authorities that the servers' certificates must be from. By default those of the system.")
            Key(
                "name", optional: \.name, Form("NAME", digested: { .text($0) }) { $1.serverName($0) },
                """
                The name in the servers' certificates, which they are also asked for (SNI). By default each server's own: the host name in its
                `address`, or its IP address.
                """)
            Key("verify", \.isVerified, .flag, "`false` accepts any certificate: whoever is in between can read all.")
            Key(
                "certificate", optional: \.certificate, .file,
                "A PEM file with a certificate and its key to show to servers that ask for one.")
            Key("keyFile", optional: \.keyFile, .file, "A PEM file with its key, if `certificate` hasn't got it.")
        }
    }

    /// How a check goes.
    enum CheckTLS: Sendable, Equatable {
        /// Like the requests, unless it goes elsewhere than they.
        case automatic
        case never
        case always
        case own(TLSClientSettings)
    }
}

extension TLSClientSettings {
    fileprivate var digested: DigestValue {
        let trust =
            switch trust {
            case .system: ["system"]
            case .anyone: ["anyone"]
            case .authorities(let authorities): authorities.fingerprints
            }
        return .list([name ?? "", certificate?.fingerprint ?? ""] + trust)
    }
}

extension Form where Value == TLSClientSettings {
    static var servers: Form {
        Form("true | { … }", digested: { $0.digested }) { setting, reader in
            if case .object = setting.value.content { return reader.clientSettings(setting) }
            guard setting.flag(&reader.report) == true else { return nil }
            return reader.checked(TLSClientSettings(), at: setting)
        }
    }
}

extension Form where Value == Configuration.CheckTLS {
    static var checkTLS: Form {
        Form(
            "true | false | { … }",
            digested: {
                switch $0 {
                case .automatic: .text("automatic")
                case .never: .flag(false)
                case .always: .flag(true)
                case .own(let settings): settings.digested
                }
            }
        ) { setting, reader in
            if case .object = setting.value.content { return reader.clientSettings(setting).map { .own($0) } }
            return setting.flag(&reader.report).map { $0 ? .always : .never }
        }
    }
}

extension Form where Value == String {
    /// `{ name: "a.example.com" }` of a single server.
    static var ownTLSName: Form {
        Form("{ name: NAME }", digested: { .text($0) }) { setting, reader in
            guard let fields = Fields(setting, known: ["name"], &reader.report) else { return nil }
            guard let name = fields.optional("name") else {
                fields.reportMissing(
                    "name", "the name in this server's certificate: name: \"a.example.com\"", &reader.report)
                return nil
            }
            return reader.serverName(name)
        }
    }
}

extension ConfigurationReader {
    fileprivate mutating func serverName(_ setting: Setting) -> String? {
        guard let text = setting.string("a host name or an IP address", &report) else { return nil }
        let lower = text.lowercased().withoutFinalDot
        let isName = Configuration.Route.isHost(lower) && !lower.hasPrefix("*")
        if isName || SocketAddress(address: lower, port: 0) != nil { return lower }
        report.add(setting, "\(setting.shown) is neither a host name nor an IP address")
        return nil
    }

    fileprivate mutating func clientSettings(_ setting: Setting) -> TLSClientSettings? {
        guard let (options, fields) = object(setting, Configuration.ServerTLS.keyTable) else { return nil }
        var settings = TLSClientSettings(name: options.name)
        if let authorities = options.authorities { settings.trust = .authorities(authorities) }
        if !options.isVerified {
            if options.authorities != nil, let place = fields.optional("verify") {
                report.add(place, "false and a caFile exclude each other: leave one of them out")
            }
            settings.trust = .anyone
        }
        if let file = options.certificate, let place = fields.optional("certificate") {
            let entry = Configuration.CertificateFile(file: file, keyFile: options.keyFile)
            settings.certificate = certificate(entry, at: place, isServer: false)
        }
        return checked(settings, at: setting)
    }

    /// Makes sure that the data plane can work with them.
    fileprivate mutating func checked(_ settings: TLSClientSettings, at setting: Setting) -> TLSClientSettings? {
        do throws(TLSError) {
            _ = try TLSClient(settings)
            return settings
        } catch {
            report.add(setting, error.description)
            return nil
        }
    }
}

extension Configuration.Backend {
    /// How its servers are checked.
    package var probe: ProbeSettings {
        var probe = check
        probe.greeting = self.sendProxy
        let isElsewhere = check.port != nil || check.address != nil
        // As the backend's requests do, unless the check has a word of its own about TLS. gRPC says over which one it comes.
        if case .service(var service) = check.kind, service.service != .grpc, case .automatic = checkTLS,
            self.tls != nil
        {
            service.isBehindTLS = true
            probe.kind = .service(service)
        }
        switch checkTLS {
        case .automatic: probe.tls = isElsewhere || check.kind == .icmp ? nil : self.tls
        case .never: probe.tls = nil
        case .always: probe.tls = self.tls ?? TLSClientSettings()
        case .own(let settings): probe.tls = settings
        }
        if case .service(let service) = check.kind, service.service == .grpc {
            probe.tls?.protocols = ["h2"]
        } else {
            probe.tls?.protocols = []
        }
        return probe
    }
}
