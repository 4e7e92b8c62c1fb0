// PreparedConfiguration: a configuration with its TLS contexts built. A site may have thousands of certificates, so a
// background thread prepares it (ConfigurationLoader), and the control thread only swaps it in.

import Proxy
import NodeConfiguration

final class PreparedConfiguration: Sendable {
    let configuration: Configuration
    /// The data plane's settings.
    let proxy: ProxySettings
    /// The status port's TLS context; nil: clear text.
    let statusTLS: TLSServer?

    /// - Parameter workers: the number of running workers.
    init(_ configuration: Configuration, workers: Int) {
        self.configuration = configuration
        proxy = configuration.ownProxySettings(workers: workers)
        statusTLS = configuration.statusTLS
    }
}

extension Configuration {
    /// Describes how the served certificates differ from those of `before`, for an event.
    func certificateNews(after before: Configuration) -> String {
        let (old, new) = (before.servedCertificates, servedCertificates)
        let (known, served) = (Set(old.map(\.fingerprint)), Set(new.map(\.fingerprint)))
        let fresh = new.filter { !known.contains($0.fingerprint) }
        let gone = old.filter { !served.contains($0.fingerprint) }
        if fresh.isEmpty, !gone.isEmpty {
            let text = gone.map { $0.names.first ?? $0.file }.joined(separator: ", ")
            return "certificates are no longer in use: \(text)"
        }
        let text = fresh.map { "\($0.names.first ?? $0.file) until \($0.lastDay)" }.joined(separator: ", ")
        return "new certificates are in use: \(text.isEmpty ? "CA or backend certificates" : text)"
    }

    /// The status port's TLS context; nil: clear text.
    var statusTLS: TLSServer? {
        guard status.usesTLS else { return nil }
        // The file's certificates come first, because commands identify the node by them.
        var settings = TLSServerSettings(certificates: certificates + agreedCertificates)
        // For clients that connect by address, without SNI: one certificate for each key type.
        var kinds: Set<TLSCertificate.KeyKind> = []
        settings.defaultCertificates = certificates.filter { kinds.insert($0.keyKind).inserted }
        settings.protocols = ["http/1.1"]
        return try? TLSServer(settings)
    }
}
