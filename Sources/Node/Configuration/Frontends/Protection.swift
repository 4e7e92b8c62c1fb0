// Protection: rate limits and connection limits per client (`frontends[].perSource`).

import NodeSupport
import Proxy

extension Configuration {
    /// A rate such as `"100/s"`. After a pause, one period's events may arrive in a burst.
    struct Rate: Sendable, Equatable, CustomStringConvertible {
        var events: Int
        var unit: Unit

        enum Unit: String, Sendable, Equatable, CaseIterable {
            case second = "s"
            case minute = "m"
            case hour = "h"

            var seconds: Int {
                switch self {
                case .second: 1
                case .minute: 60
                case .hour: 3_600
                }
            }
        }

        var description: String { "\(events)/\(unit.rawValue)" }
        var sourceRate: SourceRate { SourceRate(events: events, seconds: unit.seconds, burst: events) }

        init(events: Int, unit: Unit) { (self.events, self.unit) = (events, unit) }

        /// `100/s`; nil when it isn't such a rate.
        init?(_ text: String) {
            let parts = text.split(separator: "/", omittingEmptySubsequences: false)
            guard parts.count == 2, let events = Int(parts[0]), (1...Self.eventsMax).contains(events),
                let unit = Unit(rawValue: String(parts[1]))
            else { return nil }
            (self.events, self.unit) = (events, unit)
        }

        static let eventsMax = 1_000_000
    }

    /// Limits for each client address of a frontend.
    struct PerSource: Sendable, Equatable {
        /// Concurrent connections.
        var connections: Int?
        /// New connections.
        var connectionRate: Rate?
        var requestRate: Rate?
        /// The prefix length that identifies an IPv6 client.
        var prefixV6 = 64
        /// Clients under no limit.
        var exemptSources: [Network] = []

        var limits: SourceLimits {
            var limits = SourceLimits()
            limits.connections = connections
            limits.connectionRate = connectionRate?.sourceRate
            limits.requestRate = requestRate?.sourceRate
            limits.prefixV6 = prefixV6
            limits.exempt = exemptSources
            return limits
        }

        static let keyTable = KeyTable(
            "frontends[].perSource",
            "Rate limits and connection limits per client address, counted by each node. The connections of `trustedProxies` aren't counted. Set at least one of `connections`, `connectionRate` and `requestRate`.",
            PerSource()
        ) {
            Key(
                "connections", optional: \.connections, .limit,
                "The maximum number of open connections. Further connections are closed at once.",
                onChange: .canary.consent(if: .removed, Impact.weakensGuard))
            Key(
                "connectionRate", optional: \.connectionRate, .rate,
                "The maximum rate of new connections. Further connections are closed at once.",
                onChange: .sample.consent(if: .removed, Impact.weakensGuard))
            Key(
                "requestRate", optional: \.requestRate, .rate, "The maximum request rate. Further requests get 429.",
                onChange: .sample.consent(if: .removed, Impact.weakensGuard))
            Key(
                "prefixV6", \.prefixV6, .number(16...128, "a prefix"),
                "IPv6 addresses that share a prefix of this length count as one client.",
                onChange: .canary.consent(if: .changed, Impact.altersGuard))
            Key(
                "exemptSources", \.exemptSources,
                .networks("the networks to exempt: exemptSources: [\"10.0.0.0/8\"]"),
                "Networks that are exempt from these limits.",
                onChange: .sample.consent(if: .gainsEntry, Impact.weakensGuard))
        }
    }
}

extension Form where Value == Configuration.Rate {
    static var rate: Form {
        Form("RATE", digested: { .text($0.description) }, read: { $0.rate(&$1.report) })
    }
}

extension ConfigurationReader {
    mutating func perSource(_ setting: Setting) -> Configuration.PerSource? {
        guard let (limits, fields) = object(setting, Configuration.PerSource.keyTable) else { return nil }
        if ["connections", "connectionRate", "requestRate"].allSatisfy({ fields.optional($0) == nil }) {
            report.add(
                setting, "sets no limit; add connections: 100, connectionRate: \"50/s\" or requestRate: \"100/s\"")
        }
        return limits
    }
}

extension Setting {
    fileprivate func rate(_ report: inout ConfigurationReport) -> Configuration.Rate? {
        let example = "write a count per second, minute or hour: \"100/s\", \"600/m\" or \"1000/h\""
        guard case .string(let text) = value.content, let rate = Quantity.spelledRate(text) else {
            let advice = Quantity.meantRate(value.content).map { "write \($0)" }
            report.add(
                self, "\(shown) is not a rate; \(advice ?? "\(example), at most \(Configuration.Rate.eventsMax)")")
            return nil
        }
        return rate
    }
}
