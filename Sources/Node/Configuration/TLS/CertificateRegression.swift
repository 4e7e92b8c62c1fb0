// CertificateRegression: a certificate file that a change puts in place of a working one, although peers would or may
// reject it, or although it is older. Pure.

import NodeSupport
import Proxy

package struct CertificateRegression {
    /// The replaced file, the flaw and the remedy.
    package let text: String
    package let kind: Kind

    package enum Kind {
        /// Peers will get the certificate and reject it.
        case served
        /// The faulty file keeps its name, so the node will hold it back (`KeptCertificates`).
        case heldBack
        /// Only the operator knows whether peers trust the certificate (`TLSCertificate.Doubt`).
        case doubtful
        /// The certificate works, but a renewal has superseded it.
        case older
    }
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
            let related = replaced.filter { former in
                !isServer || former.names.contains { KeptCertificates.has($0, names) }
            }
            let alike = related.filter { $0.names == certificate.names }
            let sameKind = alike.first { $0.keyKind == certificate.keyKind }
            guard let former = sameKind ?? alike.first ?? related.first else { return nil }
            let subject = "the replacement of \(former.file)"
            guard let flaw = certificate.regression(from: former, now: now, isServer: isServer) else {
                if let doubt = certificate.doubt(replacing: former, now: now, isServer: isServer) {
                    return CertificateRegression(text: "\(subject): \(doubt)", kind: .doubtful)
                }
                let isOlder = certificate.validFrom < former.validFrom && certificate.validUntil < former.validUntil
                guard isOlder, sameKind != nil else { return nil }
                let text =
                    "\(subject) is an older certificate: it expires on \(certificate.lastDay), and the one in use on "
                    + "\(former.lastDay); to keep the one in use, copy it from a node"
                return CertificateRegression(text: text, kind: .older)
            }
            let keepsName = source.namedFiles.contains {
                $0.kind == .pem && Disk.relative(former.file, to: $0.path) != nil
            }
            return CertificateRegression(text: "\(subject): \(flaw)", kind: keepsName ? .heldBack : .served)
        }
    }
}
