// FileRoute+Remedies: whether a way to a backend of Triad's file has one of Traefik's guards. The policies of `docker`
// apply only to containers, so these ways need rules of their own. Pure.

import NodeConfiguration
import Proxy

extension FileRoute {
    /// The ways that can carry HTTP requests, in matching order.
    static func all(of frontend: Configuration.Frontend, in file: Configuration) -> [FileRoute] {
        frontend.settings.forwarding == .kernelUDP ? [] : all(of: [frontend], to: file.backends)
    }

    /// - Parameter isExempt: whether Traefik serves these requests without the guard too.
    /// - Returns: what to add; nil if this part of the route's requests passes a counterpart of the guard.
    func remedy(for wanted: TraefikGuard, on part: RequestSet, isExempt: (RequestSet) -> Bool) -> String? {
        if isTCP { return guardsConnections(like: wanted) ? nil : wanted.remedy(onTCPFrontend: frontend) }
        let later = entrance.requestRules.dropFirst(passedCount).filter { $0.backend == nil && $0.settings.isGuard }
        let passed = Array(entrance.requestRules.prefix(passedCount)) + later
        if wanted.hasCounterpart(in: passed, for: part, isExempt: isExempt) { return nil }
        let matching = entrance.requestRules.filter {
            $0.conditions.possibleRequests.contains(where: requests.overlaps)
        }
        return backendRemedy(for: wanted, on: part, after: matching.map(\.settings), isExempt: isExempt)
    }

    private func guardsConnections(like wanted: TraefikGuard) -> Bool {
        let choosing = ruleIndex.map { entrance.settings.connectionRules[$0] }
        if let choosing, choosing.fromLists.isEmpty, !choosing.from.isEmpty, wanted.admits(choosing.from) {
            return true
        }
        return entrance.connectionRules.prefix(ruleIndex ?? .max).contains { isCounterpart($0, of: wanted) }
    }

    private func isCounterpart(_ rule: Configuration.ConnectionRule, of wanted: TraefikGuard) -> Bool {
        var conditions = rule.conditions
        conditions.notFrom = []
        conditions.hosts = rule.serverNames
        let rejectsOthers = rule.backendName == nil && rule.protocols.isEmpty && conditions.hold(for: requests)
        let spared = rule.conditions.notFrom
        return rejectsOthers && (spared.isEmpty || wanted.admits(spared))
    }

    private func backendRemedy(
        for wanted: TraefikGuard, on part: RequestSet, after matching: [RequestRule], isExempt: (RequestSet) -> Bool
    ) -> String? {
        // A backend's rules see the request as the frontend has changed it.
        let changesPath = matching.contains { $0.path != nil }
        let changesHost = matching.flatMap(\.requestFields).contains { $0.covers("host") }
        let arriving = RequestSet(
            host: changesHost ? nil : part.host, path: changesPath ? RequestSet.anyPath : part.path)
        let isGuarded = wanted.hasCounterpart(in: backend.requestRules, for: arriving) {
            !changesPath && !changesHost && isExempt($0)
        }
        return isGuarded ? nil : wanted.remedy(in: "the rules of backend \(backend.name)", path: arriving.path)
    }
}
