// CertificateRegression: a certificate file that a change puts in place of a working one, although peers would reject it.
// Pure.

import NodeSupport
import Proxy

package struct CertificateRegression {
    /// The replaced file, the flaw and the remedy.
    package let text: String
    /// The file keeps its name, so the node will hold it back (`KeptCertificates`) and no client notices.
    package let isHeldBack: Bool
}

extension Configuration {
    /// - Parameter after: the result of `after` for a proposed configuration, whose new files may be temporary copies.
    /// - Parameter now: seconds since 1970.
    package func certificateRegressions(in after: Configuration, now: Int) -> [CertificateRegression] {
        var found = after.regressions(of: after.fileCertificates, replacing: fileCertificates, now: now, isServer: true)
        let own = Dictionary(backends.map { ($0.name, $0.ownCertificates) }) { first, _ in first }
        for backend in after.backends {
            let former = own[backend.name] ?? []
            found += after.regressions(of: backend.ownCertificates, replacing: former, now: now, isServer: false)
        }
        var seen: Set<String> = []
        return found.filter { seen.insert($0.text).inserted }
    }

    private func regressions(
        of fresh: [TLSCertificate], replacing used: [TLSCertificate], now: Int, isServer: Bool
    ) -> [CertificateRegression] {
        let freshFiles = Set(fresh.map(\.file))
        let usedFiles = Set(used.map(\.file))
        let replaced = used.filter { !freshFiles.contains($0.file) }
        return fresh.filter { !usedFiles.contains($0.file) }.compactMap { certificate in
            let names = Set(certificate.names)
            let former = replaced.first { former in
                !isServer || former.names.contains { KeptCertificates.has($0, names) }
            }
            guard let former, let flaw = certificate.regression(from: former, now: now, isServer: isServer) else {
                return nil
            }
            let keepsName = source.namedFiles.contains {
                $0.kind == .pem && Disk.relative(former.file, to: $0.path) != nil
            }
            return CertificateRegression(text: "the replacement of \(former.file): \(flaw)", isHeldBack: keepsName)
        }
    }
}
