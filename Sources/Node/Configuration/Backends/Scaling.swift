// Scaling: the rules for the number of servers (`autoscale`). The cluster decides the number, and `triad
// autoscale` starts and stops the servers.

import Gossip

/// A backend's `autoscale`.
package struct ScalingRules: Sendable, Equatable {
    package enum Share: Sendable, Equatable {
        /// Per second.
        case requests(Int)
        /// Requests (TCP: connections) in flight.
        case sessions(Int)

        package var perServer: Int {
            switch self {
            case .requests(let count), .sessions(let count): count
            }
        }

        /// As in `412 requests/s`.
        package var unit: String {
            switch self {
            case .requests: "requests/s"
            case .sessions: "sessions"
            }
        }
    }

    package var min: Int
    package var max: Int
    /// The target load of one server.
    package var share: Share
    /// The load is averaged over this time.
    package var window: Duration
    /// The shortest time between two changes.
    package var upCoolDown: Duration
    /// Servers are removed when fewer have been enough for this long.
    package var coolDown: Duration

    package init(
        min: Int, max: Int, share: Share, window: Duration = .seconds(5), upCoolDown: Duration = .seconds(5),
        coolDown: Duration = .seconds(60)
    ) {
        self.min = min
        self.max = max
        self.share = share
        self.window = window
        self.upCoolDown = upCoolDown
        self.coolDown = coolDown
    }

    /// The highest utilization that the remaining servers may have after scaling down.
    package static let fill = 0.85

    /// Servers that this load needs, without bounds.
    package func needed(for load: Double, fill: Double = 1) -> Int {
        let servers = (load / (Double(share.perServer) * fill)).rounded(.up)
        return servers < Double(Limits.scaledServersMax) ? Int(servers) : Limits.scaledServersMax
    }

    package func clamped(_ count: Int) -> Int { Swift.max(min, Swift.min(max, count)) }
}

extension ScalingRules {
    static let keyTable = KeyTable(
        "backends[].autoscale",
        "The leader decides how many servers the backend needs, and `triad autoscale` starts and stops them.",
        ScalingRules(min: 1, max: 1, share: .requests(1))
    ) {
        Key(
            "min", \.min, .number(1...Limits.scaledServersMax, "a number of servers"),
            "The minimum number of servers.", onChange: .harmless, required: "the minimum number of servers: min: 2"
        )
        Key(
            "max", \.max, .number(1...Limits.scaledServersMax, "a number of servers"),
            "The maximum number of servers.", onChange: .harmless, required: "the maximum number of servers: max: 9"
        )
        Key(
            "requestsPerServer", \.share, Form(.integer(Share.range), digested: { $0.digested }),
            "The target load of one server, in requests per second. Set either this or `sessionsPerServer`.",
            onChange: .harmless)
        Key(
            "sessionsPerServer", elsewhere: .integer(Share.range),
            "The target load of one server, in concurrent requests (TCP: connections).", onChange: .harmless)
        Key(
            "window", \.window, .duration(.seconds(2)...(.seconds(60))), "The period over which the load is averaged.",
            onChange: .harmless)
        Key(
            "upCoolDown", \.upCoolDown, .duration(.seconds(1)...(.seconds(600))),
            "The minimum time between two changes of the number of servers.", onChange: .harmless)
        Key(
            "coolDown", \.coolDown, .duration(.seconds(5)...(.seconds(3600))),
            "How long fewer servers must have sufficed before the backend scales down.", onChange: .harmless)
    }
}

extension ScalingRules.Share {
    fileprivate static let range = 1...1_000_000

    fileprivate var digested: DigestValue {
        .composed {
            $0.varint(perServer)
            if case .sessions = self { $0.flag(true) } else { $0.flag(false) }
        }
    }
}

extension ConfigurationReader {
    mutating func scaling(_ setting: Setting) -> ScalingRules? {
        let before = report.count
        guard let (found, fields) = object(setting, ScalingRules.keyTable) else { return nil }
        var rules = found
        if let setting = fields.optional("max"), report.count == before, rules.max < rules.min {
            report.add(setting, "\(rules.max) is less than min, which is \(rules.min)")
        }
        guard let share = share(fields) else { return nil }
        rules.share = share
        return rules
    }

    private mutating func share(_ fields: Fields) -> ScalingRules.Share? {
        let requests = fields.optional("requestsPerServer")
        let sessions = fields.optional("sessionsPerServer")
        switch (requests, sessions) {
        case (let requests?, nil):
            return requests.integer(ScalingRules.Share.range, "requests per second per server", &report).map {
                .requests($0)
            }
        case (nil, let sessions?):
            return sessions.integer(ScalingRules.Share.range, "concurrent requests per server", &report).map {
                .sessions($0)
            }
        case (_?, let sessions?):
            report.add(sessions, "can't be combined with requestsPerServer: keep one of them")
        case (nil, nil):
            report.add(
                fields.setting,
                "has no target load; add requestsPerServer: 100 (per second) or sessionsPerServer: 20"
            )
        }
        return nil
    }
}
