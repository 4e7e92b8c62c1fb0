// Listener: opens a frontend's listening sockets, one per worker, and explains failures.
// Runs on the control thread, at start and when new settings are applied.

import CLinux
import Glibc

/// The reason why the data plane cannot start or cannot apply new settings, with the remedy.
public struct ProxyError: Error, Equatable, Sendable, CustomStringConvertible {
    public let description: String

    init(_ description: String) { self.description = description }
}

/// One worker's listening socket. It closes when the last reference is dropped. References are held by the worker, by
/// settings in the worker's mailbox, and by `SlotRegistry`.
final class ListenerSocket: Sendable {
    let descriptor: Int32
    let port: UInt16

    fileprivate init(descriptor: Int32) {
        self.descriptor = descriptor
        port = System.localPort(descriptor)
    }

    deinit { System.close(descriptor) }

    /// Prepares the socket for this frontend, whose mode may differ from that of the previous one.
    func serve(_ frontend: FrontendSettings) {
        // These options succeeded when the socket was opened, and a failure would only affect how early clients are
        // accepted.
        try? Listener.prepare(descriptor, frontend.mode)
        refuseNew(false)
    }

    /// Listens again after another process has shut the socket down (`ss -K`). The socket keeps its port.
    func listenAgain() -> Bool {
        do throws(SystemError) {
            try System.disconnect(descriptor)
            try System.listen(descriptor, backlog: ProxyLimits.backlog)
            return true
        } catch {
            return false
        }
    }

    /// Makes the kernel drop new SYNs but complete the handshakes that have begun. Used before closing the socket,
    /// because a close resets all connections that are queued or half open.
    func refuseNew(_ refuses: Bool) {
        // If this fails, the worst outcome is a reset when the socket closes.
        try? refuses ? System.dropOpenings(descriptor) : System.admitOpenings(descriptor)
    }
}

enum Listener {
    /// Opens `count` sockets that share the frontend's address; the kernel spreads connections over them.
    /// - Parameters:
    ///   - port: the frontend's port, or the port already assigned for port 0.
    ///   - besideOurs: another socket of this process uses the port, so use by other processes cannot be detected.
    ///   - listens: false to only test whether the address can be bound.
    static func open(
        _ frontend: FrontendSettings, count: Int, port: UInt16, besideOurs: Bool, listens: Bool = true
    ) throws(ProxyError) -> [ListenerSocket] {
        let wanted = usable(frontend.address)
        var address = wanted.at(port)
        var sockets: [ListenerSocket] = []
        do throws(SystemError) {
            if !besideOurs { try refuseIfInUse(address) }
            for _ in 0..<count {
                let socket = ListenerSocket(descriptor: try bound(address, shared: true))
                try prepare(socket.descriptor, frontend.mode)
                if listens { try System.listen(socket.descriptor, backlog: ProxyLimits.backlog) }
                sockets.append(socket)
                address = SocketAddress(
                    high: address.high, low: address.low, port: System.localPort(socket.descriptor),
                    isIPv6: address.isIPv6)
            }
        } catch {
            throw ProxyError(explain(error, frontend))
        }
        return sockets
    }

    /// Replaces `::` with `0.0.0.0` on a machine without IPv6.
    private static func usable(_ address: SocketAddress) -> SocketAddress {
        guard address.isIPv6, address.isAny else { return address }
        guard let probe = try? System.socket(AF_INET6, SOCK_STREAM.rawValue) else {
            return SocketAddress(high: 0, low: 0, port: address.port, isIPv6: false)
        }
        System.close(probe)
        return address
    }

    /// Tests the address with a plain bind. SO_REUSEPORT would silently share the port with another process of the same
    /// user, such as a second node started by mistake.
    private static func refuseIfInUse(_ address: SocketAddress) throws(SystemError) {
        guard address.port != 0 else { return }
        System.close(try bound(address, shared: false))
    }

    private static func bound(_ address: SocketAddress, shared: Bool) throws(SystemError) -> Int32 {
        let descriptor = try System.socket(address.family, SOCK_STREAM.rawValue)
        do {
            // Not for port 0: with SO_REUSEADDR the kernel may assign the same port to two sockets that don't listen
            // yet.
            if address.port != 0 { try System.setOption(descriptor, SOL_SOCKET, SO_REUSEADDR, 1) }
            if shared { try System.setOption(descriptor, SOL_SOCKET, SO_REUSEPORT, 1) }
            // FREEBIND, because a VIP is not on this machine until the node is elected.
            if address.isIPv6 {
                try System.setOption(descriptor, Int32(IPPROTO_IPV6), IPV6_FREEBIND, 1)
                try System.setOption(descriptor, Int32(IPPROTO_IPV6), IPV6_V6ONLY, address.isAny ? 0 : 1)
            } else {
                try System.setOption(descriptor, Int32(IPPROTO_IP), IP_FREEBIND, 1)
            }
            try System.bind(descriptor, address)
        } catch {
            System.close(descriptor)
            throw error
        }
        return descriptor
    }

    fileprivate static func prepare(_ descriptor: Int32, _ mode: FrontendSettings.Mode) throws(SystemError) {
        // Accepted sockets inherit it.
        try System.setOption(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, 1)
        switch mode {
        case .http:
            // The client speaks first, so accept a connection together with its request. The kernel hands over silent
            // connections after about this many seconds, and then the worker's timeouts apply.
            try System.setOption(descriptor, Int32(IPPROTO_TCP), TCP_DEFER_ACCEPT, 1)
        case .tcp:
            // The server may speak first. Reset the option, since the socket may have served an HTTP frontend.
            try System.setOption(descriptor, Int32(IPPROTO_TCP), TCP_DEFER_ACCEPT, 0)
        }
    }

    private static func explain(_ error: SystemError, _ frontend: FrontendSettings) -> String {
        let subject = "frontend \(frontend.name) (\(frontend.address))"
        switch error.code {
        case EADDRINUSE:
            return
                "\(subject): port \(frontend.address.port) is in use; stop the process that listens on it (ss -ltnp) "
                + "or give the frontend another port"
        case EACCES, EPERM:
            return
                "\(subject): no permission for port \(frontend.address.port); run as root, grant CAP_NET_BIND_SERVICE "
                + "or use a port above 1023"
        case EAFNOSUPPORT:
            return "\(subject): this machine has no IPv6; give the frontend an IPv4 address"
        case EMFILE, ENFILE:
            return "\(subject): out of file descriptors; raise the limit (ulimit -n)"
        default:
            return "\(subject): \(error)"
        }
    }
}
