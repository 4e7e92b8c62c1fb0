// WaysTests: machines whose interfaces have other names, and nodes that don't hear each other: what is said names the cause.

import Glibc
import Proxy
import Testing

@testable import NodeLab

extension ClusterTests {
    /// One machine has `eth0` as an alternative name, and to another one the file says the name: a gate on each, and no complaint.
    @Test(.enabled(if: LabSystem.find("nft") != nil, "needs nft")) func interfacesHaveOtherNames() throws {
        let lab = try Lab(inMemory: true)
        defer { lab.tearDown() }
        let cluster = try LabCluster(lab, LabClusterOptions(fencing: "auto"))
        for (node, name) in [("n2", "ens18"), ("n3", "ens19")] {
            try lab.network.ip(
                ["link set eth0 down", "link set eth0 name \(name)", "link set \(name) up"],
                in: try lab.network.host(node))
        }
        try lab.network.ip(["link property add dev ens18 altname eth0"], in: try lab.network.host("n2"))
        for node in lab.nodes { try cluster.edit(node, "id: \"n3\",", to: "id: \"n3\", interface: \"ens19\",") }
        try cluster.startAll()
        try cluster.waitUntilSettled()
        try lab.wait("the gate is in force on every node") { cluster.isGated }
        for node in ["n2", "n3"] where try cluster.waitForOwner() != node {
            let answer = try cluster.operate(["handover", "--to", node], at: "n1")
            try #require(answer.code == 0, "\(answer.errors)")
            try lab.wait("\(node) has the VIP") { try cluster.waitForOwner() == node }
        }
        for node in lab.nodes {
            try lab.wait("\(node) complains of nothing") { cluster.status(node)?.problems == [] }
        }
        try #require(try lab.ownership().overlaps == [])
    }

    @Test(.enabled(if: LabSystem.find("nft") != nil, "needs nft")) func whyNodesDoNotHearEachOther() throws {
        let lab = try Lab(inMemory: true)
        defer { lab.tearDown() }
        let cluster = try LabCluster(lab, LabClusterOptions(fencing: "auto"))
        try cluster.startAll()
        try cluster.waitUntilSettled()
        let leader = try cluster.waitForOwner()
        let node = try #require(lab.nodes.first { $0 != leader })
        let (host, address) = (try lab.network.host(node), try lab.network.host(node).addresses[0])
        func wait(_ text: String, at asked: String) throws {
            var last = ""
            do {
                try lab.wait("\(asked) says: \(text)", seconds: 30) {
                    last = try cluster.ownStatus(asked)
                    return last.contains(text)
                }
            } catch { throw LabProblem("\(error); last:\n\(last)") }
        }
        func firewall(_ hook: String, _ rule: String, at place: LabHost, _ body: () throws -> Void) throws {
            let chain = "chain c { type filter hook \(hook) priority 0; udp dport 7946 \(rule) drop; }"
            try lab.network.nft("table inet wall { \(chain)\n}\n", in: place)
            try body()
            try lab.network.nft("delete table inet wall\n", in: place)
        }

        try firewall("output", "", at: host) {
            try wait("nothing can be sent to node \(leader)", at: node)
            try wait("a firewall on this machine blocks it", at: node)
        }
        try firewall("input", "ip saddr \(address)", at: try lab.network.host(leader)) {
            try wait("node \(leader) gets no gossip from this node: look for a firewall", at: node)
            try wait("node \(node) reaches other nodes but not this one", at: leader)
        }
        try lab.network.ip(["addr del \(address)/24 dev eth0"], in: host)
        try wait("this machine has lost \(address), the address of node \(node)", at: node)
        let problems = try cluster.ownStatus(node).split(separator: "\n").filter { $0.hasPrefix("!") }
        #expect(!problems.contains { $0.contains("is unreachable") }, "\(problems)")
        try lab.network.ip(["addr add \(address)/24 dev eth0"], in: host)
        try cluster.waitUntilSettled()
        for asked in lab.nodes {
            try lab.wait("\(asked) complains of nothing", seconds: 30) { cluster.status(asked)?.problems == [] }
        }
        try #require(try lab.ownership().overlaps == [])
    }
}
