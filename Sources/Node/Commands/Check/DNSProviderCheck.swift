// DNSProviderCheck: `triad check --dns`, which tests the DNS provider's credentials before an order needs them.

import Glibc
import NodeCertificates
import NodeConfiguration
import NodeSupport
import Proxy

enum DNSProviderCheck {
    static func passes(_ configuration: Configuration) -> Bool {
        var sites = configuration.orderedSites
        if let docker = configuration.docker, let order = docker.acme {
            sites.append(OrderedSite(names: docker.names.filter { $0 != "*" }, challenge: order.challenge))
        }
        let hosts = sites.filter(configuration.acme.usesDNS).flatMap(\.names).filter {
            SocketAddress(address: $0, port: 0) == nil
        }
        guard let settings = configuration.acme.dns, !hosts.isEmpty else {
            let missing = configuration.acme.dns == nil ? "acme.dns" : "one with names and acme: true"
            Console.error("\(configuration.file): no certificate uses the DNS challenge; add \(missing)")
            return false
        }
        // Ctrl-C or a closed terminal must not leave the test record behind.
        let signals = try? SignalDescriptor.open([SIGINT, SIGTERM, SIGHUP, SIGPIPE])
        var (isInterrupted, hasFailed) = (false, false)
        func isWanted() -> Bool {
            if let signals, !SignalDescriptor.drain(signals).isEmpty { isInterrupted = true }
            return !isInterrupted
        }
        let rehearsal = DNSRehearsal(settings, while: isWanted) { finding in
            switch finding {
            case .progress(let text): Console.out(text)
            case .warning(let text): Console.error("warning: \(text)")
            case .error(let text):
                Console.error(text)
                hasFailed = true
            }
        }
        rehearsal.run(for: hosts)
        return !hasFailed && !isInterrupted
    }
}
