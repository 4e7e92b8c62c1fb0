// Replicas: the containers of one project that have the same router. They are the servers of one site. Pure.
//
// Rule 2: among replicas whose labels differ, the newest ready one defines the site, and a newer one's guards apply at once.

/// One router of one container.
struct Replica {
    let member: SiteMember
    let definition: SiteMember.Definition

    var router: Labels.Router { definition.router }
    var refusal: LabelError? { member.error ?? definition.refusal }
    /// nil unless it is ready.
    var endpoint: Container.Endpoint? { member.endpoint(for: definition) }
    var isRefusedGuard: Bool { refusal != nil && router.isGuarded }

    var life: Site.Life {
        // It keeps its requests, which another router might serve without the guard.
        if isRefusedGuard { return .ready }
        // The container counts, not the port, so a guarded router never yields to an open one of its own container.
        if refusal == nil, member.isReady { return .ready }
        return member.container.isListed ? .waiting : .gone
    }

    var origin: String {
        var parts = ["router \(router.name) of container \(member.container.name) on \(member.host)"]
        if let refusal {
            parts.append("which is refused: \(refusal.text)")
        } else if !member.container.isListed {
            parts.append("which is gone")
        }
        if let adoption = definition.adoption { parts.append(adoption) }
        return parts.joined(separator: ", ")
    }

    fileprivate func guards(_ catalog: Catalog) -> RouterGuards {
        RouterGuards(of: router, in: member.container, catalog)
    }
}

struct Replicas {
    /// The oldest first.
    private(set) var all: [Replica] = []

    /// - Parameter members: the oldest first.
    static func groups(of members: [SiteMember]) -> [Replicas] {
        var groups: [Replicas] = []
        var indices: [[String]: Int] = [:]
        for member in members {
            for definition in member.definitions {
                let identity = member.identity(of: definition)
                let index = indices[identity] ?? groups.count
                if indices.updateValue(index, forKey: identity) == nil { groups.append(Replicas()) }
                groups[index].all.append(Replica(member: member, definition: definition))
            }
        }
        return groups
    }

    /// Chooses the replica that defines the site, and gives it the guards of newer ones, so that their failure opens
    /// nothing. A refused one's guards can't be applied, so it closes the site if they differ.
    func definer(_ catalog: Catalog) -> Replica? {
        let best = all.preferring(\.member.container.isListed).preferring { $0.refusal == nil }
        guard let chosen = best.preferring({ $0.endpoint != nil }).last else { return nil }
        for newer in all where newer.member.recency > chosen.member.recency {
            if newer.refusal == nil {
                chosen.definition.adoptGuards(of: newer.definition, in: newer.member.container)
            } else if !newer.guards(catalog).missing(from: chosen.guards(catalog)).isEmpty {
                return newer
            }
        }
        return chosen
    }
}
