// CertificatesInUse: the certificates and CAs that a running node has loaded. The reader uses them in place of files that
// have been damaged since, so that one bad file blocks neither other renewals nor a change of the configuration. Pure.

import Proxy

package struct CertificatesInUse {
    let entries: Set<[String]>
    let certificates: [TLSCertificate]
    let caBundles: [CABundle]
    /// They come from `StoredCertificates`. The reader then prefers them to files that load, too, because only a running
    /// node judges those.
    let areStored: Bool

    init(stored entries: Set<[String]>, _ certificates: [TLSCertificate], _ caBundles: [CABundle]) {
        self.entries = entries
        self.certificates = certificates
        self.caBundles = caBundles
        areStored = true
    }

    package init(_ used: Configuration) {
        areStored = false
        let clients = used.backends.flatMap(\.tlsClients)
        entries = used.source.certificateEntries
        certificates = used.fileCertificates + clients.compactMap(\.certificate)
        var bundles = used.frontends.map { $0.tlsOptions?.clientCABundle } + [used.acme.caBundle]
        for case .bundle(let trusted) in clients.map(\.trust) { bundles.append(trusted) }
        caBundles = bundles.compactMap(\.self)
    }

    /// The certificates that came from `path`, which is a file or a directory.
    /// - Parameter entry: the paths of the configuration's entry that led to `path`.
    /// - Returns: nil if the configuration in use lacks that entry, so that the error may be in the new configuration.
    func certificates(at path: String, entry: [String]) -> [TLSCertificate]? {
        guard entries.contains(entry) else { return nil }
        let directory = path.hasSuffix("/") ? path : path + "/"
        var seen: Set<String> = []
        return certificates.filter {
            ($0.file == path || $0.file.hasPrefix(directory)) && seen.insert($0.file).inserted
        }
    }

    /// The certificates to use without reading the entry's files; nil: read them.
    func preferred(for entry: [String]) -> [TLSCertificate]? {
        guard areStored, let path = entry.first, let found = certificates(at: path, entry: entry) else { return nil }
        return found.isEmpty ? nil : found
    }

    func caBundle(at path: String) -> CABundle? { caBundles.first { $0.file == path } }
}

extension Configuration.Backend {
    /// The TLS settings for the backend's servers, and for its health check if that has its own.
    var tlsClients: [TLSClientSettings] {
        var all = [settings.tls]
        if case .own(let settings) = checkTLS { all.append(settings) }
        return all.compactMap(\.self)
    }
}
