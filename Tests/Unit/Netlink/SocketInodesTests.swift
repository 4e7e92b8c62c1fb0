// SocketInodesTests: sock_diag and /proc name the same listeners, for each way in which a server binds.

import CLinux
import Glibc
import ProxySystem
import Testing

@testable import NodeNetlink

@Suite struct SocketInodesTests {
    @Test(arguments: [
        ("0.0.0.0", "127.0.0.1 127.0.0.2"), ("127.0.0.2", "127.0.0.2"), ("::", "127.0.0.1 127.0.0.2 ::1"),
        ("::1", "::1"), ("::ffff:7f00:2", "127.0.0.2"),
    ]) func aListenerIsFoundWhereItAcceptsConnections(bound: String, reached: String) throws {
        let address = try #require(SocketAddress(address: bound, port: 0))
        let listener = try System.socket(address.family, SOCK_STREAM.rawValue)
        defer { System.close(listener) }
        try System.bind(listener, address)
        try System.listen(listener, backlog: 1)
        let held = try #require(SocketInodes.held(by: "self"))
        let hosts = ["127.0.0.1", "127.0.0.2", "::1"].compactMap {
            SocketAddress(address: $0, port: System.localPort(listener))
        }
        for process in [nil, Int(getpid())] {
            let found = hosts.filter {
                SocketInodes.listening(at: $0, beside: process)?.isDisjoint(with: held) == false
            }
            #expect(found.map(\.host).joined(separator: " ") == reached)
        }
    }
}
