// Systemd: tells the service manager the node's state. The watchdog gets pings only while the control loop runs and the
// workers respond, so systemd restarts a node that hangs.

import Gossip

final class Systemd: Component {
    private var service: ServiceNotifier

    init(_ service: ServiceNotifier) { self.service = service }

    override func deadline(now: Instant) -> Instant? { service.deadline }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .started, .reloadFinished: service.ready()
        // After STOPPING=1 systemd would wait for a restarting process to exit.
        case .reloadFile, .stopping(isRestart: true, _): service.reloading()
        case .stopping(_, let timeout): service.stopping(within: timeout)
        case .secondElapsed: service.sendStatus(status(view))
        case .tick: service.tick(now: view.now, isHealthy: view.workers.areResponsive)
        default: break
        }
    }

    /// A line for `systemctl status`.
    private func status(_ view: NodeView) -> String {
        if view.move.exit != nil { return "stopping" }
        if view.leads { return "leader in term \(view.core.term)\(view.core.holdsAddress ? ", owns the VIP" : "")" }
        return view.leader.map { "follower of \(view.name($0))" } ?? "no leader"
    }
}
