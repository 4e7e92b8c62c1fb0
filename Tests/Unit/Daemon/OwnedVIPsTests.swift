// OwnedVIPsTests: before a node takes a VIP that the cluster never had, it asks the network for it.

import Gossip
import Testing

@testable import CommonTestSupport
@testable import NodeDaemon

@Suite("VIPs that the cluster has had") struct OwnedVIPsTests {
    @Test func oneThatComesIsAskedFor() {
        var vips = OwnedVIPs(directory: Scratch().path, vips: ["10.0.0.100"], isFirstStart: true)
        func learn(_ hasAll: Bool, atSecond seconds: Int) -> Bool {
            vips.learn(hasAll, now: Instant(nanoseconds: 0).advanced(by: .seconds(seconds)))
        }
        #expect(vips.new == [0])
        #expect(learn(true, atSecond: 0))
        #expect(vips.new.isEmpty)
        vips.update(["10.0.0.100", "10.0.0.1"])
        #expect(vips.new == [1])
        #expect(!learn(true, atSecond: 60), "the owner may only be asking for it")
        #expect(!learn(false, atSecond: 61), "somebody answered")
        #expect(!learn(true, atSecond: 62) && vips.new == [1])
        #expect(learn(true, atSecond: 64) && vips.new.isEmpty)
        vips.update(["10.0.0.100"])
        vips.update(["10.0.0.100", "10.0.0.1"])
        #expect(vips.new == [1], "it was anybody's meanwhile")
    }
}
