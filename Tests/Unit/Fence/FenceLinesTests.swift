// FenceLinesTests: what `ip` and `nft` are told about a VIP and its routes, and when a VIP needs a route or its interface a placeholder.

import Proxy
import Testing

@testable import NodeFence
@testable import NodeNetlink

private func address(_ text: String) throws -> SocketAddress { try #require(SocketAddress(address: text, port: 0)) }

private func vip(_ text: String, routes: [FenceRoute] = []) throws -> FenceAddress {
    let parts = text.split(separator: "/").map(String.init)
    return FenceAddress(
        address: try address(parts[0]), prefix: try #require(Int(parts[1])), interface: "eth1", routes: routes)
}

@Suite struct FenceLinesTests {
    @Test(arguments: ["10.0.0.100/32", "10.0.0.100/24", "10.0.0.100/8"])
    func theKernelGetsASingleAddress(_ text: String) throws {
        let vip = try vip(text)
        #expect(vip.text == text)
        #expect(
            FenceLines.put(vip) == "addr replace 10.0.0.100/32 dev eth1 valid_lft 1 preferred_lft 1 scope host")
        #expect(FenceLines.remove(vip) == "addr del 10.0.0.100/32 dev eth1")
    }

    @Test(arguments: ["fd00::100/128", "fd00::100/64"]) func soItDoesOverIPv6(_ text: String) throws {
        let vip = try vip(text)
        #expect(
            FenceLines.put(vip)
                == "addr replace fd00::100/128 dev eth1 valid_lft 1 preferred_lft 0 nodad noprefixroute")
        #expect(FenceLines.remove(vip) == "addr del fd00::100/128 dev eth1")
    }

    /// They pass the parent with their tag, and would get a second one.
    @Test func aVLANsPacketsAreNotSentOnFromItsParent() throws {
        let parent = FenceAddress(address: try address("10.0.0.100"), prefix: 32, interface: "bond0")
        let vlan = FenceAddress(address: try address("10.0.20.100"), prefix: 32, interface: "bond0.20")
        let table = GateTable(name: "triad_a", guarded: [.init(vip: parent), .init(vip: vlan, below: ["bond0"])])
        let text = table.install(line: 1, over: [])
        #expect(text.contains("in ip daddr 10.0.0.100 jump move; "))
        #expect(text.contains("in ip daddr 10.0.20.100 iifname != \"bond0\" jump move; "))
    }

    @Test func theWayToItsSubnetGoesWithIt() throws {
        #expect(FenceLines.subnet(try vip("10.0.0.100/32")) == nil)
        #expect(
            FenceLines.subnet(try vip("10.0.5.100/22"))
                == "route replace 10.0.4.0/22 dev eth1 metric 4096 scope link src 10.0.5.100")
        #expect(
            FenceLines.subnet(try vip("fd00:1::100/64")) == "route replace fd00:1::/64 dev eth1 metric 4096 expires 3")
    }

    @Test func namedRoutesAreForWhatTheVIPSends() throws {
        let everywhere = FenceRoute(network: try address("0.0.0.0"), prefix: 0, via: try address("10.0.0.1"))
        let linked = FenceRoute(network: try address("10.9.0.7"), prefix: 16, via: nil, metric: 50)
        #expect(
            FenceLines.routes(of: try vip("10.0.0.100/32", routes: [everywhere, linked])) == [
                "rule add from 10.0.0.100 lookup main suppress_prefixlength 0 pref 8401",
                "rule add from 10.0.0.100 lookup 1409286244 pref 8402",
                "route replace 0.0.0.0/0 via 10.0.0.1 onlink dev eth1 table 1409286244",
                "route replace 10.9.0.0/16 dev eth1 table 1409286244 metric 50",
            ])
        #expect(FenceLines.routes(of: try vip("10.0.0.100/32")) == [])
        let router = FenceRoute(network: try address("::"), prefix: 0, via: try address("fe80::1"))
        #expect(
            FenceLines.routes(of: try vip("fd00::100/128", routes: [router])) == [
                "route replace ::/0 via fe80::1 dev eth1 metric 4096 expires 3"
            ])
    }

    @Test func placeholdersAreNamedWhereThereIsRoom() {
        #expect(
            FenceLines.addPlaceholder(on: "eth1") == "addr replace 127.84.0.1/32 dev eth1 scope host label eth1:triad")
        #expect(
            FenceLines.addPlaceholder(on: "enp0s31f6np0") == "addr replace 127.84.0.1/32 dev enp0s31f6np0 scope host")
    }
}

@Suite struct OwnAddressesTests {
    private func entry(_ text: String, on index: UInt32 = 2, isLasting: Bool = true) throws -> AddressEntry {
        let vip = try vip(text)
        return AddressEntry(address: vip.address, prefix: vip.prefix, interfaceIndex: index, isLasting: isLasting)
    }

    @Test func anInterfaceStandsByAddressesThatStay() throws {
        var own = OwnAddresses()
        #expect(!own.hasAddress(on: 2))
        // Another cluster's VIP, an IPv6 address, our placeholder, and an address elsewhere.
        own.appeared(try entry("10.0.0.200/32", isLasting: false))
        own.appeared(try entry("fd00::2/64"))
        own.appeared(try entry("127.84.0.1/32"))
        own.appeared(try entry("10.1.0.2/24", on: 3))
        #expect(!own.hasAddress(on: 2) && own.hasPlaceholder(on: 2) && !own.hasPlaceholder(on: 3))
        own.appeared(try entry("10.0.0.2/24"))
        #expect(own.hasAddress(on: 2))
        own.vanished(try entry("10.0.0.2/24"))
        #expect(!own.hasAddress(on: 2))
        own.replace([try entry("10.0.0.3/24")])
        #expect(own.hasAddress(on: 2) && !own.hasPlaceholder(on: 2) && !own.hasAddress(on: 3))
    }

    @Test func aSubnetIsReachedByAnotherAddressInIt() throws {
        var own = OwnAddresses()
        let vip = try vip("10.0.0.100/24")
        own.appeared(try entry("10.0.1.2/24"))
        own.appeared(try entry("10.0.0.2/24", on: 3))
        // Narrower than what the file names.
        own.appeared(try entry("10.0.0.99/25"))
        #expect(!own.leads(to: vip, on: 2))
        own.appeared(try entry("10.0.0.2/24"))
        #expect(own.leads(to: vip, on: 2))
        own.replace([try entry("10.0.0.2/16")])
        #expect(own.leads(to: vip, on: 2))
    }
}
