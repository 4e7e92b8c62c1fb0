// ElementBatch: one nf_tables transaction that changes elements of sets, sent directly over netlink.
//
// Never use `nft add element` or `nft delete element` instead. Version 1.0.6 first reads the elements of all interval sets on the
// machine, which takes seconds beside a long blocklist.
// In a command for `nft`, `add set … { …; elements = { … } }` adds elements without that.

import Glibc
import NodeNetlink
import NodeSupport
import ProxySystem

package struct ElementBatch {
    /// NFT_MSG_NEWSETELEM and NFT_MSG_DELSETELEM.
    package enum Change: UInt16 { case add = 0x0a0c, delete = 0x0a0e }

    /// When an element expires. A rule's `update` changes the expiry but not the timeout, and the kernel refuses to load a
    /// saved element that expires later than its timeout. So the timeout must cover every later update.
    package struct Lifetime {
        let expiresMs: Int
        let timeoutMs: Int

        /// - Parameter renewalMsMax: no rule updates the element for longer than this.
        init(milliseconds: Int, renewalMsMax: Int = 0) {
            expiresMs = milliseconds
            timeoutMs = max(milliseconds, renewalMsMax)
        }
    }

    /// NFNL_MSG_BATCH_BEGIN and _END; NFNL_SUBSYS_NFTABLES.
    private static let (begin, end, subsystem): (UInt16, UInt16, UInt8) = (16, 17, 10)

    private let table: String
    private var writer = NetlinkWriter(reserving: 1000)

    package init(table: String) {
        self.table = table
        writer.message(Self.begin, resource: Self.subsystem)
    }

    mutating func replace(_ set: String, family: GateFamily, with keys: [[UInt8]], lifetime: Lifetime? = nil) {
        writer.elements(Change.delete.rawValue, nil, in: set, of: table, family: family.rawValue)
        if !keys.isEmpty { change(.add, keys, in: set, family: family.rawValue, lifetime: lifetime) }
    }

    /// Looks an element up (NFT_MSG_GETSETELEM). That is no transaction, and doesn't wait for one.
    static func contains(_ key: [UInt8], in set: String, of table: String, family: GateFamily, on socket: Int32) -> Bool
    {
        var writer = NetlinkWriter(reserving: 160)
        writer.elements(0x0a0d, [key], in: set, of: table, family: family.rawValue)
        _ = Subprocess.write(socket, writer.bytes)
        guard case .bytes(let answer) = Subprocess.read(socket, max: 512) else { return false }
        return Netlink.half(answer.dropFirst(4)) == Change.add.rawValue
    }

    /// - Parameter keys: at most 64 KiB. Each field of a concatenation is padded to four bytes.
    package mutating func change(
        _ change: Change, _ keys: some Sequence<[UInt8]>, in set: String, family: UInt8, lifetime: Lifetime? = nil
    ) {
        let flags = change == .add ? NetlinkMessage.flagCreate : 0
        writer.elements(
            change.rawValue, flags: flags, Array(keys), in: set, of: table, family: family, lifetime: lifetime)
    }

    /// Returns the kernel's error; nil if the changes are in effect.
    package consuming func send(on socket: Int32) -> String? {
        writer.message(Self.end, resource: Self.subsystem)
        switch Subprocess.write(socket, writer.bytes) {
        case .moved: break
        case .failed(let code): return System.explain(code)
        case .wouldBlock, .ended: return "the netlink socket accepts no more messages"
        }
        // The kernel executes the batch during the write, so all errors are already readable.
        var codes: [Int32] = []
        while case .bytes(let answer) = Subprocess.read(socket, max: 4096) {
            // An error repeats the request, and may be truncated. Its code follows the header.
            codes.append(0 &- Int32(bitPattern: Netlink.uint32(answer.dropFirst(16))))
        }
        return codes.first { $0 != 0 }.map(System.explain)
    }
}

extension NetlinkWriter {
    /// - Parameter keys: nil for all elements.
    fileprivate mutating func elements(
        _ kind: UInt16, flags: UInt16 = 0, _ keys: [[UInt8]]?, in set: String, of table: String, family: UInt8,
        lifetime: ElementBatch.Lifetime? = nil
    ) {
        message(kind, flags: flags, family: family) { writer in
            // NFTA_SET_ELEM_LIST_TABLE and _SET.
            writer.data(1, Array(table.utf8) + [0])
            writer.data(2, Array(set.utf8) + [0])
            guard let keys else { return }
            // NFTA_SET_ELEM_LIST_ELEMENTS › NFTA_LIST_ELEM, with NFTA_SET_ELEM_KEY › NFTA_DATA_VALUE.
            writer.nest(3) { list in
                for key in keys {
                    list.nest(1) { element in
                        element.nest(1) { $0.data(1, key) }
                        guard let lifetime else { return }
                        // NFTA_SET_ELEM_TIMEOUT and _EXPIRATION.
                        element.number(4, UInt64(lifetime.timeoutMs), count: 8)
                        element.number(5, UInt64(lifetime.expiresMs), count: 8)
                    }
                }
            }
        }
    }
}
