// FrontendTLS: TLS termination on frontends (`frontends[].tls`).

import NodeSupport
package import Proxy

extension Configuration {
    /// The options of `frontends[].tls`. `tls: true` selects the defaults.
    package struct TLSOptions: Sendable, Equatable {
        /// nil selects the top-level certificates.
        var certificates: [TLSCertificate]?
        /// The ACME names of a frontend with its own `certificates`. nil selects all replicated certificates.
        var orderedNames: [String]?
        /// The options of the orders for routed names; nil orders none.
        var acme: OrderedSite?
        var defaultCertificate: String?
        var refusesUnnamed = false
        var versionMin = TLSVersion.v12
        var ciphers = TLSCiphers()
        var issuesTickets = true
        var clientCABundle: CABundle?
        var isClientCertificateOptional = false
        var forwardsCertificate = false
        var hsts = Duration.zero
        var protocols: [String] = []
        /// Has no effect. It is stored for the digest, which must equal that of older versions.
        var hasOwnRecords = false

        package var hasOwnCertificates: Bool { orderedNames != nil }

        private static let needsClientCA: @Sendable (TLSOptions) -> String? = {
            $0.clientCABundle == nil ? "needs clientCA, the CAs that verify client certificates" : nil
        }

        static let keyTable = KeyTable(
            "frontends[].tls", "TLS termination. `tls: true` selects the defaults.", TLSOptions()
        ) {
            Key(
                "acme", optional: \.acme, .acme,
                """
                Orders a certificate for each host name in this frontend's routes, and in its rules that redirect or serve
                requests. Names that `certificates` covers are left out. The options are those of `certificates[].acme`.
                Off by default.
                """, onChange: .sample)
            Key(
                "certificates", elsewhere: .list(.object(CertificateFile.keyTable, name: "CERTIFICATE")),
                "The certificates of this frontend. By default the top-level `certificates`.", onChange: .sample)
            Key(
                "defaultCertificate", optional: \.defaultCertificate,
                Form("PATH | NAME", digested: { .text($0) }) {
                    $0.string("a certificate's file or one of its names", &$1.report)
                },
                """
                The certificate for clients whose SNI matches no certificate, given by its file or one of its names. A
                directory stands for its first certificate in alphabetical order. By default such clients are refused.
                """, onChange: .sample)
            Key(
                "strictSNI", \.refusesUnnamed, .flag,
                "Refuses clients that send no server name (SNI). By default they get the first certificate.",
                onChange: .sample)
            Key("minVersion", \.versionMin, .tlsVersion, "The minimum TLS version.", onChange: .sample)
            Key(
                "ciphers", \.ciphers.v12, .ciphers(TLSCiphers().v12, "TLS 1.2 cipher"),
                "The TLS 1.2 ciphers, in order of preference. The default lists all that Triad supports.",
                onChange: .canary.consent(if: .losesEntry, Impact.locksOut))
            Key(
                "cipherSuites", \.ciphers.v13, .ciphers(TLSCiphers().v13, "TLS 1.3 cipher suite"),
                "The TLS 1.3 cipher suites, in order of preference. The default lists all that Triad supports.",
                onChange: .canary.consent(if: .losesEntry, Impact.locksOut))
            Key(
                "sessionTickets", \.issuesTickets, .flag,
                "Lets clients resume their sessions, on any node. With `false`, every connection needs a full handshake.",
                onChange: .harmless
            )
            Key(
                "clientCA", optional: \.clientCABundle, .clientCABundle,
                """
                Mutual TLS (mTLS): clients must present a certificate from one of the CAs in this PEM file. Revocation
                lists (CRLs) in the file lock out the certificates that they name.
                """,
                onChange: .sample.consent(if: .changesCAs, Impact.altersGuard).consent(
                    if: .altered, Impact.adjustsGuard))
            Key(
                "clientCertificate", \.isClientCertificateOptional,
                .words("required", "optional", "value of clientCertificate"),
                """
                Whether `clientCA` requires a certificate or only verifies one that is presented. Servers get its
                subject and SHA-256 fingerprint in `X-Client-Cert-Subject` and `X-Client-Cert-Fingerprint`.
                """, onChange: .sample.consent(if: .becomes("optional"), Impact.weakensGuard)
            ).unless(needsClientCA)
            Key(
                "forwardCertificate", \.forwardsCertificate, .flag,
                "Sends the client's whole certificate to servers in `X-Client-Cert-Der`, as DER in Base64.",
                onChange: .canary
            ).unless(needsClientCA)
            Key(
                "hsts", \.hsts, .duration(.zero...Duration.seconds(100 * 366 * 86_400)),
                "The `max-age` of the Strict-Transport-Security (HSTS) header. `\"0s\"` sends no header.",
                onChange: .canary)
            Key(
                "alpn", \.protocols, .protocols,
                "In mode `tcp`: the ALPN protocols to offer, such as `[\"h2\", \"http/1.1\"]`.",
                onChange: .canary.consent(if: .losesEntry, Impact.locksOut))
            Key(
                "ownRecords", \.hasOwnRecords, .flag,
                "Has no effect, because OpenSSL encrypts all TLS records. Older files that set it stay valid.",
                onChange: .harmless)
        }
    }

    /// The session ticket keys. They are created at startup and kept only in memory.
    package static let tickets = TLSTicketRing()

    /// The pending TLS-ALPN-01 challenges, which are presented to CAs.
    package static let challenges = TLSChallenges()
}

extension Configuration.TLSOptions {
    /// Adds the replicated certificates to a frontend's settings. The newest certificate for a name wins.
    package func settings(_ settings: TLSServerSettings, with agreed: [TLSCertificate]) -> TLSServerSettings {
        let wanted = orderedNames.map(Set.init)
        let own = agreed.filter { certificate in
            wanted.map { names in certificate.names.contains { names.contains($0) } } ?? true
        }
        guard !own.isEmpty else {
            // Clients without SNI get the first certificate.
            let now = Int(System.wallMilliseconds() / 1_000)
            var settings = settings
            let expired = settings.certificates.filter { $0.validUntil <= now }
            settings.certificates = settings.certificates.filter { $0.validUntil > now } + expired
            return settings
        }
        // Determined before sorting, because the order changes with each renewal.
        let firstHost = settings.certificates.first?.names.first ?? orderedNames?.first ?? own.flatMap(\.names).min()
        func newestFirst(_ certificates: [TLSCertificate]) -> [TLSCertificate] {
            certificates.sorted { $0.validFrom > $1.validFrom }
        }
        var settings = settings
        settings.firstHost = firstHost
        settings.certificates = newestFirst(own + settings.certificates)
        if let name = defaultCertificate?.lowercased() {
            settings.defaultCertificates = newestFirst(
                own.filter { $0.names.contains(name) } + settings.defaultCertificates)
        }
        return settings
    }
}

extension Form where Value == TLSVersion {
    fileprivate static var tlsVersion: Form {
        Form(
            .words(["1.2", "1.3"]), written: { $0 == .v12 ? "\"1.2\"" : "\"1.3\"" }, digested: { .text($0.description) }
        ) {
            $0.word(of: ["1.2", "1.3"], "TLS version", &$1.report).map { $0 == "1.2" ? .v12 : .v13 }
        }
    }
}

extension Form where Value == [String] {
    fileprivate static func ciphers(_ supported: [String], _ what: String) -> Form {
        let written: @Sendable ([String]) -> String? = { "[" + $0.map { "\"\($0)\"" }.joined(separator: ", ") + "]" }
        return Form(.list("NAME"), written: written, digested: { .list($0) }) { setting, reader in
            let example = "a list of names, such as \(written(Array(supported.prefix(2))) ?? "")"
            guard let elements = setting.elements(example, &reader.report) else { return nil }
            if elements.isEmpty { reader.report.add(setting, "is empty; remove it to use the default") }
            let names: [String] = elements.compactMap { element in
                guard let name = element.string("a \(what)", &reader.report) else { return nil }
                if supported.contains(name) { return name }
                reader.report.add(
                    element, "\(element.shown) isn't a supported \(what); use \(supported.joined(separator: ", "))")
                return nil
            }
            return names.isEmpty ? nil : names
        }
    }

    fileprivate static var protocols: Form {
        Form(.list("NAME"), written: { $0.isEmpty ? "[]" : nil }, digested: { .list($0) }) { setting, reader in
            setting.elements("a list of protocols, such as [\"h2\", \"http/1.1\"]", &reader.report)?.compactMap {
                element in
                guard let name = element.string("a protocol, such as \"h2\"", &reader.report) else { return nil }
                if name.utf8.count <= 255 { return name }
                reader.report.add(element, "is longer than 255 bytes")
                return nil
            }
        }
    }
}

extension Form where Value == Configuration.TLSOptions {
    /// `true`, or an object. Nodes whose certificates differ have different digests.
    static var tls: Form {
        Form(
            .either([.flag, .object(Configuration.TLSOptions.keyTable)]),
            digested: { options in
                .composed {
                    $0.digest(.list((options.certificates ?? []).map(\.fingerprint)))
                    $0.digest(Configuration.TLSOptions.keyTable.digested(options))
                }
            }, read: { $1.tls($0) })
    }
}

extension ConfigurationReader {
    /// Returns nil if the frontend doesn't use TLS.
    fileprivate mutating func tls(_ setting: Setting) -> Configuration.TLSOptions? {
        var options = Configuration.TLSOptions()
        if case .object = setting.value.content {
            guard let (found, fields) = object(setting, Configuration.TLSOptions.keyTable) else { return nil }
            options = found
            if let obsolete = setting.member("ownRecords") {
                report.warn(obsolete, "has no effect, because OpenSSL encrypts all TLS records; remove it")
            }
            if let own = fields.optional("certificates") {
                options.certificates = certificates(own)
                let names = KeyValue(own.value).values.flatMap { $0["names"].values }
                options.orderedNames = names.compactMap { $0.text?.lowercased().withoutFinalDot }
            }
        } else if setting.flag(&report) != true {
            return nil
        }
        let mistakes = report.count
        let certificates = options.certificates ?? self.certificates
        let hasOrders = options.orderedNames.map { !$0.isEmpty } ?? (!orderedSites.isEmpty || docker?.acme != nil)
        let isOrdered = hasOrders || options.acme != nil
        if certificates.isEmpty, !isOrdered, !hasBadCertificates, report.count == mistakes {
            report.add(
                setting,
                "needs a certificate; write tls: { acme: true } to order one for each routed host, "
                    + "or add a top-level certificates: [{ file: \"site.pem\" }]")
        }
        options.certificates = certificates
        return certificates.isEmpty && !isOrdered ? nil : options
    }

    /// Converts a frontend's TLS options to the data plane's settings.
    mutating func serverSettings(
        _ options: Configuration.TLSOptions, of frontend: Configuration.Frontend, at setting: Setting
    ) -> TLSServerSettings? {
        let httpVersions = (frontend.http2 == false ? [] : ["h2"]) + ["http/1.1", "http/1.0"]
        // A TCP frontend uses its `alpn` key.
        let protocols = frontend.mode == .tcp ? nil : httpVersions
        var settings = TLSServerSettings(certificates: options.certificates ?? [])
        settings.tickets = options.issuesTickets ? Configuration.tickets : nil
        settings.ciphers = options.ciphers
        settings.challenges = Configuration.challenges
        settings.askedNames = Configuration.askedNames
        settings.refusesUnnamed = options.refusesUnnamed
        settings.versionMin = options.versionMin
        settings.forwardsCertificate = options.forwardsCertificate
        if options.forwardsCertificate, protocols == nil {
            report.add(
                setting.member("forwardCertificate") ?? setting,
                "requires mode \"http\"; in mode \"tcp\", sendProxy: \"v2-ssl\" tells servers the certificate's common name"
            )
        }
        if let caBundle = options.clientCABundle {
            settings.clientCertificates =
                options.isClientCertificateOptional ? .optional(caBundle) : .required(caBundle)
        }
        settings.protocols = protocols ?? options.protocols
        if protocols != nil {
            if !options.protocols.isEmpty {
                report.add(
                    setting.member("alpn") ?? setting,
                    "requires mode \"tcp\"; mode \"http\" selects its protocols automatically")
            }
        }
        if let name = options.defaultCertificate {
            settings.defaultCertificates = settings.certificates.filter {
                $0.file == resolve(name) || $0.names.contains(name.lowercased())
            }
            if settings.defaultCertificates.isEmpty {
                let directories = [resolve(name), locate(name)].map { $0.hasSuffix("/") ? $0 : $0 + "/" }
                settings.defaultCertificates = Array(
                    settings.certificates.filter { directories.contains(where: $0.file.hasPrefix) }.prefix(1))
            }
            let listed = options.orderedNames ?? orderedSites.flatMap(\.names)
            let routed = options.acme == nil ? [] : frontend.routedNames
            let isOrdered = (listed + routed).contains(name.lowercased())
            if settings.defaultCertificates.isEmpty, !isOrdered {
                let files = settings.certificates.map(\.file).joined(separator: ", ")
                report.add(
                    setting.member("defaultCertificate") ?? setting,
                    "no certificate of this frontend has the file or name \"\(name)\"; its certificates are \(files)")
            }
        }
        do throws(TLSError) {
            _ = try TLSServer(settings)
            return settings
        } catch {
            report.add(setting, error.description, unreadableFile: error.unreadableFile)
            return nil
        }
    }
}
