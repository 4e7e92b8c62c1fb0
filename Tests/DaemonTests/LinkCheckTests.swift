// LinkCheckTests: what the kernel's routes and links tell of a machine, in a network of its own.

import CLinux
import Glibc
import Gossip
import Proxy
import Testing

@testable import CommonTestSupport
@testable import FenceTestSupport
@testable import NodeDaemon
@testable import NodeFence
@testable import NodeNetlink
@testable import NodeSupport

@Suite(.serialized, .ownThread, .enabled(if: geteuid() == 0, "needs root, to make network namespaces"))
struct LinkCheckTests {
    private func host(_ text: String) throws -> SocketAddress { try #require(SocketAddress(address: text, port: 0)) }

    @Test func itKnowsOwnAddressesNeighboursAndRouters() throws {
        let bench = try FenceBench(
            before:
                "ip link set lo up; ip addr add fd88::11/64 dev eth0 nodad; ip route add 10.99.0.0/24 via 10.88.0.13")
        defer { bench.close() }
        let interface = UInt32(try #require(Subprocess.interface("eth0")).index)
        var links = try LinkCheck()
        for own in ["10.88.0.11", "fd88::11"] {
            let route = links.route(to: try host(own))
            #expect(route?.isLocal == true, "\(own)")
        }
        for (neighbour, source) in [("10.88.0.77", "10.88.0.11"), ("fd88::77", "fd88::11")] {
            let route = links.route(to: try host(neighbour))
            #expect(route == .init(interface: interface, isDirect: true, isLocal: false, source: try host(source)))
            let (here, elsewhere) = (
                links.isOnLink(try host(neighbour), interface: interface),
                links.isOnLink(try host(neighbour), interface: interface + 1)
            )
            #expect(here && !elsewhere)
        }
        let routed = links.route(to: try host("10.99.0.1"))
        #expect(routed?.isDirect == false)
        let nowhere = links.route(to: try host("192.0.2.1"))
        #expect(nowhere == nil)
    }

    @Test func anAlternativeNameLeadsToTheKernelsOwn() throws {
        let bench = try FenceBench(before: "ip link property add dev eth0 altname front")
        defer { bench.close() }
        #expect(FencePreflight.kernelName(of: "front") == "eth0" && FencePreflight.kernelName(of: "eth0") == "eth0")
        #expect(FencePreflight.kernelName(of: "eth9") == nil)
    }

    @Test func aLinkIsHeardAsItGoes() throws {
        let bench = try FenceBench()
        defer { bench.close() }
        var watch = LinkWatch(["eth0", "far0", "eth0"])
        let heard = watch.descriptor
        let descriptor = try #require(heard)
        var now = Instant(nanoseconds: 1_000_000_000)
        func isAnnounced() -> Bool {
            var entry = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
            return poll(&entry, 1, Int32(waitMsMax)) == 1
        }
        for (command, fault) in [
            ("down", LinkFault.off), ("up", nil), ("name other", .missing), ("name eth0", nil),
        ] as [(String, LinkFault?)] {
            watch.drain()
            _ = watch.look(now: now)
            let name = command == "name eth0" ? "other" : "eth0"
            if command.hasPrefix("name") { bench.inside("ip link set \(name) down") }
            bench.inside("ip link set \(name) \(command)")
            if command == "name eth0" { bench.inside("ip link set eth0 up") }
            try #require(isAnnounced())
            // The carrier is back a moment after the interface.
            let end = System.bootNanoseconds() + UInt64(waitMsMax) * 1_000_000
            var faults: UInt64 = .max
            while System.bootNanoseconds() < end {
                watch.drain()
                _ = watch.look(now: now)
                now = now.advanced(by: .seconds(60))
                faults = watch.faults(leads: false, now: now)
                if LinkFault.at(0, of: faults) == fault { break }
                usleep(10_000)
            }
            #expect(LinkFault.at(0, of: faults) == fault && LinkFault.at(2, of: faults) == fault, "\(command)")
        }
    }
}
