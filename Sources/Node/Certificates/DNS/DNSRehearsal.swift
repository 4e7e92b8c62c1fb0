// DNSRehearsal: creates, reads and deletes a test record in each zone, for `triad check --dns`. It takes the steps of an
// order, without the CA and the cluster.

package import NodeConfiguration
import NodeSupport
import Proxy

package struct DNSRehearsal {
    package enum Finding {
        case progress(String)
        case warning(String)
        case error(String)
    }

    private let publisher: DNSPublisher
    private let report: (Finding) -> Void

    /// - Parameter isWanted: once it returns false, the current record is deleted and no other is created.
    package init(
        _ settings: Configuration.DNSSection, while isWanted: @escaping () -> Bool, report: @escaping (Finding) -> Void
    ) {
        (publisher, self.report) = (DNSPublisher(settings, while: isWanted), report)
    }

    package func run(for hosts: [String]) {
        var tested: Set<String> = []
        for host in Set(hosts.map { String($0.trimmingPrefix("*.")) }).sorted() where publisher.isWanted() {
            do throws(DNSError) {
                let (written, read) = try publisher.publicDNS.location(for: host)
                // A TSIG key is usually allowed single names, not a zone.
                let zone = publisher.settings.provider == .rfc2136 ? nil : publisher.publicDNS.zone(of: written)?.name
                guard tested.insert(zone ?? written).inserted else { continue }
                try test(TXTRecord(name: written, value: Base64.urlText(RandomKey.bytes())), readAt: read)
            } catch { report(.error(error.description)) }
        }
    }

    private func test(_ record: TXTRecord, readAt name: String) throws(DNSError) {
        do { try publisher.add(record) } catch {
            report(.error(error.description))
            if error.isInDoubt { delete(record) }
            return
        }
        defer { delete(record) }
        report(.progress("\(record.name): created a test record"))
        if try publisher.provider.has(record) == false {
            throw DNSError(
                description: "\(record.name): the provider accepted the record, but doesn't have it; is it a CNAME?")
        }
        let settings = publisher.settings
        let (key, timeout) = settings.hasFixedWait ? ("wait", settings.wait) : ("timeout", settings.timeout)
        if let missing = publisher.poll(for: [TXTRecord(name: name, value: record.value)], timeout: timeout) {
            guard publisher.isWanted() else { return }
            throw DNSError(
                description: "\(missing); check that the provider serves the public zone, or raise acme.dns.\(key)")
        }
        if let servers = publisher.publicDNS.zone(of: name)?.servers, !servers.isEmpty {
            report(.progress("\(name): read it from \(servers.map(\.name).listed)"))
        }
        if let obstacle = publisher.publicDNS.obstacle(for: name) {
            report(
                .warning(
                    "can't poll for \(name): \(obstacle); an order will wait \(Quantity.text(settings.wait)) instead"))
        }
    }

    private func delete(_ record: TXTRecord) {
        do throws(DNSError) {
            try publisher.provider.delete(record)
            if try publisher.provider.has(record) == true { throw DNSError(description: "the provider still has it") }
            report(.progress("\(record.name): deleted the test record"))
        } catch {
            report(
                .error(
                    "can't delete the TXT record \(record.name) \"\(record.value)\": \(error); if it exists, delete it manually"
                ))
        }
    }
}
