// AddressOwner: tells without the engine whether an address is still a container's. Docker frees an address only after
// the container's process has ended, or after it has removed the address from that process's network namespace. In a shared
// network stack the address proves nothing, so the listening sockets must also be those that the agent found (`PortOwner`).

import CLinux
import Glibc
import NodeNetlink
import NodeSupport
import Proxy

final class AddressOwner {
    private let route: RelayRoute
    private let usesHostNetwork: Bool
    /// Its directory in /proc, which doesn't pass to another process as its id does; -1 if /proc hides it.
    private let directory: Int32
    /// The file that lists the namespace's addresses, and this address as it is written there.
    private var entry: (file: String, text: String)?

    init(_ route: RelayRoute) {
        (self.route, directory) = (route, open("/proc/\(route.process)", O_RDONLY | O_DIRECTORY | O_CLOEXEC))
        let address = route.target.server
        let local = route.target.sockets.isEmpty ? nil : SocketInodes.listening(at: address, beside: nil)
        usesHostNetwork = local?.isDisjoint(with: route.target.sockets) == false
        if usesHostNetwork { return }
        entry =
            address.isIPv6 ? ("net/if_inet6", address.hostBytes.hexadecimal()) : ("net/fib_trie", " \(address.host)\n")
        // A sandboxed container has a network stack of its own.
        if !hasAddress { entry = nil }
    }

    deinit { if directory >= 0 { System.close(directory) } }

    static func isVisible(_ process: Int) -> Bool {
        process > 0 && (kill(Int32(clamping: process), 0) == 0 || clinux_errno() == EPERM)
    }

    var isRunning: Bool { directory < 0 ? Self.isVisible(route.process) : faccessat(directory, "stat", F_OK, 0) == 0 }

    /// Whether the connections that have been made until now are to the container's server; nil if /proc hides that.
    var isConfirmed: Bool? {
        guard hasAddress else { return false }
        if route.target.sockets.isEmpty { return true }
        return SocketInodes.listening(at: route.target.server, beside: usesHostNetwork ? nil : route.process).map {
            !$0.isEmpty && $0.isSubset(of: route.target.sockets)
        }
    }

    private var hasAddress: Bool {
        guard let entry else { return isRunning }
        let file = openat(directory, entry.file, O_RDONLY | O_CLOEXEC)
        if file < 0 { return false }
        defer { System.close(file) }
        var (text, piece) = ([CChar](), [CChar](repeating: 0, count: 4_096))
        while case let count = read(file, &piece, piece.count), count > 0 { text += piece[..<count] }
        return strstr(text + [0], entry.text) != nil
    }
}
