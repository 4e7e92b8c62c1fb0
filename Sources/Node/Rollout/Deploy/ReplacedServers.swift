// ReplacedServers: the addresses and host names that deploys have taken out of a backend. They return only by a deploy or
// with the operator's consent. Pure.
//
// Each plan passes them on as obsolete servers without an address, named by a hash. Older versions ignore such servers.

import Gossip
import NodeConfiguration
import Proxy

struct ReplacedServers {
    private static let prefix = "replaced-"
    private static let countMax = 32

    /// The most recently replaced server comes first.
    private var names: [String] = []

    init(after deploy: Deploy?) {
        guard let deploy else { return }
        let plan = deploy.plan
        names = plan.ids(.obsolete).map(\.server).filter { $0.hasPrefix(Self.prefix) }
        guard deploy.progress.phase == .deployed else { return }
        remove(plan.addresses(.new, .kept))
        if plan.origin != .file { add(plan.addresses(.old)) }
    }

    /// - Parameter target: `ADDRESS:PORT` or `NAME:PORT`.
    func contains(_ target: String) -> Bool { !names.isEmpty && names.contains(Self.name(of: target)) }

    mutating func add(_ targets: [String]) {
        remove(targets)
        names = targets.map(Self.name) + names
    }

    mutating func remove(_ targets: [String]) {
        let removed = Set(targets.map(Self.name))
        names.removeAll(where: removed.contains)
    }

    /// The form for the next plan. The file's servers outlast the limit, because older copies of the file list them too.
    func servers(passedOnFor backend: Configuration.Backend) -> [Deploy.Server] {
        let listed = Set(backend.servers.map { Self.name(of: $0.targetText) })
        let ordered = names.filter(listed.contains) + names.filter { !listed.contains($0) }
        return ordered.prefix(Self.countMax).map { Deploy.Server($0, at: "", .obsolete) }
    }

    private static func name(of target: String) -> String { prefix + String(StableHash.of(target.utf8), radix: 16) }
}
