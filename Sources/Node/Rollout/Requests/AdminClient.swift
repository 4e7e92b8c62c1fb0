// AdminClient: who sent an admin request, and whether that client may make privileged changes (`PrivilegedChange`).
//
// A request is local if the kernel knows the socket at the other end of its connection, and that socket belongs to another program. The
// source address alone proves nothing: a token holder can make a frontend or a health check connect to the status port. It reads /proc,
// so it never runs on the control thread.

package import NodeAdminAPI
import NodeNetlink
import NodeSupport
import Proxy

package struct AdminClient: Sendable {
    /// The client's IP address; empty if the request is local.
    package var address = ""
    /// Why the client may not make privileged changes, and what to do; nil if it may.
    var restriction: String?

    static let remedy = "run the command on a node, or set `status: { tls: true }` there"
}

extension AdminClient {
    init(_ origin: RequestOrigin, isOtherProgram: @autoclosure () -> Bool) {
        address = origin.client.host
        if origin.isForwarded {
            restriction = "the request came through a proxy; send it to the status port directly"
        } else if origin.hasMachineAddress, isOtherProgram() {
            address = ""
        } else if !origin.isTLS {
            let isIndirect = origin.hasMachineAddress
            restriction = (isIndirect ? "the request came through a frontend or a NAT rule; " : "") + Self.remedy
        }
    }

    /// - Parameter scout: the process that runs this node's health checks.
    package static func isOtherProgram(_ origin: RequestOrigin, scout: Int32?) -> Bool {
        // WHY this order: a socket of this node that is closed during the scan has no inode afterwards.
        let own = (["self"] + (scout.map { ["\($0)"] } ?? [])).map(SocketInodes.held)
        guard let server = origin.server, let inode = ConnectionList.inode(ofSocketAt: origin.client, to: server)
        else { return false }
        return own.allSatisfy { $0?.contains(inode) == false }
    }
}
