// StatusCertificates: served and ordered certificates in `/status`, in `/metrics` and on the status page.

import Gossip
package import NodeCertificates
import NodeSupport
package import Proxy

extension TLSCertificate {
    /// Seconds until the certificate expires; negative afterwards.
    var secondsLeft: Int { validUntil - Int(System.wallMilliseconds() / 1_000) }

    func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.array("names") { writer in for name in names { writer.element(name) } }
            writer.field("file", file)
            writer.field("issuer", issuer)
            writer.field("key", keyKind.rawValue)
            writer.field("validUntil", WallTime.text(ms: Int64(validUntil) * 1_000))
            writer.field("fingerprint", fingerprint)
        }
    }
}

extension StatusReport {
    package func needsRenewal(_ certificate: TLSCertificate, now: Int) -> Bool {
        certificate.isDue(now: now) && !unusedCertificates.contains(certificate.fingerprint)
    }
}

extension SitePlan {
    /// The order's state for display: `renews 2027-01-30`.
    package func text(hasQuorum: Bool) -> String {
        guard hasQuorum else { return "isn't \(certificate == nil ? "ordered" : "renewed") without a quorum" }
        if failures > 0 {
            return "failed: \(problem); next attempt \(WallTime.text(ms: dueMs).prefix(16)) UTC, "
                + "or now with `triad certificates renew \(site.names[0])`"
        }
        if order?.order.hasRecords == true { return "is being ordered: waiting for its DNS records" }
        if isInProgress || certificate == nil { return "is being ordered" }
        return order?.order.isWanted ?? false
            ? "is about to be renewed" : "renews \(WallTime.text(ms: dueMs).prefix(10))"
    }

    func write(hasQuorum: Bool, to writer: inout JSONWriter) {
        writer.object { writer in
            writer.array("names") { writer in for name in site.names { writer.element(name) } }
            writer.field("directory", directory)
            writer.field("certificate", certificate?.certificate.fingerprint)
            writer.field("ordering", isInProgress)
            writer.field("nextAttempt", dueMs == 0 ? nil : WallTime.text(ms: dueMs))
            writer.field("failures", failures)
            writer.field("problem", problem)
            writer.field("text", text(hasQuorum: hasQuorum))
        }
    }
}

package enum StatusCertificates {
    package static func write(_ report: StatusReport, to writer: inout MetricsWriter) {
        // A name may have one certificate per key type. The earliest expiry counts.
        var ends: [String: TLSCertificate] = [:]
        for certificate in report.certificates {
            for name in certificate.names where (ends[name]?.validUntil ?? .max) > certificate.validUntil {
                ends[name] = certificate
            }
        }
        let sorted = ends.sorted { $0.key < $1.key }
        writer.family("certificate_expiry_seconds", .gauge, "Time until the certificate for that name expires.")
        for (name, certificate) in sorted { writer.sample(certificate.secondsLeft, ["name": name]) }
        writer.family(
            "certificate_due", .gauge,
            "1 when renewal is due: 21 days before expiry, or in the last quarter of a shorter lifetime.")
        let now = Int(System.wallMilliseconds() / 1_000)
        for (name, certificate) in sorted { writer.sample(report.needsRenewal(certificate, now: now), ["name": name]) }
        writer.family(
            "certificate_order_failures", .gauge,
            "Consecutive failed orders of a certificate for that name; 0 after a success.")
        for order in report.orders { writer.sample(order.failures, ["name": order.site.names[0]]) }
    }
}
