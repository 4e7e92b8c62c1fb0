// TranslatedConnections: the TCP connections to a VIP that another program's NAT rule passes on, such as Docker's published ports.
//
// This machine has no socket for them, so the list comes from conntrack. The kernel walks its whole table to answer.

import Glibc
import Gossip
import NodeSupport
package import ProxySystem

/// Selects the connections that stay on this machine when the VIPs move.
package struct ConnectionScope: Sendable {
    package let vips: [SocketAddress]
    /// The VIPs with the ports of kernel frontends, whose flows move with the VIPs. With `keepSource`, only the port tells
    /// such a flow from another program's.
    let kernelFrontends: Set<SocketAddress>

    package init(vips: [SocketAddress], kernelFrontends: Set<SocketAddress> = []) {
        self.vips = vips
        self.kernelFrontends = kernelFrontends
    }

    fileprivate func covers(_ destination: SocketAddress) -> Bool {
        vips.contains(destination.at(0)) && !kernelFrontends.contains(destination)
    }
}

package enum TranslatedConnections {
    /// False on a machine that tracks no connections. A listing would load the kernel module.
    package static var mayExist: Bool { (KernelSettings.conntrack("count") ?? 0) > 0 }

    /// Omits connections whose source is translated too, so that the kernel skips those of Triad's own frontends.
    static func records(in scope: ConnectionScope, limit: Int) -> [FlowRecord] {
        var records: [FlowRecord] = []
        forEach(in: scope, mask: ConntrackEntry.translatedBit | ConntrackEntry.sourceTranslatedBit) { flow, _ in
            guard flow.source == flow.client, records.count < limit else { return }
            records.append(FlowRecord(client: flow.client, vip: flow.path.vip, isIPv6: flow.path.isIPv6))
        }
        return records
    }

    /// The replies to programs on this machine that connected while it owned the VIP, and so have it as their source.
    package static func replies(to vip: SocketAddress) -> [Flow] {
        var records: [FlowRecord] = []
        let scope = ConnectionScope(vips: [vip])
        forEach(in: scope, mask: ConntrackEntry.translatedBit | ConntrackEntry.sourceTranslatedBit) { flow, _ in
            guard flow.source == flow.client, SocketAddress(flow.client, isIPv6: vip.isIPv6).hasSameHost(as: vip) else {
                return
            }
            records.append(FlowRecord(client: flow.path.server, vip: flow.client, isIPv6: vip.isIPv6))
        }
        return records.sorted().map(Flow.init)
    }

    /// Deletes their entries, and returns how many there were. A connection continues if its packets are translated again.
    package static func delete(in scope: ConnectionScope) -> Int {
        var found: [[UInt8]] = []
        forEach(in: scope, mask: ConntrackEntry.translatedBit) { flow, body in
            let source = SocketAddress(flow.source, isIPv6: flow.path.isIPv6)
            // Triad's own flows have a VIP as their translated source.
            if flow.source == flow.client || !scope.vips.contains(source.at(0)) { found.append(Array(body)) }
        }
        guard !found.isEmpty, let socket = try? Netlink.socket(Netlink.netfilter) else { return found.count }
        defer { System.close(socket) }
        for body in found {
            let request = NetlinkMessage.request(
                kind: ConntrackEntry.Kind.delete, flags: NetlinkMessage.flagRequest, sequence: 1, body: body)
            _ = Subprocess.write(socket, request)
        }
        return found.count
    }

    /// - Parameter mask: of these status bits, an entry may have only `translatedBit`. Linux 5.14 ignores it.
    private static func forEach(
        in scope: ConnectionScope, mask: UInt32, _ visit: (KernelFlow, _ body: ArraySlice<UInt8>) -> Void
    ) {
        guard !scope.vips.isEmpty, mayExist, let socket = try? Netlink.socket(Netlink.netfilter) else { return }
        defer { System.close(socket) }
        var request = NetlinkWriter(reserving: 64)
        // CTA_STATUS and CTA_STATUS_MASK.
        request.message(ConntrackEntry.Kind.get, flags: NetlinkMessage.flagDump) { writer in
            writer.number(3, UInt64(ConntrackEntry.translatedBit), count: 4)
            writer.number(26, UInt64(mask), count: 4)
        }
        _ = Subprocess.write(socket, request.bytes)
        while case .bytes(let bytes) = Subprocess.read(socket, max: NetlinkMessage.readBytes) {
            for message in NetlinkMessage.all(in: bytes) {
                guard let entry = ConntrackEntry(message), entry.isTranslated, !entry.flow.path.isUDP,
                    entry.stage == .open || entry.stage == .opening,
                    scope.covers(SocketAddress(entry.flow.path.vip, isIPv6: entry.flow.path.isIPv6))
                else { continue }
                visit(entry.flow, message.body)
            }
        }
    }
}
