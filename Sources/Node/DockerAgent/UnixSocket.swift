// UnixSocket: non-blocking stream sockets with a path or, after `@`, an abstract name. An abstract name belongs to one
// process of the network namespace until it closes the socket.
// Unsafe code is allowed in this file (see TidyTests).

import CLinux
import Glibc
import ProxySystem

enum UnixSocket {
    static func connect(_ path: String) throws(SystemError) -> Int32 { try open(path, "connect", Glibc.connect) }

    static func claim(_ name: String) throws(SystemError) -> Int32 {
        try open(name, "bind") { bind($0, $1, $2) == 0 ? listen($0, 64) : -1 }
    }

    /// The process that has claimed the name; nil if there is none that this process can see.
    static func owner(of name: String) -> Int32? {
        guard let descriptor = try? connect(name) else { return nil }
        defer { System.close(descriptor) }
        // The process id is the first field of `struct ucred`.
        var (process, length) = (Int32(0), socklen_t(MemoryLayout<Int32>.size))
        return getsockopt(descriptor, SOL_SOCKET, SO_PEERCRED, &process, &length) == 0 && process > 0 ? process : nil
    }

    private static func open(
        _ path: String, _ call: String, _ body: (Int32, UnsafePointer<sockaddr>?, socklen_t) -> Int32
    )
        throws(SystemError) -> Int32
    {
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        let bytes: [UInt8] = path.hasPrefix("@") ? [0] + path.utf8.dropFirst() : Array(path.utf8)
        guard bytes.count < MemoryLayout.size(ofValue: address.sun_path) else {
            throw SystemError(call: call, code: ENAMETOOLONG)
        }
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: bytes) }
        let descriptor = try System.socket(AF_UNIX, SOCK_STREAM.rawValue)
        let length = socklen_t(MemoryLayout<sa_family_t>.size + bytes.count)
        let code = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                body(descriptor, $0, length) == 0 ? 0 : clinux_errno()
            }
        }
        if code == 0 { return descriptor }
        System.close(descriptor)
        throw SystemError(call: call, code: code)
    }
}
