// ConfigurationTLS: what clients of frontends with TLS meet: `frontends[].tls`.

package import Proxy
import NodeBase

extension Configuration {
    /// What `frontends[].tls` may say; `tls: true` is all of it by default.
    package struct TLSOptions: Sendable, Equatable {
        /// nil: the file's.
        var certificates: [TLSCertificate]?
        /// With `certificates` of its own: the names in it that the cluster orders certificates for. nil: all that are agreed.
        var orderedNames: [String]?
        var defaultCertificate: String?
        var refusesUnnamed = false
        var versionMin = TLSVersion.v12
        var clientAuthorities: CABundle?
        var isClientCertificateOptional = false
        var hsts = Duration.zero
        var protocols: [String] = []
        var hasOwnRecords = false

        static let keyTable = KeyTable(
            "frontends[].tls", "A frontend that speaks TLS. `tls: true` is enough where the defaults fit.", TLSOptions()
        ) {
            Key(
                "certificates", elsewhere: "[ CERTIFICATE… ]",
                "In place of the file's `certificates`.")
            Key(
                "defaultCertificate", optional: \.defaultCertificate,
                Form("PATH | NAME", digested: { .text($0) }) {
                    $0.string("a certificate's file, or a name in it", &$1.report)
                },
                """
                The certificate for clients that ask for another name. Its file, or one of its names. By default such clients are refused.
                """)
            Key(
                "strictSNI", \.refusesUnnamed, .flag,
                "Clients that name no host (SNI) are refused. By default they get the first certificate.")
            Key("minVersion", \.versionMin, .tlsVersion, "The oldest version that is accepted.")
            Key(
                "clientCA", optional: \.clientAuthorities, .authorities,
                "Clients must show a certificate that one of the authorities in this PEM file has issued.")
            Key(
                "clientCertificate", \.isClientCertificateOptional,
                .words("required", "optional", "value of clientCertificate"),
                """
                With `clientCA`. Servers get the subject and the SHA-256 of a client's certificate as X-Client-Cert-Subject and
                X-Client-Cert-Fingerprint.
                """
            ).unless {
                $0.clientAuthorities == nil ? "needs clientCA: the authorities of the clients' certificates" : nil
            }
            Key(
                "hsts", \.hsts, .duration(.zero...Duration.seconds(100 * 366 * 86_400)),
                "How long browsers use HTTPS only (Strict-Transport-Security); `\"0s\"`: they aren't told.")
            Key(
                "alpn", \.protocols, .protocols,
                "For `tcp`: the protocols to choose from (ALPN), such as `[\"h2\", \"http/1.1\"]`.")
            Key(
                "ownRecords", \.hasOwnRecords, .flag,
                """
                After the handshake triad encrypts and decrypts by itself where the client speaks TLS 1.3 with AES-128. An idle client
                then takes a few hundred bytes, not eleven kilobytes. By default OpenSSL does it.
                """)
        }
    }

    /// What clients resume their TLS sessions by: made when the node starts, and kept in memory only.
    package static let tickets = TLSTicketRing()

    /// What authorities are shown that are asked for certificates.
    package static let challenges = TLSChallenges()
}

extension Configuration.TLSOptions {
    /// What clients meet with the certificates that the cluster has agreed on. Of several for one name the newest counts.
    package func settings(_ settings: TLSServerSettings, with agreed: [TLSCertificate]) -> TLSServerSettings {
        let own = agreed.filter { certificate in
            orderedNames.map { names in certificate.names.contains { names.contains($0) } } ?? true
        }
        guard !own.isEmpty else {
            // Of several for one name the first counts, but none that has expired.
            let now = Int(System.wallMilliseconds() / 1_000)
            var settings = settings
            let expired = settings.certificates.filter { $0.validUntil <= now }
            settings.certificates = settings.certificates.filter { $0.validUntil > now } + expired
            return settings
        }
        // The order below changes with each renewal.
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
            "\"1.2\" | \"1.3\"", written: { $0 == .v12 ? "\"1.2\"" : "\"1.3\"" }, digested: { .text($0.description) }
        ) {
            $0.word(of: ["1.2", "1.3"], "TLS version", &$1.report).map { $0 == "1.2" ? .v12 : .v13 }
        }
    }
}

extension Form where Value == [String] {
    fileprivate static var protocols: Form {
        Form("[ NAME… ]", written: { $0.isEmpty ? "[]" : nil }, digested: { .list($0) }) { setting, reader in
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
            "true | { … }",
            digested: { options in
                .composed {
                    $0.digest(.list((options.certificates ?? []).map(\.fingerprint)))
                    $0.digest(Configuration.TLSOptions.keyTable.digested(options))
                }
            }, read: { $1.tls($0) })
    }
}

extension ConfigurationReader {
    /// nil: the frontend speaks clear text.
    fileprivate mutating func tls(_ setting: Setting) -> Configuration.TLSOptions? {
        var options = Configuration.TLSOptions()
        if case .object = setting.value.content {
            guard let (found, fields) = object(setting, Configuration.TLSOptions.keyTable) else { return nil }
            options = found
            if let own = fields.optional("certificates") {
                options.certificates = certificates(own)
                options.orderedNames = JSONValue(own.value).elements.flatMap { $0["names"].elements }.compactMap {
                    $0.text?.lowercased()
                }
            }
        } else if setting.flag(&report) != true {
            return nil
        }
        let mistakes = report.count
        let certificates = options.certificates ?? self.certificates
        let isOrdered = options.orderedNames.map { !$0.isEmpty } ?? !orderedSites.isEmpty
        if certificates.isEmpty, !isOrdered, !hasBadCertificates, report.count == mistakes {
            report.add(
                setting,
                "needs a certificate; add certificates: [{ file: \"site.pem\" }] to the file, or have the cluster order one: "
                    + "[{ names: [\"shop.example.com\"], acme: true }]")
        }
        options.certificates = certificates
        return certificates.isEmpty && !isOrdered ? nil : options
    }

    /// What a frontend's options come to.
    /// - Parameter speaks: the protocols to agree on; nil: its servers choose them, not the proxy.
    mutating func serverSettings(
        _ options: Configuration.TLSOptions, speaks protocols: [String]?, at setting: Setting
    ) -> TLSServerSettings? {
        var settings = TLSServerSettings(certificates: options.certificates ?? [])
        settings.tickets = Configuration.tickets
        settings.challenges = Configuration.challenges
        settings.askedNames = Configuration.askedNames
        settings.refusesUnnamed = options.refusesUnnamed
        settings.versionMin = options.versionMin
        settings.hasOwnRecords = options.hasOwnRecords
        if let authorities = options.clientAuthorities {
            settings.clientCertificates =
                options.isClientCertificateOptional ? .optional(authorities) : .required(authorities)
        }
        settings.protocols = protocols ?? options.protocols
        if protocols != nil {
            if !options.protocols.isEmpty {
                report.add(
                    setting.member("alpn") ?? setting, "belongs to mode \"tcp\"; mode \"http\" offers what it speaks")
            }
        }
        if let name = options.defaultCertificate {
            settings.defaultCertificates = settings.certificates.filter {
                $0.file == resolve(name) || $0.names.contains(name.lowercased())
            }
            let isOrdered = (options.orderedNames ?? orderedSites.flatMap(\.names)).contains(name.lowercased())
            if settings.defaultCertificates.isEmpty, !isOrdered {
                let files = settings.certificates.map(\.file).joined(separator: ", ")
                report.add(
                    setting.member("defaultCertificate") ?? setting,
                    "no certificate of this frontend has the file or name \"\(name)\"; there are \(files)")
            }
        }
        do throws(TLSError) {
            _ = try TLSServer(settings)
            return settings
        } catch {
            report.add(setting, error.description)
            return nil
        }
    }
}
