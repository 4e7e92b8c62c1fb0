// Environment: the environment variables of this process.

import Glibc

package enum Environment {
    /// The initial environment as `NAME=value` entries, to pass on to a child.
    package static var all: [String] {
        let bytes = (try? Disk().read("/proc/self/environ", limit: 1 << 20)) ?? []
        return bytes.split(separator: 0).map { String(decoding: $0, as: UTF8.self) }
    }

    /// The user who runs this command, also through sudo.
    package static let user =
        ["SUDO_USER", "USER", "LOGNAME"].lazy.compactMap(variable).first ?? (getuid() == 0 ? "root" : "uid \(getuid())")

    /// An environment variable; nil when it isn't set. Call it at start only: the environment is not locked.
    package static func variable(_ name: String) -> String? { getenv(name).map { String(cString: $0) } }
}
