// AbilityReports: finds this node's routes, names and local resources once a second, exchanges them in the nodes' metrics,
// and passes them to the core. It judges nothing: the core compares the nodes.

import Glibc
import Gossip
import NodeConfiguration
import NodeScout
import NodeStatus
import NodeSupport
import Proxy

final class AbilityReports: Component {
    private let machine: any Machine
    private let scout: any ScoutDriver
    private let replies: ReplyRouting
    private var own = Abilities()
    /// What the core was last told.
    private var passedOn: [MemberID: Abilities] = [:]
    /// The VIPs that have had a route since this node started, apart from routes that come and go with the VIP.
    private var routedAsStandby: Set<SocketAddress> = []
    /// Whether each bucket of names resolves; nil after the names or their answers have changed.
    private var nameBuckets: [Int: Bool]?

    init(_ drivers: Drivers) {
        machine = drivers.machine
        scout = drivers.scout
        replies = ReplyRouting(drivers)
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .namesResolved, .configurationChanged(.file): nameBuckets = nil
        case .configurationChanged(.vips): replies.poll(view)
        case .tick:
            guard let problem = replies.collect() else { return }
            log(.warning, "a route of the main table overrides vip.routes, and can't be bypassed: \(problem)")
        case .secondElapsed:
            replies.poll(view)
            own = Abilities()
            addRoutes(view)
            own[.vipRoutes] = replies.followsRoutes
            own[.releases] = view.hasCurrentReleases
            addResources(view)
            let buckets = nameBuckets ?? Self.buckets(of: view.servers.site.hostNames, answers: view.names)
            nameBuckets = buckets
            for (bucket, resolves) in buckets { own[.names(bucket: bucket)] = resolves }
            for member in view.members {
                let abilities = member == view.me ? own : view.abilities(of: member)
                if passedOn.updateValue(abilities, forKey: member) != abilities {
                    feed(.abilities(abilities, of: member))
                }
            }
        default: break
        }
    }

    override func addMetrics(to row: inout NodeRow, _ view: NodeView) {
        row[.presentAbilities] = own.present
        row[.absentAbilities] = own.absent
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        if let fact = replies.fact(view) { situation.facts.append(fact) }
    }

    override func shutDown(_ exit: NodeExit, _ view: NodeView) { machine.replyPolicy.finish() }

    private func addRoutes(_ view: NodeView) {
        if !view.core.holdsAddress, !view.core.keepsFlows {
            routedAsStandby.formUnion(view.paths.replyRoutes.filter { $0.route != nil }.map(\.vip))
        }
        let others = view.otherMembers.filter { !view.isWitness($0) }
        // A node that never had a route has local clients, even if other nodes have a default route for another purpose.
        for (isIPv6, replies) in Dictionary(grouping: view.paths.replyRoutes.filter(\.hasExisted), by: \.vip.isIPv6) {
            let ability: Ability = isIPv6 ? .ipv6Route : .ipv4Route
            let lost = replies.filter { $0.route == nil }.map(\.vip)
            if lost.isEmpty {
                own[ability] = true
                own[isIPv6 ? .ipv6NextHop : .ipv4NextHop] = view.paths.nextHopResponds[isIPv6]
            } else if !routedAsStandby.isDisjoint(with: lost)
                || others.allSatisfy({ view.abilities(of: $0)[ability] == true })
            {
                own[ability] = false
            }
        }
    }

    private func addResources(_ view: NodeView) {
        own[.ports] = true
        own[.sockets] = machine.canOpenSocket()
        let checks = scout.views
        guard checks.values.contains(where: { $0.shortage != 0 }) else { return }
        for servers in view.servers.list.backends {
            let results = servers.compactMap { checks[$0.id.description] }
            guard let first = results.first, results.allSatisfy({ $0.shortage != 0 }) else { continue }
            let lacksPorts = first.shortage == Int(EADDRNOTAVAIL) || first.shortage == Int(EAGAIN)
            own[lacksPorts ? .ports : .sockets] = false
            // With a long interval, the result of one bad moment would stand for too long.
            scout.probeNow(first.id)
        }
    }

    /// A bucket resolves if all of its names do. It is missing if it has no names, or if one has no result yet.
    static func buckets(of names: Set<HostName>, answers: [HostName: NameAnswer]) -> [Int: Bool] {
        func resolves(_ answer: NameAnswer) -> Bool { answer.problem == nil && !answer.latest.isEmpty }
        // A removed name stays in other nodes' caches for a while. But a node that finds no name asks the wrong servers.
        let trustsNegativeAnswers = names.contains { answers[$0].map(resolves) ?? false }
        var buckets: [Int: Bool] = [:]
        var undecided: Set<Int> = []
        for name in names {
            let bucket = name.name.utf8.reduce(0) { ($0 * 31 + Int($1)) % 65_521 } % Ability.nameBuckets
            let answer = answers[name] ?? NameAnswer()
            if answer.isGone, trustsNegativeAnswers { continue }
            if answer.problem == nil, answer.latest.isEmpty {
                undecided.insert(bucket)
            } else {
                buckets[bucket] = buckets[bucket] != false && resolves(answer)
            }
        }
        return buckets.filter { !$0.value || !undecided.contains($0.key) }
    }
}

extension NodeView {
    /// As another member last reported them.
    func abilities(of member: MemberID) -> Abilities {
        metrics(of: member).map { Abilities(present: $0[.presentAbilities], absent: $0[.absentAbilities]) }
            ?? Abilities()
    }
}
