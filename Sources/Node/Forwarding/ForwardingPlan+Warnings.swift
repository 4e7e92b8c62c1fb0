// ForwardingPlan+Warnings: finds servers and VIPs whose flows fail although the health checks pass. Pure.

import NodeSupport
import Proxy

extension ForwardingPlan {
    /// - Parameter hops: as in `Ruleset.Machine`.
    func warnings(hops: [SocketAddress: Ruleset.Hop]) -> [String] {
        let all = Dictionary(services.flatMap(servers).map { ($0.id, $0) }) { first, _ in first }.values.sorted {
            $0.id < $1.id
        }
        var warnings: [String] = []
        let unreachable = all.filter { hops[$0.address.at(0)] == nil }
        if !unreachable.isEmpty {
            let names = unreachable.prefix(5).map(\.id).listed
            warnings.append("the kernel doesn't forward to \(names): a server needs a route, and can't run on a node")
        }
        for server in all {
            guard let hop = hops[server.address.at(0)],
                Ruleset.source(for: hop, preferring: server.address, among: vips) == nil
            else { continue }
            warnings.append(
                "replies of \(server.id) may not reach the VIP: it is reached through \(hop.interface), so add a VIP there"
            )
            break
        }
        return warnings + Set(services.compactMap(familyWarning)).sorted().prefix(5)
    }

    /// A backend without any usable server has a problem of its own.
    private func familyWarning(_ service: Service) -> String? {
        let address = service.port.address
        guard let pool = service.backend.flatMap({ pools[$0] }), !pool.candidates(where: { _ in true }).isEmpty,
            pool.candidates(where: { $0.address.isIPv6 == address.isIPv6 }).isEmpty
        else { return nil }
        let family = address.isIPv6 ? "IPv6" : "IPv4"
        return
            "frontend \(service.frontend) refuses its \(family) clients: its backend has no usable \(family) server, and the kernel "
            + "can't translate; provide one, or set the frontend's address to a VIP of the other family"
    }
}
