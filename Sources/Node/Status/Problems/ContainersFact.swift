// ContainersFact: refused containers, sites without a container, and Docker hosts whose list is out of date.

package import NodeConfiguration
import NodeSupport

package struct ContainersFact: Fact {
    /// The start of each problem of a Docker host. A wire format: `triad containers` of any version looks for it.
    package static let hostPrefix = "Docker host "

    let containers: [ContainerStatus]
    /// Without a problem, the agent is silent.
    package var hosts: [(name: String, problem: String?, seconds: Double)] = []

    package init(_ containers: [ContainerStatus]) { self.containers = containers }

    package var problems: [Problem] {
        // A refused container may have other routers that are served.
        let serving = containers.filter { $0.state == .served || $0.state == .refused && !$0.servers.isEmpty }
        let served = Set(serving.flatMap(\.names))
        let ofHosts = hosts.map { name, problem, seconds in
            let cause =
                problem ?? "its agent is silent; start `triad docker` there, or run `triad containers forget \(name)`"
            return Problem(
                .warning,
                "\(Self.hostPrefix)\(name) has an outdated list of containers (for \(StatusText.shortSpan(seconds))): \(cause)"
            )
        }
        return ofHosts
            + containers.compactMap { container -> Problem? in
                let text =
                    "container \(container.name) on \(container.host) is \(container.state.rawValue): \(container.reason)"
                if container.state == .refused { return Problem(.warning, text).ofBackend }
                guard [.waiting, .gone].contains(container.state),
                    let name = container.names.first(where: { !served.contains($0) })
                else { return container.isKept ? Problem(.notice, text).ofBackend : nil }
                return Problem(container.state == .gone ? .notice : .warning, "\(name) answers 503, because \(text)")
                    .ofBackend
            }
    }
}
