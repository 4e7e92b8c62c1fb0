// GateRenewal: the rules and frames that extend an open gate without an nftables transaction. Pure; GateElements sends the frames.
//
// A transaction changes the ruleset's generation, which makes other programs restart their reads, and it waits for theirs. A rule
// that updates a set does neither. So the fence sends one frame per address family through the loopback interface:
//
//   frame ─▶ netdev ingress: extends `serves` and `owns` ─▶ arp input, ip6 prerouting: extends `owns`, and adds a receipt
//
// A timeout is a constant of its rule, so the frame's length selects one of several rules. A frame counts only if its packet mark is
// in the set `ticket`, which every transaction replaces, and it never opens a closed gate. GATE.md has the safety argument.

import Gossip
import NodeNetlink

struct GateRenewal: Sendable {
    static let ticket = "ticket"
    static let receipts = "receipts"
    /// The step that extends `serves` alone.
    static let servingStep = 0

    /// The timeouts are multiples of this fraction of the lease, from a quarter of it up.
    private static let stepsPerLease = 24
    /// The length of a frame for step 0, without its Ethernet header.
    private static let lengthMin = 48

    private let lease: Duration

    init(lease: Duration) { self.lease = lease }

    private var steps: [Int] {
        (Self.stepsPerLease / 4..<Self.stepsPerLease).filter { timeoutMs($0) >= GateTable.timeoutMsMin }
    }

    private func timeoutMs(_ step: Int) -> Int { Int(lease.milliseconds) * step / Self.stepsPerLease }

    /// No frame extends an element for longer than this, on a node that owns the VIPs or on one that only serves them.
    func timeoutMsMax(owns: Bool) -> Int { Int((owns ? lease : GateState.Timing.serving).milliseconds) }

    /// The step whose timeout is the longest within the limit; nil if none comes close.
    func step(withinMs limit: Int) -> Int? {
        steps.last { timeoutMs($0) <= limit }.flatMap { limit <= timeoutMs($0 + 1) ? $0 : nil }
    }

    // MARK: Rules

    /// Commands that add or rebuild the sets and chains. The sets `owns` and `serves` must exist.
    /// - Parameter families: `arp`, `ip6` or both.
    func commands(table name: String, families: [GateFamily]) -> [String] {
        let netdev = "netdev \(name)"
        var parts = ["add set \(netdev) \(Self.ticket) { type mark; }"]
        for family in families {
            let table = "\(family) \(name)"
            let (hook, key, receipt, type) =
                family == .arp
                ? ("input", "arp ptype", "arp saddr ip", "ipv4_addr")
                : ("prerouting", "meta protocol", "ip6 saddr", "ipv6_addr")
            let confirm = "add @\(Self.receipts) { \(receipt) } drop"
            let serving = "update @serves { \(key) timeout \(Int(GateState.Timing.serving.milliseconds))ms } accept"
            parts += [
                "add set \(table) \(Self.ticket) { type mark; }",
                "add set \(table) \(Self.receipts) { type \(type); flags dynamic,timeout; timeout 1s; }",
            ]
            parts += GateTable.chain(
                "renew_\(family)", in: netdev,
                rules(serving: "\(key) @serves \(serving)", key: key, sets: ["owns", "serves"], then: "accept"))
            parts += GateTable.chain(
                "renew", in: table, rules(serving: confirm, key: "meta protocol", sets: ["owns"], then: confirm))
            parts += GateTable.chain(
                "loopback", in: table, hook: hook + " priority -500",
                ["iif \"lo\" meta mark @\(Self.ticket) goto renew"])
        }
        return parts
            + GateTable.chain(
                "loopback", in: netdev, hook: "ingress device \"lo\" priority -500",
                families.map { "meta protocol \($0) meta mark @\(Self.ticket) goto renew_\($0)" })
    }

    private func rules(serving: String, key: String, sets: [String], then verdict: String) -> [String] {
        let owning = steps.map { step in
            let updates = sets.map { "update @\($0) { \(key) timeout \(timeoutMs(step))ms } " }
            return "meta length \(Self.lengthMin + step) \(updates.joined())\(verdict)"
        }
        return ["meta length \(Self.lengthMin + Self.servingStep) \(serving)", "\(key) != @owns drop"] + owning
            + ["drop"]
    }

    // MARK: Frames

    /// An ARP message without an operation, or an IPv6 packet without a next header. Its sender's address is the receipt.
    /// - Returns: the Ethernet frame, and the element that it adds to `receipts`.
    static func frame(for family: GateFamily, step: Int, number: UInt32) -> (bytes: [UInt8], receipt: [UInt8]) {
        let length = lengthMin + step
        var receipt: [UInt8] = family == .arp ? [] : [0xfd, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]
        Netlink.append(number, to: &receipt)
        var bytes = [UInt8](repeating: 0, count: 12)
        if family == .arp {
            bytes += [0x08, 0x06, 0, 1, 0x08, 0x00, 6, 4, 0, 0, 0, 0, 0, 0, 0, 0]
        } else {
            bytes += [0x86, 0xdd, 0x60, 0, 0, 0, 0, UInt8(length - 40), 59, 1]
        }
        bytes += receipt
        return (bytes + repeatElement(0, count: 14 + length - bytes.count), receipt)
    }
}
