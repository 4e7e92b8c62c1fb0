// Comparison+Connections: harm to the clients of TCP and UDP frontends. No canary judges these frontends, the sample has no
// flows of the kernel, and a client such as a nightly job may be missing from it.

import NodeConfiguration
import NodeSupport
import Proxy

extension Comparison {
    /// - Parameter sampled: the ports for which the sample has traffic, and so shows who would be locked out.
    func connectionChanges(sampled: Set<UInt16>, replacesFiles: Bool) -> [Plan.Change] {
        continuedFrontends.filter { $0.was.mode != .http }.flatMap { was, will -> [Plan.Change] in
            let isUnsampled = !was.isForwardedByKernel && !sampled.contains(was.port)
            if isUnsampled, let restriction = restriction(from: was, to: will) {
                return [Plan.Change("TCP frontend \(was.name) would \(restriction)", can: Impact.locksOut)]
            }
            if will.mode == .http { return [] }
            let before = old.choices(of: was, renaming: renamedBackends)
            let after = new.choices(of: will).map { $0.withLists(of: before, comparesContent: replacesFiles) }
            // A block list for a proxied frontend is routine, so there only a rule against everybody counts.
            let mayReject = Choice.newRejections(from: before, to: after).contains {
                will.isForwardedByKernel || isUnsampled && $0.isSweeping(vips: keptVIPs)
            }
            let text =
                "the new rules of frontend \(will.name) may reject clients that it forwards today"
                + (will.isUDP ? ", and end their flows" : "")
            return (mayReject ? [Plan.Change(kind: .refused, text: text, isDisruptive: true, isCertain: false)] : [])
                + secondWriters(of: will, from: before, to: after)
        }
    }

    /// The frontends that keep their port, in both configurations.
    var continuedFrontends: [(was: Configuration.Frontend, will: Configuration.Frontend)] {
        old.configuration.frontends.compactMap { was in
            let same = new.configuration.frontends.filter { ($0.port, $0.isUDP) == (was.port, was.isUDP) }
            return (same.first { $0.endpoint == was.endpoint } ?? same.first).map { (was, $0) }
        }
    }

    /// The paths of the keys whose new values can lock TCP clients out. The sample doesn't show concurrent connections.
    var keysAgainstConnections: Set<String> {
        let frontends = continuedFrontends.filter { $0.will.mode != .http && !$0.will.isForwardedByKernel }
        if frontends.isEmpty { return [] }
        let total = old.configuration.limits.connectionsMax
        func isHalved(_ was: Int?, _ will: Int?) -> Bool { will.map { $0 * 2 < (was ?? total) } ?? false }
        var harms = ["limits.connections": isHalved(total, new.configuration.limits.connectionsMax)]
        for (was, will) in frontends {
            let isLowered = (will.connectionsMax ?? .max) < (was.connectionsMax ?? .max)
            harms["frontends[\(will.name)].maxConnections"] = isLowered
            harms["frontends[\(will.name)].perSource.connections"] =
                new.connectionsPerSource(at: will) < old.connectionsPerSource(at: was)
            let formers = was.backendIndexes.map { old.configuration.backends[$0] }
            for former in formers {
                guard let backend = new.backend(named: renamedBackends[former.name] ?? former.name) else { continue }
                let path = "backends[\(backend.name)]"
                harms["\(path).sendProxy"] = (former.sendProxy == nil) != (backend.sendProxy == nil)
                harms["\(path).maxConnections"] = isHalved(former.maxConnections, backend.maxConnections)
            }
        }
        return Set(harms.filter(\.value).keys)
    }

    /// What would keep all clients of a TCP frontend away, although its port stays open. Follows "would".
    private func restriction(from was: Configuration.Frontend, to will: Configuration.Frontend) -> String? {
        if will.mode == .http { return "expect HTTP" }
        if was.tlsOptions == nil, will.tlsOptions != nil { return "expect TLS" }
        let vips = keptVIPs
        return was.hosts(among: vips).allSatisfy(will.hosts(among: vips).contains) ? nil : "stop listening on a VIP"
    }

    /// The new choices that take clients from a backend with `balance: "single"`.
    private func secondWriters(of frontend: Configuration.Frontend, from before: [Choice], to after: [Choice])
        -> [Plan.Change]
    {
        let singles = Set(new.configuration.backends.filter { $0.balance == .single }.map(\.name))
        return after.enumerated().compactMap { index, choice in
            guard let backend = choice.backend, !before.contains(choice) else { return nil }
            let passed = after[index...].filter { before.contains($0) && choice.mayOverlap($0) }.compactMap(\.backend)
            return passed.first { singles.contains($0) && $0 != backend }.map {
                let text = "frontend \(frontend.name) would send clients of backend \($0) to \(backend)"
                return Plan.Change(text, can: Impact.addsWriter)
            }
        }
    }
}

/// A frontend's connection rule, route or default, in a form that is equal across configurations.
private struct Choice: Equatable {
    var conditions = ConnectionRule()
    /// nil rejects.
    var backend: String?

    /// The rejections that are new, or that have lost an earlier choice which spared some clients.
    static func newRejections(from before: [Choice], to after: [Choice]) -> [Choice] {
        // Nothing reaches the choices after one without conditions.
        let end = after.firstIndex { $0.conditions == ConnectionRule() }.map { $0 + 1 } ?? after.count
        return after[..<end].enumerated().filter { index, choice in
            guard choice.backend == nil else { return false }
            guard let former = before.firstIndex(of: choice) else { return true }
            return before[..<former].contains { spared in
                spared.backend != nil && !after[..<index].contains { $0.admits(spared) }
            }
        }.map(\.element)
    }

    /// Whether this gives all clients of the other choice a backend.
    private func admits(_ other: Choice) -> Bool {
        var widened = other.conditions
        if !widened.serverNames.isEmpty, widened.serverNames.allSatisfy(conditions.serverNames.contains) {
            widened.serverNames = conditions.serverNames
        }
        return backend != nil && conditions == widened
    }

    func mayOverlap(_ other: Choice) -> Bool {
        let (own, others) = (conditions.serverNames, other.conditions.serverNames)
        return own.isEmpty || others.isEmpty || (own + others).contains { $0.contains("*") }
            || own.contains(where: others.contains)
    }

    /// Whether it matches everybody, everybody with exceptions, half of all addresses, or the VIPs' own network.
    func isSweeping(vips: [SocketAddress]) -> Bool {
        guard conditions.serverNames.isEmpty, conditions.protocols.isEmpty else { return false }
        let (networks, lists) = (conditions.from, conditions.fromLists.map(\.set))
        let prefixes = networks.map(\.prefix) + lists.flatMap { $0.prefixes(isIPv6: false) + $0.prefixes(isIPv6: true) }
        return networks.isEmpty && lists.isEmpty || prefixes.contains { $0 <= 1 }
            || vips.contains { vip in networks.contains { $0.contains(vip) } || lists.contains { $0.contains(vip) } }
    }

    /// Lists compare equal by name, so each gets the name of a former one with its content, or else a new name.
    /// - Parameter comparesContent: false if a list that keeps its name stays the same. Nodes follow its edits anyway.
    func withLists(of former: [Choice], comparesContent: Bool) -> Choice {
        let known = former.flatMap { $0.conditions.fromLists + $0.conditions.notFromLists }
        func equivalent(_ list: AddressList) -> AddressList {
            if !comparesContent, known.contains(list) { return list }
            let same = known.filter { $0.set.hasSameNetworks(as: list.set) }
            return same.contains(list) ? list : same.first ?? AddressList(name: "", list.set)
        }
        var choice = self
        choice.conditions.fromLists = conditions.fromLists.map(equivalent)
        choice.conditions.notFromLists = conditions.notFromLists.map(equivalent)
        return choice
    }
}

extension Routing {
    fileprivate func connectionsPerSource(at frontend: Configuration.Frontend) -> Int {
        dryRun.settings.frontends.first { $0.name == frontend.name }?.sources?.connections ?? .max
    }

    /// In matching order. The last one is the default.
    fileprivate func choices(of frontend: Configuration.Frontend, renaming names: [String: String] = [:]) -> [Choice] {
        var fallback = ConnectionRule()
        if !frontend.backendName.isEmpty { fallback.backend = frontend.settings.backend }
        let routes = frontend.routes.map { route in
            var rule = ConnectionRule()
            (rule.serverNames, rule.backend) = ([route.sni].compactMap(\.self), route.backend)
            return rule
        }
        return (frontend.settings.connectionRules + routes + [fallback]).map { rule in
            let name = rule.backend.map { configuration.backends[$0].name }
            var choice = Choice(conditions: rule, backend: name.map { names[$0] ?? $0 })
            choice.conditions.backend = nil
            return choice
        }
    }
}
