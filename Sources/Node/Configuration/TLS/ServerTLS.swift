// ServerTLS: TLS to servers (`backends[].tls`) and in health checks (`backends[].check.tls`).

package import Proxy

extension Configuration {
    /// The options of `backends[].tls`. `tls: true` selects the defaults.
    struct ServerTLS: Sendable, Equatable {
        var caBundle: CABundle?
        var name: String?
        var isVerified = true
        var certificate: String?
        var keyFile: String?

        static let keyTable = KeyTable(
            "backends[].tls", "TLS to servers. `tls: true` selects the defaults.", ServerTLS()
        ) {
            Key(
                "caFile", optional: \.caBundle, .caBundle,
                "A PEM file with the CAs that verify the servers' certificates. By default the system's CAs.",
                onChange: .trial.consent(if: .altered, "trust other servers"))
            Key(
                "name", optional: \.name, Form("NAME", digested: { .text($0) }) { $1.serverName($0) },
                """
                The name that Triad sends as SNI and verifies in the servers' certificates. By default the host name or
                IP address in each server's `address`.
                """, onChange: .trial)
            Key(
                "verify", \.isVerified, .flag,
                "Verifies the servers' certificates. `false` accepts any certificate, which allows man-in-the-middle attacks.",
                onChange: .trial.consent(if: .removed, .init(weakening: "trust any server"))
            )
            Key(
                "certificate", optional: \.certificate, .file,
                "A PEM file with a client certificate and its key, for servers that require mutual TLS (mTLS).",
                onChange: .trial)
            Key(
                "keyFile", optional: \.keyFile, .file,
                "A PEM file with the private key, if `certificate` doesn't contain it.", onChange: .trial)
        }

        fileprivate static let ownKeyTable = KeyTable("backends[].servers[].tls", "TLS to one server.", ServerTLS()) {
            Key<ServerTLS>(
                "name", optional: \.name, Form("NAME", digested: { .text($0) }) { $1.serverName($0) },
                "The name to verify in this server's certificate.", onChange: .trial
            ).required("the name in this server's certificate: name: \"a.example.com\"")
        }
    }

    /// Whether a health check uses TLS.
    enum CheckTLS: Sendable, Equatable {
        /// Uses the backend's TLS settings, unless the check has its own port or address.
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
            case .bundle(let caBundle): caBundle.fingerprints
            }
        return .list([name ?? "", certificate?.fingerprint ?? ""] + trust)
    }
}

extension Form where Value == TLSClientSettings {
    static var servers: Form {
        Form(.either([.flag, .object(Configuration.ServerTLS.keyTable)]), digested: { $0.digested }) {
            setting, reader in
            if case .object = setting.value.content { return reader.clientSettings(setting) }
            guard setting.flag(&reader.report) == true else { return nil }
            return reader.checked(TLSClientSettings(), at: setting)
        }
    }
}

extension Form where Value == Configuration.CheckTLS {
    static var checkTLS: Form {
        Form(
            .either([.flag, .object(Configuration.ServerTLS.keyTable)]),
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
    /// A single server's `tls: { name: "a.example.com" }`.
    static var ownTLSName: Form {
        Form(.object(Configuration.ServerTLS.ownKeyTable, name: "{ name: NAME }"), digested: { .text($0) }) {
            $1.object($0, Configuration.ServerTLS.ownKeyTable)?.value.name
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
        if let caBundle = options.caBundle { settings.trust = .bundle(caBundle) }
        if !options.isVerified {
            if options.caBundle != nil, let origin = fields.optional("verify") {
                report.add(origin, "false can't be combined with caFile; remove one of them")
            }
            settings.trust = .anyone
        }
        if let file = options.certificate, let origin = fields.optional("certificate") {
            let entry = Configuration.CertificateFile(file: file, keyFile: options.keyFile)
            settings.certificate = certificates(entry, at: origin, isServer: false).first
        }
        return checked(settings, at: setting)
    }

    /// Builds the TLS context of the settings, which the data plane then uses.
    mutating func checked(_ settings: TLSClientSettings, at setting: Setting) -> TLSClientSettings? {
        do throws(TLSError) {
            var settings = settings
            try settings.prepare()
            return settings
        } catch {
            report.add(setting, error.description, unreadableFile: error.unreadableFile)
            return nil
        }
    }
}

extension Configuration.Backend {
    /// The complete settings of the backend's health check.
    package var probe: ProbeSettings { probe(with: Configuration.ServerCheck()) }

    /// The same for a server with its own `check` key.
    func probe(with own: Configuration.ServerCheck) -> ProbeSettings {
        let check = self.check.overridden(by: own)
        if check.kind == .disabled { return check }
        var probe = check
        probe.greeting = settings.rules.sendProxy
        let isElsewhere = check.port != nil || check.address != nil
        // The check uses the backend's TLS unless it has its own `tls` key. gRPC is excluded, as it sends its scheme.
        if case .service(var service) = check.kind, service.service != .grpc, case .automatic = checkTLS,
            settings.tls != nil
        {
            service.isBehindTLS = true
            probe.kind = .service(service)
        }
        switch checkTLS {
        case .automatic: probe.tls = isElsewhere || check.kind == .icmp ? nil : settings.tls
        case .never: probe.tls = nil
        case .always: probe.tls = settings.tls ?? TLSClientSettings()
        case .own(let own): probe.tls = own
        }
        if check.kind == .handshake, probe.tls == nil {
            // Where TLS passes through, the clients verify the certificate, for a name that Triad doesn't know.
            probe.tls = TLSClientSettings()
            probe.tls?.trust = .anyone
        }
        if case .service(var service) = probe.kind, service.service == .dns, probe.tls != nil || probe.greeting != nil {
            service.usesTCP = true
            probe.kind = .service(service)
        }
        if case .service(let service) = check.kind, service.service == .grpc {
            probe.tls?.protocols = ["h2"]
        } else {
            probe.tls?.protocols = []
        }
        return probe
    }
}
