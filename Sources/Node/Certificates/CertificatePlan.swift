// CertificatePlan: decides which certificates to order, when, and which to delete. Pure. Times are Unix milliseconds.

import Proxy
package import NodeConfiguration

/// One configured ACME certificate, and the state of its order.
package struct SitePlan: Sendable, Equatable {
    package let site: OrderedSite
    package let id: String
    /// The CA's directory URL.
    package let directory: String
    package let certificate: AgreedState.Certificate?
    package let order: AgreedState.Order?
    /// The revision of the order's document, even if that is unreadable; 0 if there is none. Writes based on this plan
    /// pass it, so that they can't overwrite a concurrent change.
    let orderRevision: UInt64
    /// Why the last attempt failed; empty if it didn't.
    package var problem: String

    package init(_ site: OrderedSite, directory: String, _ state: AgreedState) {
        (self.site, self.directory) = (site, directory)
        id = DocumentID.site(site.names, directory: directory)
        (certificate, order) = (state.certificate(id), state.order(id))
        orderRevision = state.revisions[AgreedOrder.name(of: id)] ?? 0
        problem = order?.order.problem ?? ""
    }

    package var failures: Int { order?.order.failures ?? 0 }

    /// When the next attempt is due. The order holds the CA's suggested renewal time, or the backoff after a failure.
    package var dueMs: Int64 {
        let latest = certificate.map { Self.renewalMs($0.certificate) }
        guard let order = order?.order else { return latest ?? 0 }
        // Earlier versions stored the CA's suggestion however late it was.
        return order.failures > 0 ? order.notBeforeMs : min(order.notBeforeMs, latest ?? .max)
    }

    /// New DNS settings may correct any failure of an order that used DNS, or that uses it from now on.
    var isRetriedAfterDNSChange: Bool {
        failures > 0 && (site.challenge == .dns || site.challenge == nil)
    }

    /// The latest renewal time: when a third of the lifetime remains.
    private static func renewalMs(_ certificate: TLSCertificate) -> Int64 {
        Int64(certificate.validUntil - (certificate.validUntil - certificate.validFrom) / 3) * 1_000
    }

    /// An order is in progress.
    package var isInProgress: Bool { order.map { !$0.order.key.isEmpty } ?? false }

    /// Picks a renewal time in the CA's suggested window (RFC 9773, 4.2). The fingerprint determines it, so renewals
    /// are spread out and every leader picks the same time. A new certificate is never renewed: a CA that always
    /// suggests "now" would cause an endless loop. A late window doesn't postpone the renewal.
    static func renewalMs(from start: Int64, to end: Int64, of certificate: TLSCertificate) -> Int64 {
        let fraction = Double(UInt32(certificate.fingerprint.prefix(8), radix: 16) ?? 0) / Double(UInt32.max)
        let advised = start + Int64(Double(max(0, end - start)) * fraction)
        return min(max(advised, Int64(certificate.validFrom + youthSeconds) * 1_000), renewalMs(certificate))
    }

    /// The minimum age for a renewal. Some CAs backdate certificates by an hour.
    private static let youthSeconds = 2 * 3_600
}

struct CertificatePlan: Sendable {
    /// The configured certificates, except quarantined ones.
    let sites: [SitePlan]
    /// Names of the documents that can be deleted.
    let superfluous: [String]
    /// The ids of the certificates whose TXT records can be deleted.
    let abandonedRecords: [String]

    /// - Parameter leftOut: the first name of each quarantined certificate. These are neither ordered nor deleted.
    init(
        _ sites: [OrderedSite], directory: String, _ state: AgreedState, nowMs: Int64, quarantined: [String] = []
    ) {
        let all = sites.map { SitePlan($0, directory: directory, state) }
        self.sites = all.filter { plan in !quarantined.contains { $0 == plan.site.names.first } }
        // The CA may be validating an order that this leader is about to resume.
        let resumed = Set(self.sites.filter { $0.isInProgress && $0.dueMs <= nowMs }.map(\.id))
        abandonedRecords = state.records.filter { id, list in
            !resumed.contains(id) && !quarantined.contains(list.workName)
        }.keys.sorted()
        let ids = Set(all.map(\.id))
        let orders = state.orders.filter { !ids.contains($0.id) }.map { AgreedOrder.name(of: $0.id) }
        // A certificate that is no longer configured is kept until it expires or newer ones cover its names, so that an
        // edit can't break HTTPS.
        var newer: Set<String> = []
        let certificates = state.certificates.filter { entry in
            defer { newer.formUnion(entry.certificate.names) }
            guard !entry.agreed.directory.isEmpty, !ids.contains(entry.id) else { return false }
            return newer.isSuperset(of: entry.certificate.names) || Int64(entry.certificate.validUntil) * 1_000 < nowMs
        }.map { AgreedCertificate.name(of: $0.id) }
        // Delete the accounts when ACME is unused. A cluster without documents can be downgraded to a version that
        // lacks them.
        let isOver = sites.isEmpty && state.certificates.allSatisfy { $0.agreed.directory.isEmpty }
        superfluous = orders + certificates + (isOver ? state.accounts.keys.sorted().map(AgreedAccount.name) : [])
    }

    /// The certificate that has been due for the longest time, if any.
    func next(nowMs: Int64) -> SitePlan? { sites.filter { $0.dueMs <= nowMs }.min { $0.dueMs < $1.dueMs } }
}

/// The backoff after a failed order.
enum OrderBackoff {
    /// Steps after a rejection. Let's Encrypt allows five failures per name and hour.
    private static let minutes = [1, 5, 15, 60, 180, 360, 720, 1_440]
    /// Steps after a transient failure, which doesn't count against rate limits.
    private static let seconds = [5, 10, 20, 40, 80, 160, 320, 600]
    private static let shortest = Duration.seconds(5)
    private static let shortestAfterExpiry = Duration.seconds(15 * 60)

    /// - Parameters:
    ///   - refusals: consecutive rejections, including this failure if it is one.
    ///   - silences: consecutive transient failures, counted the same way.
    ///   - lifeLeft: the time until the certificate in use expires, negative afterwards; nil if there is none.
    static func after(_ problem: ACMEError, refusals: Int, silences: Int, lifeLeft: Duration? = nil) -> Duration {
        func pause(_ steps: [Int], _ count: Int) -> Duration { .seconds(steps[min(max(1, count), steps.count) - 1]) }
        let own = problem.isPassing ? pause(seconds, silences) : pause(minutes, refusals) * 60
        let limited = problem.kind == "rateLimited" && problem.retryAfter == nil ? Duration.seconds(3_600) : .zero
        let asked = max(limited, problem.retryAfter ?? .zero)
        guard let lifeLeft else { return max(own, asked) }
        if lifeLeft > .zero { return min(max(own, asked), max(lifeLeft / 4, shortest)) }
        // The attempts before the expiry have used up the steps, but the site is down now.
        return max(min(own, max(lifeLeft / -4, shortestAfterExpiry)), asked)
    }
}
