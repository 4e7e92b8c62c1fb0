// ConfigurationScalingTests: `autoscale` as the file says it, and what the status says of it.

import Gossip
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration

@Suite struct ConfigurationScalingTests {
    private static let keys =
        "autoscale: { min: 2, max: 9, requestsPerServer: 100, window: \"6s\", upCoolDown: \"4s\", coolDown: \"90s\" }"
    private static let full = Example.full.with(backend: keys)

    @Test func theFileSaysIt() throws {
        let rules = try Self.full.load().backends[0].autoscale
        #expect(
            rules
                == ScalingRules(
                    min: 2, max: 9, share: .requests(100), window: .seconds(6), upCoolDown: .seconds(4),
                    coolDown: .seconds(90)))
        let short = Self.full.with(Self.keys, "autoscale: { min: 1, max: 3, sessionsPerServer: 20 }")
        #expect(try short.load().backends[0].autoscale == ScalingRules(min: 1, max: 3, share: .sessions(20)))
        #expect(try Example.full.load().backends[0].autoscale == nil)
    }

    @Test(arguments: [
        ("min: 2", "min: 3"), ("max: 9", "max: 8"), ("requestsPerServer: 100", "requestsPerServer: 99"),
        ("requestsPerServer: 100", "sessionsPerServer: 100"), ("window: \"6s\"", "window: \"7s\""),
        ("upCoolDown: \"4s\"", "upCoolDown: \"5s\""), ("coolDown: \"90s\"", "coolDown: \"80s\""), (Self.keys + ",", ""),
    ])
    func nodesAgreeOnItAndReloadsNameIt(_ old: String, _ new: String) throws {
        let before = try Self.full.load()
        let after = try Self.full.with(old, new).load()
        #expect(before.digest != after.digest && before.sectionsDiffering(from: after.sectionDigests) == [.backends])
        #expect(before.changes(to: after) == "backend api: changed autoscale")
    }
}
