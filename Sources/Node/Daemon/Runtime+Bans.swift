// Runtime+Bans: proposes operators' bans, passes the agreed ones to the data plane, and logs them.

import Glibc
import Gossip
import NodeAdminAPI
import NodeConfiguration
import NodeSupport
import Proxy
import Synchronization

/// The control thread's state for bans.
struct Banning {
    static let eventsPerMinuteMax = 10

    let publisher = BanPublisher()
    /// The table that was published last, and the second at which it was, if it had expired or unconfirmed bans.
    var published: (digest: UInt64, second: UInt64) = (0, 0)
    /// The status and text to respond with when these proposals have been committed.
    var responses: [RequestID: (Int, String)] = [:]
    var events = (minute: UInt64(0), count: 0)
}

extension Runtime {
    func changeBans(_ request: BanRequest, _ ticket: AdminTicket, now: Instant) {
        func respond(_ code: Int, _ text: String) {
            status.answer(ticket, status: code, text: text, now: now.nanoseconds)
        }
        let isBan = request.action != .unban
        if isBan, configuration.frontends.isEmpty {
            return respond(409, "bans apply to frontends, and this cluster has none; block the address in the firewall")
        }
        if let obstacle = banObstacle(now: now) {
            return isBan ? respond(409, obstacle) : respond(200, "nobody is banned")
        }
        // One protected address must not keep the others of a request from being banned.
        let protected = isBan ? configuration.unbannable : []
        var (networks, objections) = ([String](), [String]())
        for network in request.networks {
            if let (_, what) = protected.first(where: { $0.network.overlaps(network) }) {
                objections.append("\(network.shortText) can't be banned, because it overlaps \(what)")
            } else {
                networks.append(network.shortText)
            }
        }
        // A tool only withdraws its own ban, so other bans are no failure for it.
        if !isBan, request.owner.isEmpty, request.networks.count == 1, let network = request.networks.first,
            let wider = widerBan(than: network)
        {
            objections.append("\(network.shortText) stays banned as a part of \(wider); run `triad unban \(wider)`")
            if core.table.bans[network.shortText].isEmpty { networks = [] }
        }
        if networks.isEmpty { return respond(409, objections.joined(separator: "\n")) }
        let (id, change) = (nextRequest(), BanChange(request.action, networks, owner: request.owner))
        proposals.waiting[id] = ticket
        let lines = objections + describe(change, timeMs: core.banTime(now: now))
        banning.responses[id] = (objections.isEmpty ? 200 : 409, lines.joined(separator: "\n"))
        feed(.propose(.bans(change), id), now: now)
    }

    /// The effect of a change on the current bans.
    private func describe(_ change: BanChange, timeMs: UInt64) -> [String] {
        let bans = core.table.bans
        func networks(with condition: (Ban) -> Bool) -> [String] {
            change.networks.filter { bans[$0].contains { $0.endMs > timeMs && condition($0) } }
        }
        func line(_ networks: [String], _ text: (String) -> String) -> [String] {
            networks.isEmpty ? [] : [text(networks.listed)]
        }
        let liftsAll = change.action == .unban && change.owner.isEmpty
        let own = networks { liftsAll || $0.owner == change.owner }
        let shared = networks { !liftsAll && $0.owner != change.owner }
        if change.action == .unban {
            let whose = liftsAll ? "" : " that belongs to \(change.owner)"
            return line(own) { _ in BanChange(.unban, own, owner: change.owner).text }
                + line(change.networks.filter { !own.contains($0) }) { "\($0) had no ban\(whose)" }
                + line(shared) { "another owner's ban of \($0) still holds; see `triad bans`" }
        }
        let isKept = core.wireVersion >= WireVersion.banOwners
        return [change.text] + line(own) { "this replaces the earlier ban of \($0)" }
            + line(shared) {
                isKept
                    ? "another owner's ban of \($0) holds too"
                    : "another owner has banned \($0) too; until all nodes are upgraded, only the longer ban is kept"
            }
    }

    /// Why the cluster can't store bans; nil if it can. A node that has just started announces its version in a moment.
    private func banObstacle(now: Instant) -> String? {
        guard core.wireVersion < WireVersion.bans else { return nil }
        let nodes = configuration.members.compactMap { member -> String? in
            let id = configuration.nodes[member.index].id
            guard let version = core.wireVersion(of: member) else {
                return core.isAlive(member, now: now) ? nil : "\(id) is unreachable and hasn't reported its version"
            }
            return version < WireVersion.bans ? "\(id) runs an earlier version" : nil
        }
        return nodes.isEmpty ? nil : "all nodes must support bans, but \(nodes.listed); upgrade, start or remove it"
    }

    private func widerBan(than network: Network) -> String? {
        (0..<network.prefix).lazy.map { Network(network.address, prefix: $0).shortText }.first {
            !self.core.table.bans[$0].isEmpty
        }
    }

    /// Keeps the data plane up to date. Bans expire here even if there is no quorum to remove them from the table.
    func publishBans(now: Instant) {
        let (table, timeMs, isBehind) = peek { ($0.table.bans, $0.banTime(now: now), $0.isBehindStoredLog) }
        let state = (table.digest, timeMs < table.nextEndMs && !isBehind ? 0 : timeMs / 1_000)
        guard state != banning.published else { return }
        if banning.publisher.publish(core.enforcedBans, at: timeMs, to: dataPlane) { banning.published = state }
    }

    /// Thousands of bans must not displace the other events, nor start as many `notify` commands.
    func logBan(_ text: String, now: Instant) {
        let minute = now.nanoseconds / 60_000_000_000
        banning.events = (minute, banning.events.minute == minute ? banning.events.count + 1 : 1)
        if banning.events.count <= Banning.eventsPerMinuteMax { log.add(.ban, text) } else { log.log(.info, text) }
    }
}

extension Configuration {
    /// The networks whose ban would cut off the cluster itself, or all clients of a proxy.
    fileprivate var unbannable: [(network: Network, what: String)] {
        var all: [(network: Network, what: String)] = []
        for node in nodes { if let own = Network(node.address) { all.append((own, "node \(node.id)")) } }
        for vip in vips { if let own = Network(vip.host) { all.append((own, "the VIP \(vip.host)")) } }
        for frontend in frontends {
            // A frontend that expects a PROXY header from everywhere doesn't say where its proxies are.
            let proxies = frontend.settings.trustedProxies + frontend.settings.acceptProxy.filter { $0.prefix > 0 }
            for proxy in proxies {
                all.append((proxy, "\(proxy.shortText), a trusted proxy of frontend \(frontend.name)"))
            }
        }
        return all
    }
}

/// Builds the workers' set of banned networks off the control thread. Its thread runs while tables keep arriving, and
/// skips all but the latest.
final class BanPublisher: Sendable {
    private let state = Mutex<(waiting: (table: BanTable, timeMs: UInt64)?, isRunning: Bool)>((nil, false))

    /// Returns false if no thread can be started now.
    func publish(_ table: BanTable, at timeMs: UInt64, to dataPlane: DataPlane) -> Bool {
        let isRunning = state.withLock { state in
            state.waiting = (table, timeMs)
            return exchange(&state.isRunning, with: true)
        }
        if isRunning || (try? BackgroundThread(name: "bans") { [self] in run(dataPlane) }) != nil { return true }
        state.withLock { $0.isRunning = false }
        return false
    }

    private func run(_ dataPlane: DataPlane) {
        while let bans = next() {
            guard var builder = try? AddressSet.Builder(capacity: bans.count) else { continue }
            for ban in bans { if let network = Network(ban.network) { builder.add(network) } }
            dataPlane.bans = builder.finish()
            // Each set makes the workers check all connections, so a large table is published less often.
            usleep(UInt32(bans.count) * 4)
        }
    }

    private func next() -> [Ban]? {
        let waiting = state.withLock { state in
            state.isRunning = state.waiting != nil
            return state.waiting.take()
        }
        return waiting.map { $0.table.active(at: $0.timeMs) }
    }
}
