// ServerList+Deploy: what a running deploy means for each server of its backend. Pure.

import Gossip
import Proxy

struct DeployPart: Sendable, Equatable {
    var isWithheld = false
    var cohort = Cohort.both
    var newPercent: UInt8 = 0
}

extension ActiveServer {
    func with(_ part: DeployPart) -> ActiveServer {
        var server = self
        server.deploy = part
        if part.isWithheld, admin == .ready { server.admin = .drain }
        return server
    }
}

extension Deploy {
    func applied(to servers: [ActiveServer]) -> [ActiveServer] {
        guard isRunning else { return servers }
        let roles = Dictionary(plan.servers.map { ($0.name, $0.role) }) { first, _ in first }
        return servers.map { server in
            guard let role = roles[server.id.server], role == .new || role == .old else { return server }
            let cohort: Cohort = progress.percent == 0 ? .both : role == .new ? .new : .old
            return server.with(
                DeployPart(isWithheld: role == withheld, cohort: cohort, newPercent: UInt8(progress.percent)))
        }
    }
}
