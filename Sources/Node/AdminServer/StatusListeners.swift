// StatusListeners: the status port's listening sockets, on the control thread's reactor. They can change at run time.

import CLinux
import Glibc
package import NodeAdminAPI
package import Proxy

package struct StatusListeners: ~Copyable {
    private static let backlog: Int32 = 64
    /// Listening stops this long when the process is out of descriptors.
    private static let pauseNs: UInt64 = 200_000_000

    /// The kind of the listeners' reactor tokens. A token's slot is the descriptor.
    let kind: UInt8
    private var open: [(address: SocketAddress, descriptor: Int32)] = []
    private(set) var pausedUntilNs: UInt64?

    init(kind: UInt8) { self.kind = kind }

    deinit { for listener in open { System.close(listener.descriptor) } }

    package var addresses: [SocketAddress] { open.map(\.address) }

    /// For tests, which bind port 0.
    var ports: [UInt16] { open.map { System.localPort($0.descriptor) } }

    /// Whether the listener is still open. An event may belong to one that was closed in the same loop iteration.
    func has(_ descriptor: Int32) -> Bool { open.contains { $0.descriptor == descriptor } }

    /// Listens on exactly these addresses. Accepted connections aren't affected. Port 0 picks any free port.
    /// - Returns: a problem for each address that can't be bound.
    package mutating func listen(at wanted: [SocketAddress], reactor: borrowing Reactor) -> [StatusPortError] {
        for listener in open where !wanted.contains(listener.address) {
            reactor.unregister(listener.descriptor)
            System.close(listener.descriptor)
        }
        open.removeAll { !wanted.contains($0.address) }
        var (tried, problems) = (addresses, [StatusPortError]())
        for address in wanted where !tried.contains(address) {
            tried.append(address)
            do throws(SystemError) { try add(address, reactor: reactor) } catch {
                problems.append(StatusPortError(error, address))
            }
        }
        return problems
    }

    private mutating func add(_ address: SocketAddress, reactor: borrowing Reactor) throws(SystemError) {
        let descriptor = try System.socket(address.family, SOCK_STREAM.rawValue)
        do throws(SystemError) {
            try System.setOption(descriptor, SOL_SOCKET, SO_REUSEADDR, 1)
            try System.setOption(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, 1)
            // Connections inherit it.
            try System.setOption(descriptor, SOL_SOCKET, SO_SNDBUF, StatusServer.Limit.socketBytes)
            if address.isIPv6 { try System.setOption(descriptor, Int32(IPPROTO_IPV6), IPV6_V6ONLY, 1) }
            try System.bind(descriptor, address)
            try System.listen(descriptor, backlog: Self.backlog)
            if pausedUntilNs == nil { try register(descriptor, reactor: reactor) }
        } catch {
            System.close(descriptor)
            throw error
        }
        open.append((address, descriptor))
    }

    private func register(_ descriptor: Int32, reactor: borrowing Reactor) throws(SystemError) {
        try reactor.registerForReading(descriptor, Token(kind: kind, slot: Int(descriptor)))
    }

    mutating func pause(now: UInt64, reactor: borrowing Reactor) {
        pausedUntilNs = now + Self.pauseNs
        for listener in open { reactor.unregister(listener.descriptor) }
    }

    /// Resumes accepting if the pause has ended.
    mutating func resume(now: UInt64, reactor: borrowing Reactor) {
        guard let until = pausedUntilNs, until <= now else { return }
        pausedUntilNs = nil
        for listener in open {
            // On failure, pause again and retry, so that the listener isn't lost.
            do { try register(listener.descriptor, reactor: reactor) } catch { pausedUntilNs = now + Self.pauseNs }
        }
    }
}
