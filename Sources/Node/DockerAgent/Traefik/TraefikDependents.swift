// TraefikDependents: names what other containers get from Traefik's container, and lose when it stops: its network
// aliases, its network stack and the files that it writes.

import NodeContainers
import NodeSupport

enum TraefikDependents {
    /// - Parameter others: the engine's list of containers, without Traefik's.
    static func review(_ setup: TraefikSetup, others: [JSONValue]) {
        let container = setup.container
        for alias in container.aliases {
            let reason = "it ends with \(container.name); give the containers that use it extra_hosts: "
            setup.lose(.route, "network alias \(alias)", "\(reason)[\"\(alias):host-gateway\"]")
        }
        let modes = [container.json["Id"].text, container.name].compactMap(\.self).map { "container:\($0)" }
        for other in others where modes.contains(other["HostConfig"]["NetworkMode"].text ?? "") {
            let reason = "it uses the network of \(container.name), which ends; give it a network of its own"
            setup.lose(.route, "container \(other.containerName)", reason)
        }
        for resolver in setup.options.members("certificatesResolvers") where resolver["acme"] != nil {
            let path = resolver.text("acme.storage") ?? "acme.json"
            for name in readers(of: path, in: container, among: others) {
                let reason = "it mounts \(path), whose certificates nobody will renew; give it another source"
                setup.lose(.certificate, "container \(name)", reason)
            }
        }
        guard let log = setup.options.text("accessLog.filePath") else { return }
        for name in readers(of: log, in: container, among: others) {
            let reason = "it mounts \(log), which gets no more lines; if it bans clients, give it Triad's log"
            setup.lose(.option, "container \(name)", "\(reason) (logging.md)")
        }
    }

    /// The containers that mount one of Traefik's files, or a folder that Traefik mounts for it. A backup of the whole
    /// disk doesn't count.
    private static func readers(of path: String, in container: TraefikContainer, among others: [JSONValue]) -> [String]
    {
        guard let file = container.hostPath(of: path) else { return [] }
        let own = container.json["Mounts"].elements.compactMap { $0["Source"].text }
        let sources = [file, Disk.parent(of: file)] + own.filter { file.hasPrefix("\($0)/") }
        return others.filter { $0["Mounts"].elements.contains { sources.contains($0["Source"].text ?? "") } }
            .map(\.containerName)
    }
}
