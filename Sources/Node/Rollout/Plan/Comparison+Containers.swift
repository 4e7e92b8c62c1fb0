// Comparison+Containers: the labelled containers that a new configuration would refuse, or begin to serve.

import NodeConfiguration

extension Comparison {
    var containerChanges: [Plan.Change] {
        let after = Dictionary(grouping: new.configuration.discovery.sites.containers) {
            [$0.project, $0.name] + $0.names
        }
        return old.configuration.discovery.sites.containers.compactMap { before in
            // A host has the name of its token, which the change may rename.
            let same = after[[before.project, before.name] + before.names] ?? []
            let (fresh, subject) = (
                same.first { $0.host == before.host } ?? same.first, "container \(before.name) on \(before.host)"
            )
            // A refused container may have other routers that are served.
            let losesServers = (fresh?.servers.count ?? 0) < before.servers.count
            switch (before.state, fresh?.state) {
            case (.served, .refused), (.served, nil), (.waiting, .refused), (.waiting, nil),
                (.refused, .refused) where losesServers, (.refused, nil) where losesServers:
                let text = "\(subject) would be refused: \(fresh?.reason ?? "the file has no docker section")"
                return Plan.Change(kind: .container, text: text, isDisruptive: true)
            case (.refused, .served), (.refused, .waiting):
                return Plan.Change(kind: .container, text: "\(subject) would be served")
            default: return nil
            }
        }
    }
}
