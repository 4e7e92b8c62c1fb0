// Certificates: loads certificates (`certificates`) and CAs from files and directories.

import NodeSupport
package import Proxy

extension Configuration {
    package struct CertificateFile: Sendable, Equatable {
        package var file = ""
        var keyFile: String?
        /// The names to order through ACME, instead of a file.
        var names: [String] = []
        var order: OrderedSite?

        /// The files of the certificate and its key.
        package var paths: [String] { [file] + (keyFile.map { [$0] } ?? []) }

        static let keyTable = KeyTable(
            "certificates[]",
            "A TLS certificate. Each client gets the certificate for the name that it requests (SNI).",
            CertificateFile()
        ) {
            Key(
                "file", \.file, .file,
                """
                A PEM file with the certificate, its chain and, unless `keyFile` is set, its private key. Or a directory
                of such files (`shop.pem`, with the key inside or in `shop.key`), or of certbot's subdirectories.
                """, onChange: .sample)
            Key(
                "keyFile", optional: \.keyFile, .file, "A PEM file with the private key, if `file` doesn't contain it.",
                onChange: .trial)
            Key(
                "names", \.names, .certificateNames,
                "The host names of a certificate to order. Use it with `acme`, instead of `file`.", onChange: .sample
            ).unless {
                $0.file.isEmpty
                    ? nil : "can't be combined with file, whose certificate has its own names; remove names or file"
            }
            Key(
                "acme", optional: \.order, .acme,
                """
                Orders the certificate automatically. The leader orders and renews it, and replicates it to all nodes.
                `email` is the contact address for the CA. `challenge` selects DNS-01, HTTP-01 or TLS-ALPN-01. By default
                it is `dns` if `acme.dns` is set, and otherwise `tls` and `http` are tried in turn.
                """, onChange: .sample
            ).unless { $0.file.isEmpty ? nil : "can't be combined with file; remove acme or file" }
        }
    }

    /// All certificates that clients may get, without duplicates.
    package var servedCertificates: [TLSCertificate] {
        var seen: Set<String> = []
        let all = agreedCertificates + certificates + frontends.flatMap { $0.settings.tls?.certificates ?? [] }
        return all.filter { seen.insert($0.fingerprint).inserted }
    }
}

extension Form where Value == String {
    static var file: Form {
        Form("PATH", files: .pem, digested: { .text($0) }) { setting, reader in
            setting.string("the path of a PEM file, such as \"site.pem\"", &reader.report).map { reader.resolve($0) }
        }
    }
}

extension Form where Value == CABundle {
    /// The CAs of servers.
    static var caBundle: Form {
        Form("PATH", files: .pem, digested: { .list($0.fingerprints) }) { setting, reader in
            let caBundle = reader.caBundle(setting, isForClients: false)
            if let caBundle, !caBundle.revocationFingerprints.isEmpty {
                reader.report.warn(
                    setting, "\(caBundle.file): its revocation lists have no effect; only clientCA checks them")
            }
            return caBundle
        }
    }

    /// The CAs of clients, with their revocation lists.
    static var clientCABundle: Form {
        Form("PATH", files: .pem, digested: { .list($0.clientFingerprints) }) { setting, reader in
            let caBundle = reader.caBundle(setting, isForClients: true)
            for problem in caBundle?.revocationProblems(now: Int(System.wallMilliseconds() / 1_000)) ?? [] {
                reader.report.warn(setting, problem)
            }
            return caBundle
        }
    }
}

extension CABundle {
    /// Identifies the clients that the bundle admits.
    var clientFingerprints: [String] { fingerprints + revocationFingerprints }
}

extension ConfigurationReader {
    fileprivate mutating func caBundle(_ setting: Setting, isForClients: Bool) -> CABundle? {
        guard let name = setting.string("the path of a PEM file, such as \"ca.pem\"", &report) else { return nil }
        let path = resolve(name)
        watchedFiles.append(FileState(path))
        // The file may have lost a revocation list.
        if isForClients, certificatesInUse?.areStored == true, let stored = certificatesInUse?.caBundle(at: path) {
            return stored
        }
        let problem: String
        var unreadableFile: String?
        do throws(TLSError) {
            let caBundle = try CABundle(file: path)
            guard let damage = caBundle.damage, isForClients, !allowsAmbiguousLists else { return caBundle }
            problem = damage
        } catch {
            problem = error.description
            unreadableFile = error.unreadableFile
        }
        let standIn = certificatesInUse?.caBundle(at: path)
        reportUnusable(setting, problem, unreadableFile: unreadableFile, hasStandIn: standIn != nil)
        return standIn
    }

    private mutating func reportUnusable(
        _ setting: Setting, _ problem: String, unreadableFile: String? = nil, hasStandIn: Bool
    ) {
        if hasStandIn { return skipped.add(setting, problem, unreadableFile: unreadableFile) }
        report.add(setting, problem, unreadableFile: unreadableFile)
    }

    mutating func certificates(_ setting: Setting?) -> [TLSCertificate] {
        guard let setting, let elements = setting.elements("a list: certificates: [{ file: \"site.pem\" }]", &report)
        else {
            return []
        }
        return elements.flatMap { element -> [TLSCertificate] in
            guard let (entry, fields) = object(element, Configuration.CertificateFile.keyTable) else { return [] }
            if fields.optional("file") == nil {
                order(entry, fields)
                return []
            }
            guard let origin = fields.optional("file"), !entry.file.isEmpty else { return [] }
            watchedFiles.append(FileState(entry.file))
            guard entry.keyFile == nil, let names = Disk.names(in: entry.file) else {
                return certificates(entry, at: origin)
            }
            return certificates(inDirectory: locate(JSONValue(origin.value).text ?? ""), names, at: origin)
        }
    }

    /// - Parameter directory: its real path. `readPath` applies to each file, because a change may replace only some.
    private mutating func certificates(
        inDirectory directory: String, _ names: [String], at setting: Setting
    ) -> [TLSCertificate] {
        certificateEntries.insert([directory])
        let found = CertificateFolder.entries(directory, names) { Disk.names(in: readPath($0)) ?? [] }
        if let stored = certificatesInUse?.preferred(for: [directory]) {
            watchedFiles += found.flatMap(\.paths).map { FileState($0) }
            return stored
        }
        if found.isEmpty {
            let standIns = certificatesInUse?.certificates(at: readPath(directory), entry: [readPath(directory)])
            let problem = "the directory \(directory) has no certificates (.pem, .crt or .cer files)"
            reportUnusable(setting, problem, hasStandIn: standIns != nil)
            return standIns ?? []
        }
        return found.flatMap { real -> [TLSCertificate] in
            let files = Configuration.CertificateFile(file: readPath(real.file), keyFile: real.keyFile.map(readPath))
            return load(files, at: setting, entry: files == real ? [directory] : files.paths, isServer: true)
        }
    }

    /// Records a certificate that the cluster orders through ACME.
    private mutating func order(_ entry: Configuration.CertificateFile, _ fields: Fields) {
        guard let origin = fields.optional("names"), fields.optional("acme") != nil else {
            let missing = fields.optional("acme") != nil ? "names" : fields.optional("names") != nil ? "acme" : "file"
            let example = [
                "names": "the host names: names: [\"shop.example.com\"]",
                "acme": "acme: true, or acme: { email: \"…\" }",
                "file":
                    "a certificate file: file: \"site.pem\"; or order one automatically: names: [\"shop.example.com\"], acme: true",
            ]
            return fields.reportMissing(missing, example[missing] ?? "", &report)
        }
        guard var site = entry.order, !entry.names.isEmpty else { return }
        site.names = entry.names
        let isDouble = Set(site.names).count < site.names.count
        if isDouble { return report.add(origin, "lists a name twice") }
        let double = site.names.first { name in
            name.firstIndex(of: ".").map { !name.hasPrefix("*") && site.names.contains("*\(name[$0...])") } ?? false
        }
        if let double {
            report.warn(
                origin,
                "\(double) is already covered by the wildcard, and Let's Encrypt rejects an order with both; remove it"
            )
        }
        // A frontend may repeat a top-level entry.
        if orderedNames.insert(site.names).inserted { orderedSites.append(site) }
    }

    /// Loads the certificate of an entry that names its files, and reports errors at `setting`.
    /// - Parameter isServer: false for a client certificate that is presented to servers.
    mutating func certificates(
        _ files: Configuration.CertificateFile, at setting: Setting, isServer: Bool = true
    ) -> [TLSCertificate] {
        certificateEntries.insert(files.paths)
        if let stored = certificatesInUse?.preferred(for: files.paths) {
            watchedFiles += files.paths.map { FileState($0) }
            return stored
        }
        return load(files, at: setting, entry: files.paths, isServer: isServer)
    }

    /// - Returns: the certificate, or else those that stand in for it.
    private mutating func load(
        _ files: Configuration.CertificateFile, at setting: Setting, entry: [String], isServer: Bool
    ) -> [TLSCertificate] {
        watchedFiles += files.paths.map { FileState($0) }
        do throws(TLSError) {
            let certificate = try TLSCertificate(file: files.file, keyFile: files.keyFile)
            let concern = certificate.concern(now: Int(System.wallMilliseconds() / 1_000), isServer: isServer)
            if let warning = concern ?? certificate.chainWarning { report.warn(setting, warning) }
            return [certificate]
        } catch {
            let standIns = certificatesInUse?.certificates(at: files.file, entry: entry)
            reportUnusable(
                setting, error.description, unreadableFile: error.unreadableFile, hasStandIn: standIns != nil)
            return standIns ?? []
        }
    }
}

/// Finds the certificates in a directory and pairs them with their keys. Does no I/O itself.
package enum CertificateFolder {
    /// - Parameters:
    ///   - names: the directory's entries.
    ///   - list: returns the entries of a subdirectory; empty for a file.
    package static func entries(
        _ folder: String, _ names: [String], list: (String) -> [String]
    ) -> [Configuration.CertificateFile] {
        let path = folder.hasSuffix("/") ? folder : folder + "/"
        if let own = certbot(path, names) { return [own] }
        return names.sorted().flatMap { name -> [Configuration.CertificateFile] in
            if name.hasPrefix(".") { return [] }
            if let inner = certbot("\(path)\(name)/", list(path + name)) { return [inner] }
            let stem = endings.first { name.hasSuffix($0) }.map { name.dropLast($0.count) }
            guard let stem else { return [] }
            let key = ["\(name).key", "\(stem).key"].first { names.contains($0) }
            return [Configuration.CertificateFile(file: path + name, keyFile: key.map { path + $0 })]
        }
    }

    /// Includes haproxy's suffixes for RSA and ECDSA certificates with the same names.
    private static let endings = [".pem", ".crt", ".cer", ".pem.rsa", ".pem.ecdsa"]

    private static func certbot(_ path: String, _ names: [String]) -> Configuration.CertificateFile? {
        guard names.contains("fullchain.pem"), names.contains("privkey.pem") else { return nil }
        return Configuration.CertificateFile(file: path + "fullchain.pem", keyFile: path + "privkey.pem")
    }
}
