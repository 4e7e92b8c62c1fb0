// ConfigurationVIPTests: routes that come back with a VIP, what its interface is called on each node, and nodes that only vote.

import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration

@Suite struct ConfigurationVIPTests {
    private let listed = Example.full.with("vip: {", "vip: [{").with("\"wait\" }", "\"wait\" }]")

    @Test func routesAreWhatIPRouteTakes() throws {
        let configuration = try listed.adding(
            """
            routes: [{ to: "default", via: "10.0.0.1" }, { to: "10.1.0.0/16", via: "10.0.0.2", metric: 50 }, { to: "10.0.0.0/24" }]
            """, to: "vip"
        ).load()
        #expect(
            configuration.vips[0].routes.map(\.description) == [
                "default via 10.0.0.1", "10.1.0.0/16 via 10.0.0.2 metric 50", "10.0.0.0/24",
            ])
        #expect(configuration.sectionsDiffering(from: try listed.load().sectionDigests) == [.vip])
    }

    @Test func anInterfaceMayHaveAnotherNameOnANode() throws {
        let configuration = try listed.with("\"n2\"", "\"n2\", interface: \"ens18\"").load()
        let vip = configuration.vips[0]
        #expect((0..<3).map { configuration.interface(of: vip, on: $0) } == ["eth0", "ens18", "eth0"])
        #expect(configuration.sectionsDiffering(from: try listed.load().sectionDigests) == [.nodes])
        let two = try listed.with("7950", "7950, interface: { eth1: \"ens19\" }")
            .with("\"wait\" }", "\"wait\" }, { address: \"10.9.0.100/32\", interface: \"eth1\" }").load()
        #expect(two.vips.map { two.interface(of: $0, on: 2) } == ["eth0", "ens19"])
        #expect(two.vips.map { two.interface(of: $0, on: 0) } == ["eth0", "eth1"])
    }

    @Test func aNodeMayOnlyVote() throws {
        let configuration = try listed.with("7950", "7950, votesOnly: true").load()
        #expect(configuration.nodes.map(\.votesOnly) == [false, false, true])
        #expect(configuration.sectionsDiffering(from: try listed.load().sectionDigests) == [.nodes])
    }
}
