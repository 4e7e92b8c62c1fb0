// AgreedVIPsTests: a node goes by the VIPs in the log, and proposes those of its file.

import Gossip
import Testing

@testable import Node
@testable import NodeConfiguration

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
        _ = vips.take(VIPList(try Self.file(Self.routed).vips).bytes, at: 1)
        #expect(vips.inUse(interfaces: [:]).map(\.platform) == ["/bin/true", "/bin/true"])
    }

    @Test func theLogsLastWordCounts() throws {
        let (own, agreed) = (try Self.file("").vips, try Self.file(Self.routed).vips)
        var vips = AgreedVIPs(file: own)
        #expect(vips.isProposing && !vips.differs && vips.inUse(interfaces: [:]) == own)
        let taken = [VIPList(agreed).bytes, VIPList(agreed).bytes, Array("[{".utf8), nil].map { vips.take($0, at: 7) }
        #expect(taken == [true, false, false, false])
        #expect(vips.differs && vips.index == 7 && vips.inUse(interfaces: [:]) == agreed)
        vips.file = agreed
        #expect(!vips.differs && vips.isProposing, "an earlier version has removed them from the log")
        _ = vips.take(VIPList(agreed).bytes, at: 9)
        #expect(!vips.isProposing)
    }

    @Test(arguments: [
        ("lo", [:], "lo"), ("lo", ["new": "own"], "new"), ("gone0", [:], "new"), ("gone0", ["gone0": "own"], "gone0"),
    ])
    func anInterfaceIsTheFilesWhereTheClustersMeansNothing(_ agreed: String, _ names: [String: String], _ used: String)
        throws
    {
        let on = { (name: String) in try Self.file("{ address: \"10.0.0.100\", interface: \"\(name)\" }").vips }
        var vips = AgreedVIPs(file: try on("new"))
        _ = vips.take(VIPList(try on(agreed)).bytes, at: 1)
        #expect(vips.inUse(interfaces: names).map(\.interface) == [used])
    }

    @Test func nodesOfAMajorityProposeOneAfterTheOther() {
        var vips = AgreedVIPs(file: [])
        func isDue(_ rank: Int?, atMs: Int) -> Bool {
            vips.isDue(rank: rank, now: Instant(nanoseconds: 0).advanced(by: .milliseconds(atMs)))
        }
        #expect(!isDue(nil, atMs: 0) && !isDue(1, atMs: 1000) && isDue(1, atMs: 1300))
        #expect(!isDue(1, atMs: 4000) && isDue(1, atMs: 4300), "it was refused")
        #expect(!isDue(nil, atMs: 4400) && isDue(0, atMs: 4500))
    }
}
