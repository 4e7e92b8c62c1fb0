// ConfigurationCertificates: files with certificates and authorities (`certificates`), and folders of them.

package import Proxy
import NodeBase

extension Configuration {
    package struct CertificateFile: Sendable, Equatable {
        package var file = ""
        var keyFile: String?
        /// In place of a file.
        var names: [String] = []
        var order: OrderedSite?

        /// The files of the certificate and its key.
        package var paths: [String] { [file] + (keyFile.map { [$0] } ?? []) }

        static let keyTable = KeyTable(
            "certificates[]", "Certificates of sites. Clients get the one for the name that they ask for.",
            CertificateFile()
        ) {
            Key(
                "file", \.file, .file,
                """
                A PEM file with the certificate, those of its issuers, and the key unless `keyFile` has it. Or a folder with such files
                (`shop.pem`, the key in it or in `shop.key`), or with folders as certbot has them.
                """)
            Key("keyFile", optional: \.keyFile, .file, "A PEM file with the key.")
            Key(
                "names", \.names, .certificateNames,
                "With `acme`, in place of a file: the host names of a certificate that the cluster orders."
            ).unless { $0.file.isEmpty ? nil : "stand in the certificate's file; leave names or file out" }
            Key(
                "acme", optional: \.order, .acme,
                """
                The leader orders the certificate, renews it, and shares it with all nodes. The authority writes to `email` if something
                is wrong.
                """
            ).unless { $0.file.isEmpty ? nil : "orders a certificate, and there is a file; leave one of them out" }
        }
    }

    /// Every certificate that clients may meet, each once.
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
    static var authorities: Form {
        Form("PATH", files: .pem, digested: { .list($0.fingerprints) }) { setting, reader in
            guard let name = setting.string("the path of a PEM file, such as \"ca.pem\"", &reader.report) else {
                return nil
            }
            let path = reader.resolve(name)
            reader.watchedFiles.append(FileState(path))
            do throws(TLSError) {
                return try CABundle(file: path)
            } catch {
                reader.report.add(setting, error.description)
                return nil
            }
        }
    }
}

extension ConfigurationReader {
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
            guard let place = fields.optional("file"), !entry.file.isEmpty else { return [] }
            watchedFiles.append(FileState(entry.file))
            guard entry.keyFile == nil, let names = Disk.names(in: entry.file) else {
                return certificate(entry, at: place).map { [$0] } ?? []
            }
            let found = CertificateFolder.entries(entry.file, names) { Disk.names(in: $0) ?? [] }
            if found.isEmpty {
                report.add(
                    place, "the folder \(entry.file) has no certificates: files that end with .pem, .crt or .cer")
            }
            return found.compactMap { certificate($0, at: place) }
        }
    }

    /// One that the cluster gets by itself.
    private mutating func order(_ entry: Configuration.CertificateFile, _ fields: Fields) {
        guard let place = fields.optional("names"), fields.optional("acme") != nil else {
            let missing = fields.optional("acme") != nil ? "names" : fields.optional("names") != nil ? "acme" : "file"
            let example = [
                "names": "the host names: names: [\"shop.example.com\"]",
                "acme": "acme: true, or acme: { email: \"…\" }",
                "file":
                    "its file: file: \"site.pem\"; or have the cluster order one: names: [\"shop.example.com\"], acme: true",
            ]
            return fields.reportMissing(missing, example[missing] ?? "", &report)
        }
        guard var site = entry.order, !entry.names.isEmpty else { return }
        site.names = entry.names
        let isDouble = Set(site.names).count < site.names.count
        if isDouble { return report.add(place, "has a name twice") }
        let double = site.names.first { name in
            name.firstIndex(of: ".").map { !name.hasPrefix("*") && site.names.contains("*\(name[$0...])") } ?? false
        }
        if let double {
            report.warn(
                place,
                "\(double) is one of the names below the one with `*`: Let's Encrypt refuses both in one order; leave it out"
            )
        }
        // A frontend may name one that the file has for all.
        if !orderedSites.contains(where: { $0.names == site.names }) { orderedSites.append(site) }
    }

    /// - Parameters:
    ///   - setting: which names it, for messages.
    ///   - isServer: it is shown to clients, and not to servers.
    mutating func certificate(
        _ entry: Configuration.CertificateFile, at setting: Setting, isServer: Bool = true
    ) -> TLSCertificate? {
        watchedFiles += entry.paths.map { FileState($0) }
        do throws(TLSError) {
            let certificate = try TLSCertificate(file: entry.file, keyFile: entry.keyFile)
            if let concern = certificate.concern(now: Int(System.wallMilliseconds() / 1_000), isServer: isServer) {
                report.warn(setting, concern)
            }
            return certificate
        } catch {
            report.add(setting, error.description)
            return nil
        }
    }
}

/// Which files of a folder are certificates, and where their keys are. Pure.
package enum CertificateFolder {
    /// - Parameters:
    ///   - names: what the folder holds.
    ///   - list: what a folder in it holds; nothing for a file.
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

    /// With both kinds of key for the same names, as haproxy has them: `shop.pem.rsa`, `shop.pem.ecdsa`.
    private static let endings = [".pem", ".crt", ".cer", ".pem.rsa", ".pem.ecdsa"]

    private static func certbot(_ path: String, _ names: [String]) -> Configuration.CertificateFile? {
        guard names.contains("fullchain.pem"), names.contains("privkey.pem") else { return nil }
        return Configuration.CertificateFile(file: path + "fullchain.pem", keyFile: path + "privkey.pem")
    }
}
