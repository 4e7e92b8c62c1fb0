// GateWatch: reads nftables notifications to confirm the gate's commands and to detect changes by other programs.
//
// NETLINK_NETFILTER, group NFNLGRP_NFTABLES: the kernel reports each part of a transaction, then its commit (NEWGEN).
// Transactions don't interleave. Each command (line) for `nft` stores a unique number in the set `said`, which
// identifies its transaction. The PID in NEWGEN can't be used for that, because it differs inside a container, and a
// transaction that changes nothing isn't reported at all. The fence's single thread owns this type, and no call blocks.

import CLinux
import Glibc
import NodeNetlink
import NodeSupport
import ProxySystem

enum GateChange: Equatable, Sendable {
    /// One of the fence's commands took effect.
    case committed(line: UInt32)
    /// Another program changed or removed the table.
    case disturbed
    /// The socket buffer overflowed and notifications were lost.
    case overrun
}

struct GateWatch: ~Copyable {
    /// Readable when `drainChanges` has something to return.
    let descriptor: Int32
    /// The last call to `drainChanges` may have left notifications unread.
    private(set) var hasMore = false
    /// The encoded netlink attribute with the table's name.
    private let tableAttribute: [UInt8]
    /// The transaction being read touches the watched table.
    private var isOurs = false
    private var line: UInt32?

    /// NFNLGRP_NFTABLES.
    private static let group: Int32 = 7
    /// Other programs may load large rulesets at once.
    private static let receiveBytes: Int32 = 4 << 20
    /// Limits the work per call: tens of thousands of notifications may be queued, and the fence must stay responsive.
    private static let readsPerCall = 4

    init(table: String) throws(SystemError) {
        descriptor = try Netlink.socket(Netlink.netfilter, groups: 1 << UInt32(Self.group - 1))
        clinux_enlarge_receive_buffer(descriptor, Self.receiveBytes)
        tableAttribute = Netlink.attribute(1, Array(table.utf8) + [0])
    }

    deinit { System.close(descriptor) }

    /// Has the kernel discard the notifications of changes that were made through the socket with this netlink port.
    func ignore(port: UInt32) throws(SystemError) {
        // One notification never spans two transactions, so its first header (nlmsg_pid) decides.
        let filter = PacketFilter.program(refusing: port.bigEndian, at: 12)
        if clinux_attach_filter(descriptor, filter, UInt16(truncatingIfNeeded: filter.count)) < 0 {
            throw SystemError(call: "setsockopt", code: clinux_errno())
        }
    }

    /// A new watch is subscribed. While unsubscribed, it receives no notifications.
    func setSubscribed(_ isSubscribed: Bool) {
        // SOL_NETLINK; NETLINK_ADD_MEMBERSHIP and NETLINK_DROP_MEMBERSHIP.
        try? System.setOption(descriptor, 270, isSubscribed ? 1 : 2, Self.group)
    }

    /// Changes since the last call, oldest first; not all of them if there are many (`hasMore`).
    mutating func drainChanges() -> [GateChange] {
        var changes: [GateChange] = []
        hasMore = true
        for _ in 0..<Self.readsPerCall {
            switch Subprocess.read(descriptor, max: NetlinkMessage.readBytes) {
            case .bytes(let bytes): parse(bytes, &changes)
            case .failed(ENOBUFS):
                isOurs = false
                line = nil
                changes.append(.overrun)
            case .nothing, .ended, .failed:
                hasMore = false
                return changes
            }
        }
        return changes
    }

    /// Parses one read. Most messages are about other tables, and are skipped after comparing their first attribute.
    private mutating func parse(_ bytes: [UInt8], _ changes: inout [GateChange]) {
        var start = 0
        while start + 20 <= bytes.count {
            let length = Int(bytes[start]) | Int(bytes[start + 1]) << 8 | Int(bytes[start + 2]) << 16
            guard length >= 20, start + length <= bytes.count else { return }
            // NFNL_SUBSYS_NFTABLES in the upper byte.
            if bytes[start + 5] == 10 {
                if bytes[start + 4] == Self.newGeneration {
                    end(&changes)
                } else if GateFamily(rawValue: bytes[start + 16]) != nil {
                    record(bytes[start..<(start + length)])
                }
            }
            start += (length + 3) & ~3
        }
    }

    /// The end of a transaction.
    private mutating func end(_ changes: inout [GateChange]) {
        if let line { changes.append(.committed(line: line)) } else if isOurs { changes.append(.disturbed) }
        isOurs = false
        line = nil
    }

    /// nlmsghdr 16; nfgenmsg: family 1, version 1, resource 2; then attributes, the first of which names the table.
    private mutating func record(_ message: ArraySlice<UInt8>) {
        guard message.dropFirst(20).starts(with: tableAttribute) else { return }
        isOurs = true
        guard message[message.startIndex + 4] == Self.newElement else { return }
        let attributes = Netlink.attributes(message.dropFirst(20))
        if attributes.first(where: { $0.kind == 2 })?.text == GateTable.said { line = Self.number(attributes) }
    }

    /// NFTA_SET_ELEM_LIST_ELEMENTS › NFTA_LIST_ELEM › NFTA_SET_ELEM_KEY › NFTA_DATA_VALUE.
    private static func number(_ attributes: [Netlink.Attribute]) -> UInt32? {
        var level = attributes
        for kind in [3, 1, 1] as [UInt16] {
            guard let found = level.first(where: { $0.kind == kind }) else { return nil }
            level = Netlink.attributes(found.value)
        }
        guard let value = level.first(where: { $0.kind == 1 })?.value, value.count == 4 else { return nil }
        return Netlink.uint32(value)
    }

    private static let newElement: UInt8 = 12
    private static let newGeneration: UInt8 = 15
}
