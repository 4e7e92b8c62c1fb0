// RenewalAdvice: queries the CA for renewal times (ACME Renewal Information, RFC 9773). This is also how a CA announces
// that it must revoke a certificate.

import Proxy
import NodeConfiguration

struct RenewalAdvice {
    /// The query interval per certificate. The CA may shorten it with Retry-After.
    private static let intervalMs: Int64 = 6 * 3_600_000
    private static let intervalMsMin: Int64 = 60_000
    /// The backoff after the CA couldn't be reached.
    private static let pauseMs: Int64 = 3_600_000

    /// The time of the next query, by certificate fingerprint.
    private var dueMs: [String: Int64] = [:]
    private var resumesMs: Int64 = 0

    /// Runs the queries that are due, and stores the suggested times in the order documents.
    mutating func refresh(_ plan: CertificatePlan, _ acme: Configuration.ACMESection, _ store: CertificateStore) {
        let nowMs = System.wallMilliseconds()
        let asked = plan.sites.filter { site in
            guard let certificate = site.certificate?.certificate, certificate.renewalID != nil else { return false }
            let isDue = dueMs[certificate.fingerprint, default: 0] <= nowMs
            return !site.isInProgress && site.failures == 0 && isDue
        }
        guard let first = asked.first, nowMs >= resumesMs else { return }
        Work.order.begin(first.site.names.first ?? "")
        defer { Work.end() }
        do {
            let key: SigningKey
            do { key = try SigningKey() } catch { return }
            let client = try ACMEClient(directory: acme.url, caBundle: acme.caBundle, key: key)
            for site in asked {
                Work.order.begin(site.site.names.first ?? "")
                try ask(client, site, store, nowMs)
            }
        } catch {
            // Back off: an unreachable CA would block this thread, which also runs the orders.
            resumesMs = nowMs +| Self.pauseMs
        }
    }

    private mutating func ask(
        _ client: ACMEClient, _ site: SitePlan, _ store: CertificateStore, _ nowMs: Int64
    ) throws(ACMEError) {
        guard let certificate = site.certificate?.certificate, let id = certificate.renewalID else { return }
        dueMs[certificate.fingerprint] = nowMs +| Self.intervalMs
        guard let url = client.resource("renewalInfo") else { return }
        let answer: ACMEResponse
        do {
            answer = try client.read("\(url)/\(id)")
        } catch {
            if error.isPassing { throw error }
            return
        }
        if let retryAfter = answer.retryAfter {
            let asked = retryAfter.nanoseconds / 1_000_000
            dueMs[certificate.fingerprint] = nowMs +| max(Self.intervalMsMin, min(asked, Self.intervalMs))
        }
        guard let window = answer.window else { return }
        var order = site.order?.order ?? AgreedOrder(names: site.site.names, directory: site.directory)
        let advised = SitePlan.renewalMs(from: window.lowerBound, to: window.upperBound, of: certificate)
        guard order.notBeforeMs != advised, !order.isWanted else { return }
        order.notBeforeMs = advised
        _ = try? store.write(AgreedOrder.name(of: site.id), order.bytes, replacing: site.orderRevision)
    }
}
