// StoppedContainers: the labelled containers that a host has, but doesn't run. With these, the cluster tells a stopped
// container from a removed one. Pure.

import Gossip
package import NodeSupport

package struct StoppedContainers: Sendable, Equatable {
    /// By id: `PROJECT/SERVICE` for a service of Compose, and otherwise empty.
    private var services: [String: String]

    init(_ services: [String: String]) { self.services = services }

    /// - Parameter entries: the labelled entries of the engine's `/containers/json?all=1`.
    package init(entries: [JSONValue]) {
        services = [:]
        for entry in entries {
            guard let id = entry["Id"].text, Limits.isName(id) else { continue }
            services[id] = Self.service(in: entry["Labels"])
        }
    }

    /// nil if the report doesn't have them.
    init?(report json: JSONValue) {
        if json["stopped"].isMissing { return nil }
        services = json["stopped"].dictionary.mapValues { $0.text ?? "" }
    }

    /// nil if too many remain for a report.
    package func excluding(_ running: [Container]) -> StoppedContainers? {
        var rest = services
        for container in running { rest[container.id] = nil }
        return rest.count <= Container.countMax ? StoppedContainers(rest) : nil
    }

    /// Another container of the service counts too: Compose removes a container before it starts the replacement.
    func includes(_ container: Container) -> Bool {
        services[container.id] != nil || services.values.contains("\(container.project)/\(container.service)")
    }

    func write(to writer: inout JSONWriter) {
        writer.object("stopped") { for (id, service) in services.sorted(by: <) { $0.field(id, service) } }
    }

    private static func service(in labels: JSONValue) -> String {
        guard labels["com.docker.compose.oneoff"].text != "True",
            let project = labels["com.docker.compose.project"].text,
            let service = labels["com.docker.compose.service"].text
        else { return "" }
        return [project, service].map { String($0.printable.cut(toBytes: Container.textBytesMax)) }
            .joined(separator: "/")
    }
}
