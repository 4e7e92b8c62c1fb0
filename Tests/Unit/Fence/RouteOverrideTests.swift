// RouteOverrideTests: among `vip.routes` and the main table, the most specific route wins.

import Testing

@testable import NodeFence
@testable import NodeNetlink
@testable import ProxySystem

@Suite struct RouteOverrideTests {
    private func network(_ text: String) throws -> Network { try #require(Network(text)) }

    private func vip(to destinations: String..., metric: Int? = nil) throws -> FenceAddress {
        let routes = try destinations.map(network).map {
            FenceRoute(network: $0.address, prefix: $0.prefix, metric: metric)
        }
        return FenceAddress(address: try network("10.0.0.100").address, prefix: 24, interface: "eth0", routes: routes)
    }

    @Test(arguments: [
        ("10.88.0.0/24", "10.0.0.0/8", KernelRoute.Action.forward, true),
        ("10.88.0.0/24", "0.0.0.0/1", .forward, true),
        ("10.88.0.0/24", "10.88.0.0/24", .forward, true),
        ("10.88.0.0/24", "0.0.0.0/0", .reject, true),
        ("0.0.0.0/0", "0.0.0.0/0", .reject, true),
        ("10.88.0.0/24", "0.0.0.0/0", .forward, false),
        ("10.88.0.0/24", "10.88.0.0/24", .reject, false),
        ("10.88.0.0/24", "10.0.0.0/8", .skipTable, false),
        ("10.88.0.0/24", "10.88.0.0/25", .forward, false),
        ("10.88.0.0/24", "192.168.0.0/16", .reject, false),
        ("0.0.0.0/0", "0.0.0.0/1", .forward, false),
    ])
    func onlyARouteThatWronglyWinsNeedsOne(
        _ entry: String, _ other: String, _ action: KernelRoute.Action, _ isNeeded: Bool
    ) throws {
        let main = [KernelRoute(try network(other), action)]
        #expect(RouteOverride(for: try vip(to: entry), main: main).isNeeded == isNeeded)
    }

    @Test func moreSpecificRoutesAndTheSubnetAreExceptions() throws {
        let main = try ["0.0.0.0/0", "10.0.0.0/8", "10.88.0.0/24", "10.88.0.7"].map {
            KernelRoute(try network($0), .forward)
        }
        let both = RouteOverride(for: try vip(to: "0.0.0.0/0", "10.88.0.0/24"), main: main)
        #expect(Set(both.exceptions.map(\.description)) == ["10.0.0.0/8", "10.0.0.0/24", "10.88.0.7/32"])
        #expect(RouteOverride(for: try vip(to: "10.88.0.0/24"), main: main).exceptions == [try network("10.88.0.7")])
    }

    @Test func theLowerMetricWinsExceptForTheDefaultRoute() throws {
        let main = try ["0.0.0.0/0", "10.88.0.0/24"].map { KernelRoute(try network($0), .forward, metric: 10) }
        let table = RouteOverride(for: try vip(to: "0.0.0.0/0", "10.88.0.0/24", metric: 11), main: main)
        #expect(table.routes.map(\.prefix) == [0] && table.exceptions.contains(main[1].destination))
    }

    @Test func onlyDifferencesAreWritten() throws {
        let vip = try vip(to: "10.88.0.0/24")
        let table = RouteOverride(for: vip, main: [KernelRoute(try network("10.88.0.7"), .reject)])
        let outdated = [KernelRoute(try network("10.88.0.8"), .skipTable)]
        #expect(
            table.commands(for: vip, installed: outdated, hasRule: false) == [
                "route del 10.88.0.8/32 table 1426063460",
                "route replace throw 10.88.0.7/32 table 1426063460",
                "rule add from 10.0.0.100 lookup 1426063460 pref 8400",
                "route replace 10.88.0.0/24 dev eth0 table 1426063460",
            ])
        let current = [
            KernelRoute(try network("10.88.0.7"), .skipTable), KernelRoute(try network("10.88.0.0/24"), .forward),
        ]
        #expect(table.commands(for: vip, installed: current, hasRule: true).isEmpty)
    }
}
