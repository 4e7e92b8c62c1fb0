// Comparison+Keys: the changed keys of a plan, with the harm that depends on more than one key, and the new warnings.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

extension Comparison {
    func keyDifference(replacedFiles: [String]) -> ConfigurationDifference {
        ConfigurationDifference(
            from: old.configuration, to: new.configuration, replacedFiles: replacedFiles,
            renamedBackends: renamedBackends, successors: successors)
    }

    func keyChanges(in difference: ConfigurationDifference) -> [KeyChange] {
        let replicated = backendsWithReplicas
        let heirs = successors.filter { replicated.contains($0.old) }.map(\.new)
        let checked = (replicated + heirs).map { "backends[\($0)]." }
        let lockouts = keysAgainstConnections
        let unjudged = pathsWithoutCanary
        return difference.changes.map { change in
            var change = change
            if lockouts.contains(change.path) { change.harm = Impact.locksOut }
            if checked.contains(where: change.path.hasPrefix), Self.mayPassReplica(change) {
                change.harm = change.harm ?? Impact.addsWriter
            }
            if change.check == .canary, unjudged.contains(where: change.path.hasPrefix) { change.check = .untested }
            return change
        }
    }

    /// The beginnings of the keys that affect only TCP or UDP clients, which a canary doesn't divert.
    private var pathsWithoutCanary: [String] {
        let entrances = new.entrances
        if entrances.allSatisfy(\.isTCP) { return [""] }
        let http = Set(entrances.filter { !$0.isTCP }.map(\.backend.name))
        return entrances.filter(\.isTCP).flatMap {
            ["frontends[\($0.frontend)]."]
                + (http.contains($0.backend.name) ? [] : ["backends[\($0.backend.name)]."])
        }
    }

    /// Whether a change within a backend can make a server usable that fails its check today.
    private static func mayPassReplica(_ change: KeyChange) -> Bool {
        let keys = change.path.split(separator: ".").dropFirst()
        if change.check == .harmless || keys.last == "timeout" { return false }
        let isServer = keys.last?.hasPrefix("servers[") == true
        return keys.contains("check") || keys.contains("panicThreshold")
            || isServer && change.kind == .added && change.members.contains("check")
    }

    /// The backends that take over the traffic of another, which then has none or has the same servers.
    var successors: [(old: String, new: String)] {
        let (before, after) = (old.configuration, new.configuration)
        let used = Set(after.backendsInUse.map { after.backends[$0].name })
        let heirs = after.formerBackends(in: before).sorted { $0.key < $1.key }.flatMap { index, formers in
            Set(formers).sorted().compactMap { former -> (old: String, new: String)? in
                let (was, will) = (before.backends[former], after.backends[index])
                let addresses = Set(old.servers.backends[former].map(\.address))
                let sharesServer = new.servers.backends[index].contains { addresses.contains($0.address) }
                let succeeds = used.contains(will.name) && (sharesServer || !used.contains(was.name))
                return was.name != will.name && succeeds ? (was.name, will.name) : nil
            }
        }
        let renamed = renamedBackends.sorted { $0.key < $1.key }.map { (old: $0.key, new: $0.value) }
        return heirs + renamed.filter { pair in used.contains(pair.new) && !heirs.contains { $0 == pair } }
    }

    /// The backends of TCP frontends whose health check passes only one of several servers, as it does with a primary
    /// database and its replicas.
    private var backendsWithReplicas: [String] {
        let tcp = old.configuration.frontends.filter { $0.mode == .tcp }.flatMap(\.connectionBackends)
        return Set(tcp).compactMap { index in
            let (backend, health) = (old.configuration.backends[index], old.servers.backends[index].map(\.health))
            let isPlain =
                [.tcp, .icmp].contains(backend.probe.kind) && backend.probe.port == nil
                && !backend.servers.contains(where: \.hasOwnCheck)
            let hasOnePrimary = health.count { $0 == .up } == 1 && health.contains(.down)
            return hasOnePrimary && !isPlain && backend.balance != .single ? backend.name : nil
        }
    }

    /// The warnings to show. Consent doesn't depend on them.
    func newWarnings(in difference: ConfigurationDifference) -> [ConfigurationError] {
        // A warning stays the same when its key gets another index, an address another port, or a backend another name.
        func identity(_ warning: ConfigurationError) -> String {
            let text = renamedBackends.reduce(warning.text) { text, names in
                text.replacing("backend \"\(names.key)\"", with: "backend \"\(names.value)\"")
            }
            return (warning.path + text).filter { !$0.isNumber && $0 != ":" }
        }
        let ofGuards = GuardFinding.shown(of: new.configuration.guardFindings).map(\.warning)
        var known = Dictionary(old.configuration.warnings.map { (identity($0), 1) }, uniquingKeysWith: +)
        let others = new.configuration.warnings.filter { warning in
            if ofGuards.contains(warning) { return false }
            known[identity(warning), default: 0] -= 1
            return known[identity(warning), default: 0] < 0
        }
        let newFindings = GuardFinding.shown(of: difference.newGuardFindings).prefix(Self.guardLinesMax)
        return others + newCertificateWarnings + newFindings.map(\.warning)
    }
}
