// LoanTable: the nftables table by which the VIPs' owner sends new connections of one in twenty clients to another node, as text for `nft`.
//
// It stands before the gate and belongs to the `nft` that made it (`flags owner`): when that ends, however it does, the kernel removes the
// table with all that is in it. New connections are lent while the set `lends` has elements, whose timeouts are short. A connection that was
// lent goes on being lent, and all others stay here, whatever their client's address. Pure.

import Proxy

struct LoanTable: Sendable, Equatable {
    struct VIP: Sendable, Equatable {
        var address: SocketAddress
        var interface: String
    }

    /// One client in so many.
    static let clients = 20
    /// Connections that are remembered, for each family. What finds no room stays here.
    private static let flowsMax = 65_536
    /// Before the gate's own (GateTable), which would take what goes on from here for its node's.
    private static let priority = -20

    let name: String
    /// Only those of the borrower's family: a packet is handed on to a neighbour of its own kind.
    let vips: [VIP]
    let borrower: SocketAddress
    /// Which clients it are.
    let seed: UInt32

    /// - Parameter gate: the name of this node's gate.
    init(gate: String, vips: [VIP], borrower: SocketAddress, seed: UInt32) {
        // Not `triad_…`: that would be a gate that somebody has left. The last loan's table may be there until its connections are over.
        name = "trial_\(gate)_\(seed)"
        self.vips = vips.filter { $0.address.isIPv6 == borrower.isIPv6 }
        (self.borrower, self.seed) = (borrower, seed)
    }

    private var ip: String { borrower.isIPv6 ? "ip6" : "ip" }

    var setUp: String {
        let devices = Set(vips.map(\.interface)).sorted().map { "\"\($0)\"" }.joined(separator: ", ")
        let address = borrower.isIPv6 ? "ipv6_addr" : "ipv4_addr"
        let parts = [
            "add table netdev \(name) { flags owner; }",
            "add set netdev \(name) lends { type ether_type; flags timeout; }",
            "add set netdev \(name) lent { type \(address) . inet_service . \(address) . inet_service; "
                + "flags dynamic,timeout; timeout 1h; size \(Self.flowsMax); }",
            "add chain netdev \(name) in { type filter hook ingress devices = { \(devices) } "
                + "priority \(Self.priority); policy accept; }",
        ]
        return (parts + vips.flatMap(rules)).joined(separator: "; ")
    }

    private func rules(_ vip: VIP) -> [String] {
        let packets = "iifname \"\(vip.interface)\" \(ip) daddr \(vip.address.host)"
        let key = "\(ip) saddr . tcp sport . \(ip) daddr . tcp dport"
        let isFirst = "tcp flags & (syn | ack) == syn"
        let goesOn = "fwd \(ip) to \(borrower.host) device \"\(vip.interface)\""
        return [
            "\(packets) \(isFirst) meta protocol @lends jhash \(ip) saddr mod \(Self.clients) seed \(seed) 0 "
                + "update @lent { \(key) } \(goesOn)",
            // The client uses a port again, for a connection that stays here.
            "\(packets) \(isFirst) \(key) @lent delete @lent { \(key) } accept",
            "\(packets) \(key) @lent \(goesOn)",
        ].map { "add rule netdev \(name) in \($0)" }
    }

    /// New connections are lent for so long.
    func lend(forMs milliseconds: Int) -> String {
        "flush set netdev \(name) lends; add element netdev \(name) lends { \(ip) timeout \(milliseconds)ms }"
    }

    var stop: String { "flush set netdev \(name) lends" }
}
