// StaleSocket: tells a replaced socket from a stopped engine. A container that has mounted the socket's file keeps the dead
// one when Docker restarts, until the container restarts too.

import NodeSupport
import Proxy

enum StaleSocket {
    private static let bytesMax = 16 << 20
    private static let listeningFlags = "00010000"
    private static let deletedSuffix = "//deleted"

    /// - Parameter path: of a socket that refuses connections.
    static func hasSuccessor(_ path: String) -> Bool {
        func text(_ file: String) -> String {
            String(decoding: (try? Disk().read(file, limit: bytesMax)) ?? [], as: UTF8.self)
        }
        return hasSuccessor(path, sockets: text("/proc/net/unix"), mounts: text("/proc/self/mountinfo"))
    }

    /// Compares only file names, because the host has other directories. A mount shows the name that the file had there.
    static func hasSuccessor(_ path: String, sockets: String, mounts: String) -> Bool {
        let sources = rows(mounts).compactMap { $0.dropFirst(3).first }
        let deleted = sources.filter { $0.hasSuffix(deletedSuffix) }.map { $0.dropLast(deletedSuffix.count) }
        let names = Set((deleted + [Substring(path)]).map(fileName))
        let listeners = rows(sockets).filter { $0.dropFirst(3).first == Substring(listeningFlags) }
        return listeners.compactMap(\.last).contains { names.contains(fileName($0)) }
    }

    private static func rows(_ table: String) -> [[Substring]] {
        table.split(separator: "\n").map { $0.split(separator: " ") }
    }

    private static func fileName(_ path: Substring) -> Substring { path.split(separator: "/").last ?? path }
}
