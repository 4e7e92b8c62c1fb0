// GateElements: opens and closes the gate with a direct netlink message instead of `nft`.
//
// A planned move waits for two such changes, and lease renewals need several per second. Through `nft` a change takes
// 0.24 ms, because the process must wake up and read the kernel's tables; this takes 0.03 ms.
//
// A batch is one transaction, even across tables. Its result is known at once, so GateWatch ignores its notifications.

import CLinux
import Glibc
import Proxy
import NodeBase

struct GateElements: ~Copyable {
    private let socket: Int32
    private let table: String
    /// The families, besides netdev, whose table has the set `owns`.
    private var owning: [GateFamily] = []
    /// The VIPs' protocols. Each element adds to the cost of every renewal.
    private var protocols: [[UInt8]] = []

    init(table: String, vips: [FenceAddress]) throws(SystemError) {
        socket = try Netlink.socket(Netlink.netfilter)
        self.table = table
        use(vips)
    }

    deinit { System.close(socket) }

    /// Identifies this type's changes in the kernel's notifications.
    var port: UInt32 { clinux_netlink_port(socket) }

    /// Call when the list of VIPs changes.
    mutating func use(_ vips: [FenceAddress]) {
        owning = [GateFamily.arp, .ip6].filter { family in vips.contains { $0.address.isIPv6 == (family == .ip6) } }
        protocols = owning.map { $0 == .arp ? EtherType.ip : EtherType.ip6 }
    }

    /// Fills or empties the sets `owns` and `serves`. New elements expire after `milliseconds`.
    /// - Returns: the kernel's error; nil if the change is in effect.
    func set(owns: Bool, serves: Bool, milliseconds: Int) -> String? {
        var batch = ElementBatch(table: table)
        func replace(_ set: String, _ family: GateFamily, with keys: [[UInt8]], if isOpen: Bool) {
            batch.flush(set, family: family.rawValue)
            if isOpen { batch.change(.add, keys, in: set, family: family.rawValue, timeoutMs: milliseconds) }
        }
        for family in owning {
            replace("owns", family, with: [family == .arp ? EtherType.arp : EtherType.ip6], if: owns)
        }
        replace("owns", .netdev, with: protocols, if: owns)
        replace("serves", .netdev, with: protocols, if: serves)
        return batch.send(on: socket)
    }

    /// Restarts the timeouts of recorded flows. Before Linux 6.12 that takes a deletion, which fails unless the element exists.
    /// - Returns: the kernel's error.
    func refresh(_ flows: ArraySlice<Flow>) -> String? {
        var batch = ElementBatch(table: table)
        for (isIPv6, flows) in Dictionary(grouping: flows, by: \.local.isIPv6) {
            let keys = flows.map { Self.key($0.remote) + Self.key($0.local) }
            for change in [ElementBatch.Change.add, .delete, .add] {
                batch.change(change, keys, in: GateTable.flowSet(isIPv6), family: GateFamily.netdev.rawValue)
            }
        }
        return batch.send(on: socket)
    }

    private static func key(_ address: SocketAddress) -> [UInt8] {
        let port: [UInt8] = [UInt8(address.port >> 8), UInt8(address.port & 0xff), 0, 0]
        return address.hostBytes + port
    }

    /// The families that have a table with the gate's name, including tables left by earlier runs.
    func families() -> [GateFamily] {
        while case .bytes = Subprocess.read(socket, max: 4096) {}
        let all = try? GateTable.all(on: socket)
        return (all ?? []).filter { $0.name == table }.map(\.family)
    }
}

private enum EtherType {
    static let ip: [UInt8] = [0x08, 0x00]
    static let arp: [UInt8] = [0x08, 0x06]
    static let ip6: [UInt8] = [0x86, 0xdd]
}

extension GateTable {
    /// Lists this network namespace's tables in the families that a gate uses.
    static func all(on socket: Int32) throws(SystemError) -> [(family: GateFamily, name: String)] {
        // nfgenmsg: family 1 (0: all), version 1, resource 2. NFT_MSG_GETTABLE.
        let answers = try NetlinkMessage.dump(10 << 8 | 1, body: [0, 0, 0, 0], sequence: 1, on: socket, limit: .max)
        return answers.compactMap { answer in
            guard let family = answer.body.first.flatMap({ GateFamily(rawValue: $0) }) else { return nil }
            // NFTA_TABLE_NAME.
            return Netlink.attributes(answer.body.dropFirst(4)).first { $0.kind == 1 }.map { (family, $0.text) }
        }
    }
}
