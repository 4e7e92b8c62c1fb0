// LinkCheckTests: what the kernel's routes and links tell of a machine, in a network of its own.

import CLinux
import Glibc
import Gossip
import Proxy
import Testing

@testable import CommonTestSupport
@testable import FenceTestSupport
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeFence
@testable import NodeNetlink
@testable import NodeSupport

@Suite(.serialized, .ownThread, .needsNamespaces)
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
        let node = try ComponentBench(SimulatedCluster.text(nodes: 1).replacing("10.0.0.", with: "10.88.0."))
        let machine = try LinuxMachine(node.node.start, Inputs(), boot: 1)
        let links = Links(machine, node.outputs.links)
        node.outputs.vips.wrappedValue.addresses = try ["eth0", "far0", "eth0"].map {
            FenceAddress(address: try host("10.88.0.100"), prefix: 24, interface: $0)
        }
        links.step(.configurationChanged(.vips), node.view)
        func isAnnounced(withinMs limit: Int) -> Bool {
            var sources: [InputSource] = []
            machine.wait(
                until: Instant.now.advanced(by: .milliseconds(limit)), onWake: {}, report: { sources.append($0) })
            return sources.contains(.links)
        }
        for (command, fault) in [
            ("down", LinkFault.off), ("up", nil), ("name other", .missing), ("name eth0", nil),
        ] as [(String, LinkFault?)] {
            _ = isAnnounced(withinMs: 0)
            let name = command == "name eth0" ? "other" : "eth0"
            if command.hasPrefix("name") { bench.inside("ip link set \(name) down") }
            bench.inside("ip link set \(name) \(command)")
            if command == "name eth0" { bench.inside("ip link set eth0 up") }
            try #require(isAnnounced(withinMs: Int(waitMsMax)))
            // The carrier is back a moment after the interface.
            let end = System.bootNanoseconds() + UInt64(waitMsMax) * 1_000_000
            var faults: UInt64 = .max
            while System.bootNanoseconds() < end {
                links.step(.ready(.links), node.view)
                node.view.now = node.view.now.advanced(by: .seconds(60))
                links.step(.tick, node.view)
                faults = node.view.linkFaults(of: node.view.me)
                if LinkFault.at(0, of: faults) == fault { break }
                usleep(10_000)
            }
            #expect(LinkFault.at(0, of: faults) == fault && LinkFault.at(2, of: faults) == fault, "\(command)")
        }
    }
}
