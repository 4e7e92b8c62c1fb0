// Runtime+Scout: handles crashes and DNS answers of the scout (the process that runs checks, lookups and certificate
// orders), and re-enables quarantined work.

import Gossip
import NodeAdminAPI
import Proxy

extension Runtime {
    func takeScoutNews(now: Instant) {
        for text in scout.takeEnds() { log.add(.scoutDied, text, level: .error) }
        takeNames(now: now)
    }

    /// Re-enables a quarantined check, lookup or order at an operator's request.
    func retry(_ name: String, _ ticket: AdminTicket, now: Instant) {
        let found = scout.retry(name)
        if found.isEmpty {
            let known = scout.leftOut.works.isEmpty ? "nothing" : scout.leftOut.works.joined(separator: ", ")
            return status.answer(
                ticket, status: 404, text: "\(name.printable) isn't quarantined on this node; quarantined: \(known)",
                now: now.nanoseconds)
        }
        let text = "re-enabled: \(found.joined(separator: ", "))"
        log.add(.admin, text)
        status.answer(ticket, status: 200, text: text, now: now.nanoseconds)
    }
}
