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
    private typealias Loaded = Result<TLSCertificate, CertificateSet.Damage>

    fileprivate mutating func caBundle(_ setting: Setting, isForClients: Bool) -> CABundle? {
        guard let name = setting.string("the path of a PEM file, such as \"ca.pem\"", &report) else { return nil }
        let path = resolve(name)
        let entry = CertificateSet.Entry(paths: [path], isServer: isForClients)
        let result = certificateFiles.caBundles[entry] ?? loadCABundle(path, at: setting, isForClients: isForClients)
        certificateFiles.caBundles[entry] = result
        return value(of: result, at: setting)
    }

    private mutating func loadCABundle(_ path: String, at setting: Setting, isForClients: Bool) -> Result<
        CABundle, CertificateSet.Damage
    > {
        watchedFiles.append(FileState(path))
        if let damage = pipe(among: [path], at: setting) { return .failure(damage) }
        do throws(TLSError) {
            let caBundle = try CABundle(file: path)
            guard isForClients, let problem = caBundle.damage else { return .success(caBundle) }
            return .failure(damage(of: path, problem, at: setting))
        } catch {
            return .failure(damage(of: path, error.description, unreadableFile: error.unreadableFile, at: setting))
        }
    }

    private func pipe(among paths: [String], isProposed: Bool = false, at setting: Setting) -> CertificateSet.Damage? {
        do {
            for path in paths { try Disk.refusePipe(path) }
            return nil
        } catch {
            let text = "\(WireText.unreadable) \(error.path): \(error.readingProblem)"
            return damage(of: paths[0], text, unreadableFile: error.path, isProposed: isProposed, at: setting)
        }
    }

    private func damage(
        of path: String, _ problem: String, unreadableFile: String? = nil, isProposed: Bool = false, at setting: Setting
    ) -> CertificateSet.Damage {
        var error = ConfigurationError(file: file, position: setting.value.position, path: setting.path, text: problem)
        error.unreadableFile = unreadableFile
        return CertificateSet.Damage(path: path, error: error, isProposed: isProposed)
    }

    /// Reports damage as an error.
    private mutating func value<Value>(of result: Result<Value, CertificateSet.Damage>, at setting: Setting) -> Value? {
        if case .failure(let damage) = result {
            report.add(setting, damage.error.text, unreadableFile: damage.error.unreadableFile)
        }
        return try? result.get()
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
            let path = locate(JSONValue(origin.value).text ?? "")
            // A directory keeps its real path, because a change may replace only some of its files.
            let isDirectory = entry.keyFile == nil && Disk.names(in: entry.file) != nil
            guard isDirectory else { return certificates(entry, at: origin) }
            return certificates(of: CertificateSet.Entry(paths: [path], isServer: true), at: origin) {
                $0.loadDirectory(path, at: origin)
            }
        }
    }

    private mutating func loadDirectory(_ directory: String, at setting: Setting) -> [Loaded] {
        let source = readPath(directory)
        watchedFiles.append(FileState(source))
        let found = CertificateFolder.entries(directory, Disk.names(in: source) ?? []) {
            Disk.names(in: readPath($0)) ?? []
        }
        if found.isEmpty {
            let problem = "the directory \(directory) has no certificates (.pem, .crt or .cer files)"
            return [.failure(damage(of: directory, problem, isProposed: source != directory, at: setting))]
        }
        return found.map { real in
            let files = Configuration.CertificateFile(file: readPath(real.file), keyFile: real.keyFile.map(readPath))
            return load(files, isProposed: files != real, at: setting)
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
        certificates(of: CertificateSet.Entry(paths: files.paths, isServer: isServer), at: setting) {
            [$0.load(files, at: setting)]
        }
    }

    /// - Parameter load: reads the entry's files, unless its certificates are known.
    private mutating func certificates(
        of entry: CertificateSet.Entry, at setting: Setting, load: (inout ConfigurationReader) -> [Loaded]
    ) -> [TLSCertificate] {
        if certificateFiles.certificates[entry] == nil {
            let loaded = load(&self)
            certificateFiles.certificates[entry] = loaded
        }
        let now = Int(System.wallMilliseconds() / 1_000)
        let results = certificateFiles.certificates[entry] ?? []
        let usable = results.compactMap { value(of: $0, at: setting) }
        for certificate in usable {
            let concern = certificate.concern(now: now, isServer: entry.isServer)
            if let warning = concern ?? certificate.chainWarning { report.warn(setting, warning) }
        }
        return usable
    }

    private mutating func load(_ files: Configuration.CertificateFile, isProposed: Bool = false, at setting: Setting)
        -> Loaded
    {
        watchedFiles += files.paths.map { FileState($0) }
        if let damage = pipe(among: files.paths, isProposed: isProposed, at: setting) { return .failure(damage) }
        do throws(TLSError) {
            return .success(try TLSCertificate(file: files.file, keyFile: files.keyFile))
        } catch {
            return .failure(
                damage(
                    of: files.file, error.description, unreadableFile: error.unreadableFile, isProposed: isProposed,
                    at: setting))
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
