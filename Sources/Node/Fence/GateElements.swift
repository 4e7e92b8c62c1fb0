// GateElements: opens and closes the gate with a direct netlink message instead of `nft`.
//
// A planned move waits for two such changes, and lease renewals need several per second. Through `nft` a change takes
// 0.24 ms, because the process must wake up and read the kernel's tables; this takes 0.03 ms. All other changes use
// `nft`.
//
// nf_tables executes a batch as one transaction, even across tables (linux/netfilter/nf_tables.h). The batch replaces
// the elements of the sets `owns` and `serves`, and stores the command's number in `said`, so that GateWatch recognises
// the change.

import Glibc
import Proxy
import NodeBase

struct GateElements: ~Copyable {
    private let socket: Int32
    private let table: String
    /// The families whose table has the set `owns`.
    private var owning: [GateFamily] = []

    init(table: String, vips: [FenceAddress]) throws(SystemError) {
        socket = try Netlink.socket(Netlink.netfilter)
        self.table = table
        use(vips)
    }

    deinit { System.close(socket) }

    /// Updates `owning` for a new list of VIPs.
    mutating func use(_ vips: [FenceAddress]) {
        owning = [GateFamily.arp, .ip6].filter { family in vips.contains { $0.address.isIPv6 == (family == .ip6) } }
    }

    /// Fills or empties the sets `owns` and `serves`. New elements expire after `milliseconds`.
    /// - Returns: the kernel's error; nil if the change is in effect.
    func set(owns: Bool, serves: Bool, milliseconds: Int, line: UInt32) -> String? {
        let batch = Self.batch(
            table: table, families: owning, owns: owns, serves: serves, milliseconds: milliseconds, line: line)
        // Discard errors of earlier commands.
        while case .bytes = Subprocess.read(socket, max: 4096) {}
        switch Subprocess.write(socket, batch) {
        case .moved: break
        case .failed(let code): return System.explain(code)
        case .wouldBlock, .ended: return "the netlink socket accepts no more messages"
        }
        // The kernel executes the batch during the write, so any error is already readable.
        guard case .bytes(let answer) = Subprocess.read(socket, max: 4096) else { return nil }
        return NetlinkMessage.all(in: answer).first { $0.errorCode != 0 }.map { System.explain($0.errorCode) }
    }

    /// The families that have a table with the gate's name, including tables left by earlier runs.
    func families() -> [GateFamily] {
        while case .bytes = Subprocess.read(socket, max: 4096) {}
        let all = try? GateTable.all(on: socket)
        return (all ?? []).filter { $0.name == table }.map(\.family)
    }

    private static let newElement: UInt16 = 10 << 8 | 12
    private static let deleteElement: UInt16 = 10 << 8 | 14

    private static func batch(
        table: String, families: [GateFamily], owns: Bool, serves: Bool, milliseconds: Int, line: UInt32
    ) -> [UInt8] {
        var number: [UInt8] = []
        Netlink.append(line, to: &number)
        // ARP, IP and IPv6 by their EtherTypes.
        var all: [(family: GateFamily, name: String, keys: [[UInt8]], milliseconds: Int)] = families.map {
            ($0, "owns", owns ? [$0 == .arp ? [0x08, 0x06] : [0x86, 0xdd]] : [], milliseconds)
        }
        all.append((.netdev, "serves", serves ? [[0x08, 0x00], [0x86, 0xdd]] : [], milliseconds))
        all.append((.netdev, GateTable.said, [number], 0))
        // NFNL_MSG_BATCH_BEGIN and _END, for the subsystem 10.
        var bytes = message(16, flags: 0, family: 0, resource: 10, [])
        for set in all {
            bytes += message(deleteElement, flags: 0, family: set.family.rawValue, list(table, set.name, elements: nil))
        }
        for set in all where !set.keys.isEmpty {
            let elements = set.keys.flatMap {
                Netlink.attribute(1, element($0, milliseconds: set.milliseconds), isNested: true)
            }
            bytes += message(
                newElement, flags: NetlinkMessage.flagCreate, family: set.family.rawValue,
                list(table, set.name, elements: elements))
        }
        return bytes + message(17, flags: 0, family: 0, resource: 10, [])
    }

    /// NFTA_SET_ELEM_LIST_TABLE, _SET, _ELEMENTS. Omitting the elements selects all of them.
    private static func list(_ table: String, _ set: String, elements: [UInt8]?) -> [UInt8] {
        Netlink.attribute(1, Array(table.utf8) + [0]) + Netlink.attribute(2, Array(set.utf8) + [0])
            + (elements.map { Netlink.attribute(3, $0, isNested: true) } ?? [])
    }

    /// NFTA_SET_ELEM_KEY › NFTA_DATA_VALUE, and NFTA_SET_ELEM_TIMEOUT in network order.
    private static func element(_ key: [UInt8], milliseconds: Int) -> [UInt8] {
        var bytes = Netlink.attribute(1, Netlink.attribute(1, key), isNested: true)
        if milliseconds > 0 {
            var time: [UInt8] = []
            Netlink.append(UInt64(milliseconds).byteSwapped, to: &time)
            bytes += Netlink.attribute(4, time)
        }
        return bytes
    }

    /// nfgenmsg: family, version, resource in network order.
    private static func message(
        _ kind: UInt16, flags: UInt16, family: UInt8, resource: UInt8 = 0, _ attributes: [UInt8]
    ) -> [UInt8] {
        NetlinkMessage.request(
            kind: kind, flags: NetlinkMessage.flagRequest | flags, sequence: 0,
            body: [family, 0, 0, resource] + attributes)
    }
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
