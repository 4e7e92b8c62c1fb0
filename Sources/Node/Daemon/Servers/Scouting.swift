// Scouting: gives the scout (the process that runs checks, lookups and certificate orders) the checks of all components,
// passes its results to the core, and reports its crashes.

import Gossip
import NodeAdminAPI
import NodeScout
import NodeStatus
import NodeSupport
import Proxy

final class Scouting: Component {
    private let scout: any ScoutDriver
    private var work: [ScoutRequester: (targets: [ProbeTarget], machine: MachineChecks)] = [:]
    /// Why this node can't run the checks of type "icmp", if there are any.
    private var echoError: String?

    init(_ scout: any ScoutDriver) { self.scout = scout }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .started, .configurationChanged(.file):
            let error = view.configuration.witness == nil ? view.configuration.echoProblem() : nil
            if assign(error, to: &echoError), let error { log(.warning, error) }
        case .check(let targets, let machine, let requester):
            if let known = work.updateValue((targets, machine), forKey: requester), known == (targets, machine) {
                return
            }
            let all = ScoutRequester.allCases.compactMap { work[$0] }
            scout.setTargets(all.flatMap(\.targets), machine: all.reduce(MachineChecks()) { $0.adding($1.machine) })
        case .ready(.scout):
            for text in scout.drainCrashes() { record(.scoutDied, text, level: .error) }
            let changes = scout.drainChanges()
            if changes.isEmpty { return }
            announce(.healthChanged(changes))
            let observations = changes.compactMap { change in
                ServerID(change.id).map {
                    Observation(server: $0, health: change.verdict.health, reason: change.reason)
                }
            }
            feed(.observed(observations))
        case .core(.probeNow(let server)): scout.probeNow(server.description)
        case .request(.retry(let name), let ticket): retry(name, ticket)
        default: break
        }
    }

    /// Re-enables a quarantined check, lookup or order.
    private func retry(_ name: String, _ ticket: AdminTicket) {
        let found = scout.retry(name)
        if found.isEmpty {
            let known = scout.quarantine.works.isEmpty ? "nothing" : scout.quarantine.works.joined(separator: ", ")
            return respond(ticket, 404, "\(name.printable) isn't quarantined on this node; quarantined: \(known)")
        }
        let text = "re-enabled: \(found.joined(separator: ", "))"
        record(.admin, text)
        respond(ticket, 200, text)
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) {
        report.quarantined = scout.quarantine.works
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        (situation.checks, situation.node.echoProblem) = (scout.views, echoError)
        situation.facts.append(QuarantineFact(works: scout.quarantine.works))
    }
}

extension CheckVerdict {
    var health: Health {
        switch self {
        case .unknown: .unknown
        case .up: .up
        case .down: .down
        case .drain: .drain
        }
    }
}
