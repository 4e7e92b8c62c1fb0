// Redirects: the redirects that aren't repaired by default, because the configuration shows that they may be meant.

import Proxy

extension Configuration {
    func spareDeliberateRedirects(in settings: inout ProxySettings) {
        let lists = settings.frontends.map(\.requestRules) + settings.backends.map(\.requestRules)
        for login in lists.joined().compactMap(\.forwardAuth?.backend) where settings.backends.indices.contains(login) {
            guard settings.backends[login].rules.repairsRedirects else { continue }
            settings.backends[login].rules.redirectRepair = .onlyScheme
        }
        let listeners = settings.frontends.filter { $0.forwarding != .kernelUDP }.map(\.address)
            .filter { $0.port != 80 && $0.port != 443 }
        for index in settings.frontends.indices {
            let own = settings.frontends[index].address
            // A redirect with the client's host leads to the address at which the client has arrived.
            let reachable = listeners.filter { $0.isAny || $0.hasSameHost(as: own) || own.isAny && !$0.isLoopback }
            settings.frontends[index].otherPorts = reachable.map(\.port).filter { $0 != own.port }
        }
    }
}
