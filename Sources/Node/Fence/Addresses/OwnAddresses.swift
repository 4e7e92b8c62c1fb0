// OwnAddresses: this machine's permanent addresses, excluding the VIPs. They determine whether a VIP's interface needs
// a placeholder address or a subnet route (FenceLines). Pure; FenceProcess feeds it the kernel's notifications.

import NodeNetlink
import ProxySystem

struct OwnAddresses: Sendable {
    private var entries: [AddressEntry] = []

    /// Replaces the list. `found` must not contain VIPs.
    mutating func replace(_ found: [AddressEntry]) { entries = found.filter(\.isLasting) }

    mutating func appeared(_ entry: AddressEntry) {
        vanished(entry)
        if entry.isLasting { entries.append(entry) }
    }

    mutating func vanished(_ entry: AddressEntry) { entries.removeAll { $0.isSame(as: entry) } }

    func hasPlaceholder(on interface: UInt32) -> Bool {
        entries.contains { $0.interfaceIndex == interface && $0.address == FenceLines.placeholder }
    }

    /// Whether an interface has an IPv4 address of its own. Without one the kernel removes its routes with the last VIP.
    func hasAddress(on interface: UInt32) -> Bool {
        entries.contains {
            $0.interfaceIndex == interface && !$0.address.isIPv6 && $0.address != FenceLines.placeholder
        }
    }

    func linkLocalIPv6(on interface: UInt32) -> SocketAddress? {
        entries.first { $0.interfaceIndex == interface && $0.address.isIPv6 && $0.address.isLinkLocal }?.address
    }

    /// The interface that has this address, whatever its port.
    func interface(of address: SocketAddress) -> UInt32? {
        entries.first { $0.address.hasSameHost(as: address) }?.interfaceIndex
    }

    /// Whether another address on the interface already provides a route to the VIP's subnet.
    func leads(to vip: FenceAddress, on interface: UInt32) -> Bool {
        entries.contains {
            $0.interfaceIndex == interface && $0.prefix <= vip.prefix
                && Network($0.address, prefix: $0.prefix).contains(vip.address)
        }
    }
}

extension AddressEntry {
    fileprivate func isSame(as other: AddressEntry) -> Bool {
        address == other.address && prefix == other.prefix && interfaceIndex == other.interfaceIndex
    }
}
