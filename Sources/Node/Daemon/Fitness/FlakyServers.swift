// FlakyServers: tells the core where a node finds a server down only by chance, so that it isn't blamed. For that, the
// nodes exchange their latest check results while they disagree about a server. See DESIGN.md.

import Gossip
import NodeStatus
import NodeSupport
import Proxy

final class FlakyServers: Component {
    private static let interval = Duration.milliseconds(100)

    private let scout: any ScoutDriver
    /// Only mixed results are reported, because no others can excuse a node.
    private var reports: [MemberID: (results: [CheckResults], at: Instant)] = [:]
    /// What the core was told. No list is empty.
    private var downByChance: [MemberID: [ServerID]] = [:]
    private var reviewAt = Instant(nanoseconds: 0)

    init(_ scout: any ScoutDriver) { self.scout = scout }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .bulletin(.results(let results), let sender, _): reports[sender] = (results, view.now)
        case .tick where view.now >= reviewAt:
            if view.core.contestedServers.isEmpty, downByChance.isEmpty { return }
            reviewAt = view.now.advanced(by: Self.interval)
            report(view)
            judge(view)
            if view.leads { recheck(view) }
        default: break
        }
    }

    private func report(_ view: NodeView) {
        let own = view.core.contestedServers.compactMap { server in
            scout.views[server.description].map {
                CheckResults(
                    server: server.digest, failureBits: $0.failureBits, errorResponseBits: $0.errorResponseBits)
            }
        }.filter(\.isMixed)
        reports[view.me] = (own, view.now)
        if !own.isEmpty { send(.results(own), to: view.otherMembers) }
    }

    private func judge(_ view: NodeView) {
        reports = reports.filter { view.isFresh($0.value.at) }
        let live = view.members.filter(view.isAlive)
        var found: [MemberID: [ServerID]] = [:]
        for server in view.core.contestedServers {
            for member in unlucky(among: live, with: server, view) { found[member, default: []].append(server) }
        }
        for member in (0..<Limits.memberSlotsMax).map({ MemberID($0) }) where found[member] != downByChance[member] {
            feed(.downByChance(found[member] ?? [], for: member))
        }
        downByChance = found
    }

    /// A backend that lacks most servers can't wait for the regular checks to find them, or to prove a fault.
    private func recheck(_ view: NodeView) {
        for server in downByChance[view.me] ?? [] where !view.core.reachesHalf(of: server.backend) {
            if view.core.configuration.leadership.usedBackend(server.backend) != nil { feed(.suspect(server)) }
        }
    }

    /// The members that find the server down, although no member is clearly better off.
    private func unlucky(among members: [MemberID], with server: ServerID, _ view: NodeView) -> [MemberID] {
        let digest = server.digest
        func results(of member: MemberID) -> CheckResults {
            reports[member]?.results.first { $0.server == digest } ?? CheckResults(server: digest, failureBits: 0)
        }
        func health(for member: MemberID) -> Health { view.core.view(of: server, by: member)?.health ?? .unknown }
        let reaching = members.filter { health(for: $0).answers }.map(results)
        return members.filter { health(for: $0) == .down && reaching.allSatisfy(results(of: $0).isChance) }
    }
}

extension ServerID {
    fileprivate var digest: UInt64 { Array(description.utf8).fnv }
}
