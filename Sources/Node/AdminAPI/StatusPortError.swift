// StatusPortError: why the status port can't be opened, with a remedy.

import Glibc
package import Proxy

package struct StatusPortError: Error, Equatable, CustomStringConvertible {
    package let description: String

    package init(_ error: SystemError, _ address: SocketAddress) {
        let place = "status port \(address)"
        description =
            switch error.code {
            case EADDRINUSE: "\(place): the port is in use by another process; set status.port to a free port"
            case EADDRNOTAVAIL:
                "\(place): this machine doesn't have the address; check the node's address or status.address"
            case EACCES: "\(place): permission denied; ports below 1024 need CAP_NET_BIND_SERVICE"
            default: "\(place): \(error)"
            }
    }
}
