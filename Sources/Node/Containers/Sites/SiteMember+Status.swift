// SiteMember+Status: a container's state and reason, as `triad containers` shows them. Pure.

import NodeConfiguration
import NodeSupport

extension SiteMember {
    /// nil for a container that users needn't see any more.
    func status(in file: Configuration) -> ContainerStatus? {
        let holdsNames = hasClaim && !container.hasLapsed
        guard container.isListed || holdsNames || !definitions.isEmpty || !needs.isEmpty else { return nil }
        var status = ContainerStatus(host: host, name: container.name, project: container.project)
        status.servers = servers
        status.isKept = !needs.isEmpty
        if container.hasLapsed {
            status.names = Set(definitions.flatMap(\.router.hosts)).sorted()
        } else if container.state != .forgotten {
            status.names = container.labels.names
        }
        let (state, reason) = container.isListed ? verdict : (.gone, retention)
        let notes = state == .served ? [missingCertificate(in: file)] + omissions : []
        status.state = state
        status.reason = ([reason] + notes).filter { !$0.isEmpty }.joined(separator: "; ")
        return status
    }

    private var omissions: [String] { Set(container.labels.omissions + definitions.flatMap(\.omissions)).sorted() }

    /// Empty if each name that it serves over HTTPS has a certificate or an order.
    private func missingCertificate(in file: Configuration) -> String {
        guard let name = uncertified.first(where: { container.standing.orders[$0] == nil }) else { return "" }
        let cause = file.docker?.acme == nil ? "add one, or docker.acme" : "its order waits for docker.ordersPerHour"
        return "Triad's file has no certificate for \(name); \(cause)"
    }

    private var retention: String {
        let since = "since \(StatusText.date(Int64(container.standing.changedMs))) UTC"
        let until = "until `triad containers forget \(container.name)`"
        if let need = needs.first { return "\(since); kept \(until), because \(need.effect)" }
        if container.isRemoved { return "\(since); it is removed, and its routes wait a minute for a successor" }
        let effect = hasClaim ? "its names are reserved" : "its guarded paths answer 503"
        if container.isStopped { return "\(since); it is stopped, and \(effect) until it is removed" }
        return "\(since); \(effect) for 24h, or \(until)"
    }

    private var verdict: (ContainerStatus.State, String) {
        if container.finding == .ignored { return (.ignored, container.remark) }
        if let error { return (.refused, error.text) }
        if let routerRefusal {
            let isPartial = isReady && sites.contains(where: \.isReached)
            return (.refused, routerRefusal.text + (isPartial ? "; its other routers are served" : ""))
        }
        if definitions.isEmpty, servers.isEmpty {
            return (.ignored, omissions.first ?? "has no router; for a site, add traefik.http.routers.NAME.rule")
        }
        if container.state == .unconfirmed {
            return (
                .waiting,
                "its published port has failed or is no longer allowed, and the agent hasn't confirmed the container since"
            )
        }
        if container.state != .running { return (.waiting, "Docker reports it as \(container.state.rawValue)") }
        if let closed = definitions.first(where: { endpoint(for: $0) == nil }) {
            let text = "accepts no connections on port \(closed.port); check that its server listens there, on 0.0.0.0"
            return (.waiting, container.remark.isEmpty ? text : container.remark)
        }
        let isReached = sites.isEmpty || sites.contains(where: \.isReached)
        if let obstacle = sites.compactMap(\.obstacle).first {
            return isReached
                ? (.served, "some of its requests go to \(obstacle)") : (.waiting, "its requests go to \(obstacle)")
        }
        if !isReached { return (.served, "other routers take precedence for all its requests; see `triad explain`") }
        return (.served, sites.compactMap(\.definition.adoption).first ?? container.remark)
    }
}
