// ClusterVerdicts: a server's agreed health must match real observations by a majority of the reachable members. A
// witness whose check fails abstains, and so does the standby of a pair.

import Gossip

struct ClusterVerdicts {
    private struct Sight: Hashable {
        let node: Int
        let server: ServerID
        let health: Health
    }

    /// All observations so far. Used only for lookups, never iterated.
    private var sights: Set<Sight> = []

    mutating func record(_ node: Int, _ server: ServerID, _ health: Health) {
        sights.insert(Sight(node: node, server: server, health: health))
    }

    func has(_ node: Int, _ server: ServerID, _ health: Health) -> Bool {
        sights.contains(Sight(node: node, server: server, health: health))
    }
}

extension ClusterChecks {
    mutating func recordObserved(_ server: ServerID, _ health: Health, _ node: Int) {
        verdicts.record(node, server, health)
    }
}

extension ClusterWorld {
    /// Checks a health entry that a leader appends.
    func checkVerdict(_ node: Int, _ server: ServerID, _ health: Health) {
        guard let member = nodes[node].member else { return }
        if member.table[server]?.admin == .maint {
            checks.fail("n\(node) judges \(server), which is being worked on")
        }
        let clock = local(node)
        let live = member.configuration.roster.voters.filter { voter in
            let isStandby = member.configuration.roster.isPair && voter != member.me
            if isStandby, member.view(of: server, by: voter)?.health == .down { return false }
            let passes = [.up, .drain].contains(member.view(of: server, by: voter)?.health)
            return member.isAlive(voter, now: clock) && (passes || !member.configuration.leadership.votesOnly(voter))
        }
        var (observers, agreeing) = (0, 0)
        for voter in live {
            guard let seen = member.view(of: server, by: voter)?.health, seen != .unknown else { continue }
            observers += 1
            guard seen == health else { continue }
            agreeing += 1
            guard let other = self.node(voter, of: node) else { continue }
            if !checks.verdicts.has(other, server, health) {
                checks.fail("n\(node) believes that n\(other) sees \(server) \(health), which it never did")
            }
        }
        let known = member.table[server]?.health ?? .unknown
        let voters = known == .unknown ? observers : live.count
        if agreeing * 2 <= voters {
            checks.fail("n\(node) judges \(server) \(health), which \(agreeing) of \(voters) see")
        }
    }
}
