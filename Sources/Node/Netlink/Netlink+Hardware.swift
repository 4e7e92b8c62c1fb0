// Netlink+Hardware: lists the MAC addresses of this machine's interfaces (rtnetlink(7), RTM_GETLINK).

package import ProxySystem

extension Netlink {
    package static func hardwareAddresses() throws(SystemError) -> Set<[UInt8]> {
        let getLink: UInt16 = 18
        let question = try socket(route)
        defer { System.close(question) }
        // ifinfomsg has 16 bytes; IFLA_ADDRESS is attribute 1.
        let header = [UInt8](repeating: 0, count: 16)
        let links = try NetlinkMessage.dump(getLink, body: header, sequence: 1, on: question, limit: .max)
        let addresses = links.compactMap { attributes($0.body.dropFirst(header.count)).first { $0.kind == 1 }?.value }
        return Set(addresses.map { Array($0) })
    }
}
