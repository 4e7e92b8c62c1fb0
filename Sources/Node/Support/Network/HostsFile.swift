// HostsFile: looks up names in a hosts(5) file. The C library doesn't consult it for names with a trailing dot, or when
// Triad queries the configured `resolvers`.

import ProxySystem

struct HostsFile {
    private static let bytesMax = 4 << 20

    private let text: [UInt8]

    /// The current content of /etc/hosts.
    static var own: HostsFile { HostsFile((try? Disk().read("/etc/hosts", limit: bytesMax)) ?? []) }

    init(_ text: [UInt8]) { self.text = text }

    /// - Parameter name: in lower case, without a dot at its end.
    /// - Returns: addresses with port 0; none for a name that isn't there.
    func addresses(of name: String) -> [SocketAddress] {
        text.split(separator: UInt8(ascii: "\n")).compactMap { line in
            let words = line.prefix { $0 != UInt8(ascii: "#") }.split { $0 <= UInt8(ascii: " ") }
            guard let address = words.first,
                words.dropFirst().contains(where: { String(decoding: $0, as: UTF8.self).lowercased() == name })
            else { return nil }
            return SocketAddress(address: String(decoding: address, as: UTF8.self), port: 0)
        }
    }
}
