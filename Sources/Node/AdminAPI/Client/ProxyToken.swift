// ProxyToken: the admin token of a running `triad proxy`, which has no configuration that commands could read.
//
// The proxy leaves its process id and a random token in the user's state directory, under its network namespace and status port.
// Commands of the same user send that token to that port, for as long as the process lives.

import Glibc
import NodeSupport
import Proxy

package enum ProxyToken {
    /// The user's state directory (XDG), or a temporary one for a user without a home.
    package static var folder: String {
        if let state = Environment.variable("XDG_STATE_HOME"), state.hasPrefix("/") { return "\(state)/triad" }
        if let home = Environment.variable("HOME"), Disk.owner(of: home)?.user == geteuid() {
            return "\(home)/.local/state/triad"
        }
        return temporaryFolder
    }

    package static var temporaryFolder: String { "/tmp/triad-\(geteuid())" }

    /// Another user may have created the temporary folder.
    package static var isFolderSafe: Bool {
        let path = folder
        let isPrivate = Disk.mode(of: path, followsSymlink: false) == S_IFDIR | 0o700
        return path != temporaryFolder || isPrivate && Disk.owner(of: path)?.user == geteuid()
    }

    /// Containers may share the folder, and each has ports of its own.
    private static func path(port: UInt16) -> String {
        var namespace = stat()
        _ = stat("/proc/self/ns/net", &namespace)
        return "\(folder)/token-\(port)-\(namespace.st_ino)"
    }

    /// Returns a new token for this process.
    package static func publish(port: UInt16) throws -> String {
        let token = Base64.encode(RandomKey.bytes())
        try Disk().replace(path(port: port), with: Array("\(getpid()) \(token)\n".utf8))
        return token
    }

    /// nil unless the URL is that of a proxy that this user is running.
    static func read(for url: StatusURL) -> String? {
        guard url.authorization == nil, url.addresses.allSatisfy(\.isLoopback), let port = url.addresses.first?.port,
            isFolderSafe, let bytes = try? Disk().read(path(port: port), limit: 256)
        else { return nil }
        let words = String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isWhitespace)
        guard words.count == 2, let process = Int32(words[0]), process > 0, kill(process, 0) == 0 else { return nil }
        return String(words[1])
    }
}
