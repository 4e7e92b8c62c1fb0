// Gateway: keeps a probe of `leadership.gateway` running, since a node with a dead uplink may still hear its peers.

import Proxy

final class Gateway: Component {
    private let machine: any Machine
    /// Also true while the state is unknown.
    @Output private var isReachable: Bool
    private var probe: (gateway: SocketAddress?, source: SocketAddress?)
    private var hasFailed = false

    init(_ machine: any Machine, _ output: Output<Bool>) { (self.machine, _isReachable) = (machine, output) }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .started, .configurationChanged(.file): break
        case .secondElapsed where !hasFailed: break
        default: return
        }
        let gateway = view.configuration.leadership.gateway.flatMap { SocketAddress(address: $0, port: 0) }
        let wanted = (gateway, gateway.flatMap { source(for: $0, view) })
        if wanted != probe || hasFailed {
            (probe, hasFailed) = (wanted, false)
            do { try machine.probeGateway(gateway, from: probe.source) } catch {
                hasFailed = true
                log(
                    .warning,
                    "leadership.gateway: can't send ICMP echoes (\(error)); the gateway is ignored until you \(EchoSocket.remedy)"
                )
            }
        }
        isReachable = machine.reachesGateway != false || isReachable && view.paths.isGatewayExcused
    }

    /// This machine's address on the VIP's interface if the route uses that interface, since a reply on another network
    /// proves nothing. Otherwise the node's own address.
    private func source(for gateway: SocketAddress, _ view: NodeView) -> SocketAddress? {
        guard let route = machine.route(to: gateway), view.links.interfaces.contains(route.interface),
            let source = route.source, !view.configuration.vips.contains(where: { $0.host == source.host })
        else { return view.host(of: view.me) }
        return source
    }
}
