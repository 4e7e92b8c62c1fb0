// AddressWatch: lists this machine's IP addresses and receives the kernel's notifications of changes.
//
// rtnetlink(7): one socket subscribes to address and link changes. A second socket sends RTM_GETADDR and RTM_GETNEIGH,
// so replies never mix with notifications. This type changes no address. The fence's single thread owns it, and no call
// blocks: the kernel replies during the request or the next read. Kernel messages are trusted, but still read with
// bounds checks.

import CLinux
import Glibc
import NodeSupport
package import ProxySystem

/// An IP address on an interface, as listed by the kernel.
package struct AddressEntry: Equatable, Sendable {
    /// The port is 0.
    package var address: SocketAddress
    package var prefix: Int
    package var interfaceIndex: UInt32
    /// False if the address expires within seconds, as a VIP does.
    package var isLasting = true
}

package enum AddressChange: Equatable, Sendable {
    /// Added, or its lifetime or flags changed.
    case appeared(AddressEntry)
    case vanished(AddressEntry)
    /// An interface was added, removed or changed.
    case link
    /// The socket buffer overflowed and notifications were lost. The caller must list the addresses again.
    case overrun
}

package struct AddressWatch: ~Copyable {
    /// Readable when `drainChanges` has something to return.
    package let descriptor: Int32
    private let question: Int32
    private var sequence: UInt32 = 0

    package init() throws(SystemError) {
        // RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR | RTMGRP_LINK
        let subscribed = try Netlink.socket(Netlink.route, groups: 0x10 | 0x100 | 0x1)
        do throws(SystemError) {
            question = try Netlink.socket(Netlink.route)
        } catch {
            System.close(subscribed)
            throw error
        }
        descriptor = subscribed
    }

    deinit {
        System.close(descriptor)
        System.close(question)
    }

    /// Changes since the last call, oldest first.
    package mutating func drainChanges() -> [AddressChange] {
        var changes: [AddressChange] = []
        while true {
            switch Subprocess.read(descriptor, max: NetlinkMessage.readBytes) {
            case .bytes(let bytes):
                for message in NetlinkMessage.all(in: bytes) {
                    switch message.kind {
                    case Self.newLink, Self.deletedLink: changes.append(.link)
                    case Self.newAddress: if let entry = Self.address(message) { changes.append(.appeared(entry)) }
                    case Self.deletedAddress: if let entry = Self.address(message) { changes.append(.vanished(entry)) }
                    default: break
                    }
                }
            case .failed(ENOBUFS): changes.append(.overrun)
            case .nothing, .ended, .failed: return changes
            }
        }
    }

    /// All addresses of this network namespace, now.
    package mutating func listAddresses() throws(SystemError) -> [AddressEntry] {
        try dump(Self.getAddress, body: [UInt8](repeating: 0, count: 8))
            .compactMap { $0.kind == Self.newAddress ? Self.address($0) : nil }
    }

    /// Looks up a neighbour's MAC address in the kernel's neighbour table. The port of `neighbour` is ignored.
    package mutating func hardware(of neighbour: SocketAddress, on interface: UInt32) -> [UInt8]? {
        let family = UInt8(truncatingIfNeeded: neighbour.family)
        // ndmsg: family 1, padding 3, index 4, state 2, flags 1, type 1.
        let entries = try? dump(Self.getNeighbour, body: [family] + [UInt8](repeating: 0, count: 11))
        for entry in entries ?? [] {
            guard entry.kind == Self.newNeighbour, entry.body.count >= 12,
                Netlink.uint32(entry.body.dropFirst(4)) == interface
            else { continue }
            let attributes = Netlink.attributes(entry.body.dropFirst(12))
            // NDA_DST and NDA_LLADDR.
            guard let place = attributes.first(where: { $0.kind == 1 })?.value,
                let hardware = attributes.first(where: { $0.kind == 2 })?.value, hardware.count == 6,
                Netlink.socketAddress(place)?.hasSameHost(as: neighbour) == true
            else { continue }
            return Array(hardware)
        }
        return nil
    }

    /// Makes the kernel resolve a neighbour's MAC address (RTM_NEWNEIGH with NTF_USE). A later call to `hardware`
    /// returns the result.
    package mutating func seek(_ neighbour: SocketAddress, on interface: UInt32) {
        sequence &+= 1
        var body: [UInt8] = [UInt8(truncatingIfNeeded: neighbour.family), 0, 0, 0]
        Netlink.append(interface, to: &body)
        // State 2, flags 1, type 1; NDA_DST.
        body += [0, 0, 1, 0]
        body.append(contentsOf: Netlink.attribute(1, neighbour.hostBytes))
        let request = NetlinkMessage.request(
            kind: Self.newNeighbour, flags: NetlinkMessage.flagRequest | NetlinkMessage.flagCreate, sequence: sequence,
            body: body)
        _ = Subprocess.write(question, request)
    }

    /// Enables `promote_secondaries` on the interface. Without it, removing a primary IPv4 address removes all its
    /// secondary addresses, which may include the machine's own.
    package mutating func promoteSecondaries(on interface: UInt32) {
        sequence &+= 1
        // ifinfomsg: family 1, padding 1, type 2, index 4, flags 4, change 4.
        var body: [UInt8] = [0, 0, 0, 0]
        Netlink.append(interface, to: &body)
        body += [UInt8](repeating: 0, count: 8)
        // IFLA_AF_SPEC › AF_INET › IFLA_INET_CONF › IPV4_DEVCONF_PROMOTE_SECONDARIES.
        var setting: [UInt8] = [1, 0, 0, 0]
        for kind in [20, 1, UInt16(AF_INET), 26] { setting = Netlink.attribute(kind, setting) }
        body.append(contentsOf: setting)
        let request = NetlinkMessage.request(
            kind: Self.setLink, flags: NetlinkMessage.flagRequest, sequence: sequence, body: body)
        _ = Subprocess.write(question, request)
    }

    /// Whether the kernel lets this process change addresses here (CAP_NET_ADMIN in the namespace that owns the network).
    /// Tries to remove an address from an interface that can't exist: the kernel checks the permission (EPERM) first.
    package mutating func mayChangeAddresses() -> Bool {
        sequence &+= 1
        var body: [UInt8] = [UInt8(AF_INET), 0, 0, 0]
        Netlink.append(Int32.max, to: &body)
        let request = NetlinkMessage.request(
            kind: Self.deletedAddress, flags: NetlinkMessage.flagRequest | NetlinkMessage.flagAcknowledge,
            sequence: sequence, body: body)
        _ = Subprocess.write(question, request)
        guard case .bytes(let bytes) = Subprocess.read(question, max: NetlinkMessage.readBytes) else { return false }
        let answer = NetlinkMessage.all(in: bytes).first {
            $0.kind == NetlinkMessage.error && $0.sequence == sequence
        }
        return answer?.errorCode != EPERM
    }

    // MARK: messages

    private static let newLink: UInt16 = 16
    private static let deletedLink: UInt16 = 17
    private static let setLink: UInt16 = 19
    private static let newAddress: UInt16 = 20
    private static let deletedAddress: UInt16 = 21
    private static let getAddress: UInt16 = 22
    private static let newNeighbour: UInt16 = 28
    private static let getNeighbour: UInt16 = 30

    private static let lastingSeconds: UInt32 = 10

    private mutating func dump(_ kind: UInt16, body: [UInt8]) throws(SystemError) -> [NetlinkMessage] {
        sequence &+= 1
        return try NetlinkMessage.dump(kind, body: body, sequence: sequence, on: question, limit: .max)
    }

    /// Parses ifaddrmsg (family 1, prefix 1, flags 1, scope 1, index 4). Returns nil unless it is IPv4 or IPv6.
    private static func address(_ message: NetlinkMessage) -> AddressEntry? {
        let body = message.body
        guard body.count >= 8, let prefix = body.number(1, count: 1) else { return nil }
        var found: ArraySlice<UInt8>?
        var isLasting = true
        for attribute in Netlink.attributes(body.dropFirst(8)) {
            // IFA_CACHEINFO: the preferred and the valid lifetime, in seconds.
            if attribute.kind == 6, attribute.value.count >= 8 {
                isLasting = Netlink.uint32(attribute.value.dropFirst(4)) >= lastingSeconds
            }
            // Prefer IFA_LOCAL: IFA_ADDRESS may be the address of a point-to-point peer.
            if attribute.kind == 2 || (attribute.kind == 1 && found == nil) { found = attribute.value }
        }
        let length = body.first == UInt8(AF_INET6) ? 16 : 4
        guard let found, found.count == length, let address = Netlink.socketAddress(found) else { return nil }
        return AddressEntry(
            address: address, prefix: prefix, interfaceIndex: Netlink.uint32(body.dropFirst(4)), isLasting: isLasting)
    }
}
