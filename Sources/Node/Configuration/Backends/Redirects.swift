// Redirects: the redirects that aren't repaired by default, because the configuration shows that they may be meant.

import Proxy

extension Configuration {
    func spareDeliberateRedirects(in settings: inout ProxySettings) {
        let lists = settings.frontends.map(\.requestRules) + settings.backends.map(\.requestRules)
        for login in lists.joined().compactMap(\.forwardAuth?.backend) where settings.backends.indices.contains(login) {
            guard settings.backends[login].rules.repairsRedirects else { continue }
            settings.backends[login].rules.redirectRepair = .onlyScheme
        }
        let ports = frontends.filter { !$0.isUDP && $0.port != 80 && $0.port != 443 }.map(\.port)
        for index in settings.frontends.indices {
            let own = settings.frontends[index].address.port
            settings.frontends[index].otherPorts = ports.filter { $0 != own }
        }
    }
}
