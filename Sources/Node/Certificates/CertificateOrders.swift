// CertificateOrders: a thread in the leader's scout process that orders and renews certificates, and re-encrypts and
// deletes documents. On other nodes it is idle.

import Glibc
import Gossip
package import NodeConfiguration
import NodeSupport
package import Proxy
import Synchronization

package final class CertificateOrders: Sendable {
    private enum Limit {
        static let pauseMs: Int32 = 1_000
        static let pauseForOthers: UInt32 = 500_000
        static let pauseWithoutCluster: UInt32 = 5_000_000
    }

    /// The work that the configuration and this node's role require.
    package struct Duty: Sendable, Equatable {
        package var leads: Bool
        package var sites: [OrderedSite]
        package var acme: Configuration.ACMESection
        package var challengeTypes: [ACMEProof.ChallengeType]
        /// The first name of each certificate whose order is quarantined.
        package var quarantined: [String]

        package init(
            leads: Bool = false, sites: [OrderedSite] = [],
            acme: Configuration.ACMESection = Configuration.ACMESection(),
            challengeTypes: [ACMEProof.ChallengeType] = [],
            quarantined: [String] = []
        ) {
            self.leads = leads
            self.sites = sites
            self.acme = acme
            self.challengeTypes = challengeTypes
            self.quarantined = quarantined
        }
    }

    /// The outcome of an order.
    package struct Outcome: Sendable, Equatable {
        package var text: String
        package var isGood: Bool

        package init(text: String, isGood: Bool) { (self.text, self.isGood) = (text, isGood) }
    }

    let store: CertificateStore
    private let duty: SignaledState<(current: Duty, hasThread: Bool)>
    private let outcomes = Mutex<[Outcome]>([])

    package init(_ store: CertificateStore) throws(SystemError) {
        self.store = store
        duty = try SignaledState((Duty(), false))
    }

    /// Sets the duty. The thread starts the first time that this node is the leader and has work.
    package func update(_ fresh: Duty, hasDocuments: Bool) throws(SystemError) {
        let (isNew, needsThread) = duty.withLock { duty in
            let isNew = duty.current != fresh
            duty.current = fresh
            let needsThread = !duty.hasThread && fresh.leads && (hasDocuments || !fresh.sites.isEmpty)
            duty.hasThread = duty.hasThread || needsThread
            return (isNew, needsThread)
        }
        if isNew { duty.signal() }
        guard needsThread else { return }
        do {
            _ = try BackgroundThread(name: "orders") { [self] in run() }
        } catch {
            duty.withLock { $0.hasThread = false }
            throw error
        }
    }

    package func drainOutcomes() -> [Outcome] {
        outcomes.withLock { outcomes in
            defer { outcomes = [] }
            return outcomes
        }
    }

    private var leads: Bool { duty.withLock { $0.current.leads } }

    private func run() {
        var advice = RenewalAdvice()
        let records = ChallengeRecords(
            store, duty: { self.duty.withLock { $0.current } }, warn: { self.report($0, isGood: false) })
        var dns = duty.withLock { $0.current.acme.dns }
        while true {
            let duty = duty.take { $0.current }
            let hasDNSChanged = assign(duty.acme.dns, to: &dns)
            if hasDNSChanged, duty.leads { endBackoffs(duty) }
            if duty.leads {
                work(duty, &advice, records)
            } else {
                advice = RenewalAdvice()
                records.reset()
            }
            self.duty.wait(timeoutMs: Limit.pauseMs)
        }
    }

    /// Runs everything that is due, one order at a time.
    private func work(_ duty: Duty, _ advice: inout RenewalAdvice, _ records: ChallengeRecords) {
        reseal()
        while self.duty.withLock({ $0.current == duty }) {
            let nowMs = System.wallMilliseconds()
            let plan = CertificatePlan(
                duty.sites, directory: duty.acme.url, store.state, nowMs: nowMs, quarantined: duty.quarantined)
            for name in plan.superfluous { _ = try? store.write(name, nil) }
            for id in plan.abandonedRecords {
                Work.order.begin(store.state.recordList(id).list.workName)
                records.cleanUp(id, duty.acme.dns)
                Work.end()
            }
            guard let next = plan.next(nowMs: nowMs) else { return advice.refresh(plan, duty.acme, store) }
            order(next, duty, records)
        }
    }

    private func endBackoffs(_ duty: Duty) {
        let plans = duty.sites.map { SitePlan($0, directory: duty.acme.url, store.state) }
        for entry in plans.filter(\.isRetriedAfterDNSChange).compactMap(\.order) {
            var order = entry.order
            order.notBeforeMs = System.wallMilliseconds()
            _ = try? store.write(AgreedOrder.name(of: entry.id), order.bytes, replacing: entry.revision)
        }
    }

    /// Re-encrypts documents after the gossip key changed. Once all are done, the old key can be removed.
    private func reseal() {
        for (document, bytes) in store.state.aged {
            _ = try? store.write(document.name, bytes, replacing: document.revision)
        }
    }

    private func order(_ plan: SitePlan, _ duty: Duty, _ records: ChallengeRecords) {
        let name = plan.site.names.first ?? ""
        Work.order.begin(name)
        defer { Work.end() }
        let emails = Set(duty.sites.compactMap(\.email)).sorted()
        var order = ACMEOrder(plan, duty.acme, emails: emails, challengeTypes: duty.challengeTypes, store, records) {
            [self] in
            leads
        }
        do {
            let certificate = try order.run()
            report(
                "\(name): \(certificate.issuer) issued a certificate, valid until \(certificate.lastDay)", isGood: true)
        } catch {
            guard error.kind != ACMEError.overtaken.kind, leads else {
                // Give the new leader's changes time to arrive.
                usleep(Limit.pauseForOthers)
                return
            }
            recordFailure(error, name, &order)
        }
    }

    private func recordFailure(_ problem: ACMEError, _ name: String, _ order: inout ACMEOrder) {
        do {
            let pause = StatusText.span(try order.recordFailure(problem).milliseconds / 1_000)
            report(
                "\(name): \(order.plan.certificate == nil ? "no certificate yet" : "renewal failed"): \(problem); next attempt in \(pause)",
                isGood: false)
        } catch {
            // The failure couldn't be recorded, so the order is still due. Pause before it is retried.
            usleep(Limit.pauseWithoutCluster)
        }
    }

    private func report(_ text: String, isGood: Bool) {
        outcomes.withLock { $0.append(Outcome(text: text, isGood: isGood)) }
    }
}
