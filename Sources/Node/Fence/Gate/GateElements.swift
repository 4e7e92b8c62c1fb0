// GateElements: opens, renews and closes the gate directly instead of through `nft`.
//
// A planned move waits for two such changes. Through `nft` a change takes 0.24 ms, because the process must wake up and read the
// kernel's tables; a netlink message takes 0.03 ms. A batch is one transaction, even across tables. Its result is known at once,
// so GateWatch ignores its notifications. A renewal is a frame (GateRenewal), and a transaction only if that has no effect.

import CLinux
import Glibc
import Gossip
import NodeNetlink
import NodeSupport
import ProxySystem

struct GateElements: ~Copyable {
    /// How long packets of unknown connections are dropped instead of reset after a change. All nodes have their new routes by then.
    private static let settlingMs = 500
    /// A stall or a busy CPU can make single frames fail.
    private static let missedMax = 20
    private static let loopbackIndex: Int32 = 1

    private let socket: Int32
    private let table: String
    private let renewal: GateRenewal
    /// The fence's packet socket; nil without CAP_NET_RAW.
    private let frames: Int32?
    /// The families, besides netdev, whose table has the set `owns`.
    private var owning: [GateFamily] = []
    /// The VIPs' protocols.
    private var protocols: [[UInt8]] = []
    /// What the last transaction set.
    private var state = (owns: false, serves: false)
    private var ticket: Int32 = 0
    /// Starts anywhere, because the receipts of the previous fence may still exist.
    private var frameNumber = UInt32.random(in: 0...UInt32.max)
    /// The renewals in a row whose frames had no effect.
    private var missed = 0

    init(table: String, vips: [FenceAddress], lease: Duration = .zero, frames: Int32? = nil) throws(SystemError) {
        socket = try Netlink.socket(Netlink.netfilter)
        (self.table, self.frames, renewal) = (table, frames, GateRenewal(lease: lease))
        use(vips)
    }

    deinit { System.close(socket) }

    /// Identifies this type's changes in the kernel's notifications.
    var port: UInt32 { clinux_netlink_port(socket) }

    /// Says that renewals need transactions, and why; nil if they don't.
    var problem: String? {
        guard missed >= Self.missedMax else { return nil }
        return
            "the gate is renewed with nftables transactions, so commands that read a large ruleset may hang on this node: "
            + (frames == nil
                ? "give the service CAP_NET_RAW"
                : "its frames on the interface lo have no effect; check that lo is up, and that no rule or RPS setting affects it")
    }

    /// Call when the list of VIPs changes.
    mutating func use(_ vips: [FenceAddress]) {
        owning = [GateFamily.arp, .ip6].filter { family in vips.contains { $0.address.isIPv6 == (family == .ip6) } }
        protocols = owning.map { $0 == .arp ? EtherType.ip : EtherType.ip6 }
    }

    /// Fills or empties the sets `owns` and `serves`. Their elements expire after `milliseconds` at the latest.
    /// - Returns: the kernel's error; nil if the change is in effect.
    mutating func set(owns: Bool, serves: Bool, milliseconds: Int) -> String? {
        let isRenewal = serves && state == (owns, serves)
        if isRenewal, let step = owns ? renewal.step(withinMs: milliseconds) : GateRenewal.servingStep {
            missed = renew(step: step) ? 0 : min(missed + 1, Self.missedMax)
            if missed == 0 { return nil }
        }
        // The new ticket voids any frame that is still queued.
        (state, ticket) = ((owns, serves), Int32.random(in: 1 << 16...Int32.max))
        var (batch, mark) = (ElementBatch(table: table), [UInt8]())
        Netlink.append(ticket, to: &mark)
        let lifetime = ElementBatch.Lifetime(milliseconds: milliseconds, renewalMsMax: renewal.timeoutMsMax(owns: owns))
        for family in owning + [.netdev] {
            let keys = family == .netdev ? protocols : [family == .arp ? EtherType.arp : EtherType.ip6]
            batch.replace("owns", family: family, with: owns ? keys : [], lifetime: lifetime)
            batch.replace(GateRenewal.ticket, family: family, with: serves ? [mark] : [])
        }
        batch.replace("serves", family: .netdev, with: serves ? protocols : [], lifetime: lifetime)
        if serves, !isRenewal { addSettling(to: &batch) }
        return batch.send(on: socket)
    }

    /// Suppresses resets for a moment, because the nodes are changing their routes. It doesn't wait for `nft`.
    func unsettle() {
        var batch = ElementBatch(table: table)
        addSettling(to: &batch)
        // A missing table resets nothing.
        _ = batch.send(on: socket)
    }

    private func addSettling(to batch: inout ElementBatch) {
        batch.replace(
            GateTable.settling, family: .netdev, with: protocols, lifetime: .init(milliseconds: Self.settlingMs))
    }

    /// Returns whether every table has executed its frame. The kernel normally does that during the send.
    private mutating func renew(step: Int) -> Bool {
        guard let frames, (try? System.setOption(frames, SOL_SOCKET, SO_MARK, ticket)) != nil else { return false }
        defer { try? System.setOption(frames, SOL_SOCKET, SO_MARK, 0) }
        frameNumber &+= 1
        for family in owning {
            let (bytes, receipt) = GateRenewal.frame(for: family, step: step, number: frameNumber)
            guard clinux_send_frame(frames, Self.loopbackIndex, bytes, bytes.count) >= 0,
                ElementBatch.contains(receipt, in: GateRenewal.receipts, of: table, family: family, on: socket)
            else { return false }
        }
        return true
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
