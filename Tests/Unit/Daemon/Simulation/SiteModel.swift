// SiteModel: the simulated site's configuration, and what each node must do with clients according to the manual. It uses
// none of the daemon's logic.

@testable import NodeFence
@testable import NodeForwarding
@testable import Proxy

struct SiteModel {
    enum Switch: CaseIterable {
        /// Settings of the file.
        case rule, newPort, timeout
        case listed, banned, drained, serverDown, nameMoved, deployed

        static let settings: [Switch] = [.rule, .newPort, .timeout]
        /// Each guard denies one client.
        static let guards: [(Switch, SocketAddress)] = [
            (.rule, SocketAddress("192.0.2.1:1") ?? .nowhere), (.listed, SocketAddress("192.0.2.2:1") ?? .nowhere),
            (.banned, SocketAddress("192.0.2.3:1") ?? .nowhere),
        ]
    }

    var on: Set<Switch> = []
    /// The number of the gossip key.
    var key = 0
    /// The settings of the last revision.
    var applied: Set<Switch>?

    /// Counts the versions of `office`, a list that revisions send and operators edit.
    var officeVersion = 0
    /// For each revision that an operation has made, the content that it gave the files, by their names.
    var revisedFiles: [[String: String]] = []

    var settings: Set<Switch> { on.intersection(Switch.settings) }

    /// A part of each problem that the status must have.
    var troubles: [String] {
        (on.contains(.serverDown) ? ["shop is degraded: b is down", "db is degraded: b is down"] : [])
            + (applied ?? settings == settings ? [] : ["n1, n2 and n3 no longer use revision"])
    }

    var list: String { "198.51.100.0/24\n" + (on.contains(.listed) ? "192.0.2.2\n" : "") }
    var office: String { "203.0.113.\(officeVersion)\n" }
    var blogHost: String { on.contains(.nameMoved) ? "10.0.0.32" : "10.0.0.31" }
    var appServer: String { on.contains(.deployed) ? "10.0.0.41:8082" : "10.0.0.41:8081" }
    private var port: Int { on.contains(.newPort) ? 8081 : 8080 }
    private var timeoutMs: Int { on.contains(.timeout) ? 25_000 : 20_000 }

    var text: String {
        let rules =
            "[{fromFile: 'list', reject: true}, \(on.contains(.rule) ? "{from: ['192.0.2.1'], reject: true}" : "")]"
        func servers(_ port: Int) -> String {
            "[{id: 'a', address: '10.0.0.21:\(port)'}, {id: 'b', address: '10.0.0.22:\(port)'}, {id: 'c', address: '10.0.0.23:\(port)'}]"
        }
        return SimulatedCluster.text(
            """
            vip: {address: '10.0.0.100/24', interface: 'eth0'},
            leadership: {checks: [{name: 'own', type: 'tcp', address: '127.0.0.1:7200'}]},
            timeouts: {server: '\(timeoutMs)ms', drain: '1s'},
            alerts: {command: ['/bin/true']},
            frontends: [
              {name: 'http', port: 80, backend: 'shop', routes: [{path: '/app', backend: 'app'}],
               rules: [{fromFile: 'office', answer: 403}]},
              {name: 'blog', port: 81, mode: 'tcp', forward: 'kernel', backend: 'blog'},
              {name: 'db', port: 7000, mode: 'tcp', backend: 'db', rules: \(rules)},
              {name: 'kernel', port: 7001, mode: 'tcp', forward: 'kernel', backend: 'db', rules: \(rules)},
            ],
            backends: [
              {name: 'shop', servers: \(servers(port))},
              {name: 'db', balance: 'single', servers: \(servers(5432))},
              {name: 'blog', discover: {name: 'blog.test.', port: 8085}},
              {name: 'app', servers: [{id: 'a', address: '10.0.0.41:8081'}]},
            ],
            """)
    }

    /// The first way in which a node's data plane, kernel or fence differs from the model.
    func difference(on node: SimulatedNode) -> String? {
        for (name, client) in Switch.guards {
            if node.proxyDenies(client) != on.contains(name) { return "the proxy's guard `\(name)`" }
            if node.kernelDenies(client) != on.contains(name) { return "the kernel's guard `\(name)`" }
        }
        let hosts =
            (on.contains(.drained) ? [] : ["10.0.0.21"]) + (on.contains(.serverDown) ? [] : ["10.0.0.22"]) + [
                "10.0.0.23"
            ]
        if node.usable("shop").map(\.description) != hosts.map({ "\($0):\(port)" }) { return "the servers of shop" }
        if node.usable("app").map(\.description) != [appServer] { return "the deployed server" }
        if node.forwarded(by: "blog").map(\.host) != [blogHost] { return "the kernel's servers" }
        guard node.proxyWriters.count == 1, hosts.contains(node.proxyWriters[0].host),
            node.usable("db") == node.proxyWriters
        else { return "the proxy's writer" }
        if node.kernelWriters != node.proxyWriters { return "the kernel's writer" }
        if node.dataPlane.settings.timeouts.serverMs != timeoutMs { return "the timeout" }
        if node.read("office") != office { return "the file `office`" }
        if node.fence?.settings.keys.map({ Int($0[0]) }) != [key] { return "the fence's keys" }
        if node.ownsVIP, node.dataPlane.isDraining { return "it owns the VIP and drains" }
        return node.fence?.hasAddresses == node.ownsVIP ? nil : "it keeps the VIP's address"
    }
}

extension SimulatedNode {
    func usable(_ backend: String) -> [SocketAddress] {
        dataPlane.servers(of: backend).filter { $0.usable }.map { $0.address }
    }

    /// The servers of `db` that the proxy may have sessions with.
    var proxyWriters: [SocketAddress] {
        let hasLease = dataPlane.lease.endMs > process.world.now.nanoseconds / 1_000_000
        return dataPlane.servers(of: "db").filter { $0.selection == .selected ? hasLease : $0.usable }.map {
            $0.address
        }
    }

    var kernelWriters: [SocketAddress] { forwarded(by: "kernel") }

    /// The servers that get a kernel frontend's new flows.
    func forwarded(by frontend: String) -> [SocketAddress] {
        guard let plan = forwarder?.installed else { return [] }
        return plan.services.filter { $0.frontend == frontend }.flatMap(plan.servers).filter { $0.weight > 0 }.map {
            $0.address
        }
    }

    func proxyDenies(_ client: SocketAddress) -> Bool {
        denies(client, dataPlane.settings.frontends.first { $0.name == "db" }?.connectionRules ?? [], dataPlane.lists)
    }

    /// The forwarder reads lists and bans by itself. Without a plan, it forwards nobody.
    func kernelDenies(_ client: SocketAddress) -> Bool {
        guard let plan = forwarder?.installed else { return true }
        return denies(client, plan.services.flatMap { $0.rules }, plan.lists.map { $0.set })
    }

    private func denies(_ client: SocketAddress, _ rules: [ConnectionRule], _ lists: [AddressSet]) -> Bool {
        (lists + [dataPlane.bans]).contains { $0.contains(client) }
            || rules.contains { $0.from.contains { $0.contains(client) } }
    }
}
