// FenceMessagesTests: messages between main process and fence decode unchanged or are rejected.

import Gossip
import Proxy
import Testing

@testable import CommonTestSupport
@testable import NodeFence

@Suite struct FenceMessagesTests {
    private static let members = ["10.0.0.11:7946", "[fd00::2]:7946", "10.0.0.13:7946"].compactMap { SocketAddress($0) }
    private static let keys: [[UInt8]] = [[UInt8](repeating: 1, count: 32), [UInt8](repeating: 2, count: 32)]

    private static let routes = [
        FenceRoute(network: members[0], prefix: 0, via: members[2], metric: 0),
        FenceRoute(network: members[1], prefix: 64),
    ]
    private static let settings = FenceSettings(
        vips: [
            FenceAddress(address: members[0], prefix: 24, interface: "eth0", routes: routes),
            FenceAddress(address: members[1], prefix: 128, interface: "eth1"),
        ],
        members: members, me: MemberID(1), naming: Naming(cluster: "c", members: ["a", "b", "c"]), boot: 6, keys: keys,
        gate: .ifUsable, gateTable: "triad_a",
        lineGrace: .milliseconds(40))

    private static let commands: [FenceCommand] = [
        .hello(settings),
        .peers(boots: [1, .max, 0]), .reconfigured(members: members, naming: settings.naming, keys: keys),
        .reconfigured(members: [members[0]], naming: Naming(cluster: "", members: []), keys: []),
        .vips(settings.vips, new: [1]), .vips([], new: []),
        .probeConflicts([0, 15]),
        .hold(until: Instant(nanoseconds: 1 << 50), term: 7, order: 9, release: [1, 2, 3]), .drop(order: 10), .bye,
        .yield(order: 11), .forward(to: nil), .forward(to: FlowRoute(MemberID(0))),
        .forward(
            to: FlowRoute(
                MemberID(6), overrides: [.init(from: MemberID(6), to: MemberID(0)), .init(from: MemberID(0), to: nil)])),
        .split(SplitOrder(), until: Instant(nanoseconds: 0)),
        .split(
            SplitOrder(
                targets: [MemberID(0), MemberID(2)],
                selection: .init(id: 3, target: MemberID(0), ports: [80, .max], clients: 20, seed: .max)),
            until: Instant(nanoseconds: 1 << 50)),
    ]

    @Test(arguments: commands) func commandsComeThrough(_ command: FenceCommand) {
        let bytes = command.encoded()
        #expect(bytes.count <= FenceCommand.bytesMax)
        #expect(FenceCommand.decoded(bytes) == command)
        for length in 0..<bytes.count { #expect(FenceCommand.decoded(Array(bytes.prefix(length))) == nil) }
        #expect(FenceCommand.decoded(bytes + [0]) == nil)
    }

    @Test(arguments: [
        FenceAnswer.ready, .held(term: 9), .dropped(order: 3, term: 2, cause: .expired), .swept("a"), .restored("b"),
        .failed("c"), .recovered, .warning("d"), .died("e"), .gate(isUsable: true, reason: ""),
        .gate(isUsable: false, reason: "f"), .contested("g"), .hindered("h"), .split(.active(id: 300)),
        .split(.refused(id: 4, reason: "i")), .split(.lost(reason: "j")),
    ])
    func answersComeThrough(_ answer: FenceAnswer) {
        let bytes = answer.encoded()
        #expect(FenceAnswer.decoded(bytes) == answer)
        for length in 0..<bytes.count { #expect(FenceAnswer.decoded(Array(bytes.prefix(length))) == nil) }
    }

    @Test func noiseIsNoCommand() {
        var generator = SplitMix(seed: 7)
        for kind in UInt8(0)...12 {
            for _ in 0..<300 {
                let noise = (0..<Int(generator.next() % 60)).map { _ in UInt8(truncatingIfNeeded: generator.next()) }
                guard let command = FenceCommand.decoded([kind] + noise) else { continue }
                #expect(FenceCommand.decoded(command.encoded()) == command)
            }
        }
    }
}
