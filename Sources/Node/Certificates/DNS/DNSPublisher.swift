// DNSPublisher: creates and deletes TXT records at the provider, and waits until the zone's name servers have them.
// It blocks. Each order and each `triad check --dns` has its own.

import Glibc
import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

struct DNSPublisher {
    private static let pollInterval = Duration.seconds(1)

    let settings: Configuration.DNSSection
    let publicDNS: PublicDNS
    let provider: any DNSProvider
    /// Every wait ends when this returns false.
    let isWanted: () -> Bool

    init(_ settings: Configuration.DNSSection, while isWanted: @escaping () -> Bool) {
        (self.settings, self.isWanted) = (settings, isWanted)
        publicDNS = PublicDNS(settings)
        provider = settings.makeProvider(publicDNS)
    }

    func add(_ record: TXTRecord) throws(DNSError) {
        do { try provider.add(record) } catch var error {
            error.description = "can't create the TXT record \(record.name): \(error)"
            throw error
        }
    }

    /// Polls the name servers that can be reached.
    /// - Returns: what is still missing at the timeout; nil once they have all records.
    func poll(for records: [TXTRecord], timeout: Duration) -> String? {
        let deadline = Instant.now.advanced(by: timeout)
        for record in records {
            while let server = publicDNS.server(lacking: record) {
                guard Instant.now < deadline, isWanted() else {
                    return "\(server) doesn't have the TXT record \(record.name) after \(Quantity.text(timeout))"
                }
                pause(until: Instant.now.advanced(by: Self.pollInterval))
            }
        }
        return nil
    }

    func pause(until end: Instant) { while Instant.now < end, isWanted() { usleep(50_000) } }
}
