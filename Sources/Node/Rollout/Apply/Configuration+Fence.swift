// Configuration+Fence: a configuration's VIPs as the fence takes them, and whether this machine can set them up.

package import Gossip
package import NodeConfiguration
package import NodeFence
import Proxy

extension Configuration {
    /// The VIPs, with the file's interface names.
    package var fenceAddresses: [FenceAddress] { fenceAddresses(\.interface) }

    /// The VIPs, with the kernel's interface names on one node: `nft` knows no alternative names. A witness has none.
    package func fenceAddresses(on me: MemberID) -> [FenceAddress] {
        if witness != nil { return [] }
        return fenceAddresses { vip in
            let name = interface(of: vip, on: me.index)
            return FencePreflight.kernelName(of: name) ?? name
        }
    }

    private func fenceAddresses(_ interface: (VIP) -> String) -> [FenceAddress] {
        vips.compactMap { vip in
            SocketAddress(address: vip.host, port: 0).map {
                FenceAddress(
                    address: $0, prefix: vip.prefix, interface: interface(vip), routes: vip.fenceRoutes,
                    isRouted: vip.isRouted)
            }
        }
    }

    package var gateUse: GateUse {
        switch fencing {
        case .auto: .ifUsable
        case .gate: .required
        case .wait, .trust: .never
        }
    }

    /// Why this node can't set up the VIPs that `fresh` adds; nil: it can.
    package func vipProblem(in fresh: Configuration, on me: MemberID) -> String? {
        guard let index = fresh.index(of: nodes[me.index].id), !staysWitness(in: fresh) else { return nil }
        let known = fenceAddresses(on: me)
        let new = fresh.fenceAddresses(on: MemberID(index)).filter { !known.contains($0) }
        // The first VIP also needs capabilities and the fence's tools.
        let problems = known.isEmpty ? FencePreflight.check(vips: new, gate: gateUse) : FencePreflight.problems(of: new)
        return problems.first(where: \.isFatal)?.text
    }
}

extension Configuration.VIP {
    package var fenceRoutes: [FenceRoute] {
        routes.map { route in
            FenceRoute(
                network: route.to?.address ?? SocketAddress(high: 0, low: 0, port: 0, isIPv6: isIPv6),
                prefix: route.to?.prefix ?? 0, via: route.via, metric: route.metric)
        }
    }
}
