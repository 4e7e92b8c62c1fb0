// Bans: proposes operators' bans, passes the agreed ones to the data plane, and logs them.

import Gossip
import NodeAdminAPI
import NodeConfiguration
import NodeSupport
import Proxy

final class Bans: Component {
    private static let eventsPerMinuteMax = 10

    private let dataPlane: any DataPlaneDriver
    /// Builds the workers' set, and returns its size.
    private let task: BackgroundTask<Int>
    /// The table that was published last, and the second at which it was, if it had expired or unconfirmed bans.
    private var published: (digest: UInt64, second: UInt64) = (0, 0)
    private var pausedUntil: Instant?
    private var events = (minute: UInt64(0), count: 0)

    init(_ dataPlane: any DataPlaneDriver, _ tasks: any WorkRunner) {
        (self.dataPlane, task) = (dataPlane, BackgroundTask("bans", on: tasks))
    }

    override func deadline(now: Instant) -> Instant? { pausedUntil }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        // The workers must have the stored bans before they get their first servers.
        case .started: publish(view, inBackground: false)
        case .tick: publish(view, inBackground: true)
        case .request(.bans(let request), let ticket): change(request, ticket, view)
        case .core(.log(let note)) where note.kind == .ban:
            // Thousands of bans must not displace the other events, nor start as many `notify` commands.
            let minute = view.now.nanoseconds / 60_000_000_000
            events = (minute, events.minute == minute ? events.count + 1 : 1)
            if events.count <= Self.eventsPerMinuteMax { record(.ban, note.text) } else { log(.info, note.text) }
        default: break
        }
    }

    /// Bans expire here even if there is no quorum to remove them from the table.
    private func publish(_ view: NodeView, inBackground: Bool) {
        // Each set makes the workers check all connections, so a large table is published less often.
        if let count = task.take() { pausedUntil = view.now.advanced(by: .microseconds(count * 4)) }
        let isPaused = pausedUntil.map { view.now < $0 } ?? false
        guard !task.isPending, !isPaused else { return }
        pausedUntil = nil
        let (table, timeMs) = (view.table.bans, view.core.banTime(now: view.now))
        let state = (table.digest, timeMs < table.nextEndMs ? 0 : timeMs / 1_000)
        guard state != published else { return }
        let install: @Sendable () -> Int = { [dataPlane] in
            let bans = table.active(at: timeMs)
            guard var builder = try? AddressSet.Builder(capacity: bans.count) else { return 0 }
            for ban in bans { if let network = Network(ban.network) { builder.add(network) } }
            dataPlane.bans = builder.finish()
            return bans.count
        }
        if inBackground {
            guard task.start(install) else { return }
        } else {
            _ = install()
        }
        published = state
    }

    private func change(_ request: BanRequest, _ ticket: AdminTicket, _ view: NodeView) {
        let (isBan, bans) = (request.action != .unban, view.table.bans)
        if isBan, view.configuration.frontends.isEmpty {
            return respond(
                ticket, 409, "bans apply to frontends, and this cluster has none; block the address in the firewall")
        }
        // One protected address must not keep the others of a request from being banned.
        let protected = isBan ? view.configuration.unbannable : []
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
            let wider = (0..<network.prefix).map({ Network(network.address, prefix: $0).shortText })
                .first(where: { !bans[$0].isEmpty })
        {
            objections.append("\(network.shortText) stays banned as a part of \(wider); run `triad unban \(wider)`")
            if bans[network.shortText].isEmpty { networks = [] }
        }
        if networks.isEmpty { return respond(ticket, 409, objections.joined(separator: "\n")) }
        let change = BanChange(request.action, networks, owner: request.owner)
        let text = (objections + describe(change, view)).joined(separator: "\n")
        announce(.propose(.bans(change), .client(ticket, code: objections.isEmpty ? 200 : 409, text: text)))
    }

    /// The effect of a change on the current bans.
    private func describe(_ change: BanChange, _ view: NodeView) -> [String] {
        let (bans, timeMs) = (view.table.bans, view.core.banTime(now: view.now))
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
        return [change.text] + line(own) { "this replaces the earlier ban of \($0)" }
            + line(shared) { "another owner's ban of \($0) holds too" }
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
