// AgreedVIPsTests: a node goes by the VIPs in the log, and proposes those of its file.

import Gossip
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeDaemon

@Suite struct AgreedVIPsTests {
    private static func file(_ vips: String) throws -> Configuration {
        try Examples.read(Examples.least.replacing("frontends:", with: "vip: [\(vips)], frontends:")).get()
    }

    private static let routed = """
        { address: "10.0.0.100/24", interface: "lo", routes: [{ to: "default", via: "10.0.0.1" }, { to: "10.1.0.0/16", metric: 5 }] },
        { address: "2001:db8::100", interface: "lo" }
        """

    @Test(arguments: [routed, ""]) func theLogHasAllThatNodesShare(_ vips: String) throws {
        let file = try Self.file(vips)
        let list = VIPList(file.vips)
        #expect(VIPList(bytes: list.bytes)?.all == file.vips)
        #expect(VIPList(bytes: Array(list.bytes.dropLast())) == nil, "a piece is missing")
    }

    @Test func fencingAndPlatformsAreEachNodesOwn() throws {
        let plain = "{ address: \"10.0.0.100\", interface: \"lo\" }"
        let list = VIPList(try Self.file(plain).vips)
        let own = try Self.file(plain.replacing(" }", with: ", fencing: \"wait\", platform: \"/bin/true\" }"))
        #expect(list.isNamed(by: own.sectionDigests) && VIPList(own.vips) == list)
        #expect(!list.isNamed(by: try Self.file(Self.routed).sectionDigests) && !list.isNamed(by: []))
        var vips = AgreedVIPs(file: own.vips)
        _ = vips.apply(VIPList(try Self.file(Self.routed).vips).bytes, at: 1)
        #expect(vips.inUse(interfaces: [:]).map(\.platform) == ["/bin/true", "/bin/true"])
        vips.file = []
        #expect(vips.inUse(interfaces: [:]).map(\.platform) == ["/bin/true", "/bin/true"], "it still has to own them")
    }

    @Test func theLogsLastWordCounts() throws {
        let (own, agreed) = (try Self.file("").vips, try Self.file(Self.routed).vips)
        var vips = AgreedVIPs(file: own)
        #expect(vips.isProposing && !vips.differs && vips.inUse(interfaces: [:]) == own)
        let taken = [VIPList(agreed).bytes, VIPList(agreed).bytes, Array("[{".utf8), nil].map { vips.apply($0, at: 7) }
        #expect(taken == [true, false, false, false])
        #expect(vips.differs && vips.index == 7 && vips.inUse(interfaces: [:]) == agreed)
        vips.file = agreed
        #expect(!vips.differs && vips.isProposing, "an earlier version has removed them from the log")
        _ = vips.apply(VIPList(agreed).bytes, at: 9)
        #expect(!vips.isProposing)
    }

    @Test func aVIPStaysOnItsInterfaceUntilTheClusterMovesIt() throws {
        let on = { (name: String) in try Self.file("{ address: \"10.0.0.100\", interface: \"\(name)\" }").vips }
        var vips = AgreedVIPs(file: try on("own"))
        func interface(file: String?, agreed: String, names: [String: String] = [:]) throws -> String? {
            vips.file = try file.map(on) ?? []
            _ = vips.apply(VIPList(try on(agreed)).bytes, at: 1)
            return vips.inUse(interfaces: names).first.map { names[$0.interface] ?? $0.interface }
        }
        #expect(try interface(file: "own", agreed: "a") == "own", "files of earlier versions could differ so")
        #expect(try interface(file: "a", agreed: "a", names: ["a": "ens3"]) == "ens3")
        #expect(try interface(file: "wrong", agreed: "a") == "ens3")
        #expect(try interface(file: nil, agreed: "a") == "ens3")
        #expect(try interface(file: "a", agreed: "b") == "b")
        #expect(try interface(file: "a", agreed: "b") == "b")
    }

    @Test func nodesOfAMajorityProposeOneAfterTheOther() {
        var vips = AgreedVIPs(file: [])
        func isDue(_ rank: Int?, atMs: Int) -> Bool {
            vips.isDue(rank: rank, now: Instant(nanoseconds: 0).advanced(by: .milliseconds(atMs)))
        }
        #expect(!isDue(nil, atMs: 0) && !isDue(1, atMs: 1000) && isDue(1, atMs: 1300))
        #expect(!isDue(1, atMs: 4000) && isDue(1, atMs: 4300), "it was refused")
        _ = vips.apply(Array("[{".utf8), at: 1)
        #expect(!isDue(0, atMs: 4350), "its first piece is there")
        #expect(!isDue(nil, atMs: 4400) && isDue(0, atMs: 4500))
    }
}
