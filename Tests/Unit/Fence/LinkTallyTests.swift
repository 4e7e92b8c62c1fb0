// LinkTallyTests: the fence's reports about the VIPs' links, and the messages that carry them.

import Gossip
import ProxySystem
import Testing

@testable import NodeFence

@Suite struct LinkTallyTests {
    private func vip(_ host: String, _ interface: String) throws -> FenceAddress {
        FenceAddress(address: try #require(SocketAddress(address: host, port: 0)), prefix: 24, interface: interface)
    }

    @Test func everyLinkNeedsAClaimAndEveryRoutedInterfaceAnAnswer() throws {
        let vips = try [vip("10.0.0.1", "a"), vip("10.0.0.2", "a"), vip("fd00::1", "a"), vip("10.1.0.1", "b")]
        #expect(LinkTally.onePerLink(vips) == [0, 2, 3])
        let routers = vips.map { FenceRouter(address: $0.address, interface: $0.interface, source: $0.address) }
        let now = Instant(nanoseconds: 1)
        var tally = LinkTally()
        tally.begin(probe: 7, vips: [vips[0], vips[2], vips[3]], routers: routers)
        let first = tally.reports(of: .init(claimed: [vips[1], vips[2]], routedInterfaces: ["a"]), now: now)
        #expect(first == [.claim])
        let second = tally.reports(of: .init(claimed: [vips[3]], routedInterfaces: ["b"]), now: now)
        #expect(second == [.allClaimed(probe: 7), .routersAnswered(probe: 7)])
    }

    @Test func withoutARouterNothingVouchesForSilence() {
        var tally = LinkTally()
        tally.begin(probe: 1, vips: [], routers: [])
        let reports = tally.reports(of: .init(), now: Instant(nanoseconds: 1))
        #expect(reports.isEmpty)
    }

    @Test func aRoutersRequestIsNoReply() throws {
        let address = try vip("10.0.0.1", "a").address
        let own: [UInt8] = [2, 0, 0, 0, 0, 1]
        var frame = Announcer.Frames.arp(operation: 2, address, [2, 0, 0, 0, 0, 2])
        #expect(!ConflictWatch.isReply(frame[...], to: own))
        frame.replaceSubrange(0..<6, with: own)
        #expect(ConflictWatch.isReply(frame[...], to: own))
        frame[21] = 1
        #expect(!ConflictWatch.isReply(frame[...], to: own))
    }

    @Test func theMessagesSurviveTheirEncoding() throws {
        let address = try vip("fd00::1", "a").address
        let commands: [FenceCommand] = [
            .routers(nil), .routers([FenceRouter(address: address, interface: "a", source: address)]),
            .link(.probe(.init(number: 9, resolvesRouters: true, isTest: false))), .link(.announceAll),
            .link(.announceOnePerLink), .ports([FencePorts(host: address, ports: [80, 65535])]),
        ]
        for command in commands { #expect(FenceCommand.decoded(command.encoded()) == command) }
        for report in [LinkReport.claim, .allClaimed(probe: 3), .routersAnswered(probe: 4)] {
            #expect(FenceAnswer.decoded(FenceAnswer.link(report).encoded()) == .link(report))
        }
    }
}
