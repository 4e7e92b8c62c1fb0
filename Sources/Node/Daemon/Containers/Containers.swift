// Containers: decodes the agreed containers, from which `Reload` derives the sites, and reports on them.

import Gossip
import NodeCertificates
import NodeConfiguration
import NodeContainers
import NodeStatus
import NodeSupport

final class Containers: Component {
    private static let eventsMax = 10

    private let task: BackgroundTask<(inventory: Inventory, isNew: Bool)>
    @Output private var inventory: Inventory
    private var isStale = false
    private var served: Set<String>

    init(_ start: NodeStart, _ drivers: Drivers, _ output: Output<Inventory>) {
        (task, _inventory) = (BackgroundTask("containers", on: drivers.tasks), output)
        served = Self.served(in: start.configuration)
        super.init()
        inventory = start.inventory
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        // A reload may change the gossip keys, which decrypt the documents.
        case .started, .core(.documentsChanged), .configurationChanged(.file):
            isStale = view.configuration.docker != nil || !inventory.isEmpty
        case .configurationChanged(.containers) where view.configuration.docker != nil: recordChanges(view)
        case .tick:
            if let (fresh, isNew) = task.take() {
                announce(.discard(exchange(&inventory, with: fresh)))
                if isNew { announce(.containersChanged) }
            }
            guard isStale else { return }
            isStale = !task.start { [inventory, documents = view.table.documents, keys = view.documentKeys] in
                let fresh = Inventory(documents.published, Vault(gossipKeys: keys), former: inventory)
                return (fresh, !fresh.hasSameDocuments(as: inventory))
            }
        default: break
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        guard view.configuration.docker != nil else { return }
        var fact = ContainersFact(view.configuration.discovery.sites.containers)
        for host in inventory.hosts.values where host.isSilent ? host.listsContainers : !host.problem.isEmpty {
            if view.isInMaintenance(host.address) { continue }
            let seconds = max(0, Double(view.wallMs) - Double(host.sinceMs)) / 1_000
            fact.hosts.append(
                (view.configuration.name(ofDockerHost: host.address), host.isSilent ? nil : host.problem, seconds))
        }
        fact.hosts.sort { $0.name < $1.name }
        situation.facts.append(fact)
    }

    private static func served(in configuration: Configuration) -> Set<String> {
        Set(configuration.discovery.sites.containers.filter { $0.state == .served }.map { "\($0.name) on \($0.host)" })
    }

    private func recordChanges(_ view: NodeView) {
        let before = exchange(&served, with: Self.served(in: view.configuration))
        for (names, what) in [(before.subtracting(served), "no longer served"), (served.subtracting(before), "served")]
        where !names.isEmpty {
            let summary = "\(what): \(names.sorted().listed(atMost: Self.eventsMax))"
            record(.containers, summary)
            announce(.containersApplied(summary: summary))
        }
    }
}
