// StatusContainers: the labelled containers in the status, as JSON and as the rows of a table.

import Gossip
import NodeCertificates
package import NodeConfiguration
package import NodeSupport
import Proxy

extension ContainerStatus {
    package static let titles = ["host", "container", "names", "state", "reason"]

    package var cells: [String] { [host, name, names.joined(separator: " "), state.rawValue, reason] }

    /// With the result of the nodes' health checks.
    func checked(by list: ServerList) -> ContainerStatus {
        let own = servers.compactMap { ServerID($0).flatMap(list.position) }.map {
            list.backends[$0.backend][$0.number]
        }
        guard state == .served, let unused = own.first(where: { !$0.canServe(isPanicking: false) }) else { return self }
        var status = self
        (status.state, status.reason) =
            switch unused.health {
            case .down: (.down, "the nodes' check of \(unused.address) fails: \(unused.reason)")
            case .unknown: (.waiting, "the nodes haven't checked it yet")
            default: (.waiting, "server \(unused.name) is drained, evacuated, in maintenance or has weight 0")
            }
        return status
    }

    package static func write(_ containers: [ContainerStatus], to writer: inout JSONWriter) {
        writer.array("containers") { writer in
            for container in containers {
                writer.object { writer in
                    writer.field("host", container.host)
                    writer.field("container", container.name)
                    writer.field("project", container.project)
                    writer.array("names") { for name in container.names { $0.element(name) } }
                    writer.field("state", container.state.rawValue)
                    writer.field("reason", container.reason)
                    writer.array("servers") { for server in container.servers { $0.element(server) } }
                }
            }
        }
    }

    package static func all(in json: JSONValue) -> [ContainerStatus] {
        json["containers"].elements.map {
            var status = ContainerStatus(
                host: $0["host"].text ?? "", name: $0["container"].text ?? "", project: $0["project"].text ?? "")
            (status.names, status.servers) = (
                $0["names"].elements.compactMap(\.text), $0["servers"].elements.compactMap(\.text)
            )
            (status.state, status.reason) = ($0["state"].text.flatMap(State.init) ?? .waiting, $0["reason"].text ?? "")
            return status
        }
    }
}

/// The names that have no certificate, because their order has failed.
struct FailedOrders {
    /// By host name or wildcard.
    private var problems: [String: String] = [:]
    private var certified: Set<String> = []
    /// The host names with a route that needs no certificate.
    private var plain: Set<String> = []

    init(_ orders: [SitePlan], _ configuration: Configuration) {
        for order in orders where order.certificate == nil && !order.problem.isEmpty {
            for name in order.site.names { problems[name] = order.problem }
        }
        if problems.isEmpty { return }
        certified = Set(configuration.servedCertificates.flatMap(\.names))
        let frontends = configuration.frontends.filter { $0.tlsOptions == nil && !$0.redirects }
        plain = Set(frontends.flatMap(\.routes).compactMap(\.host))
    }

    /// The container is `waiting` if clients reach none of its names.
    func applied(to container: ContainerStatus) -> ContainerStatus {
        guard container.state == .served, let reason = container.names.compactMap(failure).first else {
            return container
        }
        var status = container
        status.reason = reason
        let isReachable = container.names.contains { plain.contains($0) || failure(of: $0) == nil }
        if !isReachable { status.state = .waiting }
        return status
    }

    private func failure(of name: String) -> String? {
        let wildcard = "*\(name.drop { $0 != "." })"
        guard let problem = problems[name] ?? problems[wildcard], certified.isDisjoint(with: [name, wildcard]) else {
            return nil
        }
        return "\(name) has no HTTPS, because its certificate's order failed: \(problem); see `triad certificates`"
    }
}
