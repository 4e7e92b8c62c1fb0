// UnlistedProxyTests: the status names a proxy that `trustedProxies` lacks, and is quiet about other traffic.

import Testing

@testable import NodeConfiguration
@testable import NodeStatus
@testable import Proxy

@Suite struct UnlistedProxyTests {
    private struct Traffic {
        var trusted: [Network] = []
        private var lastMinute = LastMinute()
        private var metrics = Metrics()

        init() { run(seconds: 1) }

        /// - Parameters:
        ///   - forwarded: the requests per second of each private address that names other clients.
        ///   - outcome: where the frontend counts the other requests.
        /// - Returns: in how many seconds the status had the problem.
        @discardableResult mutating func run(
            seconds: Int, forwarded: [Int] = [], direct: Int = 0, outcome: FrontendMetric = .responses2
        ) -> Int {
            (0..<seconds).count { _ in
                for (group, count) in forwarded.enumerated() {
                    metrics.frontendClients["web", default: ClientGroups()][.untrustedForwarding, group: group] += count
                    metrics.frontends["web", default: Tally()][.responses2] += count
                }
                metrics.frontends["web", default: Tally()][outcome] += direct
                lastMinute.watchProxies(metrics, trusted: ["web": trusted])
                return lastMinute.facts.flatMap { $0.problems }.contains { $0.id == .init(.proxyUnlisted, of: "web") }
            }
        }
    }

    private var traffic = Traffic()

    @Test(arguments: [[30], [15, 15], [5, 5, 5, 5, 5, 5]]) mutating func proxiesBesideAMonitor(forwarded: [Int]) {
        #expect(traffic.run(seconds: 60, forwarded: forwarded, direct: 1) == 60)
    }

    @Test(arguments: [FrontendMetric.responses2, .responses4, .waiting, .abandoned])
    mutating func aProxyAmongOtherClientsIsNoProblem(outcome: FrontendMetric) {
        #expect(traffic.run(seconds: 600, forwarded: [8], direct: 2, outcome: outcome) == 0)
    }

    @Test mutating func manySendersAreNoProxy() {
        #expect(traffic.run(seconds: 60, forwarded: Array(repeating: 3, count: 12)) == 0)
    }

    @Test mutating func aFewRequestsOrOneBurstProveNothing() {
        #expect(traffic.run(seconds: 15, forwarded: [1]) == 0)
        #expect(traffic.run(seconds: 300, direct: 2) + traffic.run(seconds: 10, forwarded: [200]) == 0)
    }

    @Test mutating func aQuietSiteHasOneLastingProblem() {
        let rounds = (0..<30).map { _ in traffic.run(seconds: 1, forwarded: [10]) + traffic.run(seconds: 59) }
        #expect(rounds.dropFirst(2).allSatisfy { $0 == 60 }, "\(rounds)")
    }

    @Test mutating func theProblemEndsWithItsCause() {
        traffic.run(seconds: 600, forwarded: [30])
        #expect(traffic.run(seconds: 600, direct: 30) < 90)
        #expect(traffic.run(seconds: 1_200, forwarded: [30]) > 0)
        traffic.trusted = [Network("10.0.1.0/24")].compactMap(\.self)
        #expect(traffic.run(seconds: 5) == 0)
    }

    @Test func privateAddressesAreThoseThatMayReadTheStatus() {
        let networks = StatusAccess.nearbyNetworks
        for edge in networks.flatMap({ [$0.address, $0.last] }) {
            for step in [0, 1 << 32, 0 &- 1 << 32] as [UInt64] {
                let address = SocketAddress(high: edge.high &+ step, low: edge.low, port: 0, isIPv6: edge.isIPv6)
                #expect(address.isPrivate == networks.contains { $0.contains(address) }, "\(address)")
            }
        }
    }
}
