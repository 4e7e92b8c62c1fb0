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

    private let store: CertificateStore
    private let leads: () -> Bool
    private let warn: (String) -> Void
    /// The records for which no request can be in flight: only this leader has created them, and it got a response.
    private var settled: Set<TXTRecord> = []
    /// The other records are deleted twice. These have been deleted once, and are due again at that time.
    private var repetitions: [TXTRecord: Instant] = [:]
    /// The failed cleanups by certificate, and the settings with which they failed.
    private var backoffs: [String: (failures: Int, until: Instant, settings: Configuration.DNSSection?)] = [:]

    init(_ store: CertificateStore, leads: @escaping () -> Bool, warn: @escaping (String) -> Void) {
        (self.store, self.leads, self.warn) = (store, leads, warn)
    }

    /// Call it while another node leads, which may create the same records.
    func reset() { (settled, repetitions, backoffs) = ([], [:], [:]) }

    /// Creates the records, and returns when the CA should look for them.
    /// - Parameter refusals: how many orders of this certificate the CA has rejected in a row.
    /// - Returns: why the CA may not find them; nil if there is no such reason.
    func publish(
        _ proofs: [ACMEProof], of id: String, _ settings: Configuration.DNSSection, refusals: Int
    ) throws(ACMEError) -> String? {
        let publisher = DNSPublisher(settings, while: leads)
        var (written, read): ([TXTRecord], [TXTRecord]) = ([], [])
        for proof in proofs {
            do throws(DNSError) {
                let (names, value) = (try publisher.publicDNS.location(for: proof.name), Base64.urlText(proof.digest))
                written.append(TXTRecord(name: names.written, value: value))
                read.append(TXTRecord(name: names.read, value: value))
            } catch { throw ACMEError(error) }
        }
        try create(written, of: id, publisher)
        return wait(for: read, publisher, refusals: refusals)
    }

    /// Deletes the records of a certificate, unless that has just failed. Those that remain stay on its list.
    func cleanUp(_ id: String, _ settings: Configuration.DNSSection?) {
        if let backoff = backoffs[id], backoff.settings == settings, Instant.now < backoff.until { return }
        var (list, revision) = store.state.recordList(id)
        let (before, provider) = (list, settings.map { $0.makeProvider(PublicDNS($0)) })
        var errors: [DNSError] = []
        // The newest first, so that old records which can't be deleted don't keep them.
        list.entries = before.entries.reversed().compactMap { entry -> AgreedRecords.Entry? in
            var entry = entry
            entry.problem = ""
            // A provider that keeps failing must not hold up the orders.
            guard leads(), errors.count < AgreedRecords.problemsMax else { return entry }
            do throws(DNSError) {
                return try delete(entry, at: entry.provider == settings?.providerName ? provider : nil) ? nil : entry
            } catch {
                errors.append(error)
                entry.problem = String(error.description.cut(toBytes: 700))
                return entry
            }
        }.reversed()
        if list != before, leads() { try? save(list, id, &revision) }
        let failures = (backoffs[id]?.failures ?? 0) + 1
        backoffs[id] = errors.last.map {
            (
                failures, Instant.now.advanced(by: OrderBackoff.after(ACMEError($0), refusals: 0, silences: failures)),
                settings
            )
        }
    }

    /// - Returns: whether the record is gone for good.
    private func delete(_ entry: AgreedRecords.Entry, at provider: (any DNSProvider)?) throws(DNSError) -> Bool {
        if let due = repetitions[entry.record] {
            if Instant.now < due { return false }
            repetitions[entry.record] = nil
            // A script may fail because the record is gone.
            try? provider?.delete(entry.record)
            return true
        }
        guard let provider else { throw DNSError(description: "\(entry.provider) is no longer configured") }
        try provider.delete(entry.record)
        if settled.remove(entry.record) != nil { return true }
        repetitions[entry.record] = Instant.now.advanced(by: Limit.doubt)
        return false
    }

    private func create(_ records: [TXTRecord], of id: String, _ publisher: DNSPublisher) throws(ACMEError) {
        var (list, revision) = store.state.recordList(id)
        let provider = publisher.settings.providerName
        var unsent = records.filter { record in
            !list.entries.contains { $0.record == record && $0.provider == provider }
        }
        list.entries += unsent.map { AgreedRecords.Entry(record: $0, provider: provider) }
        for lost in list.trim() { warn("\(lost.text); Triad no longer tries to delete it") }
        // The write also proves that this node still leads.
        try save(list, id, &revision)
        backoffs[id] = nil
        for record in records {
            guard leads() else { throw ACMEError.overtaken }
            repetitions[record] = nil
            do throws(DNSError) { try publisher.add(record) } catch {
                if error.isInDoubt {
                    unsent.removeAll { $0 == record }
                    settled.remove(record)
                }
                // Credentials that can't create a record couldn't confirm its deletion either.
                list.entries.removeAll { $0.provider == provider && unsent.contains($0.record) }
                try save(list, id, &revision)
                throw ACMEError(error)
            }
            if let index = unsent.firstIndex(of: record) { settled.insert(unsent.remove(at: index)) }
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
            if leads() { warn("\(missing) (acme.dns.timeout); asking the CA anyway") }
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
