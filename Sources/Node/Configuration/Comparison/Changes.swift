// Changes: summarizes the differences between two configurations for the event log, and merges a reloaded
// configuration into the running one.

import NodeSupport
import Proxy

extension Configuration {
    /// The result of `changes(to:)` for equal configurations.
    package static let noChanges = "nothing has changed for this node"

    /// Such as `frontend admin added; backend api: changed servers +api_3, check; changed timeouts`.
    package func changes(to after: Configuration) -> String {
        var parts = Self.parts("frontend", frontends, after.frontends, name: \.name, differences: Frontend.differences)
        parts += Self.parts("backend", backends, after.backends, name: \.name, differences: Backend.differences)
        parts += Self.changes(from: vips, to: after.vips)
        // The other sections are listed by name. Per-node settings have no digest, so they are compared directly.
        let told: Set<Section> = [.frontends, .backends, .vip]
        for (index, section) in Section.allCases.enumerated() where !told.contains(section) {
            // The digest doesn't show whether `drain` is set.
            let differs =
                section == .timeouts ? timeouts != after.timeouts : sectionDigests[index] != after.sectionDigests[index]
            if differs { parts.append("changed \(section.rawValue)") }
        }
        if adaptive != after.adaptive { parts.append("changed adaptive to \(after.adaptive)") }
        if let old = docker, let new = after.docker, old.avoidsLoopback != new.avoidsLoopback {
            parts.append("changed docker.avoidLoopback to \(new.avoidsLoopback)")
        }
        if resolvers != after.resolvers { parts.append("changed resolvers") }
        if gossip.keys != after.gossip.keys { parts.append("changed the gossip keys") }
        if let old = acme.dns, let new = after.acme.dns, old.credentials != new.credentials {
            parts.append("changed the DNS credentials")
        }
        if let old = alerts, let new = after.alerts, old.urls != new.urls { parts.append("changed the alert URLs") }
        if log != after.log { parts.append("changed log") }
        if (status.token, status.user) != (after.status.token, after.status.user)
            || status.password != after.status.password || status.tokens != after.status.tokens
        {
            parts.append("changed the status port's credentials")
        }
        let gone = Set(servedCertificates.flatMap(\.names)).subtracting(after.servedCertificates.flatMap(\.names))
        if !gone.isEmpty { parts.append("certificates removed for \(gone.sorted().listed(atMost: 10))") }
        if gone.isEmpty, certificates != after.certificates { parts.append("changed certificates") }
        if status.names != after.status.names { parts.append("changed status.names") }
        parts += after.readmissions(since: self)
        if let problem = after.source.heldBack.problem {
            parts.append("new certificates were rejected, and the previous ones stay in use: \(problem)")
        }
        return parts.isEmpty ? Self.noChanges : parts.joined(separator: "; ")
    }

    /// The frontends that have lost a revocation list.
    private func readmissions(since before: Configuration) -> [String] {
        frontends.compactMap { frontend in
            guard var fresh = frontend.tlsOptions?.clientCABundle else { return nil }
            let predecessor =
                before.frontends.first { $0.name == frontend.name }
                ?? before.frontends.first { $0.tlsOptions?.clientCABundle?.file == fresh.file }
            guard let former = predecessor?.tlsOptions?.clientCABundle else { return nil }
            let issuers = fresh.keepRevocationLists(of: former)
            if issuers.isEmpty { return nil }
            return "frontend \(frontend.name) admits revoked clients again, because the revocation list of "
                + "\(issuers.listed) is missing from \(fresh.file), or older than the previous one"
        }
    }

    static func parts<Item>(
        _ kind: String, _ before: [Item], _ after: [Item], name: (Item) -> String,
        differences: (Item, Item) -> [String]
    ) -> [String] {
        var parts: [String] = []
        let known = Dictionary(before.map { (name($0), $0) }) { first, _ in first }
        let staying = Set(after.map(name))
        for item in after {
            guard let old = known[name(item)] else {
                parts.append("\(kind) \(name(item)) added")
                continue
            }
            let what = differences(old, item)
            if !what.isEmpty { parts.append("\(kind) \(name(item)): changed \(what.joined(separator: ", "))") }
        }
        for item in before where !staying.contains(name(item)) {
            parts.append("\(kind) \(name(item)) removed")
        }
        let shownMax = 100
        return parts.count > shownMax ? parts.prefix(shownMax) + ["\(parts.count - shownMax) more \(kind)s"] : parts
    }
}

extension Configuration.Frontend {
    fileprivate static func differences(_ before: Self, _ after: Self) -> [String] {
        let hasMoved = before.endpoint != after.endpoint
        return (hasMoved ? ["address to \(after.endpoint)"] : [])
            + keyTable.differences(before, after).filter { $0 != "address" && $0 != "port" }.map {
                $0 != "backend" ? $0 : "backend to \(after.backendName.isEmpty ? "none" : after.backendName)"
            }
    }
}

extension Configuration.Backend {
    /// Keeps the line readable when thousands of servers change.
    private static let serversShownMax = 32

    fileprivate static func differences(_ before: Self, _ after: Self) -> [String] {
        keyTable.differences(before, after).map {
            switch $0 {
            case "servers": "servers \(servers(before, after))"
            case "balance": "balance to \(after.balance.rawValue)"
            default: $0
            }
        }
    }

    /// `+api_3 -api_1 api_2`: added, removed, changed.
    private static func servers(_ before: Self, _ after: Self) -> String {
        let old = Dictionary(before.servers.map { ($0.id, $0) }) { first, _ in first }
        let staying = Set(after.servers.map(\.id))
        var servers = after.servers.compactMap { server in
            old[server.id].map { $0 == server ? nil : server.id } ?? "+\(server.id)"
        }
        servers += before.servers.filter { !staying.contains($0.id) }.map { "-\($0.id)" }
        if servers.isEmpty { return "(reordered)" }
        let rest = servers.count > serversShownMax ? " and \(servers.count - serversShownMax) more" : ""
        return servers.prefix(serversShownMax).joined(separator: " ") + rest
    }
}

extension Configuration {
    /// Whether `fresh` has different gossip keys that the running node can switch to.
    package func canAdoptKeys(of fresh: Configuration) -> Bool {
        let keys = fresh.gossip.keys
        // A running node has empty slots for absent members.
        return keys != gossip.keys && (!keys.isEmpty || nodes.count { !$0.id.isEmpty } == 1)
    }

    /// The configuration that a node running this one uses after it reloads `fresh`.
    /// - Parameter connectionsMax: the highest `limits.connections` that is possible without a restart.
    package func after(_ fresh: Configuration, connectionsMax: Int) -> Configuration {
        var after = self
        after.adopt(fresh, connectionsMax: connectionsMax)
        after.discover(from: discovery.source)
        // Sticky cookies are derived from the gossip keys too.
        if canAdoptKeys(of: fresh) { after.gossip.keys = fresh.gossip.keys }
        return after
    }

    /// Keeps the members and VIPs in use. They are replicated state, which a file alone doesn't change.
    package mutating func keepAgreed(of used: Configuration) { (nodes, vips) = (used.nodes, used.vips) }

    /// Becomes `fresh`, except for the keys marked `afterRestart`.
    /// - Parameter connectionsMax: the highest `limits.connections` that is possible without a restart.
    package mutating func adopt(_ fresh: Configuration, connectionsMax: Int) {
        var taken = fresh
        Self.keyTable.keep(self, in: &taken)
        taken.vips = fresh.vips
        taken.limits.connectionsMax = min(fresh.limits.connectionsMax, connectionsMax)
        taken.agreedCertificates = agreedCertificates
        taken.witness = staysWitness(in: fresh) ? witness : nil
        taken.digest = digest
        taken.sectionDigests = sectionDigests
        self = taken
    }

    /// Whether this node runs as a witness, and `fresh` doesn't make it a full node.
    package func staysWitness(in fresh: Configuration) -> Bool {
        witness != nil && !fresh.nodes.contains { $0.id == witness && !$0.votesOnly }
    }

    /// The paths of the changes in `fresh` that need a restart. Call it on the result of `adopt`.
    package func whatNeedsRestart(comparedTo fresh: Configuration) -> [String] {
        let hasFewer = limits.connectionsMax < fresh.limits.connectionsMax
        return Self.keyTable.waiting(self, fresh)
            + (hasFewer ? ["limits.connections (above \(limits.connectionsMax))"] : [])
    }

    /// The sections that the paths belong to: `limits` for `limits.buffer`.
    package static func sections(named paths: [String]) -> [Section] {
        paths.compactMap { Section(rawValue: String($0.prefix { $0 != "[" && $0 != "." && $0 != " " })) }
    }
}
