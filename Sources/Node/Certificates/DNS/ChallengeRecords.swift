// ChallengeRecords: publishes the TXT records of an order, and makes sure that some leader deletes them. It belongs to
// the ordering thread.
//
//   replicate the list of records ─▶ create them ─▶ wait ─▶ the CA validates ─▶ delete them ─▶ delete the list
//
// So each record that may exist is on a list that every node has, wherever the leader dies.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

final class ChallengeRecords {
    private enum Limit {
        /// One address of an anycast name server is many machines, of which a poll sees only the closest.
        static let settling = Duration.seconds(2)
        /// The longest time for which a request that got no response may still take effect.
        static let doubt = Duration.seconds(60)
        /// How often the wait that replaces polling doubles, after rejections by the CA.
        static let doublings = 4
    }

    private typealias Entry = AgreedRecords.Entry

    private let store: CertificateStore
    /// The current duty, which may change during an order.
    private let duty: () -> CertificateOrders.Duty
    private let warn: (String) -> Void
    /// The records for which no request can be in flight: only this leader has created them, and it got a response.
    private var settled: Set<Entry> = []
    /// The other records are deleted twice. These have been deleted once, and are due again at that time.
    private var repetitions: [Entry: Instant] = [:]
    /// The failed cleanups by certificate, and the settings with which they failed.
    private var backoffs: [String: (failures: Int, until: Instant, settings: Configuration.DNSSection?)] = [:]

    init(_ store: CertificateStore, duty: @escaping () -> CertificateOrders.Duty, warn: @escaping (String) -> Void) {
        (self.store, self.duty, self.warn) = (store, duty, warn)
    }

    private var leads: Bool { duty().leads }

    /// Call it while another node leads, which may create the same records.
    func reset() { (settled, repetitions, backoffs) = ([], [:], [:]) }

    /// Creates the records, and returns when the CA should look for them.
    /// - Parameter refusals: how many orders of this certificate the CA has rejected in a row.
    /// - Returns: why the CA may not find them; nil if there is no such reason.
    func publish(
        _ proofs: [ACMEProof], of plan: SitePlan, _ settings: Configuration.DNSSection, refusals: Int
    ) throws(ACMEError) -> String? {
        if let problem = settings.credentials.problem { throw ACMEError(DNSError(description: problem)) }
        // A change of the configuration ends the attempt, so that its records are deleted with the former settings.
        let publisher = DNSPublisher(settings) { [duty] in
            let current = duty()
            return current.leads && current.acme.dns == settings && current.sites.contains(plan.site)
        }
        var (written, read): ([TXTRecord], [TXTRecord]) = ([], [])
        for proof in proofs {
            do throws(DNSError) {
                let (names, value) = (try publisher.publicDNS.location(for: proof.name), Base64.urlText(proof.digest))
                written.append(TXTRecord(name: names.written, value: value))
                read.append(TXTRecord(name: names.read, value: value))
            } catch { throw ACMEError(error) }
        }
        try create(written.map { Entry(record: $0, provider: settings.providerName) }, of: plan.id, publisher)
        let doubt = wait(for: read, publisher, refusals: refusals)
        guard publisher.isWanted() else { throw ACMEError.overtaken }
        return doubt
    }

    /// Deletes the records of a certificate, unless that has just failed. Those that remain stay on its list.
    func cleanUp(_ id: String, _ settings: Configuration.DNSSection?) {
        if settings?.credentials.problem != nil { return }
        if let backoff = backoffs[id], backoff.settings == settings, Instant.now < backoff.until { return }
        var (list, revision) = store.state.recordList(id)
        let (before, provider) = (list, settings.map { $0.makeProvider(PublicDNS($0)) })
        var errors: [DNSError] = []
        // The newest first, so that old records which can't be deleted don't keep them.
        list.entries = before.entries.reversed().compactMap { entry -> Entry? in
            var entry = entry
            entry.problem = ""
            // A provider that keeps failing must not hold up the orders.
            guard leads, errors.count < AgreedRecords.problemsMax else { return entry }
            do throws(DNSError) {
                return try delete(entry, at: entry.provider == settings?.providerName ? provider : nil) ? nil : entry
            } catch {
                errors.append(error)
                entry.problem = String(error.description.cut(toBytes: 700))
                return entry
            }
        }.reversed()
        if list != before, leads { try? save(list, id, &revision) }
        let failures = (backoffs.removeValue(forKey: id)?.failures ?? 0) + 1
        guard let error = errors.last else { return }
        let pause = OrderBackoff.after(ACMEError(error), refusals: 0, silences: failures)
        backoffs[id] = (failures, Instant.now.advanced(by: pause), settings)
    }

    /// - Returns: whether the record is gone for good.
    private func delete(_ entry: Entry, at provider: (any DNSProvider)?) throws(DNSError) -> Bool {
        if let due = repetitions[entry] {
            if Instant.now < due { return false }
            repetitions[entry] = nil
            // A script may fail because the record is gone.
            try? provider?.delete(entry.record)
            return true
        }
        guard let provider else { throw DNSError(description: "\(entry.provider) is no longer configured") }
        try provider.delete(entry.record)
        if settled.remove(entry) != nil { return true }
        repetitions[entry] = Instant.now.advanced(by: Limit.doubt)
        return false
    }

    private func create(_ entries: [Entry], of id: String, _ publisher: DNSPublisher) throws(ACMEError) {
        var (list, revision) = store.state.recordList(id)
        let known = Set(list.entries.map { Entry(record: $0.record, provider: $0.provider) })
        var unsent = Set(entries).subtracting(known)
        list.entries += entries.filter { unsent.contains($0) }
        for lost in list.trim() { warn("\(lost.text); Triad no longer tries to delete it") }
        // The write also proves that this node still leads.
        try save(list, id, &revision)
        backoffs[id] = nil
        for entry in entries {
            guard leads else { throw ACMEError.overtaken }
            repetitions[entry] = nil
            do throws(DNSError) { try publisher.add(entry.record) } catch {
                if error.isInDoubt {
                    unsent.remove(entry)
                    settled.remove(entry)
                }
                // Credentials that can't create a record couldn't confirm its deletion either.
                list.entries.removeAll { unsent.contains($0) }
                try save(list, id, &revision)
                throw ACMEError(error)
            }
            if unsent.remove(entry) != nil { settled.insert(entry) }
        }
    }

    private func wait(for records: [TXTRecord], _ publisher: DNSPublisher, refusals: Int) -> String? {
        let (settings, start) = (publisher.settings, Instant.now)
        if settings.hasFixedWait {
            publisher.pause(until: start.advanced(by: settings.wait))
            return nil
        }
        let obstacle = records.compactMap { publisher.publicDNS.obstacle(for: $0.name) }.first
        if let obstacle {
            let wait = settings.wait * (1 << min(refusals, Limit.doublings))
            warn("can't poll for \(records[0].name): \(obstacle); waiting \(Quantity.text(wait)) instead")
            publisher.pause(until: start.advanced(by: wait))
        }
        if let missing = publisher.poll(for: records, timeout: settings.timeout) {
            if publisher.isWanted() { warn("\(missing) (acme.dns.timeout); asking the CA anyway") }
            return missing
        }
        if obstacle == nil { publisher.pause(until: Instant.now.advanced(by: Limit.settling)) }
        return obstacle
    }

    private func save(_ list: AgreedRecords, _ id: String, _ revision: inout UInt64) throws(ACMEError) {
        let bytes = list.entries.isEmpty ? nil : list.bytes
        revision = try ACMEOrder.write(store, AgreedRecords.name(of: id), bytes, replacing: revision)
    }
}

extension ACMEError {
    /// The CA hasn't been asked to validate, so the order stays valid, and a retry counts against none of its limits.
    fileprivate init(_ error: DNSError) {
        self.init(description: error.description, retryAfter: error.retryAfter, isPassing: true)
    }
}
