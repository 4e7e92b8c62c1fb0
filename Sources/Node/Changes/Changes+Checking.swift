// Changes+Checking: whether the servers work that a text brings, moves or checks in another way. Each node asks them before clients do: the
// verdicts that the cluster has agreed on are those of the present addresses and checks.

import Gossip
import NodeBase
import NodeConfiguration
import Proxy

extension Changes {
    /// - Parameter fresh: what this node would run by.
    /// - Returns: what would stop working, and which servers don't work yet; empty: none.
    func check(_ fresh: Configuration) -> (objection: String, note: String) {
        let known = checking { [self] () -> ServerPreview? in
            guard let snapshot = wait(Limit.checkMs, { self.snapshot.table == nil ? nil : self.snapshot }),
                let table = snapshot.table
            else { return nil }
            var preview = ServerPreview(
                from: snapshot.configuration.located(by: snapshot.answers), to: fresh.located(by: snapshot.answers), table)
            preview.take(views(of: preview.candidates))
            return preview
        }
        guard let preview = known ?? nil else { return ("", "") }
        let waiting = preview.waiting
        return (
            preview.losses.listed(atMost: 5),
            waiting.isEmpty ? "" : "no requests yet for \(waiting.listed(atMost: 5))"
        )
    }
}

/// What becomes of servers with another configuration. Pure.
struct ServerPreview {
    private static let candidatesMax = 300

    private let before: ServerList
    private let after: ServerList
    /// Backends whose servers aren't all known yet: their names have to be looked up.
    private let open: Set<String>
    /// Backends that clients are served by now, under their own names or as others.
    private let served: Set<String>
    private let targets: [String: ProbeTarget]
    private var views: Prober.Views = [:]

    init(from old: Configuration, to new: Configuration, _ table: BackendTable) {
        (before, after) = (ServerList(configuration: old, table: table), ServerList(configuration: new, table: table))
        let known = Dictionary(before.probeTargets(configuration: old).map { ($0.id, $0) }) { first, _ in first }
        targets = Dictionary(
            after.probeTargets(configuration: new).filter { known[$0.id] != $0 }.map { ($0.id, $0) }
        ) { first, _ in first }
        open = Set(
            zip(new.backends, after.backends).filter { $0.discovery != nil || $1.count < $0.servers.count }
                .map(\.0.name))
        let former = new.formerBackends(in: old)
        let working = Set(before.backends.indices.filter { [before] in before.backends[$0].contains(where: \.isUp) })
        served = Set(
            new.backends.enumerated().filter { index, backend in
                let own = old.backends.indices.filter { old.backends[$0].name == backend.name }
                return !working.isDisjoint(with: own + (former[index] ?? []))
            }.map(\.element.name))
    }

    /// What to check: under names that no server in use has, and of large sites the first servers of each backend, since those in use
    /// are to be checked in time, too.
    var candidates: [ProbeTarget] {
        after.backends.flatMap { $0.enumerated().filter { targets[$0.element.name] != nil } }
            .sorted { ($0.offset, $0.element.id) < ($1.offset, $1.element.id) }.prefix(Self.candidatesMax)
            .compactMap { targets[$0.element.name] }
            .map { ProbeTarget(id: Self.name($0.id), address: $0.address, settings: $0.settings, names: $0.names) }
    }

    private static func name(_ id: String) -> String { "new server \(id.replacing("/", with: " "))" }

    mutating func take(_ views: Prober.Views) { self.views = views }

    /// nil for a server of which nothing is new.
    private func view(of server: ActiveServer) -> ProbeView? {
        targets[server.name] == nil ? nil : views[Self.name(server.name)] ?? ProbeView(id: "", address: server.address)
    }

    private func isUp(_ id: ServerID) -> Bool {
        before.position(of: id).map { before.backends[$0.backend][$0.number].isUp } ?? false
    }

    /// Servers that work now and wouldn't any more, and backends that would be without any.
    var losses: [String] {
        var losses: [String] = []
        for (name, servers) in zip(after.names, after.backends) {
            let failing = servers.filter { view(of: $0)?.verdict == .down && $0.admin == .ready }
            let lost = failing.filter { isUp($0.id) }
            losses += lost.map(describe)
            let hasHope =
                open.contains(name) || servers.contains { view(of: $0).map { $0.verdict != .down } ?? $0.isUp }
            if served.contains(name), !hasHope, lost.isEmpty {
                let why = failing.isEmpty ? "" : ": \(failing.map(describe).listed(atMost: 3))"
                losses.append("backend \(name) would have no server that works\(why)")
            }
        }
        return losses
    }

    /// Servers that don't work yet, and that nobody misses.
    var waiting: [String] {
        after.backends.joined().filter { view(of: $0)?.verdict == .down && !isUp($0.id) }
            .map { "\($0.name) (\($0.address): \(reason($0)))" }
    }

    /// `api/api_1 (10.0.0.21:9091) fails its check: connection refused`
    private func describe(_ server: ActiveServer) -> String {
        "\(server.name) (\(server.address)) fails its check: \(reason(server))"
    }

    private func reason(_ server: ActiveServer) -> String { view(of: server)?.reason ?? "" }
}

extension ActiveServer {
    fileprivate var isUp: Bool { health == .up && admin == .ready && weight > 0 }
}
